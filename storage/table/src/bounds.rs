//! What Parquet's statistics and Bloom filters say about the values of a row group.

use std::ops::RangeInclusive;

use arrow_schema::DataType;
use parquet::{
    arrow::arrow_reader::RowSelection,
    file::{page_index::column_index::ColumnIndexMetaData, statistics::Statistics},
};
use sextant_tables::Column;

use super::{RowGroupRead, TableBlock};

/// Each wanted value is compared with the bounds of every page.
const WANTED_MAX: usize = 256;

impl TableBlock {
    fn leaf(&self, input: usize) -> Option<usize> {
        let schema = self.footer().file_metadata().schema_descr();
        (input..schema.num_columns()).find(|&leaf| schema.get_column_root_idx(leaf) == input)
    }

    /// Lets reads skip the pages in which a column has none of these texts. They may still return any row. An empty list skips nothing.
    #[must_use]
    pub fn wanting(mut self, column: Column, texts: &[String]) -> Self {
        if (1..=WANTED_MAX).contains(&texts.len()) {
            self.wanted.push((column, texts.to_vec()));
        }
        self
    }

    /// Narrows a read to the pages that may have the wanted values. `None` if there are none.
    pub(super) fn wanted_rows(&self, mut read: RowGroupRead) -> Option<RowGroupRead> {
        for (column, texts) in &self.wanted {
            let each: Option<Vec<_>> =
                texts.iter().map(|text| self.rows_with_text(read.index, column, text)).collect();
            let Some(any) = each.into_iter().flatten().reduce(|a, b| a.union(&b)) else { continue };
            if any.skipped_row_count() > 0 {
                read.rows = Some(read.rows.map(|rows| rows.intersection(&any)).unwrap_or(any));
            }
        }
        read.rows.as_ref().is_none_or(RowSelection::selects_any).then_some(read)
    }

    /// Whether a column may be null in a row group.
    pub fn may_have_null(&self, group: usize, column: &Column) -> bool {
        let nulls = || {
            let leaf = self.leaf(self.layout.plain(column)?)?;
            self.footer().row_groups().get(group)?.column(leaf).statistics()?.null_count_opt()
        };
        nulls() != Some(0)
    }

    /// The pages in which a column may have a text. `None` is all.
    pub fn rows_with_text(&self, group: usize, column: &Column, text: &str) -> Option<RowSelection> {
        let (footer, leaf) = (self.footer(), self.leaf(self.layout.plain(column)?)?);
        let rows = footer.row_group(group).num_rows();
        let blooms = self.opened.place_blooms.iter().find(|(own, _)| *own == leaf);
        if blooms.is_some_and(|(_, blooms)| !blooms[group].check(text.as_bytes())) {
            return Some(RowSelection::from_consecutive_ranges(std::iter::empty(), rows as usize));
        }
        let ColumnIndexMetaData::BYTE_ARRAY(bounds) = footer.column_index()?.get(group)?.get(leaf)? else {
            return None;
        };
        let pages = footer.offset_index()?.get(group)?.get(leaf)?.page_locations();
        let wanted = (0..pages.len()).filter_map(|page| {
            let end = pages.get(page + 1).map_or(rows, |next| next.first_row_index);
            (bounds.min_value(page)?..=bounds.max_value(page)?)
                .contains(&text.as_bytes())
                .then_some(pages[page].first_row_index as usize..end as usize)
        });
        Some(RowSelection::from_consecutive_ranges(wanted, rows as usize))
    }

    /// Whether an attribute may be a number within `range`, or an array with one.
    pub fn may_have_number(&self, group: usize, attribute: &Column, range: &RangeInclusive<f64>) -> bool {
        let bounds = |input| match self.footer().row_group(group).column(self.leaf(input)?).statistics()? {
            Statistics::Int64(ints) => Some((*ints.min_opt()? as f64, *ints.max_opt()? as f64)),
            Statistics::Double(floats) => Some((*floats.min_opt()?, *floats.max_opt()?)),
            _ => None,
        };
        self.layout.inputs(attribute).into_iter().any(|input| {
            match self.layout.schema().field(input).data_type() {
                DataType::Int64 | DataType::Float64 => {
                    !bounds(input).is_some_and(|(min, max)| max < *range.start() || min > *range.end())
                }
                other => *other != DataType::Boolean && *other != sextant_tables::text_type(),
            }
        })
    }
}
