// PromQL, LogQL and SQL queries, with results ready for charts and tables.

import type { Series } from '../chart/types';
import { seriesName, type Labels } from '../lib/quote';
import { rfc3339, stepOf } from '../lib/time';
import { requestData, requestJson, type Envelope } from './client';
import type { FetchContext } from './useFetch';

/** A native histogram. A bucket is its boundary rule, lower and upper bound, and count. */
export interface Histogram {
  count: string;
  sum: string;
  buckets?: [number, string, string, string][];
}

export interface RawSeries {
  metric: Labels;
  value?: [number, string];
  values?: [number, string][];
  histogram?: [number, Histogram];
  histograms?: [number, Histogram][];
}

export interface Sample {
  labels: Labels;
  value: number;
}

export interface RangeOptions {
  /** In milliseconds. The default suits the range. */
  step?: number;
  /** Names a series in the legend. */
  name?: (labels: Labels) => string;
}

const APIS = { promql: 'api/v1', logql: 'loki/api/v1' };
type Language = keyof typeof APIS;

export function parseSample(text: string): number {
  return Number(text.replace('Inf', 'Infinity'));
}

/** The response to a range query, and the times of its steps. */
export async function rawRange(
  language: Language,
  { signal, range }: FetchContext,
  query: string,
  step = stepOf(range),
): Promise<Envelope<{ resultType: string; result: RawSeries[] }> & { times: number[] }> {
  // The last step is the end of the range: an earlier one would miss the newest samples, and a later one would understate rates.
  const end = Math.floor(range.to);
  const start = end - Math.ceil((end - range.from) / step) * step;
  const response = await requestJson<Envelope<{ resultType: string; result: RawSeries[] }>>(
    `${APIS[language]}/query_range`,
    { form: { query, start: rfc3339(start), end: rfc3339(end), step: step / 1000 }, signal },
  );
  const times = Array.from({ length: Math.round((end - start) / step) + 1 }, (_, i) => start + i * step);
  return { ...response, times };
}

/** Puts each series on the steps, with `null` for gaps. A native histogram gives its count. */
export function toSeries(result: RawSeries[], times: number[], name = seriesName): Series[] {
  const [start = 0, second = start + 1] = times;
  return result.map(({ metric, values: floats = [], histograms = [] }) => {
    const values = new Array<number | null>(times.length).fill(null);
    const put = (seconds: number, text: string): void => {
      const index = Math.round((seconds * 1000 - start) / (second - start));
      if (index >= 0 && index < values.length) values[index] = parseSample(text);
    };
    for (const [time, text] of floats) put(time, text);
    for (const [time, { count }] of histograms) put(time, count);
    return { name: name(metric), labels: metric, times, values };
  });
}

/** The response to an instant query at the end of the range. A scalar or string is one series without labels. */
export async function rawInstant(
  language: Language,
  { signal, range }: FetchContext,
  query: string,
): Promise<Envelope<RawSeries[]>> {
  const { data, ...rest } = await requestJson<Envelope<{ resultType: string; result: unknown }>>(
    `${APIS[language]}/query`,
    { form: { query, time: rfc3339(range.to) }, signal },
  );
  const single = data.resultType === 'scalar' || data.resultType === 'string';
  return { ...rest, data: (single ? [{ metric: {}, value: data.result }] : data.result) as RawSeries[] };
}

function api(language: Language) {
  const list = async (path: string, { signal, range }: FetchContext, match?: string): Promise<string[]> => {
    const matchParam = language === 'promql' ? 'match[]' : 'query';
    const params = { start: rfc3339(range.from), end: rfc3339(range.to), [matchParam]: match };
    return (await requestData<string[] | undefined>(`${APIS[language]}/${path}`, { params, signal })) ?? [];
  };
  return {
    async range(context: FetchContext, query: string, options: RangeOptions = {}): Promise<Series[]> {
      const { data, times } = await rawRange(language, context, query, options.step);
      return toSeries(data.result, times, options.name);
    },
    async instant(context: FetchContext, query: string): Promise<Sample[]> {
      const { data } = await rawInstant(language, context, query);
      return data.map(({ metric, value, histogram }) => ({
        labels: metric,
        value: parseSample(value?.[1] ?? histogram?.[1].count ?? 'NaN'),
      }));
    },
    labelNames: (context: FetchContext, match?: string) => list('labels', context, match),
    labelValues: (context: FetchContext, name: string, match?: string) =>
      list(`label/${encodeURIComponent(name)}/values`, context, match),
  };
}

export const promql = api('promql');

/** `range` and `instant` are for metric queries. */
export const logql = api('logql');

/** The rows of a statement. NULL may be absent from a row; parse times with `sqlMillis`. */
export function sql<Row = Record<string, unknown>>(
  { signal }: { signal?: AbortSignal },
  query: string,
): Promise<Row[]> {
  return requestJson<Row[]>('api/v1/sql', { json: { query }, signal });
}

/** The newest rows of a query. If it has more than `limit`, clusters take turns, and so do the namespaces of each. */
export async function sqlNewest<Row>(
  context: { signal?: AbortSignal },
  query: string,
  limit: number,
  { time = 'time', cluster = 'cluster', namespace = 'namespace' },
): Promise<Row[]> {
  const rows = await sql<Row>(context, `${query} ORDER BY ${time} DESC LIMIT ${limit + 1}`);
  if (rows.length <= limit) return rows;
  return sql<Row>(
    context,
    `WITH found AS (${query}),
     inner_turns AS (SELECT *, row_number() OVER (PARTITION BY ${cluster}, ${namespace} ORDER BY ${time} DESC) AS inner_turn FROM found),
     turns AS (SELECT *, row_number() OVER (PARTITION BY ${cluster} ORDER BY inner_turn, ${time} DESC) AS turn FROM inner_turns)
     SELECT * FROM (SELECT * FROM turns ORDER BY turn, ${time} DESC LIMIT ${limit}) ORDER BY ${time} DESC`,
  );
}

/** A timestamp from SQL, which is UTC if it names no zone. */
export function sqlMillis(text: string): number {
  return Date.parse(/(Z|[+-]\d\d:\d\d)$/.test(text) ? text : `${text}Z`);
}
