//! Fuzzer entry points. Each accepts arbitrary bytes and must not panic or allocate more than a small multiple of the
//! input size. Each returns `true` if the input was accepted.

use std::sync::Arc;

use arrow_array::{ArrayRef, Float64Array, Int32Array, Int64Array, RecordBatch};
use sextant_model::{Labels, SeriesBuf, TenantId};

use crate::{
    Checksums, Manifest, fill_omitted, filled_samples_max, manifest::Edit, metrics, rollup::RunGroup,
    store::settings,
};

/// The `index` of a metric block or a span block: its directory, every value, every posting. Or a log block's `index`, `outline` or `opening`.
pub fn sidecar(bytes: &[u8]) -> bool {
    metrics::walk_index(bytes).is_some()
        | crate::table::walk_span_index(bytes).is_some()
        | crate::logs::walk_index(bytes).is_some()
}

/// The `checksums` object, also with its trailing checksum corrected so that parsing gets past it.
pub fn checksums(bytes: &[u8]) -> bool {
    let Some((body, _)) = bytes.split_last_chunk::<4>() else { return false };
    let mut whole = body.to_vec();
    whole.extend(crc32c::crc32c(body).to_le_bytes());
    Checksums::decode("fuzz", bytes).is_ok() | Checksums::decode("fuzz", &whole).is_ok()
}

/// Log lines separated by carriage returns, encoded as for a block and then reconstructed.
pub fn log_lines(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).map(|text| crate::logs::check_lines(text.split('\r'))).is_ok()
}

/// A manifest, as stored and as the inner object alone.
pub fn manifest(bytes: &[u8]) -> bool {
    Manifest::decode("fuzz", bytes).is_ok() | Manifest::decode("fuzz", &framed("manifest", bytes)).is_ok()
}

/// An edit of a manifest, as stored and as the inner object alone. Applying it and its inverse must restore the manifest.
pub fn manifest_edit(bytes: &[u8]) -> bool {
    let decoded = Edit::decode("fuzz", bytes).or_else(|_| Edit::decode("fuzz", &framed("edit", bytes)));
    let Ok(edit) = decoded else { return false };
    let empty = Manifest::empty(&TenantId::anonymous(), "metrics");
    let (mut manifest, inverse) = (empty.clone(), edit.inverse(&empty));
    edit.apply(&mut manifest);
    assert!(manifest.blocks.is_sorted_by(|a, b| a.id < b.id));
    inverse.apply(&mut manifest);
    assert_eq!(manifest, empty);
    true
}

fn framed(key: &str, body: &[u8]) -> Vec<u8> {
    [format!("{{\"crc32c\":\"{:08x}\",\"{key}\":", crc32c::crc32c(body)).as_bytes(), body, b"}\n"].concat()
}

/// A page body of the sample table. The first two bytes give the row count.
pub fn sample_page(bytes: &[u8]) -> bool {
    let Some((rows, body)) = bytes.split_first_chunk::<2>() else { return false };
    metrics::read_page(body, usize::from(u16::from_le_bytes(*rows)))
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

/// An Azure connection string or an AWS credentials file.
pub fn store_settings(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    settings::connection_string(&text).len() + settings::ini_section(&text, "default").len() > 0
}
