//! A row group of the grid table in memory: timestamps by target.

use std::sync::Arc;

use arrow_array::{Array, Int32Array, Int64Array, ListArray, RecordBatch};
use parquet::{arrow::arrow_reader::RowSelection, file::metadata::ParquetMetaData};
use sextant_storage::{
    BlockMeta, CacheKey, Keep, Objects, ReadStats, Result, names,
    pieces::{Origin, Reading},
    row_group_range,
};

use super::{
    opened::{Opened, decode_group, decoded_bytes, int_bounds, select_rows},
    tables::LAST_TIME,
};
use crate::BlockSelect;

/// Decoded time ranges are multiples of this, so that queries of nearby times share them in the cache.
const PERIOD_MS: i64 = 6 * 3_600_000;
/// A range is decoded alone if the block is at least this many times as long.
const PERIOD_SHARE: i64 = 4;

/// The time range whose windows are decoded. `None` is all.
pub type Period = Option<(i64, i64)>;

/// The decoded windows of a row group of the grid table.
pub struct GridGroup {
    first_target: u32,
    /// For each target, its first position that was decoded and its start in `times`.
    starts: Vec<(usize, usize)>,
    times: Vec<i64>,
    /// Whether it has only the windows of a [`Period`].
    pub is_part: bool,
}

fn get<T: Clone + 'static>(batch: &RecordBatch, name: &str) -> Option<T> {
    batch.column_by_name(name)?.as_any().downcast_ref::<T>().cloned()
}

/// The period that a selection decodes of a block.
pub fn period_of(meta: &BlockMeta, opened: &Opened, select: &BlockSelect) -> Period {
    let floor = |time: i64| time.saturating_sub(time.rem_euclid(PERIOD_MS));
    let (start, end) =
        (floor(select.start.max(meta.min_t)), floor(select.end.min(meta.max_t)).saturating_add(PERIOD_MS));
    let is_short = end.saturating_sub(start) < meta.max_t.saturating_sub(meta.min_t) / PERIOD_SHARE;
    let mut columns = opened.grid.file_metadata().schema_descr().columns().iter();
    (is_short && columns.any(|column| column.name() == LAST_TIME)).then_some((start, end))
}

/// The windows that may have a time in a range, given the columns `p0` and [`LAST_TIME`]. Those of a target are consecutive.
fn windows_in(
    grid: &ParquetMetaData,
    group: usize,
    bounds: &RecordBatch,
    (start, end): (i64, i64),
) -> Option<RowSelection> {
    let (p0, last): (Int32Array, Int64Array) = (get(bounds, "p0")?, get(bounds, LAST_TIME)?);
    let overlaps = |&row: &usize| {
        last.value(row) >= start && (row == 0 || p0.value(row) == 0 || last.value(row - 1) < end)
    };
    Some(select_rows(grid, group, (0..bounds.num_rows()).filter(overlaps)))
}

impl GridGroup {
    /// Returns the first target of each row group of a grid table, or `None` if statistics are missing.
    pub fn first_targets(grid: &ParquetMetaData) -> Option<Vec<u32>> {
        let first = |g| int_bounds(grid, g, 0).and_then(|(min, _)| u32::try_from(min).ok());
        (0..grid.num_row_groups()).map(first).collect()
    }

    /// Returns the index of the group that holds `target`. `groups` are sorted row groups or loaded groups.
    pub fn find<T>(groups: &[T], first_target: impl Fn(&T) -> u32, target: u32) -> Option<usize> {
        groups.partition_point(|g| first_target(g) <= target).checked_sub(1)
    }

    /// Fetches those of some sorted row groups that neither `reading` nor the cache has.
    pub async fn fetch(
        objects: &Objects,
        opened: &Opened,
        (groups, period): (&[usize], Period),
        reading: &mut Reading<'_, Self>,
        stats: &ReadStats,
    ) -> Result<()> {
        let ranges: Vec<_> = groups.iter().map(|&group| row_group_range(&opened.grid, group)).collect();
        let origin = Origin { objects, name: names::GRID, sums: &opened.sums, keep: Keep::OnDisk, stats };
        let cached = |offset| objects.cache().parsed(&CacheKey::Grid(objects.meta().id, offset, period));
        reading.fetch(origin, ranges, cached).await
    }

