// The logs and profiles that belong to a trace and its spans.

import { profileSeries } from '../../api/profiles';
import { useFetch } from '../../api/useFetch';
import { links } from '../../lib/links';
import { attributeOf, resourceLines } from '../../lib/place';
import { selector, type Labels } from '../../lib/quote';
import { around, CPU_PROFILE, profileQuery } from '../../lib/related';
import type { Target } from '../../lib/router';
import { MINUTE, type TimeRange } from '../../lib/time';
import { hexOf, type Span, type Trace } from './trace';

export const POD = attributeOf('pod');
/** More ids or names would make a URL too long for some proxies. */
const LISTED_MAX = 100;
/** A profile counts only if it started in the range, and may cover a minute. */
const PROFILE_MARGIN = 1.5 * MINUTE;

const during = (trace: Trace, { start, duration }: Span): TimeRange => ({
  from: trace.from + start,
  to: trace.from + start + duration,
});

/** Logs have this id, which differs from the trace's if the server has stitched that from several. */
export function storedTraceId({ raw }: Span): string {
  const stored = raw.attributes?.find(({ key }) => key === 'sextant.stored_trace_id');
  return stored?.value?.stringValue ?? hexOf(raw.traceId);
}

export const spanLogs = (span: Span): Target => links.logs({ trace: hexOf(span.raw.traceId), span: span.id });

/** All lines of the span's pod or service at its time, for programs that log no trace ids. */
export function nearbyLogs(trace: Trace, span: Span): Target {
  const query = span.resource[POD]
    ? resourceLines((key) => distinct([span.resource[key]]))
    : selector({ service_name: span.service });
  return links.logs({ query, ...around(during(trace, span), MINUTE / 2) });
}

/** The first span of its service in a chain of calls. Profilers often label samples only with that one. */
function entryOf(span: Span): Span {
  let entry = span;
  while (entry.parent?.service === span.service) entry = entry.parent;
  return entry;
}

export const distinct = (values: (string | undefined)[]): string[] =>
  [...new Set(values)].filter((value) => value !== undefined).slice(0, LISTED_MAX);

export interface ProfileLinks {
  ofTrace: Target;
  ofSpan: (span: Span) => Target;
}

/** A profiler may name a service differently than its tracer does, and measure wall time, so this looks up what exists. */
export function useProfileLinks(id: string, trace: Trace): ProfileLinks {
  const range = around(trace, PROFILE_MARGIN);
  const { data: series = [] } = useFetch(
    id,
    ({ signal }) => {
      const pods = distinct(trace.spans.map(({ resource }) => resource[POD]));
      const services = selector({ service_name: distinct(trace.spans.map(({ service }) => service)) });
      const matchers = pods.length > 0 ? [services, selector({ pod: pods })] : [services];
      return profileSeries({ signal, range }, matchers, ['__profile_type__', 'service_name', 'pod']);
    },
    { timeless: true },
  );
  const timed = series.filter(({ __profile_type__: type = '' }) => type.split(':')[2]?.endsWith('seconds'));
  const candidates = [...timed.filter((one) => one.__profile_type__ === CPU_PROFILE), ...timed];
  const sourceOf = ({ service, resource }: Span): Labels | undefined => {
    const ofPod = candidates.filter(({ pod }) => pod && pod === resource[POD]);
    const isOfService = (one: Labels): boolean => one.service_name === service;
    return ofPod.find(isOfService) ?? ofPod[0] ?? candidates.find(isOfService);
  };

  const entries = trace.spans
    .filter(({ parent, service }) => parent?.service !== service)
    .slice(0, LISTED_MAX);
  const services = distinct(entries.map((span) => sourceOf(span)?.service_name ?? span.service));
  return {
    ofTrace: links.profiles({
      query: profileQuery({ service_name: services }, candidates[0]?.__profile_type__),
      spans: distinct([...entries, ...trace.spans.slice(0, LISTED_MAX)].map((span) => span.id)).join(),
      ...range,
    }),
    ofSpan(span) {
      const source = sourceOf(span);
      const pod = source?.pod === span.resource[POD] ? source?.pod : undefined;
      return links.profiles({
        query: profileQuery(
          { service_name: source?.service_name ?? span.service, pod },
          source?.__profile_type__,
        ),
        spans: distinct([span.id, entryOf(span).id]).join(),
        ...around(during(trace, span), PROFILE_MARGIN),
      });
    },
  };
}

/** The group of a failed span among its service's errors. */
export function errorGroup(span: Span): Target {
  const { [attributeOf('cluster')]: cluster, [attributeOf('namespace')]: namespace } = span.resource;
  return links.workloads({
    cluster,
    namespace,
    name: span.service,
    tab: 'errors',
    trace: storedTraceId(span),
  });
}
