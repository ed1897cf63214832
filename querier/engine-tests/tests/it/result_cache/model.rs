//! Interleaves writes, late writes, flushes, compactions, deletions and refreshes, and compares with `nocache=1`.
//! `SEXTANT_CACHE_SEED` and `SEXTANT_CACHE_ROUNDS` choose another run.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};
use sextant_model::{Histogram, HistogramSample, Labels, Matcher, Sample, Span, TenantId};
use sextant_proto::SeriesWrite;
use sextant_storage_compaction::{SeriesDeletion, delete_lines, delete_series};

use crate::{
    api::Api,
    stack::{Stack, counter},
};

/// In seconds, as are all times here. Not a multiple of any step.
const ORIGIN: i64 = 1_700_000_003;
const QUERIES: &[&str] = &[
    "m",
    "sum by (pod) (rate(m[1m]))",
    "topk(2, sum by (kind) (m % 2))",
    "limitk(1, max by (kind) (m > 20))",
    "m - m offset 5m",
    "avg_over_time(m[2m] offset -1m)",
    "m / on (pod) m @ 1700000500",
    "m - m @ start() + range()",
    "max_over_time(sum(irate(m[step() * 2]))[3m:20s] offset 1m)",
    "increase(m[1m] smoothed)",
    "m > 50 or 0 * m",
    "absent(m{pod='1'}) or vector(time())",
    "scalar(count(m))",
    "sort(count_values('v', m % 3))",
    "quantile(scalar(count(m)) / 3, m)",
    "m + on (kind) m",
    "sum(rate(h[2m]))",
    "max({__name__=~'h|m'})",
    "histogram_quantile(0.5, label_replace(m, 'le', '$1', 'pod', '(.*)'))",
    "count_over_time({app=`a`}[1m])",
    "topk(1, sum by (level) (bytes_over_time({app=`a`} | logfmt [2m] offset 3m)))",
    "max_over_time({app=`a`} | logfmt | unwrap v [45s]) by (pod)",
    "absent_over_time({app=`a`, pod=`1`}[20s])",
];

/// Writes floats, histograms and lines of some pods at some times.
fn write(api: &Api, rng: &mut StdRng, seconds: &[i64]) {
    for pod in 0..4 {
        // Each pod pauses for longer than the lookback, so series come and go.
        let times = Vec::from_iter(seconds.iter().filter(|s| (*s / 150 + pod) % 5 > 1).map(|s| ORIGIN + s));
        if times.is_empty() {
            continue;
        }
        let (kind, pod) = ((pod * 2 % 3).to_string(), pod.to_string());
        let series = |name: &str| SeriesWrite {
            labels: Labels::from_pairs([("__name__", name), ("kind", &kind), ("pod", &pod)]).unwrap(),
            ..SeriesWrite::default()
        };
        let values = Vec::from_iter(times.iter().map(|t| (t * 1000, f64::from(rng.random_range(0..100)))));
        let samples = values.iter().map(|&(t, v)| Sample { t, v, start: 0 }).collect();
        let mut all = vec![SeriesWrite { samples, ..series("m") }];
        let histogram = |&(t, count): &(i64, f64)| {
            let (positive_spans, positive_buckets) = (vec![Span { offset: 0, length: 1 }], vec![count]);
            let h = Histogram { count, positive_spans, positive_buckets, ..Histogram::default() };
            HistogramSample { t, start: 0, h }
        };
        if pod == "0" {
            all.push(SeriesWrite { histograms: values.iter().map(histogram).collect(), ..series("h") });
        }
        api.write_series(all);
        let line = |(t, v): &(i64, f64)| (t * 1_000_000, format!("level=l{} v={v}", v % 3.0));
        api.push_lines(&json!({"app": "a", "pod": pod}), &Vec::from_iter(values.iter().map(line)));
    }
}

/// The response to a PromQL range query, or to a LogQL one if it has a backtick, without statistics.
fn range(api: &Api, query: &str, [start, end, step]: [i64; 3], more: &str) -> Value {
    let prefix = if query.contains('`') { "/loki" } else { "" };
    let path = format!("{prefix}/query_range?start={start}&end={end}&step={step}&stats=detailed{more}");
    let (_, body) = api.call(&path, &[("query", query)]);
    let mut response = serde_json::from_str(&body).unwrap_or_else(|_| json!({"error": body}));
    response.pointer_mut("/data/stats").map(Value::take);
    response
}

