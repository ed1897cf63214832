// Turns series into uPlot's data and options.

import uPlot from 'uplot';
import { formatClock, formatValue } from '../lib/format';
import { canvasColor, seriesColor } from '../lib/theme';
import { DAY, MINUTE, type TimeRange } from '../lib/time';
import type { Series } from './types';

export interface Look {
  /** A unit of `formatValue`. */
  unit?: string;
  decimals?: number;
  stack?: boolean;
  /** `lines` by default. `points` makes a scatter plot. */
  draw?: 'lines' | 'bars' | 'points';
  /** Bounds of the value axis. By default it includes 0 and all values. */
  min?: number;
  max?: number;
}

type Column = (number | null | undefined)[];

export interface Table {
  times: number[];
  /** For each series, its values at `times`. */
  values: Column[];
}

/** With more series, lines are one device pixel wide and unfilled, which is many times faster to draw. */
const MANY_SERIES = 40;
const FONT = '11px Inter, system-ui, sans-serif';

export function colorAt(series: Series, index: number): string {
  return series.color ?? seriesColor(index);
}

export function align(series: Series[]): Table {
  const times = series[0]?.times ?? [];
  const same = (other: number[]): boolean =>
    other === times || (other.length === times.length && other.every((time, i) => time === times[i]));
  if (series.every((one) => same(one.times))) return { times, values: series.map((one) => one.values) };
  const [joined, ...values] = uPlot.join(series.map((one) => [one.times, one.values]));
  return { times: joined as number[], values: values as Column[] };
}

/** The heights at which the values are drawn. In a stack, a gap counts as 0 unless all series have it. */
export function heights(table: Table, series: Series[], stack = false): Column[] {
  const finite = table.values.map((column) =>
    column.map((value) => (value == null || Number.isFinite(value) ? value : null)),
  );
  if (!stack) return finite;
  const stacked = finite.filter((_, index) => !series[index]?.dashed);
  const sums = table.times.map((_, i): number | null =>
    stacked.some((column) => column[i] != null) ? 0 : null,
  );
  return finite.map((column, index) =>
    series[index]?.dashed
      ? column
      : sums.map((sum, i) => (sum === null ? null : (sums[i] = sum + (column[i] ?? 0)))),
  );
}

function timeTicks(_: uPlot, ticks: number[], _axis: number, _space: number, step: number): string[] {
  return ticks.map((time) => {
    const clock = formatClock(time, step < 1000);
    if (step < DAY && !clock.startsWith('00:00:00')) return step < MINUTE ? clock : clock.slice(0, 5);
    const year = step >= 180 * DAY ? 'numeric' : undefined;
    return new Date(time).toLocaleDateString('en-US', { year, month: 'short', day: 'numeric' });
  });
}

/** Adds decimals if three digits do not tell the ticks apart. */
function valueTicks(ticks: number[], unit?: string): string[] {
  const tries = [undefined, 2, 3, 4, 6].map((decimals) =>
    ticks.map((tick) => formatValue(tick, unit, decimals)),
  );
  return tries.find((labels) => new Set(labels).size === labels.length) ?? tries[0] ?? [];
}

const BINARY_STEPS = Array.from({ length: 70 }, (_, i) => 2 ** (i - 6));

/** A time axis and a value axis in the theme's colors. */
export function axes(unit?: string): [uPlot.Axis, uPlot.Axis] {
  const common = {
    font: FONT,
    stroke: canvasColor('var(--text-muted)'),
    grid: { stroke: canvasColor('var(--grid)'), width: 1 },
    ticks: { show: false },
  };
  const widest = (labels: string[] | null): number =>
    Math.max(3, ...(labels ?? []).map((label) => label.length));
  return [
    { ...common, size: 24, gap: 6, space: 80, values: timeTicks },
    {
      ...common,
      gap: 6,
      space: 32,
      incrs: unit === 'bytes' || unit === 'binBps' ? BINARY_STEPS : undefined,
      size: (_, labels) => Math.max(44, 12 + 6.2 * widest(labels)),
      values: (_, ticks) => valueTicks(ticks, unit),
    },
  ];
}

/** Options for a plot over `range` that reports a horizontal drag instead of zooming by itself. */
export function timeOptions(range: TimeRange, onZoom: (range: TimeRange) => void) {
  const select = (plot: uPlot): void => {
    const { left, width } = plot.select;
    if (width < 4) return;
    plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
    onZoom({ from: plot.posToVal(left, 'x'), to: plot.posToVal(left + width, 'x') });
  };
  return {
    ms: 1,
    padding: [10, 14, 0, 0],
    legend: { show: false },
    cursor: { y: false, points: { show: false }, drag: { x: true, y: false, setScale: false, dist: 4 } },
    scales: { x: { range: [range.from, range.to] } },
    hooks: { setSelect: [select] },
  } satisfies Partial<uPlot.Options>;
}

export function valueScale({ min, max }: Look, extra: number[]): uPlot.Scale {
  return {
    range(_, least: number | null, most: number | null) {
      const low = min ?? Math.min(0, least ?? 0) * 1.05;
      const high = max ?? Math.max(0, most ?? 0, ...extra) * 1.05;
      return [low, high > low ? high : low + 1];
    },
  };
}

/** The points that have no neighbour, and that a line would not show. */
function lonePoints(plot: uPlot, index: number): number[] | null {
  const column = plot.data[index] as Column;
  const lone = [];
  for (let i = 0; i < column.length; i++) {
    if (typeof column[i] === 'number' && column[i - 1] == null && column[i + 1] == null) lone.push(i);
  }
  return lone.length > 0 ? lone : null;
}

/** `colors` are resolved, one for each series. A stack starts with its top. */
export function seriesOptions(
  series: Series[],
  colors: string[],
  look: Look,
): Pick<uPlot.Options, 'series' | 'bands'> {
  const many = series.length > MANY_SERIES;
  const drawn = series.map((one, index): uPlot.Series => {
    const stroke = colors[index] ?? '';
    const tint = (percent: number): string => `color-mix(in srgb, ${stroke} ${percent}%, transparent)`;
    const points = { show: false, size: 4, width: 0, fill: stroke, filter: lonePoints };
    if (one.dashed) return { stroke, width: 1, dash: [5, 4], points };
    if (look.draw === 'points')
      return { stroke, paths: () => null, points: { ...points, show: true, filter: null } };
    if (look.draw === 'bars') {
      const paths = uPlot.paths.bars?.({ size: [0.85, 60], align: 0 });
      return { stroke, width: 0, fill: stroke, paths, points: { show: false } };
    }
    const fill = many ? undefined : look.stack ? tint(35) : series.length <= 3 ? tint(8) : undefined;
    return { stroke, width: many ? 1 / devicePixelRatio : 1.5, fill, points };
  });
  const stacked = look.stack && !many ? series.flatMap((one, index) => (one.dashed ? [] : index + 1)) : [];
  const bands =
    look.draw === 'bars'
      ? []
      : stacked.slice(1).map((lower, i): uPlot.Band => ({ series: [stacked[i] ?? 1, lower] }));
  return { series: [{}, ...drawn], bands };
}
