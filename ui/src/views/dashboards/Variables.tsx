// The controls of a dashboard's variables.

import { useState } from 'react';
import { Checkbox, SearchInput, Select } from '../../components/Form';
import { Popover } from '../../components/Popover';
import { useParamList } from '../../lib/router';
import { ALL } from './model/template';
import { paramOf, type Choice } from './useVariables';

interface Props {
  choice: Choice;
  onChange: (values: string[]) => void;
}

/** With more options, a list has a search box and shows the first matches. */
const LISTED_MAX = 200;

function SearchList({ choice: { variable, options, chosen: settled }, onChange }: Props) {
  const [search, setSearch] = useState('');
  // The URL has a new choice before the dependent variables have loaded.
  const given = useParamList(paramOf(variable.name));
  const chosen = given.length > 0 ? given : settled;
  const titles = new Map(options.map(({ value, text }) => [value, text]));
  if (variable.includeAll) titles.set(ALL, 'All');
  const titleOf = (value: string): string => titles.get(value) ?? (value || 'None');
  const all = new Set([
    ...(variable.includeAll ? [ALL] : []),
    ...chosen.filter((one) => one && !titles.has(one)),
    ...titles.keys(),
  ]);
  const found = [...all].filter((value) => titleOf(value).toLowerCase().includes(search.toLowerCase()));
  const toggle = (value: string, on: boolean): void => {
    const others = chosen.filter(
      (one) => one && one !== value && one !== ALL && value !== ALL && variable.multi,
    );
    const next = on ? [...others, value] : others;
    if (next.length > 0 || variable.includeAll) onChange(next.length > 0 ? next : [ALL]);
  };
  const summary = chosen.map(titleOf).join(', ');
  const button = {
    className: 'dashboards-choice',
    label: `${variable.label}: ${summary}`,
    children: <span className="truncate">{summary}</span>,
  };
  return (
    <Popover button={button}>
      {() => (
        <div className="stack dashboards-options" role="group" aria-label={variable.label}>
          {options.length > 8 && <SearchInput label="Search" value={search} onChange={setSearch} />}
          {found.slice(0, LISTED_MAX).map((value) => (
            <Checkbox
              key={value}
              label={titleOf(value)}
              value={chosen.includes(value)}
              onChange={(on) => toggle(value, on)}
            />
          ))}
          {found.length > LISTED_MAX && (
            <span className="muted small">and {found.length - LISTED_MAX} more</span>
          )}
          {found.length === 0 && <span className="muted">No values</span>}
        </div>
      )}
    </Popover>
  );
}

function Control({ choice, onChange }: Props) {
  const { variable, options, chosen } = choice;
  const [value = ''] = chosen;
  if (variable.type === 'textbox') {
    const commit = (typed: string): void => void (typed === value || onChange([typed]));
    return (
      <input
        key={value}
        aria-label={variable.label}
        defaultValue={value}
        onBlur={({ target }) => commit(target.value)}
        onKeyDown={({ key, currentTarget }) => key === 'Enter' && commit(currentTarget.value)}
      />
    );
  }
  if (variable.multi || options.length > LISTED_MAX)
    return <SearchList choice={choice} onChange={onChange} />;
  const titles = options.map((option) => [option.value, option.text] as const);
  return (
    <Select
      label={variable.label}
      value={value}
      all={value === '' ? 'None' : undefined}
      options={variable.includeAll ? [[ALL, 'All'], ...titles] : titles}
      onChange={(next) => onChange([next])}
    />
  );
}

export function VariableControl(props: Props) {
  return (
    <div className="joined">
      <span className="joined-title dashboards-label truncate">{props.choice.variable.label}</span>
      <Control {...props} />
    </div>
  );
}
