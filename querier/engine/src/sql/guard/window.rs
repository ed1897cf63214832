//! Estimates the memory of window operators, which DataFusion does not account for at all.

use std::{ops::Range, sync::Arc};

use arrow_array::{Array, RecordBatch};
use arrow_schema::SortOptions;
use datafusion::{
    arrow::{array::make_comparator, compute::partition},
    common::{Result, ScalarValue},
    logical_expr::ColumnarValue,
    physical_expr::window::WindowExpr,
    physical_plan::{
        ExecutionPlan, InputOrderMode,
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};

use super::frame::{Frames, Run, UNBOUNDED, builtin, skips_rows};
use crate::session::size::scalar_bytes;
use sextant_tables::size::{bytes, is_fixed, total};

/// State per window partition and function, kept until the end if the input is not sorted by partition.
const PARTITION_BYTES: usize = 1024;

/// Follows the input of one window operator.
#[derive(Clone, Debug, Default)]
pub(super) struct Window {
    functions: Vec<Function>,
    /// Whether no result is returned before the end of its partition.
    buffers_partition: bool,
    is_sorted: bool,
    /// The partition key of the last row, and the rows of its partition so far.
    current: (Vec<ScalarValue>, usize),
    longest_partition: usize,
    partitions: usize,
    rows: usize,
    bytes: usize,
    charged: usize,
}

/// Which values of its frame a function returns.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Output {
    /// A value of a fixed size.
    Fixed,
    /// Each value at most once.
    Shifted,
    /// The first value of the partition.
    First,
    /// The last value of the partition.
    Last,
    /// The minimum or maximum since the start of the partition.
    Extreme { is_max: bool },
    /// Any one value.
    One,
    /// The whole frame, like `array_agg` and `string_agg`.
    All,
}

impl Output {
    fn of(function: &dyn WindowExpr) -> Self {
        let (frame, builtin) = (function.get_window_frame(), builtin(function));
        let name =
            builtin.map_or_else(|| function.name().split('(').next().unwrap_or(""), |f| f.fun().name());
        match name {
            _ if function.field().is_ok_and(|field| is_fixed(field.data_type())) => Self::Fixed,
            _ if builtin.is_none() && !matches!(name, "min" | "max") => Self::All,
            _ if skips_rows(function) => Self::One,
            "lag" | "lead" => Self::Shifted,
            "first_value" if frame.start_bound.is_unbounded() => Self::First,
            "last_value" if frame.end_bound.is_unbounded() => Self::Last,
            "min" | "max" if frame.start_bound.is_unbounded() => Self::Extreme { is_max: name == "max" },
            _ => Self::One,
        }
    }
}

/// Follows the results of one window function.
#[derive(Clone, Debug)]
struct Function {
    expr: Arc<dyn WindowExpr>,
    output: Output,
    frames: Frames,
    /// The widest value that can be in a result.
    widest: usize,
    /// The widest such value in the current partition, and that partition's row count.
    current: (usize, usize),
    /// Bytes of one such value for each row of the complete partitions.
    complete: usize,
    /// Bytes of the arguments in the last batch, and in all batches.
    arguments: (usize, usize),
}

impl Function {
    fn new(expr: &Arc<dyn WindowExpr>) -> Self {
        Self {
            expr: expr.clone(),
            output: Output::of(&**expr),
            frames: Frames::default(),
            widest: 0,
            current: (0, 0),
            complete: 0,
            arguments: (0, 0),
        }
    }

    /// The widest of some values of one partition that can be in a result.
    fn widest_candidate(&self, values: &dyn Array, rows: Range<usize>) -> Result<usize> {
        let size = |row: usize| bytes(values, row..row + 1);
        Ok(match self.output {
            Output::First => size(rows.start),
            Output::Last => size(rows.end - 1),
            Output::Extreme { is_max } if !values.data_type().is_nested() => {
                let compare =
                    make_comparator(values, values, SortOptions { descending: is_max, nulls_first: false })?;
                let (mut best, mut widest) = (rows.start, size(rows.start));
                for row in rows {
                    if compare(row, best).is_lt() {
                        (best, widest) = (row, widest.max(size(row)));
                    }
                }
                if self.expr.get_window_frame().end_bound.is_unbounded() { size(best) } else { widest }
            }
            _ => rows.map(size).max().unwrap_or(0),
        })
    }

    fn follow(&mut self, batch: &RecordBatch, runs: &[Run]) -> Result<()> {
        let (mut arrays, mut constant) = (Vec::new(), 0);
        for argument in builtin(&*self.expr).map_or_else(|| self.expr.expressions(), |f| f.args().to_vec()) {
            match argument.evaluate(batch)? {
                ColumnarValue::Array(array) => arrays.push(array),
                ColumnarValue::Scalar(value) => constant += scalar_bytes(&value),
            }
        }
        let size = constant * batch.num_rows() + arrays.iter().map(|array| total(array)).sum::<usize>();
        self.arguments = (size, self.arguments.1 + size);
        for run in runs {
            if run.starts_partition {
                let (widest, rows) = std::mem::take(&mut self.current);
                self.complete = self.complete.saturating_add(widest.saturating_mul(rows));
            }
            let mut widest = constant;
            for array in &arrays {
                widest = widest.max(self.widest_candidate(array, run.rows.clone())?);
            }
            self.current = (self.current.0.max(widest), self.current.1 + run.rows.len());
            self.widest = self.widest.max(widest);
        }
        Ok(())
    }

