// What the server says about workloads: who they are, their figures, their health, and the queries for their signals.

import type { Scope } from '../lib/links';
import type { Labels } from '../lib/quote';
import type { Params } from '../lib/router';
import { rfc3339 } from '../lib/time';
import { requestJson, type Envelope } from './client';
import type { FetchContext } from './useFetch';

/** A workload, a service (without `kind`), a pod or a node. `pod` narrows a workload to one of its pods. */
export interface Subject extends Scope {
  kind?: string;
  name: string;
  /** Only outside Kubernetes. */
  environment?: string;
  pod?: string;
}

export type Health = 'critical' | 'degraded' | 'unknown' | 'healthy';

export interface Problem {
  severity: 'critical' | 'warning';
  text: string;
}

/** As of the end of the time range. */
export interface Judged {
  health: Health;
  /** The worst first. */
  problems: Problem[];
  /** Why the health is unknown. */
  unknown?: string;
  /** What a healthy workload's verdict leaves open. */
  caveat?: string;
  /** Whether its pages are turned off. */
  muted?: boolean;
}

/** Rates per second. */
export interface Outcomes {
  /** Includes the others. */
  rate: number;
  failures: number;
  /** The requests that may have failed too, including the estimated ones. */
  unknown: number;
  /** The requests that were inferred from the timing of unreadable bytes. */
  estimated: number;
}

/** In seconds, of all requests. A source without buckets has only the mean. */
export type Latencies = Partial<Record<'p50' | 'p95' | 'p99' | 'mean', number | null>>;

export interface Requests extends Outcomes, Latencies {
  /** Its name in the table of sources. */
  source?: string;
  /** Whether these are the figures of its callers, because it has none of its own. */
  by_callers?: boolean;
}

export interface Workload extends Subject, Judged {
  /** Its names in request series. */
  services: string[];
  desired?: number;
  ready?: number;
  cpu?: number;
  memory?: number;
  requests?: Requests;
  /** Those that look like requests, but belong to no source. */
  unmatched_metrics?: string[];
  /** Of a CronJob. */
  schedule?: { cron: string; suspended: boolean; last_success?: string };
}

/** The time that a response's figures cover, in RFC 3339. */
export interface Covered {
  start: string;
  end: string;
}

type Response<T> = T & Covered & { warnings: string[] };

export interface Selectors {
  /** For the series of its pods, if it has any. */
  pods?: string;
  logs: string;
  /** A TraceQL condition. */
  traces: string;
  /** To be tried in order. */
  profiles: string[];
  objectives?: string;
  /** A regular expression for the names of its objects. */
  events?: string;
}

/** What it takes to show the signals of a workload or a node. */
export interface Resolved extends Subject {
  /** The workloads that the requested name may mean. If there is one, this is it. */
  matches: Subject[];
  services: string[];
  pod_pattern?: string;
  selectors: Selectors;
}

export type Measure = keyof Latencies | 'requests' | 'estimated' | 'errors' | 'unknown' | 'failed_p95';

export type CoverageRates = Record<
  'requests' | 'unknown' | 'estimated_requests' | 'calls' | 'estimated_calls' | 'unlinked',
  number
>;

export type WorkloadDetails = Response<Workload & Resolved> & {
  /** Whether some list has reached its limit. */
  truncated: boolean;
  /** The labels of the alerts that fire for it. */
  alerts: Labels[];
  coverage?: CoverageRates;
  /** PromQL for charts, with `$__rate_interval`. */
  queries?: Partial<Record<Measure, string>>;
  /** The recorded series, whose labels route an alert. */
  rules?: Partial<Record<Measure, string>>;
};

/** Its figures are counts. */
export interface Endpoint extends Latencies {
  /** It is null if the source does not tell routes apart. */
  name: string | null;
  requests: number;
  failures: number;
  unknown: number;
  seconds: number | null;
  failed_p95: number | null;
}

export type CallEnd = Scope & { name: string };

export interface CallFigures extends Requests {
  client: CallEnd;
  server: CallEnd;
  database: boolean;
}

export type ConnectionFigure =
  | 'waiting'
  | 'longest_wait'
  | 'open'
  | 'opened'
  | 'refused'
  | 'timed_out'
  | 'reset'
  | 'retransmissions'
  | 'sent'
  | 'received'
  | 'rtt';

/** What only eBPF and spans add to a call. A figure that is zero is absent. */
export interface Connection {
  client: CallEnd;
  server: CallEnd;
  figures: Partial<Record<ConnectionFigure, number>>;
  /** Why it fails, the most frequent first. */
  reasons: string[];
}

async function load<T>({ signal, range }: FetchContext, route: string, params: Params): Promise<Response<T>> {
  const { data, warnings = [] } = await requestJson<Envelope<T & Covered>>(`api/v1/${route}`, {
    params: { ...params, start: rfc3339(range.from), end: rfc3339(range.to) },
    signal,
  });
  return { ...data, warnings };
}

/** Only the parts that name a subject, which stay the same in any time range. */
export function identityOf({ cluster, namespace, kind, name, environment, pod }: Subject) {
  return { cluster, namespace, kind, name, environment, pod };
}

/** The unhealthiest first. `pod` is a part of a pod's name. Without `usage`, there are no figures. */
export function loadWorkloads(context: FetchContext, filter: Scope & { pod?: string }, usage: boolean) {
  return load<{ workloads: Workload[]; total: number }>(context, 'workloads', { ...filter, usage });
}

export function loadWorkload(context: FetchContext, subject: Subject): Promise<WorkloadDetails> {
  return load<WorkloadDetails>(context, 'workload', identityOf(subject));
}

export function loadEndpoints(context: FetchContext, subject: Subject) {
  return load<{ source?: string; endpoints: Endpoint[] }>(context, 'workload/endpoints', identityOf(subject));
}

/** The API accepts this many ends in `around`. */
const AROUND_MAX = 50;

/** The calls with an end in the scope. Only those to and from `around` have percentiles and round-trip times. */
export function loadCalls(
  context: FetchContext,
  { cluster, namespace }: Scope,
  { around = [], connections }: { around?: CallEnd[]; connections?: boolean },
) {
  const ends = around.slice(0, AROUND_MAX).map((end) => [end.cluster, end.namespace, end.name].join('/'));
  const params = { cluster, namespace, around: ends, connections };
  return load<{ calls: CallFigures[]; connections?: Connection[] }>(context, 'calls', params);
}
