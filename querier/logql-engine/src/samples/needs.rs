//! Decides what a metric query reads of a block's lines.

use std::sync::{Arc, OnceLock};

use sextant_logql::{LabelFilter, Stage};
use sextant_logql_eval::{Accumulator, Leaf};
use sextant_logql_pipeline::Pipeline;
use sextant_storage::ReadRanges;
use sextant_storage_logs::{LogBlockReader, LogCandidates, PartialLines, Run};

use crate::{
    alike::{wanted, wanted_values},
    plan::keeps_all,
    scan::Stored,
};

/// A leaf with its compiled stages.
pub(super) struct Compiled {
    pub leaf: Leaf,
    pub pipeline: Pipeline,
    /// The rest of the pipeline, for rows on which the block search has already applied the line filters.
    pub rest: Option<Pipeline>,
}

fn only_filters_lines(leaf: &Leaf) -> bool {
    leaf.unwrap.is_none() && leaf.log.stages.iter().all(|stage| matches!(stage, Stage::LineFilter(_)))
}

/// Whether no stage can fail or change a label. An error would name all labels of its stream.
pub(super) fn only_compares_text(leaf: &Leaf) -> bool {
    let compares =
        |stage: &Stage| matches!(stage, Stage::LineFilter(_) | Stage::LabelFilter(LabelFilter::Matches(_)));
    leaf.unwrap.is_none() && leaf.log.stages.iter().all(compares)
}

impl Compiled {
    /// [`Self::rest`], if it suffices for these candidates.
    pub fn rest_for(&self, candidates: Option<&LogCandidates>) -> Option<&Pipeline> {
        self.rest.as_ref().filter(|_| candidates.is_some_and(LogCandidates::tell_all))
    }

    /// Whether the leaf only counts the lines of its streams, or their bytes.
    pub fn only_counts(&self) -> bool {
        self.leaf.takes_counts()
            && self.leaf.unwrap.is_none()
            && keeps_all(&self.leaf.log.stages)
            && !self.pipeline.needs_text()
    }

    /// Whether it only counts the lines that pass line filters, all of which the scan applies.
    pub fn only_counts_matches(&self) -> bool {
        self.leaf.takes_counts()
            && only_filters_lines(&self.leaf)
            && self.rest.as_ref().is_some_and(|rest| !rest.needs_text())
    }

    /// A run or else its minutes, if each is in one interval and can be added without reading it, unless its metadata is needed.
    pub fn counted<'a>(&self, stored: &'a Stored, run: &'a Run, sums: &Accumulator) -> Option<&'a [Run]> {
        let is_in_one = |run: &Run| {
            sums.interval(run.min_ns).is_some_and(|first| sums.interval(run.max_ns) == Some(first))
        };
        if !self.only_counts() {
            return None;
        }
        if stored.is_whole(run) && is_in_one(run) {
            return Some(std::slice::from_ref(run));
        }
        let is_counted = |minute: &Run| {
            stored.of.covers(minute.min_ns) && stored.of.covers(minute.max_ns) && is_in_one(minute)
        };
        stored.minutes(run).filter(|minutes| minutes.iter().all(is_counted))
    }

    /// As [`crate::scan::PartialVisitor::partial`].
    pub fn partial(
        &self,
        block: &LogBlockReader,
        candidates: Option<&LogCandidates>,
        known: &OnceLock<Arc<PartialLines>>,
    ) -> Option<Arc<PartialLines>> {
        let (leaf, rest) = (&self.leaf, self.rest_for(candidates));
        let pipeline = rest.unwrap_or(&self.pipeline);
        let values = wanted_values(pipeline).filter(|_| !leaf.needs_text)?;
        // Concurrent callers wait, because computing it again would take as long.
        let make = || {
            let key = format!("{:?}", (&leaf.log.stages, &leaf.unwrap, &leaf.labels, rest.is_some()));
            block.cached_partial_lines(&key, &values, |line, metadata| {
                wanted(pipeline, &values, line, metadata)
            })
        };
        Some(known.get_or_init(make).clone())
    }

    /// Adds the bytes for a row group. `sums` gives the intervals.
    pub fn ranges(&self, stored: &Stored, sums: &Accumulator, out: &mut ReadRanges) {
        // The word index decides what is read.
        if stored.candidates().is_some() && stored.block.has_word_index(stored.group) {
            return;
        }
        let (mut runs, mut needs_values) = (stored.runs.clone(), stored.of.scan.text);
        runs.retain(|run| {
            // The read itself reports an error.
            let Ok(labels) = stored.labels(run) else { return false };
            let metadata = self.pipeline.needs_metadata(&|name| labels.get(name).is_some());
            needs_values |= metadata;
            metadata || self.counted(stored, run, sums).is_none()
        });
        match needs_values {
            true => stored.partial_ranges(
                &runs,
                |known| self.partial(&stored.block, stored.candidates(), known),
                out,
            ),
            false => stored.time_ranges(&runs, out),
        }
    }
}
