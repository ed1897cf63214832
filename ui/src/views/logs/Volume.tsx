import { logql } from '../../api/query';
import { useFetch } from '../../api/useFetch';
import { TimeChart } from '../../chart/TimeChart';
import { Async, Empty } from '../../components/Async';
import { LinkButton } from '../../components/Button';
import { Panel } from '../../components/Panel';
import { links } from '../../lib/links';
import { useRange } from '../../lib/range';
import { durationText, stepOf } from '../../lib/time';
import { LEVEL_COLORS } from './line';
import { countQuery } from './query';

const LEVELS = [...LEVEL_COLORS.keys()];

/** The number of a log query's lines over time, by level. */
export function Volume({ query }: { query: string }) {
  const step = stepOf(useRange(), 130);
  const counts = countQuery(query, durationText(step), 'detected_level');
  const fetched = useFetch(query, async (context) => {
    const series = await logql.range(context, counts, {
      step,
      name: (labels) => labels.detected_level ?? 'unknown',
    });
    // A point counts the step before it, and its bar is centered on it.
    const times = series[0]?.times.map((time) => time - step / 2) ?? [];
    return series
      .map((one) => ({ ...one, times, color: LEVEL_COLORS.get(one.name) }))
      .sort((a, b) => LEVELS.indexOf(a.name) - LEVELS.indexOf(b.name));
  });
  return (
    <Panel
      title="Volume"
      note={`Lines per ${durationText(step)}`}
      actions={
        <LinkButton quiet icon="explore" label="Open as a metric query" to={links.logs({ query: counts })} />
      }
    >
      <Async of={fetched} minHeight={124} empty={<Empty title="No lines" />}>
        {(series) => <TimeChart label="Volume" series={series} draw="bars" stack height={100} />}
      </Async>
    </Panel>
  );
}
