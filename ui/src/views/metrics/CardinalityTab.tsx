import { requestJson } from '../../api/client';
import { useFetch } from '../../api/useFetch';
import { Async, Empty } from '../../components/Async';
import { Meter } from '../../components/Badge';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { formatCount } from '../../lib/format';
import { useParam } from '../../lib/router';
import { NoMetrics } from './Browser';
import { firstSelector } from './edit';
import { filterBy } from './labels';

/** The most that the API returns. */
const LIMIT = 500;

interface Count {
  name: string;
  count: number;
}

function columns(names: string, counts: string, total: number): Column<Count>[] {
  return [
    { title: names, value: ({ name }) => name },
    {
      title: counts,
      unit: 'none',
      width: 90,
      value: ({ count }) => count,
      render: ({ count }) => formatCount(count),
    },
    {
      title: 'Share',
      width: 110,
      render: ({ count }) => <Meter label="Share" tone="info" value={count / total} />,
    },
  ];
}

/** Which labels have many values, and which values have many series, for the query's first selector. */
export function CardinalityTab({ query }: { query: string }) {
  const selector = firstSelector(query);
  const [chosen, setChosen] = useParam('label');
  const labels = useFetch(
    [selector],
    async ({ signal }) => {
      const { cardinality, label_values_count_total: total } = await requestJson<{
        cardinality: { label_name: string; label_values_count: number }[];
        label_values_count_total: number;
      }>('api/v1/cardinality/label_names', { form: { selector, limit: LIMIT }, signal });
      return {
        total,
        rows: cardinality.map((row) => ({ name: row.label_name, count: row.label_values_count })),
      };
    },
    { timeless: true },
  );
  const label = chosen || (selector ? labels.data?.rows[0]?.name : '__name__');
  const values = useFetch(
    label ? [selector, label] : null,
    async ({ signal }) => {
      const { labels } = await requestJson<{
        labels: { series_count: number; cardinality: { label_value: string; series_count: number }[] }[];
      }>('api/v1/cardinality/label_values', {
        form: { selector, 'label_names[]': label, limit: LIMIT },
        signal,
      });
      const rows =
        labels[0]?.cardinality.map((row) => ({ name: row.label_value, count: row.series_count })) ?? [];
      return { total: labels[0]?.series_count ?? 0, rows };
    },
    { timeless: true },
  );
  const isEmpty = ({ rows }: { rows: Count[] }): boolean => rows.length === 0;
  const none = <Empty title="No recent series match" />;
  return (
    <Async of={labels} isEmpty={isEmpty} empty={<Panel>{selector ? none : <NoMetrics />}</Panel>}>
      {({ rows, total }) => (
        <div className="columns-2 fill metrics-cardinality">
          <Panel title="Labels" note={`of the recent series${selector ? ` of ${selector}` : ''}`} flush>
            <Table
              label="Labels"
              maxHeight="fill"
              rows={rows}
              columns={columns('Label', 'Values', total)}
              onRowClick={({ name }) => setChosen(name)}
              isSelected={({ name }) => name === label}
            />
          </Panel>
          <Panel
            title={label === '__name__' ? 'Metrics' : `Values of ${label}`}
            note={values.data && formatCount(values.data.total, 'series', 'series')}
            flush
          >
            <Async of={values} isEmpty={isEmpty} empty={none}>
              {({ rows, total }) => (
                <Table
                  label="Values"
                  maxHeight="fill"
                  sortParam="valueSort"
                  rows={rows}
                  columns={columns(label === '__name__' ? 'Metric' : 'Value', 'Series', total)}
                  onRowClick={({ name }) => filterBy(label ?? '', name)}
                />
              )}
            </Async>
          </Panel>
        </div>
      )}
    </Async>
  );
}
