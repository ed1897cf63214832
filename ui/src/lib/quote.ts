// Puts values from data into queries. Never concatenate one without these.

export type Labels = Record<string, string>;
export type MatchOperator = '=' | '!=' | '=~' | '!~';

/** A string literal of PromQL, LogQL, TraceQL or a profile selector. */
export function quote(value: string): string {
  return JSON.stringify(value.toWellFormed());
}

/** Text that matches itself in a regular expression. Pass the result to `quote` or `matcher`. */
export function escapeRegex(value: string): string {
  return value.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
}

/** A label name, quoted if it is not an identifier. */
export function labelName(name: string): string {
  return /^[a-zA-Z_]\w*$/.test(name) ? name : quote(name);
}

export function matcher(name: string, value: string, operator: MatchOperator = '='): string {
  return labelName(name) + operator + quote(value);
}

/** `{a="1", b=~"x|y"}`. Skips undefined values; a list matches any of its items; `more` are ready matchers. */
export function selector(
  labels: Record<string, string | readonly string[] | undefined>,
  ...more: string[]
): string {
  const matchers = Object.entries(labels).flatMap(([name, value]) => {
    if (value === undefined) return [];
    return typeof value === 'string'
      ? matcher(name, value)
      : matcher(name, value.map(escapeRegex).join('|'), '=~');
  });
  return `{${[...matchers, ...more].join(', ')}}`;
}

/** A series as PromQL writes it, such as `up{job="a"}`. */
export function seriesName({ __name__: name = '', ...labels }: Labels): string {
  const matchers = Object.entries(labels).map(([label, value]) => matcher(label, value));
  if (name && !/^[a-zA-Z_:][\w:]*$/.test(name)) return `{${[quote(name), ...matchers].join(', ')}}`;
  return name && matchers.length === 0 ? name : `${name}{${matchers.join(', ')}}`;
}

/** A TraceQL attribute, such as `span.http.route` or `resource."my key"`. */
export function traceAttribute(scope: string, name: string): string {
  return `${scope}.${/^[a-zA-Z_][\w.]*$/.test(name) ? name : `"${name.replace(/["\\]/g, '\\$&')}"`}`;
}

export function sqlString(value: string): string {
  return `'${value.replaceAll("'", "''")}'`;
}

export function sqlName(name: string): string {
  return `"${name.replaceAll('"', '""')}"`;
}

export function sqlTime(ms: number): string {
  return `TIMESTAMP '${new Date(ms).toISOString()}'`;
}

/** A condition that the column is within the range. */
export function sqlDuring(range: { from: number; to: number }, column = 'time'): string {
  return `${column} BETWEEN ${sqlTime(range.from)} AND ${sqlTime(range.to)}`;
}

const SQL_RESERVED =
  /^(all|and|as|asc|between|by|case|cast|current_\w+|default|desc|distinct|else|end|except|exists|false|from|group|having|in|interval|into|is|join|like|limit|not|null|offset|on|or|order|select|table|then|top|true|union|user|values|when|where|window|with)$/;

/** Like `sqlName`, but quotes only if that is needed. For text that people edit. */
export function readableSqlName(name: string): string {
  return /^[a-z_][a-z0-9_]*$/.test(name) && !SQL_RESERVED.test(name) ? name : sqlName(name);
}
