//! One pass of a metric merge: a k-way merge of runs of blocks, series by series, that yields blocks as they fill up.

mod input;
mod outputs;

use std::{collections::BTreeMap, sync::Arc};

use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use sextant_compile_once::compile_once;
use sextant_model::{Exemplar, MetadataTable, SeriesBuf};
use sextant_storage::{BlockFiles, BlockId, BlockMeta, LogRange, ReadStats, Result, StorageError};
use sextant_storage_metrics::{BlockOptions, BlockReader, Part, merge_parts, series_order};

use super::{budget::Budget, windows};
use input::Input;
use outputs::Outputs;

/// Options for the outputs of a merge.
#[derive(Clone, Debug)]
pub struct MergeOptions {
    /// The outputs' level.
    pub level: u8,
    /// Outputs are split at multiples of this many milliseconds. `None` disables splitting.
    pub window_ms: Option<i64>,
    /// Samples before this time are dropped.
    pub cutoff_ms: Option<i64>,
    /// Maximum series per output.
    pub series_max: usize,
    /// Maximum samples per output, give or take one series.
    pub samples_max: u64,
    /// Options for writing outputs.
    pub block: BlockOptions,
}

/// Merges blocks into new ones. For duplicate timestamps, the block that arrived last ([`sextant_storage::BlockMeta::arrival`])
/// wins. Rows deleted by the readers' tombstones are dropped and do not shadow rows of other inputs. Outputs get new
/// IDs when the merge finishes, and inherit their arrival order from their inputs. CPU-bound between reads, so run it
/// where it will not block other tasks.
///
/// All outputs are held in memory. [`super::apply_job`] merges within the memory budget instead.
#[compile_once]
pub async fn merge_blocks(readers: &[BlockReader], options: &MergeOptions) -> Result<Vec<BlockFiles>> {
    let mut readers = readers.to_vec();
    readers.sort_by_key(|r| r.meta().arrival());
    let metas: Vec<_> = readers.iter().map(|r| r.meta().clone()).collect();
    let run = |readers: Vec<BlockReader>| stream::iter(readers).map(Ok).boxed();
    let (range, budget) = (time_range(&metas, options.cutoff_ms), Budget::UNLIMITED);
    let boundaries = windows::boundaries(run(readers.clone()), range, options.window_ms, budget).await?;
    let families = read_families(run(readers.clone())).await?;
    let pass = Pass { options, range, boundaries: &boundaries, families: &families, budget };
    let mut merge = Merge::new(readers.into_iter().map(|r| run(vec![r])).collect(), pass, true);
    let mut outputs = Vec::new();
    loop {
        match merge.next_block().await {
            Ok(Some(files)) => outputs.push(files),
            Ok(None) => break,
            Err(Stop::Failed(e)) => return Err(e),
            Err(Stop::SplitAt(_)) => {
                return Err(StorageError::Invalid("merge exceeds the address space".into()));
            }
        }
    }
    if metas.iter().all(|m| m.samples == 0) {
        outputs.extend(pass.metadata_block()?);
    }
    for files in &mut outputs {
        files.meta.id = BlockId::generate();
        set_origin(&mut files.meta, &metas);
    }
    Ok(outputs)
}

/// A sequence of blocks, opened one at a time. In a merge input, each block's series sort after those of the previous
/// block.
pub(super) type Run<'a> = BoxStream<'a, Result<BlockReader>>;

/// The parameters of a pass.
#[derive(Clone, Copy)]
pub(super) struct Pass<'a> {
    pub options: &'a MergeOptions,
    /// The first and the last timestamp to keep.
    pub range: (i64, i64),
    /// Outputs are split before each of these timestamps.
    pub boundaries: &'a [i64],
    pub families: &'a MetadataTable,
    pub budget: Budget,
}

/// Why a pass ended early.
pub(super) enum Stop {
    /// The range exceeds the budget. Merge the samples before this timestamp and the rest separately; neither part is
    /// empty.
    SplitAt(i64),
    Failed(StorageError),
}

impl From<StorageError> for Stop {
    fn from(error: StorageError) -> Self {
        Self::Failed(error)
    }
}

/// A pass in progress.
pub(super) struct Merge<'a> {
    inputs: Vec<Input<'a>>,
    /// The inputs positioned at the last merged series.
    consumed: Vec<usize>,
    outputs: Outputs<'a>,
    merged: SeriesBuf,
    series_bytes_max: usize,
    has_time_keys: bool,
}

impl<'a> Merge<'a> {
    /// `runs` are in arrival order. Set `has_time_keys` if no scrape target is spread over blocks with different
    /// series. Without it, series share timestamps only if their lists are identical.
    pub(super) fn new(runs: Vec<Run<'a>>, pass: Pass<'a>, has_time_keys: bool) -> Self {
        let memory = pass.budget.scan(runs.len());
        Self {
            consumed: (0..runs.len()).collect(),
            inputs: runs.into_iter().map(|run| Input::new(run, pass.range, memory)).collect(),
            outputs: Outputs::new(pass),
            merged: SeriesBuf::default(),
            series_bytes_max: pass.budget.series(pass.options.window_ms),
            has_time_keys,
        }
    }

