//! PromQL on rollups, compared with a tenant that has the same writes and is never compacted.

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_limits::{Limits, TenantLimits};
use sextant_model::{
    Histogram, HistogramSample, Labels, MatchOp, Matcher, Sample, ScopedTenant, TenantId, stale_nan,
};
use sextant_promql_eval::{Cell, QueryKind};
use sextant_proto::{SelectLimits, SeriesWrite, WriteRequest, WriteSink};
use sextant_querier_engine::{PromAnswer, PromQuery, Selection};
use sextant_storage::Resolution;
use sextant_storage_compaction::{SeriesDeletion, delete_series};

use crate::stack::Stack;

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// Nine hours of samples, ten to twelve days ago, across the end of a window.
struct Twins {
    stack: Stack,
    raw: ScopedTenant,
    rolled: ScopedTenant,
    from: i64,
}

fn labels(name: &str, pod: usize) -> Labels {
    Labels::from_pairs([("__name__", name.to_owned()), ("pod", pod.to_string())]).unwrap()
}

/// A series with jitter, gaps and resets. Unless it is `plain`, it also has staleness markers, odd values and start timestamps.
fn series(name: &str, pod: usize, times: std::ops::Range<i64>, plain: bool, rng: &mut StdRng) -> SeriesWrite {
    let mut out = SeriesWrite { labels: labels(name, pod), ..SeriesWrite::default() };
    let (mut t, mut total, mut start) = (times.start, 0.0, 0);
    while t < times.end {
        if rng.random_bool(0.004) {
            (total, start) = (0.0, if plain || pod == 0 { 0 } else { t - 5 });
        }
        total += f64::from(rng.random_range(10..20)) / 10.0;
        let odd = [stale_nan(), f64::NAN, f64::INFINITY, -0.0, 0.0]
            .get(rng.random_range(0..1500))
            .copied()
            .filter(|_| !plain);
        let v =
            odd.unwrap_or(if name == "gauge" { f64::from(rng.random_range(0..999)) / 10.0 } else { total });
        if name == "histogram" || (name == "mixed" && t > times.start + 5 * HOUR + 20 * MINUTE) {
            let h = Histogram { count: total, zero_count: total, sum: total, ..Histogram::default() };
            out.histograms.push(HistogramSample { t, start, h });
        } else {
            out.samples.push(Sample { t, v, start });
        }
        let gap = !plain && rng.random_bool(0.004);
        t += if gap { rng.random_range(1..70) * MINUTE } else { 15_000 + rng.random_range(0..=pod as i64) };
    }
    out
}

impl Twins {
    async fn start(seed: u64, queriers: usize, plain: bool) -> Self {
        let from = (chrono::Utc::now().timestamp_millis() / (2 * DAY) - 5) * 2 * DAY - 5 * HOUR;
        let [raw, rolled] = ["raw", "rolled"].map(|name| TenantId::new(name).unwrap().unrestricted());
        let twins = Self { stack: Stack::start_with(1, queriers).await, raw, rolled, from };
        let rng = &mut StdRng::seed_from_u64(seed);
        let names = [("x_total", 0), ("x_total", 1), ("x", 2), ("gauge", 0), ("histogram", 0), ("mixed", 0)];
        twins
            .write(names.map(|(name, pod)| series(name, pod, from..from + 9 * HOUR, plain, rng)).into())
            .await;
        twins.stack.ingester.flush_now().await.unwrap();
        twins.write(vec![series("other", 0, from..from + 9 * HOUR, plain, rng)]).await;
        twins
    }

    async fn write(&self, series: Vec<SeriesWrite>) {
        for tenant in [&self.raw, &self.rolled] {
            let request = WriteRequest { series: series.clone(), ..WriteRequest::default() };
            assert!(self.stack.distributor.write(tenant, request).await.unwrap().refused.is_empty());
        }
    }

    async fn delete(&self, name: &str, start: i64, end: i64) {
        for tenant in [self.raw.clone(), self.rolled.clone()] {
            let selectors = vec![vec![Matcher::new("__name__", MatchOp::Equal, name).unwrap()]];
            let deletion = SeriesDeletion { tenant: tenant.id().clone(), selectors, start, end };
            delete_series(&*self.stack.ingester, &self.stack.source.manifests, &deletion).await.unwrap();
        }
    }

    fn query(&self, text: &str, shift: i64, step: i64) -> PromQuery {
        let (start, end) = (self.from + shift, self.from + 10 * HOUR);
        PromQuery {
            query: text.to_owned(),
            kind: QueryKind::Range,
            start,
            end,
            step,
            timeout: None,
            lookback: None,
            partial: false,
        }
    }

    /// The answers of the raw and of the compacted tenant.
    async fn both(&self, query: &PromQuery) -> (PromAnswer, PromAnswer) {
        let run = async |tenant: &ScopedTenant| {
            self.stack.querier.promql(std::slice::from_ref(tenant), query.clone()).await.unwrap()
        };
        (run(&self.raw).await, run(&self.rolled).await)
    }

