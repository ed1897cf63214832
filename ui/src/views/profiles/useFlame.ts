// The flame graph of a profile query.

import { rawFlame, typeOf, type Baseline } from '../../api/profiles';
import { useFetch, type Fetched } from '../../api/useFetch';
import type { TimeRange } from '../../lib/time';
import { toFlame, unitOf, type Flame } from './flame';

interface Options {
  maxNodes: number;
  /** Replaces the time picker's. */
  range?: TimeRange;
  base?: Baseline;
  spans?: string[];
}

export interface Loaded {
  /** `null` without samples. */
  flame: Flame | null;
  /** No sample belongs to the spans, so the graph has all of the query's. */
  ignoredSpans: boolean;
}

/** An empty `query` loads nothing. */
export function useFlame(query: string, options: Options): Fetched<Loaded> {
  return useFetch(query ? [query, options] : null, async (picked) => {
    const context = { ...picked, range: options.range ?? picked.range };
    const load = async (spans?: string[]): Promise<Flame | null> =>
      toFlame(
        await rawFlame(context, query, { ...options, spans }),
        Boolean(options.base),
        unitOf(typeOf(query)),
      );
    const flame = await load(options.spans);
    const ignoredSpans = !flame && Boolean(options.spans?.length);
    return { flame: ignoredSpans ? await load() : flame, ignoredSpans };
  });
}
