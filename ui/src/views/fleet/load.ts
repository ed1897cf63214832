// Loads facts about all clusters. The number of queries does not depend on the clusters.

import { logql, promql, sql, sqlMillis, type Sample } from '../../api/query';
import type { FetchContext } from '../../api/useFetch';
import { labelsOf } from '../../lib/place';
import { selector, sqlDuring, sqlString } from '../../lib/quote';
import { DAY, durationText, HOUR, MINUTE } from '../../lib/time';
import { silencesOf, silencesQuery, type Silence } from '../nodes/silence';
import { instants } from '../workloads/health';

export const SIGNALS = ['Metrics', 'Logs', 'Traces', 'Profiles', 'Resources', 'Events'] as const;
export type Signal = (typeof SIGNALS)[number];
export type ByCluster<T> = Map<string, T>;

/** The age of its metrics from which a cluster counts as silent. */
export const SILENT_AFTER = 3 * MINUTE;

/** Metrics that stand for all, since reading every series of a fleet would be too slow. */
const MARKERS = ['up', 'kube_node_info', 'sextant_agent_build_info', 'target_info'];
const NAMED = 'cluster!=""';

const byCluster = (samples: Sample[], factor = 1): ByCluster<number> =>
  new Map(samples.map(({ labels: { cluster = '' }, value }) => [cluster, value * factor]));

const withDay = ({ signal, range: { from, to } }: FetchContext): FetchContext => ({
  signal,
  range: { from: Math.max(0, Math.min(from, to - DAY)), to },
});

/** The clusters that had any of these metrics, but are not in `seen`. */
async function missing(context: FetchContext, metrics: string[], seen: ByCluster<number>): Promise<string[]> {
  const known = await promql.labelValues(withDay(context), 'cluster', selector({ __name__: metrics }));
  return known.filter((name) => !seen.has(name));
}

/** A silent agent's targets go on having `up` 0. */
const timestamps = (metric: string, matchers: string): string =>
  `timestamp(${metric}${matchers})${metric === 'up' ? ` and up${matchers} == 1` : ''}`;

async function lastSamples(context: FetchContext, markers: string[]): Promise<ByCluster<number>> {
  const read = async (timeOf: (metric: string) => string) => {
    const parts = markers.map(
      (metric) => `label_replace(max by (cluster) (${timeOf(metric)}), "of", "${metric}", "", "")`,
    );
    return byCluster(await promql.instant(context, `max by (cluster) (${parts.join(' or ')})`), 1000);
  };
  const seen = await read((metric) => timestamps(metric, `{${NAMED}}`));
  const cluster = await missing(context, markers, seen);
  if (cluster.length === 0) return seen;
  const { from, to } = withDay(context).range;
  // The step is shorter than the lookback, so no last sample is missed.
  const earlier = await read(
    (metric) =>
      `max_over_time(max by (cluster) (${timestamps(metric, selector({ cluster }))})[${durationText(to - from)}:4m])`,
  );
  return new Map([...earlier, ...seen]);
}

async function lastRows(
  context: FetchContext,
  table: string,
  column = 'cluster',
  ...conditions: string[]
): Promise<ByCluster<number>> {
  const where = [sqlDuring(context.range), `${column} <> ''`, ...conditions].join(' AND ');
  const rows = await sql<{ name: string; last: string }>(
    context,
    `SELECT ${column} AS name, max(time) AS last FROM ${table} WHERE ${where} GROUP BY 1`,
  );
  return new Map(rows.map(({ name, last }) => [name, sqlMillis(last)]));
}

/** Reads the last minute of a large table, and the whole range only for the clusters without a row in it. */
async function lastOfMany(
  context: FetchContext,
  markers: string[],
  table: string,
  columns = ['cluster'],
  ...conditions: string[]
): Promise<ByCluster<number>> {
  const read = async (from: number, names?: string[]) => {
    const parts = columns.map((column) => {
      const only = names ? [`${column} IN (${names.map(sqlString).join()})`] : [];
      return lastRows(
        { ...context, range: { ...context.range, from } },
        table,
        column,
        ...conditions,
        ...only,
      );
    });
    return new Map((await Promise.all(parts)).flatMap((part) => [...part]).sort(([, a], [, b]) => a - b));
  };
  const seen = await read(context.range.to - MINUTE);
  const names = await missing(
    context,
    [...markers, 'sextant:requests:rate5m', 'sextant:service_requests:rate5m'],
    seen,
  );
  // In a short range, a signal that has stopped would look as if it had never been sent.
  const from = Math.max(0, Math.min(context.range.from, context.range.to - HOUR));
  return names.length > 0 ? new Map([...(await read(from, names)), ...seen]) : seen;
}

/** The time of each cluster's newest data. Metrics, resources and events are searched for at least a day. */
export async function loadLastSeen(
  context: FetchContext,
  signal: Signal,
  isScoped: boolean,
): Promise<ByCluster<number>> {
  const markers = isScoped ? [...MARKERS, 'kube_pod_info'] : MARKERS;
  switch (signal) {
    case 'Metrics':
      return lastSamples(context, markers);
    case 'Logs': {
      const labels = await logql.labelNames(context);
      const columns = labelsOf('cluster').filter((name) => labels.includes(name));
      // Events are log lines too.
      const lines = labels.includes('job') ? ["(job IS NULL OR job <> 'kubernetes-events')"] : [];
      return lastOfMany(context, markers, 'logs', columns, ...lines);
    }
    case 'Traces':
      return lastOfMany(context, markers, 'spans');
    case 'Profiles':
      return lastOfMany(context, markers, 'profiles');
    case 'Resources':
    case 'Events':
      return lastRows(withDay(context), signal.toLowerCase());
  }
}

export interface NodeCounts {
  all: number;
  down: number;
  /** Those that are not known to be down, but whose agent is silent. */
  silent: number;
}

export async function loadNodeCounts(context: FetchContext): Promise<ByCluster<NodeCounts>> {
  const count = (nodes: string): string => `count by (cluster) (group by (cluster, node) (${nodes}))`;
  const unready = 'kube_node_status_condition{condition="Ready", status="true"} == 0';
  const unwatched = 'kube_node_info and on (cluster) sextant_silent_since_seconds{scope=~"objects|cluster"}';
  const found = await instants(context, {
    all: count(`kube_node_info{${NAMED}}`),
    down: count(unready),
    silent: count(
      `(sextant_silent_since_seconds{scope="node"} or ${unwatched}) unless on (cluster, node) (${unready})`,
    ),
  });
  const [down, silent] = [byCluster(found.down), byCluster(found.silent)];
  return new Map(
    [...byCluster(found.all)].map(([name, all]) => [
      name,
      { all, down: down.get(name) ?? 0, silent: Math.min(all, silent.get(name) ?? 0) },
    ]),
  );
}

export async function loadSilences(context: FetchContext): Promise<ByCluster<Silence[]>> {
  const found = silencesOf(await promql.instant(context, silencesQuery()), context.range.to);
  return Map.groupBy(found, ({ cluster = '' }) => cluster);
}

/** The versions of each cluster's agents, the oldest first. */
export async function loadVersions(context: FetchContext): Promise<ByCluster<string[]>> {
  const found = await promql.instant(
    context,
    `group by (cluster, version) (sextant_agent_build_info{${NAMED}})`,
  );
  const versions = (own: Sample[]): string[] =>
    own.map(({ labels }) => labels.version ?? '').sort((a, b) => a.localeCompare(b, 'en', { numeric: true }));
  return new Map(
    [...Map.groupBy(found, ({ labels }) => labels.cluster ?? '')].map(([name, own]) => [name, versions(own)]),
  );
}
