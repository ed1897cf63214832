// Reads and edits PromQL text, and leaves the rest of it as the user wrote it.

import type { SyntaxNode } from '@lezer/common';
import { parser } from '@prometheus-io/lezer-promql';
import { matcher, seriesName } from '../../lib/quote';

function selectorNodes(query: string): SyntaxNode[] {
  const nodes: SyntaxNode[] = [];
  parser
    .parse(query)
    .iterate({ enter: ({ name, node }) => void (name === 'VectorSelector' && nodes.push(node)) });
  return nodes;
}

export function firstSelector(query: string): string | undefined {
  const [node] = selectorNodes(query);
  return node && query.slice(node.from, node.to);
}

export function metricSelector(name: string): string {
  // A metric may have the name of a keyword.
  const text = seriesName({ __name__: name });
  return firstSelector(text) === text ? text : `{${matcher('__name__', name)}}`;
}

/** Adds a matcher to every selector. An equality replaces the other matchers of its label. */
export function withMatcher(query: string, name: string, value: string, exclude = false): string {
  const added = matcher(name, value, exclude ? '!=' : '=');
  if (!query.trim()) return name === '__name__' && !exclude ? metricSelector(value) : `{${added}}`;
  const text = (node: SyntaxNode | null): string => (node ? query.slice(node.from, node.to) : '');
  return selectorNodes(query).reduceRight((edited, node) => {
    const metric = text(node.getChild('Identifier'));
    if (name === '__name__' && metric) return edited;
    const kept = [];
    for (let child = node.getChild('LabelMatchers')?.firstChild; child; child = child.nextSibling) {
      const label = text(child.getChild('LabelName')) || text(child.getChild('QuotedLabelName')).slice(1, -1);
      const isReplaced = label === name && (!exclude || text(child) === added);
      if (!isReplaced && child.name !== 'LineComment') kept.push(text(child));
    }
    return `${edited.slice(0, node.from)}${metric}{${[...kept, added].join(', ')}}${edited.slice(node.to)}`;
  }, query);
}

/** A first query for a metric: the rate of a counter, the 95th percentile of a histogram, or else its value. */
export function starter(name: string, type: string): string {
  const rate = `rate(${metricSelector(name)}[5m])`;
  if (name.endsWith('_bucket')) return `histogram_quantile(0.95, sum by (le) (${rate}))`;
  const isPart = ['histogram', 'summary'].includes(type) && /_(sum|count)$/.test(name);
  if (type === 'counter' || isPart || (!type && name.endsWith('_total'))) return rate;
  return type === 'histogram' ? `histogram_quantile(0.95, sum(${rate}))` : metricSelector(name);
}

/** The unit that the metric's name and the functions suggest. Arithmetic may change it, and so gives none. */
export function guessUnit(query: string, ofBuckets = false): string {
  const name = /^[\w:]*/.exec(firstSelector(query) ?? '')?.[0] ?? '';
  const unit = name.includes('_bytes') ? 'bytes' : name.includes('_seconds') ? 's' : 'short';
  if (ofBuckets) return unit;
  const functions = new Set<string>();
  parser.parse(query).iterate({ enter: ({ name }) => void functions.add(name) });
  const uses = (...names: string[]): boolean => names.some((name) => functions.has(name));
  const counts = ['Count', 'CountValues', 'CountOverTime', 'Changes', 'Resets', 'Group', 'Bool'];
  if (uses('Mul', 'Div', 'Pow', 'HistogramCount', 'HistogramFraction', 'Timestamp', ...counts))
    return 'short';
  if (uses('HistogramQuantile')) return unit;
  if (/_(bucket|count)$|time(stamp)?_seconds$/.test(name)) return 'short';
  if (uses('Rate', 'Irate', 'Deriv')) return unit === 'bytes' ? 'binBps' : 'short';
  return name.endsWith('_ratio') ? 'percentunit' : unit;
}
