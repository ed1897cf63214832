// The flame graph of a profile query.

import { rawFlame, typeOf, type Baseline } from '../../api/profiles';
import { useFetch, type Fetched } from '../../api/useFetch';
import { nextTask } from '../../lib/dom';
import type { TimeRange } from '../../lib/time';
import { functionsOf, toFlame, unitOf, type Flame, type Values } from './flame';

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
  functions: Values[];
  /** No sample belongs to the spans, so the graph has all of the query's. */
  ignoredSpans: boolean;
}

/** An empty `query` loads nothing. */
export function useFlame(query: string, options: Options): Fetched<Loaded> {
  return useFetch(query ? [query, options] : null, async (picked) => {
    const context = { ...picked, range: options.range ?? picked.range };
    const load = async (spans?: string[]): Promise<Flame | null> => {
      const raw = await rawFlame(context, query, { ...options, spans });
      await nextTask();
      return toFlame(raw, Boolean(options.base), unitOf(typeOf(query)));
    };
    const ofSpans = await load(options.spans);
    const ignoredSpans = !ofSpans && Boolean(options.spans?.length);
    const flame = ignoredSpans ? await load() : ofSpans;
    await nextTask();
    return { flame, ignoredSpans, functions: flame ? functionsOf(flame) : [] };
  });
}
