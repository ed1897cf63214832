import { useMemo } from 'react';
import { Table, type Column } from '../../components/Table';
import { formatValue } from '../../lib/format';
import { nameFilter, shares, type Flame, type Values } from './flame';

interface Props {
  flame: Flame;
  functions: Values[];
  search: string;
  onSearch: (name: string) => void;
  /** Omits the columns that a table beside the graph has no room for. */
  narrow: boolean;
}

/** Sorting more by name would block the page. Those with the largest totals are kept. */
export const ROWS_MAX = 5000;

function columnsOf(flame: Flame, narrow: boolean): Column<Values>[] {
  const name: Column<Values> = { title: 'Function', mono: true, minWidth: 140, value: (row) => row.name };
  const number = (
    title: string,
    unit: string,
    value: (row: Values) => number,
    width = 84,
  ): Column<Values> => ({
    title,
    unit,
    value,
    width: narrow ? width : 130,
  });
  const share = (title: string, side: 0 | 1, self: boolean) =>
    number(title, 'percentunit', (row) => shares(flame, row, self)[side]);
  if (!flame.isDiff) {
    const [self, total] = [
      number('Self', flame.unit, (row) => row.self),
      number('Total', flame.unit, (row) => row.total),
    ];
    return narrow
      ? [name, self, total]
      : [name, self, share('Self share', 1, true), total, share('Total share', 1, false)];
  }
  const change = (title: string, self: boolean): Column<Values> => {
    const points = (row: Values): number =>
      shares(flame, row, self).reduce((before, after) => after - before) * 100;
    return {
      ...number(title, 'none', points, 116),
      render: (row) => {
        const value = Math.round(points(row) * 10) / 10;
        const tone = value === 0 ? 'neutral' : value > 0 ? 'danger' : 'ok';
        return (
          <span
            className={`toned tone-${tone}`}
          >{`${value > 0 ? '+' : ''}${formatValue(value, 'none', 1)} pp`}</span>
        );
      },
    };
  };
  if (narrow) return [name, change('Self change', true)];
  return [
    name,
    share('Baseline self', 0, true),
    share('Self', 1, true),
    change('Self change', true),
    change('Total change', false),
  ];
}

/** The functions by their own cost. A click finds one in the graph. */
export function TopTable({ flame, functions, search, onSearch, narrow }: Props) {
  const rows = useMemo(() => {
    // The narrow table of a diff has only self values.
    const shown =
      narrow && flame.isDiff ? functions.filter(({ self, baseSelf }) => self + baseSelf > 0) : functions;
    // A function that was chosen in the table leaves the others in it.
    const top = shown.slice(0, ROWS_MAX);
    if (!search || top.some(({ name }) => name === search)) return top;
    const matches = nameFilter(search);
    return shown.filter(({ name }) => matches(name)).slice(0, ROWS_MAX);
  }, [flame, functions, narrow, search]);
  const columns = useMemo(() => columnsOf(flame, narrow), [flame, narrow]);
  return (
    <Table
      label="Top functions"
      rows={rows}
      columns={columns}
      defaultSort={flame.isDiff ? '-Self change' : '-Self'}
      maxHeight="fill"
      isSelected={({ name }) => name === search}
      onRowClick={({ name }) => onSearch(name === search ? '' : name)}
    />
  );
}
