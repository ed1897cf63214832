//! Compiles service level objectives in Sloth's formats to ordinary rule groups (`docs/alert/objectives.md`, ADR 46).
//!
//! The default objectives need no compiler: they are the built-in rules of `ruler/pack/templates/objectives.yaml`.
//!
//! **Architecture Invariant:** the output is a rule file that Prometheus accepts. Nothing here evaluates it.

#![forbid(unsafe_code)]

mod grouping;
mod rules;
mod spec;

use serde_json::{Value, json};
use sextant_config::yaml::Document;

pub use self::rules::{BAD_EVENTS, ID_LABEL, PERIOD_DAYS, TOTAL_EVENTS};

/// Why a document cannot be compiled.
#[derive(Debug)]
pub struct Error {
    /// From 1, within the document.
    pub line: Option<u64>,
    pub message: String,
}

/// Returns the rule file for a `prometheus/v1` file or a PrometheusServiceLevel, and `None` for a document without objectives.
pub fn compile(document: &Document) -> Result<Option<Value>, Error> {
    let file = |all: Vec<_>| json!({"groups": Vec::from_iter(all.iter().flat_map(rules::groups))});
    Ok(spec::read(document)?.map(file))
}
