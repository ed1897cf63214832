import { logql, promql } from '../api/query';
import { useFetch } from '../api/useFetch';
import { Async, Empty } from '../components/Async';
import { LinkButton } from '../components/Button';
import { Panel } from '../components/Panel';
import { explore } from '../lib/links';
import type { Labels } from '../lib/quote';
import { TimeChart, type TimeChartProps } from './TimeChart';

export interface ChartQuery {
  query: string;
  /** The legend entry. The default joins the label values. */
  name?: string | ((labels: Labels) => string);
  color?: string;
  dashed?: boolean;
}

interface Props extends Omit<TimeChartProps, 'series' | 'label' | 'height'> {
  title: string;
  queries: ChartQuery[];
  language?: 'promql' | 'logql';
  height?: number;
}

/** A panel that runs range queries and charts them, with a link to the first in Explore. */
export function QueryChart({ title, queries, language = 'promql', height = 160, ...chart }: Props) {
  const fetched = useFetch([language, queries, chart.range], async (context) => {
    const results = queries.map(async ({ query, name, color, dashed }) => {
      const nameOf = (labels: Labels): string =>
        typeof name === 'function' ? name(labels) : (name ?? (Object.values(labels).join(' ') || title));
      const api = language === 'promql' ? promql : logql;
      const series = await api.range({ ...context, range: chart.range ?? context.range }, query, {
        name: nameOf,
      });
      return series.map((one) => ({ ...one, color, dashed }));
    });
    return (await Promise.all(results)).flat();
  });
  const target = explore(language, queries[0]?.query ?? '', chart.range);
  return (
    <Panel title={title} actions={<LinkButton to={target} icon="explore" label={`Explore ${title}`} quiet />}>
      <Async
        of={fetched}
        minHeight={height + (chart.legend === false ? 0 : 24)}
        empty={<Empty title="No data" />}
      >
        {(series) => <TimeChart {...chart} series={series} label={title} height={height} />}
      </Async>
    </Panel>
  );
}
