// Alertmanager matchers, such as `{severity="critical", pod=~"api-.*"}`.

import { matcher, sqlString, type Labels, type MatchOperator } from '../../lib/quote';
import { unquote } from '../../lib/syntax';

export interface Matcher {
  name: string;
  operator: MatchOperator;
  value: string;
}

const STRING = String.raw`"(?:[^"\\]|\\.)*"`;
const MATCHER = String.raw`(${STRING}|[^\s=!~,"{}]+)\s*(=~|!~|!=|=)\s*(?:(${STRING})\s*|([^,"]*))(?:,\s*|$)`;

/** The server's syntax is RE2, which writes flags and named groups differently. */
function compile(pattern: string): RegExp | undefined {
  const [, flags = '', rest = ''] = /^(?:\(\?([ims]+)\))?(.*)$/s.exec(pattern) ?? [];
  try {
    return new RegExp(`^(?:${rest.replaceAll('(?P<', '(?<')})$`, flags);
  } catch {
    return undefined;
  }
}

/** The matchers, or why they are invalid. Braces are optional, and so are quotes around a simple value. */
export function parseMatchers(text: string): Matcher[] | string {
  const list = text
    .trim()
    .replace(/^\{(.*)\}$/s, '$1')
    .trim();
  const next = new RegExp(MATCHER, 'ys');
  const matchers: Matcher[] = [];
  while (next.lastIndex < list.length) {
    const rest = list.slice(next.lastIndex);
    const [, name, operator = '=', quoted, bare = ''] = next.exec(list) ?? [];
    if (name === undefined) return `Expected a matcher such as severity="critical" at: ${rest}`;
    const value = quoted === undefined ? bare.trim() : unquote(quoted);
    if (operator.endsWith('~') && !compile(value)) return `Invalid regular expression: ${value}`;
    matchers.push({ name: unquote(name), operator: operator as MatchOperator, value });
  }
  return matchers;
}

export function matchersText(matchers: Matcher[]): string {
  return matchers.map(({ name, value, operator }) => matcher(name, value, operator)).join(', ');
}

/** Tests labels against all matchers. An absent label is empty. */
export function matching(matchers: Matcher[]): (labels: Labels) => boolean {
  const tests = matchers.map(({ name, operator, value }) => {
    const pattern = operator.endsWith('~') ? compile(value) : undefined;
    return (labels: Labels): boolean => {
      const found = (Object.hasOwn(labels, name) && labels[name]) || '';
      return (pattern ? pattern.test(found) : found === value) !== operator.startsWith('!');
    };
  });
  return (labels) => tests.every((test) => test(labels));
}

/** A condition on the table `alerts`. */
export function sqlMatcher({ name, operator, value }: Matcher): string {
  const label = `coalesce(labels[${sqlString(name)}], '')`;
  if (!operator.endsWith('~')) return `${label} ${operator} ${sqlString(value)}`;
  return `${operator === '!~' ? 'NOT ' : ''}regexp_like(${label}, ${sqlString(`^(?:${value})$`)})`;
}

/** What a filter box holds: matchers, or else lowercase text to search for. */
export function parseFilter(filter: string): { matchers: Matcher[]; text: string; error?: string } {
  if (!/^\s*\{|=|!~/.test(filter)) return { matchers: [], text: filter.trim().toLowerCase() };
  const parsed = parseMatchers(filter);
  return typeof parsed === 'string'
    ? { matchers: [], text: '', error: parsed }
    : { matchers: parsed, text: '' };
}

/** The filter after a click on a label. */
export function withLabel(filter: string, name: string, value: string, exclude: boolean): string {
  const added: Matcher = { name, value, operator: exclude ? '!=' : '=' };
  const kept = parseFilter(filter).matchers.filter(
    (old) => old.name !== name || (exclude && old.value !== value),
  );
  return matchersText([...kept, added]);
}
