import { useMemo } from 'react';
import { requestData } from '../../api/client';
import { useChangeMarkers } from '../../api/markers';
import { parseSample, toSeries, type RawSeries } from '../../api/query';
import { useFetch, type FetchContext } from '../../api/useFetch';
import { TimeChart } from '../../chart/TimeChart';
import type { Exemplar, Series } from '../../chart/types';
import { Notice } from '../../components/Async';
import { Checkbox } from '../../components/Form';
import { Panel } from '../../components/Panel';
import { Table, type Column } from '../../components/Table';
import { Tabs } from '../../components/Tabs';
import { formatCount, formatValue } from '../../lib/format';
import { links } from '../../lib/links';
import { seriesName, type Labels } from '../../lib/quote';
import { useChoice, useParam } from '../../lib/router';
import { seriesColor } from '../../lib/theme';
import { rfc3339 } from '../../lib/time';
import { keepFairly } from '../../lib/turns';
import { CommonLabels, layOut, ownLabels, seriesColumn } from './labels';
import { Options } from './Options';

const SERIES_MAX = 1000;
const EXEMPLARS_MAX = 60;

type Row = Series & Record<'Min' | 'Mean' | 'Max' | 'Last', number | undefined>;

function summarize(series: Series, index: number): Row {
  let [count, sum, least, most] = [0, 0, Infinity, -Infinity];
  for (const value of series.values) {
    if (value === null || Number.isNaN(value)) continue;
    count++;
    sum += value;
    least = Math.min(least, value);
    most = Math.max(most, value);
  }
  const known = (value: number): number | undefined => (count > 0 ? value : undefined);
  const Last = series.values.findLast((value) => value !== null);
  return {
    ...series,
    color: seriesColor(index),
    Min: known(least),
    Mean: known(sum / count),
    Max: known(most),
    Last,
  };
}

/** The largest exemplar of each slice of the range, since slow requests are the ones that people look for. */
async function loadExemplars(
  { signal, range }: FetchContext,
  query: string,
  unit: string,
): Promise<Exemplar[]> {
  const found = await requestData<{ exemplars: { labels: Labels; value: string; timestamp: number }[] }[]>(
    'api/v1/query_exemplars',
    { form: { query, start: rfc3339(range.from), end: rfc3339(range.to) }, signal },
  );
  const slices = new Map<number, Exemplar>();
  for (const { labels, value: text, timestamp } of found.flatMap(({ exemplars }) => exemplars)) {
    const [time, value] = [timestamp * 1000, parseSample(text)];
    const slice = Math.floor(((time - range.from) / (range.to - range.from)) * EXEMPLARS_MAX);
    if (!Number.isFinite(value) || value <= (slices.get(slice)?.value ?? -Infinity)) continue;
    const trace = Object.entries(labels).find(([name]) => /^trace[_.]?id$/i.test(name))?.[1];
    const label = `${trace ? `Trace ${trace}` : 'Exemplar'}: ${formatValue(value, unit)}`;
    slices.set(slice, {
      time,
      value,
      label,
      to: trace ? links.traces({ trace, span: labels.span_id }) : undefined,
    });
  }
  return [...slices.values()];
}

interface Props {
  query: string;
  result: RawSeries[];
  times: number[];
  unit: string;
}

export function ChartTab({ query, result, times, unit }: Props) {
  const [style, setStyle] = useChoice('style', ['lines', 'stacked', 'bars']);
  const [showExemplars, setShowExemplars] = useChoice('exemplars', ['on', 'off']);
  const [alone, setAlone] = useParam('series');
  const layout = useMemo(() => layOut(result), [result]);
  const rows = useMemo(
    () => toSeries(result, times, (labels) => seriesName(ownLabels(layout, labels))).map(summarize),
    [result, times, layout],
  );
  const shown = useMemo(() => {
    const chosen = rows.filter(({ name }) => name === alone);
    return chosen.length > 0 ? chosen : keepFairly(rows, SERIES_MAX, ({ labels }) => labels);
  }, [rows, alone]);
  const exemplars = useFetch(showExemplars === 'on' ? [query, unit] : null, (context) =>
    loadExemplars(context, query, unit),
  );
  // Changes are marked if the query is about one namespace.
  const namespaces = new Set(
    Array.from(query.matchAll(/\bnamespace\s*=\s*"([a-z0-9-]+)"/g), ([, name]) => name),
  );
  const markers = useChangeMarkers(namespaces.size === 1 ? { namespace: [...namespaces][0] } : null);

  const columns = useMemo(
    (): Column<Row>[] => [
      { title: '', width: 32, render: ({ color }) => <i className="swatch" style={{ background: color }} /> },
      seriesColumn(layout),
      ...(['Min', 'Mean', 'Max', 'Last'] as const).map((title) => ({
        title,
        unit,
        width: 96,
        value: (row: Row) => row[title],
      })),
    ],
    [layout, unit],
  );
  return (
    <>
      {rows.length > SERIES_MAX && (
        <Notice tone="warning">
          The chart shows {formatCount(SERIES_MAX)} of {formatCount(rows.length)} series, the first of each
          cluster and namespace. Aggregate them, or use topk.
        </Notice>
      )}
      {result.some(({ histograms }) => histograms) && (
        <Notice>Native histograms are charted by their count. The heatmap shows their buckets.</Notice>
      )}
      <Panel>
        <Options>
          <Tabs
            compact
            label="Style"
            tabs={{ lines: 'Lines', stacked: 'Stacked', bars: 'Bars' }}
            value={style}
            onChange={setStyle}
          />
          <Checkbox
            label="Exemplars"
            value={showExemplars === 'on'}
            onChange={(on) => setShowExemplars(on ? 'on' : 'off')}
          />
        </Options>
        <TimeChart
          series={shown}
          unit={unit}
          height={300}
          legend={false}
          stack={style !== 'lines'}
          draw={style === 'bars' ? 'bars' : 'lines'}
          exemplars={exemplars.data}
          markers={markers}
        />
      </Panel>
      <Panel
        title={formatCount(rows.length, 'series', 'series')}
        note="Click a label to filter by it, or a row to show it alone"
        flush
      >
        <CommonLabels layout={layout} />
        <Table
          label="Series"
          rows={rows}
          columns={columns}
          maxHeight={400}
          onRowClick={({ name }) => setAlone(name === alone ? '' : name)}
          isSelected={({ name }) => name === alone}
        />
      </Panel>
    </>
  );
}
