// The tables and columns that SQL can query.

import { sql } from './query';

export type Schema = Map<string, { name: string; type: string }[]>;

/** Arrow's types, in SQL's words. The first match counts. */
const TYPES = Object.entries({
  map: /^Map/,
  list: /^\w*List/,
  struct: /^Struct/,
  text: /Utf8/,
  timestamp: /^Timestamp/,
  integer: /^U?Int/,
  double: /^Float/,
});

export async function loadSchema(context: { signal?: AbortSignal }): Promise<Schema> {
  const rows = await sql<{ table_name: string; column_name: string; data_type: string }>(
    context,
    `SELECT table_name, column_name, data_type FROM information_schema.columns
     WHERE table_schema = 'public' ORDER BY table_name, ordinal_position`,
  );
  const schema: Schema = new Map();
  for (const { table_name: table, column_name: name, data_type: arrow } of rows) {
    const type = TYPES.find(([, pattern]) => pattern.test(arrow))?.[0] ?? arrow.toLowerCase();
    if (!schema.get(table)?.push({ name, type })) schema.set(table, [{ name, type }]);
  }
  return schema;
}
