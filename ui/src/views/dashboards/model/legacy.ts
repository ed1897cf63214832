// Rewrites the schemas of older Grafana versions in today's terms.

import { clamp, flag, isObject, number, object, objects, own, text, texts, type Json } from './json';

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
      const w = clamp(Math.round((number(panel.span) ?? 4) * 2), 1, 24);
      const h = Math.ceil((parseInt(text(panel.height) || text(row.height)) || 250) / ROW_PIXELS);
      if (x + w > 24) [x, y] = [0, y + 1];
      // The layout moves panels down until they fit, so `y` only has to order them.
      placed.push({ json: { ...panel, gridPos: { x, y, w, h } }, source: panel });
      x += w;
    }
    y++;
    return placed;
  });
}

const CALCS: Record<string, string> = { avg: 'mean', current: 'lastNotNull', total: 'sum' };
const calc = (name: string): string => own(CALCS, name) ?? name;

function override(name: string, properties: Json): Json {
  return {
    matcher: { id: name.startsWith('/') ? 'byRegexp' : 'byName', options: name },
    properties: Object.entries(properties).flatMap(([id, value]) =>
      value === undefined ? [] : { id, value },
    ),
  };
}

const fixed = (fixedColor: unknown): Json => ({ mode: 'fixed', fixedColor });

function steps(limits: unknown, colors: unknown): Json {
  const values = [
    null,
    ...texts(limits).flatMap((limit) => limit.split(',').flatMap((one) => number(one) ?? [])),
  ];
  return { steps: values.map((value, index) => ({ value, color: texts(colors)[index] })) };
}

function graph(panel: Json): Json {
  const [left = {}, right = {}] = objects(panel.yaxes);
  const legend = object(panel.legend);
  const properties = (key: string, value: unknown): Json =>
    own<Json>(
      {
        alias: {},
        zindex: {},
        yaxis: value === 2 ? { 'custom.axisPlacement': 'right', unit: right.format } : {},
        color: { color: fixed(value) },
        transform: { 'custom.transform': value },
        stack: { 'custom.stacking': { mode: value ? 'normal' : 'none' } },
        fill: { 'custom.fillOpacity': (number(value) ?? 0) * 10 },
        linewidth: { 'custom.lineWidth': value },
        dashes: { 'custom.lineStyle': { fill: value ? 'dash' : 'solid' } },
        legend: { 'custom.hideFrom': { legend: !value } },
        bars: { 'custom.drawStyle': value ? 'bars' : 'line' },
        lines: value ? { 'custom.drawStyle': 'line' } : {},
      },
      key,
    ) ?? { [key]: value };
  const lines = objects(panel.thresholds).map(({ value, colorMode }) => ({
    value,
    color: colorMode === 'warning' ? 'orange' : colorMode === 'ok' ? 'green' : 'red',
  }));
  const overrides = [
    ...Object.entries(object(panel.aliasColors)).map(([name, color]) =>
      override(name, { color: fixed(color) }),
    ),
    ...objects(panel.seriesOverrides).map(({ $$hashKey, ...given }) => {
      const all = Object.entries(given).flatMap((entry) => Object.entries(properties(...entry)));
      return override(text(given.alias), Object.fromEntries(all));
    }),
  ];
  const custom = {
    drawStyle: flag(panel.bars) ? 'bars' : panel.lines === false && flag(panel.points) ? 'points' : 'line',
    stacking: { mode: !flag(panel.stack) ? 'none' : flag(panel.percentage) ? 'percent' : 'normal' },
    spanNulls: panel.nullPointMode === 'connected',
    scaleDistribution: { type: (number(left.logBase) ?? 1) > 1 ? 'log' : 'linear' },
    thresholdsStyle: { mode: 'line' },
  };
  const { format: unit = texts(panel.y_formats)[0], min, max } = left;
  const calcs = ['min', 'max', 'avg', 'current', 'total'].filter((name) => legend.values && legend[name]);
  const mode = text(object(panel.xaxis).mode) || 'time';
  return {
    type: mode === 'time' ? 'timeseries' : `graph with the x-axis mode ${mode}`,
    fieldConfig: {
      defaults: { unit, min, max, decimals: panel.decimals, custom, thresholds: { steps: [{}, ...lines] } },
      overrides,
    },
    options: {
      legend: { showLegend: legend.show, placement: legend.rightSide && 'right', calcs: calcs.map(calc) },
    },
  };
}

const valueMaps = ({ valueMaps, rangeMaps }: Json): Json[] => [...objects(valueMaps), ...objects(rangeMaps)];

function singlestat(panel: Json): Json {
  const gauge = object(panel.gauge);
  const { format: unit, decimals, prefix, postfix: suffix } = panel;
  const thresholds = steps(panel.thresholds, panel.colors);
  const [min, max] = [gauge.minValue, gauge.maxValue];
  const named = panel.valueName === 'name';
  return {
    type: flag(gauge.show) ? 'gauge' : 'stat',
    fieldConfig: {
      defaults: { unit, decimals, prefix, suffix, min, max, thresholds, mappings: valueMaps(panel) },
    },
    options: {
      reduceOptions: { calcs: [calc(named ? 'current' : text(panel.valueName) || 'avg')] },
      textMode: named ? 'name' : 'auto',
      colorMode: flag(panel.colorBackground) ? 'background' : flag(panel.colorValue) ? 'value' : 'none',
      graphMode: flag(object(panel.sparkline).show) ? 'area' : 'none',
    },
  };
}

const TABLE_TRANSFORMS: Record<string, string> = {
  table: 'merge',
  timeseries_to_rows: 'seriesToRows',
  timeseries_to_columns: 'joinByField',
  timeseries_aggregations: 'reduce',
};

function table(panel: Json): Json {
  // The first style that matches a column applies, whereas the last override does.
  const overrides = objects(panel.styles)
    .toReversed()
    .map((style) =>
      override(text(style.pattern), {
        displayName: text(style.alias),
        unit: style.unit,
        decimals: style.decimals,
        mappings: valueMaps(style),
        thresholds: steps(style.thresholds, style.colors),
        links: flag(style.link) ? [{ title: style.linkTooltip, url: style.linkUrl }] : [],
        'custom.hidden': style.type === 'hidden',
        'custom.cellOptions': { type: style.colorMode ? 'color-text' : 'auto' },
      }),
    );
  const transform = text(panel.transform) || 'table';
  const reducers = objects(panel.columns).map(({ value }) => calc(text(value)));
  return {
    type: 'table',
    fieldConfig: { overrides },
    transformations: [{ id: own(TABLE_TRANSFORMS, transform) ?? transform, options: { reducers } }],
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
    return { ...panel, type: 'piechart', fieldConfig: { defaults: { unit: panel.format } }, options };
  }
  if (type === 'text' && panel.content !== undefined) {
    return { ...panel, options: { content: panel.content, mode: panel.mode, ...object(panel.options) } };
  }
  if (type === 'heatmap' && isObject(panel.yAxis)) {
    return { ...panel, options: { yAxis: { unit: panel.yAxis.format } } };
  }
  const { fieldOptions } = object(panel.options);
  if (!isObject(fieldOptions) || panel.fieldConfig) return panel;
  return {
    ...panel,
    fieldConfig: fieldOptions,
    options: { ...object(panel.options), reduceOptions: fieldOptions },
  };
}
