//! Retention by size: drops the oldest blocks of all tenants and signals while the rest exceed a limit.
//!
//! Only live blocks and the WAL count. Another program's files or a backup's pins must never be a reason to delete rows.

use std::{
    fmt,
    path::PathBuf,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Instant,
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sextant_model::TenantId;
use sextant_storage::{BlockMeta, CompactionJob, CompactionOptions, JobKind, Result, apply_job, plan};
use sextant_tables::Signal;

use crate::{Compactor, holds::Hold, volume::Stored};

/// The share of the volume for blocks and the WAL. The rest is for merges, spills and the reserve.
const VOLUME_PERCENT: u64 = 80;
/// The share that blocks keep, however large the WAL is.
const VOLUME_PERCENT_MIN: u64 = 5;
/// The WAL reuses segments only once it has this many, so their room is kept free before.
const WAL_SEGMENTS_MIN: u64 = 3;
/// Merged blocks are at most the limit divided by this, since they are dropped whole.
const BLOCKS_MIN: u64 = 10;

/// A value of `compactor.retention_size`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SizeLimit {
    #[default]
    Off,
    Auto,
    Bytes(u64),
}

impl SizeLimit {
    pub fn parse(text: &str) -> Result<Self, String> {
        match text {
            "off" | "" => Ok(Self::Off),
            "auto" => Ok(Self::Auto),
            _ => match sextant_config::parse_bytes(text) {
                Ok(0) => Ok(Self::Off),
                Ok(bytes) => Ok(Self::Bytes(bytes)),
                Err(reason) => Err(format!("expected off, auto or a size such as 20GiB: {reason}")),
            },
        }
    }
}

impl fmt::Display for SizeLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("off"),
            Self::Auto => f.write_str("auto"),
            Self::Bytes(bytes) => write!(f, "{} MB", *bytes as f64 / 1e6),
        }
    }
}

#[derive(Default)]
pub(crate) struct SizeRetention {
    pub setting: SizeLimit,
    pub wal_dir: PathBuf,
    pub wal_segment_bytes: u64,
    /// The limit that was last applied, or 0.
    pub limit_bytes: AtomicU64,
    pub dropped_bytes: AtomicU64,
    pub dropped_at: Mutex<Option<Instant>>,
    pub hold: Mutex<Option<Hold>>,
    /// Held while blocks are chosen and dropped.
    dropping: tokio::sync::Mutex<()>,
}

impl SizeRetention {
    pub fn block_bytes_max(&self) -> u64 {
        match self.limit_bytes.load(Relaxed) {
            0 => u64::MAX,
            bytes => bytes.div_ceil(BLOCKS_MIN),
        }
    }
}

impl Compactor {
    /// `None` while it depends on a compatibility level that is unknown.
    pub(crate) fn size_limit(&self) -> Option<SizeLimit> {
        match self.size.setting {
            SizeLimit::Auto if self.volume.is_none() || !self.grace.has_current_defaults()? => {
                Some(SizeLimit::Off)
            }
            setting => Some(setting),
        }
    }

    fn limit_bytes(&self, limit: SizeLimit) -> u64 {
        match (limit, self.volume.as_ref().zip(self.space())) {
            (SizeLimit::Bytes(bytes), _) => bytes,
            (SizeLimit::Auto, Some((volume, space))) => {
                let percent = space.total_bytes / 100;
                let wal_bytes =
                    volume.bytes_in(&self.size.wal_dir).max(WAL_SEGMENTS_MIN * self.size.wal_segment_bytes);
                let left = (percent * VOLUME_PERCENT).saturating_sub(wal_bytes);
                left.max(percent * VOLUME_PERCENT_MIN)
            }
            _ => u64::MAX,
        }
    }

    /// Ends the grace period of a lowered `compactor.retention_size`, and drops the blocks beyond it.
    /// A failure is logged, since it must not stop the compaction that frees a full volume.
    pub async fn apply_size_limit(&self) {
        let ended = self.update_record(|record| record.size.earlier.clear()).await;
        if let Err(error) = ended.and(self.limit_size().await) {
            tracing::warn!(%error, "cannot apply compactor.retention_size at once");
        }
    }

