//! Tells the read scheduler which bytes a read of a row group may need.
//!
//! A read narrows its rows in stages, and each stage decides the columns of the next. Requesting the columns of all templates that
//! may match takes more bytes, but one round trip.

use std::ops::Range;

use sextant_storage::{BlockCache, BlockMeta, CacheKey, ReadRanges, names};

use super::{DISTANCE, LogBlockReader, LogCandidates, LogRows, TEMPLATE, TIME, pages_of};
use crate::{Deleted, FieldCandidates, PartialLines, Run, pages::GROUP_PAGES, table::FIXED};

/// The columns of a block that a scan may read. The default is the timestamps.
#[derive(Default)]
pub struct LogColumns {
    /// Without the timestamps.
    leaves: Vec<usize>,
}

impl LogBlockReader {
    /// Whether opening a block would read nothing.
    pub fn is_cached(meta: &BlockMeta, cache: &BlockCache) -> bool {
        cache.has(&CacheKey::Opened(meta.id))
    }

    /// The columns for finding the matching rows and reading them, whole or `partial`.
    pub fn columns(
        &self,
        partial: Option<&PartialLines>,
        candidates: Option<&LogCandidates>,
        fields: &[FieldCandidates],
    ) -> LogColumns {
        let (mut used, mut leaves) = (vec![false; self.opened.columns.len()], vec![TEMPLATE, DISTANCE]);
        for (number, template) in self.opened.templates.iter().enumerate() {
            match partial {
                _ if candidates.is_some_and(|c| !c.templates[number]) => {}
                Some(partial) => _ = self.mark_partial(number, partial, &mut used),
                None => _ = self.mark_all(template, &mut used),
            }
            fields.iter().for_each(|field| field.mark(number, self, &mut used));
        }
        leaves.extend((0..used.len()).filter(|&c| used[c]).map(|c| FIXED.len() + c));
        if let Some(candidates) = candidates.filter(|_| partial.is_some()) {
            let rows = LogRows::new(self.opened.clone(), 0);
            leaves.extend(rows.columns_within(candidates, &candidates.templates).0);
            leaves.extend(rows.columns_filtered(candidates, &candidates.templates).0);
        }
        LogColumns { leaves }
    }

    /// Adds the pages of some columns that hold `runs`.
    pub fn ranges(&self, group: usize, runs: &[Run], columns: &LogColumns, out: &mut ReadRanges) {
        // A deletion may have a line filter.
        if !out.trusts_cache()
            && (!self.tombstones.is_empty() || !self.expiries.is_empty())
            && runs.iter().any(|run| self.deleted(run) == Deleted::Some)
        {
            return self.whole_ranges(group, runs, out);
        }
        // Some of the columns are never read, so never cached. The first tells whether the rows were read before.
        let first = self.pages(group, runs, std::iter::once(*columns.leaves.first().unwrap_or(&TIME)));
        let key = |offset: u64| CacheKey::Page(self.meta().id, offset.cast_signed());
        if !first.iter().any(|page| out.has_decoded(&self.objects, &key(page.start))) {
            let leaves = [TIME].into_iter().chain(columns.leaves.iter().copied());
            out.add(&self.objects, names::LINES, self.pages(group, runs, leaves));
        }
    }

    /// Adds the pages for finding duplicates of `runs`. Their timestamps usually rule that out.
    pub(crate) fn comparison_ranges(&self, group: usize, runs: &[Run], out: &mut ReadRanges) {
        if out.trusts_cache() {
            return self.ranges(group, runs, &LogColumns::default(), out);
        }
        self.whole_ranges(group, runs, out);
    }

    /// Adds the pages of all columns that hold `runs`.
    pub fn whole_ranges(&self, group: usize, runs: &[Run], out: &mut ReadRanges) {
        out.add(
            &self.objects,
            names::LINES,
            self.pages(group, runs, TIME..self.opened.layout.schema.num_columns()),
        );
    }

    fn pages(&self, group: usize, runs: &[Run], leaves: impl Iterator<Item = usize>) -> Vec<Range<u64>> {
        let wanted = runs.iter().fold(0, |pages, run| pages | pages_of(&run.span()));
        let chunks =
            leaves.take_while(|_| wanted != 0).filter_map(|leaf| self.opened.layout.chunk(group, leaf));
        let pages = chunks.flat_map(|chunk| {
            let numbers = (0..GROUP_PAGES as usize).filter(|page| wanted & 1 << page != 0);
            numbers.filter_map(|page| chunk.page(page)).chain(chunk.dictionary())
        });
        pages.map(|page| page.offset as u64..page.offset as u64 + page.compressed_page_size as u64).collect()
    }
}
