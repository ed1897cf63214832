// Ranks the attribute values in the result of TraceQL's `compare()`.

import { valueText, type MetricSeries } from '../../api/traces';
import { traceAttribute } from '../../lib/quote';
import { literalOf } from './query';

export interface Difference {
  field: string;
  value: string;
  /** The value as a query writes it, if it can. */
  literal?: string;
  /** The shares of the selected and of the other spans that have the value. */
  selection: number;
  baseline: number;
}

export interface Comparison {
  /** The values that are most typical of the selection come first. */
  differences: Difference[];
  selection: number;
  baseline: number;
}

type Side = 'selection' | 'baseline';

/** A smaller difference in share is noise. */
const DIFFERENCE_MIN = 0.01;

export function toComparison(series: MetricSeries[]): Comparison {
  const spans = { selection: 0, baseline: 0 };
  /** For each side and field: its total, the sum of its listed values, and the least of those. */
  const fields = new Map<string, { total: number; listed: number; least: number }>();
  const values = new Map<string, Omit<Difference, Side> & Partial<Record<Side, number>>>();
  for (const { labels, value: text = 0 } of series) {
    const [meta, attribute] = labels;
    if (meta?.key !== '__meta_type' || !attribute) continue;
    const [type, count] = [valueText(meta.value), Number(text)];
    const side = type.startsWith('selection') ? 'selection' : 'baseline';
    const [, scope, name] = /^(span|resource)\.(.*)$/s.exec(attribute.key) ?? [];
    const field = scope && name ? traceAttribute(scope, name) : attribute.key;
    const sums = fields.get(side + field) ?? { total: 0, listed: 0, least: Infinity };
    fields.set(side + field, sums);
    if (type.endsWith('_total')) {
      sums.total = count;
      // Every span has a name, so the largest total counts them all.
      spans[side] = Math.max(spans[side], count);
      continue;
    }
    sums.listed += count;
    sums.least = Math.min(sums.least, count);
    const key = JSON.stringify([field, attribute.value]);
    const value = valueText(attribute.value);
    values.set(key, {
      ...values.get(key),
      field,
      value,
      literal: literalOf(field, attribute.value),
      [side]: count,
    });
  }
  const differences = [...values.values()].map((one): Difference => {
    const share = (side: Side): number => {
      // Only frequent values are listed. For another, assume the most that it can have, so as to invent no difference.
      const { total = 0, listed = 0, least = 0 } = fields.get(side + one.field) ?? {};
      return (one[side] ?? Math.min(least, total - listed)) / (spans[side] || 1);
    };
    return { ...one, selection: share('selection'), baseline: share('baseline') };
  });
  const lead = ({ selection, baseline }: Difference): number => selection - baseline;
  return {
    ...spans,
    differences: differences
      .filter((one) => one.value !== '' && lead(one) >= DIFFERENCE_MIN)
      .sort((a, b) => lead(b) - lead(a)),
  };
}
