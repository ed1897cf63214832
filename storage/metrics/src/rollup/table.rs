//! The table of a rollup's runs. Runs that repeat in consecutive buckets share a row, so a regular series needs few.

use std::{ops::Range, sync::Arc};

use arrow_array::{
    ArrayRef, Float64Array, Int32Array, Int64Array, RecordBatch,
    cast::AsArray,
    types::{Float64Type, Int32Type, Int64Type},
};
use arrow_schema::{DataType, Field, Schema};
use bytes::Bytes;
use parquet::basic::Encoding;
use sextant_storage::{Resolution, Result};

use super::SampleRun;
use crate::tables::{TableWriter, encoded, properties, with_statistics};

/// A row group ends with the series that fills it. Reading one series decodes a whole row group.
const GROUP_ROWS: usize = 16 << 10;
/// Maximum runs per row. Bounds what a row expands to.
const REPEAT_MAX: u32 = 1 << 14;

/// `repeat` equal runs, `period` milliseconds apart.
#[derive(Clone, Copy)]
struct Row {
    run: SampleRun,
    sid: u32,
    repeat: u32,
    period: u32,
}

impl Row {
    #[inline]
    fn nth(&self, n: u32) -> SampleRun {
        SampleRun { first: self.run.first.saturating_add(i64::from(n) * i64::from(self.period)), ..self.run }
    }

    /// The numbers of the runs that overlap `start..=end`.
    fn overlapping(&self, start: i64, end: i64) -> Range<u32> {
        let periods =
            |ms: i64| ms.div_euclid(self.period.into()).saturating_add(1).clamp(0, self.repeat.into()) as u32;
        periods(start.saturating_sub(self.run.last()).saturating_sub(1))
            ..periods(end.saturating_sub(self.run.first))
    }
}

/// Writes the table, series by series.
pub(super) struct RunWriter {
    table: TableWriter,
    rows: Vec<Row>,
    period: u32,
}

impl RunWriter {
    pub fn new(resolution: Resolution, zstd_level: i32) -> Result<Self> {
        use DataType::{Float64, Int32, Int64};
        let integers = [
            ("sid", Int32),
            ("first_ts", Int64),
            ("span", Int32),
            ("count", Int32),
            ("repeat", Int32),
            ("period", Int32),
        ];
        let mut settings =
            encoded(with_statistics(properties(zstd_level)?, "sid"), &["sum"], Encoding::BYTE_STREAM_SPLIT);
        let mut fields = Vec::new();
        for (name, data_type) in integers {
            settings = encoded(settings, &[name], Encoding::DELTA_BINARY_PACKED);
            fields.push(Field::new(name, data_type, false));
        }
        fields.push(Field::new("sum", Float64, true));
        let table = TableWriter::new(Arc::new(Schema::new(fields)), settings.build())?;
        Ok(Self { table, rows: Vec::new(), period: resolution.ms() as u32 })
    }

    pub fn push(&mut self, sid: u32, runs: impl Iterator<Item = SampleRun>) -> Result<()> {
        let key = |run: SampleRun| (run.first, run.span, run.count, run.sum.to_bits());
        for run in runs {
            match self.rows.last_mut() {
                Some(row)
                    if row.sid == sid && row.repeat < REPEAT_MAX && key(row.nth(row.repeat)) == key(run) =>
                {
                    row.repeat += 1;
                }
                _ => self.rows.push(Row { run, sid, repeat: 1, period: self.period }),
            }
        }
        if self.rows.len() >= GROUP_ROWS { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        let rows = std::mem::take(&mut self.rows);
        let integers = |of: fn(&Row) -> u32| -> ArrayRef {
            Arc::new(Int32Array::from_iter_values(rows.iter().map(|row| of(row) as i32)))
        };
        let sums: Float64Array =
            rows.iter().map(|row| Some(row.run.sum).filter(|sum| !sum.is_nan())).collect();
        self.table.append_batch(&[
            integers(|row| row.sid),
            Arc::new(Int64Array::from_iter_values(rows.iter().map(|row| row.run.first))),
            integers(|row| row.run.span),
            integers(|row| row.run.count),
            integers(|row| row.repeat),
            integers(|row| row.period),
            Arc::new(sums),
        ])
    }

    pub fn memory(&self) -> usize {
        2 * (self.table.bytes() + size_of_val(&self.rows[..]))
    }

    pub fn finish(mut self) -> Result<Bytes> {
        if !self.rows.is_empty() {
            self.flush()?;
        }
        self.table.finish()
    }
}

/// A decoded row group.
pub(crate) struct RunGroup(Vec<Row>);

impl RunGroup {
    /// Returns `None` if a column is missing or a row is impossible.
    pub fn of(batch: &RecordBatch) -> Option<Self> {
        let integers = |name| Some(batch.column_by_name(name)?.as_primitive_opt::<Int32Type>()?.values());
        let (sid, span, count) = (integers("sid")?, integers("span")?, integers("count")?);
        let (repeat, period) = (integers("repeat")?, integers("period")?);
        let first = batch.column_by_name("first_ts")?.as_primitive_opt::<Int64Type>()?.values();
        let sums = batch.column_by_name("sum")?.as_primitive_opt::<Float64Type>()?;
        let row = |(i, sum): (usize, Option<f64>)| {
            let [sid, span, count, repeat, period] = [sid, span, count, repeat, period].map(|c| c[i] as u32);
            let is_possible = i64::from(period) <= Resolution::OneHour.ms()
                && span < period
                && (3..=span + 1).contains(&count)
                && (1..=REPEAT_MAX).contains(&repeat);
            let run = SampleRun { first: first[i], span, count, sum: sum.unwrap_or(f64::NAN) };
            is_possible.then_some(Row { run, sid, repeat, period })
        };
        sums.iter().enumerate().map(row).collect::<Option<_>>().map(Self)
    }

    pub fn memory(&self) -> usize {
        size_of_val(&self.0[..])
    }

    /// The runs of a series that overlap `start..=end`.
    pub fn runs(&self, sid: u32, (start, end): (i64, i64)) -> Vec<SampleRun> {
        let rows = &self.0[self.0.partition_point(|row| row.sid < sid)..];
        let mut runs = Vec::new();
        for row in rows.iter().take_while(|row| row.sid == sid && row.run.first <= end) {
            runs.extend(row.overlapping(start, end).map(|n| row.nth(n)));
        }
        runs
    }
}
