// Changes to Kubernetes objects, and their events.

import type { Scope } from '../lib/links';
import { sqlDuring, sqlString } from '../lib/quote';
import { durationText, rfc3339 } from '../lib/time';
import { requestJson, type Envelope } from './client';
import { sqlMillis, sqlNewest } from './query';
import type { FetchContext } from './useFetch';

export interface ObjectName extends Scope {
  kind: string;
  name: string;
}

/** `old` is null for an added field, and `new` for a removed one. */
export interface FieldChange {
  path: string;
  old: unknown;
  new: unknown;
}

export interface Change extends Required<ObjectName> {
  time: number;
  /** `time` with all its digits, which names the version. */
  version: string;
  workload: string;
  category: string;
  summary: string;
  diff: FieldChange[];
  actor: string;
  manager: string;
  reasons: string[];
}

export interface Changes {
  changes: Change[];
  warnings: string[];
}

/** The changes within `window` on each side of `around`, the likeliest cause first. */
export async function rankedChanges(
  signal: AbortSignal,
  { cluster, namespace, workload }: Scope & { workload?: string },
  { around, window, limit }: { around: number; window: string; limit: number },
): Promise<Changes> {
  const params = { cluster, namespace, workload, around: rfc3339(around), window, limit };
  type Found = Envelope<(Omit<Change, 'time'> & { time: string })[]>;
  const { data, warnings = [] } = await requestJson<Found>('api/v1/changes', { params, signal });
  return {
    changes: data.map((one) => ({ ...one, time: Date.parse(one.time), version: one.time })),
    warnings,
  };
}

export const TIMELINE_MAX = 1000;
export const EVENTS_CUT = `only ${TIMELINE_MAX} events are shown, the latest of each cluster and namespace`;

/** The changes in the time range, the newest first. */
export async function recentChanges({ signal, range }: FetchContext, scope: Scope): Promise<Changes> {
  const half = Math.ceil((range.to - range.from) / 2);
  const search = { around: range.from + half, window: durationText(half), limit: TIMELINE_MAX };
  const found = await rankedChanges(signal, scope, search);
  found.changes.sort((a, b) => b.time - a.time);
  return found;
}

/** Names a change in the URL. */
export const changeId = ({ version, cluster, namespace, kind, name, category }: Change): string =>
  [version, cluster, namespace, kind, name, category].join('/');

/** The changes in the time range: all of the workload's own, and the best ranked others. */
export async function relatedChanges(
  { signal, range }: FetchContext,
  scope: Scope & { workload?: string },
): Promise<Change[]> {
  const search = { around: range.to, window: durationText(range.to - range.from), limit: TIMELINE_MAX };
  const { changes } = await rankedChanges(signal, scope, search);
  const own = scope.workload?.split('/').at(-1);
  // In a busy namespace, the rollouts of other workloads would cover a chart.
  const others = own === undefined ? 100 : 10;
  return changes
    .filter(({ time }) => time <= range.to)
    .filter(({ workload, name }, rank) => rank < others || workload === own || name === own);
}

export interface KubeEvent extends Required<ObjectName> {
  /** Of the last occurrence. */
  time: number;
  type: string;
  reason: string;
  message: string;
  count: number;
}

/** SQL conditions for the columns that have a value. */
export function sqlEquals(columns: Record<string, string | undefined>): string[] {
  return Object.entries(columns).flatMap(([name, value]) => (value ? `${name} = ${sqlString(value)}` : []));
}

/** The newest events in the time range that meet all SQL conditions. */
export async function recentEvents(context: FetchContext, conditions: string[]): Promise<KubeEvent[]> {
  const columns = 'cluster, namespace, kind, name, type, reason, message';
  const rows = await sqlNewest<Omit<KubeEvent, 'time'> & { last: string }>(
    context,
    `SELECT max(time) AS last, max(count) AS count, ${columns} FROM events
     WHERE ${[sqlDuring(context.range), ...conditions].join(' AND ')}
     GROUP BY ${columns}`,
    TIMELINE_MAX,
    { time: 'last' },
  );
  return rows.map((row) => ({ ...row, time: sqlMillis(row.last) }));
}
