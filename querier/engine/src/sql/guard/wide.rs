//! Sorts and groupings emit full batches, however small those of their input were. If many rows are wide, the statement restarts with
//! a smaller batch size before they do.

use std::sync::atomic::Ordering::Relaxed;

use arrow_array::RecordBatch;
use arrow_schema::DataType;
use datafusion::{
    physical_expr::utils::collect_columns,
    physical_plan::{ExecutionPlan, aggregates::AggregateExec, sorts::sort::SortExec},
};

use crate::{error::QueryError, session::Budget};
use sextant_tables::size::{is_fixed, total};

#[derive(Clone, Debug)]
pub(super) struct WideRows {
    /// The columns of the input that the operator keeps, and that may be wide.
    columns: Vec<usize>,
    /// The bytes of the wide rows so far.
    bytes: usize,
}

impl WideRows {
    pub fn of(plan: &dyn ExecutionPlan, input: &dyn ExecutionPlan) -> Option<Self> {
        let schema = input.schema();
        let mut columns: Vec<_> = match plan.downcast_ref::<AggregateExec>() {
            Some(aggregate) => {
                let keys = aggregate.group_expr().expr().iter().map(|(key, _)| key);
                let nested = keys.filter(|key| {
                    key.children().is_empty() || key.data_type(&schema).is_ok_and(|t| t.is_nested())
                });
                nested.flat_map(collect_columns).map(|column| column.index()).collect()
            }
            None if plan.is::<SortExec>() && plan.fetch().is_none() => (0..schema.fields().len()).collect(),
            None => return None,
        };
        let may_be_wide = |kind: &DataType| !is_fixed(kind) && !matches!(kind, DataType::Dictionary(..));
        columns
            .retain(|&index| schema.fields().get(index).is_some_and(|field| may_be_wide(field.data_type())));
        (!columns.is_empty()).then_some(Self { columns, bytes: 0 })
    }

    pub fn check(
        &mut self,
        batch: &RecordBatch,
        batch_rows: usize,
        budget: &Budget,
    ) -> Result<(), QueryError> {
        let (share, rows) = (2 * budget.batch_bytes(), batch.num_rows().max(1));
        let bytes: usize = self.columns.iter().map(|&index| total(batch.column(index))).sum();
        if batch_rows == 1 || bytes / rows <= share / batch_rows || !budget.can_restart.load(Relaxed) {
            return Ok(());
        }
        self.bytes += bytes;
        budget.check_batch("a sort or grouping", self.bytes, share)
    }
}