    /// Returns the next output. Outputs of one window are in series order.
    pub(super) async fn next_block(&mut self) -> Result<Option<BlockFiles>, Stop> {
        loop {
            if let Some(files) = self.outputs.pop_full()? {
                return Ok(Some(files));
            }
            while let Some(i) = self.consumed.pop() {
                self.inputs[i].advance().await?;
            }
            if !self.merge_series()? {
                return Ok(self.outputs.pop()?);
            }
        }
    }

    /// Merges the smallest of the inputs' current series. Returns `false` if none is left.
    fn merge_series(&mut self) -> Result<bool, Stop> {
        let Self { inputs, consumed, merged, .. } = self;
        let first = inputs.iter().filter_map(Input::labels).min_by(|a, b| series_order(a, b));
        let Some(labels) = first else { return Ok(false) };
        consumed.extend((0..inputs.len()).filter(|&i| inputs[i].labels() == Some(labels)));
        let parts: Vec<Part<'_>> = consumed.iter().map(|&i| inputs[i].part()).collect();
        check_size(&parts, self.series_bytes_max)?;
        merged.clear();
        merge_parts(&parts, merged);
        let exemplars = merge_exemplars(consumed.iter().flat_map(|&i| &inputs[i].exemplars));
        let metadata = consumed.iter().rev().find_map(|&i| inputs[i].metadata());
        let key = consumed.iter().try_fold(0u64, |key, &i| {
            Some(
                (key ^ inputs[i].time_key()? ^ ((i as u64) << 40))
                    .wrapping_mul(0x9e37_79b9_7f4a_7c15)
                    .rotate_left(29),
            )
        });
        self.outputs.push(labels, key.filter(|_| self.has_time_keys), merged, exemplars, metadata)?;
        Ok(true)
    }
}

/// Requests a split at the median timestamp if the parts of a series exceed `bytes`.
fn check_size(parts: &[Part<'_>], bytes: usize) -> Result<(), Stop> {
    const SAMPLED: usize = 1024;
    if parts.iter().map(Part::memory).sum::<usize>() <= bytes {
        return Ok(());
    }
    let all = || parts.iter().flat_map(|p| p.t.iter().copied().chain(p.h.iter().map(|h| h.t)));
    let mut times: Vec<i64> = all().step_by(all().count() / SAMPLED + 1).collect();
    times.sort_unstable();
    times.dedup();
    if times.len() > 1 { Err(Stop::SplitAt(times[times.len() / 2])) } else { Ok(()) }
}

/// The first and the last timestamp that a merge of `inputs` keeps.
pub(super) fn time_range(inputs: &[Arc<BlockMeta>], cutoff_ms: Option<i64>) -> (i64, i64) {
    let first = inputs.iter().map(|m| m.min_t).min().max(cutoff_ms);
    (first.unwrap_or(0), inputs.iter().map(|m| m.max_t).max().unwrap_or(0))
}

/// Merges the metadata of blocks, which must be in arrival order.
pub(super) async fn read_families(mut blocks: Run<'_>) -> Result<MetadataTable> {
    let (mut families, stats) = (MetadataTable::default(), ReadStats::default());
    while let Some(reader) = blocks.try_next().await? {
        reader.metadata(&stats).await?.iter().rev().for_each(|e| families.add(&e.name, &e.metadata));
    }
    Ok(families)
}

/// Sets an output's arrival order and WAL ranges from the inputs that overlap it.
pub(super) fn set_origin(output: &mut BlockMeta, inputs: &[Arc<BlockMeta>]) {
    let is_source = |m: &&Arc<BlockMeta>| output.samples == 0 || m.overlaps(output.min_t, output.max_t);
    let sources: Vec<_> = inputs.iter().filter(is_source).collect();
    output.seq = sources.iter().map(|m| m.seq).max().unwrap_or(0);
    output.seq_min = sources.iter().map(|m| m.seq_min).min().unwrap_or(0);
    output.log = merge_log(sources.iter().flat_map(|m| &m.log));
}

/// Returns the exemplars of all parts, sorted by time and deduplicated.
fn merge_exemplars<'a>(parts: impl Iterator<Item = &'a Exemplar>) -> Vec<Exemplar> {
    let mut all: Vec<Exemplar> = parts.cloned().collect();
    all.sort_by(|a, b| {
        (a.t, a.labels.as_bytes(), a.v.to_bits()).cmp(&(b.t, b.labels.as_bytes(), b.v.to_bits()))
    });
    all.dedup_by(|a, b| a.t == b.t && a.v.to_bits() == b.v.to_bits() && a.labels == b.labels);
    all
}

/// Merges the inputs' WAL ranges into one range per shard.
pub(super) fn merge_log<'a>(ranges: impl Iterator<Item = &'a LogRange>) -> Vec<LogRange> {
    let mut by_shard: BTreeMap<u32, LogRange> = BTreeMap::new();
    for r in ranges {
        let e = by_shard.entry(r.shard).or_insert(*r);
        e.from = e.from.min(r.from);
        e.to = e.to.max(r.to);
    }
    by_shard.into_values().collect()
}
