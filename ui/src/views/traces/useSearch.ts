// The traces of a TraceQL search.

import { searchTraces, type FoundTrace } from '../../api/traces';
import { useFetch, type Fetched } from '../../api/useFetch';
import type { TimeRange } from '../../lib/time';

export interface Found {
  /** The latest ones. */
  traces: FoundTrace[];
  /** Those, and with `sample` some from each part of the rest of the range. */
  sampled: FoundTrace[];
  /** There may be more than `traces`. */
  cut: boolean;
  warning: string | null;
}

const SLICES = 12;
/** Of the latest traces in each slice, every fourth is kept if there are many. */
const TRACES_PER_SLICE = 120;
const KEPT_PER_SLICE = 30;

/** A `query` of `null` loads nothing. `range` replaces the time picker's. */
export function useSearch(
  query: string | null,
  limit: number,
  sample: boolean,
  range?: TimeRange,
): Fetched<Found> {
  return useFetch(
    query === null ? null : [query, limit, sample, range],
    async ({ signal, range: picked }) => {
      const { from, to } = range ?? picked;
      const search = (during: TimeRange, count: number) =>
        searchTraces({ signal, range: during }, query || '{}', count);
      const { traces, warning } = await search({ from, to }, limit);
      const cut = traces.length >= limit;
      const sampled = new Map(traces.map((trace) => [trace.id, trace]));
      // The latest traces of a busy service cover only seconds, which would leave a scatter plot empty.
      const slice = ((traces.at(-1)?.start ?? from) - from) / SLICES;
      for (let i = 0; sample && cut && slice >= 1 && i < SLICES; i += 4) {
        const starts = [i, i + 1, i + 2, i + 3].map((n) => from + n * slice);
        const results = await Promise.all(
          starts.map((start) => search({ from: start, to: start + slice }, TRACES_PER_SLICE)),
        );
        for (const { traces: found } of results) {
          const every = Math.ceil(found.length / KEPT_PER_SLICE);
          for (const trace of found.filter((_, index) => index % every === 0)) sampled.set(trace.id, trace);
        }
      }
      return { traces, sampled: [...sampled.values()], cut, warning };
    },
  );
}
