// Finds the pods and services of a workload, and writes the queries for its signals.

import { profileSeries } from '../../api/profiles';
import { logql, promql } from '../../api/query';
import { attributeValues, VALUES_MAX } from '../../api/traces';
import type { FetchContext } from '../../api/useFetch';
import { links, type Scope, type When } from '../../lib/links';
import { allPodLines, attributeOf, otherStreams } from '../../lib/place';
import { escapeRegex, matcher, quote, selector, type Labels } from '../../lib/quote';
import { CPU_PROFILE } from '../../lib/related';
import type { Params, Target } from '../../lib/router';
import { durationText, rfc3339, withLookback, type TimeRange } from '../../lib/time';

/** A workload, a service (without `kind`), a pod or a node. `pod` narrows a workload to one of its pods. */
export interface Subject extends Scope {
  kind?: string;
  name: string;
  pod?: string;
}

/** A subject, and what its data in a time range says about it. */
export interface Resolved extends Subject {
  /** The workloads that it may mean. If there is one, the subject has its cluster, namespace and kind. */
  matches: Subject[];
  /** A regular expression for the names of its pods. */
  pods?: string;
  /** The service names in the spans of those pods. */
  services: string[];
  /** Whether it has too many pods to find all its workloads. */
  isCut?: boolean;
  /** Whether some log streams of its pods lack a plain label of their place. */
  hasOtherStreams?: boolean;
}

export const KINDS = [
  'Deployment',
  'StatefulSet',
  'DaemonSet',
  'CronJob',
  'Job',
  'ReplicaSet',
  'Pod',
  'Node',
];

/** Reads `name` or `kind/name`, as in the API of changes. */
export function parseSubject(scope: Scope, text: string): Subject {
  const [, kind, name = text] = /^([^/]+)\/([^/]+)$/.exec(text) ?? [];
  const known = KINDS.find((one) => one.toLowerCase() === kind?.toLowerCase());
  return { cluster: scope.cluster, namespace: scope.namespace, kind: known ?? kind, name };
}

export function subjectLink(subject: Subject, more: When & { tab?: string; release?: string } = {}): Target {
  const { cluster, namespace, kind, name, pod } = subject;
  return kind === 'Node'
    ? links.nodes({ cluster, name, ...more })
    : links.workloads({ cluster, namespace, kind, name, pod, ...more });
}

/** What Kubernetes appends to the name of a Deployment, and of a CronJob, for the objects that own their pods. */
export const TEMPLATE_HASH = '-[4-9bcdf]{5,10}';
export const SCHEDULED_TIME = '-[0-9]{8}';
const RANDOM = '-[2-9b-df-hj-np-tv-z]{5}';
const POD_SUFFIXES = new Map([
  ['Deployment', TEMPLATE_HASH + RANDOM],
  ['CronJob', SCHEDULED_TIME + RANDOM],
  ['StatefulSet', '-[0-9]+'],
  ['DaemonSet', RANDOM],
  ['ReplicaSet', RANDOM],
  ['Job', RANDOM],
]);

/** The workload of a series of `kube_pod_info`, as the built-in rules name it. */
export function ownerOf(labels: Labels): Subject {
  const { cluster, namespace, pod = '', created_by_kind: kind, created_by_name: name = '' } = labels;
  const owner = (kind: string, name: string): Subject => ({ cluster, namespace, kind, name });
  const before = (suffix: string): string | undefined => new RegExp(`^(.+)${suffix}$`).exec(name)?.[1];
  if (!kind || kind === '<none>') return owner('Pod', pod);
  if (kind === 'Node') return owner('Pod', pod.replace(new RegExp(`-${escapeRegex(name)}$`), ''));
  const deployment = kind === 'ReplicaSet' && before(TEMPLATE_HASH);
  const cronJob = kind === 'Job' && before(SCHEDULED_TIME);
  return deployment
    ? owner('Deployment', deployment)
    : cronJob
      ? owner('CronJob', cronJob)
      : owner(kind, name);
}

