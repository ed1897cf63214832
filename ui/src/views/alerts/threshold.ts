// Separates the threshold from an expression, and joins them.

import type { QueryLanguage } from '../../lib/links';
import { readableSqlName } from '../../lib/quote';
import { mask } from '../../lib/syntax';

export const OPERATORS = ['>', '>=', '<', '<=', '==', '!='] as const;
const NUMBER = String.raw`-?(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d+)?`;

export interface Condition {
  query: string;
  operator: string;
  /** Empty if there is none. */
  threshold: string;
}

export const isNumber = (text: string): boolean => new RegExp(`^${NUMBER}$`, 'i').test(text);

/** The query at the same length, with `_` for everything within brackets and strings. */
function outermost(query: string): string {
  let depth = 0;
  return mask(query).replace(/[^]/g, (char) => {
    depth += Number('([{'.includes(char));
    const shown = depth > 0 ? '_' : char;
    depth -= Number(')]}'.includes(char));
    return shown;
  });
}

/** Splits `x > 5`. With `loosely`, it drops a trailing `and` or `unless`, which only removes results. */
export function splitThreshold(query: string, language: QueryLanguage, loosely = false): Condition {
  const whole = { query, operator: '>', threshold: '' };
  // `mask` does not know strings in single quotes.
  if (language === 'sql' || mask(query).includes("'")) return whole;
  const outer = outermost(query);
  const [first = '', ...rest] = outer.split(/\s(?:and|unless)\b/i);
  if (/\sor\b/i.test(outer) || (rest.length > 0 && !loosely)) return whole;
  const found = new RegExp(`(${OPERATORS.join('|')})\\s*(${NUMBER})\\s*$`, 'i').exec(first);
  if (!found) return whole;
  return { query: query.slice(0, found.index).trim(), operator: found[1] ?? '>', threshold: found[2] ?? '' };
}

/** `column` is the one that a SQL threshold applies to. */
export function joinThreshold(condition: Condition, language: QueryLanguage, column: string): string {
  const { operator, threshold } = condition;
  const query = condition.query.trim();
  if (!threshold || !query) return query;
  if (language === 'sql') {
    const test = `${readableSqlName(column)} ${operator.replace('==', '=')} ${threshold}`;
    return `SELECT * FROM (\n${query.replace(/;$/, '')}\n) WHERE ${test}`;
  }
  // A comment at the end would swallow the threshold, and a set operator binds more weakly than it.
  const text = mask(query).endsWith(' ') ? `${query}\n` : query;
  const isCompound = language !== 'traceql' && /\s(and|or|unless)\b/i.test(outermost(query));
  return `${isCompound ? `(${text})` : text} ${operator} ${threshold}`;
}
