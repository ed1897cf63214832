//! Snapshots and merges change no result, and keep the cost of the state level as a history ages.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::TryStreamExt;
use object_store::{ObjectStoreExt, memory::InMemory};
use sextant_backup::{Location, Progress, back_up, restore};
use sextant_history::{Bodies, History, Pick, Slice, merge_states, version_rows, versions_of};
use sextant_kubernetes::{Action::*, ObjectFilter, Version};
use sextant_model::Matcher;
use sextant_shard::ShardId;
use sextant_storage::{BlockCache, BlockMeta, GuardedStore, Manifest, Manifests, StoreMetrics, names, paths};
use sextant_storage_compaction::{
    Compaction, CompactionJob, CompactionOptions, SeriesDeletion, apply_job, delete_rows, plan,
    plan_deletions, update_snapshots,
};
use sextant_storage_table::TableSource;
use sextant_tables::{Column, Selection, Signal, kubernetes::resources};
use sextant_testkit::{Mutator, cases};

use crate::{SECOND, Store, version};

/// Times are in seconds.
const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
const START: i64 = 18_000 * DAY;

type Planner = fn(&Manifest, i64, &CompactionOptions) -> Vec<CompactionJob>;

/// A store, and the list of rows that it should have.
struct World {
    store: Store,
    model: Vec<Version>,
    now: i64,
    options: CompactionOptions,
}

fn sorted(mut versions: Vec<Version>) -> Vec<Version> {
    versions.sort_by(|a, b| (a.time, &a.id).cmp(&(b.time, &b.id)));
    versions
}

/// The state by way of its outlines, in pages of a few objects.
async fn paged(history: History<'_>, filter: &ObjectFilter, at: i64, bytes: usize) -> Vec<Version> {
    let outlines = history.outlines(filter, (Pick::Existing, i64::MIN..=at), usize::MAX, None).await.unwrap();
    bodies(history, &outlines, bytes).await
}

async fn bodies(history: History<'_>, outlines: &[Version], bytes: usize) -> Vec<Version> {
    let mut found = Vec::new();
    while let rest @ [_, ..] = &outlines[found.len()..] {
        let mut bodies = Bodies::new(rest.len(), bytes);
        history.read_bodies(&rest.iter().enumerate().collect(), &mut bodies).await.unwrap();
        found.extend(bodies.finish().unwrap());
    }
    found
}

impl World {
    fn new(store: Store) -> Self {
        Self {
            store,
            model: Vec::new(),
            now: START,
            options: CompactionOptions::default().with_long_windows(),
        }
    }

    fn manifests(&self) -> Arc<Manifests> {
        self.store.source.manifests.of(Signal::Table(resources()))
    }

    async fn manifest(&self) -> Arc<Manifest> {
        self.manifests().refresh(&self.store.tenant).await.unwrap()
    }

    fn compaction(&self) -> Compaction {
        Compaction::new(self.manifests().store().clone(), self.manifests())
    }

    async fn write(&mut self, versions: Vec<Version>) {
        for own in versions.chunk_by(|a, b| a.id.cluster == b.id.cluster) {
            self.store.append(resources(), version_rows(&own[0].id.cluster, own).unwrap()).await;
        }
        self.model.extend(versions);
    }

    async fn flush(&self) {
        self.store.ingester.flush_now().await.unwrap();
    }

    async fn run(&self, planner: Planner, options: &CompactionOptions) {
        while let Some(job) = planner(&*self.manifest().await, self.now * 1000, options).first() {
            apply_job(&self.compaction(), &self.store.tenant, job, options).await.unwrap();
        }
    }

    async fn snapshot_step(&self, manifest: &Manifest) -> bool {
        let compaction = self.compaction();
        update_snapshots(&compaction, &self.store.tenant, manifest, self.now * 1000, &self.options)
            .await
            .unwrap()
    }

    /// Returns the number of steps on snapshots.
    async fn compact(&self) -> usize {
        self.run(plan, &self.options).await;
        for steps in 0..100 {
            if !self.snapshot_step(&*self.manifest().await).await {
                return steps;
            }
        }
        panic!("the snapshots do not settle");
    }

