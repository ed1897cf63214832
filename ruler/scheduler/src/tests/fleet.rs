//! The metrics of generated clusters, and PromQL over them.

use std::ops::Range;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::{METRIC_NAME, SeriesBuf, SeriesSet};
use sextant_promql::{Expr, parse_expr, parse_metric};
use sextant_promql_eval::{Cell, EvalContext, EvalError, EvalParams, Select, SeriesProvider, evaluate, plan};

use super::*;

const SCRAPE_SECONDS: usize = 15;

/// The bits of each value, by name, series and time.
type Samples = BTreeMap<String, BTreeMap<Labels, BTreeMap<i64, u64>>>;

#[derive(Default)]
pub struct Series {
    pub samples: Mutex<Samples>,
    /// The times at which samples arrive.
    pub arrivals: BTreeSet<i64>,
    pub has_recordings: AtomicBool,
    /// Of one selector.
    pub series_max: Option<usize>,
    /// As for a tenant that is too large to be preloaded.
    pub refuses_selects: bool,
    /// When the series arrive that do so after their timestamps.
    pub late: BTreeMap<Labels, i64>,
    pub expressions: Mutex<BTreeMap<String, Arc<Expr>>>,
}

/// The samples that have arrived by a time. That is never after the time of a query, so that its result does not depend on when it runs.
struct Arrived<'a>(&'a Series, i64);

impl Series {
    /// A cluster whose node, pod and service each fail for a while. It reports during these seconds, and only `up` in the first minute.
    pub fn add_cluster(&mut self, name: &str, seed: u64, seconds: Range<i64>) {
        let mut random = StdRng::seed_from_u64(seed);
        let [node, pod, errors, down] = [(); 4].map(|()| {
            let start = seconds.start + random.random_range(60..900);
            start..start + random.random_range(60..600)
        });
        let within = |range: &Range<i64>, t: i64| t.clamp(range.start, range.end) - range.start;
        let mut add = |metric: &str, labels: &str, value: &dyn Fn(i64) -> i64| {
            let place = if metric.contains("graph") { "server_cluster" } else { "cluster" };
            let labels =
                parse_metric(&format!("{metric}{{{labels}}}")).unwrap().to_builder().set(place, name).build();
            let series =
                self.samples.get_mut().entry(metric.to_owned()).or_default().entry(labels).or_default();
            for t in
                seconds.clone().step_by(SCRAPE_SECONDS).filter(|t| metric == "up" || *t >= seconds.start + 60)
            {
                series.insert(START + t * 1000, (value(t) as f64).to_bits());
                self.arrivals.insert(START + t * 1000);
            }
        };
        add("up", "job='kube-state-metrics', instance='kube-state-metrics'", &|_| 1);
        add("up", "job='kubelet'", &|_| 1);
        add("kube_node_status_condition", "node='a', condition='Ready', status='true'", &|t| {
            (!node.contains(&t)).into()
        });
        let of_pod = |more| format!("namespace='shop', pod='db-0', {more}");
        add("kube_pod_info", &of_pod("created_by_kind='StatefulSet', created_by_name='db'"), &|_| 1);
        add("kube_pod_status_phase", &of_pod("phase='Running'"), &|_| 1);
        add("kube_pod_container_status_restarts_total", &of_pod(""), &|_| 3);
        add("kube_pod_container_status_waiting_reason", &of_pod("reason='CrashLoopBackOff'"), &|t| {
            pod.contains(&t).into()
        });
        let served = |status| {
            format!(
                "namespace='shop', service='web', span_kind='SPAN_KIND_SERVER', status_code='STATUS_CODE_{status}'"
            )
        };
        add("traces_spanmetrics_calls_total", &served("OK"), &|t| 2 * (t - within(&down, t)));
        add("traces_spanmetrics_calls_total", &served("ERROR"), &|t| 5 * within(&errors, t));
        let edge = "client_cluster='edge', server_namespace='shop', server='web'";
        add("traces_service_graph_request_total", edge, &|t| t);
        add("traces_service_graph_request_failed_total", edge, &|t| within(&down, t));
    }

