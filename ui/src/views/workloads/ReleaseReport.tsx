// The old and the new pods of a release, side by side.

import { requestJson, type Envelope } from '../../api/client';
import { useFetch } from '../../api/useFetch';
import { Async, Empty } from '../../components/Async';
import { Badge, Facts, type Tone } from '../../components/Badge';
import { LinkButton } from '../../components/Button';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { formatAge, formatClock, formatTime, formatValue } from '../../lib/format';
import { profileDiffLink, profileQuery } from '../../lib/related';
import { FieldDiffs } from '../changes/Diff';
import { periodOf } from '../objectives/budget';
import { ErrorItem, Warnings } from './Errors';
import { ratio } from './health';
import { groupId, type ErrorGroup, type Release } from './history';
import { workloadParams, type Resolved } from './subject';

type Figure = number | null | undefined;
type Sides<T> = Record<'old' | 'new', T>;

interface Requests {
  requests: number;
  failed: number;
  /** Those whose outcome is unknown. */
  unknown: number;
  p50: Figure;
  p95: Figure;
}

const TRENDS = {
  too_few_requests: ['neutral', 'Too few requests'],
  similar: ['neutral', 'No clear change'],
  lower: ['ok', 'Lower'],
  higher_in_new_pods: ['danger', 'Higher in new pods'],
  higher_in_both: ['warning', 'Higher in old pods too'],
  higher_than_before: ['warning', 'Higher than before'],
} satisfies Record<string, [Tone, string]>;

type Trend = keyof typeof TRENDS;
type Endpoint = { name: string | null; failures: Trend; latency: Trend } & Record<
  'before' | 'old' | 'new' | 'new_beside_old',
  Requests
>;

interface Report {
  release: Release;
  start: string;
  end: string;
  overlap: [string, string] | null;
  sampled: boolean;
  pods: Sides<string[]>;
  usage: Sides<Record<string, Figure> | null>;
  /** The first stands for all. */
  endpoints: Endpoint[];
  new_errors: ErrorGroup[];
  functions: (Sides<number> & { name: string })[];
}

type Row = Sides<Figure> & { name: string; unit: string };

const USAGE = [
  ['cpu_seconds_per_request', 'CPU per request', 's'],
  ['cpu_cores_per_pod', 'CPU per pod', 'cores'],
  ['peak_memory_bytes', 'Peak memory', 'bytes'],
  ['restarts', 'Restarts', 'short'],
] as const;

const failedShare = ({ failed, requests, unknown }: Requests): Figure => ratio(failed, requests - unknown);
const badge = (trend: Trend) => <Badge tone={TRENDS[trend][0]}>{TRENDS[trend][1]}</Badge>;

const requestRows = (old: Requests, young: Requests): Row[] => [
  { name: 'Requests', unit: 'short', old: old.requests, new: young.requests },
  { name: 'Failed', unit: 'percentunit', old: failedShare(old), new: failedShare(young) },
  { name: 'p50', unit: 's', old: old.p50, new: young.p50 },
  { name: 'p95', unit: 's', old: old.p95, new: young.p95 },
];

function SideBySide({ label, rows, what = 'Measure' }: { label: string; rows: Row[]; what?: string }) {
  const side = (title: string, key: 'old' | 'new'): Column<Row> => ({
    title,
    width: 92,
    unit: 'none',
    render: (row) => formatValue(row[key], row.unit),
  });
  const name: Column<Row> = { title: what, render: (row) => <span title={row.name}>{row.name}</span> };
  return (
    <Table label={label} rows={rows} columns={[name, side('Old pods', 'old'), side('New pods', 'new')]} />
  );
}

const change = (title: string, unit: string, figure: (of: Requests) => Figure): Column<Endpoint> => ({
  title,
  unit,
  width: 160,
  value: (row) => figure(row.new),
  render: (row) => `${formatValue(figure(row.before), unit)} → ${formatValue(figure(row.new), unit)}`,
});

