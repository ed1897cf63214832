//! The steps of a compaction job that depend on the format of its blocks.

use std::sync::Arc;

use arrow_array::{cast::AsArray, types::TimestampNanosecondType};
use sextant_model::TenantId;
use sextant_runtime::{
    fault,
    memory::{MemoryPool, MemoryUse, pool},
};
use sextant_shard::{ShardError, TableScan};
use sextant_storage::{
    BASELINE_LEVEL, BlockCache, BlockFiles, BlockMeta, Keep, Manifest, Objects, ReadStats, Result,
    StorageError, covered, readable_shards, upload_block,
};
use sextant_storage_logs::{Arrangement, LogBlockReader, LogMerge, log_merges};
use sextant_storage_metrics::BlockReader;
use sextant_storage_table::{EndedKeys, LatestRows, TableBlock, TableMerge, merge_spans};
use sextant_tables::{Column, Filter, Selection, Signal, Table, spans};

use super::{
    Compaction, CompactionOptions, MergeOptions,
    clean::delete_block,
    merge::merge_log,
    samples::{merge_samples, reserve_memory},
};

/// The blocks of a job.
pub(super) struct Inputs<'a> {
    pub(super) compaction: &'a Compaction,
    pub(super) tenant: &'a TenantId,
    pub(super) manifest: &'a Manifest,
    pub(super) blocks: &'a [Arc<BlockMeta>],
}

/// The largest table block that a merge builds. It holds a row group of each input, and its output twice.
pub(super) fn table_block_bytes_max(options: &CompactionOptions, memory: &MemoryPool) -> u64 {
    options.log_block_bytes_max.min((memory.capacity() as u64 / 4).max(4 << 20))
}

/// The most table blocks that a merge reads at once. Each holds a decompressed page of every column, however small it is stored.
pub(super) fn table_inputs_max() -> usize {
    (pool(MemoryUse::Merge).capacity() / (6 << 20)).max(2)
}

