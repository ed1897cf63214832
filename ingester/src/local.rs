//! Exposes the node's shards: over the network as [`LocalShards`], and as a [`ShardClient`] in a process that holds all
//! of them.

use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use async_trait::async_trait;
use bytes::Bytes;
use sextant_model::{Labels, ScopedTenant, SeriesSet, TenantId, clock::now_ms};
use sextant_proto::FormatVersion;
use sextant_replication::ProposeError;
use sextant_runtime::memory::{MemoryUse, pool};
use sextant_shard::{
    AppendOutcome, ChangesRequest, CompressedBatch, DeleteOutcome, DeleteRequest, ExemplarSeries,
    HeadSelection, HeadUsage, LabelSlice, LocalError, LocalShards, LogPart, LogSelect, LogStreamStats,
    MetadataEntry, OutlinePiece, Routes, RowsAhead, SelectRequest, ShardActivity, ShardChanges, ShardClient,
    ShardError, ShardId, ShardStats, SignalDeletion, TableRows, TableScan, TenantShards, UsageRequest,
    WalCursor, chunk::ChunkSet, outline_found, slice_selection,
};
use sextant_tables::Table;

use crate::{
    Ingester, IngesterMetrics,
    error::{refused, unready},
    head::{
        Applied, Command, Control, Head, encode_delete, encode_delete_rows, encode_delete_signal, is_known,
        partition_key, partition_of, unwrapped,
    },
    metrics::add,
    shard::Shard,
};

/// When a call stops waiting for the flush of a deletion. Well below the timeout of an attempt over the network.
const DELETION_WAIT: Duration = Duration::from_secs(1);
const DELETION_POLL: Duration = Duration::from_millis(10);

impl Ingester {
    /// Sets back the clock of each shard that this node leads, if a batch has put it into the future. Otherwise every flush would
    /// reset the totals of delta metrics as idle.
    pub async fn rewind_clocks(&self) {
        const AHEAD_MS_MAX: i64 = 120_000;
        for shard in self.flusher.shards.all() {
            let limit_ms = now_ms().saturating_add(AHEAD_MS_MAX);
            if shard.group.is_leader() && shard.head().clock_ms().is_some_and(|ms| ms > limit_ms) {
                let entry = Control::Rewind(now_ms()).encode();
                // After a failure, the next call tries again.
                if self.prepare(&shard, &entry).await.is_ok() {
                    let _ = shard.group.propose_alone(entry).await;
                }
            }
        }
    }

    fn shard(&self, id: ShardId) -> Result<Arc<Shard>, LocalError> {
        let shard = self.flusher.shards.get(id).ok_or(LocalError::NotHere)?;
        shard.check_fence().map_err(|e| ShardError::Unavailable(e.to_string()))?;
        Ok(shard)
    }

    /// Checks that a payload may enter the shard's WAL.
    async fn prepare(&self, shard: &Shard, payload: &[u8]) -> Result<(), LocalError> {
        // An unknown payload would stop every replica.
        if !is_known(payload) {
            return Err(ShardError::Malformed("unknown batch version or invalid deletion".to_owned()).into());
        }
        // Only the leader knows what a new shard waits for.
        shard.check_begun().map_err(|reason| match shard.group.is_leader() {
            true => ShardError::Unavailable(reason).into(),
            false => refused(shard, ProposeError::NotLeader { leader: shard.group.leader() }),
        })?;
        self.check_staying().map_err(ShardError::Unavailable)?;
        self.flusher.own_bucket().await.map_err(ShardError::Unavailable)?;
        shard.check_fence().map_err(|e| ShardError::Unavailable(e.to_string()))?;
        self.flusher.start_run(shard).await.map_err(|e| refused(shard, e))
    }

    /// `plain` is what `batch` decompresses to, if the caller has that.
    async fn append_counted(
        &self,
        shard: ShardId,
        batch: &Bytes,
        plain: Option<Bytes>,
    ) -> Result<AppendOutcome, LocalError> {
        let done = self.try_append(shard, batch, plain).await;
        match &done {
            Ok(outcome) => self.metrics.applied(outcome),
            Err(LocalError::Shard(e)) => self.metrics.failed(e),
            // The caller retries at the leader.
            Err(LocalError::NotHere | LocalError::NotLeader { .. }) => {}
        }
        done
    }

