//! The series of a test, and PromQL over them.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use sextant_model::{
    ErrorClass, Histogram, HistogramSample, Labels, METRIC_NAME, MatchOp, NO_START, ResetHint, ScopedTenant,
    SeriesBuf, SeriesSet,
};
use sextant_promql::{Expr, SequenceValue};
use sextant_promql_eval::{
    Cell, EvalContext, EvalError, EvalParams, QueryResult, Select, SeriesProvider, evaluate, plan,
};
use sextant_proto::{
    InstantQuery, InstantSample, QueryClient, QueryFailure, QueryLanguage, WriteError, WriteFence,
    WriteRequest, WriteSink, WriteSummary,
};

use super::TestOptions;

pub struct Memory {
    by_name: Mutex<BTreeMap<String, BTreeMap<Labels, SeriesBuf>>>,
    /// Each rule is evaluated at every step.
    parsed: Mutex<HashMap<String, Arc<Expr>>>,
    /// The step of a subquery that has none.
    subquery_step: i64,
    options: TestOptions,
}

impl Memory {
    pub fn new(subquery_step: i64, options: &TestOptions) -> Self {
        Self { by_name: Mutex::default(), parsed: Mutex::default(), subquery_step, options: options.clone() }
    }

    /// As in Prometheus, a sample is dropped unless it is the newest of its series.
    pub fn append(&self, labels: &Labels, t: i64, value: SequenceValue) {
        let mut by_name = self.by_name.lock();
        let series =
            by_name.entry(labels.metric_name().to_owned()).or_default().entry(labels.clone()).or_default();
        let (last_float, last_histogram) = (series.t.last().copied(), series.h.last());
        if last_float.max(last_histogram.map(|last| last.t)) >= Some(t) {
            return;
        }
        match value {
            SequenceValue::Omitted => {}
            SequenceValue::Float(v) => {
                series.t.push(t);
                series.v.push(v);
            }
            SequenceValue::Histogram(mut h, _) => {
                let previous = last_histogram.filter(|last| Some(last.t) > last_float);
                h.reset_hint = stored_hint(&h, previous.map(|previous| &previous.h));
                series.h.push(HistogramSample { t, start: NO_START, h: *h });
            }
        }
    }

    fn conflicts(&self, labels: &Labels, t: i64, value: f64) -> bool {
        let by_name = self.by_name.lock();
        let series = by_name.get(labels.metric_name()).and_then(|metric| metric.get(labels));
        let stored = series.filter(|series| series.t.last() == Some(&t)).and_then(|series| series.v.last());
        // Staleness markers are NaNs.
        stored.is_some_and(|stored| stored.partial_cmp(&value).is_some_and(|order| order.is_ne()))
    }

    pub fn promql(&self, text: &str, time: i64) -> Result<Vec<InstantSample>, String> {
        let expr = self.parse(text)?;
        let params = EvalParams { default_subquery_step_ms: self.subquery_step, ..EvalParams::instant(time) };
        let context = EvalContext::new(params.max_samples);
        let result = plan(&expr, &params).and_then(|plan| evaluate(&plan, self, &context));
        let sample = |labels, cell| match cell {
            Cell::Float(value) => InstantSample { labels, value, histogram: None },
            Cell::Histogram(h) => {
                InstantSample { labels, value: 0.0, histogram: Some(Box::new((*h).clone())) }
            }
        };
        match result.map_err(|e| e.to_string())? {
            QueryResult::Scalar { v, .. } => Ok(vec![sample(Labels::empty(), Cell::Float(v))]),
            vector @ QueryResult::Vector(_) => {
                let series = vector.series().into_iter();
                Ok(series
                    .filter_map(|mut series| Some(sample(series.labels, series.points.pop()?.1)))
                    .collect())
            }
            other => Err(format!("the result is a {}, not a vector or scalar", other.type_name())),
        }
    }

    fn parse(&self, text: &str) -> Result<Arc<Expr>, String> {
        let mut parsed = self.parsed.lock();
        if let Some(known) = parsed.get(text) {
            return Ok(known.clone());
        }
        let expr = Arc::new(sextant_promql::parse_expr(text).map_err(|e| e.to_string())?);
        self.check_features(&expr)?;
        parsed.insert(text.to_owned(), expr.clone());
        Ok(expr)
    }

