//! Interleaves writes, late writes, flushes, compactions, deletions and refreshes, and compares with `nocache=1`.
//! `SEXTANT_CACHE_SEED` and `SEXTANT_CACHE_ROUNDS` choose another run.

use prost::Message;
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};
use sextant_model::{Histogram, Span};
use sextant_proto::remote_write::{self, Label, SampleV1, TimeSeriesV1, WriteRequestV1};

use super::{ORIGIN, PROTOBUF, post, range};
use crate::{
    binary::{Sextant, encode},
    ledger::{ask, metric},
};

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
fn write(sextant: &Sextant, rng: &mut StdRng, tenant: &str, seconds: &[i64]) {
    let (mut timeseries, mut streams) = (Vec::new(), Vec::new());
    for pod in 0..4 {
        // Each pod pauses for longer than the lookback, so series come and go.
        let times = Vec::from_iter(seconds.iter().filter(|s| (*s / 150 + pod) % 5 > 1).map(|s| ORIGIN + s));
        let labels = |name: &str| {
            let pairs = [
                ("__name__", name.to_owned()),
                ("kind", (pod * 2 % 3).to_string()),
                ("pod", pod.to_string()),
            ];
            Vec::from(pairs.map(|(name, value)| Label { name: name.into(), value }))
        };
        let values = Vec::from_iter(times.iter().map(|t| (t * 1000, f64::from(rng.random_range(0..100)))));
        let samples = values.iter().map(|&(timestamp, value)| SampleV1 { value, timestamp }).collect();
        timeseries.push(TimeSeriesV1 { labels: labels("m"), samples, ..TimeSeriesV1::default() });
        let histogram = |&(t, count): &(i64, f64)| {
            let (positive_spans, positive_buckets) = (vec![Span { offset: 0, length: 1 }], vec![count]);
            remote_write::Histogram::of(
                t,
                &Histogram { count, positive_spans, positive_buckets, ..Histogram::default() },
            )
        };
        if pod == 0 {
            let histograms = values.iter().map(histogram).collect();
            timeseries.push(TimeSeriesV1 { labels: labels("h"), histograms, ..TimeSeriesV1::default() });
        }
        let line = |(t, v): &(i64, f64)| json!([format!("{t}000000"), format!("level=l{} v={v}", v % 3.0)]);
        let lines = Vec::from_iter(values.iter().map(line));
        streams.push(json!({"stream": {"app": "a", "pod": pod.to_string()}, "values": lines}));
    }
    timeseries.retain(|series| series.samples.len() + series.histograms.len() > 0);
    let samples = WriteRequestV1 { timeseries, metadata: Vec::new() }.encode_to_vec();
    for (path, kind, body) in [
        ("/api/v1/push", PROTOBUF, snap::raw::Encoder::new().compress_vec(&samples).unwrap()),
        ("/loki/api/v1/push", "application/json", json!({"streams": streams}).to_string().into()),
    ] {
        assert_eq!(ask(sextant, Some(tenant), path, kind, body).unwrap(), (204, String::new()));
    }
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
    let folder = tempfile::tempdir().unwrap();
    let args = [
        "--agent.host-metrics=false",
        "--ingester.shards=2",
        "--multi-tenancy=true",
        "--http.admin-api=true",
    ];
    let sextant = Sextant::start(folder.path(), &args, None);
    let mut now = 900;
    for tenant in ["a", "b"] {
        write(&sextant, rng, tenant, &Vec::from_iter((0..=now).step_by(15)));
    }
    for round in 0..setting("SEXTANT_CACHE_ROUNDS", 30) {
        for _ in 0..2 {
            let tenant = *["a", "a", "b"].choose(rng).unwrap();
            let past = now - rng.random_range(0..900);
            let times = format!("start={}&end={}", ORIGIN + past, ORIGIN + past + rng.random_range(1..200));
            let pod = encode(&format!("{{pod=\"{}\"}}", rng.random_range(0..4)));
            match rng.random_range(0..10) {
                0..3 => {
                    now += 60;
                    write(&sextant, rng, tenant, &[now - 45, now - 30, now - 15, now]);
                }
                3 => write(&sextant, rng, tenant, &[past]),
                4 => write(&sextant, rng, tenant, &[past / 15 * 15]),
                5 => post(&sextant, Some(tenant), "/api/v1/admin/flush"),
                6 => post(&sextant, Some(tenant), "/api/v1/admin/flush?compact=true"),
                7 => post(&sextant, Some(tenant), &format!("/loki/api/v1/delete?query={pod}&{times}")),
                cleans => {
                    post(
                        &sextant,
                        Some(tenant),
                        &format!("/api/v1/admin/tsdb/delete_series?match[]={pod}&{times}"),
                    );
                    if cleans == 9 {
                        post(&sextant, Some(tenant), "/api/v1/admin/tsdb/clean_tombstones");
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
            let (cached, _) = range(&sextant, Some(tenant), query, times, more);
            let (expected, _) = range(&sextant, Some(tenant), query, times, &format!("{more}&nocache=1"));
            assert!(expected["status"] == "success" || query.contains("on ("), "{query}: {expected}");
            assert!(is_same(&cached, &expected), "round {round}, {query} of {tenant}:\n{cached}\n{expected}");
        }
    }
    let steps = |source| metric(&sextant, &format!("sextant_querier_result_cache_{source}_steps_total"));
    println!("{} cached and {} evaluated steps", steps("cached"), steps("evaluated"));
    assert!(steps("cached") > steps("evaluated") / 4.0);
}
