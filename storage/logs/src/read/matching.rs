//! Decides which rows of a row group with a word index satisfy a search: the covered ones by that index, and the others by their
//! templates.

use std::{ops::Range, sync::Arc};

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use roaring::RoaringBitmap;
use sextant_compile_once::compile_once;
use sextant_storage::{ReadStats, Result};

use super::{LogBlockReader, LogCandidates};
use crate::{
    LogSearch,
    pages::{GROUP_PAGES, PAGE_ROWS},
    render::{Template, mark_columns},
    template::Piece,
    words::{CoveredRows, WordIndex},
};

/// The word indexes of a block that are searched at once.
const SEARCHES_MAX: usize = 32;

fn rows_of(spans: &[Range<u32>]) -> RoaringBitmap {
    let mut rows = RoaringBitmap::new();
    for adjacent in spans.chunk_by(|span, next| span.end == next.start) {
        rows.insert_range(adjacent[0].start..adjacent[adjacent.len() - 1].end);
    }
    rows
}

/// Joins ascending rows that are adjacent.
pub(super) fn spans_of(rows: impl Iterator<Item = u32>) -> Vec<Range<u32>> {
    let mut spans: Vec<Range<u32>> = Vec::new();
    for row in rows {
        match spans.last_mut() {
            Some(last) if last.end == row => last.end += 1,
            _ => spans.push(row..row + 1),
        }
    }
    spans
}

/// Marks the columns of a template's line. Returns whether it needs the timestamp.
pub(super) fn mark_line(template: &Template, used: &mut [bool]) -> bool {
    mark_columns(&template.line, used);
    template.line.iter().any(|piece| matches!(piece, Piece::Clock(_)))
}

impl LogCandidates {
    pub(super) fn covered(&self, group: usize) -> Option<&CoveredRows> {
        self.covered.get(group)?.as_ref()
    }

    /// Whether a row may match, as far as the word index tells.
    pub fn may_have_row(&self, group: usize, row: u32) -> bool {
        self.covered(group).is_none_or(|rows| rows.possible.contains(row) || !rows.all.contains(row))
    }

    /// Whether a line satisfies the search and the filters.
    pub(super) fn accepts(&self, line: &str) -> bool {
        self.texts.iter().all(|texts| texts.accepts(line))
            && self.filters.iter().all(|f| f.filter.keeps(line))
    }
}

impl LogBlockReader {
    pub(crate) fn word_index(&self, group: usize) -> Option<&WordIndex> {
        self.opened.outline.word_indexes.get(group)?.as_ref()
    }

    /// Whether a row group has a word index, so that a search needs [`Self::matching_rows`] rather than its templates.
    pub fn has_word_index(&self, group: usize) -> bool {
        self.word_index(group).is_some()
    }

    /// Whether a word index covers all rows of a row group.
    pub(crate) fn is_covered(&self, group: usize) -> bool {
        self.word_index(group)
            .zip(self.groups().get(group))
            .is_some_and(|(index, all)| index.rows == all.rows)
    }

    /// Whether word indexes cover more rows than not.
    pub(crate) fn is_mostly_covered(&self) -> bool {
        let covered = self.opened.outline.word_indexes.iter().flatten().map(|index| u64::from(index.rows));
        covered.sum::<u64>() * 2 > self.meta().samples
    }

    /// Searches the word index of each row group that has one.
    pub(super) async fn covered_rows(
        &self,
        search: &LogSearch,
        stats: &ReadStats,
    ) -> Result<Arc<[Option<CoveredRows>]>> {
        let indexes = self.opened.outline.word_indexes.iter().zip(self.groups()).enumerate();
        let searches = indexes.map(|(group, (index, runs))| {
            let is_wanted = self.wanted_groups.get(group) != Some(&false);
            let search = async move {
                match index {
                    Some(index) if is_wanted => {
                        self.search_words(group, index, search, stats).await.map(Some)
                    }
                    Some(_) => Ok(Some(CoveredRows::unknown(runs.rows))),
                    None => Ok(None),
                }
            };
            search.boxed()
        });
        let found: Vec<_> =
            stream::iter(Vec::from_iter(searches)).buffered(SEARCHES_MAX).try_collect().await?;
        Ok(found.into())
    }

    /// Those of some rows that satisfy a search, and others unless the candidates [tell all](LogCandidates::tell_all). Deleted rows
    /// may be among them.
    #[compile_once]
    pub async fn matching_rows(
        &self,
        group: usize,
        spans: &[Range<u32>],
        candidates: &LogCandidates,
        stats: &ReadStats,
    ) -> Result<RoaringBitmap> {
        let (mut others, mut found) = (rows_of(spans), RoaringBitmap::new());
        if let Some(covered) = candidates.covered(group) {
            found = &covered.possible & &others;
            others -= &covered.all;
            let unsure = if candidates.filters.is_empty() { &found - &covered.sure } else { found.clone() };
            if candidates.tell_all() && !unsure.is_empty() {
                found -= &unsure;
                found |= self.accepted_rows(group, &unsure, candidates, stats).await?;
            }
        }
        if candidates.pages.of_group(group) != 0 {
            let spans = spans_of(others.iter());
            let read = self.read_by_templates(
                group,
                &spans,
                Some(candidates),
                true,
                false,
                &|_, _, _| false,
                &[],
                stats,
            );
            if let Some(read) = Box::pin(read).await? {
                let rows = spans.iter().flat_map(|span| read.positions(span));
                found.extend(rows.filter(|i| read.matches(*i, candidates) != Some(false)).map(|i| i as u32));
            }
        }
        Ok(found)
    }

    /// Checks the text of some rows. Only a part of the row group is in memory at a time.
    async fn accepted_rows(
        &self,
        group: usize,
        rows: &RoaringBitmap,
        candidates: &LogCandidates,
        stats: &ReadStats,
    ) -> Result<RoaringBitmap> {
        let (mut accepted, mut line) = (RoaringBitmap::new(), String::new());
        let mark = |_: usize, template: &Template, used: &mut [bool]| mark_line(template, used);
        for first in (0..GROUP_PAGES).map(|page| page * PAGE_ROWS as u32) {
            let spans = spans_of(rows.range(first..first + PAGE_ROWS as u32));
            let read = self.read_by_templates(group, &spans, None, true, false, &mark, &[], stats);
            let Some(read) = Box::pin(read).await? else { continue };
            let is_accepted = |i: &usize| {
                read.line(*i, &mut line);
                candidates.accepts(&line)
            };
            accepted.extend(
                spans.iter().flat_map(|span| read.positions(span)).filter(is_accepted).map(|i| i as u32),
            );
        }
        Ok(accepted)
    }
}
