// Says how much of a budget is spent. A budget is a share of the requests on record, so that of a young service is tiny.

import type { FetchContext } from '../../api/useFetch';
import { formatAge, formatValue } from '../../lib/format';
import { instants } from '../workloads/health';
import { PERIOD } from './budget';

/** A history shorter than this share of the period is no month. */
const NEARLY_WHOLE = 0.9;
/** From this many budgets on, a multiple reads better than a percentage. */
const MULTIPLE_MIN = 2;

const multiple = (budgets: number): string => `${budgets.toFixed(budgets < 10 ? 1 : 0)}×`;

export const leftText = (remaining: number): string =>
  1 - remaining >= MULTIPLE_MIN
    ? `Spent ${multiple(1 - remaining)}`
    : formatValue(remaining, 'percentunit', 0);

export const shareText = (budgets: number): string =>
  budgets >= MULTIPLE_MIN ? multiple(budgets) : formatValue(budgets, 'percentunit');

/** The milliseconds since the first sample of a selector, unless that is about the whole period. */
export async function loadShortHistory(context: FetchContext, series: string): Promise<number | undefined> {
  const age = (steps: string): string => `time() - min_over_time(timestamp(count(${series}))[${steps}])`;
  const { days, minutes } = await instants(context, { days: age(`${PERIOD}ms:5m`), minutes: age('2h:15s') });
  const history = 1000 * Math.max(...[...days, ...minutes].map(({ value }) => value));
  return history > 0 && history < NEARLY_WHOLE * PERIOD ? history : undefined;
}

/** With a short history, the month's budget is estimated from the traffic so far. */
export function spentText(budgets: number, history?: number): string {
  const of = (share: number): string => shareText(share) + (share >= MULTIPLE_MIN ? '' : ' of');
  if (!history) return `${of(budgets)} the 30-day error budget`;
  return `about ${of((budgets * history) / PERIOD)} the 30-day error budget (${of(budgets)} that of the ${formatAge(history)} on record)`;
}
