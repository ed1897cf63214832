// Past changes of alerts' states, from the SQL table `alerts`.

import { sqlMillis, sqlNewest } from '../../api/query';
import type { Labels } from '../../lib/quote';
import { alertId, type Alert } from './active';

export type Transition = Alert & { time: number };

export const TRANSITIONS_MAX = 2000;

interface Row {
  time: string;
  state: string;
  labels: Labels;
  annotations?: Labels | null;
  value?: number | null;
  active_at: string;
  generator_url?: string;
}

/** The newest that meet all SQL conditions. */
export async function loadTransitions(signal: AbortSignal, conditions: string[]): Promise<Transition[]> {
  const rows = await sqlNewest<Row>(
    { signal },
    `SELECT time, state, labels, annotations, value, active_at, generator_url FROM alerts
     WHERE ${conditions.join(' AND ')}`,
    TRANSITIONS_MAX,
    { cluster: "labels['cluster']", namespace: "labels['namespace']" },
  );
  return rows.map((row) => ({
    id: alertId(row.labels),
    time: sqlMillis(row.time),
    state: row.state,
    labels: row.labels,
    annotations: row.annotations ?? {},
    value: row.value ?? undefined,
    since: sqlMillis(row.active_at),
    generatorUrl: row.generator_url,
  }));
}
