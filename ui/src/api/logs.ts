// Log lines, fields and patterns from Loki's API.

import { hash } from '../lib/hash';
import type { Labels } from '../lib/quote';
import { rfc3339, type TimeRange } from '../lib/time';
import { requestData, requestJson } from './client';
import type { FetchContext } from './useFetch';

export interface Line {
  /** Unix nanoseconds. */
  ns: bigint;
  text: string;
  stream: Labels;
  /** Metadata, and what the query's stages have extracted. */
  fields: Labels;
}

export interface RawStream {
  stream: Labels;
  values: [string, string, { structuredMetadata?: Labels; parsed?: Labels }?][];
}

export type Direction = 'backward' | 'forward';

export interface Lines {
  lines: Line[];
  /** The range has no further lines. */
  complete: boolean;
  /** More lines had one timestamp than a response may hold, so some may be missing. */
  skipped: boolean;
}

export const toNanos = (ms: number): bigint => BigInt(Math.round(ms)) * 1_000_000n;
export const toMillis = (ns: bigint): number => Number(ns / 1_000_000n);

/** Names a line in the URL. */
export function lineId({ ns, text, stream }: Line): string {
  return `${ns}-${hash(text, hash(Object.values(stream).join())).toString(36)}`;
}

/** The lines from `start` up to but excluding `end`, in the order of `direction`. */
export async function linesBetween(
  signal: AbortSignal,
  query: string,
  [start, end]: [bigint, bigint],
  limit: number,
  direction: Direction,
): Promise<Line[]> {
  // Loki's API reads a number of up to 10 digits as seconds.
  const time = (ns: bigint): string => String(ns < 0n ? 0n : ns).padStart(11, '0');
  const { result, resultType } = await requestData<{ resultType: string; result: RawStream[] }>(
    'loki/api/v1/query_range',
    {
      form: { query, start: time(start), end: time(end), limit, direction },
      headers: { 'X-Loki-Response-Encoding-Flags': 'categorize-labels' },
      signal,
    },
  );
  if (resultType !== 'streams') throw new Error('This query returns numbers instead of log lines.');
  const sign = direction === 'forward' ? 1 : -1;
  return result
    .flatMap(({ stream, values }) =>
      values.map(([ns, text, more]): Line => {
        return { ns: BigInt(ns), text, stream, fields: { ...more?.structuredMetadata, ...more?.parsed } };
      }),
    )
    .sort((a, b) => (a.ns === b.ns ? 0 : a.ns < b.ns ? -sign : sign));
}

/** A larger response would block the page while it is parsed. */
const PAGE_MAX = 5000;

/** The most lines that one request may ask for. */
export async function pageSize(signal: AbortSignal): Promise<number> {
  const { limits } = await requestJson<{ limits: { max_entries_limit_per_query: number } }>(
    'loki/api/v1/drilldown-limits',
    { signal },
  );
  return Math.min(PAGE_MAX, limits.max_entries_limit_per_query || PAGE_MAX);
}

/** Loads pages until there are `wanted` lines, continuing after `known`. */
export async function loadLines(
  { signal, range }: FetchContext,
  query: string,
  wanted: number,
  direction: Direction = 'backward',
  known: Lines = { lines: [], complete: false, skipped: false },
): Promise<Lines> {
  const most = await pageSize(signal);
  let { lines, complete, skipped } = known;
  while (!complete && lines.length < wanted) {
    // A page may end among lines with one timestamp, so the next one reads all of those again.
    const edge = lines.at(-1)?.ns;
    const tied = lines.length - 1 - lines.findLastIndex(({ ns }) => ns !== edge);
    const again = tied < most ? tied : 0;
    const bounds: [bigint, bigint] = [toNanos(range.from), toNanos(range.to)];
    if (edge !== undefined && direction === 'forward') bounds[0] = again ? edge : edge + 1n;
    if (edge !== undefined && direction === 'backward') bounds[1] = again ? edge + 1n : edge;
    const limit = Math.min(most, wanted - lines.length + again);
    const page = await linesBetween(signal, query, bounds, limit, direction);
    lines = lines.slice(0, lines.length - again).concat(page);
    skipped ||= tied >= most;
    complete = page.length < limit;
  }
  return { lines, complete, skipped };
}

const during = ({ from, to }: TimeRange) => ({ start: rfc3339(from), end: rfc3339(to) });

export interface DetectedField {
  label: string;
  /** The stages that extract it, such as `json`. Metadata needs none. */
  parsers: string[] | null;
}

/** The fields of the newest lines. */
export async function detectedFields(
  { signal, range }: FetchContext,
  query: string,
): Promise<DetectedField[]> {
  const form = { query, ...during(range) };
  const path = 'loki/api/v1/detected_fields';
  return (await requestJson<{ fields?: DetectedField[] }>(path, { form, signal })).fields ?? [];
}

export async function detectedValues(
  { signal, range }: FetchContext,
  query: string,
  name: string,
): Promise<string[]> {
  const form = { query, ...during(range) };
  const path = `loki/api/v1/detected_field/${encodeURIComponent(name)}/values`;
  return (await requestJson<{ values?: string[] }>(path, { form, signal })).values ?? [];
}

/** A sample is a time in Unix seconds and a count. */
export function patterns(
  { signal, range }: FetchContext,
  query: string,
  step: number,
): Promise<{ pattern: string; samples: [number, number][] }[]> {
  return requestData('loki/api/v1/patterns', {
    form: { query, ...during(range), step: step / 1000 },
    signal,
  });
}
