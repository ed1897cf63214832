//! From format 4 on, the limits on series and streams are shared between clusters and namespaces.

use sextant_ingester::head::{Applied, Command, Head, start_run};
use sextant_model::{Labels, NO_START};
use sextant_proto::FormatVersion;
use sextant_shard::{BatchGuard, BatchHeader, LogBatchBuilder, LogBatchHeader, WriteBatchBuilder};

const LIMIT: u64 = 100;

/// Writes `count` new series and as many streams, at two log indexes. Returns how many of each are stored.
fn write(head: &Head, index: u64, [cluster, namespace, metric]: [&str; 3], count: usize) -> [usize; 2] {
    let (mut samples, mut lines) = (WriteBatchBuilder::default(), LogBatchBuilder::default());
    for id in (0..count).map(|n| format!("{index}-{n}")) {
        let pairs = [("__name__", metric), ("cluster", cluster), ("id", &id), ("namespace", namespace)];
        let labels = Labels::from_pairs(pairs).unwrap();
        let series = samples.new_series(labels.as_bytes(), 0);
        samples.sample(series, 1, 1.0, NO_START);
        lines.stream(labels.as_bytes());
        lines.row(1, "line", None);
    }
    let (tenant, write_id, now_ms) = ("a", u128::from(index), 1);
    let samples = samples.finish(&BatchHeader {
        tenant,
        write_id,
        epoch: 0,
        max_series: LIMIT,
        ooo_window_ms: -1,
        now_ms,
    });
    // A ruler writes through a fence.
    let samples =
        BatchGuard { epoch: (metric == "recorded").then(|| head.epoch()), layout: None }.wrap(&samples);
    let lines = lines.finish(&LogBatchHeader { tenant, write_id: write_id + 1, now_ms, max_streams: LIMIT });
    [(index, samples), (index + 1, lines)].map(|(index, batch)| {
        match head.apply(index, &Command::write(&batch)) {
            Applied::Written(Ok(outcome)) => count - outcome.refused.len(),
            other => panic!("{other:?}"),
        }
    })
}

#[test]
fn a_full_limit_shuts_out_only_who_filled_it_once_the_wal_has_format_4() {
    let head = Head::new();
    head.apply(1, &Command::Begin(0).encode());
    head.apply(2, &start_run(FormatVersion::V3, 1));
    assert_eq!(write(&head, 3, ["eu", "noisy", "m"], 500), [100, 100]);
    assert_eq!(write(&head, 5, ["us", "", "up"], 5), [0, 0]);
    head.apply(7, &start_run(FormatVersion::V4, 2));
    for (index, (series, stored)) in (8..).step_by(2).zip([
        (["eu", "noisy", "m"], [0, 0]),
        (["eu", "noisy", "up"], [5, 0]),
        (["eu", "noisy", "job:requests"], [0, 0]),
        (["us", "", "up"], [5, 5]),
        (["eu", "quiet", "m"], [5, 5]),
    ]) {
        assert_eq!(write(&head, index, series, 5), stored, "{series:?}");
    }
    assert!(write(&head, 18, ["asia", "noisy", "m"], 500).iter().all(|stored| (30..50).contains(stored)));
    assert_eq!(write(&head, 20, ["asia", "noisy", "up"], 2)[0], 2);
    assert_eq!(
        write(&head, 22, ["eu", "noisy", "kube_pod_info"], 500)[0],
        12,
        "the reserve for pods' alerts"
    );
    assert_eq!(write(&head, 24, ["eu", "noisy", "recorded"], 500), [12, 0]);
}
