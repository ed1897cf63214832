//! Evaluates LogQL metric queries after the per-line pipeline: windows, range aggregations, vector aggregations and
//! operators.
//!
//! [`plan`] splits a query into [`Leaf`]s, which aggregate lines, and a program over their results. An engine reads the
//! lines of each leaf into an [`Accumulator`], merges the accumulators of several threads or machines, and passes the
//! results to [`Plan::finish`]. Operators on series are PromQL's and come from `sextant-promql-eval`.
//!
//! **Architecture Invariant:** this crate does no I/O, reads no lines, and uses neither Arrow nor a clock. A line costs
//! one series lookup and one addition, regardless of range and step.

mod accumulator;
mod evaluate;
mod function;
mod grid;
mod leaf;
mod options;
mod plan;
mod samples;
mod series;
mod slide;
mod state;
pub mod testing;
mod windows;

pub use accumulator::{Accumulator, LeafResult, SeriesSlot};
pub use leaf::Leaf;
pub use options::EvalOptions;
pub use plan::{Plan, plan};
pub use windows::Buckets;
