// Shows the health of a workload or a node, and has the helpers of their tables.

import { promql } from '../../api/query';
import type { FetchContext } from '../../api/useFetch';
import type { Health, Judged } from '../../api/workloads';
import { Badge, Meter, type Tone } from '../../components/Badge';
import type { Column } from '../../components/Table';
import { formatValue } from '../../lib/format';
import { elapsed } from '../../lib/time';
import './workloads.css';

export type { Judged };

/** The worst first. */
export const HEALTHS: Record<Health, { title: string; tone: Tone }> = {
  critical: { title: 'Critical', tone: 'danger' },
  degraded: { title: 'Degraded', tone: 'warning' },
  unknown: { title: 'Unknown', tone: 'neutral' },
  healthy: { title: 'Healthy', tone: 'ok' },
};

const RANKS = Object.keys(HEALTHS);

export const healthRank = ({ health }: Judged): number => RANKS.indexOf(health);

export const isUnhealthy = ({ health }: Judged): boolean => health === 'critical' || health === 'degraded';

export function HealthBadge({ of }: { of: Judged }) {
  const { title, tone } = HEALTHS[of.health];
  return <Badge tone={tone}>{title}</Badge>;
}

export const problemsText = ({ problems, unknown, caveat = '' }: Judged): string =>
  problems.map(({ text }) => text).join(', ') || (unknown ?? caveat);

export const HEALTH: Column<Judged> = {
  title: 'Health',
  width: 96,
  value: healthRank,
  render: (row) => <HealthBadge of={row} />,
};

export const PROBLEMS: Column<Judged> = {
  title: 'Problems',
  minWidth: 140,
  value: problemsText,
  render: (row) => (
    <span className={row.caveat && 'muted'} title={problemsText(row)}>
      {problemsText(row)}
    </span>
  ),
};

/** A column with a share from 0 to 1 as a bar. */
export function meterColumn<Row>(title: string, share: (row: Row) => number | undefined): Column<Row> {
  return {
    title,
    unit: 'percentunit',
    width: 124,
    value: share,
    render: (row) => {
      const value = share(row);
      if (value === undefined || !Number.isFinite(value)) return '–';
      return (
        <span className="workloads-meter">
          <Meter value={value} label={title} />
          {formatValue(value, 'percentunit', 0)}
        </span>
      );
    },
  };
}

export function ratio(part: number | undefined, whole: number | undefined): number | undefined {
  return part === undefined || !whole ? undefined : part / whole;
}

/** The samples of several instant queries, by the name of each. */
export async function instants<Name extends string>(context: FetchContext, queries: Record<Name, string>) {
  const passed = { ...context, range: elapsed(context.range) };
  const results = Object.entries<string>(queries).map(async ([name, query]) => [
    name,
    query ? await promql.instant(passed, query) : [],
  ]);
  type Results = Record<Name, Awaited<ReturnType<typeof promql.instant>>>;
  return Object.fromEntries(await Promise.all(results)) as Results;
}

export const keyOf = (...parts: (string | undefined)[]): string => parts.join('\n');