    pub(crate) async fn limit_size(&self) -> Result<()> {
        let Some(current) = self.size_limit().filter(|limit| *limit != SizeLimit::Off) else { return Ok(()) };
        let _one = self.size.dropping.lock().await;
        let mut history = self.record().await?.size.clone();
        history.advance(current, self.grace.moment());
        let stated = self.limit_bytes(current);
        let mut limit = history.earlier.iter().map(|old| self.limit_bytes(old.policy)).fold(stated, u64::max);
        // Neither the grace period nor too large a size may fill the volume.
        if self.is_short_of_room() {
            limit = limit.min(self.limit_bytes(SizeLimit::Auto));
        }
        self.size.limit_bytes.store(if limit == u64::MAX { 0 } else { limit }, Relaxed);
        let used = self.space().map_or(u64::MAX, |space| space.total_bytes.saturating_sub(space.free_bytes));
        let is_needed = used > limit.min(stated) && self.is_first();
        let all = if is_needed { self.all_stored().await? } else { Vec::new() };
        let bytes: u64 = all.iter().flat_map(|stored| &stored.manifest.blocks).map(BlockMeta::bytes).sum();
        let kept = bytes.min(limit);
        let holding =
            history.earlier.iter().rfind(|old| kept > stated && self.limit_bytes(old.policy) >= kept);
        *self.size.hold.lock() = holding.map(|old| Hold {
            change: format!("compactor.retention_size {current} instead of {}", old.policy),
            until_ms: old.until_ms,
        });
        let mut result = Ok(());
        for (stored, blocks) in all.iter().zip(oldest(&all, bytes - kept)) {
            result = result.and(self.drop_blocks(stored, &blocks).await);
        }
        result
    }

    async fn drop_blocks(&self, stored: &Stored, blocks: &[&BlockMeta]) -> Result<()> {
        let Some(end_ms) = blocks.iter().map(|block| age_key_ms(block)).max() else { return Ok(()) };
        let Stored { tenant, signal, manifest } = stored;
        let options =
            CompactionOptions { retention_ms: Some(0), force: true, ..CompactionOptions::default() };
        let job = match signal {
            // An old row may be an object's current state, so the blocks are folded as if they had expired.
            Signal::Table(table) if table.spec.state_key.is_some() => {
                let mut jobs = plan(manifest, end_ms.saturating_add(1), &options).into_iter();
                jobs.find(|job| matches!(job.kind, JobKind::Rewrite { cutoff_ms: Some(_) }))
            }
            _ => Some(CompactionJob {
                inputs: blocks.iter().map(|block| block.id).collect(),
                kind: JobKind::Expire,
            }),
        };
        let Some(job) = job else { return Ok(()) };
        let done = apply_job(&self.store_for_rewrites(*signal)?.compaction, tenant, &job, &options).await?;
        let bytes = done.bytes_in.saturating_sub(done.outputs.iter().map(BlockMeta::bytes).sum());
        self.size.dropped_bytes.fetch_add(bytes, Relaxed);
        *self.size.dropped_at.lock() = Some(Instant::now());
        tracing::info!(%tenant, signal = signal.name(), bytes, end_ms, "dropped the oldest blocks to stay within compactor.retention_size");
        Ok(())
    }
}

/// A row from a clock that is ahead must not keep its block for years.
fn age_key_ms(block: &BlockMeta) -> i64 {
    block.max_t.min(block.id.created_ms())
}

/// For each manifest, its part of the oldest blocks that together have `excess` bytes. No sender can push out the audit trail.
fn oldest(all: &[Stored], mut excess: u64) -> Vec<Vec<&BlockMeta>> {
    let mut blocks = Vec::new();
    for (index, stored) in all.iter().enumerate().filter(|(_, stored)| stored.tenant != TenantId::audit()) {
        blocks.extend(
            stored.manifest.blocks.iter().filter(|block| !block.is_baseline()).map(|block| (index, block)),
        );
    }
    blocks.sort_by_key(|(_, block)| (age_key_ms(block), block.id));
    let mut chosen = vec![Vec::new(); all.len()];
    for (index, block) in blocks {
        if excess == 0 {
            break;
        }
        excess = excess.saturating_sub(block.bytes());
        chosen[index].push(block);
    }
    chosen
}
