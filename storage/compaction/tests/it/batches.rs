//! Flushes that are committed in batches, and the compaction of what they leave.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use object_store::{
    ObjectStore, ObjectStoreExt,
    throttle::{ThrottleConfig, ThrottledStore},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_shard::ShardId;
use sextant_storage::{
    BlockId, BlockMeta, Coverage, LOGS, LogRange, METRICS, Manifest, ManifestOptions, Manifests, ObjectMeta,
    paths,
};
use sextant_storage_compaction::{Compaction, CompactionOptions, clean_sparingly, plan};
use sextant_storage_logs::LogBlockReader;

use crate::{
    manifests::block,
    support::{LossyStore, memory, tenant},
};

fn slow(store: Arc<dyn ObjectStore>) -> Arc<dyn ObjectStore> {
    let wait = Duration::from_millis(50);
    let config = ThrottleConfig {
        wait_get_per_call: wait,
        wait_put_per_call: wait,
        wait_list_per_call: wait,
        ..Default::default()
    };
    Arc::new(ThrottledStore::new(store, config))
}

fn handle(store: &Arc<dyn ObjectStore>) -> Arc<Manifests> {
    Arc::new(Manifests::new(store.clone(), METRICS, ManifestOptions::default()))
}

fn flushed(shard: u32, position: u64) -> BlockMeta {
    BlockMeta { log: vec![LogRange { shard, from: position, to: position }], ..block(0) }
}

/// Flushes a shard's positions one by one. Returns the blocks that were acknowledged.
async fn lead(committer: &Arc<Manifests>, shard: u32, last: u64, samples: u64) -> Vec<BlockId> {
    let (mut coverage, mut acknowledged) =
        (Coverage::of(&Manifest::empty(&tenant(), METRICS), ShardId(shard)), vec![]);
    for position in 1..=last {
        while !coverage.covers(position) {
            let block = BlockMeta { samples, ..flushed(shard, position) };
            let (id, flush) = (block.id, coverage.flush(position, Some(position), position, Some(block)));
            if committer.clone().commit_flush(&tenant(), flush.clone()).await.unwrap_or(false) {
                coverage = flush.coverage();
                acknowledged.push(id);
            } else {
                coverage = Coverage::of(&committer.refresh(&tenant()).await.unwrap(), ShardId(shard));
            }
        }
    }
    acknowledged
}

