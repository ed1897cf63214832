//! The trait through which roles call shards, in one process or over gRPC, with its requests and results.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use sextant_model::{
    ErrorClass, Exemplar, Labels, Matcher, MetricMetadata, ScopedTenant, SeriesSet, TenantId,
};
use sextant_proto::{FormatVersion, SelectLimits};

use crate::{
    HeadSelection, LabelSlice, LogPart, LogSelect, LogStreamStats, OutlinePiece, Routes, TenantShards,
    outline_found, slice_selection,
};

/// A shard: one Raft group of ingesters.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct ShardId(pub u32);

/// Why one item of a batch was not applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// The tenant has reached its active series limit.
    SeriesLimit,
    /// The sample is older than the tenant's out-of-order window.
    OutsideWindow,
}

/// One item of a batch that was not applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The series' ref in the batch: a known ref, or [`crate::NEW_SERIES_BASE`] + index.
    pub series: u32,
    /// The number of its samples, histograms and exemplars that were rejected.
    pub samples: u32,
    /// The reason.
    pub kind: RefusalKind,
}

/// The result of applying a batch. The same on every replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppendOutcome {
    /// The epoch (head generation) in which `new_refs` are valid.
    pub epoch: u64,
    /// For each new series of the batch, in order, its ref in this epoch, or `u32::MAX` if it was rejected.
    pub new_refs: Vec<u32>,
    /// Whether the batch's write id was already applied, so that nothing changed.
    pub duplicate: bool,
    /// Items not applied.
    pub refused: Vec<Refusal>,
}

/// Why a shard request failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ShardError {
    /// The batch uses refs from another epoch. Resend it with labels.
    #[error("series refs belong to a stale epoch; the current epoch is {current}")]
    StaleEpoch {
        /// The current epoch.
        current: u64,
    },
    /// A memory or queue limit was reached. Back off and retry.
    #[error("{0}")]
    Overloaded(String),
    /// The shard cannot serve the request right now, for example because of its WAL or disk.
    #[error("{0}")]
    Unavailable(String),
    /// The shard has dropped rows that the read's manifest does not cover. Every replica would respond the same way, so
    /// load the latest manifest and retry. For a write, it is the layout that is outdated.
    #[error("{0}")]
    StaleManifest(String),
    /// The batch is malformed.
    #[error("malformed batch: {0}")]
    Malformed(String),
    /// A read exceeds a limit, which the message names.
    #[error("{0}")]
    Limit(String),
}

impl ShardError {
    /// The error class, which tells the caller how to react.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::StaleEpoch { .. } | Self::Unavailable(_) | Self::StaleManifest(_) => {
                ErrorClass::Unavailable
            }
            // Not 429, which Prometheus does not retry by default.
            Self::Overloaded(_) => ErrorClass::Unavailable,
            Self::Malformed(_) => ErrorClass::Internal,
            Self::Limit(_) => ErrorClass::Unprocessable,
        }
    }
}

/// A read of one shard's head.
#[derive(Clone, Debug)]
pub struct SelectRequest {
    /// The tenant.
    pub tenant: ScopedTenant,
    /// All must match. An empty list selects every series.
    pub matchers: Vec<Matcher>,
    /// First timestamp, inclusive, milliseconds.
    pub start: i64,
    /// Last timestamp, inclusive, milliseconds.
    pub end: i64,
    /// Only rows written by WAL entries after this position, which the manifest in use does not cover.
    pub after: u64,
    /// Exceeding these is an error, never a truncated result.
    pub limits: SelectLimits,
}

/// A deletion of a tenant's series or lines within one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteRequest {
    /// The tenant.
    pub tenant: TenantId,
    /// Identifies the deletion on all shards and in the manifest. A retry with the same id has no effect.
    pub id: u128,
    /// When the deletion was requested, in Unix milliseconds. Ids expire by this clock.
    pub now_ms: i64,
    /// Whether it deletes log lines, as defined by [`crate::LineDeletion`].
    pub lines: bool,
    /// A series is deleted if it matches all matchers of any selector.
    pub selectors: Vec<Vec<Matcher>>,
    /// First timestamp, inclusive, milliseconds.
    pub start: i64,
    /// Last timestamp, inclusive, milliseconds.
    pub end: i64,
}

/// A deletion's position in a shard's WAL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeleteOutcome {
    /// Its WAL position. It applies to rows from entries up to here, and not to later ones.
    pub position: u64,
    /// The end of the last in-memory generation before it that has rows of the tenant, or 0. Once the tenant's manifest
    /// covers this position, all rows that the deletion applies to are in blocks.
    pub pending: u64,
}

