// What the views read from a line: its level, its source and its trace.

import type { Line } from '../../api/logs';
import { partOf } from '../../lib/place';

/** From the bottom of a stacked chart to its top. */
export const LEVEL_COLORS = new Map([
  ['fatal', 'var(--series-4)'],
  ['critical', 'var(--series-4)'],
  ['error', 'var(--danger)'],
  ['warn', 'var(--series-1)'],
  ['info', 'var(--series-0)'],
  ['debug', 'var(--series-9)'],
  ['trace', 'var(--series-5)'],
  ['unknown', 'var(--border-strong)'],
]);

export function levelOf({ fields, stream }: Line): string {
  const level = fields.detected_level ?? stream.detected_level ?? '';
  return LEVEL_COLORS.has(level) ? level : 'unknown';
}

export function sourceOf({ stream }: Line): string {
  return stream.service_name ?? stream.container ?? stream.job ?? '';
}

export const clusterOf = ({ stream }: Line): string | undefined => partOf('cluster', stream);

/** The trace and span that a line names in a field or in its text. */
export function traceOf({ fields, text }: Line): { trace: string; span?: string } | undefined {
  const named = Object.entries(fields).find(([name]) => /^traceid$/i.test(name))?.[1];
  const trace = fields.trace_id ?? named ?? /trace[_.-]?id\W{1,5}([\da-f]{32})\b/i.exec(text)?.[1];
  const span = fields.span_id ?? /span[_.-]?id\W{1,5}([\da-f]{16})\b/i.exec(text)?.[1];
  return trace && /^[\da-f]{16,32}$/i.test(trace) ? { trace, span } : undefined;
}

/** Without a terminal's color codes. */
export function plainText(text: string): string {
  // eslint-disable-next-line no-control-regex -- The codes start with the escape character.
  return text.replace(/\x1b\[[\d;]*m/g, '');
}

/** Shortens an entry of several lines to its first, and the last that matches. Python ends a stack trace with the error. */
export function oneLine(text: string, searched: RegExp | undefined): string {
  const [first = '', ...others] = text.trimEnd().split(/\r?\n/);
  const other = others.findLast((line) => searched?.test(line)) ?? others.at(-1);
  return other === undefined ? text : `${first} … ${other.trim()}`;
}
