//! Evaluates TraceQL over Arrow columns: conditions on spans, pipelines on whole traces, and metrics.
//!
//! Everything is compiled against [`Inputs`], which collects the columns to scan. A query whose spans can be judged one by one
//! needs only [`Condition`]s and an [`Aggregator`]. Any other needs whole traces: [`Requirement`] narrows them down, and
//! [`TracePipeline`] evaluates each.
//!
//! **Architecture Invariant:** no I/O and no DataFusion. The engine plans the scans that feed these operators.

#![forbid(unsafe_code)]

mod aggregate;
mod condition;
mod expr;
mod inputs;
mod metrics;
mod pipeline;
mod prefilter;
mod pushdown;
pub mod reader;
mod scalar;
mod search;
mod stitch;
mod trace;
mod tree;
mod wildcard;
mod words;

pub use aggregate::{Aggregation, Aggregator, Grid};
pub use condition::{Condition, conjuncts};
pub use inputs::{Inputs, Spans};
pub use metrics::{aggregations, combine};
pub use pipeline::TracePipeline;
pub use pushdown::{Requirement, durations, span_filter, trace_ids};
pub use search::Search;
pub use stitch::{End, Side, Stitches};
pub use trace::{Trace, Traces, distinct_spans};
pub use wildcard::is_wildcard;
pub use words::{required_words, words_of};
