//! Evaluates rule groups at their own intervals over generated samples, in simulated time.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use sextant_model::{
    HistogramSample, Labels, METRIC_NAME, NO_START, ScopedTenant, SeriesBuf, SeriesSet, TenantId, stale_nan,
};
use sextant_promql::{Expr, SequenceValue, parse_expr, parse_metric, parse_series_prefix};
use sextant_promql_eval::{Cell, EvalContext, EvalError, EvalParams, Select, SeriesProvider, evaluate, plan};
use sextant_proto::{
    InstantQuery, InstantSample, QueryClient, QueryFailure, WriteError, WriteRequest, WriteSink, WriteSummary,
};
use sextant_rule_pack::{MARKERS, REQUEST_GROUPS};
use sextant_rules::{Environment, GroupEvaluator, RuleGroup};
use sextant_sources::Table;

/// A sample of a scrape is stored this many milliseconds after its time.
const DELAY: i64 = 3000;

#[derive(Default)]
pub struct World {
    series: Mutex<BTreeMap<String, BTreeMap<Labels, SeriesBuf>>>,
    parsed: Mutex<HashMap<String, Arc<Expr>>>,
}

impl World {
    /// Samples must be added in order. `None` ends the series.
    pub fn add(&self, series: &str, samples: impl IntoIterator<Item = (i64, Option<f64>)>) {
        let labels = parse_metric(series).unwrap_or_else(|error| panic!("{series}: {error}"));
        for (second, value) in samples {
            self.append(&labels, second * 1000, value.unwrap_or_else(stale_nan));
        }
    }

    /// Takes a histogram in the notation of rule tests.
    pub fn add_histogram(&self, series: &str, second: i64, text: &str) {
        let (labels, mut values) = parse_series_prefix(&format!("{series} {text}"), 1).unwrap();
        let SequenceValue::Histogram(h, _) = values.remove(0) else { panic!("{text}") };
        let mut all = self.series.lock();
        let samples = all.entry(labels.metric_name().to_owned()).or_default().entry(labels).or_default();
        samples.h.push(HistogramSample { t: second * 1000, start: NO_START, h: *h });
    }

    fn append(&self, labels: &Labels, time: i64, value: f64) {
        let mut all = self.series.lock();
        let samples =
            all.entry(labels.metric_name().to_owned()).or_default().entry(labels.clone()).or_default();
        if samples.t.last() == Some(&time) {
            samples.t.pop();
            samples.v.pop();
        }
        samples.t.push(time);
        samples.v.push(value);
    }

    /// Runs the rules about requests that a tenant with these series gets, in a range of seconds.
    pub async fn run(self: &Arc<Self>, table: &Table, seconds: std::ops::Range<i64>) {
        let names = BTreeSet::from_iter(self.series.lock().keys().cloned());
        let is_annotated = names.contains("kube_deployment_objective");
        let mut groups = Vec::new();
        for (name, text) in sextant_rule_pack::files(table, &(&table.markers() & &names)) {
            for mut group in sextant_rule_pack::parse(name, &text).unwrap_or_else(|e| panic!("{e}")) {
                let is_marked = |rule: &str| {
                    MARKERS.iter().all(|(name, metric)| *name != rule || names.contains(*metric))
                };
                group.rules.retain(|rule| is_annotated || is_marked(&rule.name));
                if REQUEST_GROUPS.contains(&&*group.name)
                    || (is_annotated && group.name.starts_with("objective"))
                {
                    groups.push(group);
                }
            }
        }
        self.run_groups(groups, seconds).await;
    }

    pub async fn run_groups(self: &Arc<Self>, groups: Vec<RuleGroup>, seconds: std::ops::Range<i64>) {
        let mut groups = Vec::from_iter(groups.into_iter().map(|group| {
            let interval = group.interval.unwrap_or(60_000);
            (group.next_evaluation(interval, seconds.start * 1000), interval, GroupEvaluator::new(group))
        }));
        while let Some((time, interval, group)) =
            groups.iter_mut().filter(|(time, ..)| *time < seconds.end * 1000).min_by_key(|(time, ..)| *time)
        {
            let environment = Environment {
                tenant: TenantId::anonymous().unrestricted(),
                queries: self.clone(),
                writes: self.clone(),
                external_labels: Labels::empty(),
                external_url: String::new(),
                interval: *interval,
                default_query_offset: 0,
                max_alerts_per_rule: usize::MAX,
                alert_memory: Default::default(),
            };
            group.evaluate(&environment, *time).await;
            for (rule, state) in group.rules() {
                assert_eq!(state.health.error(), None, "{} {:?}", rule.name, rule.labels);
            }
            *time += *interval;
        }
    }

