// The calls around one service. A click on a neighbour adds that one's calls.

import { useMemo, useState } from 'react';
import { useFetch } from '../../api/useFetch';
import { Async, Empty, ErrorNotice } from '../../components/Async';
import { Button, LinkButton } from '../../components/Button';
import { Checkbox, SearchInput } from '../../components/Form';
import { Page } from '../../components/Page';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { Tabs } from '../../components/Tabs';
import { links, type Scope } from '../../lib/links';
import { setParams, useChoice, useParam, useParamList } from '../../lib/router';
import { matchesWords, ScopeFilters, useScope } from '../workloads/Filters';
import { NoSpans } from '../workloads/Missing';
import { FailedProbes } from '../status/FailedProbes';
import { callsAround, isWithin, loadQuantiles, loadServices, nameFrom, type Service } from './calls';
import { CallTable, ERRORS } from './CallTable';
import { Graph } from './Graph';
import { tracesOfService } from './traces';
import './map.css';

/** The layout of more takes too long. Further clicks collapse the oldest. */
const EXPANDED_MAX = 8;

const startFrom = (service: string): void => setParams({ service, expand: null, selected: null });

/** By its id, or else the most urgent one of that name. */
function find(services: Map<string, Service>, scope: Scope, wanted: string): Service | undefined {
  const named = [...services.values()].filter(({ id, name }) => !wanted || wanted === id || wanted === name);
  const within = named.filter((service) => isWithin(scope, service));
  return within.find(({ id }) => id === wanted) ?? within[0] ?? (wanted ? named[0] : undefined);
}

/** Keeps the previous ones while it loads, so that a click does not blank the labels. */
function useQuantiles(services: Service[]) {
  const fetched = useFetch(
    services.map(({ id }) => id),
    (context) => loadQuantiles(context, services),
  );
  const [kept, setKept] = useState(fetched);
  if (!fetched.loading && fetched.data !== kept.data) setKept(fetched);
  return { quantiles: kept.data, error: fetched.error };
}

function Around({
  services,
  start,
  errorsOnly,
}: {
  services: Map<string, Service>;
  start: Service;
  errorsOnly: boolean;
}) {
  const [selectedId] = useParam('selected');
  const [layer, setLayer] = useChoice('layer', ['requests', 'tcp']);
  const expand = useParamList('expand');
  const { others, shown, calls } = useMemo(() => {
    const others = expand.slice(-EXPANDED_MAX);
    const calls = callsAround([start, ...others.flatMap((id) => services.get(id) ?? [])], errorsOnly);
    const ends = calls.flatMap(({ client, server }) => [client, server]);
    return { others, calls, shown: [...new Set([start, ...ends])] };
  }, [services, start, expand, errorsOnly]);
  const selected = services.get(selectedId) ?? start;
  const { id, cluster, namespace, name } = selected;
  const { quantiles, error } = useQuantiles([
    ...new Set([start, ...others.flatMap((id) => services.get(id) ?? []), selected]),
  ]);
  const pick = (picked: string): void => {
    const added = picked === start.id || others.includes(picked) ? others : [...others, picked];
    setParams({ service: start.id, expand: added.slice(-EXPANDED_MAX), selected: picked });
  };
  const own = [...new Set([...selected.callers, ...selected.callees])].filter(
    (call) => !errorsOnly || call.failures > 0,
  );
  const actions = (
    <>
      <Tabs
        compact
        label="Figures"
        tabs={{ requests: 'Requests', tcp: 'TCP' }}
        value={layer}
        onChange={setLayer}
      />
      {others.includes(id) && (
        <Button
          quiet
          icon="minus"
          onClick={() => setParams({ expand: others.filter((one) => one !== id), selected: null })}
        >
          Collapse
        </Button>
      )}
      {selected !== start && (
        <Button quiet icon="map" onClick={() => startFrom(id)}>
          Start here
        </Button>
      )}
      <LinkButton quiet icon="workloads" to={links.workloads({ cluster, namespace, name })}>
        Workload
      </LinkButton>
      <LinkButton quiet icon="traces" to={tracesOfService(selected, errorsOnly)}>
        {errorsOnly ? 'Failing traces' : 'All traces'}
      </LinkButton>
    </>
  );
  return (
    <div className="stack map-main">
      <ErrorNotice error={error} />
      <Panel flush fill>
        <Graph
          services={shown}
          calls={calls}
          quantiles={quantiles}
          expanded={[start.id, ...others]}
          selected={id}
          errorsOnly={errorsOnly}
          onPick={pick}
        />
      </Panel>
      <Panel title={nameFrom({}, selected)} actions={actions} flush>
        {own.length > 0 ? (
          <CallTable of={selected} calls={own} quantiles={quantiles} layer={layer} errorsOnly={errorsOnly} />
        ) : (
          <Empty title="No failing calls" />
        )}
      </Panel>
    </div>
  );
}

const SERVICE_COLUMNS: Column<Service>[] = [
  {
    title: 'Service',
    value: ({ name }) => name,
    render: ({ id, cluster, namespace, name }) => (
      <span title={id}>
        {name} <span className="muted small">{[namespace, cluster].filter(Boolean).join(' · ')}</span>
      </span>
    ),
  },
  ERRORS,
];

export default function ServiceMap() {
  const [wanted] = useParam('service');
  const [search, setSearch] = useParam('search');
  const [errors, setErrors] = useParam('errors');
  const scope = useScope();
  const found = useFetch(scope, (context) => loadServices(context, scope));
  const all = [...(found.data?.values() ?? [])];
  const missing = (
    <Panel>
      <NoSpans title="No calls between services" />
    </Panel>
  );
  return (
    <Page title="Service map" fill>
      <FailedProbes signal="traces" />
      <div className="toolbar">
        <SearchInput label="Find a service" value={search} onChange={setSearch} />
        <ScopeFilters more={all} />
        <Checkbox
          label="Errors only"
          value={Boolean(errors)}
          onChange={(on) => setErrors(on ? 'true' : '')}
        />
        <span className="grow" />
        <span className="muted small">
          Figures cover the time range. Click a service to add its neighbours.
        </span>
      </div>
      <Async of={found} isEmpty={({ size }) => size === 0} empty={missing}>
        {(services) => {
          // After a change of the filters, the same service is shown in the new place.
          const start =
            find(services, scope, wanted) ?? find(services, scope, wanted.replace(/^[^/]*\/[^/]*\//, ''));
          const rows = all.filter(
            (row) =>
              [row, ...row.callers.map(({ client }) => client)].some((end) => isWithin(scope, end)) &&
              (!errors || row.failures > 0) &&
              matchesWords(row.id, search),
          );
          return (
            <div className="with-sidebar fill">
              <Panel flush>
                <Table
                  label="Services"
                  rows={rows}
                  columns={SERVICE_COLUMNS}
                  maxHeight="fill"
                  isSelected={(row) => row === start}
                  onRowClick={({ id }) => startFrom(id)}
                />
              </Panel>
              {start ? (
                <Around services={services} start={start} errorsOnly={Boolean(errors)} />
              ) : (
                <Panel>
                  <NoSpans title={`No calls to or from ${wanted || 'these services'} in this time range`} />
                </Panel>
              )}
            </div>
          );
        }}
      </Async>
    </Page>
  );
}
