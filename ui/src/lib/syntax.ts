// Finds the parts of LogQL, TraceQL and profile queries, also of incomplete ones, so that clicks can edit them.

import { labelName, matcher, type MatchOperator } from './quote';

const STRING_OR_COMMENT = /"[^"\\]*(?:\\[^][^"\\]*)*"?|`[^`]*`?|(#.*|\/\/.*|\/\*[^]*?\*\/)/g;

/** The query at the same length, with comments blanked and `_` for the text of strings. */
export function mask(query: string): string {
  return query.replace(STRING_OR_COMMENT, (found, comment?: string) =>
    comment ? ' '.repeat(found.length) : '"'.padEnd(found.length - 1, '_') + (found.length > 1 ? '"' : ''),
  );
}

/** The query in a form that text can be appended to. */
export function withoutComments(query: string): string {
  return query.replace(STRING_OR_COMMENT, (found, comment?: string) => (comment ? ' ' : found)).trim();
}

/** The value of a string literal. Any other text is returned as it is. */
export function unquote(literal: string): string {
  if (literal.startsWith('`')) return literal.slice(1, -1);
  try {
    return literal.startsWith('"') ? (JSON.parse(literal) as string) : literal;
  } catch {
    return literal.slice(1, -1);
  }
}

/** Splits a query around the contents of its first braces. Without any, they are at its end. */
export function braces(query: string): { before: string; inside: string; after: string } {
  const text = withoutComments(query);
  const masked = mask(text);
  const open = masked.indexOf('{');
  if (open < 0) return { before: text, inside: '', after: '' };
  const close = (masked + '}').indexOf('}', open);
  return { before: text.slice(0, open), inside: text.slice(open + 1, close), after: text.slice(close + 1) };
}

/** Splits at a separator outside of strings and parentheses. Empty parts are dropped. */
export function split(text: string, separator: string): string[] {
  const masked = mask(text);
  const parts = [];
  let [start, depth] = [0, 0];
  for (let i = 0; i < masked.length; i++) {
    depth += Number(masked[i] === '(') - Number(masked[i] === ')');
    if (depth > 0 || i < start || !masked.startsWith(separator, i)) continue;
    parts.push(text.slice(start, i));
    start = i + separator.length;
  }
  return [...parts, text.slice(start)].map((part) => part.trim()).filter(Boolean);
}

/** What follows the name and the operator, if the condition has both. */
export function operand(condition: string, name: string, operator: string): string | undefined {
  const rest = condition.startsWith(name) ? condition.slice(name.length).trimStart() : '';
  const found = /^[=!<>~]+/.exec(rest)?.[0];
  return found === operator ? rest.slice(found.length).trim() : undefined;
}

/** The value that the first selector requires of a label. */
export function matcherValue(query: string, name: string): string | undefined {
  const values = split(braces(query).inside, ',').map((one) => operand(one, labelName(name), '='));
  const literal = values.find((value) => value !== undefined);
  return literal === undefined ? undefined : unquote(literal);
}

/** Adds a matcher to the first selector. `=` replaces the label's other matchers, and without a value only removes them. */
export function withMatcher(
  query: string,
  name: string,
  value?: string,
  operator: MatchOperator = '=',
): string {
  const { before, inside, after } = braces(query);
  const added = value === undefined ? [] : [matcher(name, value, operator)];
  const isReplaced = (one: string): boolean =>
    operator === '=' &&
    ['=', '!=', '=~', '!~'].some((old) => operand(one, labelName(name), old) !== undefined);
  const kept = split(inside, ',').filter((one) => !isReplaced(one) && !added.includes(one));
  return `${before}{${[...kept, ...added].join(', ')}}${after}`;
}
