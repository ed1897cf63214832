// The form of a new rule, which lives in the URL.

import type { Labels } from '../../lib/quote';
import { setParams, useParams } from '../../lib/router';
import { unquote } from '../../lib/syntax';
import { languageOf } from './rules';
import type { Written } from './ruleStore';
import { isNumber, joinThreshold, OPERATORS, splitThreshold } from './threshold';

const FIELDS = [
  'expr',
  'language',
  'operator',
  'threshold',
  'column',
  'kind',
  'name',
  'for',
  'labels',
  'annotations',
  'namespace',
  'group',
] as const;

export type Draft = Record<(typeof FIELDS)[number], string>;

/** A link gives only `query` and `language`. The first edit replaces `query` by the fields. */
export function useDraft(): [Draft, (change: Partial<Draft>) => void] {
  const params = useParams();
  const draft = Object.fromEntries(FIELDS.map((name) => [name, params.get(name) ?? ''])) as Draft;
  if (!OPERATORS.some((operator) => operator === draft.operator)) {
    const { query: expr, ...condition } = splitThreshold(
      params.get('query') ?? '',
      languageOf(draft.language),
    );
    Object.assign(draft, condition, { expr, labels: 'severity=warning' });
  }
  return [draft, (change) => setParams({ ...draft, ...change, query: null }, { replace: true })];
}

function parsePairs(text: string, problems: string[]): Labels | undefined {
  const pairs = text.split('\n').flatMap((line): [string, string][] => {
    const [, name, value = ''] = /^\s*([^\s=:]+)\s*[=:](.*)$/s.exec(line) ?? [];
    if (!name && line.trim()) problems.push(`Expected name=value, but found: ${line}`);
    return name ? [[name, value.trim().replace(/^"(?:[^"\\]|\\.)*"$/, unquote)]] : [];
  });
  return pairs.length > 0 ? Object.fromEntries(pairs) : undefined;
}

/** The rule, and what is wrong with the fields. The ruler checks the rest. */
export function ruleOf(draft: Draft, column: string): { rule: Written; problems: string[] } {
  const problems: string[] = [];
  const [language, isAlert] = [languageOf(draft.language), draft.kind !== 'record'];
  let threshold = isAlert ? draft.threshold.trim() : '';
  if (threshold && !isNumber(threshold)) {
    problems.push(`The threshold must be a number, but is: ${threshold}`);
    threshold = '';
  }
  if (language === 'sql' && draft.expr.includes('$__time'))
    problems.push("A rule has no time range. Use a condition such as time > now() - INTERVAL '5 minutes'.");
  const rule = {
    [isAlert ? 'alert' : 'record']: draft.name.trim(),
    expr: joinThreshold({ query: draft.expr, operator: draft.operator, threshold }, language, column),
    language: language === 'promql' ? undefined : language,
    for: (isAlert && draft.for.trim()) || undefined,
    labels: parsePairs(draft.labels, problems),
    annotations: isAlert ? parsePairs(draft.annotations, problems) : undefined,
  };
  return { rule, problems };
}
