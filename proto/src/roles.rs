//! The traits through which roles call each other, in one process or over gRPC.

use std::{ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use sextant_model::{Exemplar, Labels, Matcher, MetricMetadata, SeriesSet, TenantId};

use crate::{
    FormatVersion, LogPart, LogSelect, LogStreamStats, Routes, TenantShards, WriteError, WriteFence,
    WriteRequest, WriteSummary, chunk::ChunkSet,
};
use sextant_model::ErrorClass;

/// A shard: one Raft group of ingesters.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct ShardId(pub u32);

/// Accepts decoded writes. Implemented by the distributor; called by the agent and by receivers.
#[async_trait]
pub trait WriteSink: Send + Sync + 'static {
    /// Returns once all accepted data is on disk on a majority of replicas.
    async fn write(&self, tenant: &TenantId, request: WriteRequest) -> Result<WriteSummary, WriteError>;

    /// Like [`Self::write`], but stores nothing after the tenant's deletion. The default ignores the fence, so a wrapper
    /// must pass it on, and a sink without shards should call [`WriteFence::check`].
    async fn write_fenced(
        &self,
        tenant: &TenantId,
        request: WriteRequest,
        fence: &WriteFence,
    ) -> Result<WriteSummary, WriteError> {
        let _ = fence;
        self.write(tenant, request).await
    }
}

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

/// Limits on the result of one read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SelectLimits {
    /// At most this many series.
    pub series_max: usize,
    /// At most this many float and histogram samples.
    pub samples_max: usize,
}

impl Default for SelectLimits {
    fn default() -> Self {
        Self { series_max: usize::MAX, samples_max: usize::MAX }
    }
}

/// A read of one shard's head.
#[derive(Clone, Debug)]
pub struct SelectRequest {
    /// The tenant.
    pub tenant: TenantId,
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

/// The cost of reading and evaluating a native histogram, in float samples. Measured with rate queries on blocks: 12 ns
/// per float and 2 µs per histogram.
pub const HISTOGRAM_WORK: u64 = 128;

/// The series that a read selects from a head, with their samples not read yet. This lets a reader of many series load
/// a few at a time.
#[async_trait]
pub trait HeadSelection: Send + Sync {
    /// The series' labels, sorted. Some series may have no sample in the range.
    fn labels(&self) -> &[Labels];

    /// The estimated number of samples of series `i` in the range. A histogram counts as 16.
    fn estimate(&self, i: usize) -> usize;

    /// The estimated cost of reading and evaluating each series, in samples. A histogram counts as [`HISTOGRAM_WORK`].
    fn works(&self) -> Vec<u64> {
        (0..self.labels().len()).map(|i| self.estimate(i) as u64).collect()
    }

    /// Reads the series at these indexes of [`Self::labels`], skipping those without a sample in the selection's time
    /// range.
    async fn read(&self, series: Range<usize>) -> Result<SeriesSet, ShardError>;

    /// Like [`Self::read`], but leaves floats in the chunks that hold them, for sending to another process. The default
    /// decodes them, so a wrapper should pass the call on.
    async fn read_chunks(&self, series: Range<usize>) -> Result<ChunkSet, ShardError> {
        Ok(self.read(series).await?.into())
    }
}

/// A selection whose samples are already in memory.
#[async_trait]
impl HeadSelection for SeriesSet {
    fn labels(&self) -> &[Labels] {
        &self.labels
    }

    fn estimate(&self, i: usize) -> usize {
        self.floats(i).0.len() + self.histograms(i).len() * 16
    }

    fn works(&self) -> Vec<u64> {
        let work = |i| self.floats(i).0.len() as u64 + self.histograms(i).len() as u64 * HISTOGRAM_WORK;
        (0..self.len()).map(work).collect()
    }

    async fn read(&self, series: Range<usize>) -> Result<SeriesSet, ShardError> {
        Ok(self.slice(series))
    }
}

/// A half-open interval of label sets in label order. A missing bound is unbounded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelSlice {
    /// The lower bound, inclusive.
    pub from: Option<Labels>,
    /// The upper bound, exclusive.
    pub to: Option<Labels>,
}

