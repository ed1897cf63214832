//! What this crate asks of the query engine.

use std::ops::RangeInclusive;

use async_trait::async_trait;
use sextant_kubernetes::{Event, ObjectFilter, Version};
use sextant_model::ErrorClass;

use crate::{Outline, Page, Wanted};

/// Unix nanoseconds.
pub type TimeRange = RangeInclusive<i64>;

/// A failed query. The message is meant for the user.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct QueryError {
    pub class: ErrorClass,
    pub message: String,
}

/// An edge of the service graph. Unknown parts are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServiceCall {
    pub client: Service,
    pub server: Service,
}

/// A service as its spans describe it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Service {
    pub cluster: String,
    pub namespace: String,
    /// `service.name`, which is often the workload's name.
    pub name: String,
    /// One of its pods.
    pub pod: String,
}

/// Reads the history of one request's tenants. A result that exceeds their memory limit is an error.
#[async_trait]
pub trait HistoryReader: Send + Sync {
    /// The latest version of each object that existed at a time, without `audit_user`.
    async fn state(&self, filter: &ObjectFilter, at: i64) -> Result<Vec<Version>, QueryError>;

    /// The versions in a range, oldest first.
    async fn versions(&self, filter: &ObjectFilter, range: TimeRange) -> Result<Vec<Version>, QueryError>;

    /// The events in a range, oldest first. The filter applies to the involved object.
    async fn events(&self, filter: &ObjectFilter, range: TimeRange) -> Result<Vec<Event>, QueryError>;

    /// The calls between services in a range.
    async fn calls(&self, range: TimeRange) -> Result<Vec<ServiceCall>, QueryError>;

    /// At least those of them that may concern a cluster. The empty name stands for all.
    async fn calls_in(&self, _cluster: &str, range: TimeRange) -> Result<Vec<ServiceCall>, QueryError> {
        self.calls(range).await
    }

    /// The wanted outlines. Those beyond the limit may be left out. By default, they are whole versions.
    async fn outlines(
        &self,
        filter: &ObjectFilter,
        wanted: Wanted,
        _limit: usize,
    ) -> Result<Vec<Outline>, QueryError> {
        let versions = match wanted {
            Wanted::State(at) => self.state(filter, at).await?,
            Wanted::Versions(range) | Wanted::Touched(range) => self.versions(filter, range).await?,
        };
        Ok(versions.into_iter().map(|version| Outline { version, tenant: 0, needs_user: false }).collect())
    }

    /// The whole versions of the first outlines, at least one. Each has the action of its outline.
    async fn page(&self, outlines: &[Outline]) -> Result<Page, QueryError> {
        Ok(Page {
            versions: outlines.iter().map(|outline| outline.version.clone()).collect(),
            memory: Box::new(()),
        })
    }

    /// The most memory that the request may use.
    fn memory_limit(&self) -> usize {
        usize::MAX
    }

    /// Counts more bytes towards that limit, until the reader is dropped.
    fn reserve(&self, _bytes: usize) -> Result<(), QueryError> {
        Ok(())
    }
}