    fn evaluate(&self, text: &str, time: i64) -> Result<Vec<InstantSample>, EvalError> {
        let parse = || Arc::new(parse_expr(text).unwrap_or_else(|error| panic!("{error}: {text}")));
        let expr = self.parsed.lock().entry(text.to_owned()).or_insert_with(parse).clone();
        let result = evaluate(
            &plan(&expr, &EvalParams::instant(time))?,
            &Stored(self, time),
            &EvalContext::new(1 << 24),
        )?;
        let samples = result.series().into_iter().map(|series| {
            let Cell::Float(value) = series.points[0].1 else { panic!("a histogram") };
            InstantSample { labels: series.labels, value, histogram: None }
        });
        Ok(samples.collect())
    }

    /// The results of a query, by the values of some labels with slashes between them.
    pub fn values(&self, query: &str, second: i64, labels: &[&str]) -> BTreeMap<String, f64> {
        let mut values = BTreeMap::new();
        for sample in self.evaluate(query, second * 1000).unwrap() {
            let key = Vec::from_iter(labels.iter().filter_map(|name| sample.labels.get(name))).join("/");
            assert_eq!(values.insert(key, sample.value), None, "{query} repeats {}", sample.labels);
        }
        values
    }

    /// The second at which each alert began to fire, by its namespace, environment, workload and name.
    pub fn fired(&self, until: i64) -> BTreeMap<String, f64> {
        let query = r#"ts_of_first_over_time(ALERTS{alertstate="firing"}[1d])"#;
        self.values(query, until, &["namespace", "environment", "workload", "alertname"])
    }
}

/// What has arrived by a time.
struct Stored<'a>(&'a World, i64);

impl SeriesProvider for Stored<'_> {
    fn select(&self, select: &Select) -> Result<SeriesSet, EvalError> {
        let (all, mut set) = (self.0.series.lock(), SeriesSet::new());
        let name = &select.matchers.iter().find(|matcher| matcher.name == METRIC_NAME).unwrap().value;
        let is_recorded = name.contains(':') || name.starts_with("ALERTS");
        let end = select.end_ms.min(if is_recorded { self.1 } else { self.1 - DELAY });
        for (labels, samples) in all.get(name).into_iter().flatten() {
            if select.matchers.iter().all(|matcher| matcher.matches(labels.get(&matcher.name).unwrap_or("")))
            {
                let last = samples.t.partition_point(|t| *t <= end);
                let range = samples.t.partition_point(|t| *t < select.start_ms).min(last)..last;
                let h =
                    samples.h.iter().filter(|h| (select.start_ms..=end).contains(&h.t)).cloned().collect();
                let (t, v) = (samples.t[range.clone()].to_vec(), samples.v[range].to_vec());
                let part = SeriesBuf { t, v, h, ..SeriesBuf::default() };
                if !part.is_empty() {
                    set.push(labels.clone(), &part);
                }
            }
        }
        Ok(set)
    }
}

#[async_trait]
impl QueryClient for World {
    async fn query(
        &self,
        _: &ScopedTenant,
        query: InstantQuery<'_>,
    ) -> Result<Vec<InstantSample>, QueryFailure> {
        let class = sextant_model::ErrorClass::BadRequest;
        self.evaluate(query.text, query.time)
            .map_err(|error| QueryFailure { class, message: error.to_string() })
    }
}

#[async_trait]
impl WriteSink for World {
    async fn write(&self, _: &ScopedTenant, request: WriteRequest) -> Result<WriteSummary, WriteError> {
        for series in request.series {
            series.samples.iter().for_each(|sample| self.append(&series.labels, sample.t, sample.v));
        }
        Ok(WriteSummary::default())
    }
}