/** The usual pattern of a kind stays short and covers later pods too. Pods that it misses are listed. */
function podPattern(workloads: Subject[], pods: string[]): string | undefined {
  const usual = workloads.flatMap(({ kind = '', name }) =>
    POD_SUFFIXES.has(kind) ? escapeRegex(name) + POD_SUFFIXES.get(kind) : [],
  );
  const covered = new RegExp(`^(${usual.join('|')})$`);
  const others = pods.filter((pod) => !covered.test(pod)).map(escapeRegex);
  return [...new Set([...usual, ...others])].join('|') || undefined;
}

/** Kubernetes shortens long names before it adds a suffix. */
const PREFIX_LENGTH = 40;
/** Names in one query. */
const NAMES_MAX = 200;

export async function resolve({ signal, range }: FetchContext, subject: Subject): Promise<Resolved> {
  const { cluster, namespace, kind, name } = subject;
  if (kind === 'Node') return { ...subject, namespace: undefined, matches: [subject], services: [] };
  const context = { signal, range: withLookback(range) };
  const during = durationText(range.to - context.range.from);
  const podsLike = async (pattern: string): Promise<Labels[]> => {
    const info = `kube_pod_info${selector({ cluster, namespace }, matcher('pod', pattern, '=~'))}`;
    return (await promql.instant(context, `last_over_time(${info}[${during}])`)).map(({ labels }) => labels);
  };
  // The other signals are still of use if traces or logs fail.
  const inSpans = (attribute: string, of: Resolved): Promise<string[]> =>
    attributeValues(context, `resource.${attribute}`, traceQuery(of)).then(
      (found) => found.map(({ value }) => value),
      () => [],
    );

  let infos = (await podsLike(`${escapeRegex(name.slice(0, PREFIX_LENGTH))}.*`)).filter((labels) => {
    const owner = ownerOf(labels);
    if (kind === 'Pod' && labels.pod === name) return true;
    if (kind === labels.created_by_kind && name === labels.created_by_name) return true;
    return owner.name === name && (!kind || owner.kind === kind);
  });
  let pods = infos.map(({ pod = '' }) => pod);
  let isCut = false;
  if (!kind && pods.length === 0) {
    pods = await inSpans(attributeOf('pod'), { ...subject, matches: [], services: [] });
    const streams = selector({ cluster, namespace, workload: name });
    if (pods.length === 0) pods = await logql.labelValues(context, 'pod', streams).catch(() => []);
    const batches = Map.groupBy(pods.slice(0, VALUES_MAX).map(escapeRegex), (_, i) =>
      Math.floor(i / NAMES_MAX),
    );
    infos = (await Promise.all([...batches.values()].map((names) => podsLike(names.join('|'))))).flat();
    const owned = new Set(infos.map(({ pod }) => pod));
    const others = pods.filter((pod) => !owned.has(pod));
    isCut = pods.length >= VALUES_MAX || others.length > NAMES_MAX;
    pods = [...pods.filter((pod) => owned.has(pod)), ...others.slice(0, NAMES_MAX)];
  }
  const owners = infos.map((labels) => ({ ...ownerOf(labels), ...(kind && { kind, name }) }));
  const matches = [...new Map(owners.map((owner) => [JSON.stringify(owner), owner])).values()];
  const found = { ...subject, ...(matches.length === 1 && matches[0]), matches, services: [] };
  const only = subject.pod ?? (kind === 'Pod' && pods.length === 0 ? name : undefined);
  const pattern = only ? escapeRegex(only) : podPattern(kind ? [subject] : matches, pods);
  if (!pattern) return found;
  const [services, ...others] = await Promise.all([
    inSpans('service.name', { ...found, pods: pattern, services: [name] }),
    ...otherStreams({ ...found, pods: pattern }).map((streams) =>
      logql.labelNames(context, streams).catch(() => []),
    ),
  ]);
  return {
    ...found,
    pods: pattern,
    hasOtherStreams: others.some((names) => names.length > 0),
    services: services.slice(0, NAMES_MAX),
    isCut: isCut || services.length > NAMES_MAX,
  };
}