/// Sums may differ in the last digits, as they do before and after a flush.
fn is_same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b))
        }
        // With several causes, the message names the first one found.
        (Value::Object(a), Value::Object(b)) => {
            a.keys().eq(b.keys()) && a.iter().all(|(key, a)| key == "error" || is_same(a, &b[key]))
        }
        (Value::String(a), Value::String(b)) => {
            a == b
                || matches!((a.parse::<f64>(), b.parse::<f64>()), (Ok(a), Ok(b)) if (a / b - 1.0).abs() < 1e-12)
        }
        _ => a == b,
    }
}

#[test]
fn cached_results_equal_uncached_ones() {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let rng = &mut StdRng::seed_from_u64(setting("SEXTANT_CACHE_SEED", 1));
    let tenants = |names: &str| {
        Vec::from_iter(names.split('|').map(|name| TenantId::new(name).unwrap().unrestricted()))
    };
    let (mut api, mut now) = (Api::with_shards(2, ""), 900);
    for tenant in ["a", "b"] {
        api.tenants = tenants(tenant);
        write(&api, rng, &Vec::from_iter((0..=now).step_by(15)));
    }
    for round in 0..setting("SEXTANT_CACHE_ROUNDS", 30) {
        for _ in 0..2 {
            api.tenants = tenants(["a", "a", "b"].choose(rng).unwrap());
            let (Stack { ingester, source, compactor, .. }, tenant) = (&api.stack, &api.tenants[0]);
            let past = now - rng.random_range(0..900);
            let [start, end] = [0, rng.random_range(1..200)].map(|after| (ORIGIN + past + after) * 1000);
            let selectors = vec![vec![Matcher::equal("pod", rng.random_range(0..4).to_string())]];
            let deletion = SeriesDeletion { tenant: tenant.id().clone(), selectors, start, end };
            match rng.random_range(0..10) {
                0..3 => {
                    now += 60;
                    write(&api, rng, &[now - 45, now - 30, now - 15, now]);
                }
                3 => write(&api, rng, &[past]),
                4 => write(&api, rng, &[past / 15 * 15]),
                5 => api.flush(),
                6 => api.runtime.block_on(api.stack.flush_and_compact(tenant)),
                7 => {
                    _ = api.runtime.block_on(delete_lines(&**ingester, &source.manifests, &deletion)).unwrap()
                }
                cleans => {
                    api.runtime.block_on(delete_series(&**ingester, &source.manifests, &deletion)).unwrap();
                    if cleans == 9 {
                        api.runtime.block_on(compactor.clean_tombstones(tenant)).unwrap();
                    }
                }
            }
        }
        for (i, query) in QUERIES.iter().enumerate() {
            if rng.random_bool(0.5) {
                continue;
            }
            let tenant = *["a", "a", "a", ["b", "a|b"][i % 2]].choose(rng).unwrap();
            let end = ORIGIN + now + [0, 0, 0, 0, 0, 60, -120, 7].choose(rng).unwrap();
            let times = [end - [600, 600, 600, 300, 900].choose(rng).unwrap(), end, 30];
            let more = *["&lookback_delta=1m", "&lookback_delta=1m", "&lookback_delta=1m&limit=2", ""]
                .choose(rng)
                .unwrap();
            api.tenants = tenants(tenant);
            let cached = range(&api, query, times, more);
            let expected = range(&api, query, times, &format!("{more}&nocache=1"));
            assert!(expected["status"] == "success" || query.contains("on ("), "{query}: {expected}");
            assert!(is_same(&cached, &expected), "round {round}, {query} of {tenant}:\n{cached}\n{expected}");
        }
    }
    let steps = |source| counter(&api.stack.querier, &format!("result_cache_{source}_steps"));
    println!("{} cached and {} evaluated steps", steps("cached"), steps("evaluated"));
    assert!(steps("cached") > steps("evaluated") / 4);
}
