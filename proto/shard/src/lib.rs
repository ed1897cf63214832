//! The contract of shards: the traits through which roles call them, their batches and chunks, and the rules that map rows to them.
//!
//! **Architecture Invariant:** no role logic, no files and no network.

mod activity;
mod changes;
pub mod chunk;
mod client;
mod compressed;
pub mod encoding;
mod flushed;
#[doc(hidden)]
pub mod fuzz;
mod guard;
mod layout;
mod local;
mod log_batch;
mod log_delete;
mod log_read;
mod placement;
mod routes;
mod selection;
mod table_scan;
mod tenant;
mod tenant_shards;
pub mod volume;
mod write_batch;

/// The generated messages of `protos/sextant`.
pub mod messages {
    include!(concat!(env!("OUT_DIR"), "/sextant.v1.rs"));
}

pub use activity::{ActiveSignal, ShardActivity};
pub use changes::{ChangesRequest, ShardChanges, WalCursor};
pub use client::{
    AppendOutcome, DeleteOutcome, DeleteRequest, ExemplarSeries, MetadataEntry, Refusal, RefusalKind,
    SelectRequest, ShardClient, ShardError, ShardId, ShardStats,
};
pub use compressed::CompressedBatch;
pub use flushed::Flushed;
pub use guard::{BatchGuard, fenced_epoch};
pub use layout::{Layout, LayoutChange, LayoutStatus, RowsAhead};
pub use local::{Leader, LocalError, LocalShards, out_of_memory};
pub use log_batch::{Lines, LogBatch, LogBatchBuilder, LogBatchHeader, ROW_ID};
pub use log_delete::{LINE_FIELD, LINE_TEXT, LineDeletion};
pub use log_read::{LogHints, LogPart, LogPartStream, LogSelect, LogStreamStats};
pub use placement::{Placement, PlacementView, Replica, ShardPlacement};
pub use routes::Routes;
pub use selection::{
    HISTOGRAM_WORK, HeadSelection, LabelSlice, OutlinePiece, outline_found, outline_of, slice_selection,
};
pub use table_scan::{TableRows, TableScan, known_table};
pub use tenant::{HeadUsage, SignalDeletion, UsageRequest};
pub use tenant_shards::TenantShards;
pub use write_batch::{
    BatchHeader, DeltaValue, DeltaView, ExemplarView, HistogramView, MalformedBatch, NEW_SERIES_BASE,
    NewSeriesView, Run, SERIES_DELTA, WriteBatchBuilder, WriteBatchView,
};
