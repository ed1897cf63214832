//! Fuzzer entry points. Each accepts arbitrary bytes and must not panic or allocate more than a small multiple of the
//! input size. Each returns `true` if the input was accepted.

use std::sync::Arc;

use arrow_array::{ArrayRef, Float64Array, Int32Array, Int64Array, RecordBatch};
use sextant_model::{Labels, SeriesBuf};

use crate::{fill_omitted, filled_samples_max, index, pages::read_page, rollup::RunGroup};

/// A block's `index`: its directory, every value, every posting.
pub fn sidecar(bytes: &[u8]) -> bool {
    index::walk(bytes).is_some()
}

/// A page body of the sample table. The first two bytes give the row count.
pub fn sample_page(bytes: &[u8]) -> bool {
    let Some((rows, body)) = bytes.split_first_chunk::<2>() else { return false };
    read_page(body, usize::from(u16::from_le_bytes(*rows)))
}

/// The rows of a rollup's `runs.parquet`, as nine little-endian 32-bit words each: `sid`, `span`, `count`, `repeat`, `period`, and
/// two each for `first_ts` and `sum`. The first runs of series 0 are then filled with estimates.
pub fn rollup_runs(bytes: &[u8]) -> bool {
    // A row expands to thousands of runs.
    let rows: Vec<&[[u8; 4]]> =
        bytes.as_chunks::<4>().0.as_chunks::<9>().0.iter().take(8).map(|row| &row[..]).collect();
    let wide = |at: usize| {
        let word = |row: &[[u8; 4]], at: usize| u64::from(u32::from_le_bytes(row[at]));
        rows.iter().map(move |row| word(row, at) | (word(row, at + 1) << 32))
    };
    let mut columns: Vec<(&str, ArrayRef)> = Vec::new();
    for (at, name) in ["sid", "span", "count", "repeat", "period"].into_iter().enumerate() {
        columns.push((name, Arc::new(Int32Array::from_iter_values(wide(at).map(|bits| bits as i32)))));
    }
    columns.push(("first_ts", Arc::new(Int64Array::from_iter_values(wide(5).map(|bits| bits as i64)))));
    columns.push(("sum", Arc::new(Float64Array::from_iter_values(wide(7).map(f64::from_bits)))));
    let Some(group) = RecordBatch::try_from_iter(columns).ok().as_ref().and_then(RunGroup::of) else {
        return false;
    };
    let mut runs = group.runs(0, (i64::MIN, i64::MAX));
    runs.retain(|run| run.count <= 1000);
    runs.truncate(64);
    runs.sort_by_key(|run| run.first());
    let mut t: Vec<i64> = runs.iter().flat_map(|run| [run.first(), run.last()]).collect();
    t.sort_unstable();
    t.dedup();
    let most = t.len() + filled_samples_max(&runs);
    let mut series = SeriesBuf { v: t.iter().map(|t| *t as f64).collect(), t, ..SeriesBuf::default() };
    fill_omitted(&Labels::default(), &mut series, &runs);
    assert!(series.t.len() <= most && series.t.is_sorted_by(|a, b| a < b));
    !runs.is_empty()
}