    /// Returns a row group that was [fetched](Self::fetch).
    pub fn get(
        objects: &Objects,
        opened: &Opened,
        (group, period): (usize, Period),
        reading: &Reading<'_, Self>,
    ) -> Result<Arc<Self>> {
        let bad = |e: String| objects.nonsense(names::GRID, e);
        let offset = row_group_range(&opened.grid, group).start;
        reading.get(offset, |object| {
            let _decoding = objects.reserve(decoded_bytes(opened.grid.row_group(group)))?;
            let unexpected = || bad("unexpected columns".into());
            let mut rows = None;
            if let Some(range) = period {
                let bounds =
                    decode_group(object.clone(), &opened.grid, None, group, Some(&["p0", LAST_TIME]), None);
                rows = Some(
                    windows_in(&opened.grid, group, &bounds.map_err(bad)?, range).ok_or_else(unexpected)?,
                );
            }
            let batch = decode_group(object, &opened.grid, None, group, None, rows).map_err(bad)?;
            let targets_max = opened.grid.row_group(group).num_rows() as usize;
            let parsed = Arc::new(Self::of(&batch, period.is_some(), targets_max).ok_or_else(unexpected)?);
            let bytes = size_of_val(&parsed.starts[..]) + size_of_val(&parsed.times[..]);
            objects.cache().put_parsed(
                CacheKey::Grid(objects.meta().id, offset, period),
                parsed.clone(),
                bytes,
            );
            Ok((parsed, bytes))
        })
    }

    fn of(batch: &RecordBatch, is_part: bool, targets_max: usize) -> Option<Self> {
        let (target, t0): (Int32Array, Int64Array) = (get(batch, "target")?, get(batch, "t0")?);
        let (p0, dt): (Int32Array, Int64Array) = (get(batch, "p0")?, get(batch, "dt")?);
        let jitter: ListArray = get(batch, "jitter")?;
        let values = jitter.values().as_any().downcast_ref::<Int32Array>()?;
        let first_target = u32::try_from(target.values().first().copied().unwrap_or(0)).ok()?;
        let mut grid =
            Self { first_target, starts: Vec::new(), times: Vec::with_capacity(values.len()), is_part };
        for row in 0..batch.num_rows() {
            let index = usize::try_from(target.value(row)).ok()?.checked_sub(first_target as usize)?;
            let position = usize::try_from(p0.value(row)).ok()?;
            if (grid.starts.len()..targets_max).contains(&index) {
                grid.starts.resize(index + 1, (if is_part { position } else { 0 }, grid.times.len()));
            }
            let (first, offset) = *grid.starts.last().filter(|_| grid.starts.len() == index + 1)?;
            if first + grid.times.len() - offset != position {
                return None;
            }
            let (t0, dt) = (t0.value(row), dt.value(row));
            let range = jitter.value_offsets();
            let list = values.values().get(range[row] as usize..range[row + 1] as usize)?;
            grid.times.extend(
                (0i64..)
                    .zip(list)
                    .map(|(i, &j)| t0.wrapping_add(i.wrapping_mul(dt)).wrapping_add(i64::from(j))),
            );
        }
        Some(grid)
    }

    /// The decoded timestamps of a target, if any, and the position of the first.
    pub fn times(&self, target: u32) -> (usize, &[i64]) {
        let starts =
            target.checked_sub(self.first_target).and_then(|index| self.starts.get(index as usize..));
        match starts.unwrap_or_default() {
            [] => (0, &[]),
            [(first, start)] => (*first, &self.times[*start..]),
            [(first, start), (_, end), ..] => (*first, &self.times[*start..*end]),
        }
    }
}
