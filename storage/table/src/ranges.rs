//! Tells the read scheduler which bytes a read of a row group needs.

use std::ops::Range;

use sextant_storage::ReadRanges;
use sextant_tables::Column;

use super::{RowGroupRead, TableBlock};

impl TableBlock {
    /// Adds the pages and dictionaries from which these columns of some rows are assembled.
    pub fn ranges(&self, read: &RowGroupRead, columns: &[Column], out: &mut ReadRanges) {
        out.add(&self.objects, self.opened.name, self.page_ranges(read, &self.inputs(columns)));
        self.tree_ranges(read.index, columns, out);
    }

    /// The same for columns of the file.
    pub(super) fn page_ranges(&self, read: &RowGroupRead, inputs: &[usize]) -> Vec<Range<u64>> {
        let (footer, mut ranges) = (self.footer(), Vec::new());
        let schema = footer.file_metadata().schema_descr();
        let chunks = footer.row_group(read.index).columns().iter().enumerate();
        for (leaf, chunk) in chunks.filter(|(leaf, _)| inputs.contains(&schema.get_column_root_idx(*leaf))) {
            let (start, length) = chunk.byte_range();
            match (&read.rows, footer.offset_index().and_then(|groups| groups.get(read.index)?.get(leaf))) {
                (Some(rows), Some(index)) => {
                    ranges.extend(index.page_locations().first().map(|page| start..page.offset as u64));
                    ranges.extend(rows.scan_ranges(index.page_locations()));
                }
                _ => ranges.push(start..start.saturating_add(length)),
            }
        }
        ranges
    }
}
