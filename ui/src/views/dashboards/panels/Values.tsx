// The panels that show one value for each series.

import type { CSSProperties, ReactNode } from 'react';
import { Sparkline } from '../../../chart/Sparkline';
import { cx } from '../../../lib/dom';
import { formatValue } from '../../../lib/format';
import { seriesColor } from '../../../lib/theme';
import { keepFairly } from '../../../lib/turns';
import { fixedColor, schemeColor } from '../model/colors';
import { shareOf, thresholdsOf } from '../model/config';
import { text } from '../model/json';
import type { PanelProps } from './props';
import { READINGS_MAX, readingsOf, type Reading } from './readings';

const toned = (color?: string): CSSProperties => ({ '--tone': color }) as CSSProperties;

interface ListProps {
  className: string;
  readings: Reading[];
  children: (reading: Reading, index: number) => ReactNode;
}

function List({ className, readings, children }: ListProps) {
  return (
    <div className={className} role="list">
      {keepFairly(readings, READINGS_MAX, ({ field }) => field.labels).map(children)}
      {readings.length > READINGS_MAX && (
        <div className="muted small">and {readings.length - READINGS_MAX} more</div>
      )}
    </div>
  );
}

const Name = ({ children }: { children: string }) => (
  <span className="muted small truncate" title={children}>
    {children}
  </span>
);

const isNamed = (readings: Reading[]): boolean =>
  readings.length > 1 || Boolean(readings[0]?.field.config.displayName);

export function Stats(props: PanelProps) {
  const { colorMode, graphMode, textMode } = props.panel.options;
  const readings = readingsOf(props);
  const named = textMode === 'value_and_name' || (/^(auto)?$/.test(text(textMode)) && isNamed(readings));
  return (
    <List className="dashboards-tiles" readings={readings}>
      {({ name, text: value, color, field }, index) => {
        const shown = textMode === 'name' ? name : textMode === 'none' ? '' : value;
        return (
          <div
            key={index}
            role="listitem"
            className={cx('dashboards-tile', color && text(colorMode).startsWith('background') && 'filled')}
            style={toned(colorMode === 'none' ? undefined : color)}
          >
            {named && <Name>{name}</Name>}
            <span
              className="dashboards-stat truncate"
              title={shown}
              style={{ '--length': Math.max(4, shown.length) } as CSSProperties}
            >
              {shown}
            </span>
            {graphMode !== 'none' && field.type === 'number' && field.values.length > 1 && (
              <Sparkline values={field.values as (number | null)[]} color={color} width={110} />
            )}
          </div>
        );
      }}
    </List>
  );
}

interface ArcProps {
  /** Shares of a turn. */
  from: number;
  to: number;
  radius: number;
  width: number;
  color?: string;
  /** Where a turn starts, in degrees from the right. */
  start: number;
}

function Arc({ from, to, radius, width, color = 'var(--accent)', start }: ArcProps) {
  const dashes = {
    strokeDasharray: `${Math.max(0, to - from)} 2`,
    transform: `rotate(${start + from * 360})`,
  };
  return (
    <circle r={radius} pathLength={1} fill="none" strokeWidth={width} style={{ stroke: color }} {...dashes} />
  );
}

/** The share of a turn that a gauge covers. */
const SWEEP = 2 / 3;

export function Gauges(props: PanelProps) {
  const readings = readingsOf(props);
  return (
    <List className="dashboards-tiles" readings={readings}>
      {({ name, text: value, color, share, field, bounds }, index) => (
        <div key={index} role="listitem" className="dashboards-tile">
          <svg
            className="dashboards-gauge"
            viewBox="-50 -50 100 78"
            role="meter"
            aria-label={name}
            aria-valuenow={Math.round(share * 100)}
            aria-valuetext={value}
          >
            {thresholdsOf(field.config, bounds).map((step, i, steps) => {
              const [from, to] = [
                shareOf(step.from, bounds),
                shareOf(steps[i + 1]?.from ?? bounds.max, bounds),
              ];
              return (
                <Arc
                  key={i}
                  from={from * SWEEP}
                  to={to * SWEEP}
                  radius={48}
                  width={1.5}
                  color={step.color}
                  start={150}
                />
              );
            })}
            <Arc from={0} to={SWEEP} radius={41} width={9} color="var(--sunken)" start={150} />
            <Arc from={0} to={share * SWEEP} radius={41} width={9} color={color} start={150} />
            <text y={6} fontSize={Math.min(16, 100 / value.length)}>
              {value}
            </text>
          </svg>
          {isNamed(readings) && <Name>{name}</Name>}
        </div>
      )}
    </List>
  );
}

export function Bar({ share, color }: { share: number; color?: string }) {
  return (
    <span className="meter tone-info" style={toned(color)} aria-hidden>
      <span style={{ width: `${share * 100}%` }} />
    </span>
  );
}

export function Bars(props: PanelProps) {
  return (
    <List className="dashboards-bars" readings={readingsOf(props)}>
      {(reading, index) => (
        <div key={index} role="listitem">
          <Name>{reading.name}</Name>
          <Bar {...reading} />
          <span className="number">{reading.text}</span>
        </div>
      )}
    </List>
  );
}

export function Pie(props: PanelProps) {
  const size = ({ value }: Reading): number => (Number.isFinite(value) ? Math.max(0, Number(value)) : 0);
  const readings = readingsOf(props).sort((a, b) => size(b) - size(a));
  const total = readings.reduce((sum, reading) => sum + size(reading), 0) || 1;
  const colorAt = ({ field, share }: Reading, index: number): string =>
    fixedColor(field.config) ?? schemeColor(field.config.color, share) ?? seriesColor(index);
  const ring =
    props.panel.options.pieType === 'donut' ? { radius: 40, width: 20 } : { radius: 25, width: 50 };
  let end = 0;
  return (
    <div className="dashboards-pie">
      <svg viewBox="-50 -50 100 100" aria-hidden>
        {readings.map((reading, i) => (
          <Arc
            key={i}
            from={end}
            to={(end += size(reading) / total)}
            color={colorAt(reading, i)}
            start={-90}
            {...ring}
          />
        ))}
      </svg>
      <List className="dashboards-slices" readings={readings}>
        {(reading, index) => (
          <div key={index} role="listitem">
            <i className="swatch" style={{ background: colorAt(reading, index) }} />
            <Name>{reading.name}</Name>
            <span className="number">{reading.text}</span>
            <span className="number muted">{formatValue(size(reading) / total, 'percentunit')}</span>
          </div>
        )}
      </List>
    </div>
  );
}