    /// Merges and rewrites blocks like a compactor that leaves the entries of snapshots as they are.
    async fn compact_unaware(&self) {
        let before = self.manifest().await;
        self.run(plan, &self.options).await;
        self.run(plan_deletions, &self.options).await;
        let reset = |manifest: &Manifest| {
            let mut next = manifest.without_done_tombstones(i64::MAX);
            for part in next.blocks.iter_mut().filter(|block| block.is_id_index()) {
                part.series = before.block(part.id).unwrap().series;
            }
            Ok(next)
        };
        self.manifests().commit(&self.store.tenant, reset).await.unwrap();
    }

    async fn expire(&mut self, cutoff: i64) {
        self.flush().await;
        let retention_ms = Some((self.now - cutoff) * 1000);
        self.run(plan, &CompactionOptions { retention_ms, force: true, ..self.options.clone() }).await;
        let baseline = self.state(cutoff * SECOND - 1);
        self.model.retain(|v| v.time >= cutoff * SECOND || baseline.contains(v));
    }

    async fn delete(&mut self, name: &str, start: i64, end: i64) {
        let Store { source, tenant, .. } = &self.store;
        let selectors = vec![vec![Matcher::equal("name", name)]];
        let deletion = SeriesDeletion {
            tenant: tenant.id().clone(),
            selectors,
            start: start * 1000,
            end: end * 1000 - 1,
        };
        delete_rows(&*source.shards, &source.manifests, resources(), &deletion).await.unwrap();
        self.model.retain(|v| v.id.name != name || !(start * SECOND..end * SECOND).contains(&v.time));
    }

    async fn restore_a_backup(&mut self) {
        self.flush().await;
        self.store.ingester.shutdown().await;
        let (bucket, progress) = (Arc::new(InMemory::new()), Progress::new(Box::new(|_| ())));
        let source = Location::new(self.manifests().store().clone(), "source");
        let backups = Location::new(Arc::new(InMemory::new()), "backups");
        back_up(&source, &backups, &Default::default(), &progress).await.unwrap();
        restore(&backups, &Location::new(bucket.clone(), "target"), &Default::default(), &progress)
            .await
            .unwrap();
        self.store = Store::on(bucket).await;
    }

    fn state(&self, at: i64) -> Vec<Version> {
        let mut latest = BTreeMap::new();
        for version in sorted(self.model.clone()).into_iter().filter(|v| v.time <= at) {
            latest.insert(version.id.clone(), version);
        }
        latest.into_values().filter(|v| v.action != Deleted).collect()
    }

    /// Reads the state directly, and in one of the other ways.
    async fn check(&self, at: i64, way: usize, context: &str) {
        let (history, any, mut expected) = (self.store.history(), &ObjectFilter::default(), self.state(at));
        assert_eq!(history.state(any, at).await.unwrap(), expected, "{context}, at {at}");
        let found = match way {
            0 => paged(history, any, at, 4096).await,
            1 => {
                expected.retain(|v| v.id.cluster == "one" && v.id.namespace == "shop");
                let tenant = &self.store.tenant.with_scope("one/shop".parse().unwrap());
                paged(History { tenant, ..history }, any, at, usize::MAX).await
            }
            2 => {
                let filter = ObjectFilter { uids: vec!["uid-1".into(), "uid-2".into()], ..any.clone() };
                expected.retain(|v| filter.uids.contains(&v.id.uid));
                history.state(&filter, at).await.unwrap()
            }
            3 => {
                let (manifest, mut states) = (self.manifest().await.version, Vec::new());
                for index in 0..2 {
                    let slice = Slice { manifest, shards: vec![ShardId(0)], index, count: 2 };
                    states.extend(history.state_slice(any, at, &slice).await.unwrap());
                }
                merge_states(states)
            }
            _ => {
                expected = sorted(self.model.iter().filter(|v| v.time <= at).cloned().collect());
                let outlines = history.outlines(any, (Pick::All, 0..=at), usize::MAX, None).await.unwrap();
                bodies(history, &outlines, usize::MAX).await
            }
        };
        assert_eq!(found, expected, "{context}, at {at}, way {way}");
    }

