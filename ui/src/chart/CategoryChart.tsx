import { useRef } from 'react';
import { useSize } from '../lib/dom';
import './chart.css';
import { valueTicks } from './plot';
import { levelOf, levelRange, roundStep, valueAt, type Axis } from './scale';

export interface Bar {
  series: string;
  value: number;
  text: string;
  color: string;
}

export interface Category {
  name: string;
  /** Replaces the name on the axis, at the start of the category. */
  edge?: string;
  bars: Bar[];
}

interface Props {
  label: string;
  categories: Category[];
  axis: Axis;
  unit?: string;
  /** `normal` or `percent` stacks the bars of a category. */
  stacking?: string;
  horizontal?: boolean;
  /** Writes values beside their bars, if there is room. */
  values?: boolean;
  legend: { name: string; color?: string }[];
}

const BARS_MAX = 5000;
const KEY_ENTRIES_MAX = 100;
/** The pixels of a character and of a line. */
const [CHAR, LINE] = [6.4, 14];

const widthOf = (texts: string[]): number => CHAR * Math.max(0, ...texts.map(({ length }) => length));
const cut = (text: string, room: number): string =>
  widthOf([text]) > room + 1 ? `${text.slice(0, Math.max(1, room / CHAR - 1))}…` : text;

/** The values between which each bar is drawn. */
function spansOf(bars: Bar[], stacking?: string): (Bar & { from: number; to: number })[] {
  const finite = (value: number): number => (Number.isFinite(value) ? value : 0);
  const whole = stacking === 'percent' ? bars.reduce((sum, bar) => sum + Math.abs(finite(bar.value)), 0) : 1;
  const ends = { above: 0, below: 0 };
  return bars.map((bar) => {
    const side = bar.value < 0 ? 'below' : 'above';
    const from = stacking ? ends[side] : 0;
    return { ...bar, from, to: (ends[side] = from + finite(bar.value / whole)) };
  });
}

function ticksOf([low, high]: [number, number], count: number, { log }: Axis): number[] {
  const step = Math.max(log ? 1 : 0, roundStep((high - low) / Math.max(2, count)));
  const first = Math.ceil(low / step);
  return Array.from({ length: Math.floor(high / step) - first + 1 }, (_, i) => (first + i) * step);
}

/** A legend that only explains colors. `more` counts what the chart leaves out. */
export function ColorKey({ entries, more }: { entries: Props['legend']; more: number }) {
  return (
    <div className="legend" role="group" aria-label="Legend">
      {more > 0 && <span>{more} more are not shown</span>}
      {entries.slice(0, KEY_ENTRIES_MAX).map(({ name, color }, index) => (
        <span key={index}>
          {color && <i className="swatch" style={{ background: color }} />}
          <span className="truncate">{name}</span>
        </span>
      ))}
      {entries.length > KEY_ENTRIES_MAX && <span>and {entries.length - KEY_ENTRIES_MAX} more</span>}
    </div>
  );
}

/** Bars for each of some names. It takes the parent's height. */
export function CategoryChart({ label, categories, horizontal, values, legend, ...look }: Props) {
  const host = useRef<HTMLDivElement>(null);
  const { width, height } = useSize(host);
  const stacking = look.stacking === 'normal' || look.stacking === 'percent' ? look.stacking : undefined;
  const [axis, unit]: [Axis, string?] =
    stacking === 'percent' ? [{ max: 1 }, 'percentunit'] : [look.axis, look.unit];
  const groups = categories
    .slice(0, Math.ceil(BARS_MAX / (categories[0]?.bars.length || 1)))
    .map((one) => ({ ...one, bars: spansOf(one.bars, stacking) }));
  const all = groups.flatMap(({ bars }) => bars);
  const [level = 0, ...levels] = all.flatMap(({ to }) => levelOf(to, axis.log) ?? []);
  const [low, high] = levelRange(axis, Math.min(level, ...levels), Math.max(level, ...levels));
  const ticks = ticksOf([low, high], horizontal ? width / 100 : height / 36, axis);
  const tickTexts = valueTicks(
    ticks.map((tick) => valueAt(tick, axis.log)),
    unit,
  );
  const [nameWidth, valueWidth] = [
    widthOf(groups.map(({ name, edge }) => edge ?? name)),
    widthOf(all.map(({ text }) => text)),
  ];

  const left = 10 + (horizontal ? Math.min(nameWidth, width / 3) : widthOf(tickTexts));
  const [right, top, bottom] = [width - 12 - (horizontal ? valueWidth : 0), LINE, height - LINE - 6];
  const band = Math.max(1, horizontal ? bottom - top : right - left) / groups.length;
  /** The point at `along` pixels on the axis of names, and at a level. */
  const point = (along: number, at: number | null): { x: number; y: number } => {
    const share = Math.min(1, Math.max(0, ((at ?? low) - low) / (high - low)));
    return horizontal
      ? { x: left + share * (right - left), y: top + along }
      : { x: left + along, y: bottom - share * (bottom - top) };
  };
  const [beside, below] = [{ dx: -6, textAnchor: 'end' } as const, { dy: 12, textAnchor: 'middle' } as const];
  const after = horizontal ? { dx: 4 } : { ...below, dy: -7 };
  const namedEvery = Math.ceil((horizontal ? LINE : Math.min(nameWidth, 56) + 8) / band);

  const grid = ticks.map((tick, i) => {
    const [start, end] = [point(0, tick), point(band * groups.length, tick)];
    return (
      <g key={i} aria-hidden>
        <line x1={start.x} y1={start.y} x2={end.x} y2={end.y} />
        <text {...(horizontal ? { ...end, ...below } : { ...start, ...beside })}>{tickTexts[i]}</text>
      </g>
    );
  });
  const drawn = groups.map(({ name, edge, bars }, index) => {
    const gap = band * (edge === undefined ? 0.12 : 0.03);
    const size = (band - 2 * gap) / (stacking ? 1 : bars.length);
    const hasRoom = size >= (horizontal ? LINE - 3 : valueWidth) && (!stacking || bars.length === 1);
    return (
      <g key={index} role="listitem" aria-label={`${name}: ${bars.map(({ text }) => text).join(', ')}`}>
        {index % namedEvery === 0 && (
          <text
            {...point((index + (edge === undefined ? 0.5 : 0)) * band, low)}
            {...(horizontal ? beside : below)}
          >
            {cut(edge ?? name, horizontal ? left - 10 : namedEvery * band - 4)}
          </text>
        )}
        {bars.map(({ series, from, to, text, color }, place) => {
          const start = index * band + gap + (stacking ? 0 : place * size);
          const [a, b] = [point(start, levelOf(from, axis.log)), point(start + size, levelOf(to, axis.log))];
          const box = {
            x: Math.min(a.x, b.x),
            y: Math.min(a.y, b.y),
            width: Math.abs(a.x - b.x),
            height: Math.abs(a.y - b.y),
          };
          return (
            <g key={place}>
              <rect {...box} style={{ fill: color }}>
                <title>{`${name}\n${series}: ${text}`}</title>
              </rect>
              {values && hasRoom && (
                <text {...point(start + size / 2, levelOf(Math.max(from, to), axis.log))} {...after}>
                  {text}
                </text>
              )}
            </g>
          );
        })}
      </g>
    );
  });
  return (
    <figure className="chart chart-fill" aria-label={label}>
      <div ref={host} className="chart-plot">
        {width > 0 && (
          <svg className="chart-canvas chart-categories" role="list">
            {grid}
            {drawn}
          </svg>
        )}
      </div>
      <ColorKey entries={legend} more={categories.length - groups.length} />
    </figure>
  );
}
