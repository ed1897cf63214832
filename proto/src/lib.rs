//! Writes and queries as roles and agents pass them on, with write fences and the format version.
//!
//! **Architecture Invariant:** no role logic, no files and no network.

mod fence;
mod format;
#[doc(hidden)]
pub mod fuzz;
mod log_write;
pub mod metric_family;
mod query_client;
pub mod remote_read;
pub mod remote_write;
pub mod trace_aggregation;
mod write;

pub use fence::WriteFence;
pub use format::FormatVersion;
pub use log_write::{LogEntryWrite, LogSink, LogStreamWrite, LogWriteRequest, LogWriteSummary, RefusedLines};
pub use query_client::{
    InstantQuery, InstantSample, QueryClient, QueryFailure, QueryLanguage, RangeSeries, SelectLimits, Steps,
};
pub use write::{
    LASTING_LIMIT_HEADER, RefusedSeries, SeriesWrite, Temporality, WriteError, WriteRequest, WriteSink,
    WriteSummary,
};

/// Marks the span metrics of late spans. Such a counter restarts before each of its values, although it has one writer (ADR 64).
pub const LATE_LABEL: &str = "sextant_late";
