//! Summaries of row groups: a few rows that stand for all of them, if a reader needs less [`Detail`].

mod profiles;
mod spans;
mod stacks;

use arrow_array::{ArrayRef, BooleanArray, RecordBatch, new_null_array};
use arrow_schema::ArrowError;
use arrow_select::filter::filter_record_batch;

pub use self::{
    profiles::ProfileSums,
    spans::{has_keys, keys_row, of_spans},
    stacks::StackSums,
};
use crate::{Column, Detail, Filter, Result, Selection, Stacks, Table, filter_rows, new_batch};

/// A scan, as far as a summary must know it.
pub struct SummaryScan {
    pub table: Table,
    pub detail: Detail,
    pub columns: Vec<Column>,
    /// All that a row must pass, also those of the selection.
    pub filters: Vec<Filter>,
    pub selection: Selection,
    /// Columns that are known to be null in every row.
    pub absent: Vec<Column>,
}

impl SummaryScan {
    /// Whether summaries have all columns that it needs.
    pub fn is_covered(&self) -> bool {
        if self.table == crate::spans::table() {
            spans::covers(self)
        } else if self.detail == Detail::Trees {
            stacks::covers(self)
        } else {
            self.table == crate::profiles::table() && profiles::covers(self)
        }
    }

    /// The rows of a [covered](Self::is_covered) scan. `None` if only the row group itself can tell them.
    pub fn read(&self, summary: &RecordBatch) -> Result<Option<RecordBatch>> {
        if self.table == crate::spans::table() {
            return spans::read(self, summary);
        }
        self.project(&self.passing(summary, &self.filters)?).map(Some)
    }

    /// [`Self::read`] for [`Detail::Trees`], whose summary is that of all row groups with this tree.
    pub fn read_stacks(
        &self,
        sums: &RecordBatch,
        group: usize,
        tree: &Stacks,
    ) -> Result<Option<RecordBatch>> {
        stacks::read(self, sums, (group, tree))
    }

    /// The columns that filters read, apart from absent ones.
    fn tested(&self) -> impl Iterator<Item = &Column> {
        self.filters.iter().flat_map(|filter| &filter.columns).filter(|column| !self.absent.contains(column))
    }

    /// A column of some rows of a summary, which names its columns like the table.
    fn column(&self, rows: &RecordBatch, column: &Column) -> Result<ArrayRef> {
        if self.absent.contains(column) {
            return Ok(new_null_array(column.field(self.table).data_type(), rows.num_rows()));
        }
        let field = self.table.stored.field(column.index());
        let stored = rows.column_by_name(field.name()).filter(|array| array.data_type() == field.data_type());
        column.of_stored(stored.ok_or_else(|| invalid(field.name()))?)
    }

    fn passing(&self, rows: &RecordBatch, filters: &[Filter]) -> Result<RecordBatch> {
        // A filter that can fail must not see the rows outside the scope, whose filters come before it.
        filters.chunks(1).try_fold(rows.clone(), |rows, filter| {
            if rows.num_rows() == 0 {
                return Ok(rows);
            }
            let kept: Option<BooleanArray> = filter_rows(filter, |column| self.column(&rows, column))?;
            kept.map_or_else(|| Ok(rows.clone()), |kept| filter_record_batch(&rows, &kept))
        })
    }

    fn project(&self, rows: &RecordBatch) -> Result<RecordBatch> {
        let arrays = self.columns.iter().map(|column| self.column(rows, column)).collect::<Result<_>>()?;
        new_batch(&Column::schema(self.table, &self.columns), arrays, rows.num_rows())
    }
}

fn invalid(column: &str) -> ArrowError {
    ArrowError::SchemaError(format!("a summary lacks the column {column}"))
}
