// Runs a user's statement, whose result may be far larger than a page can hold.

import { ApiError, request } from '../../api/client';
import type { FetchContext } from '../../api/useFetch';
import { download } from '../../lib/dom';
import { expandMacros } from '../../lib/sqlMacros';
import type { TimeRange } from '../../lib/time';

const ROWS_MAX = 10_000;
const TEXT_MAX = 8 << 20;

export interface Result {
  columns: string[];
  rows: Record<string, unknown>[];
  truncated: boolean;
  warnings: string[];
  milliseconds: number;
}

/** Reads the start of the body. Cancelling the rest ends the query. */
async function readStart(response: Response): Promise<string> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let text = '';
  while (reader && text.length < TEXT_MAX) {
    const { value } = await reader.read().catch(() => {
      const [, reason = 'the connection was lost'] =
        /error: the result is incomplete: (.*)\s*$/.exec(text.slice(-4000)) ?? [];
      throw new Error(`The result is incomplete: ${reason}`);
    });
    if (value === undefined) break;
    text += value;
  }
  await reader?.cancel().catch(() => undefined);
  return text;
}

/** Parses the whole rows of an array that may be cut off. `JSON.parse` would also move a column named `200` to the front. */
function parseRows(text: string): Omit<Result, 'warnings' | 'milliseconds'> {
  const columns: string[] = [];
  const rows: Result['rows'] = [];
  let [depth, start] = [0, 0];
  for (const { 0: token, index } of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"?:?|[[\]{}]/g)) {
    if (token === '{' || token === '[') {
      if (++depth === 2) start = index;
    } else if (token === '}' || token === ']') {
      if (--depth !== 1) continue;
      if (rows.length === ROWS_MAX) break;
      rows.push(parseRow(text.slice(start, index + 1)));
    } else if (depth === 2 && rows.length === 0 && token.endsWith('":')) {
      columns.push(JSON.parse(token.slice(0, -1)) as string);
    }
  }
  return { columns, rows, truncated: depth > 0 };
}

/** An integer that a double cannot hold, such as a time in nanoseconds, becomes a `bigint`. */
function parseRow(text: string): Record<string, unknown> {
  const exact = (_: string, value: unknown, context?: { source?: string }): unknown =>
    /^-?\d{16,}$/.test(context?.source ?? '') ? BigInt(context?.source ?? '') : value;
  return JSON.parse(text, /\d{16}/.test(text) ? exact : undefined) as Record<string, unknown>;
}

/** Points an error at the user's own text: macros move columns, and an unknown name comes without a position. */
function locate(error: ApiError, query: string, range: TimeRange): ApiError {
  const lines = query.split('\n');
  if (error.position) {
    const { line, column } = error.position;
    const text = lines[line - 1] ?? '';
    let own = Math.min(column - 1, text.length);
    while (text.includes('$__') && own > 0 && expandMacros(text.slice(0, own), range).length >= column) own--;
    return new ApiError(error.status, error.message, { line, column: own + 1 });
  }
  const name = /(?:No field named |table '|Invalid function ')(?:\w+\.)*(\w+)/.exec(error.message)?.[1];
  const columns = lines.map((text) => (name ? text.search(new RegExp(`\\b${name}\\b`, 'i')) : -1));
  const line = columns.findIndex((column) => column >= 0);
  return line < 0
    ? error
    : new ApiError(error.status, error.message, { line: line + 1, column: (columns[line] ?? 0) + 1 });
}

export async function run({ signal, range }: FetchContext, query: string): Promise<Result> {
  const started = performance.now();
  try {
    const response = await request('api/v1/sql', { json: { query: expandMacros(query, range) }, signal });
    const warnings = response.headers.get('Warning')?.match(/(?<=199 - ")[^"]+/g) ?? [];
    return { ...parseRows(await readStart(response)), warnings, milliseconds: performance.now() - started };
  } catch (error) {
    throw error instanceof ApiError ? locate(error, query, range) : error;
  }
}

/** Saves all rows. The server keeps text from being read as formulas, and the byte order mark makes Excel read UTF-8. */
export async function exportCsv(range: TimeRange, query: string): Promise<void> {
  const response = await request('api/v1/sql', {
    json: { query: expandMacros(query, range), format: 'csv' },
  });
  const content = await response.blob();
  const isAscii = content.size < TEXT_MAX && (await content.text()).length === content.size;
  download('sextant.csv', new Blob([isAscii ? '' : '\uFEFF', content], { type: 'text/csv' }));
}
