// Chooses the LogQL query for plain text, by what the data has.

import { logql } from '../../api/query';
import type { FetchContext } from '../../api/useFetch';
import { podSelectors } from '../../lib/place';
import { traceLogsQuery } from '../../lib/related';
import { linesWithValue, linesWithWords, searchError } from '../../lib/search';
import { valueOf } from '../../lib/searchTerms';
import { traceIdOf } from '../traces/query';
import { hasLines, linesOfTrace, loadTrace } from './ofTrace';

/** The selectors of the pod with this name that have lines, by the agent's label and by OTLP's. */
export async function podStreams(context: FetchContext, text: string): Promise<string[]> {
  const pod = valueOf(text).toLowerCase();
  if (!/^[a-z\d.-]+$/.test(pod)) return [];
  const selectors = podSelectors(pod);
  const names = await Promise.all(selectors.map((streams) => logql.labelNames(context, streams)));
  return selectors.filter((_, index) => names[index]?.length);
}

/** Lines keep the id of a trace that was not sampled. */
async function traceQuery(signal: AbortSignal, id: string): Promise<string> {
  const trace = await loadTrace(signal, id);
  const lines = trace && (await linesOfTrace(signal, trace));
  return lines && !lines.isNearby ? lines.query : traceLogsQuery(id.padStart(32, '0'));
}

/** The first that has lines: a pod's name, a trace id, words of a line, or the value of a label or of metadata. */
export async function translate(context: FetchContext, text: string): Promise<string> {
  const error = searchError(text);
  if (error) throw error;
  const [streams] = await podStreams(context, text);
  if (streams) return streams;
  const id = traceIdOf(text);
  const ofTrace = id ? [await traceQuery(context.signal, id)] : [];
  for (const query of [...ofTrace, linesWithWords(text), linesWithValue(text)])
    if (await hasLines(context, query)) return query;
  return linesWithWords(text);
}
