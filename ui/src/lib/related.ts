// Links from one signal to another: a trace, its logs, and flame graph diffs.

import { links } from './links';
import { matcher, selector } from './quote';
import type { Target } from './router';
import { ANY_SERVICE } from './search';
import { MINUTE, type TimeRange } from './time';

export const CPU_PROFILE = 'process_cpu:cpu:nanoseconds:cpu:nanoseconds';

/** A profile query, such as for `{ cluster, namespace, pod: [...] }`. */
export function profileQuery(labels: Parameters<typeof selector>[0], type = CPU_PROFILE): string {
  return type + selector(labels);
}

/** Widens a range to whole milliseconds, and by a margin for late lines and skewed clocks. */
export function around({ from, to }: TimeRange, margin: number): TimeRange {
  return { from: Math.max(0, Math.floor(from - margin)), to: Math.ceil(to + margin) };
}

export function traceLink(trace: string, span?: string): Target {
  return links.traces({ trace, span });
}

/** The LogQL query for the lines of all services that name a trace. */
export function traceLogsQuery(trace: string): string {
  return `{${ANY_SERVICE}} | ${matcher('trace_id', trace)}`;
}

/** Up to `window` after a time, and as long before it. */
export function beforeAndAfter(time: number, window = 15 * MINUTE): { base: TimeRange; range: TimeRange } {
  const at = Math.round(time);
  const length = Math.max(MINUTE, Math.min(window, Math.ceil((Date.now() - at) / MINUTE) * MINUTE));
  return { base: { from: at - length, to: at - 1 }, range: { from: at, to: at + length } };
}

/** The flame graph diff of a profile query, before and after a time. */
export function profileDiffLink(query: string, time: number, window?: number): Target {
  const { base, range } = beforeAndAfter(time, window);
  return links.profiles({ query, ...range, baseFrom: base.from, baseTo: base.to });
}
