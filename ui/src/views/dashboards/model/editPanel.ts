// Applies the panel dialog to a stored dashboard. What the user did not change stays as it is.

import { hasOldRows, readDashboard, type Language, type PanelModel } from './dashboard';
import { formatOf, mapPanels, targetJson } from './edit';
import { object, objects, text, type Json } from './json';
import { COLUMNS } from './layout';
import { fromRows } from './legacy';

/** The first schema with `gridPos`. */
const GRID_SCHEMA = 16;

export interface PanelDraft {
  title: string;
  type: string;
  unit: string;
  /** `stored` is the target that the query came from. */
  queries: { language: Language; query: string; stored?: Json }[];
  width: number;
  /** Among the panels of its row, from 0. */
  position: number;
}

/** The panels in the row of this one, in order. */
export function siblingsOf(json: Json, { key }: PanelModel): PanelModel[] {
  return readDashboard(json).rows.find(({ panels }) => panels.some((one) => one.key === key))?.panels ?? [];
}

export function draftOf(json: Json, panel: PanelModel): PanelDraft {
  const { title, type, targets, box, options } = panel;
  return {
    title,
    type,
    unit: text(object(type === 'heatmap' ? options.yAxis : object(panel.json.fieldConfig).defaults).unit),
    queries: targets.flatMap(({ language, query, json: stored }) =>
      language ? { language, query, stored } : [],
    ),
    width: box.w,
    position: siblingsOf(json, panel).findIndex(({ key }) => key === panel.key),
  };
}

/** These show one value of each series, so an instant query suits them. */
const REDUCING_TYPES = ['stat', 'gauge', 'bargauge', 'piechart'];
const NO_FORMAT = { format: undefined, instant: undefined, range: undefined, queryType: undefined };

/** Hidden targets and those of unsupported sources are not in the dialog, and stay. */
function editedTargets(panel: PanelModel, old: PanelDraft, { queries, type }: PanelDraft): Json[] {
  const keepsFormat = type === old.type || (REDUCING_TYPES.includes(type) && !formatOf(old.type));
  const format = keepsFormat ? {} : { ...NO_FORMAT, ...formatOf(type) };
  const targets = objects(panel.json.targets).flatMap((target): Json[] => {
    const [before, after] = [old.queries, queries].map((all) => all.find(({ stored }) => stored === target));
    if (!after) return before ? [] : [target];
    // Overrides refer to it, also if it was only implied by the order.
    const refId = panel.targets.find(({ json }) => json === target)?.refId;
    if (after.language !== before?.language)
      return [
        {
          ...target,
          ...NO_FORMAT,
          expr: undefined,
          query: undefined,
          refId,
          ...targetJson({ ...after, type }),
        },
      ];
    const query = after.language === 'traceql' ? { query: after.query } : { ...format, expr: after.query };
    return [{ ...target, refId, ...query }];
  });
  for (const added of queries.filter(({ stored, query }) => !stored && query.trim())) {
    let number = targets.length + 1;
    while (targets.some(({ refId }) => refId === `Q${number}`)) number++;
    targets.push({ refId: `Q${number}`, ...targetJson({ ...added, type }) });
  }
  return targets;
}

function editedContent(panel: PanelModel, old: PanelDraft, draft: PanelDraft): Json {
  const { title, type, unit, queries } = draft;
  const isSame = JSON.stringify([type, unit, queries]) === JSON.stringify([old.type, old.unit, old.queries]);
  if (isSame && title === old.title) return panel.source;
  const hasLibraryModel = panel.source.libraryPanel && panel.type !== 'library panel';
  if (isSame && !hasLibraryModel) return { ...panel.source, title };
  const [config, { options }] = [object(panel.json.fieldConfig), panel];
  const withUnit =
    type === 'heatmap'
      ? { options: { ...options, yAxis: { ...object(options.yAxis), unit } } }
      : { fieldConfig: { ...config, defaults: { ...object(config.defaults), unit: unit || undefined } } };
  const isMixed = queries.some(({ language }) => language !== old.queries[0]?.language);
  return {
    ...panel.json,
    // A library's model, or the settings of an older schema, would override the new ones.
    libraryPanel: undefined,
    styles: undefined,
    yAxis: panel.json.yAxis && { ...object(panel.json.yAxis), format: unit },
    gridPos: panel.source.gridPos,
    ...(isMixed && { datasource: { type: 'datasource', uid: '-- Mixed --' } }),
    title,
    type,
    targets: editedTargets(panel, old, draft).map((target) =>
      isMixed ? { ...target, datasource: target.datasource ?? panel.json.datasource } : target,
    ),
    ...withUnit,
  };
}

function onGrid(json: Json): Json {
  if (!hasOldRows(json)) return json;
  const panels = fromRows(objects(json.rows)).map((one) => one.json);
  return { ...json, rows: undefined, panels, schemaVersion: GRID_SCHEMA };
}

/** Lays out the panels of one row again, from left to right, and moves the later rows down as needed. */
function rearranged(json: Json, key: string, { width, position }: PanelDraft): Json {
  const { rows } = readDashboard(json);
  const index = rows.findIndex(({ panels }) => panels.some((one) => one.key === key));
  const { header, panels = [] } = rows[index] ?? {};
  const moved = panels.filter((one) => one.key === key);
  const places = new Map<Json, Json>();
  let [x, y] = [0, header ? header.box.y + 1 : 0];
  let bottom = y;
  for (const one of panels.filter((one) => one.key !== key).toSpliced(position, 0, ...moved)) {
    const w = one.key === key ? width : one.box.w;
    if (x + w > COLUMNS) [x, y] = [0, bottom];
    places.set(one.source, { x, y, w, h: one.box.h });
    [x, bottom] = [x + w, Math.max(bottom, y + one.box.h)];
  }
  const later = rows.slice(index + 1).flatMap((row) => [row.header ?? [], row.panels].flat());
  const shift = Math.max(0, bottom - (later[0]?.box.y ?? 0));
  for (const { source, box } of later) places.set(source, { ...object(source.gridPos), y: box.y + shift });
  return mapPanels(json, (one) => [places.has(one) ? { ...one, gridPos: places.get(one) } : one]);
}

/** `panel` must have been read from `json`. */
export function withEditedPanel(json: Json, panel: PanelModel, draft: PanelDraft): Json {
  const old = draftOf(json, panel);
  const edited = mapPanels(json, (one) => [one === panel.source ? editedContent(panel, old, draft) : one]);
  const isMoved = draft.width !== old.width || draft.position !== old.position;
  return isMoved ? rearranged(onGrid(edited), panel.key, draft) : edited;
}
