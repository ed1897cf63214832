// Members and shards, as `sextant status` shows them.

import { Notice } from '../../components/Async';
import { Badge } from '../../components/Badge';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';

interface Process {
  name: string;
  role: string;
  zone: string;
  address: string;
  addresses: Record<string, string | undefined>;
}

interface Ingester extends Process {
  node: number;
  state: string;
  reachable: boolean;
  holds: number;
  leads: number;
  status: { version: string; log_bytes: number } | null;
}

interface Shard {
  shard: number;
  leader: number | null;
  replicas: number[];
  /** The entries that each follower lacks. */
  lag: Record<string, number>;
}

export interface Report {
  cluster: string | null;
  replication: number;
  metadata_leader: number | null;
  members: Ingester[];
  processes: Process[];
  shards: Shard[];
  moving: string[];
  left: string[];
  problems: string[];
  format: { version: number; waiting_for: string[] } | null;
}

type Member = Process & Partial<Ingester>;

const stateOf = ({ reachable, state = 'present' }: Member): string =>
  reachable === false ? 'unreachable' : state;
const TONES = { unreachable: 'danger', active: 'ok', present: 'ok' } as const;

const MEMBER_COLUMNS: Column<Member>[] = [
  { title: 'Name', value: ({ name }) => name },
  { title: 'Role', width: 92, value: ({ role }) => role },
  {
    title: 'State',
    width: 110,
    value: stateOf,
    render: (member) => (
      <Badge tone={TONES[stateOf(member) as keyof typeof TONES] ?? 'warning'}>{stateOf(member)}</Badge>
    ),
  },
  { title: 'Zone', minWidth: 60, value: ({ zone }) => zone },
  {
    title: 'Address',
    mono: true,
    minWidth: 136,
    value: ({ address, addresses }) => address || addresses.http,
  },
  { title: 'Version', width: 72, value: ({ status }) => status?.version },
  { title: 'Shards', width: 70, unit: 'none', value: ({ holds }) => holds },
  { title: 'Leads', width: 64, unit: 'none', value: ({ leads }) => leads },
  { title: 'WAL', width: 86, unit: 'bytes', value: ({ status }) => status?.log_bytes },
];

function shardColumns(members: Ingester[]): Column<Shard>[] {
  const find = (node: number) => members.find((member) => member.node === node);
  const nameOf = (node: number): string => find(node)?.name ?? String(node);
  const replica = (node: number, lag: number | undefined) => {
    const isDown = !find(node)?.reachable;
    return (
      <Badge key={node} tone={isDown ? 'danger' : 'neutral'}>
        {[nameOf(node), isDown && 'unreachable', lag && `${lag} behind`].filter(Boolean).join(' · ')}
      </Badge>
    );
  };
  return [
    { title: 'Shard', width: 72, value: ({ shard }) => shard },
    {
      title: 'Leader',
      width: 190,
      value: ({ leader }) => (leader === null ? null : nameOf(leader)),
      render: ({ leader }) => (leader === null ? <Badge tone="danger">none</Badge> : nameOf(leader)),
    },
    {
      title: 'Replicas',
      render: ({ replicas, lag }) => (
        <span className="row">{replicas.map((node) => replica(node, lag[node]))}</span>
      ),
    },
    {
      title: 'Lag in entries',
      width: 120,
      unit: 'short',
      value: ({ leader, lag }) => (leader === null ? null : Math.max(0, ...Object.values(lag))),
    },
  ];
}

export function Cluster({ report }: { report: Report }) {
  const { cluster, members, format, problems, moving, left } = report;
  if (cluster === null) return <Notice tone="danger">No ingester of the cluster responds.</Notice>;
  const leader = members.find(({ node }) => node === report.metadata_leader);
  const facts = [
    `Metadata leader: ${leader?.name ?? 'none'}`,
    format && `Format version ${format.version}`,
    left.length > 0 && `Left: ${left.join(', ')}`,
  ];
  return (
    <>
      {problems.length > 0 && <Notice tone="danger">{problems.join('\n')}</Notice>}
      {moving.length > 0 && <Notice>{`Shards are moving:\n${moving.join('\n')}`}</Notice>}
      {format && format.waiting_for.length > 0 && (
        <Notice>The format upgrade waits for {format.waiting_for.join(', ')}.</Notice>
      )}
      <Panel title="Members" note={facts.filter(Boolean).join(' · ')} flush>
        <Table
          label="Members"
          rows={[
            ...members.toSorted((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true })),
            ...report.processes,
          ]}
          columns={MEMBER_COLUMNS}
        />
      </Panel>
      <Panel title="Shards" note={`Replication factor ${report.replication}`} flush>
        <Table label="Shards" rows={report.shards} columns={shardColumns(members)} sortParam="shards" />
      </Panel>
    </>
  );
}
