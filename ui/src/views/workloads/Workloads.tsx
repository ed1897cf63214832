// The list of workloads; with `name`, the page of one.

import { useMemo } from 'react';
import { useFetch } from '../../api/useFetch';
import { identityOf, loadWorkloads, type Workload } from '../../api/workloads';
import { Async, Empty } from '../../components/Async';
import { Checkbox, SearchInput, Select } from '../../components/Form';
import { Page } from '../../components/Page';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { formatCount } from '../../lib/format';
import { useParam } from '../../lib/router';
import { NAME, PLACE, requestColumns } from './columns';
import { windowText } from './figures';
import { matchesWords, ScopeFilters, useScope } from './Filters';
import { HEALTH, isUnhealthy, PROBLEMS, problemsText, ratio } from './health';
import { NoKubernetes } from './Missing';
import { whereOf } from './subject';
import { Warnings } from './Warnings';
import { WorkloadPage } from './WorkloadPage';

const kindOf = ({ kind }: Workload): string => kind ?? 'Service';
const keyOf = (row: Workload): string => JSON.stringify(identityOf(row));

const COLUMNS: Column<Workload>[] = [
  HEALTH,
  NAME,
  { ...PLACE, width: 144 },
  PROBLEMS,
  {
    title: 'Ready',
    width: 72,
    unit: 'none',
    value: ({ ready = 0, desired }) => ratio(ready, desired),
    render: ({ ready = 0, desired }) => (desired === undefined ? '–' : `${ready}/${desired}`),
  },
  ...requestColumns<Workload>(({ requests }) => requests),
  { title: 'CPU', optional: true, width: 76, unit: 'cores', value: ({ cpu }) => cpu },
  { title: 'Memory', optional: true, width: 88, unit: 'bytes', value: ({ memory }) => memory },
  { title: 'Kind', optional: true, width: 104, value: kindOf },
];

function WorkloadList() {
  const scope = useScope();
  const [search, setSearch] = useParam('search');
  const [kind, setKind] = useParam('kind');
  const [unhealthy, setUnhealthy] = useParam('unhealthy');
  const found = useFetch(scope, (context) => loadWorkloads(context, scope, true));
  const all = found.data?.workloads;
  const pod = search.trim();
  const owners = useFetch(pod ? [scope, pod] : null, async (context) => {
    const { workloads } = await loadWorkloads(context, { ...scope, pod: pod.toLowerCase() }, false);
    return new Set(workloads.map(keyOf));
  }).data;
  const rows = useMemo(
    () =>
      (all ?? []).filter(
        (row) =>
          (!kind || kindOf(row) === kind) &&
          (!unhealthy || isUnhealthy(row)) &&
          (matchesWords([row.name, ...row.services, whereOf(row), problemsText(row)].join(' '), search) ||
            owners?.has(keyOf(row))),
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
        {found.data && (
          <span className="muted">
            {formatCount(rows.length, 'workload')}
            {found.data.total > found.data.workloads.length && ` of ${formatCount(found.data.total)}`}.
            Requests, errors and p95 cover {windowText(found.data)}.
          </span>
        )}
      </div>
      <Warnings warnings={found.data?.warnings} />
      <Panel flush fill>
        <Async of={found} isEmpty={({ total }) => total === 0} empty={<NoKubernetes title="No workloads" />}>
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
  const [environment] = useParam('environment');
  if (!name && !pod) return <WorkloadList />;
  const subject = name
    ? { name, kind: kind || undefined, pod: pod || undefined, environment: environment || undefined }
    : { name: pod, kind: 'Pod' };
  return <WorkloadPage subject={{ ...scope, ...subject }} />;
}