impl LabelSlice {
    /// Whether the interval contains these labels.
    pub fn contains(&self, labels: &Labels) -> bool {
        self.from.as_ref().is_none_or(|from| from <= labels) && self.to.as_ref().is_none_or(|to| labels < to)
    }

    /// The index range of the sorted `labels` that the interval contains.
    pub fn range(&self, labels: &[Labels]) -> Range<usize> {
        let before = |end: &Labels| labels.partition_point(|l| l < end);
        let from = self.from.as_ref().map_or(0, before);
        // An interval that ends before it begins is empty.
        from..self.to.as_ref().map_or(labels.len(), before).max(from)
    }
}

/// Restricts a selection to the series in a slice, without copying labels or reading samples.
pub fn slice_selection(selection: Arc<dyn HeadSelection>, slice: &LabelSlice) -> Arc<dyn HeadSelection> {
    let range = slice.range(selection.labels());
    if range.len() == selection.labels().len() { selection } else { Arc::new(Sliced { selection, range }) }
}

/// A contiguous range of a selection's series.
struct Sliced {
    selection: Arc<dyn HeadSelection>,
    range: Range<usize>,
}

#[async_trait]
impl HeadSelection for Sliced {
    fn labels(&self) -> &[Labels] {
        &self.selection.labels()[self.range.clone()]
    }

    fn estimate(&self, i: usize) -> usize {
        self.selection.estimate(self.range.start + i)
    }

    fn works(&self) -> Vec<u64> {
        self.selection.works().get(self.range.clone()).map(<[u64]>::to_vec).unwrap_or_default()
    }

    async fn read(&self, series: Range<usize>) -> Result<SeriesSet, ShardError> {
        let first = self.range.start;
        self.selection.read(first + series.start..first + series.end).await
    }

    async fn read_chunks(&self, series: Range<usize>) -> Result<ChunkSet, ShardError> {
        let first = self.range.start;
        self.selection.read_chunks(first + series.start..first + series.end).await
    }
}

/// A run of consecutive series in a selection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutlinePiece {
    /// Its first series.
    pub first: Labels,
    /// The number of series.
    pub series: u64,
    /// The estimated number of samples, weighted by cost ([`HeadSelection::works`]).
    pub samples: u64,
}

/// Splits a selection into consecutive pieces. Each has at most `piece_samples` samples, or is a single larger series.
pub fn outline_of(selection: &dyn HeadSelection, piece_samples: usize) -> Vec<OutlinePiece> {
    let mut pieces: Vec<OutlinePiece> = Vec::new();
    for (labels, samples) in selection.labels().iter().zip(selection.works()) {
        match pieces.last_mut() {
            Some(last) if last.samples.saturating_add(samples) <= piece_samples as u64 => {
                last.series += 1;
                last.samples = last.samples.saturating_add(samples);
            }
            // Copied, because the labels may share one buffer with all others in the selection.
            _ => pieces.push(OutlinePiece {
                first: Labels::from_trusted_bytes(labels.as_bytes()),
                series: 1,
                samples,
            }),
        }
    }
    pieces
}

