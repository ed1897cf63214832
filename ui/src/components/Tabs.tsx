import type { KeyboardEvent, ReactNode } from 'react';

interface Props<T extends string> {
  /** The accessible name. */
  label: string;
  /** The title of each tab, by value. */
  tabs: Partial<Record<T, ReactNode>>;
  value: T;
  onChange: (value: T) => void;
  /** Looks like a switch, for options within a panel. */
  compact?: boolean;
  /** Shown at the right end. */
  children?: ReactNode;
}

/** Use with `useChoice`, so that the tab is in the URL. */
export function Tabs<T extends string>({ label, tabs, value, onChange, compact, children }: Props<T>) {
  const values = Object.keys(tabs) as T[];
  const move = (event: KeyboardEvent<HTMLElement>): void => {
    const at = values.indexOf(value);
    const next = { ArrowLeft: at - 1, ArrowRight: at + 1, Home: 0, End: -1 }[event.key];
    if (next === undefined) return;
    event.preventDefault();
    const index = (next + values.length) % values.length;
    (event.currentTarget.children[index] as HTMLElement).focus();
    onChange(values[index] ?? value);
  };
  return (
    <div className={compact ? 'switch' : 'tabs'}>
      <div role="tablist" aria-label={label} onKeyDown={move}>
        {values.map((tab) => (
          <button
            key={tab}
            type="button"
            role="tab"
            aria-selected={tab === value}
            tabIndex={tab === value ? 0 : -1}
            onClick={() => onChange(tab)}
          >
            {tabs[tab]}
          </button>
        ))}
      </div>
      {children && <div className="row">{children}</div>}
    </div>
  );
}
