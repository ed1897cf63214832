//! Fuzzing entry points. Each accepts arbitrary bytes, and must neither panic nor allocate out of proportion to them.

use sextant_tables::{TABLE_BATCH_TAG, TableBatch, row_hashes};

use crate::{CompressedBatch, LogBatch, LogBatchBuilder, WriteBatchBuilder, WriteBatchView};

/// Parses a write batch, and checks that it round-trips.
pub fn fuzz_write_batch(bytes: &[u8]) {
    let Ok(view) = WriteBatchView::parse(bytes) else { return };
    // The declared value count must be bounded by the input size.
    assert!(view.value_count() * 8 <= bytes.len());
    let again = rebuilt(&view);
    let again = WriteBatchView::parse(&again);
    assert!(again.is_ok_and(|again| is_same(&view, &again)), "batch did not round-trip");
}

/// Parses a batch of log lines, and checks that it round-trips.
pub fn fuzz_log_batch(bytes: &[u8]) {
    let Ok(batch) = LogBatch::parse(bytes::Bytes::copy_from_slice(bytes)) else { return };
    assert!(batch.rows() as usize * 12 <= bytes.len());
    let mut builder = LogBatchBuilder::default();
    for set in 1..=batch.set_count() {
        builder.set(batch.set(set));
    }
    let lines = batch.lines();
    for stream in 0..batch.stream_count() {
        builder.stream(&batch.labels(stream));
        for row in batch.rows_of(stream) {
            builder.row(batch.timestamp(row), lines.get(row), batch.set_of(row).checked_sub(1));
        }
    }
    let again = LogBatch::parse(builder.finish(&batch.header()));
    let content = |b: &LogBatch| {
        let row = |i| {
            let metadata: Vec<_> = b.metadata(i).map(|(n, v)| (n.to_owned(), v.to_owned())).collect();
            (b.timestamp(i), b.lines().get(i).to_owned(), metadata)
        };
        let streams: Vec<_> = (0..b.stream_count()).map(|s| (b.labels(s), b.rows_of(s))).collect();
        (streams, (0..b.rows()).map(row).collect::<Vec<_>>())
    };
    assert!(again.is_ok_and(|again| content(&again) == content(&batch)), "batch did not round-trip");
}

/// Decompresses a batch and decodes the packed rows of a table. Also checks that compression round-trips.
pub fn fuzz_compressed_batch(bytes: &[u8]) {
    let decompress = |bytes: &[u8]| CompressedBatch::parse(bytes)?.decompress().ok();
    let plain = decompress(bytes).unwrap_or_else(|| bytes::Bytes::copy_from_slice(bytes));
    if let Some(compressed) = CompressedBatch::encode(&plain) {
        assert_eq!(decompress(&compressed).as_ref(), Some(&plain));
    }
    // Arrow's own reader panics on some streams, which the decoder catches but a fuzzer does not.
    if let Some(batch) = TableBatch::parse(&plain).filter(|_| plain[0] != TABLE_BATCH_TAG)
        && let Ok(rows) = batch.rows(0)
    {
        assert!(row_hashes(&rows, &batch.header.table.identity).is_ok_and(|all| all.len() <= plain.len()));
    }
}

fn rebuilt(view: &WriteBatchView<'_>) -> bytes::Bytes {
    let mut builder = WriteBatchBuilder::default();
    for new in &view.new_series {
        builder.new_series(new.labels, new.flags);
    }
    let mut start_of = vec![0; view.value_count()];
    for &(first, count, start) in &view.starts {
        start_of[first as usize..(first + count) as usize].fill(start);
    }
    let series = view.runs.iter().flat_map(|r| (r.first..r.first + r.count).map(|s| (s, r.t)));
    for ((series, t), (v, start)) in series.zip(view.values().zip(start_of)) {
        builder.sample(series, t, v, start);
    }
    for h in &view.histograms {
        builder.histogram(h.series, h.t, h.start, h.encoded);
    }
    for e in &view.exemplars {
        builder.exemplar(e.series, e.t, e.v, e.labels);
    }
    for (family, metadata) in &view.metadata {
        builder.metadata(family, metadata);
    }
    view.deltas.iter().for_each(|delta| builder.delta(delta));
    builder.finish(&view.header)
}

/// Compares two batches, ignoring how their runs and start runs are split.
fn is_same(a: &WriteBatchView<'_>, b: &WriteBatchView<'_>) -> bool {
    let bits = |view: &WriteBatchView<'_>| view.values().map(f64::to_bits).collect::<Vec<_>>();
    let exemplars = |view: &WriteBatchView<'_>| {
        view.exemplars.iter().map(|e| (e.series, e.t, e.v.to_bits(), e.labels.to_vec())).collect::<Vec<_>>()
    };
    a.header == b.header
        && a.new_series == b.new_series
        && bits(a) == bits(b)
        && a.histograms == b.histograms
        && a.deltas == b.deltas
        && exemplars(a) == exemplars(b)
        && a.metadata == b.metadata
}
