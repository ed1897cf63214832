// Loads all workloads with their health, as of the end of the time range.

import { promql } from '../../api/query';
import type { FetchContext } from '../../api/useFetch';
import { formatCount, formatValue } from '../../lib/format';
import type { Scope } from '../../lib/links';
import { escapeRegex, matcher, selector, type Labels } from '../../lib/quote';
import { durationText, withLookback } from '../../lib/time';
import { alertProblem, FIRING, healthRank, instants, keyOf, type Judged } from './health';
import { ownerOf, SERVED, type Subject } from './subject';
import { errorShare, FAILED, hasUnknownErrors, NO_OUTCOMES, withEstimates, type Outcomes } from './traffic';

export interface Workload extends Subject, Judged {
  desired?: number;
  ready?: number;
  restarts?: number;
  cpu?: number;
  memory?: number;
  served?: Outcomes;
  latency?: number;
}

const POD = 'cluster, namespace, pod';
const OWNER = 'cluster, namespace, created_by_kind, created_by_name';
const SERVICE = 'cluster, namespace, service';
const ERRORS_MAX = 0.05;
/** A pod with such an owner is a workload of its own. */
const NO_CONTROLLER = ['', '<none>', 'Node'];
/** By the label that names them. */
const CONTROLLERS = Object.entries({
  deployment: 'Deployment',
  statefulset: 'StatefulSet',
  daemonset: 'DaemonSet',
});

/** The waiting reasons of a container that will not start by itself. */
export const STUCK = 'reason!~"ContainerCreating|PodInitializing"';
export const CONTAINERS = 'container!~"|POD"';

/** One series for each pod, with the labels of `OWNER`. `infos` selects `kube_pod_info` with a further matcher. */
function owners(infos: (kinds: string) => string): string {
  const pods = (operator: '=~' | '!~'): string =>
    infos(matcher('created_by_kind', NO_CONTROLLER.join('|'), operator));
  return `topk by (${POD}) (1, ${pods('!~')} or label_join(${pods('=~')}, "created_by_name", "", "pod"))`;
}

/** From the labels of `OWNER`. In PromQL, this would take several regular expressions for each pod and query. */
function workloadOf(labels: Labels): Subject {
  const { cluster, namespace, created_by_kind: kind = '', created_by_name: name = '' } = labels;
  return NO_CONTROLLER.includes(kind) ? { cluster, namespace, kind: 'Pod', name } : ownerOf(labels);
}

function controllerOf(labels: Labels): Subject {
  const [label = '', kind] = CONTROLLERS.find(([label]) => label in labels) ?? [];
  return { cluster: labels.cluster, namespace: labels.namespace, kind, name: labels[label] ?? '' };
}

export const workloadKey = ({ cluster, namespace, kind, name }: Subject): string =>
  keyOf(cluster, namespace, kind, name);

/** The keys of the workloads that had a pod with this text in its name during the time range. */
export async function ownersOfPods(context: FetchContext, scope: Scope, text: string): Promise<Set<string>> {
  const { from, to } = withLookback(context.range);
  const named = matcher('pod', `.*${escapeRegex(text.toLowerCase())}.*`, '=~');
  const pods = owners(
    (kinds) =>
      `last_over_time(kube_pod_info${selector({ ...scope }, named, kinds)}[${durationText(to - from)}])`,
  );
  const found = await promql.instant(context, `group by (${OWNER}) (${pods})`);
  return new Set(found.map(({ labels }) => workloadKey(workloadOf(labels))));
}

function queries(scope: Scope, usage: boolean) {
  const of = (...more: string[]): string => selector({ ...scope }, ...more);
  const infos = owners((kinds) => `kube_pod_info${of(kinds)}`);
  const byOwner = (perPod: string, more = ''): string =>
    `sum by (${OWNER}${more}) ((${perPod}) * on (${POD}) group_left (created_by_kind, created_by_name) ${infos})`;
  const containers = (vector: string): string => `max by (${POD}, container) (${vector})`;
  const controllers = (...metrics: string[]): string =>
    CONTROLLERS.map(
      ([label], index) => `max by (cluster, namespace, ${label}) (kube_${label}_${metrics[index]}${of()})`,
    ).join(' or ');
  const running = `kube_pod_status_phase${of('phase=~"Pending|Running|Unknown"')}`;
  const rate = (name: string, ...more: string[]): string =>
    `rate(traces_spanmetrics_${name}${of(SERVED, ...more)}[5m])`;
  const all = (name: string, ...more: string[]): string =>
    withEstimates(rate(name, ...more), rate(`estimated_${name}`));
  const byService = (vector: string): string => `sum by (${SERVICE}) (${vector})`;
  const buckets = `sum by (${SERVICE}, le) (${all('latency_bucket')})`;
  const waiting = ['', 'init_'].map(
    (init) => `kube_pod_${init}container_status_waiting_reason${of(STUCK)} == 1`,
  );
  // Few pods have any of these, so they share one join and a small response.
  const troubles = Object.entries({
    unready: `max by (${POD}) (${running} == 1 unless on (${POD}) kube_pod_status_ready${of('condition="true"')} == 1)`,
    waiting: `max by (${POD}, reason) (${waiting.join(' or ')})`,
    restarts: containers(`round(increase(kube_pod_container_status_restarts_total${of()}[15m]) > 0)`),
  }).map(([name, vector]) => `label_replace(${vector}, "trouble", "${name}", "", "")`);
  return {
    pods: byOwner(`max by (${POD}) (${running})`),
    troubles: byOwner(troubles.join(' or '), ', trouble, reason'),
    desired: controllers('spec_replicas', 'replicas', 'status_desired_number_scheduled'),
    ready: controllers('status_replicas_available', 'status_replicas_ready', 'status_number_ready'),
    alerts: `ALERTS${of(FIRING)}`,
    attempts: byService(all('calls_total')),
    failures: byService(`${rate('calls_total', FAILED)} > 0`),
    unknown: byService(all('calls_total', 'status_code="STATUS_CODE_UNKNOWN"')),
    estimated: byService(rate('estimated_calls_total')),
    latency: usage ? `histogram_quantile(0.95, ${buckets}) >= 0` : '',
    cpu: usage ? byOwner(containers(`rate(container_cpu_usage_seconds_total${of(CONTAINERS)}[5m])`)) : '',
    memory: usage ? byOwner(containers(`container_memory_working_set_bytes${of(CONTAINERS)}`)) : '',
  };
}