#[tokio::test(start_paused = true)]
async fn rival_leaders_and_committers_list_each_position_once_and_in_order() {
    for seed in 0..20 {
        let mut random = StdRng::seed_from_u64(seed);
        let store = slow(Arc::new(LossyStore::new(memory(), random.random_range(3..9))));
        let (committers, shards) = ([(); 3].map(|()| handle(&store)), random.random_range(1..30));
        let leaders = (0..2 * shards).map(|i| lead(&committers[random.random_range(0..3)], i / 2, 5, 1));
        let acknowledged = join_all(leaders).await.concat();
        let manifest = handle(&store).refresh(&tenant()).await.unwrap();
        assert!(acknowledged.iter().all(|id| manifest.block(*id).is_some()), "seed {seed}");
        assert_eq!(manifest.blocks.len(), 5 * shards as usize);
        for shard in 0..shards {
            let own = manifest.blocks.iter().filter(|b| b.log[0].shard == shard);
            assert!(
                BTreeMap::from_iter(own.map(|b| (b.seq, b.log[0].to))).into_values().eq(1..=5),
                "seed {seed}"
            );
            assert_eq!(manifest.covered_run(ShardId(shard)), Some(5));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn many_shards_share_versions_unless_a_merge_could_not_take_their_blocks() {
    for (samples, versions) in [(1, 10..=21), (100_000_000, 240..=240)] {
        let committer = handle(&slow(memory()));
        assert_eq!(
            join_all((0..24).map(|shard| lead(&committer, shard, 10, samples))).await.concat().len(),
            240
        );
        let version = committer.refresh(&tenant()).await.unwrap().version;
        assert!(versions.contains(&version), "{version}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_committer_lets_other_writers_in() {
    let store = slow(memory());
    let (committer, other) = (handle(&store), handle(&store));
    let commits = async {
        for position in 1..=3 {
            tokio::time::sleep(Duration::from_millis(510)).await;
            other.commit(&tenant(), |m| m.with_flush(ShardId(99), position, &[])).await.unwrap();
        }
    };
    tokio::select! {
        _ = join_all((0..3).map(|shard| lead(&committer, shard, u64::MAX, 1))) => unreachable!(),
        () = commits => assert_eq!(committer.refresh(&tenant()).await.unwrap().covered(ShardId(99)), 3),
    }
}

/// All blocks overlap in time. A merged one keeps the ranges of its inputs, so they show the order in which a reader meets rows.
#[test]
fn merges_of_batches_keep_the_order_of_each_shard() {
    let mut merges = 0;
    for (seed, signal) in (0..400).zip([LOGS, METRICS].into_iter().cycle()) {
        let (mut random, mut manifest) = (StdRng::seed_from_u64(seed), Manifest::empty(&tenant(), signal));
        let (limit, now) = (random.random_range(15..60), 3_600_000);
        let options = CompactionOptions {
            force: true,
            log_block_bytes_max: limit,
            job_samples_max: limit,
            ..Default::default()
        };
        let mut ids = (0..).map(|n| BlockId(ulid::Ulid::from_parts(now, n)));
        let mut sized = |size, block| {
            let objects = [(String::new(), ObjectMeta { size, crc32c: 0 })].into();
            BlockMeta { id: ids.next().unwrap(), samples: size, objects, ..block }
        };
        for seq in 1..12 {
            let first = random.random_range(0..4);
            for shard in (first..first + random.random_range(1..=4)).map(|shard| shard % 4) {
                manifest.blocks.push(sized(
                    random.random_range(1..5),
                    BlockMeta { seq, seq_min: seq, ..flushed(shard, seq) },
                ));
            }
            for job in plan(&manifest, now as i64, &options).into_iter().filter(|_| random.random_bool(0.5)) {
                let inputs = Vec::from_iter(manifest.blocks.extract_if(.., |b| job.inputs.contains(&b.id)));
                assert_eq!(inputs.len(), job.inputs.len(), "seed {seed}");
                let (log, seq) = (
                    inputs.iter().flat_map(|b| b.log.clone()).collect(),
                    inputs.iter().map(|b| b.seq).max().unwrap(),
                );
                manifest.blocks.push(sized(
                    inputs.iter().map(|b| b.samples).sum(),
                    BlockMeta { level: 1, log, seq, ..block(0) },
                ));
                manifest.blocks.sort_by_key(LogBlockReader::arrival);
                let ranges = manifest.blocks.iter().flat_map(|b| &b.log);
                assert!(
                    (0..4)
                        .all(|shard| ranges.clone().filter(|r| r.shard == shard).is_sorted_by_key(|r| r.to)),
                    "seed {seed}"
                );
                merges += 1;
            }
        }
    }
    assert!(merges > 1000, "{merges}");
}

#[tokio::test]
async fn many_blocks_are_listed_rarely_and_orphans_still_go() {
    let (store, options, mut due) = (memory(), CompactionOptions::default(), None);
    let (manifests, blocks) = (handle(&store), Vec::from_iter((0..1001).map(block)));
    let upload =
        async |id| store.put(&paths::block(&tenant(), METRICS, id).join("index"), "x".into()).await.unwrap();
    join_all(blocks.iter().map(|block| upload(block.id))).await;
    manifests.commit(&tenant(), |m| m.with_flush(ShardId(0), 1, &blocks)).await.unwrap();
    let (compaction, orphan) = (Compaction::new(store.clone(), manifests), BlockId::generate());
    let mut clean = async |at| clean_sparingly(&compaction, &tenant(), at, &options, &mut due).await.unwrap();
    let start = orphan.created_ms() + options.orphan_grace_ms;
    clean(start).await;
    upload(orphan).await;
    let (cleaned, next) = clean(start + 60_000).await;
    assert!(cleaned.orphans.is_empty() && next < start + options.orphan_grace_ms);
    assert_eq!(clean(next).await.0.orphans, [orphan]);
}