    async fn check_that_no_copy_outlives_its_row(&self, context: &str) {
        let view = self.store.source.view(&self.store.tenant, resources(), None).await.unwrap();
        let columns = Vec::from_iter((0..resources().position).map(Column::Stored));
        for part in view.manifest.blocks.iter().filter(|block| block.is_id_index()) {
            let batches = view.open(part).await.unwrap().read(&columns, &Selection::default(), 1 << 20);
            for batch in batches.try_collect::<Vec<_>>().await.unwrap() {
                assert!(versions_of(&batch).unwrap().iter().all(|v| self.model.contains(v)), "{context}");
            }
        }
    }

    /// Each day, some objects are created and deleted, beside 20 that last.
    async fn live(&mut self, days: i64) {
        if self.model.is_empty() {
            self.write((0..20).map(|n| version(START, Created, &n.to_string(), n)).collect()).await;
        }
        for _ in 0..2 * days {
            let job =
                |at: i64| [(at, Created), (at + 60, Deleted)].map(|(t, a)| version(t, a, &at.to_string(), t));
            self.write((0..12).flat_map(|hour| job(self.now + hour * HOUR)).collect()).await;
            self.flush().await;
            self.now += 12 * HOUR;
        }
    }

    async fn check_cold(&self, at: i64) {
        let source = &TableSource { cache: BlockCache::new(8 << 20), ..self.store.source.clone() };
        let history = History { source, ..self.store.history() };
        assert_eq!(paged(history, &ObjectFilter::default(), at, usize::MAX).await, self.state(at));
    }
}

/// Returns how many states were read from a snapshot.
async fn generated_history(seed: u64) -> usize {
    let mut random = Mutator::new(seed, &[]);
    let mut below = |end: i64| random.below(end as usize) as i64;
    let mut world = World::new(Store::new().await);
    if seed % 3 == 1 {
        // Snapshots get several parts, and nothing is merged.
        world.options.log_block_bytes_max = 1;
    }
    let (mut times, mut cutoff, mut from_snapshots) = (BTreeSet::new(), START - DAY, 0);
    let mut outdated = world.manifest().await;
    for step in 0..60 {
        let context = &format!("seed {seed}, step {step}");
        world.now += [HOUR, 7 * HOUR, DAY, DAY, 9 * DAY][below(5) as usize];
        let age = world.now - START;
        for _ in 0..below(5) {
            let time = match below(16) {
                0 | 1 => (START + below(age)) * SECOND,
                2 => (world.now + below(3 * DAY)) * SECOND,
                3 | 4 => world.now / DAY * DAY * SECOND - below(2),
                _ => (world.now - below(HOUR)) * SECOND,
            };
            let (object, action) = (below(8), [Created, Updated, Deleted][below(3) as usize]);
            let mut row = Version { time, ..version(0, action, &object.to_string(), time) };
            row.id.namespace = ["shop", "bank"][object as usize % 2].to_owned();
            // This cluster falls silent.
            if step < 15 && below(2) == 0 {
                row.id.cluster = "two".to_owned();
            }
            if action == Deleted {
                row.resource_version = format!("@{time}");
            }
            if times.insert(time) {
                world.write(vec![row]).await;
            }
        }
        if below(3) > 0 {
            world.flush().await;
        }
        match below(20) {
            0..=7 => {
                outdated = world.manifest().await;
                world.compact().await;
                world.check_that_no_copy_outlives_its_row(context).await;
            }
            8 | 9 => world.run(plan, &world.options).await,
            10 => world.run(plan_deletions, &world.options).await,
            11 => world.compact_unaware().await,
            // A second compactor is slow.
            12 => _ = world.snapshot_step(&outdated).await,
            13..=15 => {
                let start = START + below(age);
                world.delete(&below(8).to_string(), start, start + 1 + below(age)).await;
            }
            16 => {
                cutoff = cutoff.max(START + below(age));
                world.expire(cutoff).await;
            }
            17 => {
                Box::pin(world.restore_a_backup()).await;
                outdated = world.manifest().await;
            }
            _ => {}
        }
        let midnight = (world.now / DAY - below(4)) * DAY * SECOND;
        for at in [i64::MAX, midnight - below(3), (START + below(age)) * SECOND] {
            from_snapshots += usize::from(world.manifest().await.snapshot_until(at).is_some());
            world.check(at, below(5) as usize, context).await;
        }
    }
    from_snapshots
}

