//! The rows returned by a read. They are held as columns and rendered to text on demand.

mod filter;
mod ids;
mod length;
mod metadata;

use std::{ops::Range, sync::Arc};

pub(crate) use self::filter::FilteredTemplates;
pub use self::metadata::MetadataBuf;
use self::metadata::NameValues;

use super::{Column, LogCandidates, Numbers, TIME, opened::OpenedLines, pages_of};
use crate::{
    clock::Style,
    columns::Kind,
    pages::{GROUP_PAGES, PAGE_ROWS},
    render::{Row, Template},
    search::{SharedBy, SoughtValue, TemplateMatch, Way},
    sidecar::Run,
    table::FIXED,
    template::Piece,
};

const PAGES: usize = GROUP_PAGES as usize;
/// If fewer than one in `FEW` rows are needed, they are looked up individually instead of decoded in bulk.
const FEW: usize = 64;

/// Codes at or above this are not dictionary codes.
const DICTIONARY_MAX: usize = 1 << 20;

/// The scale factor of stored decimals.
const MILLION: f64 = 1e6;

/// Rows read from a row group, addressed by their index in the group.
pub struct LogRows {
    opened: Arc<OpenedLines>,
    /// Number of rows in the group.
    total: usize,
    /// Bitmask of the loaded pages.
    pages: u8,
    time: Column,
    /// Empty if only timestamps were read.
    templates: [Numbers; PAGES],
    dt: Column,
    /// By column index. Columns that were not read are empty.
    columns: Vec<Column>,
    /// The wanted metadata of a partial read, as far as metadata columns have it.
    names: Vec<NameValues>,
    /// Flags the deleted or filtered rows. Empty if there are none.
    gone: Arc<Vec<bool>>,
    /// Whether a word index has chosen the rows, so that their templates say nothing about the search.
    is_matched: bool,
}

impl LogCandidates {
    /// Whether lines of the templates in `seen` may match, if no other values than those of `columns` have a search string.
    pub(super) fn may_match(&self, seen: &[bool], columns: &[Column]) -> bool {
        self.texts.iter().all(|text| {
            text.is_unwanted
                || text
                    .templates
                    .iter()
                    .zip(seen)
                    .any(|(matched, seen)| *seen && *matched > TemplateMatch::Within)
                || text.values.iter().any(|value| columns.iter().any(|column| column.may_have(value)))
        })
    }
}

impl LogRows {
    /// Creates an empty result for a group of `total` rows.
    pub(super) fn new(opened: Arc<OpenedLines>, total: usize) -> Self {
        Self {
            opened,
            total,
            pages: 0,
            time: Column::default(),
            templates: Default::default(),
            dt: Column::default(),
            columns: Vec::new(),
            names: Vec::new(),
            gone: Arc::default(),
            is_matched: false,
        }
    }

    /// Creates a result that has only timestamps.
    pub(super) fn of_times(opened: Arc<OpenedLines>, total: usize, time: Column) -> Self {
        Self { pages: time.loaded(), time, ..Self::new(opened, total) }
    }

    /// Stores the template ID column.
    pub(super) fn take_templates(&mut self, column: &Column, pages: u8) {
        self.pages = pages;
        for page in (0..PAGES).filter(|page| pages & 1 << page != 0) {
            self.templates[page] = column.numbers(page);
        }
    }

    /// Returns which templates occur in `rows`, their page bitmask and their row count. Skips templates that are not
    /// `wanted`.
    pub(super) fn templates_of(
        &self,
        rows: &[Range<u32>],
        templates: usize,
        wanted: Option<&[bool]>,
    ) -> (Vec<bool>, u8, usize) {
        let (mut seen, mut pages, mut count) = (vec![false; templates], 0, 0);
        for part in rows.iter().flat_map(|r| self.parts(r)) {
            let (page, from) = (part.start / PAGE_ROWS, part.start % PAGE_ROWS);
            let here = self.templates[page].all().get(from..part.len() + from).unwrap_or_default();
            let before = count;
            match wanted {
                None if self.gone.is_empty() => {
                    count += here.len();
                    for &t in here {
                        if let Some(seen) = seen.get_mut(t as usize) {
                            *seen = true;
                        }
                    }
                }
                _ => {
                    for (i, &t) in part.zip(here) {
                        let is_wanted = wanted.is_none_or(|w| w.get(t as usize) == Some(&true));
                        if is_wanted
                            && self.gone.get(i) != Some(&true)
                            && let Some(seen) = seen.get_mut(t as usize)
                        {
                            *seen = true;
                            count += 1;
                        }
                    }
                }
            }
            pages |= u8::from(count > before) << page;
        }
        (seen, pages, count)
    }

