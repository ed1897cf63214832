// Runs a panel's queries.

import { loadLines, toMillis, type Line } from '../../api/logs';
import { parseSample, rawInstant, rawRange, toSeries, type RawSeries } from '../../api/query';
import { searchTraces, type FoundTrace } from '../../api/traces';
import type { FetchContext } from '../../api/useFetch';
import { toHeatmap, type HeatmapData } from '../../chart/histogram';
import type { Series } from '../../chart/types';
import type { Labels } from '../../lib/quote';
import { mask } from '../../lib/syntax';
import { parseDuration, parseTime, SECOND, stepOf, type TimeRange } from '../../lib/time';
import { keepFairly } from '../../lib/turns';
import { isMetricQuery } from '../logs/query';
import { loadChart } from '../traces/metrics';
import { separateBuckets } from './model/buckets';
import type { PanelModel, Target } from './model/dashboard';
import { labelFields, legendOf, seriesFrame, tableFrame, type Frame } from './model/frames';
import { clamp, flag, number, text } from './model/json';
import { fillQuery, fillText, timeValues, withValues, type Scope } from './model/template';

export interface PanelData {
  range: TimeRange;
  frames: Frame[];
  lines: Line[];
  traces: FoundTrace[];
  heatmap?: HeatmapData;
  warnings: string[];
}

/** The agent's default. */
const SCRAPE_INTERVAL = 30 * SECOND;
const SERIES_MAX = 1000;
const LINES = 1000;
/** Many dashboards sort range queries, which changes nothing. */
const HARMLESS = /sort is ineffective/;

/** The step of a query, and the built-in variables that follow from it. */
export function timing(range: TimeRange, panel?: PanelModel, target?: Target, scope: Scope = new Map()) {
  const duration = (value: unknown): number | undefined =>
    parseDuration(fillText(text(value), scope).replace(/^>/, ''));
  const points = clamp(number(panel?.json.maxDataPoints) ?? 300, 1, 1000);
  const factor = clamp(number(target?.json.intervalFactor) ?? 1, 1, 10);
  const own = duration(target?.json.interval) ?? duration(target?.language === 'logql' && target.json.step);
  const step = Math.max(
    own ?? duration(panel?.json.interval) ?? SCRAPE_INTERVAL,
    stepOf(range, points / factor),
  );
  const scrape = Math.max(own ?? 0, SCRAPE_INTERVAL);
  return { step, values: timeValues(range, step, Math.max(step + scrape, 4 * scrape)) };
}

/** A panel can have a range of its own, or be shifted into the past. */
export function rangeOf({ json }: PanelModel, scope: Scope, picked: TimeRange): TimeRange {
  const [last = '', shift = ''] = [json.timeFrom, json.timeShift].map((value) =>
    fillText(text(value), scope),
  );
  const from = last ? parseTime(last.startsWith('now') ? last : `now-${last}`, picked.to) : picked.from;
  const back = shift ? parseDuration(shift) : 0;
  if (from === undefined || back === undefined)
    throw new Error(`Unsupported: panel time range ${last} ${shift}`);
  return { from: from - back, to: picked.to - back };
}

/** The query as it is sent. */
export function queryOf(panel: PanelModel, target: Target, scope: Scope, range: TimeRange): string {
  return fillQuery(target.query, withValues(scope, timing(range, panel, target, scope).values));
}

type Part = Partial<PanelData> & { raw?: RawSeries[]; times?: number[] };

async function logLines(context: FetchContext, { refId, json }: Target, query: string): Promise<Part> {
  const { lines } = await loadLines(context, query, clamp(number(json.maxLines) || LINES, 1, 10_000));
  const fields: Frame['fields'] = [
    { name: 'Time', type: 'time', values: lines.map(({ ns }) => toMillis(ns)) },
    { name: 'Line', type: 'string', values: lines.map((line) => line.text) },
    ...labelFields(lines.map(({ stream, fields }) => ({ ...stream, ...fields }))),
  ];
  return { lines, frames: [{ refId, fields }] };
}