    fn check_features(&self, expr: &Expr) -> Result<(), String> {
        let mut checked = Ok(());
        sextant_promql::walk(expr, |expr| {
            let (at, offset) = match expr {
                Expr::VectorSelector(vector) => (vector.at, vector.offset_ms),
                Expr::MatrixSelector(matrix) => (matrix.selector.at, matrix.selector.offset_ms),
                Expr::Subquery(subquery) => (subquery.at, subquery.offset_ms),
                _ => (None, 0),
            };
            if self.options.reject_at_modifier && at.is_some() {
                checked = Err("the @ modifier is disabled".to_owned());
            } else if self.options.reject_negative_offset && offset < 0 {
                checked = Err("negative offsets are disabled".to_owned());
            }
            true
        });
        checked
    }
}

/// The hint with which Prometheus' storage returns a histogram, since expectations include it.
fn stored_hint(h: &Histogram, previous: Option<&Histogram>) -> ResetHint {
    let continues = |previous: &Histogram| {
        let unhinted = Histogram { reset_hint: ResetHint::Unknown, ..h.clone() };
        let same_layout = previous.schema == h.schema && previous.zero_threshold == h.zero_threshold;
        previous.reset_hint != ResetHint::Gauge && same_layout && !unhinted.detect_reset(previous)
    };
    match h.reset_hint {
        ResetHint::Gauge | ResetHint::Reset => h.reset_hint,
        _ if previous.is_some_and(continues) => ResetHint::NoReset,
        _ => ResetHint::Unknown,
    }
}

impl SeriesProvider for Memory {
    fn select(&self, select: &Select) -> Result<SeriesSet, EvalError> {
        let by_name = self.by_name.lock();
        let name = select.matchers.iter().find(|m| m.name == METRIC_NAME && m.op == MatchOp::Equal);
        let metrics =
            name.map_or_else(|| by_name.values().collect(), |m| Vec::from_iter(by_name.get(&m.value)));
        let mut set = SeriesSet::new();
        for (labels, series) in metrics.into_iter().flatten() {
            if !select.matchers.iter().all(|m| m.matches(labels.get(&m.name).unwrap_or(""))) {
                continue;
            }
            let (start, end) = (select.start_ms, select.end_ms.max(select.start_ms));
            let floats = series.t.partition_point(|t| *t < start)..series.t.partition_point(|t| *t <= end);
            let histograms =
                series.h.partition_point(|h| h.t < start)..series.h.partition_point(|h| h.t <= end);
            let (t, v, h) = (&series.t[floats.clone()], &series.v[floats], &series.h[histograms]);
            let mut part = SeriesBuf { t: t.to_vec(), v: v.to_vec(), start: Vec::new(), h: h.to_vec() };
            if !part.is_empty() {
                set.append(labels.clone(), &mut part);
            }
        }
        Ok(set)
    }
}

#[async_trait]
impl QueryClient for Memory {
    async fn query(
        &self,
        _: &ScopedTenant,
        query: InstantQuery<'_>,
    ) -> Result<Vec<InstantSample>, QueryFailure> {
        // A test has no logs, spans or tables.
        if query.language != QueryLanguage::PromQl {
            return Ok(Vec::new());
        }
        self.promql(query.text, query.time)
            .map_err(|message| QueryFailure { class: ErrorClass::BadRequest, message })
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl WriteSink for Memory {
    async fn write(&self, _: &ScopedTenant, request: WriteRequest) -> Result<WriteSummary, WriteError> {
        // As in promtool. Otherwise a test would check an input series in place of the rule that records it.
        for series in &request.series {
            if series.samples.iter().any(|sample| self.conflicts(&series.labels, sample.t, sample.v)) {
                let reason = format!(
                    "{} has another value at this time, from input_series or another rule",
                    series.labels
                );
                return Err(WriteError::new(ErrorClass::BadRequest, reason));
            }
        }
        // In reverse, because the later of two samples with one timestamp counts.
        for series in request.series.into_iter().rev() {
            for sample in series.samples {
                self.append(&series.labels, sample.t, SequenceValue::Float(sample.v));
            }
            for sample in series.histograms {
                self.append(&series.labels, sample.t, SequenceValue::Histogram(Box::new(sample.h), true));
            }
        }
        Ok(WriteSummary::default())
    }

    async fn write_fenced(
        &self,
        tenant: &ScopedTenant,
        request: WriteRequest,
        fence: &WriteFence,
    ) -> Result<WriteSummary, WriteError> {
        fence.check().await?;
        self.write(tenant, request).await
    }
}

#[cfg(test)]
mod tests {
    use sextant_model::TenantId;

    use super::*;

    #[tokio::test]
    async fn a_closed_fence_fails_the_write() {
        let memory = Memory::new(1, &TestOptions::default());
        let fence = WriteFence::new(|| async { Err("deleted".into()) });
        let result =
            memory.write_fenced(&TenantId::anonymous().unrestricted(), WriteRequest::default(), &fence).await;
        assert!(result.unwrap_err().to_string().contains("deleted"));
    }
}
