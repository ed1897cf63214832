// Repeats rows and panels, and places the panels of each row on the grid of 24 columns.

import type { Box, Dashboard, PanelModel } from './dashboard';
import { clamp, number, text } from './json';
import type { Scope } from './template';

export const COLUMNS = 24;
export const REPEATS_MAX = 100;
export const PANELS_MAX = 1000;

/** One copy of a row or panel, with the variables as it sees them. */
export interface Copy {
  key: string;
  panel: PanelModel;
  scope: Scope;
}

export interface Section {
  header?: Copy;
  cells: (Copy & { box: Box })[];
}

export function layOut({ rows }: Dashboard, variables: Scope): { sections: Section[]; cut: boolean } {
  let [cut, room] = [false, PANELS_MAX];
  const copies = (panel: PanelModel, scope: Scope, prefix: string): Copy[] => {
    const name = text(panel.json.repeat);
    const { values = [], texts, literal } = scope.get(name) ?? {};
    const most = Math.min(room, REPEATS_MAX);
    cut ||= Math.max(1, values.length) > most;
    const made = values.slice(0, most).map((value, i) => ({
      key: `${prefix}${panel.key}:${value}`,
      panel,
      scope: new Map(scope).set(name, { values: [value], texts: [texts?.[i] ?? value], literal }),
    }));
    if (values.length === 0 && most > 0) return (room--, [{ key: prefix + panel.key, panel, scope }]);
    room -= made.length;
    return made;
  };
  const place = (panels: PanelModel[], header?: Copy): Section => {
    const bottoms = new Array<number>(COLUMNS).fill(0);
    const cells = panels.flatMap((panel) => {
      const made = copies(panel, header?.scope ?? variables, header ? `${header.key}/` : '');
      const across = made.length > 1 && panel.json.repeatDirection !== 'v';
      const perRow = Math.min(made.length, clamp(Math.round(number(panel.json.maxPerRow) ?? 4), 1, 12));
      const edge = (column: number): number => Math.round((column * COLUMNS) / perRow);
      if (across) bottoms.fill(Math.max(...bottoms));
      return made.map((copy, i) => {
        const { x, w } = across
          ? { x: edge(i % perRow), w: edge((i % perRow) + 1) - edge(i % perRow) }
          : panel.box;
        const y = Math.max(...bottoms.slice(x, x + w));
        bottoms.fill(y + panel.box.h, x, x + w);
        return { ...copy, box: { x, y, w, h: panel.box.h } };
      });
    });
    return { header, cells };
  };
  const sections = rows.flatMap(({ header, panels }) =>
    header ? copies(header, variables, '').map((copy) => place(panels, copy)) : place(panels),
  );
  return { sections, cut };
}