const ENDPOINTS: Column<Endpoint>[] = [
  { title: 'Endpoint', minWidth: 170, value: ({ name }) => name },
  change('Errors', 'percentunit', failedShare),
  { title: 'Change in errors', width: 170, render: ({ failures }) => badge(failures) },
  change('p95', 's', ({ p95 }) => p95),
  { title: 'Change in latency', width: 170, render: ({ latency }) => badge(latency) },
  change('Requests', 'short', ({ requests }) => requests),
];

function Summary({ report }: { report: Report }) {
  const { endpoints, sampled, start, end, release } = report;
  const [all] = endpoints;
  const facts = {
    Compared: `${formatTime(Date.parse(start))} to ${formatClock(Date.parse(end))}${sampled ? ', estimated from sampled spans' : ''}`,
    Errors: all && badge(all.failures),
    Latency: all && badge(all.latency),
  };
  return (
    <Panel title="What changed">
      <div className="stack">
        <Facts facts={facts} />
        {[all?.failures, all?.latency].includes('higher_than_before') && (
          <p className="muted">
            Too few requests reached old pods at the time to tell whether the release is the reason. A
            dependency may be.
          </p>
        )}
        <FieldDiffs diff={release.changes} />
      </div>
    </Panel>
  );
}

function Details({ of, report }: { of: Resolved; report: Report }) {
  const { pods, usage, overlap, functions, new_errors: errors, release } = report;
  const [all, ...endpoints] = report.endpoints;
  const rows = [
    { name: 'Pods', unit: 'short', old: pods.old.length, new: pods.new.length },
    ...(all ? requestRows(all.before, all.new) : []),
    ...USAGE.map(([key, name, unit]) => ({ name, unit, old: usage.old?.[key], new: usage.new?.[key] })),
  ];
  const profile = profileQuery({
    cluster: of.cluster,
    namespace: of.namespace,
    pod: [...pods.old, ...pods.new],
  });
  return (
    <>
      <div className="columns-2">
        <Panel title="Before and after" flush>
          <SideBySide label="Before and after" rows={rows} />
        </Panel>
        <div className="stack">
          <Panel
            title="While both ran"
            note={overlap && `for ${formatAge(Date.parse(overlap[1]) - Date.parse(overlap[0]))}`}
            flush
          >
            {all && overlap ? (
              <SideBySide label="While both ran" rows={requestRows(all.old, all.new_beside_old)} />
            ) : (
              <Empty title="Old and new pods have no traced requests at the same time" />
            )}
          </Panel>
          {functions.length > 0 && (
            <Panel
              title="Functions that grew"
              note="share of CPU time"
              flush
              actions={
                <LinkButton
                  quiet
                  icon="profiles"
                  label="Compare flame graphs"
                  to={profileDiffLink(profile, Date.parse(release.time))}
                />
              }
            >
              <SideBySide
                label="Functions that grew"
                what="Function"
                rows={functions.map((one) => ({ ...one, unit: 'percentunit' }))}
              />
            </Panel>
          )}
        </div>
      </div>
      {endpoints.length > 0 && (
        <Panel title="By endpoint" flush>
          <Table label="By endpoint" rows={endpoints} columns={ENDPOINTS} sortParam="endpoints" />
        </Panel>
      )}
      <Panel title="New kinds of errors" note="absent the day before" flush>
        {errors.map((group) => (
          <ErrorItem key={groupId(group)} of={of} group={group} />
        ))}
        {errors.length === 0 && <Empty title="None found" />}
      </Panel>
    </>
  );
}

export function ReleaseReport({ of, time }: { of: Resolved; time: string }) {
  const found = useFetch([of, time], ({ signal, range }) => {
    // A comparison needs all pods.
    const params = {
      ...workloadParams(of.pod ? { ...of, pods: undefined } : of, periodOf(range)),
      release: time,
    };
    return requestJson<Envelope<Report>>('api/v1/releases', { params, signal });
  });
  return (
    <Async of={found}>
      {({ data, warnings }) => (
        <div className="stack">
          <Warnings warnings={warnings} />
          <Summary report={data} />
          <Details of={of} report={data} />
        </div>
      )}
    </Async>
  );
}
