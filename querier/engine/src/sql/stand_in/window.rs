//! Windows whose frames reach the end of their partition. DataFusion holds the whole input, although it is sorted by partition.

use std::{mem::replace, sync::Arc};

use arrow_array::RecordBatch;
use datafusion::{
    arrow::compute::{concat, concat_batches},
    common::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::PhysicalSortExpr,
    physical_plan::{ExecutionPlan, metrics::Time, windows::WindowAggExec},
};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};

use crate::sql::sort_keys::SortKeys;

pub(super) fn has_partitions(window: &WindowAggExec) -> bool {
    !window.window_expr()[0].partition_by().is_empty()
}

pub(super) fn run(
    window: Arc<WindowAggExec>,
    partition: usize,
    context: Arc<TaskContext>,
    clock: Time,
) -> Result<BoxStream<'static, Result<RecordBatch>>> {
    let keys = window.window_expr()[0].partition_by().iter().cloned().map(PhysicalSortExpr::new_default);
    let keys = SortKeys::new(keys.collect(), &window.input().schema())?;
    let input = Some(window.input().execute(partition, context)?);
    let partitions =
        Partitions { window, input, keys, held: Vec::new(), held_rows: 0, last_key: Vec::new(), clock };
    Ok(stream::try_unfold(partitions, Partitions::next).boxed())
}

struct Partitions {
    window: Arc<WindowAggExec>,
    /// `None` after its end.
    input: Option<SendableRecordBatchStream>,
    keys: SortKeys,
    /// The rows of the last partition so far. The guard of the input charges for them.
    held: Vec<RecordBatch>,
    held_rows: usize,
    last_key: Vec<u8>,
    clock: Time,
}

impl Partitions {
    /// The results of the partitions that the next batches complete.
    async fn next(mut self) -> Result<Option<(RecordBatch, Self)>> {
        while let Some(input) = &mut self.input {
            let rows = self.held_rows;
            let (mut ends, mut open) = (Vec::new(), Vec::new());
            if let Some(batch) = input.try_next().await? {
                let keys = self.keys.rows(&batch)?.0;
                for (row, key) in keys.iter().enumerate() {
                    if key.data() != self.last_key {
                        key.data().clone_into(&mut self.last_key);
                        ends.extend(Some(rows + row).filter(|&end| end > 0));
                    }
                }
                let Some(&end) = ends.last() else {
                    self.held_rows += batch.num_rows();
                    self.held.push(batch);
                    continue;
                };
                self.held_rows = rows + batch.num_rows() - end;
                self.held.push(batch.slice(0, end - rows));
                open.push(batch.slice(end - rows, self.held_rows));
            } else {
                self.input = None;
                ends.extend((rows > 0).then_some(rows));
            }
            if !ends.is_empty() {
                let complete = concat_batches(&self.window.input().schema(), &replace(&mut self.held, open))?;
                return Ok(Some((self.evaluate(&complete, &ends)?, self)));
            }
        }
        Ok(None)
    }

    fn evaluate(&self, rows: &RecordBatch, ends: &[usize]) -> Result<RecordBatch> {
        let (_timer, mut columns) = (self.clock.timer(), rows.columns().to_vec());
        for function in self.window.window_expr() {
            let partitions = [&0].into_iter().chain(ends).zip(ends);
            let results = partitions.map(|(&start, &end)| function.evaluate(&rows.slice(start, end - start)));
            let results = results.collect::<Result<Vec<_>>>()?;
            columns.push(concat(&Vec::from_iter(results.iter().map(|result| &**result)))?);
        }
        Ok(RecordBatch::try_new(self.window.schema(), columns)?)
    }
}
