import { useMemo } from 'react';
import type { RawSeries } from '../../api/query';
import { Heatmap } from '../../chart/Heatmap';
import { toHeatmap } from '../../chart/histogram';
import { Empty } from '../../components/Async';
import { Link } from '../../components/Link';
import { Panel } from '../../components/Panel';
import { links } from '../../lib/links';
import { firstSelector } from './edit';
import { Options } from './Options';

interface Props {
  query: string;
  result: RawSeries[];
  times: number[];
  unit: string;
}

export function HeatmapTab({ query, result, times, unit }: Props) {
  const data = useMemo(() => toHeatmap(result, times), [result, times]);
  const selector = firstSelector(query) ?? '';
  const suggestion = /_bucket\b|histogram_/.test(query) && `sum by (le) (rate(${selector}[5m]))`;
  return (
    <Panel>
      {data ? (
        <>
          <Options />
          <Heatmap data={data} unit={unit} height={420} />
        </>
      ) : (
        <Empty title="The result has no buckets">
          <p>A heatmap needs native histograms, or series with the label le.</p>
          {suggestion && (
            <Link className="mono" to={links.metrics({ query: suggestion, tab: 'heatmap' })}>
              {suggestion}
            </Link>
          )}
        </Empty>
      )}
    </Panel>
  );
}
