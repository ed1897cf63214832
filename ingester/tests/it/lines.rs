//! Checks that every written log line is found exactly once, wherever it is stored.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use sextant_ingester::IngesterConfig;
use sextant_model::Labels;
use sextant_shard::{
    AppendOutcome, LogBatchBuilder, LogBatchHeader, LogSelect, RefusalKind, ShardClient, ShardError, ShardId,
};
use sextant_storage::ReadStats;
use sextant_storage_logs::{LogBlockReader, LogNeeds, MetadataBuf};

use crate::support::{ALL, Bench, config, now_ms, tenant};

fn labels(i: usize) -> Labels {
    Labels::from_pairs([("app", format!("a{i}"))]).unwrap()
}

fn text(t: i64, i: usize) -> String {
    format!("took {t}ms for {i}, user={}", t * 7919 + i as i64)
}

/// One line at `t` for each of the streams `{app="a…"}`, every second one with metadata.
fn batch(tenant: &str, id: u128, t: i64, streams: std::ops::Range<usize>, max_streams: u64) -> Bytes {
    let mut b = LogBatchBuilder::default();
    let set = b.set([("pod", "p-1")]);
    for i in streams {
        b.stream(labels(i).as_bytes());
        b.row(t, &text(t, i), (i % 2 == 0).then_some(set));
    }
    b.finish(&LogBatchHeader { tenant, write_id: id, now_ms: now_ms(), max_streams })
}

/// The lines of tenant `a` that [`Bench::check_lines`] expects for these times.
pub fn batch_of(times: std::ops::Range<i64>) -> Bytes {
    let mut b = LogBatchBuilder::default();
    let set = b.set([("pod", "p-1")]);
    for i in 0..4 {
        b.stream(labels(i).as_bytes());
        times.clone().for_each(|t| b.row(t, &text(t, i), (i % 2 == 0).then_some(set)));
    }
    b.finish(&LogBatchHeader { tenant: "a", write_id: b.digest("a", true), now_ms: now_ms(), max_streams: 0 })
}

type Found = BTreeMap<(String, i64, String, usize), usize>;

impl Bench {
    pub async fn write_lines(&self, tenant: &str, id: u128, t: i64) -> Result<AppendOutcome, ShardError> {
        self.ingester.append(ShardId(0), batch(tenant, id, t, 0..4, 0)).await
    }

    async fn read_lines(&self, id: &str) -> Found {
        let tenant = tenant(id);
        let manifest = self.manifests.logs().refresh(&tenant).await.unwrap();
        let (mut found, stats) = (Found::new(), ReadStats::default());
        let needs = LogNeeds { text: true, metadata: true, ..LogNeeds::default() };
        let (mut line, mut metadata) = (String::new(), MetadataBuf::default());
        for meta in &manifest.blocks {
            let (store, meta) = (self.manifests.store().clone(), Arc::new(meta.clone()));
            let tombstones = manifest.tombstones_of(&meta);
            let cache = self.cache.clone();
            let block = LogBlockReader::open(store, &tenant, meta, &tombstones, cache, &stats).await.unwrap();
            for (g, group) in block.groups().iter().enumerate() {
                let all = 0..group.rows;
                let rows =
                    block.read(g, std::slice::from_ref(&all), None, needs, &stats).await.unwrap().unwrap();
                for run in &group.runs {
                    for i in rows.positions(&(run.start..run.start + run.rows)) {
                        rows.line(i, &mut line);
                        rows.metadata(i, &mut metadata);
                        let stream = block.labels(run.stream).unwrap().to_string();
                        let key = (stream, rows.timestamp(i), line.clone(), metadata.pairs().count());
                        *found.entry(key).or_default() += 1;
                    }
                }
            }
        }
        for shard in (0..self.ingester.shard_count()).map(ShardId) {
            let select = LogSelect {
                after: manifest.covered(shard),
                text: true,
                ..LogSelect::new(tenant.clone(), vec![], ALL)
            };
            for part in self.ingester.log_lines(shard, select).await.unwrap() {
                for stream in &part.streams {
                    for row in stream.rows.iter().cloned().flatten() {
                        let line = part.batch.lines().get(row).to_owned();
                        let metadata = part.batch.metadata(row).count();
                        let key = (stream.labels.to_string(), part.batch.timestamp(row), line, metadata);
                        *found.entry(key).or_default() += 1;
                    }
                }
            }
        }
        found
    }

