// Reads objectives from the series of their rules: the built-in ones of all services, and those in Sloth's format.

import { parseSample, rawRange } from '../../api/query';
import type { FetchContext } from '../../api/useFetch';
import { formatValue } from '../../lib/format';
import { selector, type Labels } from '../../lib/quote';
import { DAY, elapsed, HOUR, MINUTE, type TimeRange } from '../../lib/time';
import { instants, keyOf } from '../workloads/health';

export const PERIOD = 30 * DAY;
export const DEFAULT_TARGETS = { availability: 0.999, latency: 0.99 };
const DEFAULT_BOUND = '0.512';
/** The `query_offset` of the group `objectives-hourly`. */
const HOURLY_OFFSET = 5 * MINUTE;
/** How long that group may take. */
const HOURLY_WAIT = 5 * MINUTE;
/** A rate over five minutes describes the time this long ago. */
const RATE_LAG = 2 * MINUTE;
const STEP = 5 * MINUTE;
const KEY = 'cluster, namespace, service, slo';

export interface Objective {
  /** They select its series. */
  labels: Labels;
  service: string;
  name: string;
  target: number;
  /** In seconds, for a built-in objective of latency. */
  bound?: number;
  origin: 'Default' | 'Annotation' | 'Sloth';
  /** The share of the budget. It is negative once the objective is missed. */
  remaining: number;
  /** The share of the period that has data. */
  coverage?: number;
}

/** The bad events up to a time. */
export interface Spending {
  time: number;
  bad: number;
}

/** The 30 days up to the end of a range. */
export function periodOf(range: TimeRange): TimeRange {
  const to = Math.floor(elapsed(range).to);
  return { from: Math.max(0, to - PERIOD), to };
}

/** Percentages near 100 need all their digits. */
export const percentText = (share: number): string =>
  Number.isFinite(share) ? `${Number((100 * share).toFixed(4))}%` : '–';

export const goalText = ({ target, bound }: Objective): string =>
  percentText(target) + (bound ? ` within ${formatValue(bound, 's')}` : '');

export const achieved = ({ target, remaining }: Objective): number => 1 - (1 - remaining) * (1 - target);

/** Hourly samples count up to this time, and those of each minute after it. */
const lastHour = (time: number): number => Math.floor((time - HOURLY_WAIT) / HOUR) * HOUR - HOURLY_OFFSET;

function queries(place: Parameters<typeof selector>[0], services: (label: string) => string[], to: number) {
  const own = (...more: string[]): string => selector(place, ...services('service'), ...more);
  const sloth = selector(place, ...services('sloth_service'));
  const hour = lastHour(to);
  const recent = (events: string, ...more: string[]): string =>
    `sextant:slo_${events}:rate5m${own(...more)}[${to - hour - RATE_LAG}ms]`;
  // The rules of a silent tenant stop, so their last sums may be old. Only those have a name, so `or` keeps both.
  const plus = (hourly: string, since: string): string =>
    `sum by (${KEY}) (last_over_time(sextant:slo_${hourly}${own()}[1d] @ ${hour / 1000}) or on (__name__) ${since})`;
  const count = (events: string): string => plus(`${events}:sum30d`, `60 * sum_over_time(${recent(events)})`);
  const targets = `max by (${KEY}) (sextant:slo_target:ratio${own()})`;
  const defaults = Object.entries(DEFAULT_TARGETS).map(
    ([slo, target]) => `label_replace(vector(${target}), "slo", "${slo}", "", "")`,
  );
  // The number of events for which the bad ones would be just within the budget.
  const needed = [
    `${count('bad')} / (1 - ${targets})`,
    `${count('bad')} / on (slo) group_left () (1 - (${defaults.join(' or ')}))`,
  ];
  return {
    remaining: [
      `1 - (${needed.join(' or ')}) / (${count('total')} > 0)`,
      `${count('total')} ^ 0`,
      `1 * slo:period_error_budget_remaining:ratio${sloth}`,
    ].join(' or '),
    targets: `${targets} or slo:objective:ratio${selector({}, ...services('sloth_service'))}`,
    bounds: `sextant:slo_own_bound:info${own()}`,
    coverage: `${plus('hours:count30d', `count_over_time(${recent('total')}) / 60`)} / ${PERIOD / HOUR} or slo:period_coverage:ratio${sloth}`,
  };
}

