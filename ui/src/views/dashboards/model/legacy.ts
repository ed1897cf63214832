// Rewrites the schemas of older Grafana versions in today's terms.

import { clamp, flag, isObject, number, object, objects, text, type Json } from './json';
import { aliasColors, calc, steps, valueMaps } from './legacy/fields';
import { graph } from './legacy/graph';
import { table } from './legacy/table';

const ROW_PIXELS = 38;

/** `rows` with panels of `span` twelfths, as a list of panels on the grid. `source` is the stored panel. */
export function fromRows(rows: Json[]): { json: Json; source: Json }[] {
  const titled = rows.some((row) => flag(row.showTitle) || flag(row.collapse) || text(row.repeat));
  let y = 0;
  return rows.flatMap((row) => {
    if (row.repeatIteration && row.repeatRowId) return [];
    const header = { type: 'row', title: row.title, repeat: row.repeat, collapsed: row.collapse };
    const placed = titled ? [{ json: { ...header, gridPos: { y: y++ } } as Json, source: row }] : [];
    let x = 0;
    for (const panel of objects(row.panels)) {
      const w = clamp(Math.round((number(panel.span) || 4) * 2), 1, 24);
      const h = Math.ceil((parseInt(text(panel.height) || text(row.height)) || 250) / ROW_PIXELS);
      if (x + w > 24) [x, y] = [0, y + 1];
      // The layout moves panels down until they fit, so `y` only has to order them.
      const maxPerRow = Math.floor(12 / (number(panel.minSpan) || 3));
      placed.push({ json: { maxPerRow, ...panel, gridPos: { x, y, w, h } }, source: panel });
      x += w;
    }
    y++;
    return placed;
  });
}

function singlestat(panel: Json): Json {
  const gauge = object(panel.gauge);
  const { format: unit, decimals, prefix, postfix: suffix, nullText: noValue } = panel;
  const thresholds = steps(panel.thresholds, panel.colors);
  const [min, max] = [gauge.minValue ?? 0, gauge.maxValue ?? 100];
  const named = panel.valueName === 'name';
  const column = objects(panel.targets).some(({ format }) => format === 'table')
    ? text(panel.tableColumn)
    : '';
  const reduceOptions =
    panel.valueName === 'last_time'
      ? { fields: 'Time', calcs: ['last'] }
      : { fields: column, calcs: [calc(named || column ? 'current' : text(panel.valueName || 'avg'))] };
  return {
    type: flag(gauge.show) ? 'gauge' : 'stat',
    fieldConfig: {
      defaults: { unit, decimals, prefix, suffix, noValue, min, max, thresholds, mappings: valueMaps(panel) },
    },
    options: {
      reduceOptions,
      textMode: named && !column ? 'name' : 'auto',
      colorMode: flag(panel.colorBackground) ? 'background' : flag(panel.colorValue) ? 'value' : 'none',
      graphMode: flag(object(panel.sparkline).show) ? 'area' : 'none',
    },
  };
}

/** A panel of today's types and options. Others pass through. */
export function modernize(panel: Json): Json {
  const type = text(panel.type);
  if (type === 'graph') return { ...panel, ...graph(panel) };
  if (type === 'singlestat' || type === 'grafana-singlestat-panel') return { ...panel, ...singlestat(panel) };
  if (type === 'table-old' || (type === 'table' && panel.styles)) return { ...panel, ...table(panel) };
  if (type === 'grafana-piechart-panel') {
    const options = {
      pieType: panel.pieType,
      reduceOptions: { calcs: [calc(text(panel.valueName) || 'current')] },
    };
    return {
      ...panel,
      type: 'piechart',
      fieldConfig: {
        defaults: { unit: panel.format, decimals: panel.decimals },
        overrides: aliasColors(panel),
      },
      options,
    };
  }
  if (type === 'text' && panel.content !== undefined) {
    return { ...panel, options: { content: panel.content, mode: panel.mode, ...object(panel.options) } };
  }
  if (type === 'heatmap' && isObject(panel.yAxis)) {
    return { ...panel, options: { yAxis: { unit: panel.yAxis.format }, ...object(panel.options) } };
  }
  const { fieldOptions } = object(panel.options);
  if (!isObject(fieldOptions) || panel.fieldConfig) return panel;
  // Grafana 6 had a list of thresholds, at first beside the defaults.
  const { thresholds, mappings, title } = { ...fieldOptions, ...object(fieldOptions.defaults) };
  const defaults = {
    displayName: title,
    ...object(fieldOptions.defaults),
    mappings,
    thresholds: Array.isArray(thresholds) ? { steps: thresholds } : thresholds,
  };
  return {
    ...panel,
    fieldConfig: { ...fieldOptions, defaults },
    options: { ...object(panel.options), reduceOptions: fieldOptions },
  };
}
