//! Merges log blocks.
//!
//! Full row groups are copied without decoding. Small row groups are decoded, sorted and written together. A merge therefore costs
//! little more than copying the bytes, however often it is repeated. One merge also rewrites the row groups that many places
//! share, and divides the places among its outputs (ADR 53).
//!
//! A block is rewritten completely if its columns or templates would exceed the output's limits, or if it has deleted
//! lines, whose words would otherwise remain in its templates and index.
//!
//! Duplicate and expired rows are dropped. Rows with the same stream and timestamp keep their arrival order.
//!
//! Memory: the inputs' metadata, the output's rewritten row groups and index, the rows that wait to be rewritten, and one part of
//! the upload. All are sized by the merge pool.

mod copy;
mod loose;
mod output;
mod sweep;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use object_store::ObjectStore;
use sextant_compile_once::compile_once;
use sextant_model::TenantId;
use sextant_runtime::memory::{MemoryPool, MemoryUse, Reservation, pool};
use sextant_storage::{BlockFiles, BlockId, PlaceRange, Result, StorageError};

use self::{output::Output, sweep::Sweep};
use super::{
    format::LogFormat,
    read::LogBlockReader,
    write::{GROUP_BYTES, LogBlockOptions},
};

/// Approximate maximum input size for one output block.
pub const LOG_BLOCK_BYTES_MAX: u64 = 96 << 20;

/// Memory for each byte of an output: its row groups, and its unpacked index and those of its inputs.
const MEMORY_PER_BYTE: usize = 4;
/// Copies of a row group's text while it is rewritten: decoded pages, rows, columns and encoder buffers.
const GROUP_COPIES: usize = 4;
/// A merge by place holds up to this many bytes of rows, if the pool allows. It then decodes each row group less often.
const SECTION_BYTES_MAX: usize = 128 << 20;
/// How long a merge waits for others to release memory.
const MEMORY_WAIT: Duration = Duration::from_secs(600);

/// Maximum total size of the blocks that one merge can process in a pool. A third of the pool is left for rewriting row
/// groups.
pub fn merged_bytes_max(pool: &MemoryPool) -> u64 {
    (pool.capacity() / 3 * 2 / MEMORY_PER_BYTE) as u64
}

/// Groups blocks, in arrival order, into as few merges as the size limit allows.
pub fn log_merges(blocks: &[LogBlockReader]) -> Vec<Vec<&LogBlockReader>> {
    let mut order: Vec<&LogBlockReader> = blocks.iter().collect();
    order.sort_by_key(|b| LogBlockReader::arrival(b.meta()));
    let (mut out, mut sum): (Vec<Vec<&LogBlockReader>>, u64) = (Vec::new(), 0);
    for block in order {
        sum += block.meta().bytes();
        match out.last_mut() {
            Some(last) if sum <= LOG_BLOCK_BYTES_MAX => last.push(block),
            _ => {
                sum = block.meta().bytes();
                out.push(vec![block]);
            }
        }
    }
    out
}

/// Merges blocks, given in order of arrival, into one. Deleted rows, duplicates and rows before `cutoff_ns` are dropped. Returns `None`
/// if no row is left.
#[compile_once]
pub async fn merge_log_blocks(
    blocks: &[&LogBlockReader],
    level: u8,
    cutoff_ns: Option<i64>,
) -> Result<Option<BlockFiles>> {
    let merge = LogMerge::new(blocks, level, cutoff_ns, Arrangement::InOrder).await?;
    LogMerge { split_bytes: None, may_copy: true, ..merge }.next(None).await
}

/// How a merge arranges its rows.
#[derive(Clone, Copy, Debug)]
pub enum Arrangement {
    /// Full row groups stay as they are.
    InOrder,
    /// The rows of each place come together, in outputs of up to about `block_bytes`.
    ByPlace { block_bytes: u64 },
}

/// What every step needs of a block.
struct Input {
    /// Skips the expired rows too.
    unexpired: LogBlockReader,
    /// Whether none of its row groups may be copied.
    needs_rewrite: bool,
}

impl Input {
    fn new(block: &LogBlockReader, cutoff_ns: Option<i64>) -> Result<Self> {
        Ok(Self {
            unexpired: cutoff_ns
                .map_or_else(|| Ok(block.clone()), |cutoff| block.without_expired(|_| cutoff))?,
            needs_rewrite: block.opened.format == LogFormat::V2 || block.has_deletions(),
        })
    }
}

/// A running merge. It holds its share of the merge pool until it is dropped, which covers uploading the outputs.
pub struct LogMerge<'a> {
    /// In order of arrival.
    blocks: &'a [&'a LogBlockReader],
    /// One for each block.
    inputs: Vec<Input>,
    level: u8,
    cutoff_ns: Option<i64>,
    sweep: Sweep,
    /// An output ends at this size, even if its places have more rows.
    split_bytes: Option<u64>,
    /// Copying needs the whole index of an input in memory.
    may_copy: bool,
    /// Maximum bytes of rows rewritten at once.
    group_bytes: usize,
    last_id: Option<BlockId>,
    _memory: Reservation,
}

