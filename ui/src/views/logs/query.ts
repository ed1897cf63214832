// Reads and edits LogQL queries.

import { escapeRegex, matcher, quote } from '../../lib/quote';
import { ANY_SERVICE } from '../../lib/search';
import { braces, mask, split, unquote, withMatcher, withoutComments } from '../../lib/syntax';

/** A stream label, or a field with the parser stages that extract it. */
export interface Field {
  name: string;
  parsers?: string[];
}

export type Pick = (field: Field, value: string, exclude: boolean) => void;

/** A log query starts with its selector. */
export function isMetricQuery(query: string): boolean {
  return !/^[\s(]*(\{|$)/.test(mask(query));
}

export function selectorOf(query: string): string {
  return `{${braces(query).inside}}`;
}

/** Appends a stage to a log query, unless it has that already. */
export function withStage(query: string, stage: string): string {
  let text = withoutComments(query);
  while (text.startsWith('(') && text.endsWith(')')) text = text.slice(1, -1).trim();
  const stages = (part: string): string[] => split(part, '|');
  const [added = ''] = stages(stage);
  return stages(text).includes(added) ? text : `${text} ${stage}`;
}

export function withParsers(query: string, parsers: string[] = []): string {
  return parsers.reduce((text, parser) => withStage(text, `| ${parser}`), query);
}

/** A matcher or a stage that requires or excludes one value. */
export interface Filter {
  name: string;
  value: string;
  exclude: boolean;
  /** The query without it. */
  rest: string;
}

/** Adds a matcher that requires a value if the selector has none, since LogQL needs one. */
function selective(query: string): string {
  const { before, inside, after } = braces(query);
  if (/(?<!!)=~?\s*"_/.test(mask(inside.replaceAll('=~".*"', '')))) return query;
  return `${before}{${[ANY_SERVICE, ...split(inside, ',')].join(', ')}}${after}`;
}

export function filtersOf(query: string): Filter[] {
  const { before, inside, after } = braces(query);
  const matchers = split(inside, ',');
  const stages = mask(after).matchAll(/\s*\|\s*\w+\s*!?=\s*"_*"(?=\s*([|!)]|$))/g);
  const parts = [
    ...matchers.map((text, index) => ({
      text,
      rest: `${before}{${matchers.toSpliced(index, 1).join(', ')}}${after}`,
    })),
    ...Array.from(stages, ({ index, 0: { length } }) => ({
      text: after.slice(index, index + length),
      rest: `${before}{${inside}}${after.slice(0, index)}${after.slice(index + length)}`,
    })),
  ];
  return parts.flatMap(({ text, rest }) => {
    const [, name, operator, literal = ''] = /^[\s|]*(\w+)\s*(!?=)\s*(["`].*)$/s.exec(text) ?? [];
    return name ? { name, value: unquote(literal), exclude: operator === '!=', rest: selective(rest) } : [];
  });
}

/** It replaces the filters that would contradict it. */
export function withFilter(query: string, field: Field, value: string, exclude: boolean): string {
  const { name, parsers } = field;
  const contrary = filtersOf(query).find(
    (old) =>
      old.name === name &&
      (old.value === value ? old.exclude !== exclude : parsers && !old.exclude && !exclude),
  );
  if (contrary) return withFilter(contrary.rest, field, value, exclude);
  const operator = exclude ? '!=' : '=';
  if (!parsers) return withMatcher(query, name, value, operator);
  return withStage(withParsers(query, parsers), `| ${matcher(name, value, operator)}`);
}

/** Removes the filter if the query has it, and adds it otherwise. */
export function toggleFilter(query: string, field: Field, value: string, exclude: boolean): string {
  const same = filtersOf(query).find(
    (old) => old.name === field.name && old.value === value && old.exclude === exclude,
  );
  return same?.rest ?? withFilter(query, field, value, exclude);
}

export function withPattern(query: string, pattern: string, exclude: boolean): string {
  // In a filter, text such as `<b>` would be a named capture, and captures cannot be adjacent.
  return withStage(query, `${exclude ? '!>' : '|>'} ${quote(pattern.replace(/(<[a-zA-Z_]\w*>)+/g, '<_>'))}`);
}

/** Counts the lines of a log query, including those that a parser rejects. */
export function countQuery(query: string, window: string, by?: string): string {
  const hasStages = braces(query).after.trim() !== '';
  const lines = hasStages ? withStage(query, '| drop __error__, __error_details__') : withoutComments(query);
  return `sum${by ? ` by (${by}) ` : ''}(count_over_time(${lines} [${window}]))`;
}

/** The texts that the query's line filters and search terms look for, except for regular expressions with operators. */
export function searchedTexts(query: string): string[] {
  return [...mask(query).matchAll(/(\|[=~]\s*|__term__=)("_+")/g)].flatMap(
    ({ index, 0: whole, 1: operator = '' }) => {
      const text = unquote(query.slice(index + operator.length, index + whole.length));
      if (!operator.startsWith('|~')) return text;
      const pattern = text.replace(/^\(\?i\)/, '');
      const literal = pattern.replace(/\\(.)/g, '$1');
      return literal && escapeRegex(literal) === pattern ? literal : [];
    },
  );
}
