// Finds the lines of a trace, however its services log the id.

import { linesBetween, toNanos } from '../../api/logs';
import { rawTrace } from '../../api/traces';
import type { FetchContext } from '../../api/useFetch';
import { attributeOf, labelsOf, resourceLines } from '../../lib/place';
import { matcher, selector } from '../../lib/quote';
import { around, traceLogsQuery } from '../../lib/related';
import { linesMentioning } from '../../lib/search';
import { MINUTE, SECOND, type TimeRange } from '../../lib/time';
import { distinct, POD, storedTraceId } from '../traces/related';
import { toTrace, type Span, type Trace } from '../traces/trace';

export const NEARBY_NOTE =
  'No line has the id of the trace. These were written where and when it ran, also by other requests.';

interface TraceLines {
  query: string;
  range: TimeRange;
  /** They were chosen by their source and time, since none has the id. */
  isNearby?: true;
}

export async function hasLines({ signal, range }: FetchContext, query: string): Promise<boolean> {
  const lines = await linesBetween(signal, query, [toNanos(range.from), toNanos(range.to)], 1, 'backward');
  return lines.length > 0;
}

export const loadTrace = (signal: AbortSignal, id: string) => rawTrace(signal, id).then(toTrace);

function streamsOf(spans: Span[]): string {
  const values = (key: string): string[] => distinct(spans.map(({ resource }) => resource[key]));
  if (values(POD).length > 0) return resourceLines(values);
  // A stream may lack these labels.
  const ifPresent = (key: string) => (values(key).length > 0 ? [...values(key), ''] : undefined);
  return selector({
    service_name: values('service.name'),
    namespace: ifPresent(attributeOf('namespace')),
    cluster: ifPresent(attributeOf('cluster')),
  });
}

/** Few lines name their span, so this keeps those of its service or pod. */
function sourceFilter({ service, resource: { [POD]: pod } }: Span): string {
  const ofPod = pod ? labelsOf('pod').map((name) => matcher(name, pod)) : [];
  return ` | ${[matcher('service_name', service), ...ofPod].join(' or ')}`;
}

export async function linesOfTrace(signal: AbortSignal, trace: Trace, span?: Span): Promise<TraceLines> {
  const spans = span ? [span] : trace.spans;
  const ids = distinct(spans.map(storedTraceId));
  const [id = ''] = ids;
  const filter = span ? sourceFilter(span) : '';
  const indexed = { query: traceLogsQuery(id) + filter, range: around(trace, 5 * MINUTE) };
  // Tracers with 64-bit ids log only those digits.
  const mentioning = linesMentioning(ids.map((one) => one.replace(/^0{16}/, ''))) + filter;
  // That query reads every line, so it is used only if a short range has a line that the index misses.
  const near = around(trace, SECOND);
  const [hasIndexed, hasOthers] = await Promise.all([
    hasLines({ signal, range: indexed.range }, indexed.query),
    hasLines({ signal, range: near }, `${mentioning} | ${matcher('trace_id', id, '!=')}`),
  ]);
  if (hasOthers) return { query: mentioning, range: indexed.range };
  const hasSource = spans.some(({ resource }) => resource[POD] ?? resource['service.name']);
  return hasIndexed || !hasSource ? indexed : { query: streamsOf(spans), range: near, isNearby: true };
}
