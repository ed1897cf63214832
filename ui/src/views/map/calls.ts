// The service graph, and the part of it that is shown.

import type { FetchContext } from '../../api/useFetch';
import { formatValue } from '../../lib/format';
import type { Scope } from '../../lib/links';
import { selector, type Labels } from '../../lib/quote';
import { durationText, elapsed, MINUTE, type TimeRange } from '../../lib/time';
import { instants, keyOf } from '../workloads/health';
import { errorShare, NO_OUTCOMES, NOTABLE_SHARE, withEstimates, type Outcomes } from '../workloads/traffic';

/** Over the time range. Its attempts are connections if there are no requests to count. */
export interface Traffic extends Outcomes {
  /** The requests without a response at the end of the range. */
  waiting: number;
}

export type Figure = Exclude<keyof ReturnType<typeof queries>, 'reasons'>;

export type Quantile = keyof ReturnType<typeof quantileQueries>;
/** In seconds. */
export type Quantiles = (call: Call, name: Quantile) => number | undefined;

export interface Call extends Traffic {
  client: Service;
  server: Service;
  isDatabase: boolean;
  isTcpOnly: boolean;
  /** Why it fails, the most frequent first. */
  reasons: string[];
  figures: Partial<Record<Figure, number>>;
}

/** Its traffic is what it receives. */
export interface Service extends Traffic, Scope {
  /** `cluster/namespace/name`, or only the name outside the clusters. */
  id: string;
  name: string;
  callers: Call[];
  callees: Call[];
}

export function toneOf(traffic: Traffic): 'danger' | 'warning' | 'neutral' {
  const share = errorShare(traffic) ?? 0;
  return share > 0.05 ? 'danger' : share > NOTABLE_SHARE || traffic.waiting > 0 ? 'warning' : 'neutral';
}

export function waitingText({ waiting, figures }: Call): string {
  return waiting > 0 ? `${waiting} waiting ≤ ${formatValue(figures.longestWait, 's')}` : '';
}

/** The name of a service, with the parts of its place that differ from those of `here`. */
export function nameFrom(here: Scope, { cluster, namespace, name }: Service): string {
  return [cluster !== here.cluster && cluster, namespace !== here.namespace && namespace, name]
    .filter(Boolean)
    .join(' / ');
}

export const isWithin = ({ cluster, namespace }: Scope, service: Service): boolean =>
  (!cluster || cluster === service.cluster) && (!namespace || namespace === service.namespace);

const byUrgency = (a: Traffic, b: Traffic): number =>
  (errorShare(b) ?? 0) - (errorShare(a) ?? 0) || b.waiting - a.waiting || b.attempts - a.attempts;

const EDGE = 'client, client_cluster, client_namespace, server, server_cluster, server_namespace';
const UNCONNECTED = ['connection refused', 'connection timeout', 'unreachable'];

/** Alternative selections of calls. */
type Sides = Parameters<typeof selector>[0][];

function sidesOf({ cluster, namespace }: Scope): Sides {
  if (!cluster && !namespace) return [{}];
  return [
    { client_cluster: cluster, client_namespace: namespace },
    { server_cluster: cluster, server_namespace: namespace },
    // An SDK that sends past the agent may name no cluster or namespace.
    { client_cluster: '', server_cluster: '', server_namespace: namespace && [namespace, ''] },
  ];
}

function selections(sides: Sides, range: TimeRange) {
  const { from, to } = elapsed(range);
  const window = durationText(Math.max(2 * MINUTE, to - from));
  const series = (name: string): string[] =>
    sides.map((side) => `traces_service_graph_${name}${selector(side, 'client!=""', 'server!=""')}`);
  const rate = (name: string): string =>
    series(name)
      .map((one) => `rate(${one}[${window}])`)
      .join(' or ');
  return { series, rate };
}

function queries(sides: Sides, range: TimeRange) {
  const { series, rate } = selections(sides, range);
  const total = (name: string, more = ''): string => `sum by (${EDGE}${more}) (${rate(`${name}_total`)}) > 0`;
  const gauge = (how: string, name: string): string =>
    `${how} by (${EDGE}) (${series(name).join(' or ')}) > 0`;
  return {
    requests: total('request', ', connection_type'),
    failures: total('request_failed'),
    unknown: total('request_unknown'),
    estimated: total('estimated_request'),
    reasons: total('request_errors', ', reason'),
    waiting: gauge('sum', 'requests_waiting'),
    longestWait: gauge('max', 'request_longest_wait_seconds'),
    open: gauge('sum', 'tcp_connections_open'),
    opened: total('tcp_connections_opened'),
    refused: total('tcp_connections_refused'),
    timedOut: total('tcp_connections_timed_out'),
    reset: total('tcp_connections_reset'),
    retransmissions: total('tcp_retransmissions'),
    sent: total('tcp_sent_bytes'),
    received: total('tcp_received_bytes'),
  };
}

function quantileQueries(sides: Sides, range: TimeRange) {
  const { rate } = selections(sides, range);
  const quantile = (share: number, buckets: string): string =>
    `histogram_quantile(${share}, sum by (${EDGE}, le) (${buckets})) >= 0`;
  const latency = withEstimates(
    rate('request_client_seconds_bucket'),
    rate('estimated_request_seconds_bucket'),
  );
  return {
    p50: quantile(0.5, latency),
    p95: quantile(0.95, latency),
    p99: quantile(0.99, latency),
    rtt: quantile(0.95, rate('tcp_rtt_seconds_bucket')),
  };
}