    /// Returns a row's numeric value in a column, as it appears in the line.
    #[inline]
    pub(crate) fn number_in(&self, i: usize, column: usize) -> Option<f64> {
        let n = self.columns.get(column)?.int(i)?;
        Some(if self.opened.kinds.get(column) == Some(&Kind::Decimal) {
            n as f64 / MILLION
        } else {
            n as f64
        })
    }

    /// Stores timestamp, clock offset and value columns. `count` is the number of rows needed.
    pub(super) fn take_columns(
        &mut self,
        columns: Vec<Column>,
        leaves: &[usize],
        rows: &[Range<u32>],
        pages: u8,
        count: usize,
    ) {
        self.pages = pages;
        // The smallest range in each page that covers the needed rows.
        let mut wanted: [Range<usize>; PAGES] = Default::default();
        for part in rows.iter().flat_map(|r| self.parts(r)) {
            let (page, from) = (part.start / PAGE_ROWS, part.start % PAGE_ROWS);
            let (to, hull) = (from + part.len(), &mut wanted[page]);
            *hull = if hull.start == hull.end { from..to } else { hull.start.min(from)..hull.end.max(to) };
        }
        let is_many = count.saturating_mul(FEW) >= wanted.iter().map(Range::len).sum();
        self.columns.resize_with(self.opened.columns.len(), Column::default);
        for (mut column, &leaf) in columns.into_iter().zip(leaves) {
            if leaf == TIME {
                self.time = column;
                continue;
            }
            if is_many {
                column.decode(&wanted);
            }
            match leaf.checked_sub(FIXED.len()) {
                Some(value) => self.columns[value] = column,
                None => self.dt = column,
            }
        }
    }

    /// Splits a row range by page, keeping only loaded pages.
    fn parts(&self, rows: &Range<u32>) -> impl Iterator<Item = Range<usize>> + use<> {
        let (from, to) = (rows.start as usize, (rows.end as usize).min(self.total));
        let pages = self.pages;
        let part = move |page: usize| from.max(page * PAGE_ROWS)..to.min((page + 1) * PAGE_ROWS);
        (0..PAGES).filter(move |page| pages & 1 << page != 0).map(part).filter(|part| !part.is_empty())
    }

    /// Excludes rows from [`Self::positions`].
    pub(crate) fn leave_out(&mut self, rows: &[usize]) {
        let mut gone = if self.gone.is_empty() { vec![false; self.total] } else { self.gone.to_vec() };
        rows.iter().for_each(|&i| gone[i] = true);
        self.gone = Arc::new(gone);
    }

    /// Drops all rows but those that a search has found.
    pub(super) fn only_matching(self, rows: &[Range<u32>]) -> Self {
        let mut gone = vec![true; self.total];
        for span in rows.iter().map(|span| span.start as usize..span.end as usize) {
            match self.gone.get(span.clone()) {
                Some(deleted) => gone[span].copy_from_slice(deleted),
                None => gone[span].fill(false),
            }
        }
        Self { gone: Arc::new(gone), is_matched: true, ..self }
    }

    /// Drops the rows of some templates whose text does not satisfy the search.
    pub(super) fn keep_accepted(
        &mut self,
        rows: &[Range<u32>],
        candidates: &LogCandidates,
        templates: &[bool],
    ) {
        let mut line = String::new();
        let is_rejected = |&i: &usize| {
            self.template(i).is_some_and(|template| templates.get(template) == Some(&true)) && {
                self.line(i, &mut line);
                !candidates.accepts(&line)
            }
        };
        let rejected = Vec::from_iter(rows.iter().flat_map(|span| self.positions(span)).filter(is_rejected));
        self.leave_out(&rejected);
    }

    /// Returns the rows in a range that were read and are not deleted.
    pub fn positions(&self, rows: &Range<u32>) -> impl Iterator<Item = usize> + use<> {
        let gone = self.gone.clone();
        self.parts(rows).flatten().filter(move |&i| gone.get(i) != Some(&true))
    }

