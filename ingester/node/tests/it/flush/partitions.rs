//! Changes the leader at every step of flushing one tenant's log lines. They are stored once, and no tenant's samples
//! are flushed.

use std::time::Duration;

use sextant_model::{ErrorClass, Labels};
use sextant_shard::{LogBatchBuilder, LogBatchHeader, LogSelect, ShardClient, ShardError};
use sextant_testkit::until_async;
use tokio::net::TcpListener;

use super::{Bench, SHARD, STEPS, TENANTS, tenant};
use crate::support::Node;

pub(super) const FLUSH_LOG_BYTES: usize = 32 << 10;
/// It writes samples too.
const HEAVY: &str = TENANTS[0];
/// Lines of 1 KiB in a batch: more than a flush.
const LINES: u64 = 40;

/// Writes one more batch of lines, retrying as a sender does.
async fn write_lines(bench: &Bench, written: &mut u64) {
    let now_ms = sextant_model::clock::now_ms();
    let mut builder = LogBatchBuilder::default();
    builder.stream(Labels::from_pairs([("app", "heavy")]).unwrap().as_bytes());
    for n in *written..*written + LINES {
        builder.row(now_ms * 1_000_000 + n as i64, &format!("{n:x>1024}"), None);
    }
    *written += LINES;
    let batch = builder.finish(&LogBatchHeader {
        tenant: HEAVY,
        write_id: (*written).into(),
        now_ms,
        max_streams: 0,
    });
    for attempt in 0.. {
        match bench.reader.outside.shards.append(SHARD, batch.clone()).await {
            Ok(_) => break,
            Err(e) => assert!(attempt < 10 && e.class() == ErrorClass::Unavailable, "{e}"),
        }
    }
}

/// Waits until all lines are in blocks. At every moment, blocks and head together hold as many as were written.
async fn wait_for_blocks(bench: &Bench, written: u64, step: &str) {
    for _ in 0..1200 {
        let manifest = bench.reader.manifests.logs().refresh(&tenant(HEAVY)).await.unwrap();
        let stored: u64 = manifest.blocks.iter().map(|b| b.samples).sum();
        let select = LogSelect {
            after: manifest.covered(SHARD),
            ..LogSelect::new(tenant(HEAVY), vec![], (0, i64::MAX))
        };
        let recent: u64 = match bench.reader.outside.shards.log_streams(SHARD, select).await {
            Err(ShardError::StaleManifest(_)) => continue,
            streams => streams.unwrap().iter().map(|s| s.rows).sum(),
        };
        assert_eq!(stored + recent, written, "{step}");
        if recent == 0 {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{step}: the lines were not flushed");
}

enum Loss {
    HandOver,
    CutOff,
    Kill,
}

async fn lose_the_leader(loss: Loss) {
    let mut bench = Bench::start(3, 3).await;
    let mut written = 0;
    // The seal of one partition leads to no checkpoint.
    for step in STEPS.into_iter().filter(|step| *step != "flush.after_checkpoint") {
        bench.write().await;
        bench.nodes.iter().for_each(|n| n.gate.close(step));
        write_lines(&bench, &mut written).await;
        let held = || bench.nodes.iter().position(|n| n.gate.is_held());
        until_async(step, || held().is_some()).await;
        let at = held().unwrap();
        [1, 2].iter().for_each(|i| bench.nodes[(at + i) % 3].gate.open());
        bench.write().await;
        match loss {
            Loss::HandOver => {
                let group = bench.nodes[at].ingester.group(SHARD).unwrap();
                while group.is_leader() {
                    let _ = group
                        .transfer_leadership(bench.nodes[(at + 1) % 3].id(), Duration::from_secs(30))
                        .await;
                }
            }
            Loss::CutOff => bench.setup.links.cut(bench.nodes[at].id()),
            Loss::Kill => bench.nodes.remove(at).kill().await,
        }
        write_lines(&bench, &mut written).await;
        wait_for_blocks(&bench, written, step).await;
        if let Loss::Kill = loss {
            let socket = TcpListener::bind(&bench.setup.peers[at]).await.unwrap();
            let back = Node::start(&bench.setup, &bench.folder(at), socket).await;
            bench.nodes.insert(at, back);
        }
        bench.nodes[at].gate.open();
        bench.setup.links.mend();
        bench.reader.check(step).await;
    }
    bench.flush(None).await;
    wait_for_blocks(&bench, written, "the end").await;
    for id in TENANTS {
        let manifest = bench.reader.manifests.refresh(&tenant(id)).await.unwrap();
        assert_eq!(manifest.blocks.len(), 1, "tenant {id}'s samples were flushed with the lines");
    }
    assert!(bench.nodes.iter().all(|n| n.ingester.refusing().is_empty()), "a deposed leader fenced itself");
    bench.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_hands_over() {
    lose_the_leader(Loss::HandOver).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_is_cut_off() {
    lose_the_leader(Loss::CutOff).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_is_killed_and_replays() {
    lose_the_leader(Loss::Kill).await;
}
