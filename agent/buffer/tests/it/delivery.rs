//! What each answer of the backend leads to.

use std::sync::Arc;

use sextant_agent_source::{Outbox, Route};

use crate::rig::{Double, LASTING, LOGS, Rig};

#[test]
fn outages_and_wrong_set_ups_are_retried_and_bad_data_is_dropped() {
    let kept = [0, 200, 302, 401, 403, 404, 408, 429, 500, 503].map(|status| (status, "no"));
    let dropped = [(400, "malformed"), (413, "too large"), (429, LASTING)];
    let (dir, backend) = (tempfile::tempdir().unwrap(), Arc::new(Double::default()));
    backend.answers.lock().extend(kept.into_iter().flat_map(|answer| [answer, (204, "")]).chain(dropped));
    let rig = Rig::open(dir.path(), 1 << 20);
    rig.push(Route::OtlpLogs, "n", 0..14);
    rig.deliver(backend.clone());
    rig.wait_until_empty();
    assert_eq!(backend.numbers(LOGS), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 13]);
    assert_eq!((rig.buffer.lost(Route::OtlpLogs), rig.metric("dropped_items_total", "rejected")), (3, 30));
    assert_eq!((rig.metric("retries_total", ""), rig.metric("sent_items_total", "")), (10, 110));
}

#[test]
fn a_rejected_merged_request_is_sent_again_in_its_parts() {
    let (dir, backend) = (tempfile::tempdir().unwrap(), Arc::new(Double::default()));
    backend.answers.lock().extend([(400, "one is bad"), (204, ""), (400, "this one")]);
    let rig = Rig::open(dir.path(), 64 << 20);
    rig.push(Route::OtlpTraces, "n", 0..20);
    rig.deliver(backend.clone());
    rig.wait_until_empty();
    assert_eq!(backend.numbers("/v1/traces"), (0..20).filter(|n| *n != 1).collect::<Vec<_>>());
    assert_eq!(rig.buffer.lost(Route::OtlpTraces), 1);
}