/// Outlines the selections of a find. Fails if any of them exceeds the series limit.
pub fn outline_found(
    found: &[Arc<dyn HeadSelection>],
    limits: SelectLimits,
    piece_samples: usize,
) -> Result<Vec<OutlinePiece>, ShardError> {
    if found.iter().any(|selection| selection.labels().len() > limits.series_max) {
        let max = limits.series_max;
        return Err(ShardError::Limit(format!("the query selects more than {max} series (series_max)")));
    }
    Ok(found.iter().flat_map(|selection| outline_of(&**selection, piece_samples)).collect())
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
    #[cfg(feature = "tables")]
    async fn scan_table(
        &self,
        shard: ShardId,
        scan: crate::TableScan,
    ) -> Result<crate::TableRows, ShardError> {
        Err(ShardError::Unavailable(format!("shard {} has no table {}", shard.0, scan.table.name())))
    }

    /// Like [`Self::delete`], for the rows of a table. Matchers name its columns.
    #[cfg(feature = "tables")]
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
    #[cfg(feature = "tables")]
    async fn delete_signal(
        &self,
        shard: ShardId,
        deletion: crate::SignalDeletion,
    ) -> Result<bool, ShardError> {
        let _ = deletion;
        Err(ShardError::Unavailable(format!("shard {} does not support deletions", shard.0)))
    }

    /// A tenant's unflushed rows, for each signal of the request.
    #[cfg(feature = "tables")]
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

    /// All of a tenant's metadata in the head.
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
    async fn stats(&self, shard: ShardId, tenant: TenantId, after: u64) -> Result<ShardStats, ShardError>;

    /// Tenants with data in the head.
    async fn tenants(&self, shard: ShardId) -> Result<Vec<TenantId>, ShardError>;
}

#[cfg(test)]
mod tests {
    use sextant_model::SeriesBuf;

    use super::*;

    fn labels(i: usize) -> Labels {
        Labels::from_pairs([("i", i.to_string())]).unwrap()
    }

    /// One series for each number, with that many samples.
    fn set(samples: &[i64]) -> Arc<dyn HeadSelection> {
        let mut set = SeriesSet::new();
        for (i, &n) in samples.iter().enumerate() {
            let v = vec![i as f64; n as usize];
            set.push(labels(i), &SeriesBuf { t: (0..n).collect(), v, ..SeriesBuf::default() });
        }
        Arc::new(set)
    }

    #[test]
    fn a_range_has_what_the_slice_contains() {
        let all: Vec<Labels> = (1..5).map(labels).collect();
        let ends = || std::iter::once(None).chain((0..7).map(|i| Some(labels(i))));
        for (from, to) in ends().flat_map(|from| ends().map(move |to| (from.clone(), to))) {
            let slice = LabelSlice { from, to };
            let contained: Vec<_> = all.iter().filter(|l| slice.contains(l)).collect();
            assert_eq!(all[slice.range(&all)].iter().collect::<Vec<_>>(), contained, "{slice:?}");
        }
    }

    #[tokio::test]
    async fn a_slice_of_a_slice_reads_its_own_series() {
        let slice = |from: usize, to: usize| LabelSlice { from: Some(labels(from)), to: Some(labels(to)) };
        let sliced = slice_selection(slice_selection(set(&[1, 2, 3, 4, 5, 6]), &slice(1, 5)), &slice(2, 9));
        assert_eq!(sliced.labels(), [labels(2), labels(3), labels(4)]);
        assert_eq!((sliced.estimate(0), sliced.estimate(2)), (3, 5));
        assert_eq!(sliced.read(1..3).await.unwrap().v, [[3.0; 4].as_slice(), &[4.0; 5]].concat());
    }

    #[test]
    fn pieces_are_as_large_as_asked_for_or_one_series() {
        let table: &[(&[i64], usize, &[(usize, u64, u64)])] = &[
            (&[], 5, &[]),
            (&[2, 3, 1], 5, &[(0, 2, 5), (2, 1, 1)]),
            (&[1, 9, 1, 1], 5, &[(0, 1, 1), (1, 1, 9), (2, 2, 2)]),
            (&[1, 1], 0, &[(0, 1, 1), (1, 1, 1)]),
            (&[1, 1], usize::MAX, &[(0, 2, 2)]),
        ];
        for (samples, piece_samples, pieces) in table {
            let piece = |&(i, series, samples)| OutlinePiece { first: labels(i), series, samples };
            let expected: Vec<_> = pieces.iter().map(piece).collect();
            assert_eq!(outline_of(&*set(samples), *piece_samples), expected, "{samples:?}");
        }
    }
}
