import { useCallback, useEffect, useEffectEvent, useMemo, useRef, useState, type KeyboardEvent } from 'react';
import uPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import { Link } from '../components/Link';
import { Tooltip } from '../components/Tooltip';
import { cx, useSize } from '../lib/dom';
import { formatTime, formatValue } from '../lib/format';
import { setRange, useRange } from '../lib/range';
import { setParams, useParamList } from '../lib/router';
import { canvasColor, useTheme } from '../lib/theme';
import type { TimeRange } from '../lib/time';
import './chart.css';
import { Legend } from './Legend';
import {
  align,
  axes,
  axisOf,
  colorAt,
  heights,
  rightAxis,
  seriesOptions,
  timeOptions,
  valueScale,
  type Look,
} from './plot';
import type { Exemplar, Marker, Series } from './types';

export interface TimeChartProps extends Look {
  /** Keep the array's identity between renders: a new one redraws the chart. */
  series: Series[];
  /** The accessible name. It also names the legend's choice in the URL. */
  label?: string;
  /** Of the plot, in pixels. `fill` takes the parent's height, legend included. */
  height?: number | 'fill';
  legend?: boolean | 'right';
  markers?: Marker[];
  exemplars?: Exemplar[];
  /** The default is the time picker's. */
  range?: TimeRange;
  /** Gets a dragged range. The default sets the time picker. */
  onZoom?: (range: TimeRange) => void;
}

interface Hover {
  x: number;
  y: number;
  index: number;
  /** The value under the pointer. */
  level: number;
}

/** The plot area within the chart, and its value axis. */
interface Area {
  left: number;
  top: number;
  width: number;
  height: number;
  min: number;
  max: number;
}

const TOOLTIP_ROWS = 10;

/** A chart may have hundreds of marks and points. They share one tab stop, and the arrow keys move between them. */
function moveFocus(event: KeyboardEvent): void {
  const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
  if (!step || event.altKey) return;
  event.preventDefault();
  const all = [...event.currentTarget.querySelectorAll('a')].sort((a, b) => a.offsetLeft - b.offsetLeft);
  all[all.findIndex((one) => one === event.target) + step]?.focus();
}

