//! LogQL syntax: parser, validation, printers, and the embedded languages (JSON paths, line patterns, durations
//! and sizes).
//!
//! Parses a query into a syntax tree. **Architecture Invariant:** this crate does not read data or clocks, do I/O, or
//! depend on Arrow. Evaluation lives in other crates. Go templates (`line_format`, `label_format`) are kept as strings.

mod ast;
mod functions;
pub mod json_path;
mod keywords;
pub mod line_pattern;
mod parser;
mod pretty;
mod printer;
mod search;
mod stream_labels;
pub mod testing;
pub mod values;

pub use ast::{
    BinaryExpr, BinaryOp, Comparison, Conversion, Expr, Extraction, GroupSide, Grouping, LabelFilter,
    LabelFormat, LabelFormatValue, LabelReplace, LabelSelection, LineFilter, LineFilterOp, LineTerm, LogExpr,
    RangeAggregation, RangeOp, SampleExpr, Stage, Unwrap, VectorAggregation, VectorMatching, VectorOp,
};
pub use parser::{MAX_DEPTH, MAX_NESTING, MAX_PARENTHESES, parse_expr, parse_log_expr, parse_selector};
pub use pretty::prettify;
pub use search::{ANY_LABEL, SEARCH_LABELS, TERM_LABEL};
pub use sextant_model::quote;
pub use sextant_selector::{MAX_LENGTH, MAX_TOKENS, ParseError};
pub use stream_labels::parse_stream_labels;
