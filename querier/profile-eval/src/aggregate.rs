//! The aggregations of profile queries, as partial results that can be merged.

use arrow_array::ArrayRef;
use serde::{Deserialize, Serialize};
use sextant_tables::{ArrowError, Detail, Result};

use crate::{Condition, Grouping, Merged, Series, merge::StackSums, series::SeriesSums};

pub(crate) fn invalid_state() -> ArrowError {
    ArrowError::ParseError("invalid partial result of a profile query".to_owned())
}

/// What a query computes, in a form that can be sent to another querier.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Aggregation {
    Merge { with_sources: bool },
    Series(Grouping),
}

impl Aggregation {
    /// The columns of the table that [`Aggregator::add_batch`] takes.
    pub fn columns(&self) -> Vec<usize> {
        match self {
            Self::Merge { with_sources } => Merged::columns(*with_sources),
            Self::Series(grouping) => grouping.columns(),
        }
    }

    /// What [`Aggregator::add_batch`] needs of the rows that meet some conditions.
    pub fn detail(&self, conditions: &[Condition]) -> Detail {
        match self {
            Self::Series(_) => Detail::Sums,
            Self::Merge { with_sources: false }
                if !conditions.iter().any(|one| matches!(one, Condition::CallSite(_))) =>
            {
                Detail::Trees
            }
            Self::Merge { .. } => Detail::Rows,
        }
    }
}

pub struct Aggregator(Partial);

enum Partial {
    Merge(Box<StackSums>),
    Series(SeriesSums),
}

impl Aggregator {
    /// It keeps about `tree_bytes_max` of the [trees](Detail::Trees) that it gets.
    pub fn new(aggregation: &Aggregation, tree_bytes_max: usize) -> Self {
        Self(match aggregation {
            Aggregation::Merge { .. } => Partial::Merge(Box::new(StackSums::new(tree_bytes_max))),
            Aggregation::Series(grouping) => Partial::Series(SeriesSums::new(grouping.clone())),
        })
    }

    pub fn add_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        match &mut self.0 {
            Partial::Merge(merged) => merged.add_batch(columns),
            Partial::Series(sums) => sums.add_batch(columns),
        }
    }

    pub fn state(&self) -> Result<Vec<u8>> {
        match &self.0 {
            Partial::Merge(merged) => merged.state(),
            Partial::Series(sums) => Ok(sums.state()),
        }
    }

    /// Adds the [`Self::state`] of another aggregator of the same aggregation.
    pub fn add_state(&mut self, state: &[u8]) -> Result<()> {
        match &mut self.0 {
            Partial::Merge(merged) => merged.add_state(state),
            Partial::Series(sums) => sums.add_state(state),
        }
    }

    /// Adds another aggregator of the same aggregation.
    pub fn absorb(&mut self, other: Self) -> Result<()> {
        match (&mut self.0, other.0) {
            (Partial::Merge(merged), Partial::Merge(other)) => merged.absorb(*other),
            (_, other) => self.add_state(&Self(other).state()?),
        }
    }

    pub fn memory(&self) -> usize {
        match &self.0 {
            Partial::Merge(merged) => merged.memory(),
            Partial::Series(sums) => sums.memory(),
        }
    }

    /// The number of series and of their points.
    pub fn size(&self) -> (usize, usize) {
        if let Partial::Series(sums) = &self.0 { sums.size() } else { (0, 0) }
    }

    /// Empty unless the aggregation is a merge.
    pub fn into_merged(self) -> Result<Merged> {
        if let Partial::Merge(sums) = self.0 { sums.finish() } else { Ok(Merged::default()) }
    }

    /// The series of [`Steps::EachProfile`](crate::Steps::EachProfile), grouped so that no two groups share a profile.
    pub fn into_replicas(self) -> Vec<Vec<Series>> {
        if let Partial::Series(sums) = self.0 { sums.into_replicas() } else { Vec::new() }
    }

    /// Empty if the aggregation is a merge.
    pub fn into_series(self) -> Vec<Series> {
        if let Partial::Series(sums) = self.0 { sums.finish() } else { Vec::new() }
    }
}