#[tokio::test]
async fn generated_histories_equal_their_model() {
    let (seeds, mut from_snapshots) = (cases(3, 40), 0);
    for seed in 0..seeds {
        from_snapshots += Box::pin(generated_history(seed)).await;
    }
    assert!(from_snapshots as u64 > 50 * seeds, "only {from_snapshots} reads used a snapshot");
}

#[tokio::test]
async fn the_state_costs_the_same_at_any_age() {
    let metrics = Arc::new(StoreMetrics::default());
    let bucket = GuardedStore::new(Arc::new(InMemory::new()), Duration::from_secs(60), metrics.clone());
    let mut world = World::new(Store::on(Arc::new(bucket)).await);
    let cost = async |world: &World| {
        let before = metrics.snapshot();
        for days_ago in [0, 1, 5] {
            world.check_cold((world.now - days_ago * DAY) * SECOND).await;
        }
        (metrics.snapshot().gets - before.gets, metrics.snapshot().bytes_read - before.bytes_read)
    };
    world.live(30).await;
    let plain = cost(&world).await;
    world.compact().await;
    let young = cost(&world).await;
    world.live(cases(100, 370)).await;
    world.compact().await;
    let (old, blocks) = (cost(&world).await, world.manifest().await.blocks.len());
    println!("requests and bytes: {plain:?} uncompacted, {young:?} young, {old:?} old, with {blocks} blocks");
    assert!(10 * young.0 < plain.0 && old.0 <= young.0 && 10 * old.1 <= 11 * young.1);
    assert!(blocks as i64 <= 30 + 2 * (world.now - START) / (32 * DAY));

    // Neither merges nor retention have a snapshot written again: a day adds one, and removes others.
    for _ in 0..10 {
        world.live(1).await;
        world.expire(world.now - 100 * DAY).await;
        let before = world.manifest().await;
        world.compact().await;
        let is_new = |block: &&BlockMeta| block.is_id_index() && before.block(block.id).is_none();
        assert_eq!(world.manifest().await.blocks.iter().filter(is_new).count(), 1);
        assert!(cost(&world).await.0 <= young.0);
    }
    for is_idle in [false, true] {
        world.now += 50 * DAY;
        assert_eq!(world.compact().await == 0, is_idle);
    }
}

#[tokio::test]
async fn a_damaged_snapshot_is_bypassed_and_replaced() {
    let mut world = World::new(Store::new().await);
    world.live(4).await;
    world.compact().await;
    let id = world.manifest().await.snapshot_until(i64::MAX).unwrap().parts()[0].id;
    let path = paths::object(&world.store.tenant, resources().name(), id, names::INDEX);
    world.manifests().store().delete(&path).await.unwrap();
    world.check_cold(i64::MAX).await;
    world.live(1).await;
    world.compact().await;
    let manifest = world.manifest().await;
    assert!(manifest.block(id).is_none());
    assert_eq!(manifest.snapshot_until(i64::MAX).unwrap().end_ns(), (world.now - DAY) * SECOND);
    world.check_cold(i64::MAX).await;
}

#[tokio::test]
async fn a_list_is_compared_with_existing_and_deleted_objects() {
    let mut world = World::new(Store::new().await);
    world.live(4).await;
    world.compact().await;
    let listed = ["1", "2", &START.to_string(), "new"].map(|name| version(world.now, Listed, name, 1));
    let news = world.store.history().news("one", listed.into(), world.now * SECOND).await.unwrap();
    assert_eq!(Vec::from_iter(news.iter().map(|v| v.action)), [Updated, Created, Listed]);
}

#[tokio::test]
async fn a_late_row_does_not_revive_an_object_that_an_empty_snapshot_omits() {
    let mut world = World::new(Store::new().await);
    world.write(vec![version(START, Created, "a", 1), version(START + 2 * DAY, Deleted, "a", 3)]).await;
    world.flush().await;
    world.now += 5 * DAY;
    assert_eq!(world.compact().await, 1);
    world.write(vec![version(START + DAY, Updated, "a", 2)]).await;
    world.check_cold(i64::MAX).await;
    world.flush().await;
    world.check_cold(i64::MAX).await;
}
