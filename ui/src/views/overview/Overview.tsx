// What is unhealthy and what changed, across clusters. Without Kubernetes, this host.

import { lazy, Suspense } from 'react';
import { recentChanges } from '../../api/changes';
import { useFetch, type Fetched } from '../../api/useFetch';
import { Async, Empty, Notice } from '../../components/Async';
import { Stat, type Tone } from '../../components/Badge';
import { Button, LinkButton } from '../../components/Button';
import { Page } from '../../components/Page';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { formatCount, formatTime } from '../../lib/format';
import { links } from '../../lib/links';
import { clock, useRange } from '../../lib/range';
import { setParams, type Target } from '../../lib/router';
import { useStore } from '../../lib/store';
import { MINUTE } from '../../lib/time';
import { ChangeList } from '../changes/ChangeList';
import { CLUSTER, loadNodes, NODE } from '../nodes/list';
import { NAME, PLACE } from '../workloads/columns';
import { ScopeFilters, useScope } from '../workloads/Filters';
import { HEALTH, isUnhealthy, PROBLEMS, type Judged } from '../workloads/health';
import { loadWorkloads } from '../workloads/list';
import { NoKubernetes } from '../workloads/Missing';
import { AlertList } from './AlertList';
import { Clusters } from './Clusters';
import { useFiring } from './firing';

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
}

function Unhealthy<Row extends Judged>({ noun, of, columns, to }: UnhealthyProps<Row>) {
  const title = `Unhealthy ${noun}s`;
  return (
    <Panel title={title} actions={all(`${noun}s`, to)} flush>
      <Async of={of} empty={<Empty title={`No ${noun}s`} />}>
        {(rows) =>
          rows.some(isUnhealthy) ? (
            <Table
              label={title}
              rows={rows.filter(isUnhealthy)}
              columns={[HEALTH, ...columns, PROBLEMS]}
              sortParam={`${noun}Sort`}
              maxHeight={290}
            />
          ) : (
            <Empty title={`Every ${noun} is healthy`} />
          )
        }
      </Async>
    </Panel>
  );
}

function count(label: string, value: number | undefined, tone: Tone, total?: number) {
  const text = value === undefined ? '–' : formatCount(value);
  return (
    <Stat
      label={label}
      tone={value ? tone : undefined}
      value={
        <>
          {text} {total !== undefined && <span className="muted small">of {formatCount(total)}</span>}
        </>
      }
    />
  );
}

/** The time range carries over from other views, so a past state could be taken for the present one. */
function PastNotice() {
  const { to } = useRange();
  const { now } = useStore(clock);
  if (to > now - MINUTE) return null;
  const action = (
    <Button quiet onClick={() => setParams({ from: null, to: null })}>
      Show the present
    </Button>
  );
  return <Notice action={action}>Apart from the alerts, this is the state at {formatTime(to)}.</Notice>;
}

export default function Overview() {
  const { cluster } = useScope();
  const scope = { cluster };
  const firing = useFiring();
  const nodes = useFetch(scope, (context) => loadNodes(context, cluster));
  const workloads = useFetch(scope, (context) => loadWorkloads(context, scope, false));
  const changes = useFetch(scope, async (context) =>
    (await recentChanges(context, scope)).changes.filter(({ category }) => category !== 'symptom'),
  );
  const alerts = firing.data?.filter(
    ({ labels, state }) => state === 'firing' && (!cluster || labels.cluster === cluster),
  );
  const isKubernetes = Boolean(
    cluster ||
    nodes.data?.some(({ info }) => info) ||
    workloads.data?.some(({ kind }) => kind) ||
    changes.data?.length,
  );
  const unhealthyWorkloads = (
    <Unhealthy noun="workload" of={workloads} columns={[NAME, PLACE]} to={links.workloads(scope)} />
  );
  const alertPanel = (
    <Panel title="Firing alerts" actions={all('alerts', links.alerts())} flush>
      <Async of={firing} isEmpty={() => !alerts?.length} empty={<Empty title="No alert is firing" />}>
        {() => <AlertList alerts={alerts ?? []} />}
      </Async>
    </Panel>
  );

  if (!isKubernetes) {
    return (
      <Page title="Overview">
        <PastNotice />
        {Boolean(alerts?.length ?? firing.error) && alertPanel}
        <Async of={nodes}>
          {(hosts) => (
            <>
              <Suspense>
                <Hosts hosts={hosts} />
              </Suspense>
              {Boolean(workloads.data?.length) && unhealthyWorkloads}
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
        {count('Firing alerts', alerts?.length, 'danger')}
        {count(
          'Unhealthy workloads',
          workloads.data?.filter(isUnhealthy).length,
          'warning',
          workloads.data?.length,
        )}
        {count('Unhealthy nodes', nodes.data?.filter(isUnhealthy).length, 'warning', nodes.data?.length)}
        {count('Changes', changes.data?.length, 'change')}
      </div>
      {alertPanel}
      <div className="overview-pair">
        {unhealthyWorkloads}
        <Unhealthy noun="node" of={nodes} columns={[NODE, CLUSTER]} to={links.nodes(scope)} />
      </div>
      <Panel title="What changed" actions={all('changes', links.changes(scope))} flush>
        <Async of={changes} empty={<Empty title="No changes in this time range" />}>
          {(entries) => <ChangeList label="Changes" entries={entries} pageSize={8} />}
        </Async>
      </Panel>
      {nodes.data && <Clusters nodes={nodes.data} workloads={workloads.data ?? []} />}
    </Page>
  );
}
