// The result of a TraceQL metrics query, for a chart.

import { toLabels, traceMetrics } from '../../api/traces';
import type { FetchContext } from '../../api/useFetch';
import type { Exemplar, Series } from '../../chart/types';
import { formatValue } from '../../lib/format';
import { traceLink } from '../../lib/related';
import { mask } from '../../lib/syntax';
import { stepOf } from '../../lib/time';

export function unitOf(query: string): string | undefined {
  const masked = mask(query);
  if (/(quantile|min|max|avg|sum)_over_time\s*\(\s*(span:|trace:?)?duration/i.test(masked)) return 's';
  return masked.match(/\brate\s*\(/g)?.length === 1 ? 'cps' : undefined;
}

export async function loadChart(
  context: FetchContext,
  query: string,
): Promise<{ series: Series[]; exemplars: Exemplar[]; message?: string }> {
  const step = stepOf(context.range, 120);
  const { series: found, message } = await traceMetrics(context, query, step);
  const [first, last] = [Math.floor(context.range.from / step), Math.ceil(context.range.to / step)];
  const times = Array.from({ length: last - first + 1 }, (_, i) => (first + i) * step);
  const series = found.map(({ labels: list, samples = [] }): Series => {
    const labels = toLabels(list);
    const byTime = new Map(samples.map(({ timestampMs, value = 0 }) => [Number(timestampMs), Number(value)]));
    const name = Object.entries(labels).map(([key, value]) =>
      key === '__name__' ? value : `${key}=${value}`,
    );
    return {
      name: name.join(', ') || 'Spans',
      labels,
      times,
      values: times.map((time) => byTime.get(time) ?? null),
    };
  });
  // An exemplar's value is a duration only in a chart of durations. In others, it sits on its series.
  const isDuration = unitOf(query) === 's';
  const exemplars = found.flatMap(({ exemplars: list = [] }, index) =>
    list.flatMap(({ labels, value: own, timestampMs }): Exemplar[] => {
      const { 'trace:id': trace, 'span:id': span } = toLabels(labels);
      const time = Number(timestampMs);
      const value = isDuration ? Number(own) : series[index]?.values[Math.ceil(time / step) - first];
      if (!trace || typeof value !== 'number' || !Number.isFinite(value)) return [];
      const label = `Trace ${trace}${isDuration ? `, ${formatValue(value, 's')}` : ''}`;
      return [{ time, value, label, to: traceLink(trace, span) }];
    }),
  );
  return { series, exemplars, message };
}
