// The result of a rule's expression: a chart with its threshold, or the rows of SQL.

import { logql, promql } from '../../api/query';
import { useFetch, type FetchContext } from '../../api/useFetch';
import { TimeChart } from '../../chart/TimeChart';
import type { Marker, Series } from '../../chart/types';
import { Async, Empty } from '../../components/Async';
import type { QueryLanguage } from '../../lib/links';
import type { Labels } from '../../lib/quote';
import { ResultTable } from '../sql/ResultTable';
import { run } from '../sql/run';
import { loadChart } from '../traces/metrics';
import { splitThreshold } from './threshold';

const SERIES_MAX = 200;

interface Props {
  query: string;
  language: QueryLanguage;
  /** An alert's labels. The chart has only its series, if they can be told. */
  labels?: Labels;
  markers?: Marker[];
}

async function loadSeries(context: FetchContext, { query, language, labels = {} }: Props): Promise<Series[]> {
  // With its threshold, the query would hide how the value got there.
  const { query: measured, operator, threshold } = splitThreshold(query, language, true);
  const name = ({ __name__: metric, ...rest }: Labels): string =>
    [...new Set(Object.values(rest))].join(' ') || metric || 'Value';
  const all =
    language === 'traceql'
      ? (await loadChart(context, measured)).series
      : await (language === 'logql' ? logql : promql).range(context, measured, { name });
  const own = all.filter((series) =>
    Object.entries(series.labels ?? {}).every(([label, value]) => (labels[label] ?? value) === value),
  );
  const shown = (own.length > 0 ? own : all).slice(0, SERIES_MAX);
  const times = shown[0]?.times;
  if (!times || !threshold) return shown;
  const values = times.map(() => Number(threshold));
  return [
    ...shown,
    { name: `Threshold ${operator} ${threshold}`, times, values, dashed: true, color: 'var(--danger)' },
  ];
}

function Chart(props: Props) {
  const fetched = useFetch([props.query, props.language, props.labels], (context) =>
    loadSeries(context, props),
  );
  return (
    <Async
      of={fetched}
      minHeight={204}
      empty={<Empty title="The expression returns nothing in this time range" />}
    >
      {(series) => <TimeChart label="Expression" series={series} markers={props.markers} />}
    </Async>
  );
}

function Rows({ query }: Props) {
  const fetched = useFetch(query, (context) => run(context, query), { timeless: true });
  return (
    <div className="alerts-rows">
      <Async of={fetched} isEmpty={({ rows }) => rows.length === 0} empty={<Empty title="No rows now" />}>
        {(result) => <ResultTable result={result} />}
      </Async>
    </div>
  );
}

export function Expression(props: Props) {
  return props.language === 'sql' ? <Rows {...props} /> : <Chart {...props} />;
}
