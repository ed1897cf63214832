import { useEffect, useRef, useState } from 'react';
import uPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import { Tooltip } from '../components/Tooltip';
import { cx, useSize } from '../lib/dom';
import { formatTime, formatValue } from '../lib/format';
import { setRange, useRange } from '../lib/range';
import { canvasColor, useTheme } from '../lib/theme';
import type { TimeRange } from '../lib/time';
import './chart.css';
import type { HeatmapData } from './histogram';
import { axes, timeOptions } from './plot';

interface Props {
  data: HeatmapData;
  /** Of the bucket bounds. */
  unit?: string;
  height?: number | 'fill';
  /** The default is the time picker's. */
  range?: TimeRange;
}

function paint(plot: uPlot, { times, counts, most }: HeatmapData): void {
  const { ctx, bbox } = plot;
  const half = ((times[1] ?? 0) - (times[0] ?? 0)) / 2;
  const pixel = (value: number, scale: string): number => Math.round(plot.valToPos(value, scale, true));
  ctx.save();
  ctx.beginPath();
  ctx.rect(bbox.left, bbox.top, bbox.width, bbox.height);
  ctx.clip();
  ctx.fillStyle = canvasColor('var(--series-0)');
  times.forEach((time, index) => {
    const [left, right] = [pixel(time - half, 'x'), pixel(time + half, 'x')];
    counts[index]?.forEach((count, row) => {
      if (count === 0) return;
      // The square root keeps rare, slow requests visible beside the common ones.
      ctx.globalAlpha = 0.08 + 0.92 * Math.sqrt(count / most);
      const top = pixel(row + 1, 'y');
      ctx.fillRect(left, top, right - left, Math.max(1, pixel(row, 'y') - top));
    });
  });
  ctx.restore();
}

/** Buckets over time. All rows have the same height, whatever their bounds. */
export function Heatmap({ data, unit, height = 320, range }: Props) {
  const pickerRange = useRange();
  const { from, to } = range ?? pickerRange;
  const theme = useTheme();
  const host = useRef<HTMLDivElement>(null);
  const size = useSize(host);
  const [hover, setHover] = useState<{ x: number; y: number; index: number; row: number }>();

  useEffect(() => {
    if (!host.current || size.width === 0) return;
    const base = timeOptions({ from, to }, setRange);
    const [timeAxis, valueAxis] = axes();
    const values = (_: uPlot, rows: number[]): string[] =>
      rows.map((row) => formatValue(data.bounds[row], unit));
    const onCursor = (plot: uPlot): void => {
      const { left = -1, top = -1, idx: index } = plot.cursor;
      if (left < 0 || typeof index !== 'number') return setHover(undefined);
      const box = plot.over.getBoundingClientRect();
      setHover({ x: box.left + left, y: box.top + top, index, row: Math.floor(plot.posToVal(top, 'y')) });
    };
    const options: uPlot.Options = {
      ...base,
      ...size,
      series: [{}, { paths: () => null, points: { show: false } }],
      axes: [timeAxis, { ...valueAxis, space: 22, incrs: [1, 2, 4, 8, 16, 32, 64, 256, 1024, 4096], values }],
      scales: { ...base.scales, y: { range: [0, data.bounds.length - 1] } },
      hooks: { ...base.hooks, setCursor: [onCursor], draw: [(plot) => paint(plot, data)] },
    };
    const plot = new uPlot(options, [data.times, data.times.map(() => 0)], host.current);
    return () => plot.destroy();
  }, [data, unit, size, theme, from, to]);

  const count = hover && data.counts[hover.index]?.[hover.row];
  return (
    <figure className={cx('chart', height === 'fill' && 'chart-fill')} aria-label="Heatmap">
      <div className="chart-plot" style={height === 'fill' ? undefined : { height }}>
        <div ref={host} className="chart-canvas" />
      </div>
      <div className="chart-ramp row muted small">
        0 <i /> {formatValue(data.most)}
      </div>
      {hover && count !== undefined && (
        <Tooltip x={hover.x} y={hover.y}>
          <div className="muted">{formatTime(data.times[hover.index] ?? 0)}</div>
          {formatValue(data.bounds[hover.row], unit)} to {formatValue(data.bounds[hover.row + 1], unit)}:{' '}
          <strong>{formatValue(count)}</strong>
        </Tooltip>
      )}
    </figure>
  );
}