/** Selects the series, streams or profiles of its pods. */
export function podSelector({ cluster, namespace, kind, name, pods }: Resolved, ...more: string[]): string {
  if (kind === 'Node') return selector({ cluster, node: name }, ...more);
  return selector({ cluster, namespace }, matcher('pod', pods ?? escapeRegex(name), '=~'), ...more);
}

/** An SDK that sends past the agent names no cluster or namespace, so those may be absent. */
export function looseScope({ cluster, namespace }: Scope): Record<string, string[] | undefined> {
  return { cluster: cluster ? [cluster, ''] : undefined, namespace: namespace ? [namespace, ''] : undefined };
}

export const SERVED = 'span_kind=~"SPAN_KIND_(SERVER|CONSUMER)"';

export const servicesOf = (of: Resolved): string[] => (of.services.length > 0 ? of.services : [of.name]);

/** Gives a result its labels, so that an alert made from the query is routed to its team and gets a cause. */
export function withOwnLabels({ cluster, namespace, name, kind }: Resolved, query: string): string {
  const own = { cluster, namespace, [kind === 'Node' ? 'node' : 'workload']: name };
  return Object.entries(own).reduce(
    (inner, [label, value]) =>
      value ? `label_replace(${inner}, "${label}", ${quote(value.split('$').join('$$'))}, "", "")` : inner,
    query,
  );
}

/** The parameters that name it to the APIs of errors and releases. */
export function workloadParams(of: Resolved, { from, to }: TimeRange): Params {
  const { cluster, namespace, kind, name, pods } = of;
  // No object has a slash in its name, and the API would reject it.
  const workload = [kind, name.replaceAll('/', '_')].filter(Boolean).join('/');
  return {
    cluster,
    namespace,
    workload,
    pods,
    service: servicesOf(of),
    start: rfc3339(from),
    end: rfc3339(to),
  };
}

/** Selects its span metrics. */
export function serviceSelector(of: Resolved, ...more: string[]): string {
  const service = of.services.length > 1 ? of.services : (of.services[0] ?? of.name);
  return selector({ service, ...looseScope(of) }, ...more);
}

export function logQuery(of: Resolved): string {
  if (of.pods && of.hasOtherStreams) return allPodLines({ ...of, pods: of.pods });
  return of.pods || of.kind === 'Node'
    ? podSelector(of)
    : selector({ service_name: of.name, ...looseScope(of) });
}

/** A TraceQL search for its spans that meet further conditions. */
export function traceQuery(of: Resolved, ...more: string[]): string {
  const byPod = of.pods !== undefined && of.services.length > 0;
  const own = byPod
    ? `resource.${attributeOf('pod')} =~ ${quote(of.pods ?? '')}`
    : `resource.${of.kind === 'Node' ? attributeOf('node') : 'service.name'} = ${quote(of.name)}`;
  const within = (attribute: string, value?: string): string[] =>
    value ? [`(${attribute} = ${quote(value)} || ${attribute} = nil)`] : [];
  const scope = [
    ...within(`resource.${attributeOf('namespace')}`, of.namespace),
    ...within(`resource.${attributeOf('cluster')}`, of.cluster),
  ];
  return `{ ${[own, ...more, ...scope].join(' && ')} }`;
}

/** A query for each type of profile that it has, CPU time first. */
export async function profileQueries(context: FetchContext, of: Resolved): Promise<string[]> {
  const byService = selector({ service_name: of.services[0] ?? of.name, ...looseScope(of) });
  const onlyPods = of.kind === 'Node' || of.pod !== undefined;
  for (const labels of onlyPods ? [podSelector(of)] : [podSelector(of), byService]) {
    const series = await profileSeries(context, [labels], ['__profile_type__']);
    const rank = (type: string): number => (type === CPU_PROFILE ? 0 : type.includes('cpu') ? 1 : 2);
    const types = series.map(({ __profile_type__: type = '' }) => type).sort((a, b) => rank(a) - rank(b));
    if (types.length > 0) return types.map((type) => type + labels);
  }
  return [];
}
