// Turns classic and native histograms into the cells of a heatmap.

import { parseSample, type RawSeries } from '../api/query';

export interface HeatmapData {
  times: number[];
  /** Ascending. Row `i` is between `bounds[i]` and `bounds[i + 1]`. */
  bounds: number[];
  /** For each time, the count in each row. */
  counts: Float64Array[];
  most: number;
}

interface Bucket {
  seconds: number;
  lower: number;
  upper: number;
  count: number;
}

function nativeBuckets(result: RawSeries[]): Bucket[] {
  return result.flatMap(({ histograms = [] }) =>
    histograms.flatMap(([seconds, { buckets = [] }]) =>
      buckets.map(([, lower, upper, count]) => ({
        seconds,
        lower: parseSample(lower),
        upper: parseSample(upper),
        count: parseSample(count),
      })),
    ),
  );
}

/** The series of one classic histogram differ only in `le`, and each includes those below it. */
function classicBuckets(result: RawSeries[]): Bucket[] {
  const histograms = new Map<string, { upper: number; values: [number, string][] }[]>();
  for (const { metric, values = [] } of result) {
    const { le = 'NaN', ...labels } = metric;
    const [key, upper] = [JSON.stringify(labels), parseSample(le)];
    if (!Number.isNaN(upper)) histograms.set(key, [...(histograms.get(key) ?? []), { upper, values }]);
  }
  return [...histograms.values()].flatMap((series) => {
    const below = new Map<number, { upper: number; total: number }>();
    return series
      .sort((a, b) => a.upper - b.upper)
      .flatMap(({ upper, values }) =>
        values.map(([seconds, text]) => {
          const previous = below.get(seconds) ?? { upper: upper > 0 ? 0 : -Infinity, total: 0 };
          const total = Math.max(parseSample(text) || 0, previous.total);
          below.set(seconds, { upper, total });
          return { seconds, lower: previous.upper, upper, count: total - previous.total };
        }),
      );
  });
}

/** Sums all histograms of a range query. A bucket that spans several rows is spread evenly over them. */
export function toHeatmap(result: RawSeries[], times: number[]): HeatmapData | undefined {
  const buckets = [...nativeBuckets(result), ...classicBuckets(result)];
  const bounds = [...new Set(buckets.flatMap(({ lower, upper }) => [lower, upper]))].sort((a, b) => a - b);
  if (bounds.length === 0) return undefined;
  // A zero bucket may have no width, and still needs a row.
  if (bounds.length === 1 || buckets.some(({ lower, upper }) => lower === upper)) {
    bounds.splice(Math.max(0, bounds.indexOf(0)), 0, 0);
  }
  const [start = 0, second = start + 1] = times;
  const counts = times.map(() => new Float64Array(bounds.length - 1));
  const rows = new Map(bounds.map((bound, row) => [bound, row]));
  let most = 0;
  for (const { seconds, lower, upper, count } of buckets) {
    const column = counts[Math.round((seconds * 1000 - start) / (second - start))];
    const end = rows.get(upper) ?? 0;
    const first = Math.min(rows.get(lower) ?? 0, end - 1);
    for (let row = first; column && count > 0 && row < end; row++) {
      most = Math.max(most, (column[row] = (column[row] ?? 0) + count / (end - first)));
    }
  }
  return { times, bounds, counts, most };
}
