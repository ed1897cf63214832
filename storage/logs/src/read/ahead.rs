//! Tells the read scheduler which bytes a read of a row group may need.
//!
//! A read narrows its rows in stages, and each stage decides the columns of the next. Requesting the columns of all templates that
//! may match takes more bytes, but one round trip.

use std::ops::Range;

use sextant_storage::{BlockCache, BlockMeta, CacheKey, ReadRanges, names};

use super::{DISTANCE, LogBlockReader, LogCandidates, LogRows, TEMPLATE, TIME, pages_of};
use crate::{Deleted, FieldCandidates, PartialLines, Run, table::FIXED};

/// The columns of a block that a scan may read. The default is the timestamps.
#[derive(Default)]
pub struct LogColumns {
    /// Without the timestamps.
    leaves: Vec<usize>,
    /// By row group, the indexes of further columns.
    metadata: Vec<Vec<usize>>,
    /// Whether a search or a limit may leave few rows. Only the read itself then knows which of a long text's pages it needs.
    is_selective: bool,
    /// Whether a word index decides what is read of a row group that has one.
    is_search: bool,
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
        let of_group = |group: usize| {
            let mut columns = match partial {
                Some(partial) => {
                    self.wanted_holders(partial.names(), group).map(|(_, at)| at.column).collect()
                }
                None => self.opened.metadata.of_group(group).to_vec(),
            };
            columns.extend(fields.iter().flat_map(|field| field.metadata_columns(self, group)));
            Vec::from_iter(columns.into_iter().map(|column| FIXED.len() + column))
        };
        let metadata = (0..self.groups().len()).map(of_group).collect();
        if candidates.is_none()
            && partial.is_some_and(|partial| !partial.needs_templates())
            && fields.iter().all(|field| !field.needs_templates())
        {
            return LogColumns { metadata, is_selective: !fields.is_empty(), ..LogColumns::default() };
        }
        let (mut used, mut leaves) = (vec![false; self.opened.columns.len()], vec![TEMPLATE, DISTANCE]);
        for number in 0..self.opened.templates.len() {
            match partial {
                _ if candidates.is_some_and(|c| !c.templates[number]) => {}
                Some(partial) => _ = self.mark_partial(number, partial, &mut used),
                None => _ = self.mark_all(&self.opened.templates[number], &mut used),
            }
            fields.iter().for_each(|field| field.mark(number, self, &mut used));
        }
        leaves.extend((0..used.len()).filter(|&c| used[c]).map(|c| FIXED.len() + c));
        if let Some(candidates) = candidates.filter(|_| partial.is_some()) {
            let rows = LogRows::new(self.opened.clone(), 0);
            leaves.extend(rows.columns_within(candidates, &candidates.templates).0);
            leaves.extend(rows.columns_filtered(candidates, &candidates.templates).0);
        }
        let is_search = candidates.is_some();
        LogColumns {
            leaves,
            metadata,
            is_selective: is_search || partial.is_none() || !fields.is_empty(),
            is_search,
        }
    }

    /// Adds the pages of some columns that hold `runs`.
    pub fn ranges(&self, group: usize, runs: &[Run], columns: &LogColumns, out: &mut ReadRanges) {
        if columns.is_search && self.has_word_index(group) {
            return;
        }
        // A deletion may have a line filter.
        if !out.trusts_cache()
            && (!self.tombstones.is_empty() || !self.expiries.is_empty())
            && runs.iter().any(|run| self.deleted(run) == Deleted::Some)
        {
            return self.whole_ranges(group, runs, out);
        }
        // Some of the columns are never read, so never cached. The first tells whether the rows were read before.
        let leaves =
            || columns.leaves.iter().chain(columns.metadata.get(group).into_iter().flatten()).copied();
        let first = self.pages(group, runs, std::iter::once(leaves().next().unwrap_or(TIME)));
        let key = |offset: u64| CacheKey::Page(self.meta().id, offset.cast_signed());
        if !first.iter().any(|page| out.has_decoded(&self.objects, &key(page.start))) {
            let leaves = [TIME].into_iter().chain(leaves());
            let leaves = leaves.filter(|leaf| !(columns.is_selective && self.is_halved(group, *leaf)));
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

    /// Adds the pages of all columns that hold `runs`, except those of long text.
    pub fn whole_ranges(&self, group: usize, runs: &[Run], out: &mut ReadRanges) {
        let leaves =
            (TIME..self.opened.layout.schema.num_columns()).filter(|leaf| !self.is_halved(group, *leaf));
        out.add(&self.objects, names::LINES, self.pages(group, runs, leaves));
    }

    fn is_halved(&self, group: usize, leaf: usize) -> bool {
        self.opened.layout.chunk(group, leaf).is_some_and(|chunk| chunk.halvings > 0)
    }

    /// Whether a row group has pages so small that reading fewer rows reads fewer of them.
    pub fn has_small_pages(&self, group: usize) -> bool {
        (0..self.opened.layout.schema.num_columns()).any(|leaf| self.is_halved(group, leaf))
    }

    fn pages(&self, group: usize, runs: &[Run], leaves: impl Iterator<Item = usize>) -> Vec<Range<u64>> {
        let wanted = runs.iter().fold(0, |pages, run| pages | pages_of(&run.span()));
        let chunks =
            leaves.take_while(|_| wanted != 0).filter_map(|leaf| self.opened.layout.chunk(group, leaf));
        let pages = chunks.flat_map(|chunk| {
            chunk.numbers(wanted).filter_map(|page| chunk.page(page)).chain(chunk.dictionary())
        });
        pages.map(|page| page.offset as u64..page.offset as u64 + page.compressed_page_size as u64).collect()
    }
}
