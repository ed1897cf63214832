import { useMemo } from 'react';
import { align } from '../../../chart/plot';
import { TimeChart, type TimeChartProps } from '../../../chart/TimeChart';
import type { Series } from '../../../chart/types';
import { Empty } from '../../../components/Async';
import { boundsOf, display, fixedColor, styled, thresholdsOf, type Styled } from '../model/config';
import { numbersOf, reduce, reducerTitle, timeOf } from '../model/frames';
import { clamp, flag, number, object, text, texts, type Json } from '../model/json';
import type { PanelProps } from './props';

const stackingOf = (config: Json): string => text(object(config['custom.stacking']).mode) || 'none';

function toSeries(field: Styled, times: number[], calcs: string[]): Series {
  const { config, values } = field;
  const bounds = boundsOf(config, values);
  const [width, fill, style] = [
    config['custom.lineWidth'],
    config['custom.fillOpacity'],
    config['custom.drawStyle'],
  ];
  const shown = (calc: string): string => display(field, reduce(calc, values), bounds).text;
  const byValue = object(config.color).mode === 'thresholds';
  const unstacked = stackingOf(config) === 'none';
  return {
    name: field.title,
    times,
    values: values as Series['values'],
    color: byValue ? display(field, reduce('lastNotNull', values), bounds).color : fixedColor(config),
    unit: text(config.unit) || 'short',
    draw: style === 'bars' || style === 'points' ? style : 'lines',
    dashed: /dash|dot/.test(text(object(config['custom.lineStyle']).fill)),
    unstacked,
    mirrored: config['custom.transform'] === 'negative-Y',
    right: config['custom.axisPlacement'] === 'right',
    width: clamp(number(width) ?? 1.5, 1.25, 4),
    fill: unstacked && number(fill) !== undefined ? clamp(Number(fill), 0, 35) : undefined,
    spanGaps: flag(config['custom.spanNulls']),
    unlisted: flag(object(config['custom.hideFrom']).legend),
    note: calcs
      .map((calc) =>
        calcs.length > 1 ? `${reducerTitle(calc).replace(' *', '')} ${shown(calc)}` : shown(calc),
      )
      .join(' · '),
  };
}

function asShares(series: Series[]): Series[] {
  const { times, values } = align(series);
  const totals = times.map((_, i) => values.reduce((sum, column) => sum + (column[i] ?? 0), 0));
  return series.map((one, index) => {
    const shares = totals.map((total, i) => (total ? (values[index]?.[i] ?? 0) / total : null));
    return { ...one, times, values: shares, unit: 'percentunit' };
  });
}

function chartOf({
  panel,
  scope,
  data,
}: Pick<PanelProps, 'panel' | 'scope' | 'data'>): TimeChartProps | undefined {
  const calcs = texts(object(panel.options.legend).calcs);
  const fields = data.frames.flatMap((frame) => {
    const times = timeOf(frame)?.values as number[] | undefined;
    return numbersOf(frame)
      .map((field) => ({ field: styled(field, panel, scope), times: times ?? [] }))
      .filter(({ field }) => times && !flag(object(field.config['custom.hideFrom']).viz));
  });
  let series = fields.map(({ field, times }) => toSeries(field, times, calcs));
  // The first series' unit has the left axis, and any other the right one.
  const main = Math.max(
    0,
    series.findIndex(({ right }) => !right),
  );
  const [config, first] = [fields[main]?.field.config, series[main]];
  if (!config || !first) return undefined;
  series = series.map((one) => ({ ...one, right: !first.right && (one.right || one.unit !== first.unit) }));
  const stack = series.some(({ unstacked }) => !unstacked);
  if (stackingOf(config) === 'percent')
    return { series: asShares(series), stack, unit: 'percentunit', max: 1 };

  const cells = series.flatMap(({ right, values }) => (right ? [] : values));
  const extent = boundsOf({}, cells);
  const [softMin = 0, softMax = 0] = [
    number(config['custom.axisSoftMin']),
    number(config['custom.axisSoftMax']),
  ];
  const isDrawn = !/^(off)?$/.test(text(object(config['custom.thresholdsStyle']).mode));
  const lines = (isDrawn ? thresholdsOf(config, boundsOf(config, cells)) : [])
    .filter(({ from }) => Number.isFinite(from))
    .map(({ from, color }): Series => {
      return {
        name: 'Threshold',
        times: first.times,
        values: first.times.map(() => from),
        color,
        dashed: true,
        unlisted: true,
      };
    });
  return {
    series: [...series, ...lines],
    stack,
    unit: first.unit,
    draw: first.draw,
    decimals: number(config.decimals),
    min: number(config.min) ?? (softMin < extent.min ? softMin : undefined),
    max: number(config.max) ?? (!stack && softMax > extent.max ? softMax : undefined),
  };
}

/** A narrower panel has its legend below the plot. */
const LEGEND_BESIDE_COLUMNS = 16;

export function Chart({ panel, scope, data, title, markers, width }: PanelProps) {
  const chart = useMemo(() => chartOf({ panel, scope, data }), [panel, scope, data]);
  if (!chart) return <Empty title="The result has no numbers over time" />;
  const { showLegend, displayMode, placement } = object(panel.options.legend);
  const shown = showLegend !== false && displayMode !== 'hidden';
  const legend = shown && (placement === 'right' && width >= LEGEND_BESIDE_COLUMNS ? 'right' : true);
  return (
    <TimeChart
      {...chart}
      label={title || panel.key}
      height="fill"
      legend={legend}
      markers={markers}
      range={data.range}
    />
  );
}