export function TimeChart(props: TimeChartProps) {
  const { series, unit, decimals, stack, draw, min, max, exemplars, height = 180, legend = true } = props;
  const pickerRange = useRange();
  const { from, to } = props.range ?? pickerRange;
  const theme = useTheme();
  const host = useRef<HTMLDivElement>(null);
  const size = useSize(host);
  const chosenParam = `show.${props.label ?? 'chart'}`;
  const chosen = useParamList(chosenParam);
  const setChosen = useCallback((names: string[]) => setParams({ [chosenParam]: names }), [chosenParam]);
  const [hover, setHover] = useState<Hover>();
  const [area, setArea] = useState<Area>();

  const { shown, table, levels, active } = useMemo(() => {
    const active = chosen.filter((name) => series.some((one) => one.name === name));
    const shown = series
      .map((one, index) => ({ ...one, color: colorAt(one, index) }))
      .filter((one) => active.length === 0 || active.includes(one.name));
    const table = align(shown);
    return { shown, table, levels: heights(table, shown, stack), active };
  }, [series, chosen, stack]);

  const zoom = useEffectEvent((range: TimeRange) => (props.onZoom ?? setRange)(range));
  useEffect(() => {
    if (!host.current || size.width === 0) return;
    const look = { unit, stack, draw, min, max };
    // A stack is drawn from its top, so that a lower series covers one that adds nothing to it.
    const order = <T,>(items: T[]): T[] => (stack ? items.toReversed() : items);
    const colors = new Map(
      [...new Set(shown.map((one) => one.color))].map((color) => [color, canvasColor(color)]),
    );
    const base = timeOptions({ from, to }, (range) => zoom(range));
    const onCursor = (plot: uPlot): void => {
      const { left = -1, top = -1, idx: index } = plot.cursor;
      if (left < 0 || typeof index !== 'number') return setHover(undefined);
      const box = plot.over.getBoundingClientRect();
      setHover({ x: box.left + left, y: box.top + top, index, level: plot.posToVal(top, 'y') });
    };
    const onDraw = ({ bbox, scales }: uPlot): void => {
      const css = (pixels: number): number => pixels / uPlot.pxRatio;
      const [left, top, width, height] = [css(bbox.left), css(bbox.top), css(bbox.width), css(bbox.height)];
      setArea({ left, top, width, height, min: scales.y?.min ?? 0, max: scales.y?.max ?? 1 });
    };
    const options: uPlot.Options = {
      ...base,
      ...size,
      ...seriesOptions(order(shown), order(shown.map((one) => colors.get(one.color) ?? '')), look),
      axes: [...axes(unit, axisOf(shown).log), ...rightAxis(shown, unit)],
      scales: {
        ...base.scales,
        y: valueScale({ ...axisOf(shown), min, max }, exemplars?.map((one) => one.value) ?? []),
        right: valueScale(axisOf(shown, true), []),
      },
      hooks: { ...base.hooks, setCursor: [onCursor], draw: [onDraw] },
    };
    const plot = new uPlot(options, [table.times, ...order(levels)], host.current);
    return () => plot.destroy();
  }, [shown, table, levels, size, theme, from, to, unit, stack, draw, min, max, exemplars]);

  const pins = useMemo(() => {
    if (!area) return null;
    const within = ({ time }: Marker): boolean => time >= from && time <= to;
    const left = (time: number): number => area.left + ((time - from) / (to - from)) * area.width;
    const top = (value: number): number =>
      area.top + ((area.max - value) / (area.max - area.min)) * area.height;
    const tabStop = [...(props.markers ?? []), ...(exemplars ?? [])].find((one) => one.to && within(one));
    const pin = (kind: string, one: Marker, key: number, style: object) => {
      const { label, time, to } = one;
      const tabIndex = one === tabStop ? undefined : -1;
      const title = `${label}\n${formatTime(time)}`;
      const common = { className: kind, title, 'aria-label': label, style: { left: left(time), ...style } };
      return to ? (
        <Link key={key} to={to} tabIndex={tabIndex} {...common} />
      ) : (
        <span key={key} role="img" {...common} />
      );
    };
    return (
      <div onKeyDown={moveFocus}>
        {props.markers
          ?.filter(within)
          .map((one, i) => pin('chart-marker', one, i, { height: area.top + area.height }))}
        {exemplars
          ?.filter(within)
          .map((one, i) => pin('chart-exemplar', one, i, { top: top(one.value), background: one.color }))}
      </div>
    );
  }, [area, from, to, props.markers, exemplars]);

  const rows = hover
    ? shown
        .map((one, i) => ({
          one,
          i,
          value: table.values[i]?.[hover.index],
          level: levels[i]?.[hover.index] ?? 0,
        }))
        .filter(({ value }) => typeof value === 'number')
        .sort((a, b) => Math.abs(a.level - hover.level) - Math.abs(b.level - hover.level))
    : [];

  return (
    <figure
      className={cx('chart', height === 'fill' && 'chart-fill', legend === 'right' && 'chart-beside')}
      aria-label={props.label ?? 'Chart'}
    >
      <div className="chart-plot" style={height === 'fill' ? undefined : { height }}>
        <div ref={host} className="chart-canvas" />
        {pins}
      </div>
      {legend && <Legend series={series} chosen={active} onChoose={setChosen} />}
      {hover && rows.length > 0 && (
        <Tooltip x={hover.x} y={hover.y}>
          <div className="muted">{formatTime(table.times[hover.index] ?? 0)}</div>
          {rows
            .slice(0, TOOLTIP_ROWS)
            .sort((a, b) => b.level - a.level)
            .map(({ one, i, value }) => (
              <div key={i} className={cx('row', i === rows[0]?.i && 'strong')}>
                <i className="swatch" style={{ background: one.color }} />
                <span className="grow truncate">{one.name}</span>
                <span className="number">{formatValue(value, one.unit ?? unit, decimals)}</span>
              </div>
            ))}
          {rows.length > TOOLTIP_ROWS && <div className="muted">and {rows.length - TOOLTIP_ROWS} more</div>}
        </Tooltip>
      )}
    </figure>
  );
}
