// Small pieces that show one fact.

import { Fragment, type ReactNode } from 'react';
import { cx } from '../lib/dom';
import { formatAgo, formatTime } from '../lib/format';
import type { Labels } from '../lib/quote';
import { rfc3339 } from '../lib/time';

export type Tone = 'neutral' | 'ok' | 'info' | 'warning' | 'danger' | 'change';

export function Badge({
  tone = 'neutral',
  title,
  children,
}: {
  tone?: Tone;
  title?: string;
  children: ReactNode;
}) {
  return (
    <span className={`badge tone-${tone}`} title={title}>
      {children}
    </span>
  );
}

interface LabelListProps {
  labels: Labels;
  /** Makes the labels buttons. `exclude` is true for a click with Alt. */
  onPick?: (name: string, value: string, exclude: boolean) => void;
  /** One line that is cut off, for a table row. */
  nowrap?: boolean;
}

export function LabelList({ labels, onPick, nowrap }: LabelListProps) {
  return (
    <span className={cx('labels', nowrap && 'nowrap')}>
      {Object.entries(labels).map(([name, value]) => {
        const text = (
          <>
            <span className="muted">{name}=</span>
            {value}
          </>
        );
        return onPick ? (
          <button
            key={name}
            type="button"
            className="label"
            title={`${name}=${value}\nClick to filter, Alt-click to exclude`}
            onClick={(event) => onPick(name, value, event.altKey)}
          >
            {text}
          </button>
        ) : (
          <span key={name} className="label" title={`${name}=${value}`}>
            {text}
          </span>
        );
      })}
    </span>
  );
}

interface StatProps {
  label: string;
  value: ReactNode;
  tone?: Tone;
  /** Below the value: a note, a `Sparkline` or a `Meter`. */
  children?: ReactNode;
}

/** A headline number. Put several in `<div className="stats">`. */
export function Stat({ label, value, tone, children }: StatProps) {
  return (
    <div className={cx('stat', tone && `tone-${tone}`)} role="group" aria-label={label}>
      <div className="muted small truncate">{label}</div>
      <div className="stat-value truncate">{value}</div>
      {children && <div className="muted small">{children}</div>}
    </div>
  );
}

/** A share from 0 to 1. By default it turns amber at 80% and red at 95%. */
export function Meter({ value, label, tone }: { value: number; label: string; tone?: Tone }) {
  const percent = Math.min(100, Math.max(0, value * 100 || 0));
  const shade = tone ?? (percent >= 95 ? 'danger' : percent >= 80 ? 'warning' : 'info');
  return (
    <span
      className={`meter tone-${shade}`}
      role="meter"
      aria-label={label}
      aria-valuenow={Math.round(percent)}
    >
      <span style={{ width: `${percent}%` }} />
    </span>
  );
}

/** Names and values in two columns. Skips empty values. */
export function Facts({ facts }: { facts: Record<string, ReactNode> }) {
  const known = Object.entries(facts).filter(
    ([, value]) => value !== undefined && value !== null && value !== '',
  );
  return (
    <dl className="facts">
      {known.map(([name, value]) => (
        <Fragment key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </Fragment>
      ))}
    </dl>
  );
}

/** `12m ago`, with the exact time as a tooltip. */
export function Ago({ time }: { time: number }) {
  if (!Number.isFinite(time)) return <>–</>;
  return (
    <time dateTime={rfc3339(time)} title={formatTime(time)}>
      {formatAgo(time)}
    </time>
  );
}
