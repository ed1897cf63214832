//! Minimal blocks for the real manifests: an id, a WAL range, and one object that lists the rows.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use object_store::{ObjectStore, ObjectStoreExt as _};
use parking_lot::Mutex;
use rand::{RngExt as _, rngs::StdRng};
use sextant_model::TenantId;
use sextant_shard::ShardId;
use sextant_storage::{
    BlockFiles, BlockId, BlockMeta, GuardedStore, LogRange, METRICS, Manifest, ManifestOptions, Manifests,
    ObjectMeta, StorageError, StoreMetrics, paths, upload_block,
};
use ulid::Ulid;

use super::{
    bucket::Way,
    disk::Machine,
    head::{Row, TENANTS},
    world::World,
};

pub const SHARD: ShardId = ShardId(0);
const OBJECT: &str = "rows";
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

pub fn tenant(n: usize) -> TenantId {
    TenantId::new(&format!("tenant-{n}")).expect("a valid name")
}

/// One process's view of the manifests: the real implementation, over the simulated bucket.
pub fn manifests(world: &Arc<World>, slot: u64, sender: Option<(Machine, u64)>) -> Manifests {
    let start = sender.as_ref().map_or(0, |(_, start)| *start);
    let way = Way {
        bucket: world.bucket.clone(),
        world: Arc::downgrade(world),
        random: Mutex::new(world.random(&format!("bucket {slot} {start}"))),
        slot,
        sender,
    };
    over(Arc::new(GuardedStore::new(Arc::new(way), CALL_TIMEOUT, Arc::new(StoreMetrics::default()))))
}

fn over(store: Arc<dyn ObjectStore>) -> Manifests {
    // Omits what depends on the real clock or on randomness: old blocks, and the backoff after a lost race (see `commit`).
    let options = ManifestOptions {
        attempts_max: 1,
        block_age_max: Duration::from_millis(i64::MAX as u64),
        grace: Duration::from_secs(1 << 32),
        ..ManifestOptions::default()
    };
    Manifests::new(store, METRICS, options)
}

/// Stores rows from an earlier, lost WAL in the bucket. The new WAL must start after its positions.
pub async fn inherit(world: &Arc<World>) -> Result<(), StorageError> {
    let mut random = world.random("inherited");
    let manifests = over(Arc::new(world.bucket.clone()));
    for n in 0..TENANTS {
        let rows: Vec<Row> =
            (0..random.random_range(0..5)).map(|i| (0x7f << 32) + ((n as u64) << 8) + i).collect();
        let (id, end) = (tenant(n), random.random_range(1..2000));
        if rows.is_empty() {
            continue;
        }
        let files = write(&mut random, world, &rows, 1, end);
        upload_block(manifests.store(), &id, &files).await?;
        manifests.commit(&id, |m| m.with_flush(SHARD, end, std::slice::from_ref(&files.meta))).await?;
        rows.into_iter().for_each(|row| world.rows.lock().acknowledge(n, row));
    }
    Ok(())
}

/// `Manifests::commit` with seeded backoffs.
pub async fn commit(
    manifests: &Manifests,
    random: &mut StdRng,
    tenant: &TenantId,
    mut change: impl FnMut(&Manifest) -> Result<Manifest, StorageError> + Send,
) -> Result<Arc<Manifest>, StorageError> {
    for attempt in 1..64 {
        match manifests.commit(tenant, &mut change).await {
            Err(StorageError::Contended { .. }) => {}
            done => return done,
        }
        tokio::time::sleep(Duration::from_millis(random.random_range(0..=attempt.min(16) * 8))).await;
    }
    manifests.commit(tenant, change).await
}

/// A block with these rows, of the entries `from..=to`.
pub fn write(random: &mut StdRng, world: &World, rows: &[Row], from: u64, to: u64) -> BlockFiles {
    let bytes: Bytes = rows.iter().flat_map(|row| row.to_le_bytes()).collect();
    let object = ObjectMeta { size: bytes.len() as u64, crc32c: 0 };
    let meta = BlockMeta {
        id: BlockId(Ulid::from_parts(world.now_ms(), random.random())),
        level: 0,
        min_t: 0,
        max_t: 0,
        series: 1,
        samples: rows.len() as u64,
        objects: BTreeMap::from([(OBJECT.to_owned(), object)]),
        log: vec![LogRange { shard: SHARD.0, from, to }],
        seq: 0,
        seq_min: 0,
        applied: Vec::new(),
    };
    BlockFiles { signal: sextant_storage::METRICS, objects: vec![(OBJECT.to_owned(), bytes)], meta }
}

/// The rows of all these blocks.
pub async fn read<'a>(
    store: &Arc<dyn ObjectStore>,
    tenant: &TenantId,
    blocks: impl Iterator<Item = &'a BlockMeta>,
) -> object_store::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for block in blocks {
        let path = paths::object(tenant, METRICS, block.id, OBJECT);
        let mut tries = 1;
        let bytes = loop {
            let read = async { store.get(&path).await?.bytes().await };
            match read.await {
                Err(object_store::Error::Generic { .. }) if tries < 4 => tries += 1,
                done => break done?,
            }
        };
        rows.extend(bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes));
    }
    Ok(rows)
}
