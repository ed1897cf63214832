// Finds the dashboard in the text of a file.

import { isObject, object, text, type Json } from './json';

/** The server accepts no more. */
export const FILE_BYTES_MAX = 4 << 20;

/** Accepts a bare dashboard, one wrapped in `dashboard`, and the `spec` of a resource. The server converts schema v2. */
export function parseDashboard(source: string): Json {
  if (!source.trim()) throw new Error('It is empty.');
  let outer: unknown;
  try {
    outer = JSON.parse(source);
  } catch (error) {
    throw new Error(`It is not valid JSON in UTF-8: ${(error as Error).message}`, { cause: error });
  }
  if (!isObject(outer)) throw new Error('It must be one JSON object, as Grafana exports it.');
  let found = outer;
  if (outer.title === undefined && isObject(outer.dashboard)) found = outer.dashboard;
  if (found.kind === 'Dashboard' || found.kind === 'DashboardWithAccessInfo')
    found = { ...object(found.spec), uid: object(found.metadata).name };
  if (found.gridPos !== undefined) throw new Error('It is one panel. Export the whole dashboard.');
  if (!text(found.title).trim()) throw new Error('It is not a Grafana dashboard: it has no "title".');
  for (const key of ['panels', 'rows']) {
    if (found[key] != null && !Array.isArray(found[key])) throw new Error(`Its "${key}" must be a list.`);
  }
  return found;
}
