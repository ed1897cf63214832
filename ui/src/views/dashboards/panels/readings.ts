// Reduces series to the single values that stats, gauges and pie charts show.

import { boundsOf, display, shareOf, styled, type Bounds, type Display, type Styled } from '../model/config';
import { indexesOf, numbersOf, reduce, type Cell } from '../model/frames';
import { flag, number, object, regexOf, text, texts } from '../model/json';
import type { PanelProps } from './props';

export interface Reading extends Display {
  name: string;
  value: Cell;
  field: Styled;
  bounds: Bounds;
  /** Of the way from the minimum to the maximum. */
  share: number;
}

export const READINGS_MAX = 200;

export function readingsOf({ panel, scope, data }: PanelProps): Reading[] {
  const { calcs, values: everyRow, fields: wanted, limit } = object(panel.options.reduceOptions);
  const pattern = text(wanted);
  const isWanted = ({ title }: Styled): boolean =>
    title === pattern || (pattern.startsWith('/') && regexOf(pattern).test(title));
  const found = data.frames.flatMap((frame) => {
    const all = (pattern ? frame.fields : numbersOf(frame)).map((field) => styled(field, panel, scope));
    const fields = all.filter((field) => !pattern || isWanted(field));
    if (!flag(everyRow)) {
      return fields.map((field) => ({
        field,
        name: field.title,
        value: reduce(texts(calcs)[0] ?? 'lastNotNull', field.values),
      }));
    }
    const labels = frame.fields.filter(({ type }) => type === 'string');
    return indexesOf(frame).flatMap((i) =>
      fields.flatMap((field) => {
        const parts = [...labels.map(({ values }) => text(values[i])), fields.length > 1 ? field.title : ''];
        const value = field.values[i] ?? null;
        return value === null ? [] : { field, name: parts.join(' ').trim() || field.title, value };
      }),
    );
  });
  const kept = flag(everyRow) ? found.slice(0, number(limit)) : found;
  const values = kept.map(({ value }) => value);
  return kept.map((one) => {
    const bounds = boundsOf(one.field.config, kept.length > 1 ? values : one.field.values);
    return { ...one, ...display(one.field, one.value, bounds), bounds, share: shareOf(one.value, bounds) };
  });
}
