//! What the profile API asks of the query engine, and the results.

use std::ops::RangeInclusive;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use sextant_model::{ErrorClass, Labels, Matcher, ScopedTenant};

use crate::CallTree;

/// A failed query. The message is meant for the user.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct ProfileError {
    pub class: ErrorClass,
    pub message: String,
}

/// The samples that a query reads.
///
/// Besides its own labels, a sample has `__profile_type__`, that id's parts `__name__`, `__type__`, `__unit__`, `__period_type__`
/// and `__period_unit__`, and `__service_name__`.
#[derive(Clone, Debug)]
pub struct ProfileQuery {
    /// A sample must match all matchers of any one selector. No selector at all selects every sample.
    pub selectors: Vec<Vec<Matcher>>,
    /// The start times of profiles, in Unix nanoseconds.
    pub range: RangeInclusive<i64>,
    /// If not empty, only samples of these spans.
    pub span_ids: Vec<[u8; 8]>,
    /// If not empty, only samples of these traces.
    pub trace_ids: Vec<[u8; 16]>,
    /// Only stacks that start with these functions, the outermost first.
    pub call_site: Vec<String>,
}

impl ProfileQuery {
    pub fn new(selectors: Vec<Vec<Matcher>>, range: RangeInclusive<i64>) -> Self {
        Self { selectors, range, span_ids: Vec::new(), trace_ids: Vec::new(), call_site: Vec::new() }
    }
}

/// The sum of some profiles.
#[derive(Clone, Debug, Default)]
pub struct Merged {
    pub tree: CallTree,
    /// The longest sampling period among them.
    pub period: i64,
    /// From the first start to the last end, in Unix nanoseconds. `None` if there are no samples.
    pub time: Option<RangeInclusive<i64>>,
}

/// How the points of a series are formed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Steps {
    /// A point for each profile, at its start.
    EachProfile,
    /// A point at each `origin_ns + n × step_ns`, for the profiles that started after the previous such time, up to this one.
    Every { origin_ns: i64, step_ns: i64 },
    /// No points.
    None,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grouping {
    /// The labels that tell series apart. `None` is all of them.
    pub by: Option<Vec<String>>,
    pub steps: Steps,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    pub time_ns: i64,
    pub value: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Series {
    pub labels: Labels,
    /// The starts of its first and last profile.
    pub time: RangeInclusive<i64>,
    /// Sums of sample values, by time.
    pub points: Vec<Point>,
}

/// Answers queries about profiles. Each call is one admitted query, under the limits of its tenants.
#[async_trait]
pub trait ProfileReader: Send + Sync + 'static {
    /// Sums the selected samples by stack. Without `with_sources`, frames are told apart by function alone.
    async fn merge(
        &self,
        tenants: &[ScopedTenant],
        query: ProfileQuery,
        with_sources: bool,
    ) -> Result<Merged, ProfileError>;

    /// The series of the selected samples, sorted by labels.
    async fn series(
        &self,
        tenants: &[ScopedTenant],
        query: ProfileQuery,
        grouping: Grouping,
    ) -> Result<Vec<Series>, ProfileError>;

    /// The series of each process, with a point for each profile. A process has several if its samples have labels.
    async fn replicas(
        &self,
        tenants: &[ScopedTenant],
        query: ProfileQuery,
    ) -> Result<Vec<Vec<Series>>, ProfileError> {
        let series = self.series(tenants, query, Grouping { by: None, steps: Steps::EachProfile }).await?;
        Ok(series.into_iter().map(|series| vec![series]).collect())
    }
}
