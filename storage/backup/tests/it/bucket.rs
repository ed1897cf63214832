//! A bucket with real manifests and cleanups. Each block is a JSON array of numbers, which are its rows.

use std::{collections::BTreeMap, num::NonZeroUsize, sync::Arc, time::Duration};

use anyhow::Result;
use bytes::Bytes;
use futures::TryStreamExt;
use object_store::{
    ObjectStore, ObjectStoreExt,
    memory::InMemory,
    path::Path,
    throttle::{ThrottleConfig, ThrottledStore},
};
use sextant_backup::{BackupOptions, Location, Progress, RestoreOptions, back_up, restore};
use sextant_model::{TenantId, clock::now_ms};
use sextant_storage::{
    BlockId, BlockMeta, GuardedStore, LOGS, ManifestOptions, Manifests, ObjectMeta, StoreMetrics, paths,
};
use sextant_storage_compaction::{Compaction, CompactionOptions, clean_tenant};

pub struct Bucket {
    pub store: Arc<dyn ObjectStore>,
    pub manifests: Arc<Manifests>,
    /// Counts the requests to [`Self::location`].
    pub metrics: Arc<StoreMetrics>,
}

/// Its name is escaped in paths.
pub fn tenant() -> TenantId {
    TenantId::new("a*b").unwrap()
}

pub fn quiet() -> Progress {
    Progress::new(Box::new(|line| println!("{line}")))
}

pub fn keeping(count: usize) -> BackupOptions {
    BackupOptions { keep: NonZeroUsize::new(count), ..BackupOptions::default() }
}

#[track_caller]
pub fn assert_fails<T>(result: Result<T>, reason: &str) {
    let error = format!("{:#}", result.err().expect(reason));
    assert!(error.contains(reason), "{error}");
}

impl Bucket {
    pub fn new() -> Self {
        Self::of(Arc::new(InMemory::new()))
    }

    pub fn of(store: Arc<dyn ObjectStore>) -> Self {
        let manifests = Arc::new(Manifests::new(store.clone(), LOGS, ManifestOptions::default()));
        Self { store, manifests, metrics: Arc::default() }
    }

    /// A bucket with a block for each row.
    pub async fn with_rows(count: u32) -> Self {
        let bucket = Self::new();
        for row in 0..count {
            bucket.replace(&[], &[row]).await;
        }
        bucket
    }

    pub fn location(&self) -> Location {
        let counted = GuardedStore::new(self.store.clone(), Duration::from_secs(600), self.metrics.clone());
        Location::new(Arc::new(counted), "bucket")
    }

    pub fn slow(&self, latency_ms: usize) -> Location {
        let wait = Duration::from_millis(latency_ms as u64);
        let config = ThrottleConfig {
            wait_delete_per_call: wait,
            wait_get_per_call: wait,
            wait_list_per_call: wait,
            wait_list_with_delimiter_per_call: wait,
            wait_put_per_call: wait,
            ..ThrottleConfig::default()
        };
        Location::new(Arc::new(ThrottledStore::new(self.store.clone(), config)), "bucket")
    }

    pub async fn put(&self, path: &str, content: impl Into<Bytes>) {
        self.store.put(&Path::parse(path).unwrap(), content.into().into()).await.unwrap();
    }

    pub async fn get(&self, path: &Path) -> Bytes {
        self.store.get(path).await.unwrap().bytes().await.unwrap()
    }

    pub async fn paths(&self, part: &str) -> Vec<Path> {
        let mut paths: Vec<Path> =
            self.store.list(None).map_ok(|object| object.location).try_collect().await.unwrap();
        paths.retain(|path| path.as_ref().contains(part));
        paths.sort();
        paths
    }

    pub async fn remove(&self, part: &str) {
        for path in self.paths(part).await {
            self.store.delete(&path).await.unwrap();
        }
    }

    pub async fn blocks(&self) -> Vec<BlockId> {
        let mut blocks = self.manifests.refresh(&tenant()).await.unwrap().blocks.clone();
        blocks.sort_by_key(BlockMeta::arrival);
        blocks.iter().map(|block| block.id).collect()
    }

    pub async fn rows_of(&self, blocks: &[BlockId]) -> Vec<u32> {
        let mut rows = Vec::new();
        for id in blocks {
            let content = self.get(&paths::object(&tenant(), LOGS, *id, "rows")).await;
            rows.extend(serde_json::from_slice::<Vec<u32>>(content.trim_ascii_end()).unwrap());
        }
        rows.sort_unstable();
        rows
    }

    pub async fn rows(&self) -> Vec<u32> {
        self.rows_of(&self.blocks().await).await
    }

    pub async fn replace(&self, inputs: &[BlockId], rows: &[u32]) {
        self.replace_padded(inputs, rows, 0).await;
    }

    pub async fn replace_padded(&self, inputs: &[BlockId], rows: &[u32], padding: usize) {
        let content = format!("{rows:?}") + &" ".repeat(padding);
        let object = ObjectMeta { size: content.len() as u64, crc32c: crc32c::crc32c(content.as_bytes()) };
        let block = [BlockMeta {
            id: BlockId::generate(),
            level: 0,
            min_t: 0,
            max_t: 0,
            series: 1,
            samples: rows.len() as u64,
            objects: BTreeMap::from([("rows".to_owned(), object)]),
            log: Vec::new(),
            seq: 0,
            seq_min: 0,
            applied: Vec::new(),
        }];
        self.put(paths::object(&tenant(), LOGS, block[0].id, "rows").as_ref(), content).await;
        self.manifests
            .commit(&tenant(), |manifest| manifest.with_merge(inputs, &block, now_ms()))
            .await
            .unwrap();
    }

    /// Cleans up without a delay, and returns how many blocks it deleted.
    pub async fn clean(&self, now_ms: i64) -> usize {
        let compaction = Compaction::new(self.store.clone(), self.manifests.clone());
        let options = CompactionOptions { delete_delay_ms: 0, ..CompactionOptions::default() };
        clean_tenant(&compaction, &tenant(), now_ms, &options).await.unwrap().retired.len()
    }

    pub async fn back_up_to(&self, backups: &Self) -> Result<String> {
        back_up(&self.location(), &backups.location(), &BackupOptions::default(), &quiet()).await
    }

    pub async fn restore_to(&self, target: &Self, number: Option<u64>) -> Result<String> {
        let options = RestoreOptions { number, ..RestoreOptions::default() };
        restore(&self.location(), &target.location(), &options, &quiet()).await
    }

    pub async fn restored(&self, number: Option<u64>) -> Result<Self> {
        let target = Self::new();
        self.restore_to(&target, number).await.map(|_| target)
    }
}
