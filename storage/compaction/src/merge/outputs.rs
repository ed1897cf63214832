//! The blocks that a merge is writing, one for each time window.

use std::collections::{BTreeMap, btree_map::Entry};

use sextant_model::{Exemplar, Labels, MetricMetadata, SeriesBuf};
use sextant_storage::{BlockFiles, BlockId, Result};
use sextant_storage_metrics::{BlockOptions, BlockWriter, Part, merge_parts};

use super::{Pass, Stop};

/// Blocks that span less than this are not split in half to make room for more series.
const SPLIT_SPAN_MIN_MS: i64 = 2 * 3_600_000;

pub(super) struct Outputs<'a> {
    pass: Pass<'a>,
    /// Open writers, keyed by the number of boundaries before their window.
    open: BTreeMap<usize, BlockWriter>,
    full: Vec<BlockWriter>,
    has_finished_any: bool,
    scratch: SeriesBuf,
}

impl<'a> Outputs<'a> {
    pub(super) fn new(pass: Pass<'a>) -> Self {
        Self {
            pass,
            open: BTreeMap::new(),
            full: Vec::new(),
            has_finished_any: false,
            scratch: SeriesBuf::default(),
        }
    }

    /// Appends a series to the blocks of its windows. `exemplars` must be sorted by time.
    pub(super) fn push(
        &mut self,
        labels: &Labels,
        time_key: Option<u64>,
        all: &SeriesBuf,
        mut exemplars: Vec<Exemplar>,
        metadata: Option<&MetricMetadata>,
    ) -> Result<()> {
        let Pass { options, boundaries, .. } = self.pass;
        exemplars.retain(|e| options.cutoff_ms.is_none_or(|cutoff| e.t >= cutoff));
        let mut rest = Part { t: &all.t, v: &all.v, start: &all.start, h: &all.h };
        while !rest.is_empty() {
            let window = boundaries.partition_point(|b| *b <= rest.first());
            let next = boundaries.get(window).copied().filter(|next| *next <= rest.last());
            let end = next.map_or(i64::MAX, |next| next - 1);
            self.scratch.clear();
            merge_parts(&[rest.within((i64::MIN, end))], &mut self.scratch);
            rest = next.map_or_else(Part::default, |next| rest.within((next, i64::MAX)));
            let is_full = |w: &BlockWriter| {
                w.series() >= options.series_max
                    || w.samples() + self.scratch.len() as u64 > options.samples_max
            };
            if self.open.get(&window).is_some_and(is_full) {
                self.full.extend(self.open.remove(&window));
            }
            let writer = match self.open.entry(window) {
                Entry::Occupied(e) => e.into_mut(),
                Entry::Vacant(e) => e.insert(BlockWriter::new(options.block.clone())?),
            };
            let own = exemplars.drain(..exemplars.partition_point(|e| e.t <= end)).collect();
            writer.push(labels, time_key, &self.scratch, own, metadata)?;
        }
        Ok(())
    }

    /// Returns a block that has reached a limit, if any.
    pub(super) fn pop_full(&mut self) -> Result<Option<BlockFiles>, Stop> {
        let writer = match self.full.pop() {
            Some(writer) => Some(writer),
            None => self.evict()?,
        };
        Ok(self.finish(writer)?)
    }

    /// Returns a remaining block. Call after the last series.
    pub(super) fn pop(&mut self) -> Result<Option<BlockFiles>> {
        let writer = self.open.pop_first().map(|(_, writer)| writer);
        self.finish(writer)
    }

    /// Evicts the largest writer if over budget, unless splitting the time range would give better blocks.
    fn evict(&mut self) -> Result<Option<BlockWriter>, Stop> {
        let limit = self.pass.budget.outputs();
        if self.open.values().map(BlockWriter::memory).sum::<usize>() <= limit {
            return Ok(None);
        }
        let Some((&window, largest)) = self.open.iter().max_by_key(|(_, w)| w.memory()) else {
            return Ok(None);
        };
        // Many windows share the memory, so each would be cut into small blocks.
        if largest.memory() < limit / 2
            && let Some(middle) = self.open.keys().nth(self.open.len() / 2)
        {
            return Err(Stop::SplitAt(self.pass.boundaries[middle - 1]));
        }
        // Timestamps fill the memory, and each further block would store them again.
        if !self.has_finished_any
            && largest.timestamp_memory() > limit / 2
            && let Some((first, last)) = largest.time_range()
            && last.saturating_sub(first) > SPLIT_SPAN_MIN_MS
        {
            return Err(Stop::SplitAt(first.midpoint(last)));
        }
        Ok(self.open.remove(&window))
    }

    fn finish(&mut self, writer: Option<BlockWriter>) -> Result<Option<BlockFiles>> {
        self.has_finished_any |= writer.is_some();
        writer.map_or(Ok(None), |writer| self.pass.finish(writer))
    }
}

impl Pass<'_> {
    /// The output of a merge whose inputs have metadata only.
    pub(crate) fn metadata_block(&self) -> Result<Option<BlockFiles>> {
        self.finish(BlockWriter::new(BlockOptions { id: BlockId::generate(), ..self.options.block.clone() })?)
    }

    fn finish(&self, mut writer: BlockWriter) -> Result<Option<BlockFiles>> {
        writer.set_families(self.families.clone());
        let Some(mut files) = writer.finish()? else { return Ok(None) };
        files.meta.id = BlockId::generate();
        files.meta.level = self.options.level;
        Ok(Some(files))
    }
}
