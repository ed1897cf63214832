//! Writes a sealed partition as a block and commits it to the manifest.

use std::{panic::resume_unwind, sync::atomic::Ordering, thread};

use sextant_proto::FormatVersion;
use sextant_storage::{
    BlockFiles, Coverage, Flush, LogRange, Manifest, StorageError, TombstoneId, upload_block,
};
use sextant_storage_logs::{LogBlockOptions, LogFormat, write_log_block};
use sextant_storage_metrics::{BlockOptions, write_block};
use sextant_storage_table::{write_span_block, write_table_block};
use sextant_tables::{Signal, origin, spans};

use super::Flusher;
use crate::{
    FlushError, FlushRequest,
    block::LogLines,
    head::{LogFlush, Partition, TenantFlush},
    metrics::add,
    shard::Shard,
};

/// Smaller partitions are not worth starting a thread.
const OWN_THREAD_BYTES_MIN: usize = 8 << 20;

impl Flusher {
    /// Returns once the manifest covers `end`, whichever leader's block it names.
    pub(super) async fn store_block(
        &self,
        shard: &Shard,
        end: u64,
        partition: &Partition,
    ) -> Result<(), FlushError> {
        let (rows, tenant) = (&partition.head, partition.head.id());
        let failed = |source| FlushError::Storage { shard: shard.id.0, tenant: tenant.to_string(), source };
        let manifests = self.manifests.of(rows.signal);
        let coverage = || async {
            let newest = manifests.refresh(tenant).await.map_err(failed)?;
            shard.check_history(&newest).await.map(|()| Coverage::of(&newest, shard.id))
        };
        // A deposed leader must stop here: its successor flushes the same rows, and every block would be written twice.
        shard.confirm().await?;
        // Taken, so that a retry reads the manifest. The commit fails if it is outdated.
        let remembered = shard.coverage.lock().remove(&partition.key).filter(|known| !known.covers(end));
        let before = match remembered {
            Some(known) => shard.check_fence().map(|()| known)?,
            None => coverage().await?,
        };
        if before.covers(end) {
            return Ok(());
        }
        // Nothing is uploaded to a store that could not commit it.
        manifests.verify_store().await.map_err(failed)?;
        // In relaxed mode too, the WAL must not lose a position that a manifest names.
        self.log.sync().await.map_err(|e| FlushError::Fault(std::io::Error::other(e)))?;
        let applied = rows.deletions().into_iter().map(|id| TombstoneId(id.into())).collect();
        // If all rows were rejected or deleted there is no block, but readers must still learn that nothing is missing.
        let mut block = None;
        let deletes = partition.deletes.load(Ordering::Acquire);
        if deletes {
            self.hit("delete_tenant.before_manifest").await?;
        } else if let Some(mut files) = self.encode(partition, shard.id.0).await?.map_err(failed)? {
            // A rebase moves rows after the base.
            let from = rows.first().max(shard.head().base() + 1);
            files.meta.log = vec![LogRange { shard: shard.id.0, from, to: end }];
            files.meta.applied = applied;
            upload_block(manifests.store(), tenant, &files).await.map_err(failed)?;
            self.hit("flush.after_upload").await?;
            block = Some(files.meta);
        }
        let change = |manifest: &Manifest| {
            if manifest.covered(shard.id) >= end || !shard.has_history_of(manifest) {
                let reason = format!("another writer flushed shard {}", shard.id.0);
                return Err(StorageError::Stale { tenant: tenant.to_string(), reason });
            }
            let next = manifest.with_flush(shard.id, end, block.as_slice())?;
            Ok(next.with_covered_run(shard.id, shard.head().run_at(end)))
        };
        let id = block.as_ref().map(|block| block.id);
        let flush = before.flush(end, shard.head().run_at(end), shard.head().position(), block.clone());
        if deletes || !self.commit_in_batch(shard, partition, flush).await?.map_err(failed)? {
            self.ask_guard().await?;
            let committed = match deletes {
                // This needs the whole manifest.
                true => manifests.commit(tenant, |m| Ok(change(m)?.without_blocks())).await.map(drop),
                false => manifests.commit_blocks(tenant, id.as_slice(), change).await,
            };
            match committed {
                Ok(()) => {}
                // A batch took our block without a response, or another leader was first and it is an orphan.
                Err(StorageError::Stale { .. }) if coverage().await?.covers(end) => {
                    let newest = manifests.load(tenant).await.map_err(failed)?;
                    block.take_if(|block| newest.block(block.id).is_none());
                }
                Err(error) => return Err(failed(error)),
            }
        }
        if let Some(block) = block {
            self.hit("flush.after_manifest").await?;
            add(&self.metrics.blocks, 1);
            add(&self.metrics.block_samples, block.samples);
            add(&self.metrics.block_bytes, block.bytes());
        }
        Ok(())
    }