/** Those with the least budget first. `services` gives the matchers for a label that names a service. */
export async function loadObjectives(
  context: FetchContext,
  place: Parameters<typeof selector>[0],
  services: (label: string) => string[],
  limit: number,
): Promise<Objective[]> {
  const { to } = periodOf(context.range);
  const { worst } = await instants(context, {
    worst: `bottomk(${limit}, ${queries(place, services, to).remaining})`,
  });
  if (worst.length === 0) return [];
  const serviceOf = (labels: Labels): string => labels.sloth_service ?? labels.service ?? '';
  const names = [...new Set(worst.map(({ labels }) => serviceOf(labels)))];
  const shown = (label: string): string[] => [selector({ [label]: names }).slice(1, -1)];
  const cluster = place.cluster ?? [...new Set(['', ...worst.map(({ labels }) => labels.cluster ?? '')])];
  const found = await instants(context, { ...queries({ ...place, cluster }, shown, to), remaining: '' });
  const lookUp = (samples: typeof worst) => {
    const byService = Map.groupBy(samples, ({ labels }) => keyOf(serviceOf(labels), labels.sloth_id));
    // The target of an objective in Sloth's format lacks the labels that its queries keep.
    return (of: Labels) => {
      const namesakes = byService.get(keyOf(serviceOf(of), of.sloth_id)) ?? [];
      const fits = ([name, value]: [string, string]): boolean =>
        ['__name__', 'le'].includes(name) || of[name] === value;
      const isAggregate = (labels: Labels): boolean =>
        Boolean(labels.sextant_scope) && labels.cluster === of.cluster;
      return (
        namesakes.find(({ labels }) => Object.entries(labels).every(fits)) ??
        namesakes.find(({ labels }) => isAggregate(labels))
      );
    };
  };
  const [targetOf, boundOf, coverageOf] = [
    lookUp(found.targets),
    lookUp(found.bounds),
    lookUp(found.coverage),
  ];
  const objectives = worst.map(({ labels, value }): Objective => {
    const [target, covered] = [targetOf(labels)?.value, coverageOf(labels)?.value];
    const common = {
      labels,
      service: serviceOf(labels),
      remaining: value,
      coverage: covered && Math.min(1, covered),
    };
    if (labels.sloth_slo)
      return { ...common, name: labels.sloth_slo, origin: 'Sloth', target: target ?? NaN };
    const name = labels.slo === 'latency' ? 'latency' : 'availability';
    const bound = name === 'latency' ? Number(boundOf(labels)?.labels.le ?? DEFAULT_BOUND) : undefined;
    return {
      ...common,
      name,
      bound,
      origin: target ? 'Annotation' : 'Default',
      target: target ?? DEFAULT_TARGETS[name],
    };
  });
  return objectives.sort((a, b) => a.remaining - b.remaining || a.service.localeCompare(b.service));
}

/** When the budget was spent, as shares of it, oldest first. */
export async function loadSpending(
  { signal, range }: FetchContext,
  objective: Objective,
): Promise<Spending[]> {
  const period = periodOf(range);
  const own = selector({ cluster: '', namespace: '', ...objective.labels, sloth_window: undefined });
  const sums = async (metric: string, step: number, to: number): Promise<Spending[]> => {
    const query = `sum(sum_over_time(${metric}${own}[${step}ms])) > 0`;
    const { data } = await rawRange(
      'promql',
      { signal, range: { from: to - PERIOD + step, to } },
      query,
      step,
    );
    return (data.result[0]?.values ?? []).map(([seconds, value]) => ({
      time: seconds * 1000,
      bad: parseSample(value),
    }));
  };
  const scaled = (all: Spending[], total: number): Spending[] => {
    const sum = all.reduce((sum, { bad }) => sum + bad, 0);
    return all.map(({ time, bad }) => ({ time, bad: (bad * total) / sum }));
  };
  const spent = 1 - objective.remaining;
  // The output of Sloth itself has only ratios.
  const ofSloth = objective.coverage ? 'slo:sli_bad:rate5m' : 'slo:sli_error:ratio_rate5m';
  if (objective.origin === 'Sloth') return scaled(await sums(ofSloth, STEP, period.to), spent);
  const hour = lastHour(period.to);
  const [hours, rates] = await Promise.all([
    sums('sextant:slo_bad:increase1h', HOUR, hour),
    sums('sextant:slo_bad:rate5m', STEP, Math.ceil((period.to - RATE_LAG) / STEP) * STEP + RATE_LAG),
  ]);
  const minutes = rates.map(({ time, bad }) => ({
    time: Math.min(period.to, time - RATE_LAG),
    bad: 60 * bad,
  }));
  // An hour has the exact count. Its minutes, if they were recorded, tell when in the hour it was.
  const byHour = Map.groupBy(minutes, ({ time }) => hour + Math.ceil((time - hour) / HOUR) * HOUR);
  const evenly = (end: number): Spending[] =>
    Array.from({ length: HOUR / STEP }, (_, i) => ({ time: end - HOUR + (i + 1) * STEP, bad: 1 }));
  const earlier = hours.flatMap(({ time, bad }) => scaled(byHour.get(time) ?? evenly(time), bad));
  return scaled([...earlier, ...minutes.filter(({ time }) => time > hour)], spent);
}
