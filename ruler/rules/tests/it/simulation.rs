//! A group that runs in simulated time, on series in memory.

use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use sextant_model::{ErrorClass, HistogramSample, Labels, ScopedTenant, SeriesBuf, TenantId, is_stale_nan};
use sextant_promql::{SequenceValue, parse_expr, parse_series};
use sextant_promql_eval::{Cell, EvalContext, EvalParams, evaluate, plan, testing::MemorySource};
use sextant_proto::{
    InstantQuery, InstantSample, QueryClient, QueryFailure, QueryLanguage, WriteError, WriteRequest,
    WriteSink, WriteSummary,
};
use sextant_rules::{Environment, GroupEvaluator, RuleAlert, RuleGroup, parse_group};

#[derive(Default)]
pub struct Backend {
    series: Mutex<MemorySource>,
    /// The samples of each write, as sorted lines of `SERIES VALUE @SECONDS`.
    pub writes: Mutex<Vec<Vec<String>>>,
    /// Queries that contain this text fail, and writes if it is `write`.
    pub broken: Mutex<Option<&'static str>>,
}

impl Backend {
    pub fn promql(&self, text: &str, time: i64) -> Vec<InstantSample> {
        let plan = plan(&parse_expr(text).unwrap(), &EvalParams::instant(time)).unwrap();
        let result = evaluate(&plan, &*self.series.lock(), &EvalContext::new(1 << 20)).expect(text);
        let sample = |labels, cell: &Cell| match cell {
            Cell::Float(value) => InstantSample { labels, value: *value, histogram: None },
            Cell::Histogram(h) => {
                InstantSample { labels, value: 0.0, histogram: Some(Box::new((**h).clone())) }
            }
        };
        result.series().into_iter().map(|series| sample(series.labels, &series.points[0].1)).collect()
    }
}

#[async_trait]
impl QueryClient for Backend {
    async fn query(
        &self,
        _: &ScopedTenant,
        query: InstantQuery<'_>,
    ) -> Result<Vec<InstantSample>, QueryFailure> {
        if self.broken.lock().is_some_and(|text| query.text.contains(text)) {
            return Err(QueryFailure { class: ErrorClass::Unavailable, message: "no ingester".to_owned() });
        }
        Ok(self.promql(query.text, query.time))
    }
}

#[async_trait]
impl WriteSink for Backend {
    async fn write(&self, _: &ScopedTenant, request: WriteRequest) -> Result<WriteSummary, WriteError> {
        if *self.broken.lock() == Some("write") {
            return Err(WriteError::new(ErrorClass::Unavailable, "no leader"));
        }
        let mut lines = Vec::new();
        for series in request.series {
            let (value, t) = match (series.samples.first(), series.histograms.first()) {
                (Some(sample), _) if is_stale_nan(sample.v) => ("stale".to_owned(), sample.t),
                (Some(sample), _) => (sample.v.to_string(), sample.t),
                (None, sample) => sample.map(|sample| (sample.h.test_expression(), sample.t)).unwrap(),
            };
            lines.push(format!("{} {value} @{}", series.labels, t as f64 / 1000.0));
            let (t, v) = series.samples.iter().map(|sample| (sample.t, sample.v)).unzip();
            self.series
                .lock()
                .add(series.labels, SeriesBuf { t, v, start: Vec::new(), h: series.histograms });
        }
        lines.sort();
        self.writes.lock().push(lines);
        Ok(WriteSummary::default())
    }
}

pub fn group(yaml: &str) -> RuleGroup {
    parse_group("", yaml, QueryLanguage::PromQl).unwrap_or_else(|errors| panic!("{errors}"))
}

pub struct Simulation {
    pub backend: Arc<Backend>,
    pub environment: Environment,
    pub evaluator: GroupEvaluator,
}

impl Simulation {
    /// `inputs` are in the notation of PromQL tests, with a sample every `seconds`.
    pub fn new(group: RuleGroup, seconds: i64, inputs: &[impl AsRef<str>]) -> Self {
        let backend = Arc::new(Backend::default());
        for input in inputs {
            let (labels, values) = parse_series(input.as_ref()).unwrap();
            let mut series = SeriesBuf::default();
            for (t, value) in (0..).map(|index| index * seconds * 1000).zip(values) {
                match value {
                    SequenceValue::Omitted => {}
                    SequenceValue::Histogram(h, _) => series.h.push(HistogramSample { t, start: 0, h: *h }),
                    SequenceValue::Float(v) => {
                        series.t.push(t);
                        series.v.push(v);
                    }
                }
            }
            backend.series.lock().add(labels, series);
        }
        let environment = Environment {
            tenant: TenantId::anonymous().unrestricted(),
            queries: backend.clone(),
            writes: backend.clone(),
            external_labels: Labels::from_pairs([("region", "eu")]).unwrap(),
            external_url: "http://sextant".to_owned(),
            interval: seconds * 1000,
            default_query_offset: 0,
            max_alerts_per_rule: 100,
            alert_memory: Default::default(),
        };
        Self { backend, environment, evaluator: GroupEvaluator::new(group) }
    }

    /// Evaluates the group, and returns its changes as sorted lines of `KIND LABELS`.
    pub async fn at(&mut self, seconds: i64) -> Vec<String> {
        self.backend.writes.lock().clear();
        let evaluation = self.evaluator.evaluate(&self.environment, seconds * 1000).await;
        let changes =
            evaluation.changes.iter().map(|change| format!("{:?} {}", change.kind, change.alert.labels));
        let mut changes: Vec<_> = changes.collect();
        changes.sort();
        changes
    }

    /// The writes of the last evaluation.
    pub fn writes(&self) -> Vec<Vec<String>> {
        self.backend.writes.lock().clone()
    }

    pub fn alerts(&self) -> Vec<RuleAlert> {
        let mut alerts: Vec<_> =
            self.evaluator.rules().flat_map(|(_, state)| state.alerts().cloned()).collect();
        alerts.sort_by(|a, b| a.labels.cmp(&b.labels));
        alerts
    }

    pub fn errors(&self) -> Vec<&str> {
        self.evaluator.rules().filter_map(|(_, state)| state.health.error()).collect()
    }
}
