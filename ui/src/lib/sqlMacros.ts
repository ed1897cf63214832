// Grafana's macros for the time range in SQL.

import { sqlDuring, sqlTime } from './quote';
import type { TimeRange } from './time';

/** Strings, quoted names and comments match too, so that a macro within them is left alone. */
const TOKEN = /'[^']*'|"[^"]*"|--.*|\/\*[^]*?\*\/|\$__time(?:Filter\(([^()]+)\)|(From|To)\(\))/g;

export function expandMacros(query: string, range: TimeRange): string {
  return query.replace(TOKEN, (text, column?: string, edge?: string) => {
    if (column) return `(${sqlDuring(range, column)})`;
    return edge ? sqlTime(edge === 'From' ? range.from : range.to) : text;
  });
}