/// Exemplars of one series.
#[derive(Clone, Debug, PartialEq)]
pub struct ExemplarSeries {
    /// The series.
    pub labels: Labels,
    /// Its exemplars, sorted by time.
    pub exemplars: Vec<Exemplar>,
}

/// Metadata of one metric family.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct MetadataEntry {
    /// The family's name.
    pub name: String,
    /// Its metadata.
    pub metadata: MetricMetadata,
}

/// A tenant's statistics in a shard's head.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardStats {
    /// Series in the head.
    pub series: u64,
    /// Float and histogram samples in the head.
    pub samples: u64,
    /// Earliest timestamp, or `i64::MAX` if there is none.
    pub min_t: i64,
    /// Latest timestamp, or `i64::MIN` if there is none.
    pub max_t: i64,
}

/// A shard's ingesters, as distributors and queriers see them.
///
/// Reads are served from the generations that are entirely after `SelectRequest::after`. A read sees every batch whose
/// append returned before the read started.
///
/// Reads of series, lines and statistics apply the tenant's scope. Metadata, usage, changes and table scans cover the whole tenant.
#[async_trait]
pub trait ShardClient: Send + Sync + 'static {
    /// The number of shards.
    fn shard_count(&self) -> u32;

    /// Every shard that may hold a tenant's rows: those to read and to delete from. See [`Self::confirm_layout`].
    fn shards_of(&self, tenant: &TenantId) -> TenantShards {
        let _ = tenant;
        TenantShards::all(self.shard_count())
    }

    /// The shards that take a tenant's rows. See [`Self::confirm_layout`].
    fn routes_of(&self, tenant: &TenantId) -> Routes {
        Routes::fixed(self.shards_of(tenant))
    }

    /// Returns once [`Self::shards_of`] covers every write that was acknowledged before the call, and [`Self::routes_of`] is valid
    /// for every row that was received before it. Most calls make no request.
    async fn confirm_layout(&self) -> Result<(), ShardError> {
        Ok(())
    }

    /// The newest format that every member of the cluster supports. It never decreases.
    fn format_version(&self) -> FormatVersion {
        FormatVersion::V1
    }

    /// The shard's current epoch, whose refs it accepts.
    fn epoch(&self, shard: ShardId) -> u64;

    /// Appends a batch built by [`crate::WriteBatchBuilder`]. Idempotent by write id. Returns once it is committed and
    /// applied.
    async fn append(&self, shard: ShardId, batch: Bytes) -> Result<AppendOutcome, ShardError>;

    /// Deletes previously acknowledged floats, histograms and exemplars. Returns once the deletion is committed and
    /// applied. The caller must delete rows that are already in blocks, with a tombstone in the manifest.
    async fn delete(&self, shard: ShardId, request: DeleteRequest) -> Result<DeleteOutcome, ShardError> {
        let _ = request;
        Err(ShardError::Unavailable(format!("shard {} does not support deletions", shard.0)))
    }

    /// The samples of matching series that have one in the range.
    async fn select(&self, shard: ShardId, request: SelectRequest) -> Result<SeriesSet, ShardError>;

    /// Like [`Self::select`], but returns selections that can be read in parts and together hold the same samples. For
    /// the same series and timestamp, the later selection's sample is newer.
    async fn find(
        &self,
        shard: ShardId,
        request: SelectRequest,
    ) -> Result<Vec<Arc<dyn HeadSelection>>, ShardError> {
        Ok(vec![Arc::new(self.select(shard, request).await?)])
    }

    /// Describes how the matching series and their samples are distributed in label order, as pieces of about
    /// `piece_samples` samples. No samples are transferred. Each selection (see [`Self::find`]) yields its own pieces,
    /// with no order between selections.
    async fn outline(
        &self,
        shard: ShardId,
        request: SelectRequest,
        piece_samples: usize,
    ) -> Result<Vec<OutlinePiece>, ShardError> {
        let limits = request.limits;
        outline_found(&self.find(shard, request).await?, limits, piece_samples)
    }

    /// Like [`Self::find`], restricted to the series in a slice. Contiguous slices together yield the full result.
    async fn find_slice(
        &self,
        shard: ShardId,
        request: SelectRequest,
        slice: LabelSlice,
    ) -> Result<Vec<Arc<dyn HeadSelection>>, ShardError> {
        let found = self.find(shard, request).await?;
        Ok(found.into_iter().map(|selection| slice_selection(selection, &slice)).collect())
    }

    /// The log lines of matching streams, oldest generation first.
    async fn log_lines(&self, shard: ShardId, select: LogSelect) -> Result<Vec<LogPart>, ShardError> {
        let _ = select;
        Err(ShardError::Unavailable(format!("shard {} has no log lines", shard.0)))
    }

    /// The matching log streams that have a line in the range, with their sizes. A stream may occur several times.
    async fn log_streams(
        &self,
        shard: ShardId,
        select: LogSelect,
    ) -> Result<Vec<LogStreamStats>, ShardError> {
        let _ = select;
        Err(ShardError::Unavailable(format!("shard {} has no log lines", shard.0)))
    }

    /// The recent rows of a table.
    async fn scan_table(
        &self,
        shard: ShardId,
        scan: crate::TableScan,
    ) -> Result<crate::TableRows, ShardError> {
        Err(ShardError::Unavailable(format!("shard {} has no table {}", shard.0, scan.table.name())))
    }

    /// Like [`Self::delete`], for the rows of a table. Matchers name its columns.
    async fn delete_rows(
        &self,
        shard: ShardId,
        table: sextant_tables::Table,
        request: DeleteRequest,
    ) -> Result<DeleteOutcome, ShardError> {
        let _ = request;
        Err(ShardError::Unavailable(format!("shard {} has no table {}", shard.0, table.name())))
    }

    /// Deletes all of a tenant's rows of a signal: those in the head, and every block of the manifest. Returns `false` after a few
    /// seconds if the manifest is not empty yet; call it again with the same id.
    async fn delete_signal(
        &self,
        shard: ShardId,
        deletion: crate::SignalDeletion,
    ) -> Result<bool, ShardError> {
        let _ = deletion;
        Err(ShardError::Unavailable(format!("shard {} does not support deletions", shard.0)))
    }

    /// A tenant's unflushed rows, for each signal of the request.
    async fn usage(
        &self,
        shard: ShardId,
        request: crate::UsageRequest,
    ) -> Result<Vec<crate::HeadUsage>, ShardError> {
        let _ = request;
        Err(ShardError::Unavailable(format!("shard {} does not report usage", shard.0)))
    }

    /// The times at which a tenant's rows were written or deleted since a cursor.
    async fn changes(
        &self,
        shard: ShardId,
        request: crate::ChangesRequest,
    ) -> Result<crate::ShardChanges, ShardError> {
        let _ = request;
        Err(ShardError::Unavailable(format!("shard {} does not report changes", shard.0)))
    }

    /// The tenants that have written or deleted since a cursor.
    async fn activity(
        &self,
        shard: ShardId,
        since: crate::WalCursor,
    ) -> Result<crate::ShardActivity, ShardError> {
        let _ = since;
        Err(ShardError::Unavailable(format!("shard {} does not report activity", shard.0)))
    }

    /// The labels of matching series that have a sample in the range, unordered.
    async fn series(&self, shard: ShardId, request: SelectRequest) -> Result<Vec<Labels>, ShardError>;

    /// Like [`Self::series`], but may leave out all except the `limit` smallest.
    async fn first_series(
        &self,
        shard: ShardId,
        request: SelectRequest,
        limit: usize,
    ) -> Result<Vec<Labels>, ShardError> {
        let _ = limit;
        self.series(shard, request).await
    }

    /// Like [`Self::label_values`], but may leave out all except the `limit` smallest.
    async fn first_label_values(
        &self,
        shard: ShardId,
        request: SelectRequest,
        label: Option<String>,
        limit: usize,
    ) -> Result<Vec<String>, ShardError> {
        let _ = limit;
        self.label_values(shard, request, label).await
    }

    /// The distinct values of a label (`Some(name)`) or the distinct label names (`None`) over matching series.
    async fn label_values(
        &self,
        shard: ShardId,
        request: SelectRequest,
        label: Option<String>,
    ) -> Result<Vec<String>, ShardError>;

    /// Exemplars of matching series in the range.
    async fn exemplars(
        &self,
        shard: ShardId,
        request: SelectRequest,
    ) -> Result<Vec<ExemplarSeries>, ShardError>;

    /// All of a tenant's metadata in the head. The caller must apply its scope.
    async fn metadata(
        &self,
        shard: ShardId,
        tenant: TenantId,
        after: u64,
    ) -> Result<Vec<MetadataEntry>, ShardError>;

    /// The last flush of each tenant and signal, if it is after a position. `None` if the shard does not report flushes.
    async fn flushed(&self, shard: ShardId, after: u64) -> Result<Option<Vec<crate::Flushed>>, ShardError> {
        let _ = (shard, after);
        Ok(None)
    }

    /// Statistics for a tenant.
    async fn stats(&self, shard: ShardId, tenant: ScopedTenant, after: u64)
    -> Result<ShardStats, ShardError>;

    /// Tenants with data in the head.
    async fn tenants(&self, shard: ShardId) -> Result<Vec<TenantId>, ShardError>;
}
