// The incidents, what else is unhealthy and what changed, across clusters. Without Kubernetes, this host.

import { lazy, Suspense } from 'react';
import { recentChanges } from '../../api/changes';
import { isLikely, useDiagnosis, type Diagnosis, type Finding } from '../../api/diagnosis';
import { useSeesNodes } from '../../api/session';
import { useFetch, type Fetched } from '../../api/useFetch';
import { loadWorkloads } from '../../api/workloads';
import { Async, Empty, ErrorNotice } from '../../components/Async';
import { Stat, type Tone } from '../../components/Badge';
import { LinkButton } from '../../components/Button';
import { Page } from '../../components/Page';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { formatAtLeast, formatCount } from '../../lib/format';
import { links, type Scope } from '../../lib/links';
import { clusterOf } from '../../lib/place';
import type { Labels } from '../../lib/quote';
import { useRange } from '../../lib/range';
import type { Target } from '../../lib/router';
import { isCritical } from '../../lib/severity';
import { alertId } from '../alerts/active';
import { ChangeList } from '../changes/ChangeList';
import { Findings, IncidentList } from '../incident/IncidentList';
import { INCIDENTS_MAX, loadIncidents, reconcile } from '../incident/kept';
import { KeptList } from '../incident/KeptList';
import { CLUSTER, loadNodes, NODE } from '../nodes/list';
import { NAME, PLACE } from '../workloads/columns';
import { ScopeFilters, useScope } from '../workloads/Filters';
import { HEALTH, isUnhealthy, keyOf, PROBLEMS, type Judged } from '../workloads/health';
import { NoKubernetes } from '../workloads/Missing';
import { AlertList } from './AlertList';
import { Clusters } from './Clusters';
import { useFiring } from './firing';
import { PastNotice } from './PastNotice';
import { splitQuiet } from './quiet';

const Hosts = lazy(() => import('./Hosts'));

const all = (title: string, to: Target) => (
  <LinkButton quiet to={to}>
    All {title}
  </LinkButton>
);

interface UnhealthyProps<Row> {
  noun: string;
  of: Fetched<Row[]>;
  columns: Column<Row>[];
  to: Target;
  /** Until there is a diagnosis, everything unhealthy is listed. */
  findings: Finding[] | undefined;
}

/** Those that no incident explains, or nothing. */
function Unhealthy<Row extends Judged & Scope & { name: string }>({
  noun,
  of,
  columns,
  to,
  findings,
}: UnhealthyProps<Row>) {
  const explained = new Set(
    findings?.flatMap(({ cluster, object, affected }) =>
      (noun === 'node' ? [object] : affected).map(({ namespace, name }) => keyOf(cluster, namespace, name)),
    ),
  );
  const rows =
    of.data?.filter(
      (row) => isUnhealthy(row) && !row.muted && !explained.has(keyOf(row.cluster, row.namespace, row.name)),
    ) ?? [];
  if (rows.length === 0 && !of.error) return null;
  const title = `Unhealthy ${noun}s`;
  return (
    <Panel title={title} note={findings && 'Not part of an incident'} actions={all(`${noun}s`, to)} flush>
      <Async of={of}>
        {() => (
          <Table
            label={title}
            rows={rows}
            columns={[HEALTH, ...columns, PROBLEMS]}
            sortParam={`${noun}Sort`}
            maxHeight={290}
          />
        )}
      </Async>
    </Panel>
  );
}

/** `gap` says why the count may be too low. */
function count(
  label: string,
  value: number | undefined,
  tone: Tone,
  { total, gap, note }: { total?: number; gap?: string | false; note?: string | false },
) {
  const text = value === undefined ? '–' : formatAtLeast(value, Boolean(gap));
  return (
    <Stat
      label={label}
      tone={value ? tone : undefined}
      value={
        <>
          {text} {total !== undefined && <span className="muted small">of {formatCount(total)}</span>}
        </>
      }
    >
      {[gap, note].filter(Boolean).join('. ')}
    </Stat>
  );
}

function gapOf({ warnings, clusters = [] }: Diagnosis): string | false {
  const checked = clusters.filter(({ findings }) => findings !== null).length;
  if (checked < clusters.length) return `${checked} of ${formatCount(clusters.length)} clusters checked`;
  return warnings.length > 0 && 'Not everything was checked';
}

