//! Single-column fast path. If a query needs only one value per row, rows are counted by that value without reading
//! their templates.
//!
//! `sum by (path) (count_over_time(… | json | path != "" [1h]))` reads and counts the codes of one column, and looks up
//! the text once per distinct value.

use std::ops::Range;

use sextant_compile_once::compile_once;
use sextant_storage::{ReadStats, Result};

use super::{
    columns::Kind,
    pages::PAGE_ROWS,
    partial::PartialLines,
    read::{Column, LogBlockReader, MetadataBuf, pages_of},
    table::FIXED,
    template::Piece,
};

/// Up to this many different keys are counted in one pass each.
const FEW_KEYS: u32 = 16;

/// Describes a block in which one column distinguishes all lines for a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToldByColumn {
    /// The column and its value width. `None` if all lines of each template are equivalent.
    pub(super) column: Option<(usize, u8)>,
    /// A template that uses the column. All templates that use it are equivalent to this one.
    pub template: usize,
    /// One representative of each class of templates that do not use it.
    pub others: Vec<usize>,
}

/// One column's values for some rows.
pub struct LogValues {
    column: Column,
    kind: Kind,
    width: u8,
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
        let (Some(template), Some(parts)) = (self.opened.templates.get(template), partial.parts(template))
        else {
            return;
        };
        let write = |piece: &Piece, is_wanted: bool, out: &mut String| match piece {
            Piece::Text(text) => out.push_str(text),
            _ => out.push_str(if is_wanted { value } else { "0" }),
        };
        template.line.iter().zip(&parts.line).for_each(|(piece, wanted)| write(piece, *wanted, line));
        for ((name, pieces), _) in template.metadata.iter().zip(&parts.metadata).filter(|(_, w)| **w) {
            metadata.push(name, |out| pieces.iter().for_each(|piece| write(piece, true, out)));
        }
    }

    /// Reads the column for some rows of a row group. Returns `None` if any of them may be deleted or no column is
    /// needed.
    #[compile_once]
    pub async fn read_values(
        &self,
        group: usize,
        rows: &[Range<u32>],
        told: &ToldByColumn,
        stats: &ReadStats,
    ) -> Result<Option<LogValues>> {
        let Some((column, width)) = told.column.filter(|_| self.cuts(group, rows).is_empty()) else {
            return Ok(None);
        };
        let pages = rows.iter().map(pages_of).fold(0, |all, pages| all | pages);
        let mut read = self.load(group, pages, &[FIXED.len() + column], stats).await?;
        Ok(Some(LogValues { column: read.remove(0), kind: self.opened.kinds[column], width }))
    }
}

impl LogValues {
    /// Returns an upper bound on the number of distinct values.
    pub fn distinct_max(&self) -> usize {
        self.column.distinct_max()
    }

    /// Counts `rows` by value. Pass the keys to [`Self::text`].
    pub fn counts(&self, rows: &[Range<u32>]) -> Vec<(u32, u32)> {
        let (mut counts, mut out): (Vec<u32>, Vec<(u32, u32)>) = (Vec::new(), Vec::new());
        let mut rows = rows.iter().cloned().peekable();
        while let Some(mut span) = rows.next() {
            while let Some(next) = rows.next_if(|next| next.start == span.end) {
                span.end = next.end;
            }
            let (from, to) = (span.start as usize, span.end as usize);
            for page in from / PAGE_ROWS..to.div_ceil(PAGE_ROWS) {
                let first = page * PAGE_ROWS;
                let here = from.max(first) - first..to.min(first + PAGE_ROWS) - first;
                let keys = self.column.keys_of(page, &here);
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
        out
    }

    /// Appends a value's text.
    pub fn text(&self, key: u32, out: &mut String) {
        self.column.write_key(key, self.kind, self.width, out);
    }
}
