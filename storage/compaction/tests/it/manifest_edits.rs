//! Large manifests, which are stored as a checkpoint and edits.

use std::{process::Command, sync::Arc, time::Duration};

use futures::TryStreamExt;
use object_store::{
    ObjectStore, ObjectStoreExt,
    throttle::{ThrottleConfig, ThrottledStore},
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use sextant_shard::ShardId;
use sextant_storage::{
    BlockId, BlockMeta, METRICS, Manifest, ManifestOptions, Manifests, Result, StorageError, StoreOptions,
    Tombstone, TombstoneId, fuzz, open_store, paths,
};

use crate::{
    manifests::block,
    support::{LossyStore, memory, tenant},
};

type Store = Arc<dyn ObjectStore>;

fn handle(store: &Store) -> Manifests {
    Manifests::new(store.clone(), METRICS, ManifestOptions::default())
}

async fn clean(store: &Store, keep_versions: usize) -> usize {
    let options = ManifestOptions { keep_versions, grace: Duration::ZERO, ..Default::default() };
    Manifests::new(store.clone(), METRICS, options).delete_old_versions(&tenant()).await.unwrap()
}

/// Stores version 1 as the first release did.
async fn seed(store: &Store, blocks: i64) -> Manifest {
    let mut blocks: Vec<_> = (0..blocks).map(|i| BlockMeta { seq: 1, seq_min: 1, ..block(i) }).collect();
    blocks.sort_by_key(|b| b.id);
    let commit = BlockId::generate().to_string();
    let manifest = Manifest { version: 1, commit, blocks, ..Manifest::empty(&tenant(), METRICS) };
    store.put(&path(1), manifest.encode().unwrap().into()).await.unwrap();
    manifest
}

fn path(version: u64) -> object_store::path::Path {
    paths::manifest(&tenant(), METRICS, version)
}

async fn stored(store: &Store, version: u64) -> Vec<u8> {
    store.get(&path(version)).await.unwrap().bytes().await.unwrap().to_vec()
}

/// Whether a process of format 1 can read the version.
async fn is_checkpoint(store: &Store, version: u64) -> bool {
    Manifest::decode("m", &stored(store, version).await).is_ok()
}

async fn flush(manifests: &Manifests, shard: u32) -> Result<()> {
    let (shard, new) = (ShardId(shard), [block(0)]);
    manifests
        .commit_blocks(&tenant(), &[new[0].id], |m| m.with_flush(shard, m.covered(shard) + 1, &new))
        .await
}

async fn flush_times(manifests: &Manifests, times: usize) {
    for _ in 0..times {
        flush(manifests, 0).await.unwrap();
    }
}

type Change = Box<dyn Fn(&Manifest) -> Result<Manifest> + Send + Sync>;

/// A change of any kind, and the blocks that it needs to see unless it needs all.
fn random_change(rng: &mut StdRng, m: &Manifest) -> (Option<Vec<BlockId>>, Change) {
    let (new, shard, run) = ([block(0)], ShardId(rng.random_range(0..4)), rng.random());
    let mut ids: Vec<_> = m.blocks.sample(rng, 2).map(|b| b.id).collect();
    let (inputs, id, end) = (ids.clone(), TombstoneId::generate(), m.covered(shard) + 1);
    ids.push(new[0].id);
    match rng.random_range(0..20) {
        0..=3 if m.tombstones.is_empty() => (Some(ids), Box::new(move |m| m.with_merge(&inputs, &new, 7))),
        4 => (Some(ids), Box::new(move |m| m.with_merge(&inputs, &[], 7))),
        5 if !m.retired.is_empty() => {
            let due = m.retired.choose(rng).unwrap().id;
            let retired = move |m: &Manifest| m.retired.iter().filter(|r| r.id != due).copied().collect();
            (Some(vec![due]), Box::new(move |m| Ok(Manifest { retired: retired(m), ..m.clone() })))
        }
        6 if m.tombstones.is_empty() => {
            let t = Tombstone {
                id,
                selectors: vec![],
                rules: None,
                start: 0,
                end: 9999,
                shards: [].into(),
                version: 0,
            };
            (None, Box::new(move |m| m.with_announced(TombstoneId(new[0].id.0)).with_tombstone(&t)))
        }
        6..=9 if !m.tombstones.is_empty() => {
            (None, Box::new(|m| Ok(Manifest { tombstones: vec![], announced: vec![], ..m.clone() })))
        }
        _ => (
            Some(ids),
            Box::new(move |m| Ok(m.with_flush(shard, end, &new)?.with_covered_run(shard, Some(run)))),
        ),
    }
}

/// What a commit of `change` must store, apart from the commit ID.
fn expected(m: &Manifest, change: &Change) -> Manifest {
    let mut next = Manifest { version: m.version + 1, ..change(m).unwrap() };
    next.blocks
        .iter_mut()
        .filter(|b| b.seq == 0)
        .for_each(|b| (b.seq, b.seq_min) = (next.version, next.version));
    next.blocks.sort_by_key(|b| b.id);
    next.retired.sort_by_key(|r| r.id);
    next
}

#[track_caller]
fn assert_same(got: &Manifest, want: &Manifest) {
    assert_eq!((got.version, &got.commit[26..]), (want.version, &want.commit[26..]));
    assert!(Manifest { commit: want.commit.clone(), ..got.clone() } == *want, "version {}", want.version);
}

#[tokio::test]
async fn every_reader_agrees_with_a_plain_list() {
    let (store, mut rng) = (memory(), StdRng::seed_from_u64(18));
    let mut history = vec![seed(&store, 300).await];
    let (writers, follower, worker) = ([handle(&store), handle(&store)], handle(&store), handle(&store));
    let (mut checkpoints, mut held) = (0, follower.load(&tenant()).await.unwrap());
    for version in 2..=300 {
        let base = history.last().unwrap();
        let (writer, (ids, change)) = (writers.choose(&mut rng).unwrap(), random_change(&mut rng, base));
        let want = expected(base, &change);
        match ids.filter(|_| rng.random_bool(0.9)) {
            Some(ids) => writer.commit_blocks(&tenant(), &ids, &change).await.unwrap(),
            None => assert_same(&writer.commit(&tenant(), &change).await.unwrap(), &want),
        }
        checkpoints += u32::from(is_checkpoint(&store, version).await);
        history.push(want);
        let recent = &history[history.len().saturating_sub(rng.random_range(1..=20))];
        match rng.random_range(0..24) {
            0..=3 => {
                assert_same(&held, &history[held.version as usize - 1]);
                held = follower.refresh(&tenant()).await.unwrap();
                assert_same(&held, history.last().unwrap());
            }
            4..=5 => assert_same(&follower.at(&tenant(), recent.version).await.unwrap(), recent),
            6..=8 => assert_same(&worker.at(&tenant(), recent.version).await.unwrap(), recent),
            9 => assert_same(&handle(&store).at(&tenant(), recent.version).await.unwrap(), recent),
            10 => drop(clean(&store, 20).await),
            _ => {}
        }
    }
    assert!((2..10).contains(&checkpoints), "{checkpoints}");
    clean(&store, 1).await;
    assert_same(&handle(&store).load(&tenant()).await.unwrap(), history.last().unwrap());
}

#[tokio::test]
async fn requests_and_bytes_follow_the_change() {
    let (options, mut written) = (StoreOptions::default(), Vec::new());
    let counts = || options.metrics.snapshot();
    for size in [600, 6000] {
        let store = open_store("memory://", &options).unwrap();
        seed(&store, size).await;
        let (writer, follower, before) = (handle(&store), handle(&store), counts());
        flush_times(&writer, 290).await;
        written.push(counts().bytes_written - before.bytes_written);
        // 290 = 256 + 2 × 16 + 2.
        let (before, tenant) = (counts(), tenant());
        let loads = futures::future::try_join_all((0..8).map(|_| follower.load(&tenant))).await.unwrap();
        assert_eq!((loads[0].blocks.len() as i64, counts().gets - before.gets), (size + 290, 6));
        let address = Arc::as_ptr(&loads[0]);
        drop(loads);
        flush_times(&writer, 3).await;
        let before = counts();
        assert_eq!(Arc::as_ptr(&follower.refresh(&tenant).await.unwrap()), address, "updated in place");
        for version in [294, 293, 293, 291] {
            assert_eq!(follower.at(&tenant, version).await.unwrap().covered(ShardId(0)), version - 1);
        }
        assert_eq!(counts().gets - before.gets, 3 + 2);
        assert!(counts().bytes_read - before.bytes_read < 3000);
        clean(&store, 1).await;
        assert_eq!(store.list(None).try_collect::<Vec<_>>().await.unwrap().len(), 9);
    }
    assert_eq!(written[0], written[1]);
}

#[tokio::test(start_paused = true)]
async fn a_first_read_takes_two_round_trips() {
    let (plain, latency) = (memory(), Duration::from_secs(1));
    let config =
        ThrottleConfig { wait_get_per_call: latency, wait_list_per_call: latency, ..Default::default() };
    let (slow, writer): (Store, _) = (Arc::new(ThrottledStore::new(plain.clone(), config)), handle(&plain));
    let check = async || {
        let began = tokio::time::Instant::now();
        assert_same(&handle(&slow).load(&tenant()).await.unwrap(), &writer.refresh(&tenant()).await.unwrap());
        assert_eq!(began.elapsed().as_secs(), 2);
    };
    seed(&plain, 300).await;
    // The last ones follow a second checkpoint.
    for flushes in [0, 1, 15, 19, 140] {
        flush_times(&writer, flushes).await;
        check().await;
    }
    clean(&plain, 1).await;
    check().await;
    // A small checkpoint looks like an edit, and the objects that it does not need may be corrupt.
    let emptied =
        writer.commit(&tenant(), |m| Ok(Manifest { blocks: Vec::new(), ..m.clone() })).await.unwrap();
    plain.put(&path(emptied.version - 1), "garbage".into()).await.unwrap();
    check().await;
}

#[tokio::test]
async fn a_first_read_skips_the_old_versions_of_a_shrunken_manifest() {
    let options = StoreOptions::default();
    let store = open_store("memory://", &options).unwrap();
    seed(&store, 300).await;
    let writer = handle(&store);
    let shrink = |m: &Manifest| Ok(Manifest { blocks: m.blocks[..100].to_vec(), ..m.clone() });
    writer.commit(&tenant(), shrink).await.unwrap();
    flush_times(&writer, 13).await;
    let before = options.metrics.snapshot().gets;
    assert_eq!(handle(&store).load(&tenant()).await.unwrap().blocks.len(), 113);
    assert_eq!(options.metrics.snapshot().gets - before, 1);
}

#[tokio::test(start_paused = true)]
async fn many_shards_in_several_processes_lose_nothing() {
    let (plain, latency) = (memory(), Duration::from_millis(20));
    seed(&plain, 300).await;
    let config = ThrottleConfig {
        wait_put_per_call: latency,
        wait_get_per_call: latency,
        wait_list_per_call: latency,
        ..Default::default()
    };
    // Every seventh put is stored but returns an error.
    let store: Store = Arc::new(ThrottledStore::new(LossyStore::new(plain.clone(), 7), config));
    let handles = [(); 4].map(|()| handle(&store));
    let shard = async |shard: u32| {
        for _ in 0..3 {
            flush(&handles[shard as usize % 4], shard).await.unwrap();
        }
    };
    futures::future::join_all((0..64).map(shard)).await;
    let m = handle(&plain).load(&tenant()).await.unwrap();
    assert_eq!((m.version, m.blocks.len()), (1 + 192, 300 + 192));
    assert_eq!(m.covered, (0..64).map(|shard| (shard, 3)).collect());

    let alone = Manifests::new(store, METRICS, ManifestOptions { attempts_max: 1, ..Default::default() });
    futures::future::try_join_all((0..64).map(|shard| flush(&alone, shard))).await.unwrap();
}

#[tokio::test]
async fn a_missing_corrupt_or_foreign_parent_is_an_error() {
    let (store, other) = (memory(), memory());
    for store in [&store, &other] {
        seed(store, 300).await;
        flush_times(&handle(store), 18).await;
    }
    for version in [1, 17, 18] {
        let good = stored(&store, version).await;
        let mut flipped = good.clone();
        flipped[good.len() / 2] ^= 1;
        let foreign = stored(&other, version).await;
        for (bytes, reason) in [(None, "missing"), (Some(flipped), "checksum"), (Some(foreign), "history")] {
            match bytes {
                Some(bytes) => drop(store.put(&path(version), bytes.into()).await.unwrap()),
                None => store.delete(&path(version)).await.unwrap(),
            }
            let error = handle(&store).load(&tenant()).await.unwrap_err();
            let StorageError::Corrupt { object, reason: found, .. } = &error else { panic!("{error}") };
            assert!(
                found.contains(reason) && (reason == "history" || object == path(version).as_ref()),
                "{error}"
            );
            assert!(flush(&handle(&store), 0).await.is_err());
        }
        store.put(&path(version), good.into()).await.unwrap();
    }
    // A reader whose bucket is replaced does not apply the new edits to its old list.
    let reader = handle(&store);
    assert_eq!(reader.load(&tenant()).await.unwrap().version, 19);
    flush_times(&handle(&other), 1).await;
    for version in 1..=20 {
        store.put(&path(version), stored(&other, version).await.into()).await.unwrap();
    }
    assert!(reader.refresh(&tenant()).await.unwrap() == handle(&other).load(&tenant()).await.unwrap());
}

#[tokio::test]
async fn a_commit_changes_only_the_blocks_that_it_names() {
    let store = memory();
    let listed = seed(&store, 300).await.blocks.remove(0);
    let again = |m: &Manifest| m.with_flush(ShardId(0), 1, std::slice::from_ref(&listed));
    let error = handle(&store).commit_blocks(&tenant(), &[], again).await.unwrap_err();
    assert!(matches!(error, StorageError::Invalid(_)), "{error}");
    handle(&store).commit_blocks(&tenant(), &[listed.id], again).await.unwrap();
    assert_eq!(handle(&store).load(&tenant()).await.unwrap().version, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_edit_is_refused() {
    // The cleaner leaves a gap after the late version, or none.
    for others in [19, 3] {
        let store = memory();
        seed(&store, 300).await;
        flush_times(&handle(&store), 29).await;
        let late = Manifests::new(
            store.clone(),
            METRICS,
            ManifestOptions { grace: Duration::ZERO, ..Default::default() },
        );
        let overtake = async || {
            // Version 33 absorbs 32, so the cleaner frees that number.
            flush_times(&handle(&store), others).await;
            clean(&store, 1).await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        };
        flush_times(&late, 1).await;
        let change = |m: &Manifest| {
            tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(overtake()));
            m.with_flush(ShardId(1), 1, &[])
        };
        let error = late.commit_blocks(&tenant(), &[], change).await.unwrap_err();
        assert!(error.to_string().contains("version 32 was committed too late"), "{error}");
        let m = handle(&store).load(&tenant()).await.unwrap();
        assert_eq!((m.blocks.len(), m.covered(ShardId(1))), (330 + others, 0));
    }
}

#[tokio::test]
async fn mutated_edits_are_rejected_or_harmless() {
    let (store, mut rng) = (memory(), StdRng::seed_from_u64(3));
    let (ids, new) = ([seed(&store, 300).await.blocks[0].id, BlockId::generate()], block(1));
    let merge = |m: &Manifest| m.with_merge(&ids[..1], &[BlockMeta { id: ids[1], ..new.clone() }], 0);
    handle(&store).commit_blocks(&tenant(), &ids, merge).await.unwrap();
    let text = String::from_utf8(stored(&store, 2).await).unwrap();
    let body = text.split_once("\"edit\":").unwrap().1.strip_suffix("}\n").unwrap();
    assert!(fuzz::manifest_edit(text.as_bytes()) && fuzz::manifest_edit(body.as_bytes()));
    for parents in ["[]", "[2]", "[1,1]"] {
        assert!(!fuzz::manifest_edit(body.replace("[1]", parents).as_bytes()), "{parents}");
    }
    assert!(!fuzz::manifest_edit(body.replacen(&ids[1].to_string(), &new.id.to_string(), 1).as_bytes()));
    for at in 0..body.len() {
        let (mut framed, mut inner) = (text.clone().into_bytes(), body.as_bytes().to_vec());
        framed[at] ^= 1 << rng.random_range(0..8);
        assert!(!fuzz::manifest_edit(&framed), "byte {at}");
        inner[at] = rng.random_range(b' '..b'~');
        fuzz::manifest_edit(&inner);
    }
}

#[sextant_testkit::needs(python = "duckdb")]
#[tokio::test]
async fn the_documented_sql_lists_the_live_blocks() {
    let document = include_str!("../../../../docs/internals/manifest-format.md");
    let sql = document.split("```sql").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let store = open_store(&format!("file://{}", dir.path().display()), &StoreOptions::default()).unwrap();
    let duckdb = || {
        let script = "import duckdb, sys\nfor row in duckdb.sql(sys.argv[1]).fetchall(): print(*row)";
        let directory = dir.path().join(paths::manifests(&tenant(), METRICS).as_ref());
        let output =
            Command::new("python3").args(["-c", script, sql]).current_dir(directory).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let rows = |m: &Manifest| -> String {
        let row = |b: &BlockMeta| format!("{} 0 {} {} 1 2 {}\n", b.id, b.min_t, b.max_t, b.seq);
        m.blocks.iter().map(row).collect()
    };
    let (mut m, mut rng) = (seed(&store, 300).await, StdRng::seed_from_u64(5));
    assert_eq!(duckdb(), rows(&m));
    let writer = handle(&store);
    for _ in 0..40 {
        m = Manifest::clone(&writer.commit(&tenant(), random_change(&mut rng, &m).1).await.unwrap());
    }
    assert!(!m.retired.is_empty() && !is_checkpoint(&store, 41).await);
    assert_eq!(duckdb(), rows(&m));
    store.delete(&path(17)).await.unwrap();
    assert!(duckdb().contains("manifest version 17 is missing"));
}
