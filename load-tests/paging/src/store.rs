//! Series in memory, and PromQL over them. It keeps only the samples that queries still reach, so a week needs little memory.

use std::{collections::HashMap, sync::Arc};

use async_trait::async_trait;
use parking_lot::Mutex;
use sextant_model::{ErrorClass, Labels, METRIC_NAME, MatchOp, Matcher, ScopedTenant, SeriesBuf, SeriesSet};
use sextant_promql::{Expr, parse_expr};
use sextant_promql_eval::{Cell, EvalContext, EvalError, EvalParams, Select, SeriesProvider, evaluate, plan};
use sextant_proto::{
    InstantQuery, InstantSample, QueryClient, QueryFailure, WriteError, WriteFence, WriteRequest, WriteSink,
    WriteSummary,
};

/// Milliseconds that are kept beyond the reach of queries, for those of groups that have not run yet.
const MARGIN: i64 = 2 * 3_600_000;

#[derive(Default)]
pub(crate) struct Store {
    pub samples: Mutex<Samples>,
    queries: Mutex<HashMap<String, Arc<Query>>>,
}

#[derive(Default)]
pub(crate) struct Samples {
    series: Vec<Series>,
    ids: HashMap<Labels, usize>,
    metrics: HashMap<String, MetricIndex>,
    /// What selectors have returned.
    pub series_read: u64,
    pub samples_read: u64,
}

struct Series {
    labels: Labels,
    t: Vec<i64>,
    v: Vec<f64>,
    /// The last of `t`.
    newest: i64,
}

#[derive(Default)]
struct MetricIndex {
    series: Vec<usize>,
    /// How far back it has been read, in milliseconds.
    reach: i64,
}

struct Query {
    expr: Expr,
    /// By the number of the selector in the plan.
    selections: Mutex<HashMap<usize, Selection>>,
}

/// The series that match a selector, in the order of their labels.
#[derive(Default)]
struct Selection {
    matching: Vec<usize>,
    /// How many series of its metric have been matched.
    checked: usize,
}

struct Provider<'a> {
    store: &'a Store,
    query: &'a Query,
    time: i64,
}

impl Samples {
    pub(crate) fn id(&mut self, labels: Labels) -> usize {
        if let Some(&id) = self.ids.get(&labels) {
            return id;
        }
        let id = self.series.len();
        self.metrics.entry(labels.metric_name().to_owned()).or_default().series.push(id);
        self.ids.insert(labels.clone(), id);
        self.series.push(Series { labels, t: Vec::new(), v: Vec::new(), newest: i64::MIN });
        id
    }

    /// Of two samples with one time, the later counts.
    pub(crate) fn append(&mut self, id: usize, t: i64, v: f64) {
        let series = &mut self.series[id];
        assert!(t >= series.newest, "{} goes back in time", series.labels);
        if t == series.newest {
            series.t.pop();
            series.v.pop();
        }
        series.t.push(t);
        series.v.push(v);
        series.newest = t;
    }

    pub(crate) fn trim(&mut self, now: i64) {
        for metric in self.metrics.values() {
            for &id in &metric.series {
                let Series { t, v, .. } = &mut self.series[id];
                let old = t.partition_point(|t| *t < now - metric.reach - MARGIN);
                (*t, *v) = (t[old..].to_vec(), v[old..].to_vec());
            }
        }
    }
}

impl Store {
    pub(crate) fn promql(&self, text: &str, time: i64) -> Result<Vec<InstantSample>, String> {
        let known = self.queries.lock().get(text).cloned();
        let query = match known {
            Some(query) => query,
            None => {
                let expr = parse_expr(text).map_err(|error| error.to_string())?;
                let query = Arc::new(Query { expr, selections: Mutex::default() });
                self.queries.lock().insert(text.to_owned(), query.clone());
                query
            }
        };
        let (params, provider) = (EvalParams::instant(time), Provider { store: self, query: &query, time });
        let context = EvalContext::new(params.max_samples);
        let result = plan(&query.expr, &params).and_then(|plan| evaluate(&plan, &provider, &context));
        let samples = result.map_err(|error| error.to_string())?.series().into_iter().map(|series| {
            let Some((_, Cell::Float(value))) = series.points.last() else {
                return Err(format!("{} has no number", series.labels));
            };
            Ok(InstantSample { value: *value, labels: series.labels, histogram: None })
        });
        samples.collect()
    }
}

impl SeriesProvider for Provider<'_> {
    fn select(&self, select: &Select) -> Result<SeriesSet, EvalError> {
        let is_name = |matcher: &&Matcher| matcher.name == METRIC_NAME && matcher.op == MatchOp::Equal;
        let name =
            select.matchers.iter().find(is_name).ok_or(EvalError::Internal("a selector names no metric"))?;
        let (mut set, mut samples) = (SeriesSet::new(), self.store.samples.lock());
        let Samples { series, metrics, series_read, samples_read, .. } = &mut *samples;
        let Some(metric) = metrics.get_mut(&name.value) else { return Ok(set) };
        metric.reach = metric.reach.max(self.time - select.start_ms);

        let mut selections = self.query.selections.lock();
        let Selection { matching, checked } = selections.entry(select.id).or_default();
        for &id in &metric.series[*checked..] {
            let labels = &series[id].labels;
            if select.matchers.iter().all(|matcher| matcher.matches(labels.get(&matcher.name).unwrap_or("")))
            {
                matching.insert(matching.partition_point(|other| series[*other].labels < *labels), id);
            }
        }
        *checked = metric.series.len();

        let mut part = SeriesBuf::default();
        for &id in matching.iter() {
            let Series { labels, t, v, newest } = &series[id];
            if *newest < select.start_ms {
                continue;
            }
            let range = first_from(t, select.start_ms)..first_from(t, select.end_ms + 1);
            *series_read += 1;
            *samples_read += range.len() as u64;
            part.clear();
            part.t.extend_from_slice(&t[range.clone()]);
            part.v.extend_from_slice(&v[range]);
            set.push(labels.clone(), &part);
        }
        Ok(set)
    }
}

/// The index of the first time that is not before `start`. Most are near the end, and tests run this unoptimised.
fn first_from(times: &[i64], start: i64) -> usize {
    let (mut low, mut high) = (times.len(), times.len());
    let mut step = 1;
    while low > 0 && times[low - 1] >= start {
        high = low - 1;
        low = low.saturating_sub(step);
        step *= 4;
    }
    while low < high {
        let middle = (low + high) / 2;
        if times[middle] < start { low = middle + 1 } else { high = middle }
    }
    low
}

#[async_trait]
impl QueryClient for Store {
    async fn query(
        &self,
        _: &ScopedTenant,
        query: InstantQuery<'_>,
    ) -> Result<Vec<InstantSample>, QueryFailure> {
        self.promql(query.text, query.time)
            .map_err(|message| QueryFailure { class: ErrorClass::BadRequest, message })
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl WriteSink for Store {
    async fn write(&self, _: &ScopedTenant, request: WriteRequest) -> Result<WriteSummary, WriteError> {
        let mut samples = self.samples.lock();
        for series in request.series {
            let id = samples.id(series.labels);
            for sample in series.samples {
                samples.append(id, sample.t, sample.v);
            }
        }
        Ok(WriteSummary::default())
    }

    async fn write_fenced(
        &self,
        tenant: &ScopedTenant,
        request: WriteRequest,
        _: &WriteFence,
    ) -> Result<WriteSummary, WriteError> {
        self.write(tenant, request).await
    }
}