    /// The rows of a run whose timestamps are in an inclusive range, with deleted ones. `None` if some of its pages were not read.
    pub fn between(&self, run: &Run, (first_ns, last_ns): (i64, i64)) -> Option<Range<u32>> {
        let first_not = |is_before: &dyn Fn(i64) -> bool, Range { mut start, mut end }: Range<u32>| {
            while start < end {
                let middle = start.midpoint(end);
                if is_before(self.timestamp(middle as usize)) {
                    start = middle + 1;
                } else {
                    end = middle;
                }
            }
            start
        };
        (pages_of(&run.span()) & !self.pages == 0).then(|| {
            let start = first_not(&|t| t < first_ns, run.span());
            start..first_not(&|t| t <= last_ns, start..run.span().end)
        })
    }

    /// Memory used by the rows' codes, in bytes. The pages that they refer to are charged by the reader.
    pub fn code_bytes(&self) -> usize {
        self.columns.iter().chain([&self.time, &self.dt]).map(Column::code_bytes).sum()
    }

    /// Whether any rows are deleted or filtered out.
    pub fn has_gaps(&self) -> bool {
        !self.gone.is_empty()
    }

    /// Whether the template column was read.
    pub(crate) fn has_templates(&self) -> bool {
        self.templates.iter().any(|page| !page.all().is_empty())
    }

    /// Returns the first row and the pattern IDs of each loaded part of a range. Includes deleted and filtered rows.
    pub fn patterns_of(&self, rows: &Range<u32>) -> impl Iterator<Item = (usize, &[u32])> {
        let of_part = |part: Range<usize>| {
            let from = part.start % PAGE_ROWS;
            let here = self.templates[part.start / PAGE_ROWS].all().get(from..from + part.len());
            (part.start, here.unwrap_or_default())
        };
        self.parts(rows).map(of_part)
    }

    /// Returns a row's timestamp in nanoseconds.
    #[inline]
    pub fn timestamp(&self, i: usize) -> i64 {
        self.time.int(i).unwrap_or(0)
    }

    #[inline]
    fn template(&self, i: usize) -> Option<usize> {
        self.templates.get(i / PAGE_ROWS)?.all().get(i % PAGE_ROWS).map(|&t| t as usize)
    }

    pub(crate) fn template_at(&self, number: usize) -> Option<&Template> {
        self.opened.templates.get(number)
    }

