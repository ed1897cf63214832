//! What the trace APIs ask of the query engine, and the results.

use std::{collections::BTreeMap, ops::RangeInclusive};

use async_trait::async_trait;
use opentelemetry_proto::tonic::{common::v1::AnyValue, trace::v1::ResourceSpans};
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_tables::spans::{SpanId, TraceId};
use sextant_traceql::{Field, FieldExpr, Query, Scope};

/// Unix nanoseconds.
pub type TimeRange = RangeInclusive<i64>;

/// A failed query. The message is meant for the user.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct TraceError {
    pub class: ErrorClass,
    pub message: String,
}

/// Answers queries about spans. Each call is one admitted query, under the limits of its tenants.
#[async_trait]
pub trait TraceReader: Send + Sync + 'static {
    /// The traces that exist, in the order of `ids`. Reads spans within the search margin of `range`.
    async fn traces(
        &self,
        tenants: &[ScopedTenant],
        ids: Vec<TraceId>,
        range: TimeRange,
    ) -> Result<Vec<Trace>, TraceError>;

    /// Like [`Self::traces`], for ids that a user named: [`Trace::truncated`] also says if spans lie outside the caller's scope.
    async fn lookup(
        &self,
        tenants: &[ScopedTenant],
        ids: Vec<TraceId>,
        range: TimeRange,
    ) -> Result<Vec<Trace>, TraceError> {
        self.traces(tenants, ids, range).await
    }

    /// The matching traces that overlap the range, latest start first.
    async fn search(
        &self,
        tenants: &[ScopedTenant],
        request: SearchRequest,
    ) -> Result<Answer<Vec<FoundTrace>>, TraceError>;

    /// The series of a metrics query, in a stable order.
    async fn metrics(
        &self,
        tenants: &[ScopedTenant],
        request: MetricsRequest,
    ) -> Result<Answer<Vec<Series>>, TraceError>;

    /// The sorted attribute names of the matching spans that start in the range, for each of `scopes`.
    async fn tag_names(
        &self,
        tenants: &[ScopedTenant],
        scopes: Vec<Scope>,
        filter: Option<FieldExpr>,
        range: TimeRange,
    ) -> Result<BTreeMap<Scope, Vec<String>>, TraceError>;

    /// The distinct values of a field, likewise. An array yields its elements. Strings are sorted, as are numbers.
    /// With a `limit`, the search may end once it has that many.
    async fn tag_values(
        &self,
        tenants: &[ScopedTenant],
        field: Field,
        filter: Option<FieldExpr>,
        range: TimeRange,
        limit: Option<usize>,
    ) -> Result<Vec<TagValue>, TraceError>;

    /// The calls between different services whose child span starts in the range, sorted by parent and child. If a callee
    /// sent no span, the span that names it as its peer stands for the child.
    async fn dependencies(
        &self,
        tenants: &[ScopedTenant],
        range: TimeRange,
    ) -> Result<Answer<Vec<Dependency>>, TraceError>;
}

/// A result and what was read for it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Answer<T> {
    pub value: T,
    /// Traces that were assembled.
    pub inspected_traces: u64,
    /// Spans that scans returned.
    pub inspected_spans: u64,
    /// Bytes of blocks that were read, from the store or a cache.
    pub inspected_bytes: u64,
    /// Why the result may be incomplete.
    pub warning: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Trace {
    pub id: TraceId,
    /// Within a scope, spans are sorted by start time.
    pub resource_spans: Vec<ResourceSpans>,
    /// Why spans were left out, if any were.
    pub truncated: Option<String>,
}

#[derive(Clone, Debug)]
pub struct SearchRequest {
    /// A metrics query is an error.
    pub query: Query,
    pub range: TimeRange,
    /// The most traces to return.
    pub limit: usize,
    /// The most spans to return per spanset.
    pub spans_per_spanset: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub struct FoundTrace {
    pub id: TraceId,
    /// The service and the name of the root span, if it has arrived.
    pub root: Option<(String, String)>,
    pub start_ns: i64,
    pub duration_ns: i64,
    /// For each service, its spans and those with an error.
    pub services: BTreeMap<String, (u32, u32)>,
    pub spansets: Vec<Spanset>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Spanset {
    /// The earliest of the matching spans.
    pub spans: Vec<FoundSpan>,
    pub matched: usize,
    /// The values of `by(…)` and of aggregates.
    pub attributes: Labels,
}

#[derive(Clone, Debug, PartialEq)]
pub struct FoundSpan {
    pub id: SpanId,
    /// Only if the query names it.
    pub name: Option<String>,
    pub start_ns: i64,
    pub duration_ns: i64,
    /// The other fields that the query names. Attributes appear without their scope.
    pub attributes: Labels,
}

/// Names with typed values.
pub type Labels = Vec<(String, AnyValue)>;

#[derive(Clone, Debug)]
pub struct MetricsRequest {
    /// A search is an error.
    pub query: Query,
    /// With a step, it widens to multiples of the step, and the sample at t covers spans that start in (t − step, t].
    pub range: TimeRange,
    /// Positive nanoseconds. `None` asks for one sample over the whole range.
    pub step: Option<i64>,
    /// The most exemplars to return in total, unless the query has a hint for that.
    pub exemplars: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    pub labels: Labels,
    /// Unix nanoseconds and values, in order of time. Not empty.
    pub samples: Vec<(i64, f64)>,
    pub exemplars: Vec<Exemplar>,
}

/// A span that contributed to a sample.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Exemplar {
    pub trace_id: TraceId,
    pub time_ns: i64,
    /// The span's value of the function's field, or else the sample's value.
    pub value: f64,
}

#[derive(Clone, Debug, PartialEq, PartialOrd)]
pub enum TagValue {
    String(String),
    Int(i64),
    Float(f64),
    Bool(bool),
    /// Nanoseconds.
    Duration(i64),
    /// A span kind or a status.
    Keyword(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    pub parent: String,
    pub child: String,
    pub calls: u64,
    /// Calls whose child span has an error.
    pub errors: u64,
}
