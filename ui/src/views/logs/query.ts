// Reads and edits LogQL queries.

import { matcher, quote } from '../../lib/quote';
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

export function withFilter(query: string, { name, parsers }: Field, value: string, exclude: boolean): string {
  const operator = exclude ? '!=' : '=';
  if (!parsers) return withMatcher(query, name, value, operator);
  return withStage(withParsers(query, parsers), `| ${matcher(name, value, operator)}`);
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

/** The texts that the query's `|=` filters look for. */
export function searchedTexts(query: string): string[] {
  return [...mask(query).matchAll(/(\|=\s*)("_+")/g)].map(({ index, 0: whole, 1: operator = '' }) =>
    unquote(query.slice(index + operator.length, index + whole.length)),
  );
}
