// The list of nodes and hosts; with `name`, the page of one.

import { useSeesNodes } from '../../api/session';
import { useFetch } from '../../api/useFetch';
import { Async, Empty, NoData } from '../../components/Async';
import { Checkbox, SearchInput } from '../../components/Form';
import { Page } from '../../components/Page';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { formatCount } from '../../lib/format';
import { useParam } from '../../lib/router';
import { matchesWords, ScopeFilters, useScope } from '../workloads/Filters';
import { HEALTH, isUnhealthy, meterColumn, PROBLEMS, problemsText, ratio } from '../workloads/health';
import { NoHosts } from '../workloads/Missing';
import { CLUSTER, loadNodes, NODE, type Node } from './list';
import { NodePage } from './NodePage';

const COLUMNS: Column<Node>[] = [
  HEALTH,
  NODE,
  { ...CLUSTER, width: 88 },
  PROBLEMS,
  meterColumn('CPU', ({ cpu }) => cpu),
  {
    ...meterColumn<Node>('CPU requested', ({ cpuRequests = 0, cores }) => ratio(cpuRequests, cores)),
    optional: true,
  },
  meterColumn('Memory', ({ memory }) => memory),
  meterColumn('Fullest disk', ({ disk }) => disk),
  { title: 'Pods', width: 68, unit: 'none', value: ({ pods }) => pods },
  { title: 'Kubelet', optional: true, width: 96, value: ({ info }) => info?.kubelet_version },
];

function NodeList({ cluster }: { cluster?: string }) {
  const [search, setSearch] = useParam('search');
  const [unhealthy, setUnhealthy] = useParam('unhealthy');
  const none = useSeesNodes() ? <NoHosts /> : <NoData title="No node of your pods has metrics" />;
  const found = useFetch([cluster], (context) => loadNodes(context, cluster));
  const rows = (found.data ?? []).filter(
    (row) =>
      (!unhealthy || isUnhealthy(row)) &&
      matchesWords([row.name, row.cluster, row.info?.kubelet_version, problemsText(row)].join(' '), search),
  );
  return (
    <Page title="Nodes" fill>
      <div className="toolbar">
        <SearchInput label="Find a node" value={search} onChange={setSearch} />
        <ScopeFilters more={found.data} clusterOnly />
        <Checkbox
          label="Unhealthy only"
          value={Boolean(unhealthy)}
          onChange={(on) => setUnhealthy(on ? 'true' : '')}
        />
        <span className="grow" />
        {found.data && <span className="muted">{formatCount(rows.length, 'node')}</span>}
      </div>
      <Panel flush fill>
        <Async of={found} empty={none}>
          {() =>
            rows.length > 0 ? (
              <Table label="Nodes" rows={rows} columns={COLUMNS} maxHeight="fill" />
            ) : (
              <Empty title="No node matches the filters" />
            )
          }
        </Async>
      </Panel>
    </Page>
  );
}

export default function Nodes() {
  const { cluster } = useScope();
  const [name] = useParam('name');
  return name ? <NodePage cluster={cluster} name={name} /> : <NodeList cluster={cluster} />;
}