impl Inputs<'_> {
    fn signal(&self) -> Result<Signal> {
        let name = self.compaction.manifests.signal();
        Signal::named(name).ok_or_else(|| StorageError::Invalid(format!("unknown signal {name:?}")))
    }

    /// Merges the blocks and uploads the outputs. Metric blocks are also split at `boundaries`.
    pub(super) async fn merge(
        &self,
        merge: &MergeOptions,
        boundaries: Option<Vec<i64>>,
        options: &CompactionOptions,
    ) -> Result<Vec<BlockMeta>> {
        let Self { compaction, tenant, manifest, blocks } = *self;
        match self.signal()? {
            Signal::Metrics => merge_samples(compaction, tenant, manifest, blocks, merge, boundaries).await,
            Signal::Logs => self.merge_lines(merge, Arrangement::InOrder).await,
            Signal::Table(table) => self.merge_rows(table, merge, options).await,
        }
    }

    /// Like [`Self::merge`] for log blocks, but arranges their lines by place.
    pub(super) async fn lay_out(
        &self,
        merge: &MergeOptions,
        options: &CompactionOptions,
    ) -> Result<Vec<BlockMeta>> {
        self.merge_lines(merge, Arrangement::ByPlace { block_bytes: options.log_block_bytes_max }).await
    }

    /// Whether a tombstone may match a row of a block.
    pub(super) async fn has_deletions(&self, meta: Arc<BlockMeta>) -> Result<bool> {
        let (store, cache) = (self.compaction.store.clone(), self.compaction.cache.clone());
        let (tenant, tombstones, stats) =
            (self.tenant, self.manifest.tombstones_of(&meta), ReadStats::default());
        Ok(match self.signal()? {
            Signal::Metrics => {
                BlockReader::open(store, &tenant.unrestricted(), meta, &tombstones, cache, &stats)
                    .await?
                    .has_deletions()
            }
            Signal::Logs => {
                LogBlockReader::open(store, tenant, meta, &tombstones, cache, &stats).await?.has_deletions()
            }
            Signal::Table(table) => {
                let objects = Objects::new(store, tenant, table.name(), meta, cache);
                TableBlock::open(objects, table, &tombstones, Keep::Nowhere, stats.into())
                    .await?
                    .has_deletions()
                    .await?
            }
        })
    }

    async fn merge_lines(&self, merge: &MergeOptions, arrangement: Arrangement) -> Result<Vec<BlockMeta>> {
        let (stats, cache, mut readers) = (ReadStats::default(), input_cache(), Vec::new());
        for meta in self.blocks {
            let (store, tombstones) = (self.compaction.store.clone(), self.manifest.tombstones_of(meta));
            readers.push(
                LogBlockReader::open(store, self.tenant, meta.clone(), &tombstones, cache.clone(), &stats)
                    .await?,
            );
        }
        let cutoff_ns = merge.cutoff_ms.map(|ms| ms.saturating_mul(1_000_000));
        let mut outputs = Vec::new();
        readers.sort_by_key(|reader| LogBlockReader::arrival(reader.meta()));
        let merges = match arrangement {
            Arrangement::ByPlace { .. } => vec![readers.iter().collect()],
            Arrangement::InOrder => log_merges(&readers),
        };
        let written = async {
            for blocks in merges {
                let mut merge = LogMerge::new(&blocks, merge.level, cutoff_ns, arrangement).await?;
                while let Some(files) = merge.next(Some((&self.compaction.store, self.tenant))).await? {
                    outputs.push(self.upload(files).await?);
                }
            }
            Ok(())
        };
        if let Err(error) = Box::pin(written).await {
            // Each retry writes new outputs, so these would fill a volume before they count as orphans.
            for output in &outputs {
                let _ = delete_block(self.compaction, self.tenant, output.id).await;
            }
            return Err(error);
        }
        Ok(outputs)
    }

    async fn merge_rows(
        &self,
        table: Table,
        merge: &MergeOptions,
        options: &CompactionOptions,
    ) -> Result<Vec<BlockMeta>> {
        let _memory = reserve_memory(self.compaction, self.tenant).await?;
        let (cache, mut blocks) = (input_cache(), Vec::new());
        for meta in self.blocks {
            let objects = Objects::new(
                self.compaction.store.clone(),
                self.tenant,
                table.name(),
                meta.clone(),
                cache.clone(),
            );
            let tombstones = self.manifest.tombstones_of(meta);
            blocks.push(TableBlock::open(objects, table, &tombstones, Keep::Nowhere, Arc::default()).await?);
        }
        // The inputs fit in one block; the margin keeps a slightly larger output whole.
        let bytes_max = table_block_bytes_max(options, &self.compaction.memory) as usize / 4 * 5;
        let cutoff = merge.cutoff_ms.map(|ms| ms.saturating_mul(1_000_000));
        let within = |time| Selection { time, ..Selection::default() };
        let level = if merge.level == BASELINE_LEVEL && cutoff.is_some() { 1 } else { merge.level };
        let kept = within(cutoff.unwrap_or(i64::MIN)..=i64::MAX);
        if table == spans::table() {
            return match Box::pin(merge_spans(&self.compaction.store, self.tenant, blocks, &kept, level))
                .await?
            {
                Some(files) => Ok(vec![self.upload(files).await?]),
                None => Ok(Vec::new()),
            };
        }
        let format = self.compaction.manifests.format();
        let mut merges = vec![TableMerge::new(table, &blocks, (level, format), &kept, bytes_max)?];
        if let Some((key, cutoff)) = table.spec.state_key.zip(cutoff) {
            let expired = within(i64::MIN..=cutoff.saturating_sub(1));
            let mut latest = LatestRows::new(table, key);
            for block in &blocks {
                latest.add(block, &expired).await?;
            }
            let latest = self.baseline(table, latest).await?;
            let blocks: Vec<_> = blocks.into_iter().map(|block| block.retaining(latest.clone())).collect();
            merges.push(TableMerge::new(table, &blocks, (BASELINE_LEVEL, format), &expired, bytes_max)?);
        }
        let mut outputs = Vec::new();
        for mut merge in merges {
            while let Some(files) = merge.next().await? {
                outputs.push(self.upload(files).await?);
            }
        }
        Ok(outputs)
    }

    /// A filter for the expired rows that stay. The row that ends a key stays while an earlier one may be stored elsewhere.
    async fn baseline(&self, table: Table, mut latest: LatestRows) -> Result<Filter> {
        let store = &*self.compaction.store;
        let known = EndedKeys::read(store, self.tenant, table).await?;
        latest.forget_outdated(&known);
        let others =
            covered(&self.manifest.blocks, i64::MAX).filter(|b| self.blocks.iter().all(|own| own.id != b.id));
        let mut others_start = others.map(|block| *block.time_ns().start()).min().unwrap_or(i64::MAX);
        let ended = latest.ended(others_start);
        if let Some(last_end) = ended.iter().map(|(_, time)| *time).max() {
            // In this order, an earlier row is either found in a head, or refused when it arrives.
            known.add(store, ended).await?;
            let unflushed_start =
                self.unflushed_start(table, last_end).await.map_err(|error| StorageError::Unavailable {
                    action: "expire",
                    object: table.name().to_owned(),
                    reason: error.to_string(),
                })?;
            others_start = others_start.min(unflushed_start);
        }
        Ok(latest.filter(others_start))
    }

    /// The time of the earliest row that the manifest lacks. Rows after `until` may be ignored.
    async fn unflushed_start(&self, table: Table, until: i64) -> std::result::Result<i64, ShardError> {
        let mut start = i64::MAX;
        let Some(shards) = self.compaction.shards.as_deref() else { return Ok(start) };
        let tenant = self.tenant.unrestricted();
        for shard in readable_shards(shards, &tenant).await? {
            let scan = TableScan {
                tenant: tenant.clone(),
                table,
                after: self.manifest.covered(shard),
                columns: Vec::from_iter(Column::parse(table, table.spec.time)),
                selection: Selection { time: i64::MIN..=until, ..Selection::default() },
            };
            for batch in shards.scan_table(shard, scan).await?.batches {
                let times = batch.column(0).as_primitive::<TimestampNanosecondType>();
                start = times.values().iter().copied().fold(start, i64::min);
            }
        }
        Ok(start)
    }

    /// Outputs are large, so each is uploaded before the next is built.
    async fn upload(&self, mut files: BlockFiles) -> Result<BlockMeta> {
        files.meta.seq = self.blocks.iter().map(|block| block.seq).max().unwrap_or(0);
        files.meta.seq_min = self.blocks.iter().map(|block| block.seq_min).min().unwrap_or(0);
        files.meta.log = merge_log(self.blocks.iter().flat_map(|block| &block.log));
        fault::hit("compact.after_merge")?;
        upload_block(&self.compaction.store, self.tenant, &files).await?;
        Ok(files.meta)
    }
}

/// Inputs are read once and then retired, so there is no point in caching them.
pub(super) fn input_cache() -> Arc<BlockCache> {
    BlockCache::new(1 << 20)
}