    /// Checks that a tenant has exactly the lines of these writes, each once.
    pub async fn check_lines(&self, id: &str, times: impl IntoIterator<Item = i64>) {
        let line = |t, i| ((labels(i).to_string(), t, text(t, i), usize::from(i % 2 == 0)), 1);
        let want: Found = times.into_iter().flat_map(|t| (0..4).map(move |i| line(t, i))).collect();
        let got = self.read_lines(id).await;
        assert_eq!(got.len(), want.len(), "tenant {id}: {:?} …", got.iter().take(3).collect::<Vec<_>>());
        assert!(got == want, "tenant {id} has other lines");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lines_survive_restarts_and_flushes_and_are_found_once() {
    let dir = tempfile::tempdir().unwrap();
    let objects = dir.path().join("objects");
    for round in 0..4i64 {
        let bench = Bench::open(config(dir.path()), &objects).await;
        bench.check_lines("a", 0..round * 50).await;
        for t in round * 50..(round + 1) * 50 {
            bench.write_lines("a", t as u128, t).await.unwrap();
            // The same request again, and the same lines in another.
            bench.write_lines("a", t as u128, t).await.unwrap();
            bench.write_lines("a", 1 << 64 | t as u128, t).await.unwrap();
        }
        bench.check_lines("a", 0..(round + 1) * 50).await;
        if round % 2 == 1 {
            bench.ingester.flush_now().await.unwrap();
            bench.check_lines("a", 0..(round + 1) * 50).await;
            // Lines that are in blocks by now, in other requests.
            for t in round * 50..(round + 1) * 50 {
                bench.write_lines("a", 2 << 64 | t as u128, t).await.unwrap();
            }
            bench.check_lines("a", 0..(round + 1) * 50).await;
        }
        bench.check_lines("b", []).await;
        bench.ingester.shutdown().await;
    }
}

#[tokio::test]
async fn streams_beyond_the_limit_are_refused_and_the_others_stored() {
    let dir = tempfile::tempdir().unwrap();
    let bench = Bench::open(config(dir.path()), &dir.path().join("objects")).await;
    let outcome = bench.ingester.append(ShardId(0), batch("a", 1, 5, 0..7, 4)).await.unwrap();
    let refused: Vec<_> = outcome.refused.iter().map(|r| (r.series, r.samples, r.kind)).collect();
    let limit = RefusalKind::SeriesLimit;
    assert_eq!(refused, [(4, 1, limit), (5, 1, limit), (6, 1, limit)]);
    bench.check_lines("a", [5]).await;
    // When resent, rejected lines are tried again and stored lines are recognised, even after a flush.
    for _ in 0..2 {
        let again = bench.ingester.append(ShardId(0), batch("a", 1, 5, 0..7, 4)).await.unwrap();
        assert_eq!(again.refused, outcome.refused);
        bench.check_lines("a", [5]).await;
        bench.ingester.flush_now().await.unwrap();
        bench.check_lines("a", [5]).await;
    }
    let again = bench.ingester.append(ShardId(0), batch("a", 1, 5, 0..7, 7)).await.unwrap();
    assert!(again.refused.is_empty());
    assert_eq!(bench.read_lines("a").await.into_values().collect::<Vec<_>>(), [1; 7]);
    bench.ingester.shutdown().await;
}

/// About 10 kB of lines at `t`.
pub fn large_batch(t: i64) -> Bytes {
    let mut b = LogBatchBuilder::default();
    b.stream(labels(0).as_bytes());
    (0..10).for_each(|i| b.row(t * 10 + i, &format!("{t} {i} {}", "x".repeat(1000)), None));
    b.finish(&LogBatchHeader { tenant: "a", write_id: t as u128, now_ms: now_ms(), max_streams: 0 })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writers_of_lines_wait_for_flushes_unless_these_fail() {
    let dir = tempfile::tempdir().unwrap();
    let objects = dir.path().join("objects");
    let small = IngesterConfig {
        flush_log_bytes: 100_000,
        flush_check_interval: std::time::Duration::from_millis(5),
        drop_grace: std::time::Duration::ZERO,
        ..config(dir.path())
    };
    let bench = Bench::open(small, &objects).await;
    let head_memory = || {
        let mut text = String::new();
        sextant_runtime::metrics::append_text(&mut text, |all| bench.ingester.collect_metrics(all));
        let value = text.lines().find_map(|l| l.strip_prefix("sextant_ingester_head_memory_bytes "));
        value.unwrap().parse::<f64>().unwrap()
    };
    for t in 0..100 {
        bench.ingester.append(ShardId(0), large_batch(t)).await.unwrap();
        // One generation being written, one active, and one just flushed.
        assert!(head_memory() < 500_000.0, "{} at {t}", head_memory());
    }
    assert!(bench.manifests.logs().refresh(&tenant("a")).await.unwrap().blocks.len() >= 4);
    // A running flush may create the directory again.
    let replaced = (0..100).any(|attempt| {
        std::fs::rename(&objects, dir.path().join(format!("away-{attempt}"))).unwrap();
        std::fs::write(&objects, "not a folder").is_ok()
    });
    assert!(replaced);
    for t in 100..200 {
        bench.ingester.append(ShardId(0), large_batch(t)).await.unwrap();
    }
    assert!(head_memory() > 900_000.0);
    bench.ingester.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_flushes_stay_readable_for_an_older_manifest() {
    let dir = tempfile::tempdir().unwrap();
    let small = IngesterConfig {
        flush_log_bytes: 10_000,
        flush_check_interval: std::time::Duration::from_millis(5),
        drop_grace: IngesterConfig::default().drop_grace,
        ..config(dir.path())
    };
    let bench = Bench::open(small, &dir.path().join("objects")).await;
    for t in 0..6 {
        bench.ingester.append(ShardId(0), large_batch(t)).await.unwrap();
    }
    bench.ingester.flush_now().await.unwrap();
    tokio::time::sleep(std::time::Duration::from_millis(400)).await;
    let request = sextant_shard::UsageRequest {
        tenant: tenant("a").id().clone(),
        covered: [(sextant_tables::Signal::Logs, 0)].into(),
    };
    assert_eq!(bench.ingester.usage(ShardId(0), request).await.unwrap()[0].rows, 60);
    bench.ingester.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_last_flush_stays_readable_for_the_whole_grace_period() {
    let dir = tempfile::tempdir().unwrap();
    let quick = IngesterConfig {
        flush_check_interval: std::time::Duration::from_millis(5),
        drop_grace: IngesterConfig::default().drop_grace,
        ..config(dir.path())
    };
    let bench = Bench::open(quick, &dir.path().join("objects")).await;
    for t in 0..3 {
        bench.ingester.append(ShardId(0), large_batch(t)).await.unwrap();
        bench.ingester.flush_now().await.unwrap();
    }
    let group = bench.ingester.group(ShardId(0)).unwrap();
    for _ in 0..600 {
        if group.state_machine().head().sealed().len() == 1 {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    tokio::time::sleep(std::time::Duration::from_millis(1200)).await;
    assert_eq!(group.state_machine().head().sealed().len(), 1);
    bench.ingester.shutdown().await;
}
