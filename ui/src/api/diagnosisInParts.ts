// A diagnosis of everything from a querier of an earlier release, which needs a cluster or a namespace.

import type { Scope } from '../lib/links';
import type { DiagnosedCluster, Diagnosis } from './diagnosis';
import { promql } from './query';
import type { FetchContext } from './useFetch';

const PARTS_MAX = 10;

/** All clusters, or all namespaces if no data names a cluster. Those with firing alerts come first. */
async function allScopes(context: FetchContext): Promise<Scope[]> {
  const series = [
    'ALERTS{alertstate="firing"}',
    '{__name__=~"kube_node_info|traces_spanmetrics_calls_total"}',
  ];
  for (const label of ['cluster', 'namespace']) {
    const names = (await Promise.all(series.map((one) => promql.labelValues(context, label, one)))).flat();
    if (names.length > 0) return [...new Set(names)].map((name) => ({ [label]: name }));
  }
  return [];
}

export async function diagnoseInParts(
  context: FetchContext,
  diagnose: (scope: Scope) => Promise<Diagnosis>,
): Promise<Diagnosis> {
  const scopes = await allScopes(context);
  const parts = await Promise.all(scopes.slice(0, PARTS_MAX).map(diagnose));
  const warnings = [...new Set(parts.flatMap((part) => part.warnings))];
  if (scopes.length > PARTS_MAX)
    warnings.push(
      `only ${PARTS_MAX} of ${scopes.length} clusters or namespaces are checked until all queriers are upgraded`,
    );
  return {
    at: new Date(context.range.to).toISOString(),
    known: parts.some(({ known }) => known),
    findings: parts.flatMap(({ findings }) => findings).sort((a, b) => b.confidence - a.confidence),
    checked: parts[0]?.checked ?? [],
    signals: parts.flatMap(({ signals }) => signals),
    clusters: scopes.flatMap(({ cluster: name }, index): DiagnosedCluster[] => {
      const part = parts[index];
      const status = !part ? 'unknown' : part.warnings.length > 0 ? 'partial' : 'ok';
      return name ? [{ name, status, findings: part?.findings.length ?? null, signs: [] }] : [];
    }),
    warnings,
  };
}
