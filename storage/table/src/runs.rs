//! Chooses batch sizes from the real size of rows.
//!
//! Parquet decodes a fixed number of rows at a time, and sorting puts large rows together. So a row group is read in *runs* of
//! rows of similar size. The page index has the decoded size of every page of strings.

#[cfg(test)]
mod tests;

use std::ops::Range;

use arrow_schema::DataType;
use parquet::arrow::arrow_reader::RowSelection;
use sextant_tables::{Column, size::CELL_BYTES};

use super::{RowGroupRead, TableBlock, write::SHARED_DICTIONARY_BYTES};

/// Each run decodes the dictionaries again, which costs about as much as this many batches.
const RUN_COST: f64 = 32.0;
/// A filtered run holds at most this many batches, or else this many bytes.
const FILTERED_BATCHES: usize = 4;
const FILTERED_BYTES: usize = 16 << 20;

/// The bounds of a decoded batch.
#[derive(Clone, Copy, Debug)]
pub struct BatchSize {
    pub rows: usize,
    pub bytes: usize,
    /// A filter may fill a batch with the largest rows of many pages. Only the size of a run bounds that.
    pub is_filtered: bool,
}

impl TableBlock {
    /// Cuts a read of `columns` into runs, each with the number of rows to decode at a time.
    pub fn runs(
        &self,
        group: &RowGroupRead,
        columns: &[Column],
        mut size: BatchSize,
    ) -> Vec<(RowGroupRead, usize)> {
        // Whole sets also repeat the keys of their promoted attributes, which no page has.
        if columns.iter().any(|column| column.is_attributes(self.table)) {
            size.rows = size.rows.min(self.rows_in(size.bytes));
        }
        // No page has the size of the lists that a tree yields.
        let frames = self.layout.lists_among(columns).count() * self.opened.stack_depth;
        size.rows = size.rows.min(size.bytes / (size_of::<i32>() * frames).max(1)).max(1);
        let (index, all) = (group.index, self.footer().row_group(group.index).num_rows() as usize);
        let read = |(range, batch_rows): (Range<usize>, usize)| {
            if range.len() == all {
                return Some((group.clone(), batch_rows));
            }
            let own = RowSelection::from_consecutive_ranges(std::iter::once(range), all);
            let rows = group.rows.as_ref().map(|wanted| wanted.intersection(&own)).unwrap_or(own);
            rows.selects_any().then_some((RowGroupRead { index, rows: Some(rows) }, batch_rows))
        };
        cut(self.row_widths(index, columns), size).into_iter().filter_map(read).collect()
    }

    /// Consecutive ranges of a row group, with the decoded bytes per row.
    fn row_widths(&self, index: usize, columns: &[Column]) -> Vec<(Range<usize>, usize)> {
        let (group, inputs) = (self.footer().row_group(index), self.inputs(columns));
        let rows = group.num_rows();
        // The rows at which the width changes, and by how much.
        let mut steps = vec![(0, 1), (rows, 0)];
        for (leaf, chunk) in group.columns().iter().enumerate() {
            let root = group.schema_descr().get_column_root_idx(leaf);
            if inputs.binary_search(&root).is_err() {
                continue;
            }
            steps.push((0, chunk.num_values().saturating_mul(CELL_BYTES as i64) / rows.max(1)));
            let stored = self.table.stored.fields().find(self.layout.schema().field(root).name());
            let is_shared =
                stored.is_some_and(|(_, field)| matches!(field.data_type(), DataType::Dictionary(..)));
            // Rows share their values, unless the writer's dictionary was full.
            if is_shared && chunk.uncompressed_size() < SHARED_DICTIONARY_BYTES as i64 {
                continue;
            }
            let Some(pages) = self.footer().offset_index().and_then(|groups| groups.get(index)?.get(leaf))
            else {
                continue;
            };
            let starts = || pages.page_locations().iter().map(|page| page.first_row_index.min(rows).max(0));
            let sizes = pages.unencoded_byte_array_data_bytes().into_iter().flatten();
            for ((start, end), bytes) in starts().zip(starts().skip(1).chain([rows])).zip(sizes) {
                let width = bytes.max(&0) / (end - start).max(1);
                steps.extend([(start, width), (end, -width)]);
            }
        }
        steps.sort_unstable();
        let mut width = 0_i64;
        let between = |pair: &[(i64, i64)]| {
            width = width.saturating_add(pair[0].1);
            (pair[0].0 < pair[1].0)
                .then(|| (pair[0].0 as usize..pair[1].0 as usize, width.clamp(1, i32::MAX.into()) as usize))
        };
        steps.windows(2).filter_map(between).collect()
    }
}

/// Joins ranges into runs, as long as a common batch size at most doubles the number of batches.
fn cut(widths: Vec<(Range<usize>, usize)>, size: BatchSize) -> Vec<(Range<usize>, usize)> {
    let bytes_max = match size.is_filtered {
        true => size.bytes.saturating_mul(FILTERED_BATCHES).max(FILTERED_BYTES),
        false => usize::MAX,
    };
    let (mut runs, mut batches, mut bytes) = (Vec::<(Range<usize>, usize)>::new(), 0.0, 0);
    for (range, width) in widths {
        let fitting = (size.bytes / width).min(size.rows).max(1);
        let own = (range.len() as f64 / fitting as f64, range.len() * width);
        (batches, bytes) = (batches + own.0, bytes + own.1);
        if let Some((run, batch_rows)) = runs.last_mut()
            && bytes <= bytes_max
            && ((range.end - run.start) / fitting.min(*batch_rows)) as f64 <= 2.0 * batches + RUN_COST
        {
            (run.end, *batch_rows) = (range.end, fitting.min(*batch_rows));
        } else {
            runs.push((range, fitting));
            (batches, bytes) = own;
        }
    }
    runs
}