function endOf(labels: Labels, end: string) {
  const { [end]: name = '', [`${end}_cluster`]: cluster, [`${end}_namespace`]: namespace } = labels;
  return { id: cluster || namespace ? [cluster, namespace, name].join('/') : name, cluster, namespace, name };
}

/** Of the calls to and from some services. The buckets of all calls would be most of the service graph's series. */
export async function loadQuantiles(context: FetchContext, services: Service[]): Promise<Quantiles> {
  const sides = ['client', 'server'].map((end) => ({
    [end]: services.map(({ name }) => name),
    [`${end}_cluster`]: services.map(({ cluster = '' }) => cluster),
    [`${end}_namespace`]: services.map(({ namespace = '' }) => namespace),
  }));
  const values = new Map<string, number>();
  for (const [name, samples] of Object.entries(
    await instants(context, quantileQueries(sides, context.range)),
  ))
    for (const { labels, value } of samples)
      values.set(keyOf(endOf(labels, 'client').id, endOf(labels, 'server').id, name), value);
  return ({ client, server }, name) => values.get(keyOf(client.id, server.id, name));
}

function summarize(call: Call): void {
  const { estimated = 0, unknown = 0 } = call.figures;
  const requests = (call.figures.requests ?? 0) + estimated;
  const { failures = 0, waiting = 0, opened = 0, refused = 0, timedOut = 0 } = call.figures;
  if (requests === 0) {
    // The failed connections of an instrumented client are only in the TCP figures.
    call.reasons = UNCONNECTED.filter((_, index) => [refused, timedOut][index]);
    call.isTcpOnly = waiting === 0;
    call.failures = refused + timedOut;
  } else {
    // If the protocol is not parsed, only failed connections are requests. The margin is for rounding.
    call.isTcpOnly =
      opened > 0 &&
      failures > 0.999 * requests &&
      call.reasons.every((reason) => UNCONNECTED.includes(reason));
    call.failures = failures;
  }
  call.attempts = call.isTcpOnly ? call.failures + opened : requests;
  if (refused > 0 && !call.reasons.includes('connection refused')) {
    // An SDK's span need not say why it failed, nor name the server.
    const uncounted = Math.max(0, refused - failures);
    call.reasons.unshift('connection refused');
    call.failures += uncounted;
    call.attempts += uncounted;
  }
  call.waiting = waiting;
  call.estimated = estimated;
  call.unknown = call.isTcpOnly ? opened : unknown + estimated;
  for (const name of ['attempts', 'failures', 'unknown', 'estimated', 'waiting'] as const)
    call.server[name] += call[name];
}

/** The ends of the calls to and from a scope, by id. Services and their calls are ordered by urgency. */
export async function loadServices(context: FetchContext, scope: Scope): Promise<Map<string, Service>> {
  const { reasons, ...found } = await instants(context, queries(sidesOf(scope), context.range));
  const calls = new Map<string, Call>();
  const services = new Map<string, Service>();
  const none = { ...NO_OUTCOMES, waiting: 0 };
  const serviceOf = (labels: Labels, end: string): Service => {
    const { id, cluster, namespace, name } = endOf(labels, end);
    const service = services.get(id) ?? { id, cluster, namespace, name, callers: [], callees: [], ...none };
    services.set(id, service);
    return service;
  };
  const callOf = (labels: Labels): Call => {
    const [client, server] = [serviceOf(labels, 'client'), serviceOf(labels, 'server')];
    const key = keyOf(client.id, server.id);
    const call: Call = calls.get(key) ?? {
      client,
      server,
      isDatabase: false,
      isTcpOnly: false,
      reasons: [],
      figures: {},
      ...none,
    };
    call.isDatabase ||= labels.connection_type === 'database';
    calls.set(key, call);
    return call;
  };
  for (const name of Object.keys(found) as Figure[]) {
    for (const { labels, value } of found[name]) {
      const { figures } = callOf(labels);
      figures[name] = (figures[name] ?? 0) + value;
    }
  }
  for (const { labels } of reasons.sort((a, b) => b.value - a.value))
    if (labels.reason) callOf(labels).reasons.push(labels.reason.replaceAll('_', ' '));
  calls.forEach(summarize);
  for (const call of [...calls.values()].sort(byUrgency)) {
    call.server.callers.push(call);
    call.client.callees.push(call);
  }
  return new Map([...services].sort(([, a], [, b]) => byUrgency(a, b)));
}

/** More would be unreadable. The table of a service has all its calls. */
export const NEIGHBOURS_MAX = 10;

/** The most urgent calls to and from each expanded service. */
export function callsAround(expanded: Service[], errorsOnly: boolean): Call[] {
  const best = (calls: Call[]): Call[] =>
    calls
      .filter((call) => call.client !== call.server && (!errorsOnly || call.failures > 0))
      .slice(0, NEIGHBOURS_MAX);
  return [...new Set(expanded.flatMap(({ callers, callees }) => [...best(callers), ...best(callees)]))];
}
