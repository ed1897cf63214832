// A workload's releases and kinds of errors, as the API gives them. Times are RFC 3339.

import type { FieldChange } from '../../api/changes';
import { requestJson, type Envelope } from '../../api/client';
import type { FetchContext } from '../../api/useFetch';
import { collectorLabel, labelsOf } from '../../lib/place';
import { selector } from '../../lib/quote';
import type { Params } from '../../lib/router';
import { MINUTE } from '../../lib/time';
import { DEFAULT_TARGETS, PERIOD, periodOf } from '../objectives/budget';
import { loadShortHistory, spentText } from '../objectives/spent';
import { instants } from './health';
import { SERVED, serviceSelector, servicesOf, workloadParams, type Resolved } from './subject';
import { FAILED } from './traffic';

/** As in the rules of objectives, the Collector's span metrics count if they have this many times our requests. */
const COLLECTOR_EXCESS = 1.2;

export interface Release {
  time: string;
  cluster: string;
  namespace: string;
  images: string[];
  author: string;
  /** Empty for the workload's creation. */
  changes: FieldChange[];
}

export interface ErrorGroup {
  signature: { source: 'exception' | 'span' | 'log'; title: string; frames: string[] };
  count: number;
  failed_requests: number;
  first: string;
  last: string;
  example: { text: string; pod: string; stack?: string; span?: string; trace_id?: string };
  /** Whether it has the requested trace or line. */
  matches: boolean;
}

export interface DatedGroup extends ErrorGroup {
  /** The one in which it first occurred. */
  release: Release | null;
  absent_before_release: boolean;
  searched_from: string;
  /** How much of the error budget it took, in words. */
  took?: string;
}

export const groupId = ({ signature }: ErrorGroup): string => JSON.stringify(signature);

/** Its image, and what changed if that stayed the same. */
export function releaseTitle({ images, changes }: Release): string {
  const changed = changes.filter(({ path }) => path.endsWith('.image')).map((change) => String(change.new));
  const names = (changed.length > 0 ? changed : images.slice(0, 1)).map((image) =>
    image.replace(/.*\//, '').replace(/@sha256:(.{12}).*/, '@$1'),
  );
  if (changed.length > 0 || changes.length === 0) return names.join(', ');
  return `${names.join()} (${changes.every(({ path }) => path.includes('restartedAt')) ? 'restart' : 'new settings'})`;
}

export function loadErrors({ signal, range }: FetchContext, of: Resolved, more: Params = {}) {
  const params = { ...workloadParams(of, range), ...more };
  return requestJson<Envelope<{ groups: DatedGroup[]; failed_requests: number }>>('api/v1/errors', {
    params,
    signal,
  });
}

/** The groups of 30 days, each with the share of the availability budget that it took. */
export async function loadErrorsOfPeriod(
  { signal, range }: FetchContext,
  of: Resolved,
  more: Params,
): Promise<Envelope<DatedGroup[]>> {
  const context = { signal, range: periodOf(range) };
  const { data, warnings } = await loadErrors(context, of, more);
  const oldestSpan = data.groups.find((group) => group.failed_requests > 0)?.searched_from;
  if (!oldestSpan || !data.failed_requests) return { data: data.groups, warnings };
  const own = (status: string): string =>
    `traces_spanmetrics_calls_total${serviceSelector(of, SERVED, status)}`;
  const ofCollector =
    (clusterLabel: string) =>
    (status: string): string => {
      const labels = {
        [clusterLabel]: of.cluster,
        [collectorLabel('namespace')]: of.namespace,
        service_name: servicesOf(of),
      };
      return `traces_span_metrics_calls_total${selector(labels, SERVED, status)}`;
    };
  const target = `max(sextant:slo_target:ratio${serviceSelector(of, 'slo="availability"')}) or vector(${DEFAULT_TARGETS.availability})`;
  // Spans may be sampled and expire sooner. So they only divide the failures that the metrics have counted since the oldest span.
  const traced = Math.min(PERIOD, context.range.to - Date.parse(oldestSpan) + MINUTE);
  const all = (source: typeof own): string =>
    `sum(increase(${source('status_code!="STATUS_CODE_UNKNOWN"')}[${PERIOD}ms]))`;
  const failedShare = (source: typeof own, requestsMin: number): string =>
    `sum(increase(${source(FAILED)}[${traced}ms])) / (${all(source)} > ${requestsMin})`;
  const { requests } = await instants(context, { requests: all(own) });
  const shares = labelsOf('cluster').map((label) =>
    failedShare(ofCollector(label), COLLECTOR_EXCESS * (requests[0]?.value ?? 0)),
  );
  const { spent } = await instants(context, {
    spent: `(${[...shares, failedShare(own, 0)].join(' or ')}) / (1 - (${target}))`,
  });
  const history = await loadShortHistory(
    context,
    `traces_spanmetrics_calls_total${serviceSelector(of, SERVED)}`,
  );
  const groups = data.groups.map((group) => {
    const share = ((spent[0]?.value ?? 0) * group.failed_requests) / data.failed_requests;
    return { ...group, took: share > 0 ? spentText(share, history) : undefined };
  });
  return { data: groups, warnings };
}