    pub fn add(&mut self, series: &str, second: i64, value: i64) {
        let (labels, time) = (parse_metric(series).unwrap(), START + second * 1000);
        let metric = self.samples.get_mut().entry(labels.metric_name().to_owned()).or_default();
        metric.entry(labels).or_default().insert(time, (value as f64).to_bits());
        self.arrivals.insert(time);
    }

    pub fn add_late(&mut self, series: &str, second: i64, arrival: i64) {
        self.add(series, second, 0);
        self.late.insert(parse_metric(series).unwrap(), START + arrival * 1000);
        self.arrivals.insert(START + arrival * 1000);
    }

    pub fn write(&self, request: WriteRequest) {
        self.has_recordings.store(true, SeqCst);
        let mut all = self.samples.lock();
        for series in request.series {
            let metric = all.entry(series.labels.metric_name().to_owned()).or_default();
            metric
                .entry(series.labels)
                .or_default()
                .extend(series.samples.iter().map(|s| (s.t, s.v.to_bits())));
        }
    }

    fn parsed(&self, text: &str) -> Arc<Expr> {
        let parse = || Arc::new(parse_expr(text).unwrap());
        self.expressions.lock().entry(text.to_owned()).or_insert_with(parse).clone()
    }

    pub fn query(&self, query: InstantQuery<'_>, now: i64) -> Result<Vec<InstantSample>, QueryFailure> {
        let plan = plan(&self.parsed(query.text), &EvalParams::instant(query.time)).unwrap();
        let result = evaluate(&plan, &Arrived(self, now.min(query.time)), &EvalContext::new(1 << 24))
            .map_err(|error| QueryFailure { class: ErrorClass::Unprocessable, message: error.to_string() })?;
        let samples = result.series().into_iter().map(|series| {
            let Cell::Float(value) = series.points[0].1 else { panic!("a histogram") };
            InstantSample { labels: series.labels, value, histogram: None }
        });
        Ok(samples.collect())
    }

    pub fn query_range(&self, text: &str, steps: Steps, now: i64) -> Vec<RangeSeries> {
        let params = EvalParams::range(steps.first, steps.last, steps.interval);
        let plan = plan(&parse_expr(text).unwrap(), &params).unwrap();
        let result = evaluate(&plan, &Arrived(self, now), &EvalContext::new(1 << 24)).unwrap();
        let float =
            |(time, cell)| if let Cell::Float(value) = cell { (time, value) } else { panic!("a histogram") };
        let all = result.series().into_iter();
        all.map(|series| (series.labels, series.points.into_iter().map(float).collect())).collect()
    }

    /// The samples in a range that have arrived by a time.
    pub fn select(&self, matchers: &[Matcher], range: &RangeInclusive<i64>, arrived_by: i64) -> SeriesSet {
        let (all, mut set) = (self.samples.lock(), SeriesSet::new());
        let (names, others): (Vec<_>, Vec<_>) = matchers.iter().partition(|m| m.name == METRIC_NAME);
        let metrics = all.iter().filter(|(name, _)| names.iter().all(|m| m.matches(name)));
        for (labels, samples) in metrics.flat_map(|(_, series)| series) {
            if others.iter().rev().all(|m| m.matches(labels.get(&m.name).unwrap_or("")))
                && self.late.get(labels).is_none_or(|arrival| *arrival <= arrived_by)
            {
                let inside =
                    samples.range(range.start()..).take_while(|(t, _)| **t <= arrived_by.min(*range.end()));
                let (t, v) = inside.map(|(t, bits)| (*t, f64::from_bits(*bits))).unzip();
                let part = SeriesBuf { t, v, ..SeriesBuf::default() };
                if !part.is_empty() {
                    set.push(labels.clone(), &part);
                }
            }
        }
        set
    }
}

impl SeriesProvider for Arrived<'_> {
    fn select(&self, select: &Select) -> Result<SeriesSet, EvalError> {
        let set = self.0.select(&select.matchers, &(select.start_ms..=select.end_ms), self.1);
        match self.0.series_max {
            Some(max) if set.len() > max => Err(EvalError::Source("too many series".to_owned())),
            _ => Ok(set),
        }
    }
}
