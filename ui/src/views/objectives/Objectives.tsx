// All objectives, those with the least budget first.

import { useFetch } from '../../api/useFetch';
import { Async, Empty } from '../../components/Async';
import { Badge } from '../../components/Badge';
import { SearchInput } from '../../components/Form';
import { Link } from '../../components/Link';
import { Page } from '../../components/Page';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { formatCount } from '../../lib/format';
import { links } from '../../lib/links';
import { escapeRegex, matcher } from '../../lib/quote';
import { useParam } from '../../lib/router';
import { placeOf } from '../changes/ChangeList';
import { ScopeFilters, useScope } from '../workloads/Filters';
import { achieved, goalText, loadObjectives, percentText, type Objective } from './budget';
import { NoObjectives, toneOf } from './parts';
import { leftText } from './spent';

const ROWS_MAX = 200;

const COLUMNS: Column<Objective>[] = [
  {
    title: 'Service',
    value: ({ service }) => service,
    render: ({ service, labels: { cluster, namespace } }) => (
      <Link to={links.workloads({ cluster, namespace, name: service, tab: 'objectives' })}>{service}</Link>
    ),
  },
  { title: 'Objective', value: ({ name }) => name },
  {
    title: 'Budget left',
    width: 120,
    unit: 'percentunit',
    value: ({ remaining }) => remaining,
    render: (row) => <Badge tone={toneOf(row)}>{leftText(row.remaining)}</Badge>,
  },
  { title: 'Place', minWidth: 140, value: ({ labels }) => placeOf(labels) },
  { title: 'Target', minWidth: 150, value: goalText },
  {
    title: 'Achieved',
    width: 96,
    unit: 'percentunit',
    value: achieved,
    render: (row) => percentText(achieved(row)),
  },
  { title: 'Period with data', width: 130, unit: 'percentunit', value: ({ coverage }) => coverage },
  { title: 'Set by', width: 104, optional: true, value: ({ origin }) => origin },
];

export default function Objectives() {
  const scope = useScope();
  const [search, setSearch] = useParam('search');
  const matching = (label: string): string[] =>
    search ? [matcher(label, `(?i).*${escapeRegex(search.trim())}.*`, '=~')] : [];
  const found = useFetch([scope, search], (context) =>
    loadObjectives(context, { ...scope }, matching, ROWS_MAX),
  );
  const count = found.data?.length;
  return (
    <Page title="Objectives" fill>
      <div className="toolbar">
        <SearchInput label="Find a service" value={search} onChange={setSearch} />
        <ScopeFilters more={found.data?.map(({ labels }) => labels)} />
        <span className="grow" />
        {count !== undefined && (
          <span className="muted">
            {count < ROWS_MAX ? formatCount(count, 'objective') : `The ${ROWS_MAX} with the least budget`}{' '}
            over 30 days
          </span>
        )}
      </div>
      <Panel flush fill>
        <Async
          of={found}
          empty={search ? <Empty title="No objective matches the filters" /> : <NoObjectives />}
        >
          {(rows) => <Table label="Objectives" rows={rows} columns={COLUMNS} maxHeight="fill" />}
        </Async>
      </Panel>
    </Page>
  );
}
