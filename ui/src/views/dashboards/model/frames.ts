// Query results as tables of columns, which transformations and panels work on.

import type { Series } from '../../../chart/types';
import { seriesName, type Labels } from '../../../lib/quote';
import { own } from './json';

export type Cell = string | number | null;

export interface Field {
  name: string;
  /** The name before a legend format, a join or a transformation changed it. */
  original?: string;
  type: 'time' | 'number' | 'string';
  values: Cell[];
  labels?: Labels;
  refId?: string;
}

export interface Frame {
  refId?: string;
  fields: Field[];
}

export const lengthOf = ({ fields }: Frame): number => fields[0]?.values.length ?? 0;
export const indexesOf = (frame: Frame): number[] => Array.from({ length: lengthOf(frame) }, (_, i) => i);
export const timeOf = ({ fields }: Frame): Field | undefined => fields.find(({ type }) => type === 'time');
export const numbersOf = ({ fields }: Frame): Field[] => fields.filter(({ type }) => type === 'number');
export const isCalled = (field: Field, name: string): boolean =>
  field.name === name || field.original === name;

export function fieldOf({ fields }: Frame, name: string): Field | undefined {
  return fields.find((field) => field.name === name) ?? fields.find((field) => field.original === name);
}

export function renamed(field: Field, name: string): Field {
  return { ...field, name, original: field.original ?? field.name };
}

/** The rows at these indexes. An absent index gives an empty row. */
export function pickRows(frame: Frame, indexes: (number | undefined)[]): Frame {
  const pick = ({ values }: Field): Cell[] =>
    indexes.map((i) => (i === undefined ? null : (values[i] ?? null)));
  return { ...frame, fields: frame.fields.map((field) => ({ ...field, values: pick(field) })) };
}

/** Applies a format such as `{{pod}}`. Without one, a single label is shown by its value. */
export function legendOf(format: string, labels: Labels, query: string): string {
  const values = Object.values(labels);
  const automatic =
    values.length === 0 ? query : values.length === 1 ? (values[0] ?? '') : seriesName(labels);
  if (!format || format === '__auto') return automatic;
  return (
    format.replace(/\{\{([^{}]*)\}\}/g, (_, name: string) => own(labels, name.trim()) ?? '') || automatic
  );
}

export function seriesFrame(refId: string, { name, labels, times, values }: Series): Frame {
  const value: Field = { name, original: labels?.__name__ ?? 'Value', type: 'number', values, labels, refId };
  return { refId, fields: [{ name: 'Time', type: 'time', values: times }, value] };
}

export function labelFields(rows: Labels[], refId?: string): Field[] {
  const names = [...new Set(rows.flatMap((labels) => Object.keys(labels)))].sort();
  return names.map((name) => ({
    name,
    type: 'string',
    refId,
    values: rows.map((row) => own(row, name) ?? null),
  }));
}

/** A row for each sample, and a column for each label. */
export function tableFrame(refId: string, series: Series[], valueName: string): Frame {
  const rows = series.flatMap(({ labels = {}, times, values }) =>
    values.flatMap((value, i) => (value === null ? [] : { labels, value, time: times[i] ?? null })),
  );
  return {
    refId,
    fields: [
      { name: 'Time', type: 'time', refId, values: rows.map(({ time }) => time) },
      ...labelFields(
        rows.map(({ labels }) => labels),
        refId,
      ),
      { name: valueName, type: 'number', refId, values: rows.map(({ value }) => value) },
    ],
  };
}

const sum = (values: number[]): number => values.reduce((total, value) => total + value, 0);
const least = (values: number[]): number => values.reduce((a, b) => Math.min(a, b));
const most = (values: number[]): number => values.reduce((a, b) => Math.max(a, b));
const present = (cells: Cell[]): Cell[] => cells.filter((cell) => cell !== null && !Number.isNaN(cell));
const numeric =
  (reduce: (values: number[]) => number) =>
  (cells: Cell[]): Cell => {
    const values = present(cells).filter((cell) => typeof cell === 'number');
    return values.length > 0 ? reduce(values) : null;
  };

function median(values: number[]): number {
  const [sorted, middle] = [values.toSorted((a, b) => a - b), (values.length - 1) / 2];
  return sum([sorted[Math.floor(middle)] ?? 0, sorted[Math.ceil(middle)] ?? 0]) / 2;
}

/** What a counter gained. After a reset, it has counted from 0. */
function increase(values: number[]): number {
  return sum(
    values.slice(1).map((value, i) => (value < (values[i] ?? 0) ? value : value - (values[i] ?? 0))),
  );
}

/** Grafana's calculations. A series has `null` at each step without a sample, so `last` skips those too. */
export const REDUCERS: Record<string, [title: string, reduce: (cells: Cell[]) => Cell | undefined]> = {
  lastNotNull: ['Last *', (cells) => present(cells).at(-1)],
  last: ['Last', (cells) => cells.findLast((cell) => cell !== null)],
  firstNotNull: ['First *', (cells) => present(cells)[0]],
  first: ['First', (cells) => cells.find((cell) => cell !== null)],
  min: ['Min', numeric(least)],
  max: ['Max', numeric(most)],
  mean: ['Mean', numeric((values) => sum(values) / values.length)],
  median: ['Median', numeric(median)],
  sum: ['Total', numeric(sum)],
  range: ['Range', numeric((values) => most(values) - least(values))],
  diff: ['Difference', numeric((values) => (values.at(-1) ?? 0) - (values[0] ?? 0))],
  delta: ['Delta', numeric(increase)],
  count: ['Count', (cells) => present(cells).length],
  distinctCount: ['Distinct count', (cells) => new Set(present(cells)).size],
};

export function reduce(name: string, cells: Cell[]): Cell {
  return own(REDUCERS, name)?.[1](cells) ?? null;
}

export const reducerTitle = (name: string): string => own(REDUCERS, name)?.[0] ?? name;
