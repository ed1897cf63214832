// What each namespace sent in the time range, from the usage series.

import { promql, type Sample } from '../../api/query';
import { useFetch } from '../../api/useFetch';
import { QueryChart } from '../../chart/QueryChart';
import { Async, NoData } from '../../components/Async';
import { Select } from '../../components/Form';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { selector, type Labels } from '../../lib/quote';
import { useRange } from '../../lib/range';
import { setParams, useParam } from '../../lib/router';
import { durationText, elapsed, MINUTE, stepOf } from '../../lib/time';
import { placeTitle, usePlace } from './place';

/** The counters get one sample a minute. */
const WINDOW_MIN = 5 * MINUTE;
const COUNTERS = ['bytes', 'rows', 'rejected_rows', 'dropped_rows'];

interface Sender {
  labels: Labels;
  /** The `COUNTERS`, and then the active series. */
  values: (number | undefined)[];
}

function amount(title: string, index: number, rest: Partial<Column<Sender>> = {}): Column<Sender> {
  return { title, unit: 'short', width: 110, optional: true, value: ({ values }) => values[index], ...rest };
}

const COLUMNS: Column<Sender>[] = [
  { title: 'Namespace', minWidth: 110, value: ({ labels }) => placeTitle(labels) },
  { title: 'Signal', width: 90, value: ({ labels }) => labels.signal },
  amount('Bytes', 0, { unit: 'bytes', width: 85, optional: false }),
  amount('Rows', 1),
  amount('Series or streams', 4, { width: 150 }),
  amount('Rejected', 2),
  amount('Dropped', 3),
];

function join(results: Sample[][]): Sender[] {
  const senders = new Map<string, Sender>();
  results.forEach((samples, index) => {
    for (const { labels, value } of samples) {
      const sender = senders.get(selector(labels)) ?? { labels, values: [] };
      sender.values[index] = Math.round(value);
      senders.set(selector(labels), sender);
    }
  });
  return [...senders.values()];
}

export function Senders() {
  const [signal] = useParam('signal');
  const filter = { ...usePlace(), signal: signal || undefined };
  const window = durationText(Math.max(stepOf(useRange()), WINDOW_MIN));
  const senders = useFetch('senders', async (context) => {
    const { from, to } = elapsed(context.range);
    const queries = [
      ...COUNTERS.map(
        (name) => `increase(sextant_usage_${name}_total[${durationText(Math.max(to - from, MINUTE))}])`,
      ),
      'sextant_usage_active_series',
    ];
    return join(
      await Promise.all(
        queries.map((query) => promql.instant(context, `sum by (cluster, namespace, signal) (${query})`)),
      ),
    );
  });
  const isShown = ({ labels }: Sender): boolean =>
    Object.entries(filter).every(([name, value]) => !value || labels[name] === value);
  const rate = (name: string, by: string): string =>
    `topk(10, sum by (${by}) (rate(sextant_usage_${name}_total${selector(filter)}[${window}])))`;
  return (
    <>
      <div className="toolbar">
        {Object.entries(filter).map(([name, value]) => (
          <Select
            key={name}
            label={`Filter by ${name}`}
            all={`All ${name}s`}
            value={value ?? ''}
            options={(senders.data ?? []).map(({ labels }) => labels[name] ?? '').sort()}
            onChange={(next) => setParams({ [name]: next || undefined })}
          />
        ))}
      </div>
      <Panel title="Who sends what" flush>
        <Async
          of={senders}
          isEmpty={(rows) => !rows.some(isShown)}
          empty={
            <NoData title="No volume was counted in this range">
              Counting starts a minute after the first row with a cluster or a namespace.
            </NoData>
          }
        >
          {(rows) => (
            <Table
              label="Senders"
              rows={rows.filter(isShown)}
              columns={COLUMNS}
              defaultSort="-Bytes"
              maxHeight={320}
              onRowClick={({ labels: { cluster, namespace } }) => setParams({ cluster, namespace })}
            />
          )}
        </Async>
      </Panel>
      <div className="columns-2">
        <QueryChart
          title="Received bytes, before compression"
          unit="binBps"
          queries={[{ query: rate('bytes', 'namespace, signal') }]}
        />
        <QueryChart
          title="Rejected rows"
          unit="cps"
          queries={[{ query: rate('rejected_rows', 'namespace, reason') }]}
        />
      </div>
    </>
  );
}