    /// Its permission is brief, so every attempt to commit asks again.
    async fn ask_guard(&self) -> Result<(), FlushError> {
        let Some(guard) = self.commit_guard.get() else { return Ok(()) };
        guard().await.map_err(|reason| FlushError::Fault(std::io::Error::other(reason)))
    }

    /// Returns whether the flush is known to be committed.
    async fn commit_in_batch(
        &self,
        shard: &Shard,
        partition: &Partition,
        flush: Flush,
    ) -> Result<Result<bool, StorageError>, FlushError> {
        let Some(forward) = self.forward.get() else {
            return Ok(Ok(false));
        };
        let (rows, coverage) = (&partition.head, flush.coverage());
        self.ask_guard().await?;
        let committed =
            match forward(FlushRequest { partition: partition.key.clone(), flush: flush.clone() }).await {
                Some(is_committed) => Ok(is_committed),
                None => {
                    self.ask_guard().await?;
                    self.manifests.of(rows.signal).commit_flush(rows.id(), flush).await
                }
            };
        if let Ok(true) = committed {
            shard.coverage.lock().insert(partition.key.clone(), coverage);
        }
        Ok(committed)
    }

    async fn encode(
        &self,
        partition: &Partition,
        shard: u32,
    ) -> Result<Result<Option<BlockFiles>, StorageError>, FlushError> {
        // The semaphore is never closed.
        let _permit = self.writers.acquire().await.ok();
        let rows = partition.head.clone();
        let is_large = partition.memory() >= OWN_THREAD_BYTES_MIN;
        let version = self.format();
        let format = if version < FormatVersion::V5 { LogFormat::V3 } else { LogFormat::V4 };
        let write = move || match rows.signal {
            Signal::Metrics => write_block(&TenantFlush::new(rows.clone()), BlockOptions::default()),
            Signal::Logs => {
                let options = LogBlockOptions { format, ..LogBlockOptions::default() };
                write_log_block(&LogLines::new(&LogFlush::new(&rows)), &options)
            }
            Signal::Table(table) => {
                let batches = rows.table.read().batches();
                if table != spans::table() {
                    return write_table_block(table, batches, version);
                }
                let batches: Result<Vec<_>, _> =
                    batches.iter().map(|batch| origin::with_shard(table, batch, shard)).collect();
                write_span_block(&batches.map_err(|error| StorageError::Invalid(error.to_string()))?)
            }
        };
        Ok(tokio::task::spawn_blocking(move || if is_large { on_own_thread(write) } else { write() }).await?)
    }
}

/// The allocator keeps a thread's free pages until it ends: after a large flush, 20 MB for each thread of the blocking pool.
fn on_own_thread<T: Send>(work: impl Fn() -> T + Sync) -> T {
    thread::scope(|scope| match thread::Builder::new().name("flush".to_owned()).spawn_scoped(scope, &work) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
        Err(_) => work(),
    })
}
