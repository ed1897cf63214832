//! Contracts: the traits through which roles call each other, their messages, and the rules that map rows to shards.
//!
//! **Architecture Invariant:** no role logic and no file access. Only [`rpc`], which holds both ends of the shard protocol, uses
//! the network.

mod activity;
mod changes;
pub mod chunk;
#[cfg(feature = "rpc")]
mod compressed;
mod fence;
mod flushed;
mod format;
#[cfg(feature = "rpc")]
#[doc(hidden)]
pub mod fuzz;
mod guard;
#[cfg(feature = "rpc")]
mod layout;
mod log_batch;
mod log_delete;
mod log_read;
mod log_write;
/// The generated messages of `protos/sextant`.
#[cfg(feature = "tables")]
pub mod messages {
    include!(concat!(env!("OUT_DIR"), "/sextant.v1.rs"));
}
pub mod metric_family;
mod query_client;
pub mod remote_read;
pub mod remote_write;
mod roles;
mod routes;
#[cfg(feature = "rpc")]
pub mod rpc;
#[cfg(feature = "tables")]
mod table_scan;
#[cfg(feature = "tables")]
mod tenant;
mod tenant_shards;
pub mod volume;
mod write;
mod write_batch;

pub use activity::{ActiveSignal, ShardActivity};
pub use changes::{ChangesRequest, ShardChanges, WalCursor};
#[cfg(feature = "rpc")]
pub use compressed::CompressedBatch;
pub use fence::WriteFence;
pub use flushed::Flushed;
pub use format::FormatVersion;
pub use guard::BatchGuard;
#[cfg(feature = "rpc")]
pub use layout::{Layout, LayoutChange, LayoutStatus, RowsAhead};
pub use log_batch::{Lines, LogBatch, LogBatchBuilder, LogBatchHeader, ROW_ID};
pub use log_delete::{LINE_FIELD, LINE_TEXT, LineDeletion};
pub use log_read::{LogHints, LogPart, LogPartStream, LogSelect, LogStreamStats};
pub use log_write::{LogEntryWrite, LogSink, LogStreamWrite, LogWriteRequest, LogWriteSummary, RefusedLines};
pub use query_client::{
    InstantQuery, InstantSample, QueryClient, QueryFailure, QueryLanguage, RangeSeries, Steps,
};
pub use roles::{
    AppendOutcome, DeleteOutcome, DeleteRequest, ExemplarSeries, HISTOGRAM_WORK, HeadSelection, LabelSlice,
    MetadataEntry, OutlinePiece, Refusal, RefusalKind, SelectLimits, SelectRequest, ShardClient, ShardError,
    ShardId, ShardStats, WriteSink, outline_found, outline_of, slice_selection,
};
pub use routes::Routes;
#[cfg(feature = "tables")]
pub use table_scan::{TableRows, TableScan};
#[cfg(feature = "tables")]
pub use tenant::{HeadUsage, SignalDeletion, UsageRequest};
pub use tenant_shards::TenantShards;
pub use write::{
    LASTING_LIMIT_HEADER, RefusedSeries, SeriesWrite, Temporality, WriteError, WriteRequest, WriteSummary,
};
pub use write_batch::{
    BatchHeader, DeltaValue, DeltaView, ExemplarView, HistogramView, MalformedBatch, NEW_SERIES_BASE,
    NewSeriesView, Run, SERIES_DELTA, WriteBatchBuilder, WriteBatchView,
};

/// Marks the span metrics of late spans. Such a counter restarts before each of its values, although it has one writer (ADR 64).
pub const LATE_LABEL: &str = "sextant_late";
