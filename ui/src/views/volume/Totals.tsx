// What the blocks take now and at the end of the retention, by signal and by team.

import { requestJson, type Envelope } from '../../api/client';
import { promql, type Sample } from '../../api/query';
import { useFetch } from '../../api/useFetch';
import { Async, NoData } from '../../components/Async';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { formatAge, formatValue } from '../../lib/format';
import { selector } from '../../lib/quote';
import { useParam } from '../../lib/router';
import { DAY, durationText, elapsed, MINUTE } from '../../lib/time';
import { useUnscoped } from '../status/load';

interface Signal {
  signal: string;
  storedBytes: number;
  storedBytesPerDay: number | null;
  retentionMs: number | null;
}

interface Team {
  name: string;
  received: number;
  share: number;
  /** Its shares of each signal's blocks. */
  stored?: number;
  projected?: number;
}

const sum = (values: number[]): number => values.reduce((a, b) => a + b, 0);

/** Unknown if any part is. */
function total(values: (number | undefined)[]): number | undefined {
  return values.includes(undefined) ? undefined : sum(values.map((value) => value ?? 0));
}

function projected({ storedBytesPerDay, retentionMs }: Signal): number | undefined {
  return storedBytesPerDay === null || retentionMs === null
    ? undefined
    : (storedBytesPerDay * retentionMs) / DAY;
}

/** Signals with too few blocks for a rate count as they are, so that a rare one does not hide the total. */
function projectedTotal(signals: Signal[], share: (signal: Signal) => number): number | undefined {
  if (!signals.some((signal) => projected(signal) !== undefined)) return undefined;
  const each = (signal: Signal) =>
    signal.storedBytesPerDay === null ? signal.storedBytes : projected(signal);
  return total(
    signals.filter(share).map((signal) => {
      const bytes = each(signal);
      return bytes === undefined ? undefined : bytes * share(signal);
    }),
  );
}

function teamsOf(received: Sample[], owners: Sample[], signals: Signal[] | undefined): Team[] {
  const place = ({ labels: { cluster, namespace } }: Sample) => selector({ cluster, namespace });
  const teams = new Map(owners.map((owner) => [place(owner), owner.labels.team]));
  const nameOf = (sample: Sample) =>
    teams.get(place(sample)) ?? (sample.labels.namespace ? 'No team' : 'No namespace');
  const bytes = (samples: Sample[], signal?: string) =>
    sum(samples.filter(({ labels }) => !signal || labels.signal === signal).map(({ value }) => value));
  return [...Map.groupBy(received, nameOf)].map(([name, own]) => {
    const share = ({ signal }: Signal) => bytes(own, signal) / (bytes(received, signal) || 1);
    return {
      name,
      received: bytes(own),
      share: bytes(own) / (bytes(received) || 1),
      stored: signals && sum(signals.map((signal) => signal.storedBytes * share(signal))),
      projected: signals && projectedTotal(signals, share),
    };
  });
}

function bytesColumn<Row>(
  title: string,
  value: (row: Row) => number | undefined,
  optional = false,
): Column<Row> {
  return { title, unit: 'bytes', width: title.length > 10 ? 150 : 90, value, optional };
}

const SIGNAL_COLUMNS: Column<Signal>[] = [
  { title: 'Signal', minWidth: 80, value: ({ signal }) => signal },
  bytesColumn('Stored', ({ storedBytes }) => storedBytes),
  bytesColumn('Per day', ({ storedBytesPerDay }) => storedBytesPerDay ?? undefined, true),
  {
    title: 'Retention',
    width: 90,
    optional: true,
    value: ({ retentionMs }) => retentionMs ?? Infinity,
    render: ({ retentionMs }) => (retentionMs === null ? 'for ever' : formatAge(retentionMs)),
  },
  bytesColumn('At full retention', projected),
];

const TEAM_COLUMNS: Column<Team>[] = [
  { title: 'Team', minWidth: 110, value: ({ name }) => name },
  bytesColumn('Received', ({ received }) => received),
  { title: 'Share', unit: 'percentunit', width: 70, optional: true, value: ({ share }) => share },
];

const ESTIMATES: Column<Team>[] = [
  bytesColumn('Stored', ({ stored }) => stored),
  bytesColumn('At full retention', (team) => team.projected, true),
];

function storedNote(signals: Signal[]): string {
  const now = `${formatValue(sum(signals.map(({ storedBytes }) => storedBytes)), 'bytes')} now`;
  const later = projectedTotal(signals, () => 1);
  if (later !== undefined) return `${now}, and about ${formatValue(later, 'bytes')} at full retention`;
  const rates = signals.flatMap(({ storedBytesPerDay }) => storedBytesPerDay ?? []);
  return rates.length ? `${now}, and ${formatValue(sum(rates), 'bytes')} more each day` : now;
}

export function Totals() {
  const [tenant] = useParam('tenant');
  const usage = useUnscoped('usage', (signal) =>
    requestJson<Envelope<{ tenant: string; signals: Signal[] }[]>>('api/v1/usage', { signal }),
  );
  const tenants = usage.data?.data ?? [];
  const signals = (
    tenants.find((own) => own.tenant === (tenant || 'anonymous')) ??
    (tenants.length === 1 && !tenant ? tenants[0] : undefined)
  )?.signals;
  const sent = useFetch('teams', (context) => {
    const { from, to } = elapsed(context.range);
    const range = durationText(Math.max(to - from, MINUTE));
    return Promise.all([
      promql.instant(
        context,
        `sum by (cluster, namespace, signal) (increase(sextant_usage_bytes_total[${range}]))`,
      ),
      promql.instant(
        context,
        `sextant:namespace_team:info or on (cluster, namespace) last_over_time(sextant:namespace_team:info[${range}])`,
      ),
    ]);
  });
  const received = sum(sent.data?.[0].map(({ value }) => value) ?? []);
  return (
    <div className={signals ? 'columns-2' : undefined}>
      {signals && (
        <Panel title="Storage" note={storedNote(signals)} flush>
          <Table
            label="Signals"
            rows={signals}
            columns={SIGNAL_COLUMNS}
            sortParam="signals"
            defaultSort="-Stored"
            maxHeight={320}
          />
        </Panel>
      )}
      <Panel
        title="Teams"
        note={received > 0 && `${formatValue(received, 'bytes')} received before compression`}
        flush
      >
        <Async
          of={sent}
          isEmpty={([rows]) => !rows.length}
          empty={<NoData title="No volume was counted in this range" />}
        >
          {([rows, owners]) => (
            <Table
              label="Teams"
              rows={teamsOf(rows, owners, signals)}
              columns={signals ? [...TEAM_COLUMNS, ...ESTIMATES] : TEAM_COLUMNS}
              sortParam="teams"
              defaultSort="-Received"
              maxHeight={320}
            />
          )}
        </Async>
      </Panel>
    </div>
  );
}