export default function Overview() {
  const { cluster } = useScope();
  const scope = { cluster };
  const seesNodes = useSeesNodes();
  const firing = useFiring();
  const diagnosis = useDiagnosis(scope);
  const findings = diagnosis.data?.findings;
  const { to } = useRange();
  const kept = useFetch(scope, ({ signal, range }) => loadIncidents(signal, range, cluster));
  const isHere = (labels: Labels): boolean => !cluster || clusterOf(labels) === cluster;
  // A finding must not be listed before the incident to which it gives way.
  const isSettled = kept.data !== undefined || !kept.loading;
  const reconciled = reconcile(
    kept.data?.filter((one) => one.alerts.some(({ labels }) => isHere(labels))) ?? [],
    isSettled ? (findings ?? []) : [],
    Math.min(to, Date.now()),
  );
  const nodes = useFetch(seesNodes ? scope : null, (context) => loadNodes(context, cluster));
  const judged = useFetch(scope, (context) => loadWorkloads(context, scope, false));
  const workloads = { ...judged, data: judged.data?.workloads };
  const { loud: listed, quiet } = splitQuiet(reconciled, firing.data, workloads.data);
  const quietCount = quiet.incidents.length + quiet.findings.length;
  const history = useFetch(scope, (context) => recentChanges(context, scope));
  const changes = {
    ...history,
    data: history.data?.changes.filter(({ category }) => category !== 'symptom'),
  };
  const alerts = firing.data?.filter(({ labels, state }) => state === 'firing' && isHere(labels));
  const folded = new Set(
    listed.incidents.flatMap((one) => one.alerts.flatMap(({ labels, end }) => (end ? [] : alertId(labels)))),
  );
  const otherAlerts = isSettled ? (alerts?.filter(({ id }) => !folded.has(id)) ?? []) : [];
  const incidentCount = listed.incidents.length + listed.findings.length;
  const ended = listed.incidents.filter(({ end }) => end).length;
  const incidentGap =
    (kept.error && 'Past incidents could not be read') ??
    (diagnosis.error && 'The diagnosis failed') ??
    (kept.data?.length === INCIDENTS_MAX ? 'Not all are listed' : diagnosis.data && gapOf(diagnosis.data));
  const unknownNodes = nodes.data?.filter(({ health }) => health === 'unknown').length ?? 0;
  const isKubernetes = Boolean(
    !seesNodes ||
    cluster ||
    findings?.length ||
    nodes.data?.some(({ info }) => info) ||
    workloads.data?.some(({ kind }) => kind) ||
    changes.data?.length,
  );
  const unhealthyWorkloads = (
    <Unhealthy
      noun="workload"
      of={workloads}
      columns={[NAME, PLACE]}
      to={links.workloads(scope)}
      findings={findings}
    />
  );
  // A fault that lasts comes before those that have ended, and before warnings without a cause.
  const minor = listed.findings.some(isLikely)
    ? listed.incidents.filter(
        ({ end, severity, cause }) => end !== undefined || (!isCritical(severity) && !cause),
      )
    : [];
  const major = listed.incidents.filter((incident) => !minor.includes(incident));
  // The key keeps unfolded alerts open when the page turns out to be about Kubernetes.
  const incidentPanel = (
    <Panel key="incidents" title="Incidents" flush>
      <Async of={kept}>{() => <KeptList incidents={major} />}</Async>
      <Async of={diagnosis}>
        {(data) =>
          isSettled && (
            <Findings
              of={{ ...data, findings: listed.findings }}
              none={listed.incidents.length + quietCount > 0 ? null : 'No incident was found'}
            >
              {minor.length > 0 && <KeptList incidents={minor} />}
              {quietCount > 0 && (
                <details className="incident-standing">
                  <summary className="muted">Silenced or turned off ({formatCount(quietCount)})</summary>
                  <KeptList incidents={quiet.incidents} />
                  <IncidentList findings={quiet.findings} />
                </details>
              )}
            </Findings>
          )
        }
      </Async>
    </Panel>
  );
  const alertPanel = (otherAlerts.length > 0 || firing.error) && (
    <Panel title="Firing alerts" note="Not part of an incident" actions={all('alerts', links.alerts())} flush>
      <Async of={firing}>{() => <AlertList alerts={otherAlerts} />}</Async>
    </Panel>
  );

  if (!isKubernetes) {
    return (
      <Page title="Overview">
        <PastNotice />
        {(incidentCount + quietCount > 0 ||
          Boolean(
            kept.error ?? diagnosis.error ?? (diagnosis.data?.known && diagnosis.data.warnings.length),
          )) &&
          incidentPanel}
        {alertPanel}
        {unhealthyWorkloads}
        <ErrorNotice error={changes.error} />
        <Async of={nodes}>
          {(hosts) => (
            <>
              <Suspense>
                <Hosts hosts={hosts} />
              </Suspense>
              <Panel>
                <NoKubernetes title="No Kubernetes cluster" />
              </Panel>
            </>
          )}
        </Async>
      </Page>
    );
  }
  return (
    <Page title="Overview" actions={<ScopeFilters clusterOnly />}>
      <PastNotice />
      <div className="stats">
        {count(
          'Incidents',
          isSettled && (findings ?? incidentCount) ? incidentCount : undefined,
          incidentCount > ended ? 'danger' : 'neutral',
          {
            gap: incidentGap,
            note: ended > 0 && `${formatCount(ended)} ended`,
          },
        )}
        {count('Firing alerts', alerts?.length, 'danger', { gap: firing.error && 'Not all could be read' })}
        {count(
          'Unhealthy workloads',
          workloads.data?.filter((row) => isUnhealthy(row) && !row.muted).length,
          'warning',
          {
            total: judged.data?.total,
            gap: Boolean(judged.data?.warnings.length) && 'Not everything was read',
          },
        )}
        {seesNodes &&
          count('Unhealthy nodes', nodes.data?.filter(isUnhealthy).length, 'warning', {
            total: nodes.data?.length,
            gap: unknownNodes > 0 && `${formatCount(unknownNodes)} unknown`,
          })}
        {count('Changes', changes.data?.length, 'change', {
          gap: Boolean(history.data?.warnings.length) && 'Not everything was read',
        })}
      </div>
      {incidentPanel}
      {alertPanel}
      {unhealthyWorkloads}
      <Unhealthy
        noun="node"
        of={nodes}
        columns={[NODE, CLUSTER]}
        to={links.nodes(scope)}
        findings={findings}
      />
      <Panel title="What changed" actions={all('changes', links.changes(scope))} flush>
        <Async of={changes} empty={<Empty title="No changes in this time range" />}>
          {(entries) => <ChangeList label="Changes" entries={entries} pageSize={8} />}
        </Async>
      </Panel>
      {seesNodes && nodes.data && <Clusters nodes={nodes.data} workloads={workloads.data} />}
    </Page>
  );
}
