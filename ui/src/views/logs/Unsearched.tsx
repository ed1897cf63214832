// LogQL cannot select all streams. With `discover_service_name` off, a search misses those without `service_name`.

import { sql } from '../../api/query';
import { useFetch, type FetchContext } from '../../api/useFetch';
import { Notice } from '../../components/Async';
import { Link } from '../../components/Link';
import { links } from '../../lib/links';
import { matcher, sqlDuring, sqlString, type Labels } from '../../lib/quote';
import { ANY_SERVICE } from '../../lib/search';
import type { TimeRange } from '../../lib/time';

/** Each costs a request. */
const LABELS_MAX = 8;

/** Label names of which every stream without `service_name` has one. */
async function otherLabels(context: FetchContext): Promise<string[]> {
  const names: string[] = [];
  while (names.length < LABELS_MAX) {
    const absent = ['service_name', ...names].map((name) => `labels[${sqlString(name)}] IS NULL`);
    const where = [sqlDuring(context.range), ...absent].join(' AND ');
    const [row] = await sql<{ labels: Labels }>(context, `SELECT labels FROM logs WHERE ${where} LIMIT 1`);
    const [name] = Object.keys(row?.labels ?? {});
    if (!name) break;
    names.push(name);
  }
  return names;
}

export function Unsearched({ query, range }: { query: string; range?: TimeRange }) {
  const { data: names } = useFetch(query.includes(ANY_SERVICE) ? [range] : null, (context) =>
    otherLabels({ ...context, range: range ?? context.range }),
  );
  if (!names?.length) return null;
  const linkOf = (name: string) =>
    links.logs({ query: query.replace(ANY_SERVICE, matcher(name, '.+', '=~')), ...range });
  return (
    <Notice tone="warning">
      Streams without the label <code>service_name</code> were not searched. Search those with{' '}
      {names.map((name, index) => (
        <span key={name}>
          {index > 0 && ' or '}
          <Link to={linkOf(name)}>{name}</Link>
        </span>
      ))}
      .
    </Notice>
  );
}
