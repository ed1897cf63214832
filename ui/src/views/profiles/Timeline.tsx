import { profileTotals, typeOf } from '../../api/profiles';
import { useFetch } from '../../api/useFetch';
import { TimeChart } from '../../chart/TimeChart';
import type { Series } from '../../chart/types';
import { Async, Empty } from '../../components/Async';
import { Panel } from '../../components/Panel';
import { useRange } from '../../lib/range';
import { durationText, MINUTE, SECOND, stepOf, type TimeRange } from '../../lib/time';
import { unitOf } from './flame';

interface Props {
  title: string;
  query: string;
  range: TimeRange;
  onZoom: (range: TimeRange) => void;
  color?: string;
  /** Replaces the description of a bar. */
  note?: string;
}

/** Such a profile is a snapshot, so a sum over time means nothing. */
const isGauge = (type: string): boolean => /inuse|goroutine|live|heap/.test(type.split(':', 2).join());

/** The totals of the query's profiles over time. */
export function Timeline({ title, query, range, onZoom, color, note }: Props) {
  const type = typeOf(query);
  // With a key that lacks the picker's range, the chart stays while that is refreshed.
  const picked = useRange();
  const isFixed = range.from !== picked.from || range.to !== picked.to;
  // A profile covers up to a minute, and shorter steps would alternate with empty ones.
  const step = Math.max(stepOf(range, 90), range.to - range.from > 10 * MINUTE ? MINUTE : 15 * SECOND);
  const fetched = useFetch([query, isFixed && range], async ({ signal }): Promise<Series[]> => {
    const [first, last] = [Math.max(1, Math.floor(range.from / step)), Math.ceil(range.to / step)];
    const totals = await profileTotals(
      { signal, range: { from: first * step, to: last * step } },
      query,
      step,
      isGauge(type),
    );
    if (totals.size === 0) return [];
    const ends = Array.from({ length: last - first }, (_, i) => (first + i + 1) * step);
    const [times, values] = [ends.map((end) => end - step / 2), ends.map((end) => totals.get(end) ?? null)];
    return [{ name: type.split(':')[1] ?? type, times, values, color }];
  });
  const bar = isGauge(type) ? 'Mean of the profiles' : `Total per ${durationText(step)}`;
  return (
    <Panel title={title} note={note ?? bar} className="profiles-timeline">
      <Async of={fetched} minHeight={90} empty={<Empty title="No profiles" />}>
        {(series) => (
          <TimeChart
            label={title}
            series={series}
            unit={unitOf(type)}
            draw="bars"
            height={90}
            legend={false}
            range={range}
            onZoom={onZoom}
          />
        )}
      </Async>
    </Panel>
  );
}