function judge(row: Workload): void {
  const { desired = 0, ready = 0, restarts = 0, kind = '', served = NO_OUTCOMES } = row;
  const errors = errorShare(served) ?? 0;
  row.isUncertain = hasUnknownErrors(served);
  if (ready < desired && !kind.endsWith('Job'))
    row.problems.push({ tone: ready === 0 ? 'danger' : 'warning', text: `${ready} of ${desired} ready` });
  if (errors > ERRORS_MAX)
    row.problems.push({ tone: 'warning', text: `${formatValue(errors, 'percentunit', 0)} errors` });
  if (restarts > 0) row.problems.push({ tone: 'warning', text: formatCount(restarts, 'recent restart') });
}

/** The unhealthiest first. A service whose name no workload has is listed without a kind. */
export async function loadWorkloads(
  context: FetchContext,
  scope: Scope,
  usage: boolean,
): Promise<Workload[]> {
  const found = await instants(context, queries(scope, usage));
  const rows = new Map<string, Workload>();
  const byName = new Map<string, Workload>();
  const rowOf = (subject: Subject): Workload => {
    const key = workloadKey(subject);
    const known = rows.get(key);
    if (known) return known;
    const row = { ...subject, problems: [] };
    rows.set(key, row);
    // A job does not get the requests of its namesake.
    const name = keyOf(row.cluster, row.namespace, row.name);
    if (!byName.has(name) || !row.kind?.endsWith('Job')) byName.set(name, row);
    return row;
  };
  // A workload may have several owners of pods, such as the two ReplicaSets of a rollout.
  for (const { labels, value } of found.pods) {
    const row = rowOf(workloadOf(labels));
    row.ready = row.desired = (row.desired ?? 0) + value;
  }
  for (const { labels, value } of found.troubles) {
    const [row, { trouble, reason = '' }] = [rowOf(workloadOf(labels)), labels];
    if (trouble === 'unready') row.ready = (row.ready ?? value) - value;
    else if (trouble === 'restarts') row.restarts = (row.restarts ?? 0) + value;
    else if (!row.problems.some(({ text }) => text === reason))
      row.problems.push({ tone: 'danger', text: reason });
  }
  for (const name of ['cpu', 'memory'] as const) {
    for (const { labels, value } of found[name]) {
      const row = rowOf(workloadOf(labels));
      row[name] = (row[name] ?? 0) + value;
    }
  }
  // A controller's own counts replace those of its pods.
  for (const name of ['desired', 'ready'] as const)
    for (const { labels, value } of found[name]) rowOf(controllerOf(labels))[name] = value;
  for (const name of ['attempts', 'failures', 'unknown', 'estimated', 'latency'] as const) {
    for (const { labels, value } of found[name]) {
      const { cluster, namespace, service = '' } = labels;
      const row =
        byName.get(keyOf(cluster, namespace, service)) ?? rowOf({ cluster, namespace, name: service });
      if (name === 'latency') row.latency = value;
      else (row.served ??= { ...NO_OUTCOMES })[name] = value;
    }
  }
  for (const { labels } of found.alerts) {
    const { cluster, namespace, workload, deployment, statefulset, daemonset, cronjob, service } = labels;
    const name = workload ?? deployment ?? statefulset ?? daemonset ?? cronjob ?? service;
    byName.get(keyOf(cluster, namespace, name))?.problems.unshift(alertProblem(labels));
  }
  const all = [...rows.values()];
  all.forEach(judge);
  return all.sort(
    (a, b) => healthRank(a) - healthRank(b) || (a.name < b.name ? -1 : Number(a.name > b.name)),
  );
}