    async fn rollups_read(&self, text: &str, shift: i64, step: i64) -> String {
        let plan = self.stack.querier.explain(
            std::slice::from_ref(&self.rolled),
            self.query(text, shift, step),
            true,
        );
        plan.await.unwrap().lines().filter_map(|line| line.strip_prefix("Rollups: ")).collect()
    }

    /// Compares random queries bit for bit, and returns how many read fewer samples.
    async fn assert_same(&self, queries: usize, rng: &mut StdRng) -> usize {
        let functions = [
            "rate",
            "rate",
            "increase",
            "delta",
            "resets",
            "count_over_time",
            "min_over_time",
            "max_over_time",
        ];
        let others =
            ["first_over_time", "last_over_time", "present_over_time", "avg_over_time", "changes", "irate"];
        let mut cheaper = 0;
        for _ in 0..queries {
            let name = ["x_total", "x_total", "x_total", "x", "x", "gauge", "gauge", "mixed", "histogram"]
                [rng.random_range(0..9)];
            let unit = [5, 60][rng.random_range(0..2)];
            let term = |rng: &mut StdRng| {
                let function = functions.iter().chain(&functions).chain(&others).nth(rng.random_range(0..26));
                let (range, offset) = (rng.random_range(1..4) * unit, rng.random_range(1..3) * unit);
                match function {
                    Some(function) if rng.random() => format!("{function}({name}[{range}m])"),
                    Some(function) => format!("{function}({name}[{range}m] offset {offset}m)"),
                    None if rng.random() => format!("timestamp({name})"),
                    None => name.to_owned(),
                }
            };
            let text = match rng.random_range(0..8) {
                0 => format!("{} + {}", term(rng), term(rng)),
                1 => format!("max_over_time(({})[2h:{unit}m])", term(rng)),
                _ => term(rng),
            };
            let shift = if rng.random_bool(0.1) { 61_000 } else { rng.random_range(0..3) * unit * MINUTE };
            let query = self.query(&text, shift, rng.random_range(1..3) * unit * MINUTE);
            let (raw, rolled) = self.both(&query).await;
            assert_eq!(
                (bits(&rolled), &rolled.warnings, &rolled.infos),
                (bits(&raw), &raw.warnings, &raw.infos),
                "{query:?}"
            );
            cheaper += usize::from(rolled.stats.storage.samples * 3 < raw.stats.storage.samples * 2);
        }
        cheaper
    }
}

fn bits(answer: &PromAnswer) -> Vec<String> {
    let cell = |cell: &Cell| match cell {
        Cell::Float(v) => format!("{v} {:x}", v.to_bits()),
        Cell::Histogram(h) => h.to_string(),
    };
    let series = answer.result.series();
    series
        .iter()
        .flat_map(|s| s.points.iter().map(move |(t, c)| format!("{} {t} {}", s.labels, cell(c))))
        .collect()
}

