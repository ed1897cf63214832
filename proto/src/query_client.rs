//! What the ruler asks of a query engine.

use std::ops::RangeInclusive;

use async_trait::async_trait;
use sextant_model::{ErrorClass, Histogram, Labels, Matcher, ScopedTenant, SeriesSet};

/// The language of a rule's expression.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum QueryLanguage {
    #[default]
    PromQl,
    /// A metric query.
    LogQl,
    /// A metrics query.
    TraceQl,
    /// Each row is a series. Its value is the column `value`, or else the only numeric column, or else 1. Other columns are labels.
    /// `now()` is the evaluation time.
    Sql,
}

/// A query at one time.
#[derive(Clone, Copy, Debug)]
pub struct InstantQuery<'a> {
    pub language: QueryLanguage,
    pub text: &'a str,
    /// Unix milliseconds.
    pub time: i64,
    /// The milliseconds up to `time` that a TraceQL query aggregates, since that language has no ranges.
    pub window: i64,
}

/// One series of a result. A scalar is a series without labels.
#[derive(Clone, Debug)]
pub struct InstantSample {
    pub labels: Labels,
    /// Not meaningful if there is a histogram.
    pub value: f64,
    pub histogram: Option<Box<Histogram>>,
}

/// The times of a range query, in Unix milliseconds. Both ends are included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Steps {
    pub first: i64,
    pub last: i64,
    /// Positive.
    pub interval: i64,
}

impl Steps {
    pub fn new(first: i64, last: i64, interval: i64) -> Self {
        Self { first, last, interval: interval.max(1) }
    }

    pub fn times(self) -> impl Iterator<Item = i64> {
        (self.first..=self.last).step_by(self.interval as usize)
    }
}

/// A series of a range query, with its times and float values, oldest first.
pub type RangeSeries = (Labels, Vec<(i64, f64)>);

/// Limits on the result of one read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SelectLimits {
    /// At most this many series.
    pub series_max: usize,
    /// At most this many float and histogram samples.
    pub samples_max: usize,
}

impl Default for SelectLimits {
    fn default() -> Self {
        Self { series_max: usize::MAX, samples_max: usize::MAX }
    }
}

/// A failed query. The message is meant for the user.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct QueryFailure {
    pub class: ErrorClass,
    pub message: String,
}

/// Evaluates expressions. A result is complete: if any data is unavailable, the query fails.
#[async_trait]
pub trait QueryClient: Send + Sync + 'static {
    async fn query(
        &self,
        tenant: &ScopedTenant,
        query: InstantQuery<'_>,
    ) -> Result<Vec<InstantSample>, QueryFailure>;

    /// Runs a PromQL range query. By default, it is unavailable.
    async fn query_range(
        &self,
        _: &ScopedTenant,
        _: &str,
        _: Steps,
    ) -> Result<Vec<RangeSeries>, QueryFailure> {
        let message = "this client has no range queries".to_owned();
        Err(QueryFailure { class: ErrorClass::Unavailable, message })
    }

    /// Reads the stored samples of the matching series, with staleness markers, in a range of Unix milliseconds. It fails beyond the
    /// given limits or the tenant's. By default, it is unavailable.
    async fn select(
        &self,
        _: &ScopedTenant,
        _: Vec<Matcher>,
        _: RangeInclusive<i64>,
        _: SelectLimits,
    ) -> Result<SeriesSet, QueryFailure> {
        let message = "this client reads no samples".to_owned();
        Err(QueryFailure { class: ErrorClass::Unavailable, message })
    }
}
