//! Selects and aggregates the rows of the table `profiles`. The query engine calls this from its plans.
//!
//! **Architecture Invariant:** no I/O and no DataFusion.

#![forbid(unsafe_code)]

mod aggregate;
mod lists;
mod merge;
mod reader;
mod select;
mod series;
mod tree;

pub use aggregate::{Aggregation, Aggregator};
pub use reader::{Grouping, Merged, Point, ProfileError, ProfileQuery, ProfileReader, Series, Steps};
pub use select::{Condition, Test};
pub use tree::{CallTree, Node, Place};