    /// The bytes of the results of the last batch's `rows` and of `earlier` rows, with frames of up to `reach` rows.
    fn result_bytes(&self, rows: usize, earlier: usize, reach: usize) -> usize {
        let all_rows = self.complete.saturating_add(self.current.0.saturating_mul(self.current.1));
        let one_each = self.widest.saturating_mul(rows + earlier).min(all_rows);
        match self.output {
            Output::Fixed => 16 * (rows + earlier),
            Output::Shifted => {
                self.widest.saturating_mul(earlier).saturating_add(self.arguments.0).min(self.arguments.1)
            }
            Output::All => {
                // A value is in no more frames than a frame has rows.
                let values = self.widest.saturating_mul(earlier + reach).saturating_add(self.arguments.0);
                one_each.min(values).min(self.arguments.1).saturating_mul(reach)
            }
            _ => one_each,
        }
    }
}

impl Window {
    pub fn of(plan: &dyn ExecutionPlan) -> Option<Self> {
        let (functions, buffers_partition, is_sorted) = match plan.downcast_ref::<BoundedWindowAggExec>() {
            Some(window) => (window.window_expr(), false, window.input_order_mode == InputOrderMode::Sorted),
            None => (plan.downcast_ref::<WindowAggExec>()?.window_expr(), true, true),
        };
        Some(Self {
            functions: functions.iter().map(Function::new).collect(),
            buffers_partition,
            is_sorted,
            ..Self::default()
        })
    }

    /// Whether smaller batches lower the peak, rather than only delay it.
    pub fn depends_on_batch_size(&self) -> bool {
        let keeps_growing = |f: &Function| f.output == Output::All && f.frames.reach(&*f.expr).0 == UNBOUNDED;
        self.is_sorted && !self.buffers_partition && !self.functions.iter().any(keeps_growing)
    }

    /// By how many bytes `batch` raises the operator's peak memory.
    pub fn growth(&mut self, batch: &RecordBatch) -> Result<usize> {
        let rows = batch.num_rows();
        if rows == 0 {
            return Ok(0);
        }
        let batch_bytes: usize = batch.columns().iter().map(|column| total(column)).sum();
        self.rows += rows;
        self.bytes += batch_bytes;
        let runs = self.follow_partitions(batch)?;
        let partition = if self.is_sorted { self.longest_partition } else { self.rows };
        let (mut held, mut waiting) = (0, 0);
        for function in &mut self.functions {
            if function.output != Output::Fixed {
                function.follow(batch, &runs)?;
                if self.is_sorted {
                    function.frames.measure(&*function.expr, batch, &runs)?;
                }
            }
            let (reach, ahead) = function.frames.reach(&*function.expr);
            held = reach.max(held);
            waiting = ahead.max(waiting);
        }
        let [held, waiting] = [held, waiting].map(|reach| {
            let reach =
                if self.buffers_partition || !self.is_sorted { partition } else { partition.min(reach) };
            (reach + rows).min(self.rows)
        });
        let results = self
            .functions
            .iter()
            .map(|f| f.result_bytes(rows, waiting - rows, f.frames.reach(&*f.expr).0.min(partition)));
        let result_bytes = results.fold(0, usize::saturating_add);
        let input = (held * (self.bytes / self.rows).max(batch_bytes / rows)).min(self.bytes);
        let state = if self.is_sorted { 0 } else { self.partitions * self.functions.len() * PARTITION_BYTES };
        // Inputs and results are concatenated, and the results of a partition are first collected as scalars.
        let scalars = held.min(partition) * size_of::<ScalarValue>();
        let needed = result_bytes.saturating_mul(2).saturating_add(2 * input + scalars + state);
        let growth = needed.saturating_sub(self.charged);
        self.charged += growth;
        Ok(growth)
    }

    fn follow_partitions(&mut self, batch: &RecordBatch) -> Result<Vec<Run>> {
        let rows = batch.num_rows();
        let keys = self.functions.first().map_or(&[][..], |function| function.expr.partition_by());
        if keys.is_empty() {
            self.longest_partition = self.rows;
            return Ok(vec![Run { rows: 0..rows, starts_partition: false }]);
        }
        let keys =
            keys.iter().map(|key| key.evaluate(batch)?.into_array(rows)).collect::<Result<Vec<_>>>()?;
        let key_at =
            |row| keys.iter().map(|key| ScalarValue::try_from_array(key, row)).collect::<Result<Vec<_>>>();
        let mut carried = if key_at(0)? == self.current.0 { self.current.1 } else { 0 };
        let mut runs = Vec::new();
        for range in partition(&keys)?.ranges() {
            runs.push(Run { rows: range.clone(), starts_partition: self.is_sorted && carried == 0 });
            self.current.1 = std::mem::take(&mut carried) + range.len();
            self.longest_partition = self.longest_partition.max(self.current.1);
            self.partitions += 1;
        }
        self.current.0 = key_at(rows - 1)?;
        Ok(runs)
    }
}