async function runTarget(
  context: FetchContext,
  panel: PanelModel,
  target: Target,
  scope: Scope,
): Promise<Part> {
  const { refId, language, json } = target;
  if (!language || !target.query) return {};
  const query = queryOf(panel, target, scope, context.range);
  const format = fillText(text(json.legendFormat), scope);
  const name = (labels: Labels): string => legendOf(format, labels, query);
  const framed = (found: Series[], warnings: string[] = []): Part => {
    const series = json.format === 'heatmap' ? separateBuckets(found) : found;
    if (
      json.format === 'table' ||
      (language === 'logql' && panel.type === 'table' && json.queryType === 'instant')
    ) {
      return {
        warnings,
        frames: [tableFrame(refId, series, panel.targets.length > 1 ? `Value #${refId}` : 'Value')],
      };
    }
    const cut = series.length > SERIES_MAX ? [`Showing ${SERIES_MAX} of ${series.length} series.`] : [];
    return {
      warnings: [...warnings, ...cut],
      frames: keepFairly(series, SERIES_MAX, ({ labels }) => labels).map((one) => seriesFrame(refId, one)),
    };
  };
  if (language === 'traceql') {
    if (/\|\s*(rate|\w+_over_time)\s*\(/.test(mask(query)))
      return framed((await loadChart(context, query)).series);
    return { traces: (await searchTraces(context, query, clamp(number(json.limit) ?? 50, 1, 1000))).traces };
  }
  if (language === 'logql' && !isMetricQuery(query)) return logLines(context, target, query);
  // With both, a table shows the instant, and other panels show the range.
  if ((flag(json.instant) && (!flag(json.range) || panel.type === 'table')) || json.queryType === 'instant') {
    const { data, warnings } = await rawInstant(language, context, query);
    const series = data.map(({ metric, value, histogram }) => {
      const values = [parseSample(value?.[1] ?? histogram?.[1].count ?? 'NaN')];
      return { name: name(metric), labels: metric, times: [context.range.to], values };
    });
    if (panel.type !== 'histogram') return framed(series, warnings);
    const raw = data.map(({ metric, value, histogram }) => ({
      metric,
      values: value && [value],
      histograms: histogram && [histogram],
    }));
    return { ...framed(series, warnings), raw, times: [Math.floor(context.range.to)] };
  }
  const { step } = timing(context.range, panel, target, scope);
  const { data, times, warnings } = await rawRange(language, context, query, step);
  return { ...framed(toSeries(data.result, times, name), warnings), raw: data.result, times };
}

/** A query that fails is a warning if another one succeeds. */
export async function loadPanel(
  { signal, range: picked }: FetchContext,
  panel: PanelModel,
  scope: Scope,
): Promise<PanelData> {
  const range = rangeOf(panel, scope, picked);
  const outcomes = await Promise.allSettled(
    panel.targets.map((one) => runTarget({ signal, range }, panel, one, scope)),
  );
  const parts = outcomes.map((outcome, i): Part => {
    if (outcome.status === 'fulfilled') return outcome.value;
    if (outcomes.every(({ status }) => status === 'rejected')) throw outcome.reason;
    return { warnings: [`Query ${panel.targets[i]?.refId} failed: ${(outcome.reason as Error).message}`] };
  });
  const raw =
    panel.type === 'heatmap' || panel.type === 'histogram' ? parts.flatMap((part) => part.raw ?? []) : [];
  return {
    range,
    frames: parts.flatMap((part) => part.frames ?? []),
    lines: parts.flatMap((part) => part.lines ?? []).sort((a, b) => Number(b.ns - a.ns)),
    traces: parts.flatMap((part) => part.traces ?? []),
    heatmap: toHeatmap(raw, parts.find((part) => part.times)?.times ?? []),
    warnings: [...new Set(parts.flatMap((part) => part.warnings ?? []))].filter((one) => !HARMLESS.test(one)),
  };
}