    /// Returns the context for rendering a row with a template.
    #[inline]
    pub(crate) fn row(&self, i: usize) -> Row<'_> {
        let (columns, kinds) = (&self.columns, &self.opened.kinds);
        Row { columns, kinds, row: i, ts: self.timestamp(i), dt: self.dt.int(i).unwrap_or(0) }
    }

    /// Returns a key for a row's value in a column, unique within the row group.
    #[inline]
    pub(crate) fn code(&self, i: usize, column: usize) -> u32 {
        self.columns.get(column).map_or(super::page::NO_CODE, |c| c.key(i))
    }

    /// Returns a row's index into [`super::LogBlockReader::patterns`]. Requires that patterns were requested.
    pub fn pattern(&self, i: usize) -> Option<usize> {
        self.template(i)
    }

    /// Whether a row's line matches the search. `None` if its text must be checked.
    #[inline]
    pub fn matches(&self, i: usize, candidates: &LogCandidates) -> Option<bool> {
        match self.is_matched {
            true => candidates.tell_all().then_some(true),
            false => candidates.of_template(self.template(i)?),
        }
    }

    /// Returns the columns that may contain a search string for the templates in `seen`, and whether timestamps may
    /// contain one.
    pub(super) fn columns_within(&self, candidates: &LogCandidates, seen: &[bool]) -> (Vec<usize>, bool) {
        let (mut all, mut times) = (vec![false; self.opened.columns.len()], false);
        for text in &candidates.texts {
            let templates = seen.iter().enumerate().filter(|(_, seen)| **seen);
            let ways = templates.flat_map(|(template, _)| text.ways(template, &self.opened.templates));
            ways.flatten().for_each(|shared| *all.get_mut(shared.column).unwrap_or(&mut times) = true);
        }
        ((0..all.len()).filter(|&c| all[c]).map(|c| FIXED.len() + c).collect(), times)
    }

    /// Drops non-matching rows of templates whose values decide the match. Columns that were not read are known not to
    /// match.
    pub(super) fn keep_candidates(
        &mut self,
        rows: &[Range<u32>],
        candidates: &LogCandidates,
        sought: &[&SoughtValue],
    ) {
        // Usually only a few columns contain a given string.
        let having = |text: &&SoughtValue| self.columns.iter().map(|c| c.may_have(text)).collect();
        let having: Vec<Vec<bool>> = sought.iter().map(having).collect();
        let (mut gone, mut value) = (vec![true; self.total], String::new());
        // Memoized result per search string, column and dictionary code: 1 for no match, 2 for a match.
        let mut known: Vec<Vec<u8>> = vec![Vec::new(); sought.len() * self.opened.columns.len()];
        let mut has = |i: usize, n: usize, column: usize, width: u8| {
            if column == SharedBy::CLOCK {
                value.clear();
                self.row(i).write(Style::of(width).map(Piece::Clock).as_slice(), &mut value);
                return sought[n].is_in(&value);
            }
            let (Some(values), Some(kind)) = (self.columns.get(column), self.opened.kinds.get(column)) else {
                return false;
            };
            let mut find = || {
                if *kind == Kind::Text {
                    return sought[n].is_in(values.text(i).unwrap_or_default());
                }
                if values.int(i).is_some_and(|stored| !sought[n].may_be_in_number(stored)) {
                    return false;
                }
                value.clear();
                values.write(i, *kind, width, &mut value);
                sought[n].is_in(&value)
            };
            let code = values.key(i) as usize;
            // `7` and `007` are the same number but different text. The template holds the width.
            if code >= DICTIONARY_MAX || width != 0 {
                return find();
            }
            let known = &mut known[n * self.opened.columns.len() + column];
            if known.len() <= code {
                known.resize(code + 1, 0);
            }
            if known[code] == 0 {
                known[code] = 1 + u8::from(find());
            }
            known[code] == 2
        };
        // For each search string that a template's values decide: the ways to match it, its first index in `sought`,
        // and whether it is required or excluded. `None` if no line of the template can match.
        let places_in = |template: usize| -> Option<Vec<(Vec<&Way>, usize, bool)>> {
            if !candidates.templates.get(template).is_some_and(|is_left| *is_left) {
                return None;
            }
            let (mut all, mut first) = (Vec::new(), 0);
            for text in &candidates.texts {
                if text.templates.get(template) == Some(&TemplateMatch::Within) {
                    let is_here =
                        |s: &SharedBy| s.column == SharedBy::CLOCK || having[first + s.share][s.column];
                    let ways: Vec<&Way> = text
                        .ways(template, &self.opened.templates)
                        .iter()
                        .filter(|way| way.iter().all(is_here))
                        .collect();
                    match (ways.is_empty(), text.is_unwanted) {
                        (true, false) => return None,
                        (true, true) => {}
                        (false, is_unwanted) => all.push((ways, first, !is_unwanted)),
                    }
                }
                first += text.values.len();
            }
            Some(all)
        };
        // One-based index into `known_places` for each template.
        let (mut by_template, mut known_places) = (vec![0u32; self.opened.templates.len()], Vec::new());
        for part in rows.iter().flat_map(|r| self.parts(r)) {
            let from = part.start % PAGE_ROWS;
            let here = self.templates[part.start / PAGE_ROWS].all().get(from..from + part.len());
            for (i, &template) in part.zip(here.unwrap_or_default()) {
                let Some(known) = by_template.get_mut(template as usize) else { continue };
                if *known == 0 {
                    known_places.push(places_in(template as usize));
                    *known = known_places.len() as u32;
                }
                if let Some(places) = &known_places[*known as usize - 1] {
                    let mut is_wanted = |(ways, first, must): &(Vec<&Way>, usize, bool)| {
                        let mut has = |s: &SharedBy| has(i, first + s.share, s.column, s.width);
                        ways.iter().any(|way| way.iter().all(&mut has)) == *must
                    };
                    gone[i] = !places.iter().all(&mut is_wanted);
                }
            }
        }
        self.gone = Arc::new(gone);
    }

    /// Sets `out` to a row's line.
    #[inline]
    pub fn line(&self, i: usize, out: &mut String) {
        out.clear();
        if let Some(template) = self.template(i).and_then(|t| self.opened.templates.get(t)) {
            self.row(i).write(&template.line, out);
        }
    }
}
