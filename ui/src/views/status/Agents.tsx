// The agents of all clusters, from the metrics that they write about themselves.

import { Async, Empty, NoData } from '../../components/Async';
import { Ago, Badge } from '../../components/Badge';
import { SearchInput, Select } from '../../components/Form';
import { Link } from '../../components/Link';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { formatCount } from '../../lib/format';
import { links } from '../../lib/links';
import { selector, type Labels } from '../../lib/quote';
import { root, useParam } from '../../lib/router';
import { MINUTE } from '../../lib/time';
import { hasStatus, NO_QUERIER, ownSeries, queryNow, usePresent } from './load';

const BY = 'cluster, instance, mode';
const OWN = ownSeries();
const SEEN = `timestamp(sextant_agent_build_info${OWN})`;
const QUERIES = {
  leader: `max by (${BY}) (sextant_agent_leader${OWN})`,
  targets: `max by (${BY}) (sextant_agent_targets${OWN})`,
  memory: `max by (${BY}) (process_resident_memory_bytes${OWN})`,
  buffer: `sum by (${BY}) (sextant_agent_buffer_bytes${OWN})`,
  failing: `max by (${BY}) (sextant_agent_buffer_failing${OWN})`,
  probes: `max by (${BY}) (sextant_agent_ebpf_failed${OWN})`,
  dropped: `sum by (${BY}) (increase(sextant_agent_buffer_dropped_requests_total${OWN}[15m]))`,
};
const SILENT_AFTER = 3 * MINUTE;

type Agent = { labels: Labels; seen: number } & Partial<Record<keyof typeof QUERIES, number>>;

async function loadAgents(signal: AbortSignal): Promise<Agent[]> {
  const key = ({ cluster, instance, mode }: Labels): string => JSON.stringify([cluster, instance, mode]);
  const [seen = [], ...results] = await Promise.all(
    [`max by (${BY}, version) (${SEEN} or max_over_time(${SEEN}[6h:4m]))`, ...Object.values(QUERIES)].map(
      (query) => queryNow(signal, query),
    ),
  );
  // After an upgrade, the newest version replaces the others.
  seen.sort((a, b) => a.value - b.value);
  const agents = new Map<string, Agent>(
    seen.map(({ labels, value }) => [key(labels), { labels, seen: value * 1000 }]),
  );
  for (const [index, name] of Object.keys(QUERIES).entries()) {
    for (const { labels, value } of results[index] ?? [])
      Object.assign(agents.get(key(labels)) ?? {}, { [name]: value });
  }
  const order = (agent: Agent): string => `${Number(!troubleOf(agent))}${key(agent.labels)}`;
  return [...agents.values()].sort((a, b) => order(a).localeCompare(order(b)));
}

function troubleOf({ seen, dropped, failing, probes }: Agent): string | undefined {
  if (Date.now() - seen > SILENT_AFTER) return 'silent';
  return dropped ? 'losing data' : failing ? 'retrying' : probes ? 'eBPF failed' : undefined;
}

const COLUMNS: Column<Agent>[] = [
  {
    title: 'Agent',
    minWidth: 150,
    value: ({ labels }) => labels.instance,
    render: ({ labels: { cluster, instance, mode } }) => (
      <Link
        to={links.metrics({
          query: selector({ job: 'sextant-agent', cluster, instance, mode }),
          tab: 'table',
        })}
      >
        {instance}
      </Link>
    ),
  },
  { title: 'Cluster', width: 120, value: ({ labels }) => labels.cluster },
  {
    title: 'State',
    width: 104,
    value: (agent) => troubleOf(agent) ?? 'ok',
    render: (agent) => <Badge tone={troubleOf(agent) ? 'danger' : 'ok'}>{troubleOf(agent) ?? 'ok'}</Badge>,
  },
  {
    title: 'Mode',
    width: 84,
    value: ({ labels: { mode }, leader }) => (mode === 'cluster' && leader === 0 ? 'standby' : mode),
  },
  { title: 'Version', width: 76, value: ({ labels }) => labels.version },
  { title: 'Last seen', width: 96, value: ({ seen }) => seen, render: ({ seen }) => <Ago time={seen} /> },
  { title: 'Targets', width: 74, unit: 'short', value: ({ targets }) => targets },
  { title: 'Buffer', width: 84, unit: 'bytes', value: ({ buffer }) => buffer },
  { title: 'Memory', width: 84, unit: 'bytes', value: ({ memory }) => memory },
];

const NO_AGENTS = (
  <NoData
    title="No agent has reported in the last 6 hours"
    config={`sextant-agent --agent.url ${root.href.replace(/\/$/, '')}`}
  >
    Run one on each host, or install the Helm chart in each cluster.
  </NoData>
);

export function Agents() {
  const [search, setSearch] = useParam('search');
  const [cluster, setCluster] = useParam('cluster');
  const fetched = usePresent('agents', loadAgents);
  if (hasStatus(fetched.error, 404)) return <Panel>{NO_QUERIER}</Panel>;
  const agents = fetched.data ?? [];
  const clusters = [...new Set(agents.flatMap(({ labels }) => labels.cluster ?? []))].sort();
  const shown = agents.filter(
    ({ labels }) =>
      (!cluster || labels.cluster === cluster) &&
      Object.values(labels).join('\n').toLowerCase().includes(search.toLowerCase()),
  );
  const note = `${formatCount(shown.length)} in all, ${shown.filter(troubleOf).length} with a problem`;
  return (
    <>
      <div className="toolbar">
        <SearchInput label="Search agents" value={search} onChange={setSearch} />
        <Select label="Cluster" all="All clusters" options={clusters} value={cluster} onChange={setCluster} />
      </div>
      <Panel title="Agents" note={shown.length > 0 && note} flush fill>
        <Async
          of={fetched}
          isEmpty={() => shown.length === 0}
          empty={agents.length > 0 ? <Empty title="No agent matches" /> : NO_AGENTS}
        >
          {() => <Table label="Agents" rows={shown} columns={COLUMNS} maxHeight="fill" />}
        </Async>
      </Panel>
    </>
  );
}
