// The health of a workload or a node, and the joining of the queries that tell it.

import { promql } from '../../api/query';
import type { FetchContext } from '../../api/useFetch';
import { Badge, Meter } from '../../components/Badge';
import type { Column } from '../../components/Table';
import { formatValue } from '../../lib/format';
import type { Labels } from '../../lib/quote';
import { elapsed } from '../../lib/time';
import './workloads.css';

export interface Problem {
  tone: 'danger' | 'warning';
  text: string;
}

export interface Judged {
  problems: Problem[];
  /** Whether its requests may be failing unseen. */
  isUncertain?: boolean;
}

/** 0 is critical, 1 degraded, 2 unknown and 3 healthy. */
export function healthRank({ problems, isUncertain }: Judged): number {
  if (problems.length === 0) return isUncertain ? 2 : 3;
  return problems.some(({ tone }) => tone === 'danger') ? 0 : 1;
}

export const isUnhealthy = ({ problems }: Judged): boolean => problems.length > 0;

export function HealthBadge({ of }: { of: Judged }) {
  const rank = healthRank(of);
  return (
    <Badge tone={(['danger', 'warning', 'neutral', 'ok'] as const)[rank]}>
      {['Critical', 'Degraded', 'Unknown', 'Healthy'][rank]}
    </Badge>
  );
}

export const problemsText = ({ problems }: Judged): string => problems.map(({ text }) => text).join(', ');

export const HEALTH: Column<Judged> = {
  title: 'Health',
  width: 96,
  value: healthRank,
  render: (row) => <HealthBadge of={row} />,
};

export const PROBLEMS: Column<Judged> = { title: 'Problems', minWidth: 140, value: problemsText };

/** An alert with the severity `info` or `none` is no problem. */
export const FIRING = 'alertstate="firing", severity!~"info|none"';

export function alertProblem({ alertname = '', severity }: Labels): Problem {
  return { tone: severity === 'critical' ? 'danger' : 'warning', text: alertname };
}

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