impl<'a> LogMerge<'a> {
    /// Waits for memory. The first arguments are those of [`merge_log_blocks`].
    pub async fn new(
        blocks: &'a [&'a LogBlockReader],
        level: u8,
        cutoff_ns: Option<i64>,
        arrangement: Arrangement,
    ) -> Result<Self> {
        Self::within(pool(MemoryUse::Merge), blocks, level, cutoff_ns, arrangement).await
    }

    async fn within(
        pool: &Arc<MemoryPool>,
        blocks: &'a [&'a LogBlockReader],
        level: u8,
        cutoff_ns: Option<i64>,
        arrangement: Arrangement,
    ) -> Result<Self> {
        let (bytes, bytes_max) =
            (blocks.iter().map(|b| b.meta().bytes()).sum::<u64>(), merged_bytes_max(pool));
        let share = (pool.capacity() / 3 / GROUP_COPIES).max(1);
        let group_bytes = share.min(match arrangement {
            Arrangement::InOrder => GROUP_BYTES,
            Arrangement::ByPlace { .. } => {
                let runs = blocks.iter().flat_map(|block| block.groups()).flat_map(|group| &group.runs);
                (2 * runs.map(sweep::memory).sum::<u64>() as usize).clamp(GROUP_BYTES, SECTION_BYTES_MAX)
            }
        });
        let (sweep, split_bytes) = match arrangement {
            Arrangement::InOrder => {
                let is_too_large = blocks.len() == 1 && bytes > bytes_max;
                (Sweep::in_order(blocks.len(), group_bytes), is_too_large.then_some(bytes_max))
            }
            Arrangement::ByPlace { block_bytes } => {
                let block_bytes = block_bytes.min(bytes_max);
                // The margin keeps an output whole that is slightly larger than planned.
                (Sweep::by_place(blocks, group_bytes, block_bytes)?, Some(block_bytes / 4 * 5))
            }
        };
        let may_copy = split_bytes.is_none() || blocks.iter().all(|b| b.meta().bytes() <= bytes_max);
        let output_bytes = bytes.min(split_bytes.unwrap_or(u64::MAX));
        let opened: usize = blocks.iter().map(|block| block.memory()).sum();
        let needed = opened + output_bytes as usize * MEMORY_PER_BYTE + group_bytes * GROUP_COPIES;
        let memory = pool.reservation();
        memory.grow(needed.min(pool.capacity()), MEMORY_WAIT).await.map_err(|e| {
            StorageError::Unavailable {
                action: "merge",
                object: "log blocks".to_owned(),
                reason: e.to_string(),
            }
        })?;
        Ok(Self {
            blocks,
            inputs: blocks.iter().map(|block| Input::new(block, cutoff_ns)).collect::<Result<_>>()?,
            level,
            cutoff_ns,
            sweep,
            split_bytes,
            may_copy,
            group_bytes,
            last_id: None,
            _memory: memory,
        })
    }

    /// The next output block, or `None` when all rows are written.
    ///
    /// With a destination, a large line table is uploaded there while it is written, and is not among the returned
    /// objects. The caller uploads the others to the same place.
    pub async fn next(
        &mut self,
        destination: Option<(&Arc<dyn ObjectStore>, &TenantId)>,
    ) -> Result<Option<BlockFiles>> {
        while let Some(places) = self.sweep.steps.front().map(|step| step.output.clone()) {
            let (id, format) = (self.next_id(), self.format());
            let options = LogBlockOptions { id, level: self.level, format, ..LogBlockOptions::default() };
            let mut output = Output::new(self, &places, &options)?;
            let mut is_full = false;
            while !is_full && let Some(mut step) = self.sweep.steps.pop_front_if(|step| step.output == places)
            {
                if let Some(group) = output.read(self, &step).await? {
                    step.group = group;
                    self.sweep.steps.push_front(step);
                    is_full = true;
                }
            }
            let Some(mut files) = output.finish(self, &options, destination).await? else { continue };
            if is_full {
                // Queries order the parts by this time and then by id, and the next part continues streams of this one.
                let first_ms = self.blocks.iter().map(|block| block.meta().min_t).min();
                let first_ms = first_ms.max(self.cutoff_ns.map(|ns| ns.div_euclid(1_000_000)));
                files.meta.min_t = files.meta.min_t.min(first_ms.unwrap_or(i64::MAX));
            }
            return Ok(Some(files));
        }
        Ok(None)
    }

    /// The newest format of the inputs, which proves that the whole cluster reads it.
    fn format(&self) -> LogFormat {
        self.blocks.iter().map(|block| block.opened.format).fold(LogFormat::V3, Ord::max)
    }

    /// The ids of outputs ascend, even within a millisecond.
    fn next_id(&mut self) -> BlockId {
        let least = self.last_id.map(|last| BlockId(last.0.increment().unwrap_or_else(|next_ms| next_ms)));
        let id = BlockId::generate();
        *self.last_id.insert(least.map_or(id, |least| id.max(least)))
    }

    /// Whether the outputs have only some of the places, and so record which.
    fn records_places(&self) -> bool {
        self.sweep.is_divided || self.blocks.iter().any(|block| PlaceRange::of(block.meta()).is_some())
    }
}
