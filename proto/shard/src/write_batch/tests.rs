//! Round trips and malformed batches.

use super::*;

fn sample_batch() -> Bytes {
    let mut b = WriteBatchBuilder::default();
    let n0 = b.new_series(b"\x01a\x01b", 0);
    let n1 = b.new_series(b"\x01a\x01c", SERIES_DELTA);
    b.sample(7, 1000, 1.5, 0);
    b.sample(8, 1000, -0.0, 500);
    b.sample(9, 1000, 2.0, 500);
    b.sample(n0, 1001, 3.0, 0);
    b.sample(n1, 1001, 4.0, 0);
    b.sample(3, -5, f64::NAN, 0);
    b.histogram(n0, 10, 0, b"hist");
    for value in [DeltaValue::Float(5), DeltaValue::Histogram(b"delta")] {
        b.delta(&DeltaView { series: n1, t: 12, start: 2, id: 77, value });
    }
    b.exemplar(9, 11, 0.25, b"\x01t\x01x");
    b.metadata("a", &MetricMetadata { metric_type: MetricType::Counter, help: "h".into(), unit: "s".into() });
    b.finish(&BatchHeader {
        tenant: "t",
        write_id: 42,
        epoch: 3,
        max_series: 10,
        ooo_window_ms: -1,
        now_ms: 99,
    })
}

#[test]
fn a_batch_comes_back() {
    let bytes = sample_batch();
    let v = WriteBatchView::parse(&bytes).unwrap();
    assert_eq!(
        v.header,
        BatchHeader { tenant: "t", write_id: 42, epoch: 3, max_series: 10, ooo_window_ms: -1, now_ms: 99 }
    );
    assert_eq!(v.runs.len(), 3);
    assert_eq!(v.runs[0], Run { first: 7, count: 3, t: 1000 });
    assert_eq!(v.runs[1], Run { first: NEW_SERIES_BASE, count: 2, t: 1001 });
    assert_eq!(v.values().nth(1).unwrap().to_bits(), (-0.0f64).to_bits());
    assert_eq!(v.starts, vec![(1, 2, 500)]);
    assert_eq!(v.histograms[0].encoded, b"hist");
    assert_eq!((v.deltas[0].id, v.deltas[1].value), (77, DeltaValue::Histogram(b"delta")));
    assert_eq!(v.exemplars[0].v, 0.25);
    assert_eq!(v.metadata[0].1.metric_type, MetricType::Counter);
}

/// A batch of tenant `t` whose sections have these bytes. Omitted sections are empty.
fn sections(given: &[&[u8]]) -> Vec<u8> {
    let mut out = vec![VERSION, 1, b't'];
    out.extend([0; 16 + 8 + 3]);
    (0..7).for_each(|i| out.extend(*given.get(i).unwrap_or(&&[0][..])));
    out
}

#[test]
fn bad_batches_say_what_is_wrong() {
    assert!(WriteBatchView::parse(&sections(&[])).is_ok());
    let mut trailing = sections(&[]);
    trailing.push(0);
    let with = |at: usize, byte: u8| {
        let mut out = sections(&[]);
        out[at] = byte;
        out
    };
    let long = [0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 2];
    let (one, new): (&[u8], &[u8]) = (&[1, 0, 1, b'x'], &[0]);
    let run = |first: u8, count: u8| vec![1, first << 1, count, 0];
    let value: &[u8] = &[1, 0, 0, 0, 0, 0, 0, 0, 0];
    let new_ref = [0x80, 0x80, 0x80, 0x80, 0x10];
    let table: Vec<(Vec<u8>, &str)> = vec![
        (vec![], "truncated"),
        (vec![0], "unknown batch version"),
        (vec![2, 0], "unknown batch version"),
        (with(2, 0xff), "text is not UTF-8"),
        (with(1, 200), "truncated"),
        (trailing, "trailing bytes"),
        (sections(&[&long]), "varint too long"),
        (sections(&[&[100, 0]]), "count larger than the input"),
        (sections(&[&[1, 0, 99]]), "truncated"),
        (sections(&[new, &[100]]), "count larger than the input"),
        (sections(&[new, &[1, 1, 1, 0]]), "ref out of range"),
        (sections(&[new, &run(5, 0)]), "run refers to series that are not in the batch"),
        (
            sections(&[new, &[1, 0, 0x81, 0x80, 0x80, 0x80, 0x08, 0]]),
            "run refers to series that are not in the batch",
        ),
        (sections(&[new, &[1, 2, 0xff, 0xff, 0xff, 0xff, 0x0f, 0]]), "run too long"),
        (sections(&[new, &[1, 0, 0x80, 0x80, 0x80, 0x80, 0x10, 0]]), "run too long"),
        (
            sections(&[one, &[1, 0x80, 0x80, 0x80, 0x80, 0x10, 2, 0]]),
            "run refers to series that are not in the batch",
        ),
        (sections(&[new, &run(5, 2), value]), "value count does not match the runs"),
        (sections(&[new, &run(5, 1), &[0]]), "value count does not match the runs"),
        (sections(&[new, &run(5, 1), &[1, 0]]), "count larger than the input"),
        (sections(&[new, &run(5, 1), value, &[1, 0, 2, 0]]), "start timestamps refer to missing values"),
        (sections(&[new, &run(5, 1), value, &[2, 0, 1, 0, 0, 1, 0]]), "start timestamps out of order"),
        (sections(&[new, new, new, new, &[&[1][..], &new_ref, &[0, 0, 0]].concat()]), "ref out of range"),
        (sections(&[new, new, new, new, &[1, 0, 0, 0, 9]]), "truncated"),
        (sections(&[new, new, new, new, new, &[&[1][..], &new_ref, &[0; 10]].concat()]), "ref out of range"),
        (sections(&[new, new, new, new, new, &[1, 0, 0]]), "count larger than the input"),
        (sections(&[new, new, new, new, new, new, &[1, 1, 0xff, 0, 0, 0]]), "text is not UTF-8"),
    ];
    for (i, (bytes, reason)) in table.iter().enumerate() {
        let e = WriteBatchView::parse(bytes).unwrap_err();
        assert_eq!(e.to_string(), *reason, "row {i}: {bytes:?}");
    }
}

#[test]
fn every_cut_and_every_flipped_byte_is_an_error_or_a_batch_never_a_panic() {
    let bytes = sample_batch();
    for n in 0..bytes.len() {
        assert!(WriteBatchView::parse(&bytes[..n]).is_err(), "cut at {n}");
    }
    for i in 0..bytes.len() {
        for bit in 0..8 {
            let mut b = bytes.to_vec();
            b[i] ^= 1 << bit;
            crate::fuzz::fuzz_write_batch(&b);
        }
    }
}
