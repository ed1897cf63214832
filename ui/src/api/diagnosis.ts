// What was broken at a time, and why.

import type { Scope } from '../lib/links';
import { clock } from '../lib/range';
import { useStore } from '../lib/store';
import { MINUTE, rfc3339 } from '../lib/time';
import type { FieldChange } from './changes';
import { requestJson, type Envelope } from './client';
import { useFetch, type Fetched } from './useFetch';

/** `workload` is `name` or `kind/name`. `measure` and `since` are those of an alert. */
export type DiagnosisScope = Scope & { workload?: string; measure?: string; since?: string };

/** A Kubernetes object, or a peer of the kind `External`. */
export interface Component {
  /** Present if it is not that of the finding. */
  cluster?: string;
  kind: string;
  namespace: string;
  name: string;
}

export interface Evidence {
  claim: string;
  language: 'promql' | 'logql' | 'sql';
  query: string;
  /** Of the range that shows it. */
  start: string;
  trace_id?: string;
}

export type Change = Component & { time: string; summary: string; actor: string; diff: FieldChange[] };

/** Its times are RFC 3339. */
export interface Finding {
  /** The request that finds it again. */
  request: DiagnosisScope & { at: string };
  cluster: string;
  category: string;
  object: Component;
  summary: string;
  confidence: number;
  since: string | null;
  affected: Component[];
  /** From the outermost symptom to `object`. */
  path: Component[];
  evidence: Evidence[];
  change: Change | null;
  next_step: string;
  symptom?: { subject: Component; evidence: Evidence } | null;
  /** The worst of the symptoms that it explains. */
  impact?: { subject: Component; evidence: Evidence } | null;
  /** Whether it only says where a symptom begins. */
  unexplained?: boolean;
  /** As in `92% of the added latency of web`. */
  explains?: string | null;
  /** The claim that singles out `object`. */
  decisive?: Evidence | null;
  /** `test` says what would tell the rival and the finding apart. */
  rivals?: { object: Component; summary: string; share: number | null; test: string }[];
  nearby_changes?: Change[];
  isStanding?: boolean;
}

export interface DiagnosedCluster {
  name: string;
  status: 'ok' | 'partial' | 'skipped' | 'unknown';
  findings: number | null;
  /** Of trouble, such as `failing requests`. */
  signs: string[];
}

export interface Diagnosis {
  at: string;
  /** Whether any signal has the requested names. */
  known: boolean;
  findings: Finding[];
  /** Old problems that explain nothing new. */
  standing?: Finding[];
  checked: string[];
  signals: { cluster: string; signal: string; status: 'ok' | 'empty' | 'partial' | 'failed' }[];
  /** The most troubled first. */
  clusters?: DiagnosedCluster[];
  /** The limits that applied without a warning. */
  reduced?: string[];
  /** With any, there may be more findings. */
  warnings: string[];
}

/** How far back a diagnosis reads. */
export const WINDOW = 30 * MINUTE;

/** The ruler names a `likely_cause` from the same confidence. */
export const isLikely = ({ confidence }: Finding): boolean => confidence >= 0.7;

/** The best finding first, by default of the present. Without a cluster, the API chooses the most troubled ones. */
export async function diagnose(
  signal: AbortSignal,
  { cluster, namespace, workload, measure, since }: DiagnosisScope,
  at?: number,
): Promise<Diagnosis> {
  const scope = { cluster, namespace, workload, measure, since };
  const { data, warnings = [] } = await requestJson<Envelope<Diagnosis>>('api/v1/diagnosis', {
    // Everybody's overviews share their diagnoses. That of one workload must not wait for them.
    params: { ...scope, at: at && rfc3339(at), max_age: scope.workload ? undefined : '15s' },
    signal,
  });
  const request = { ...scope, at: rfc3339(Date.parse(data.at)) };
  const complete = (finding: Finding): Finding => ({
    ...finding,
    // A cause in another cluster is found from that of its symptom.
    request: {
      ...request,
      cluster: finding.symptom?.subject.cluster || cluster || finding.cluster || undefined,
    },
  });
  const standing = data.standing?.map((one) => ({ ...complete(one), isStanding: true }));
  return { ...data, warnings, findings: data.findings.map(complete), standing };
}

/** As of the end of the time range. */
export function useDiagnosis(scope: Scope): Fetched<Diagnosis> {
  const { now } = useStore(clock);
  return useFetch(scope, ({ signal, range }) =>
    diagnose(signal, scope, range.to < now ? range.to : undefined),
  );
}
