// Members and Raft groups, as `sextant status` shows them.

import { Notice } from '../../components/Async';
import { Badge } from '../../components/Badge';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { Findings, type Group, type Redundancy } from './Redundancy';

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
  /** The entries that each follower lacks. */
  lag: Record<string, number>;
}

export interface Report {
  cluster: string | null;
  replication: number;
  members: Ingester[];
  processes: Process[];
  shards: Shard[];
  moving: string[];
  left: string[];
  problems: string[];
  format: { version: number; waiting_for: string[] } | null;
  redundancy?: Redundancy | null;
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

function groupColumns({ members, shards }: Report): Column<Group>[] {
  const lags = new Map(shards.map(({ shard, lag }) => [`shard ${shard}`, lag]));
  const voter = (group: Group, name: string) => {
    const member = members.find((member) => member.name === name);
    const [isDown, lag] = [group.down.includes(name), member && lags.get(group.name)?.[member.node]];
    return (
      <Badge key={name} tone={isDown ? 'danger' : 'neutral'}>
        {[name, isDown && (member?.reachable ? 'down' : 'unreachable'), lag && `${lag} behind`]
          .filter(Boolean)
          .join(' · ')}
      </Badge>
    );
  };
  const working = ({ voters, down }: Group): number => voters.length - down.length;
  return [
    { title: 'Group', width: 100, value: ({ name }) => name },
    {
      title: 'Leader',
      width: 190,
      value: ({ leader }) => leader,
      render: ({ leader, has_majority }) =>
        leader ?? <Badge tone="danger">{has_majority ? 'none' : 'no majority'}</Badge>,
    },
    {
      title: 'Working',
      width: 84,
      value: working,
      render: (group) => `${working(group)} of ${group.target}`,
    },
    {
      title: 'Voters',
      render: (group) => {
        // Those that are down come first, in case the cell is too narrow for all.
        const names = new Set([...group.down, ...group.voters]);
        return (
          <span className="row" title={group.voters.join(', ')}>
            {[...names].map((name) => voter(group, name))}
          </span>
        );
      },
    },
    {
      title: 'Lag in entries',
      width: 120,
      unit: 'short',
      value: ({ name, leader }) => {
        const lag = lags.get(name);
        return lag && leader !== null ? Math.max(0, ...Object.values(lag)) : null;
      },
    },
  ];
}

export function Cluster({ report }: { report: Report }) {
  const { cluster, members, format, problems, moving, left, redundancy } = report;
  if (cluster === null) return <Notice tone="danger">No ingester of the cluster responds.</Notice>;
  const facts = [format && `Format version ${format.version}`, left.length > 0 && `Left: ${left.join(', ')}`];
  return (
    <>
      {redundancy && <Findings of={redundancy} />}
      {problems.length > 0 && <Notice tone="danger">{problems.join('\n')}</Notice>}
      {moving.length > 0 && <Notice>{`Replicas are moving:\n${moving.join('\n')}`}</Notice>}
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
      {redundancy && (
        <Panel title="Raft groups" note={`Replication factor ${report.replication}`} flush>
          <Table
            label="Raft groups"
            rows={redundancy.groups}
            columns={groupColumns(report)}
            sortParam="groups"
          />
        </Panel>
      )}
    </>
  );
}
