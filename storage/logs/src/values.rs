//! Single-column fast path. If a query needs only one value per row, rows are counted by that value without reading
//! their templates.
//!
//! `sum by (path) (count_over_time(… | json | path != "" [1h]))` reads and counts the codes of one column, and looks up
//! the text once per distinct value. So does a grouping by one name of metadata.

use std::ops::Range;

use sextant_compile_once::compile_once;
use sextant_storage::{ReadStats, Result};

use super::{
    columns::Kind,
    metadata::shared::Picked,
    pages::PAGE_ROWS,
    partial::{PartialLines, WantedName, put_name, split_name},
    read::{Column, LogBlockReader, MetadataBuf, NO_CODE, pages_of_all},
    table::FIXED,
    template::Piece,
};

/// Up to this many different keys are counted in one pass each.
const FEW_KEYS: u32 = 16;

/// Describes a block in which one column distinguishes all lines for a query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ToldByColumn {
    /// The column and its value width. `None` if it is that of the one wanted name that a row group has.
    pub(super) column: Option<(usize, u8)>,
    pub(super) names: Vec<WantedName>,
    /// A template that uses the column. All templates that use it are equivalent to this one.
    pub template: usize,
    /// One representative of each class of templates that do not use it.
    pub others: Vec<usize>,
}

/// One column's values for some rows.
pub struct LogValues {
    values: Source,
    /// Whether the rows without a value are counted too.
    counts_nulls: bool,
    /// The position of the wanted name, if the values are metadata.
    name: Option<usize>,
}

enum Source {
    Column { column: Box<Column>, kind: Kind, width: u8 },
    Picked(Picked),
}

impl LogBlockReader {
    /// Renders a template's line with its one needed value, like [`super::LogRows::partial_line`].
    pub fn template_line(
        &self,
        template: usize,
        partial: &PartialLines,
        value: &str,
        line: &mut String,
        metadata: &mut MetadataBuf,
    ) {
        line.clear();
        metadata.clear();
        if !partial.needs_templates() {
            if let Some((name, value)) =
                split_name(value).and_then(|(at, value)| Some((partial.names().get(at)?, value)))
            {
                metadata.push(&name.name, |out| out.push_str(value));
            }
            return;
        }
        let (Some(template), Some(parts)) = (self.opened.templates.get(template), partial.parts(template))
        else {
            return;
        };
        let write = |piece: &Piece, is_wanted: bool, out: &mut String| match piece {
            Piece::Text(text) => out.push_str(text),
            _ => out.push_str(if is_wanted { value } else { "0" }),
        };
        template.line.with(&parts.line).for_each(|(piece, wanted)| write(piece, wanted, line));
        for ((name, pieces), _) in template.metadata.iter().zip(&parts.metadata).filter(|(_, w)| **w) {
            metadata.push(name, |out| pieces.iter().for_each(|piece| write(piece, true, out)));
        }
    }

    /// Reads the column for some rows of a row group. Returns `None` if any of them may be deleted, or if they differ
    /// by more than one column.
    #[compile_once]
    pub async fn read_values(
        &self,
        group: usize,
        rows: &[Range<u32>],
        told: &ToldByColumn,
        stats: &ReadStats,
    ) -> Result<Option<LogValues>> {
        if !self.cuts(group, rows).is_empty() {
            return Ok(None);
        }
        let (holders, kinds) = (Vec::from_iter(self.wanted_holders(&told.names, group)), &self.opened.kinds);
        let (column, width) = match (told.column, &holders[..]) {
            (Some(column), []) => column,
            (None, []) => {
                let values = Source::Picked(Picked::default());
                return Ok(Some(LogValues { values, counts_nulls: true, name: None }));
            }
            // Adding such numbers costs less than looking each up.
            (None, [(at, holder)]) if !(told.names[*at].is_number && kinds[holder.column] == Kind::Int) => {
                (holder.column, 0)
            }
            _ => return Ok(None),
        };
        let pages = pages_of_all(rows);
        let read = self.load_rows(group, pages, rows, &[FIXED.len() + column], stats).await?.remove(0);
        let values = match holders.first() {
            Some((at, holder)) if holder.is_shared => {
                Source::Picked(Picked::new(&read, &told.names[*at].name))
            }
            _ => Source::Column { column: Box::new(read), kind: kinds[column], width },
        };
        let name = holders.first().map(|(at, _)| *at);
        Ok(Some(LogValues { values, counts_nulls: name.is_some(), name }))
    }
}

impl Source {
    /// The keys of the rows with a value in a range of a page.
    fn keys_of(&self, page: usize, rows: &Range<usize>) -> Vec<u32> {
        match self {
            Self::Column { column, .. } => column.keys_of(page, rows),
            Self::Picked(picked) => {
                picked.codes_in(page * PAGE_ROWS + rows.start..page * PAGE_ROWS + rows.end)
            }
        }
    }
}

impl LogValues {
    /// Returns an upper bound on the number of distinct values.
    pub fn distinct_max(&self) -> usize {
        match &self.values {
            Source::Column { column, .. } => column.distinct_max(),
            Source::Picked(picked) => picked.distinct(),
        }
    }

    /// Counts `rows` by value. Pass the keys to [`Self::text`].
    pub fn counts(&self, rows: &[Range<u32>]) -> Vec<(u32, u32)> {
        let (mut counts, mut out): (Vec<u32>, Vec<(u32, u32)>) = (Vec::new(), Vec::new());
        let mut nulls: u32 = rows.iter().map(|span| span.len() as u32).sum();
        let mut rows = rows.iter().cloned().peekable();
        while let Some(mut span) = rows.next() {
            while let Some(next) = rows.next_if(|next| next.start == span.end) {
                span.end = next.end;
            }
            let (from, to) = (span.start as usize, span.end as usize);
            for page in from / PAGE_ROWS..to.div_ceil(PAGE_ROWS) {
                let first = page * PAGE_ROWS;
                let here = from.max(first) - first..to.min(first + PAGE_ROWS) - first;
                let keys = self.values.keys_of(page, &here);
                nulls -= keys.len() as u32;
                // Adding to the same counter again and again waits for memory, but comparisons run side by side.
                if let bits @ ..FEW_KEYS = keys.iter().fold(0, |bits, key| bits | key) {
                    let keys = Vec::from_iter(keys.iter().map(|&key| key as u8));
                    counts.resize(counts.len().max(bits as usize + 1), 0);
                    for (key, count) in (0..=bits as u8).zip(&mut counts) {
                        *count += memchr::memchr_iter(key, &keys).count() as u32;
                    }
                    continue;
                }
                for key in keys {
                    if key >= 1 << 20 {
                        out.push((key, 1));
                        continue;
                    }
                    if counts.len() <= key as usize {
                        counts.resize(key as usize + 1, 0);
                    }
                    counts[key as usize] += 1;
                }
            }
        }
        out.extend((0..).zip(counts).filter(|(_, count)| *count > 0));
        if self.counts_nulls && nulls > 0 {
            out.push((NO_CODE, nulls));
        }
        out
    }

    /// Appends a value's text, as [`super::LogRows::value`] does.
    pub fn text(&self, key: u32, out: &mut String) {
        if key == NO_CODE {
            return;
        }
        if let Some(at) = self.name {
            put_name(at, out);
        }
        match &self.values {
            Source::Column { column, kind, width } => column.write_key(key, *kind, *width, out),
            Source::Picked(picked) => out.push_str(picked.text(key)),
        }
    }
}
