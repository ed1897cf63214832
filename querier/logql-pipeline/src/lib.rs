//! LogQL's per-line stages: filters, parsers, formats, `drop`, `keep`, `decolorize` and `unwrap`.
//!
//! A [`Pipeline`] is compiled once per query. A [`Worker`] runs it on one thread, line by line, without per-line
//! allocations. **Architecture Invariant:** this crate does no I/O, uses neither Arrow nor a clock, and does not
//! aggregate lines.

mod compile;
mod error;
mod filter;
mod format;
mod index;
mod labels;
mod needs;
mod parse;
mod parts;
mod pipeline;
mod required;
mod scan;
mod stage;
pub mod testing;
mod text;
mod unwrap;
mod worker;

pub use error::PipelineError;
pub use filter::SearchTerm;
pub use parse::{is_json_label, is_verbatim_json, json_label, json_text, label_of_key};
pub use parts::Looks;
pub use pipeline::{LabelUse, Pipeline, PipelineOptions, STREAM_PREFIX};
pub use worker::{Processed, Worker};
