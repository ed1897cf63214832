// The list of workloads; with `name`, the page of one.

import { useMemo } from 'react';
import { useFetch } from '../../api/useFetch';
import { Async, Empty } from '../../components/Async';
import { Checkbox, SearchInput, Select } from '../../components/Form';
import { Page } from '../../components/Page';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { formatCount } from '../../lib/format';
import { useParam } from '../../lib/router';
import { NAME, PLACE } from './columns';
import { matchesWords, ScopeFilters, useScope } from './Filters';
import { HEALTH, isUnhealthy, PROBLEMS, problemsText, ratio } from './health';
import { loadWorkloads, ownersOfPods, workloadKey, type Workload } from './list';
import { NoKubernetes } from './Missing';
import { errorShare, errorShareText, figureText, NO_OUTCOMES } from './traffic';
import { WorkloadPage } from './WorkloadPage';

const kindOf = ({ kind }: Workload): string => kind ?? 'Service';

const COLUMNS: Column<Workload>[] = [
  HEALTH,
  NAME,
  PLACE,
  PROBLEMS,
  {
    title: 'Ready',
    width: 72,
    unit: 'none',
    value: ({ ready = 0, desired }) => ratio(ready, desired),
    render: ({ ready = 0, desired }) => (desired === undefined ? '–' : `${ready}/${desired}`),
  },
  {
    title: 'Requests',
    width: 88,
    unit: 'cps',
    value: ({ served }) => served?.attempts,
    render: ({ served }) => figureText(served ?? NO_OUTCOMES, served?.attempts, 'cps'),
  },
  {
    title: 'Errors',
    width: 84,
    unit: 'percentunit',
    value: ({ served = NO_OUTCOMES }) => errorShare(served),
    render: ({ served = NO_OUTCOMES }) => errorShareText(served),
  },
  {
    title: 'p95',
    optional: true,
    width: 80,
    unit: 's',
    value: ({ latency }) => latency,
    render: ({ served = NO_OUTCOMES, latency }) => figureText(served, latency, 's'),
  },
  { title: 'CPU', width: 76, unit: 'cores', value: ({ cpu }) => cpu },
  { title: 'Memory', width: 88, unit: 'bytes', value: ({ memory }) => memory },
  { title: 'Kind', optional: true, width: 104, value: kindOf },
];

function WorkloadList() {
  const scope = useScope();
  const [search, setSearch] = useParam('search');
  const [kind, setKind] = useParam('kind');
  const [unhealthy, setUnhealthy] = useParam('unhealthy');
  const found = useFetch(scope, (context) => loadWorkloads(context, scope, true));
  const all = found.data;
  const pod = search.trim();
  const owners = useFetch(pod ? [scope, pod] : null, (context) => ownersOfPods(context, scope, pod)).data;
  const rows = useMemo(
    () =>
      (all ?? []).filter(
        (row) =>
          (!kind || kindOf(row) === kind) &&
          (!unhealthy || isUnhealthy(row)) &&
          (matchesWords([row.name, row.namespace, row.cluster, problemsText(row)].join(' '), search) ||
            owners?.has(workloadKey(row))),
      ),
    [all, kind, unhealthy, search, owners],
  );
  return (
    <Page title="Workloads" fill>
      <div className="toolbar">
        <SearchInput label="Find a workload" value={search} onChange={setSearch} />
        <ScopeFilters more={all} />
        <Select
          label="Kind"
          all="All kinds"
          options={(all ?? []).map(kindOf).sort()}
          value={kind}
          onChange={setKind}
        />
        <Checkbox
          label="Unhealthy only"
          value={Boolean(unhealthy)}
          onChange={(on) => setUnhealthy(on ? 'true' : '')}
        />
        <span className="grow" />
        {all && <span className="muted">{formatCount(rows.length, 'workload')}</span>}
      </div>
      <Panel flush fill>
        <Async of={found} empty={<NoKubernetes title="No workloads" />}>
          {() =>
            rows.length > 0 ? (
              <Table label="Workloads" rows={rows} columns={COLUMNS} maxHeight="fill" />
            ) : (
              <Empty title="No workload matches the filters" />
            )
          }
        </Async>
      </Panel>
    </Page>
  );
}

export default function Workloads() {
  const scope = useScope();
  const [name] = useParam('name');
  const [kind] = useParam('kind');
  const [pod] = useParam('pod');
  if (!name && !pod) return <WorkloadList />;
  const subject = name
    ? { name, kind: kind || undefined, pod: pod || undefined }
    : { name: pod, kind: 'Pod' };
  return <WorkloadPage subject={{ ...scope, ...subject }} />;
}