    async fn try_append(
        &self,
        shard: ShardId,
        batch: &Bytes,
        plain: Option<Bytes>,
    ) -> Result<AppendOutcome, LocalError> {
        let malformed = |reason: &str| ShardError::Malformed(reason.to_owned());
        let (shard, compressed, start) =
            (self.shard(shard)?, CompressedBatch::parse(batch), unwrapped(batch));
        let key = partition_of(start).ok_or_else(|| malformed("no tenant"))?;
        let bytes = compressed.map_or(start.len(), |compressed| compressed.plain_bytes());
        let admitted = self.flusher.admit(&shard, &key, start, bytes).await?;
        let payload = Command::write(batch);
        self.prepare(&shard, &payload).await?;
        // Here requests decompress in parallel, and a corrupt one stays out of the WAL.
        let plain = compressed.map(|compressed| plain.map_or_else(|| compressed.decompress(), Ok));
        let plain = plain.transpose().map_err(|e| malformed(&e.to_string()))?;
        let _proposing = plain.map(|plain| shard.head().proposed.insert(&payload, plain));
        add(&self.metrics.batch_bytes, batch.len() as u64);
        let applied = shard.group.propose(payload.clone()).await.map_err(|e| refused(&shard, e))?;
        self.flusher.applied(&shard, &key, admitted);
        self.check_staying().map_err(ShardError::Unavailable)?;
        match applied {
            Applied::Written(outcome) => Ok(outcome?),
            other => Err(unexpected(&other)),
        }
    }