fn floats(answer: &PromAnswer) -> Vec<(i64, f64)> {
    let float =
        |(t, cell): (i64, Cell)| if let Cell::Float(v) = cell { (t, v) } else { panic!("a histogram") };
    answer.result.series().into_iter().flat_map(|s| s.points).map(float).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn rollups_give_the_results_of_raw_samples() {
    for (seed, queriers) in [(1, 1), (2, 3)] {
        let (twins, rng) = (Twins::start(seed, queriers, false).await, &mut StdRng::seed_from_u64(seed));
        let (stack, from) = (&twins.stack, twins.from);
        stack.flush_and_compact(&twins.rolled).await;
        assert!(twins.assert_same(60, rng).await >= 20);
        twins.write(vec![series("x_total", 0, from + HOUR..from + 2 * HOUR, false, rng)]).await;
        twins.write(vec![series("gauge", 0, from + 9 * HOUR..from + 10 * HOUR, false, rng)]).await;
        twins.assert_same(15, rng).await;
        stack.ingester.flush_now().await.unwrap();
        twins.assert_same(15, rng).await;
        twins.delete("x_total", from + 6 * HOUR + 7 * MINUTE, from + 6 * HOUR + 18 * MINUTE).await;
        twins.assert_same(15, rng).await;
        stack.compactor.clean_tombstones(&twins.rolled).await.unwrap();
        stack.flush_and_compact(&twins.rolled).await;
        assert!(twins.assert_same(15, rng).await >= 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_shows_the_coarsest_rollup_that_is_exact() {
    let twins = Twins::start(3, 1, true).await;
    let stack = &twins.stack;
    stack.ingester.flush_now().await.unwrap();
    stack.compactor.compact(&twins.rolled).await.unwrap();
    let cases = [
        ("rate(x_total[1h])", 0, "1h"),
        ("rate(x_total[10m])", 0, "5m"),
        ("rate(x_total[1h])", 5 * MINUTE, "5m"),
        ("max_over_time(gauge[1h])", 0, "1h"),
        ("gauge", 0, "1h"),
        ("rate(x_total[1h])", MINUTE, ""),
        ("rate(x_total[61m])", 0, ""),
        ("rate(gauge[1h])", 0, ""),
        ("sum_over_time(gauge[1h])", 0, ""),
        ("rate(histogram[1h])", 0, ""),
    ];
    for (text, shift, want) in cases {
        assert_eq!(
            twins.rollups_read(text, shift, HOUR).await.split(' ').next(),
            Some(want),
            "{text} {shift}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rollups_answer_after_the_raw_samples_have_expired() {
    let twins = Twins::start(4, 1, true).await;
    let (stack, from, rolled) = (&twins.stack, twins.from, std::slice::from_ref(&twins.rolled));
    let age_s = |hours: i64| (chrono::Utc::now().timestamp_millis() - from - hours * HOUR) / 1000 - 1234;
    let text = format!(
        "overrides: {{rolled: {{retention: {}s, rollup_5m_retention: {}s, rollup_1h_retention: 1y}}}}",
        age_s(6),
        age_s(3)
    );
    stack.limits.replace(Limits::from_yaml(&text, &TenantLimits::default()).unwrap());
    stack.flush_and_compact(&twins.rolled).await;
    let manifest = stack.source.manifests.refresh(&twins.rolled).await.unwrap();
    let tier = |t| manifest.blocks.iter().find(|b| b.overlaps(t, t)).unwrap().downsampled_to();
    let tiers = [2, 4, 8].map(|hours| tier(from + hours * HOUR));
    assert_eq!(tiers, [Some(Resolution::OneHour), Some(Resolution::FiveMinutes), None]);

    // The relative error that is allowed at every step.
    let cases = [
        ("rate(x_total[2h])", 0, HOUR, 0.0),
        (r#"count_over_time({__name__=~"gauge|x"}[1h])"#, 0, HOUR, 0.0),
        ("count_over_time(mixed[1h])", 0, HOUR, 0.0),
        ("min_over_time(gauge[1h])", 0, HOUR, 0.0),
        ("histogram_count(histogram)", 0, HOUR, 0.0),
        ("avg_over_time(gauge[1h])", 0, HOUR, 1e-9),
        ("histogram_count(increase(histogram[1h]))", 0, HOUR, 1e-9),
        // The series begin and end inside these windows, whose edges cut no bucket.
        ("increase(x_total[30d] offset -1d)", 1234, HOUR, 0.0),
        ("count_over_time(histogram[30d] offset -1d)", 1234, HOUR, 0.0),
        ("histogram_count(increase(histogram[30d] offset -1d))", 1234, HOUR, 1e-9),
        ("histogram_count(increase(histogram[30d]))", 0, HOUR, 1e-9),
        ("increase(x_total[30d])", 2 * HOUR + 1234, 7 * MINUTE, 0.05),
        ("count(x_total)", 1234, MINUTE, 0.0),
        ("count_over_time(x_total[30m])", 31 * MINUTE, 7 * MINUTE, 0.05),
        ("rate(x_total[20m])", 21 * MINUTE, 7 * MINUTE, 0.2),
        ("histogram_count(rate(histogram[20m]))", 21 * MINUTE, 7 * MINUTE, 0.2),
    ];
    for (text, shift, step, error) in cases {
        let end = from + if shift == 0 { 10 } else { 9 } * HOUR;
        let (raw, rolled) = twins.both(&PromQuery { end, ..twins.query(text, shift, step) }).await;
        let (want, got) = (floats(&raw), floats(&rolled));
        assert!(!want.is_empty() && want.len() == got.len(), "{text}: {want:?} {got:?}");
        for (want, got) in want.into_iter().zip(got) {
            assert!(
                want.0 == got.0 && (want.1 - got.1).abs() <= error * want.1.abs(),
                "{text}: {want:?} {got:?}"
            );
        }
        assert!(rolled.infos.iter().any(|info| info.contains("1h rollups")), "{:?}", rolled.infos);
    }
    assert_eq!(twins.both(&twins.query("gauge", 8 * HOUR, MINUTE)).await.1.infos, [""; 0]);

    let old = Selection {
        matchers: Vec::new(),
        start: from,
        end: from + 2 * HOUR,
        limits: SelectLimits::default(),
    };
    let names = async || {
        stack.querier.dataset(rolled).await.unwrap().label_values(&old, Some("__name__")).await.unwrap()
    };
    assert_eq!(names().await, ["gauge", "histogram", "mixed", "other", "x", "x_total"]);
    twins.delete("gauge", i64::MIN, i64::MAX).await;
    assert_eq!(floats(&twins.both(&twins.query("gauge", 1234, MINUTE)).await.1), []);
    stack.compactor.clean_tombstones(&twins.rolled).await.unwrap();
    assert!(stack.source.manifests.refresh(&twins.rolled).await.unwrap().tombstones.is_empty());
    assert_eq!(names().await, ["histogram", "mixed", "other", "x", "x_total"]);
}
