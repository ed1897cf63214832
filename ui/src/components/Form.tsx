// Form controls. Plain `input`, `select` and `textarea` elements are styled already.

import type { ReactNode } from 'react';
import { Icon } from './Icon';

/** A control with its label above it. */
export function Field({ label, hint, children }: { label: string; hint?: ReactNode; children: ReactNode }) {
  return (
    <div className="field">
      <label>
        <span>{label}</span>
        {children}
      </label>
      {hint && <div className="muted small">{hint}</div>}
    </div>
  );
}

interface Control<T> {
  /** The accessible name. */
  label: string;
  value: T;
  onChange: (value: T) => void;
}

interface SelectProps extends Control<string> {
  /** Values, or pairs of a value and its title. */
  options: readonly (string | readonly [string, string])[];
  /** The title of the empty value, such as "All namespaces". */
  all?: string;
}

/** A value that is not among the options, as from an old link, is added to them. */
export function Select({ label, value, onChange, options, all }: SelectProps) {
  const titles = new Map(all === undefined ? [] : [['', all]]);
  for (const option of options) {
    if (typeof option !== 'string') titles.set(...option);
    else if (!titles.has(option)) titles.set(option, option);
  }
  if (!titles.has(value)) titles.set(value, value);
  return (
    <select aria-label={label} title={label} value={value} onChange={(event) => onChange(event.target.value)}>
      {[...titles].map(([option, title]) => (
        <option key={option} value={option}>
          {title}
        </option>
      ))}
    </select>
  );
}

export function Checkbox({ label, value, onChange }: Control<boolean>) {
  return (
    <label className="checkbox">
      <input type="checkbox" checked={value} onChange={(event) => onChange(event.target.checked)} />
      {label}
    </label>
  );
}

/** Filters as the user types. Pass the setter of `useParam`: typing then adds no history entries. */
export function SearchInput(
  props: Omit<Control<string>, 'onChange'> & {
    onChange: (value: string, options: { replace: true }) => void;
  },
) {
  return (
    <span className="search">
      <Icon name="search" size={14} />
      <input
        type="search"
        aria-label={props.label}
        placeholder={props.label}
        value={props.value}
        onChange={(event) => props.onChange(event.target.value, { replace: true })}
      />
    </span>
  );
}
