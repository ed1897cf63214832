//! Bounds the number of rows in the frames of a window function.

use std::{collections::VecDeque, ops::Range};

use arrow_array::{RecordBatch, cast::AsArray, types::Float64Type};
use arrow_schema::{DataType, TimeUnit};
use datafusion::{
    arrow::compute::cast,
    common::{Result, ScalarValue},
    logical_expr::{WindowFrameBound, WindowFrameUnits},
    physical_expr::{
        expressions::Literal,
        window::{StandardWindowExpr, WindowExpr},
    },
    physical_plan::windows::WindowUDFExpr,
};

/// Up to a whole partition.
pub(super) const UNBOUNDED: usize = usize::MAX;

/// Adjacent rows of a batch that are in the same window partition.
pub(super) struct Run {
    pub rows: Range<usize>,
    /// Whether all earlier partitions are complete.
    pub starts_partition: bool,
}

pub(in crate::sql) fn builtin(function: &dyn WindowExpr) -> Option<&WindowUDFExpr> {
    let standard = function.as_any().downcast_ref::<StandardWindowExpr>()?;
    standard.get_standard_func_expr().as_any().downcast_ref()
}

/// DataFusion exposes these clauses only in the name.
pub(super) fn skips_rows(function: &dyn WindowExpr) -> bool {
    ["IGNORE NULLS", "FILTER"].iter().any(|clause| function.name().contains(clause))
}

fn number(value: &ScalarValue) -> Option<f64> {
    match value.cast_to(&DataType::Float64) {
        Ok(ScalarValue::Float64(number)) => number.map(f64::abs),
        _ => None,
    }
}

/// The most that a `RANGE` bound differs from the current row's key; 0 if it has no offset.
fn offset(bound: &WindowFrameBound, key: &DataType) -> Option<f64> {
    let value = match bound {
        WindowFrameBound::Preceding(value) | WindowFrameBound::Following(value) if !value.is_null() => value,
        _ => return Some(0.0),
    };
    let (ScalarValue::IntervalMonthDayNano(Some(interval)), DataType::Timestamp(unit, _)) = (value, key)
    else {
        return number(value);
    };
    // The longest month, and the longest day under daylight saving time.
    let hours = (f64::from(interval.months).abs() * 31.0 + f64::from(interval.days).abs()) * 25.0;
    let per_second = match unit {
        TimeUnit::Second => 1.0,
        TimeUnit::Millisecond => 1e3,
        TimeUnit::Microsecond => 1e6,
        TimeUnit::Nanosecond => 1e9,
    };
    Some(((hours * 3600.0 + (interval.nanoseconds as f64).abs() / 1e9) * per_second).ceil())
}

/// The frames of one function.
#[derive(Clone, Debug, Default)]
pub(super) struct Frames {
    /// The latest sort keys that fit one `RANGE` frame, and the most there have been.
    keys: VecDeque<f64>,
    longest_range: Option<usize>,
}

impl Frames {
    /// Measures `RANGE` frames over numbers and timestamps. The input must be sorted by partition.
    pub fn measure(&mut self, function: &dyn WindowExpr, batch: &RecordBatch, runs: &[Run]) -> Result<()> {
        let frame = function.get_window_frame();
        let (WindowFrameUnits::Range, Some(order)) = (frame.units, function.order_by().first()) else {
            return Ok(());
        };
        let keys = order.expr.evaluate(batch)?.into_array(batch.num_rows())?;
        let offsets = [&frame.start_bound, &frame.end_bound].map(|bound| offset(bound, keys.data_type()));
        let [Some(before), Some(after)] = offsets else { return Ok(()) };
        if !keys.data_type().is_numeric() && !matches!(keys.data_type(), DataType::Timestamp(..)) {
            return Ok(());
        }
        let keys = cast(&keys, &DataType::Float64)?;
        for run in runs {
            if run.starts_partition {
                self.keys.clear();
            }
            for key in &keys.as_primitive::<Float64Type>().slice(run.rows.start, run.rows.len()) {
                let key = key.unwrap_or(f64::MAX);
                let span = before + after + key.abs() * f64::EPSILON;
                while self.keys.front().is_some_and(|first| (key - first).abs() > span) {
                    self.keys.pop_front();
                }
                self.keys.push_back(key);
                self.longest_range = self.longest_range.max(Some(self.keys.len()));
            }
        }
        Ok(())
    }

    /// The most rows that one result depends on, and the most that it waits for.
    pub fn reach(&self, function: &dyn WindowExpr) -> (usize, usize) {
        match builtin(function).map(|f| (f.fun().name(), f.args().get(1))) {
            Some(("lag" | "lead", _)) if skips_rows(function) => return (UNBOUNDED, UNBOUNDED),
            Some(("row_number" | "rank" | "dense_rank", _) | ("lag" | "lead", None)) => return (2, 2),
            Some(("lag" | "lead", Some(shift))) => {
                let shift = shift.downcast_ref::<Literal>().and_then(|shift| number(shift.value()));
                let rows = shift.map_or(UNBOUNDED, |shift| (shift + 1.0) as usize);
                return (rows, rows);
            }
            _ => {}
        }
        let frame = function.get_window_frame();
        let [before, after] = [&frame.start_bound, &frame.end_bound].map(|bound| match bound {
            _ if bound.is_unbounded() => UNBOUNDED,
            _ if frame.units != WindowFrameUnits::Rows => self.longest_range.unwrap_or(UNBOUNDED),
            WindowFrameBound::CurrentRow => 1,
            WindowFrameBound::Preceding(ScalarValue::UInt64(Some(n)))
            | WindowFrameBound::Following(ScalarValue::UInt64(Some(n))) => (*n as usize).saturating_add(1),
            _ => UNBOUNDED,
        });
        (if self.longest_range.is_some() { before.max(after) } else { before.saturating_add(after) }, after)
    }
}