    async fn propose_deletion(&self, shard: ShardId, entry: Bytes) -> Result<DeleteOutcome, LocalError> {
        let shard = self.shard(shard)?;
        let _no_flush = shard.flushing.write().await;
        self.prepare(&shard, &entry).await?;
        match shard.group.propose_alone(entry).await.map_err(|e| refused(&shard, e))? {
            Applied::Deleted(outcome) => {
                // The manifest will refer to this position. Sync even in relaxed mode, so that it is not reused after a
                // crash.
                self.log.sync().await.map_err(|e| ShardError::Unavailable(e.to_string()))?;
                Ok(outcome?)
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Runs a read on a blocking thread, because it may decode millions of samples.
    async fn read<T: Send + 'static>(
        &self,
        shard: ShardId,
        read: impl FnOnce(&Head) -> Result<T, ShardError> + Send + 'static,
    ) -> Result<T, LocalError> {
        let shard = self.shard(shard)?;
        let done = tokio::task::spawn_blocking(move || read(shard.head())).await;
        Ok(done.map_err(|e| ShardError::Unavailable(format!("read task failed: {e}")))??)
    }
}

fn unexpected(applied: &Applied) -> LocalError {
    LocalError::Shard(ShardError::Unavailable(format!("unexpected result from the WAL: {applied:?}")))
}

/// Converts an error in a process that holds every shard, and so cannot redirect.
fn alone(error: LocalError) -> ShardError {
    match error {
        LocalError::Shard(e) => e,
        other => ShardError::Unavailable(other.to_string()),
    }
}

/// Counts the samples read from a selection.
struct Counted {
    selection: Arc<dyn HeadSelection>,
    metrics: Arc<IngesterMetrics>,
}

#[async_trait]
impl HeadSelection for Counted {
    fn labels(&self) -> &[Labels] {
        self.selection.labels()
    }

    fn estimate(&self, i: usize) -> usize {
        self.selection.estimate(i)
    }

    fn works(&self) -> Vec<u64> {
        self.selection.works()
    }

    async fn read(&self, series: Range<usize>) -> Result<SeriesSet, ShardError> {
        let set = self.selection.read(series).await?;
        add(&self.metrics.select_samples, set.sample_count() as u64);
        Ok(set)
    }

    async fn read_chunks(&self, series: Range<usize>) -> Result<ChunkSet, ShardError> {
        let set = self.selection.read_chunks(series).await?;
        add(&self.metrics.select_samples, set.sample_count() as u64);
        Ok(set)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl LocalShards for Ingester {
    fn observe_format(&self, version: FormatVersion) {
        self.set_format_version(version);
    }

    async fn append(&self, shard: ShardId, batch: Bytes) -> Result<AppendOutcome, LocalError> {
        self.append_counted(shard, &batch, None).await
    }

    async fn delete(&self, shard: ShardId, request: DeleteRequest) -> Result<DeleteOutcome, LocalError> {
        self.propose_deletion(shard, Command::Delete(&encode_delete(&request)).encode()).await
    }

    async fn delete_rows(
        &self,
        shard: ShardId,
        table: Table,
        request: DeleteRequest,
    ) -> Result<DeleteOutcome, LocalError> {
        self.propose_deletion(shard, encode_delete_rows(table, &request)).await
    }

    async fn delete_signal(&self, shard: ShardId, deletion: SignalDeletion) -> Result<bool, LocalError> {
        let unavailable = |reason: &str| Err(ShardError::Unavailable(reason.to_owned()).into());
        let (shard, entry) = (self.shard(shard)?, encode_delete_signal(&deletion));
        let deadline = Instant::now() + DELETION_WAIT;
        self.prepare(&shard, &entry).await?;
        shard.group.propose_alone(entry).await.map_err(|e| refused(&shard, e))?;
        shard.wake.notify_one();
        let key = partition_key(deletion.tenant.as_str(), deletion.signal);
        loop {
            match shard.head().unreleased().iter().filter_map(|g| g.deletion()).find(|p| p.key == key) {
                None => return Ok(true),
                Some(pending) if pending.failed.load(Ordering::Acquire) => {
                    return unavailable("cannot commit the manifest; the ingester's log says why");
                }
                Some(_) if Instant::now() >= deadline => return Ok(false),
                Some(_) => tokio::time::sleep(DELETION_POLL).await,
            }
        }
    }

    async fn usage(&self, shard: ShardId, request: UsageRequest) -> Result<Vec<HeadUsage>, LocalError> {
        self.read(shard, move |head| head.usage(&request)).await
    }

    async fn scan_table(&self, shard: ShardId, scan: TableScan) -> Result<TableRows, LocalError> {
        add(&self.metrics.selects, 1);
        let held = self.shard(shard)?;
        // Unlike the head's own position, this never names an entry that is applied in part.
        let position = held.head().base().saturating_add(held.group.last_applied());
        let copies = Arc::new(pool(MemoryUse::Query).reservation());
        let memory = Some(copies.clone());
        // Rulers and generators poll every tenant, and most have no such rows. Waking another thread would cost more than the scan.
        let batches = match held.head().has_rows(&scan) {
            true => self.read(shard, move |head| head.scan_table(&scan, &copies)).await?,
            false => held.head().scan_table(&scan, &copies)?,
        };
        Ok(TableRows { batches, position, memory })
    }

    async fn record_layout(
        &self,
        shard: ShardId,
        version: u64,
        from_ms: i64,
    ) -> Result<(u64, Vec<RowsAhead>), LocalError> {
        // Even a fenced shard knows the version.
        let shard = self.flusher.shards.get(shard).ok_or(LocalError::NotHere)?;
        if version == 0 {
            shard.group.read_barrier().await.map_err(|e| unready(&shard, e))?;
        } else if shard.head().layout_version() < version {
            let entry = Control::Layout(version).encode();
            self.prepare(&shard, &entry).await?;
            shard.group.propose_alone(entry).await.map_err(|e| refused(&shard, e))?;
        }
        Ok((shard.head().layout_version(), shard.head().rows_ahead(from_ms)))
    }

    async fn ready_to_read(&self, shard: ShardId) -> Result<(), LocalError> {
        let shard = self.shard(shard)?;
        shard.group.read_barrier().await.map(|_| ()).map_err(|e| unready(&shard, e))
    }

    async fn select(&self, shard: ShardId, request: SelectRequest) -> Result<SeriesSet, LocalError> {
        add(&self.metrics.selects, 1);
        let set = self.read(shard, move |head| head.select(&request)).await?;
        add(&self.metrics.select_samples, set.sample_count() as u64);
        Ok(set)
    }

    async fn find(
        &self,
        shard: ShardId,
        request: SelectRequest,
    ) -> Result<Vec<Arc<dyn HeadSelection>>, LocalError> {
        add(&self.metrics.selects, 1);
        // Serving a cached selection is faster than waking another thread.
        let found = match self.shard(shard)?.head().find_known(&request) {
            Some(found) => found,
            None => self.read(shard, move |head| head.find(&request)).await?,
        };
        let counted = |selection| -> Arc<dyn HeadSelection> {
            Arc::new(Counted { selection, metrics: self.metrics.clone() })
        };
        Ok(found.into_iter().map(counted).collect())
    }

    async fn changes(&self, shard: ShardId, request: ChangesRequest) -> Result<ShardChanges, LocalError> {
        let shard = self.shard(shard)?;
        Ok(shard.head().changes(&request, shard.group.last_applied()))
    }

    async fn activity(&self, shard: ShardId, since: WalCursor) -> Result<ShardActivity, LocalError> {
        let shard = self.shard(shard)?;
        Ok(shard.head().activity(since, shard.group.last_applied()))
    }

    async fn log_lines(&self, shard: ShardId, select: LogSelect) -> Result<Vec<LogPart>, LocalError> {
        add(&self.metrics.selects, 1);
        self.read(shard, move |head| head.log_lines(&select)).await
    }

    async fn log_streams(
        &self,
        shard: ShardId,
        select: LogSelect,
    ) -> Result<Vec<LogStreamStats>, LocalError> {
        self.read(shard, move |head| head.log_streams(&select)).await
    }

    async fn first_series(
        &self,
        shard: ShardId,
        request: SelectRequest,
        limit: usize,
    ) -> Result<Vec<Labels>, LocalError> {
        self.read(shard, move |head| head.first_series(&request, limit)).await
    }

    async fn first_label_values(
        &self,
        shard: ShardId,
        request: SelectRequest,
        label: Option<String>,
        limit: usize,
    ) -> Result<Vec<String>, LocalError> {
        self.read(shard, move |head| head.first_label_values(&request, label.as_deref(), limit)).await
    }

    async fn exemplars(
        &self,
        shard: ShardId,
        request: SelectRequest,
    ) -> Result<Vec<ExemplarSeries>, LocalError> {
        self.read(shard, move |head| head.exemplars(&request)).await
    }

    async fn metadata(
        &self,
        shard: ShardId,
        tenant: TenantId,
        after: u64,
    ) -> Result<Vec<MetadataEntry>, LocalError> {
        self.read(shard, move |head| head.metadata(&tenant, after)).await
    }

    async fn flushed(&self, shard: ShardId, after: u64) -> Result<Vec<sextant_shard::Flushed>, LocalError> {
        self.read(shard, move |head| Ok(head.flushed(after))).await
    }

    async fn stats(
        &self,
        shard: ShardId,
        tenant: ScopedTenant,
        after: u64,
    ) -> Result<ShardStats, LocalError> {
        self.read(shard, move |head| head.stats(&tenant, after)).await
    }

    async fn tenants(&self, shard: ShardId) -> Result<Vec<TenantId>, LocalError> {
        self.read(shard, |head| Ok(head.tenants())).await
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl ShardClient for Ingester {
    fn shard_count(&self) -> u32 {
        self.flusher.shard_count.load(Ordering::Acquire)
    }

    fn shards_of(&self, tenant: &TenantId) -> TenantShards {
        self.layout.read().shards_of(tenant)
    }

    fn routes_of(&self, tenant: &TenantId) -> Routes {
        let now_ms = now_ms();
        self.layout.read().routes_as_of(tenant, now_ms)
    }

    /// This process holds the only copy of the layout, so its view is never stale.
    async fn confirm_layout(&self) -> Result<(), ShardError> {
        Ok(())
    }

    fn format_version(&self) -> FormatVersion {
        self.flusher.format()
    }

    fn epoch(&self, shard: ShardId) -> u64 {
        self.shard(shard).map_or(0, |s| s.head().epoch())
    }

    async fn append(&self, shard: ShardId, batch: Bytes) -> Result<AppendOutcome, ShardError> {
        let (batch, plain) = match CompressedBatch::encode(&batch) {
            Some(compressed) => (compressed, Some(batch)),
            None => (batch, None),
        };
        self.append_counted(shard, &batch, plain).await.map_err(alone)
    }

    async fn delete(&self, shard: ShardId, request: DeleteRequest) -> Result<DeleteOutcome, ShardError> {
        LocalShards::delete(self, shard, request).await.map_err(alone)
    }

    async fn select(&self, shard: ShardId, request: SelectRequest) -> Result<SeriesSet, ShardError> {
        LocalShards::select(self, shard, request).await.map_err(alone)
    }

    async fn find(
        &self,
        shard: ShardId,
        request: SelectRequest,
    ) -> Result<Vec<Arc<dyn HeadSelection>>, ShardError> {
        LocalShards::find(self, shard, request).await.map_err(alone)
    }

    async fn changes(&self, shard: ShardId, request: ChangesRequest) -> Result<ShardChanges, ShardError> {
        LocalShards::changes(self, shard, request).await.map_err(alone)
    }

    async fn activity(&self, shard: ShardId, since: WalCursor) -> Result<ShardActivity, ShardError> {
        LocalShards::activity(self, shard, since).await.map_err(alone)
    }

    async fn log_lines(&self, shard: ShardId, select: LogSelect) -> Result<Vec<LogPart>, ShardError> {
        LocalShards::log_lines(self, shard, select).await.map_err(alone)
    }

    async fn log_streams(
        &self,
        shard: ShardId,
        select: LogSelect,
    ) -> Result<Vec<LogStreamStats>, ShardError> {
        LocalShards::log_streams(self, shard, select).await.map_err(alone)
    }

    async fn scan_table(&self, shard: ShardId, scan: TableScan) -> Result<TableRows, ShardError> {
        LocalShards::scan_table(self, shard, scan).await.map_err(alone)
    }

    async fn delete_rows(
        &self,
        shard: ShardId,
        table: Table,
        request: DeleteRequest,
    ) -> Result<DeleteOutcome, ShardError> {
        LocalShards::delete_rows(self, shard, table, request).await.map_err(alone)
    }

    async fn delete_signal(&self, shard: ShardId, deletion: SignalDeletion) -> Result<bool, ShardError> {
        LocalShards::delete_signal(self, shard, deletion).await.map_err(alone)
    }

    async fn usage(&self, shard: ShardId, request: UsageRequest) -> Result<Vec<HeadUsage>, ShardError> {
        LocalShards::usage(self, shard, request).await.map_err(alone)
    }

    async fn series(&self, shard: ShardId, request: SelectRequest) -> Result<Vec<Labels>, ShardError> {
        LocalShards::first_series(self, shard, request, usize::MAX).await.map_err(alone)
    }

    async fn first_series(
        &self,
        shard: ShardId,
        request: SelectRequest,
        limit: usize,
    ) -> Result<Vec<Labels>, ShardError> {
        LocalShards::first_series(self, shard, request, limit).await.map_err(alone)
    }

    async fn first_label_values(
        &self,
        shard: ShardId,
        request: SelectRequest,
        label: Option<String>,
        limit: usize,
    ) -> Result<Vec<String>, ShardError> {
        LocalShards::first_label_values(self, shard, request, label, limit).await.map_err(alone)
    }

    async fn label_values(
        &self,
        shard: ShardId,
        request: SelectRequest,
        label: Option<String>,
    ) -> Result<Vec<String>, ShardError> {
        LocalShards::first_label_values(self, shard, request, label, usize::MAX).await.map_err(alone)
    }

    async fn exemplars(
        &self,
        shard: ShardId,
        request: SelectRequest,
    ) -> Result<Vec<ExemplarSeries>, ShardError> {
        LocalShards::exemplars(self, shard, request).await.map_err(alone)
    }

    async fn metadata(
        &self,
        shard: ShardId,
        tenant: TenantId,
        after: u64,
    ) -> Result<Vec<MetadataEntry>, ShardError> {
        LocalShards::metadata(self, shard, tenant, after).await.map_err(alone)
    }

    async fn flushed(
        &self,
        shard: ShardId,
        after: u64,
    ) -> Result<Option<Vec<sextant_shard::Flushed>>, ShardError> {
        LocalShards::flushed(self, shard, after).await.map(Some).map_err(alone)
    }

    async fn stats(
        &self,
        shard: ShardId,
        tenant: ScopedTenant,
        after: u64,
    ) -> Result<ShardStats, ShardError> {
        LocalShards::stats(self, shard, tenant, after).await.map_err(alone)
    }

    async fn tenants(&self, shard: ShardId) -> Result<Vec<TenantId>, ShardError> {
        LocalShards::tenants(self, shard).await.map_err(alone)
    }

    async fn outline(
        &self,
        shard: ShardId,
        request: SelectRequest,
        piece_samples: usize,
    ) -> Result<Vec<OutlinePiece>, ShardError> {
        let limits = request.limits;
        outline_found(&ShardClient::find(self, shard, request).await?, limits, piece_samples)
    }

    async fn find_slice(
        &self,
        shard: ShardId,
        request: SelectRequest,
        slice: LabelSlice,
    ) -> Result<Vec<Arc<dyn HeadSelection>>, ShardError> {
        let found = ShardClient::find(self, shard, request).await?;
        Ok(found.into_iter().map(|selection| slice_selection(selection, &slice)).collect())
    }
}
