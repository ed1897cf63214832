//! Simulated queriers, and concurrent block merges. Invariant: a query's result contains every row acknowledged before
//! the query started, and no duplicates.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use rand::{RngExt as _, rngs::StdRng};
use sextant_storage::{Manifest, Manifests, StorageError, upload_block};
use tokio::time::Instant;

use super::{
    blocks,
    head::{Row, TENANTS},
    world::{SHARD, World},
};

const PATIENCE: Duration = Duration::from_secs(8);
/// How long a querier may use a manifest without refreshing it (`ManifestOptions::max_age`).
const MANIFEST_AGE_MAX: Duration = Duration::from_secs(5);

/// Rows that were acknowledged, in this order.
#[derive(Debug, Default)]
pub struct Rows {
    acknowledged: [Vec<Row>; TENANTS],
}

impl Rows {
    pub fn acknowledge(&mut self, tenant: usize, row: Row) {
        self.acknowledged[tenant].push(row);
    }

    /// Checks the result of a query that started when `known` rows had been acknowledged.
    fn judge(&self, tenant: usize, known: usize, answer: &[Row]) -> Option<String> {
        let mut times = BTreeMap::new();
        answer.iter().for_each(|row| *times.entry(*row).or_insert(0) += 1);
        if let Some((row, n)) = times.iter().find(|(_, n)| **n > 1) {
            return Some(format!("row {row:x} of tenant {tenant} is there {n} times"));
        }
        let missing = self.acknowledged[tenant][..known].iter().find(|row| !times.contains_key(row));
        missing.map(|row| format!("row {row:x} of tenant {tenant} is missing, which was acknowledged"))
    }
}

pub struct Reader {
    world: Arc<World>,
    slot: u64,
    manifests: Manifests,
    random: StdRng,
    in_use: [Option<(Arc<Manifest>, Instant)>; TENANTS],
}

impl Reader {
    pub fn new(world: Arc<World>, slot: u64) -> Self {
        let (manifests, random) =
            (blocks::manifests(&world, slot, None), world.random(&format!("reader {slot}")));
        Self { world, slot, manifests, random, in_use: Default::default() }
    }

    pub async fn run(mut self, until_ms: u64) {
        while self.world.now_ms() < until_ms && !self.world.is_violated() {
            tokio::time::sleep(Duration::from_millis(self.random.random_range(0..500))).await;
            self.world.align(self.slot).await;
            let tenant = self.random.random_range(0..TENANTS);
            if self.random.random_bool(0.15) {
                // Failed operations are retried later.
                let _ = self.merge(tenant).await;
            } else {
                self.query(tenant).await;
            }
        }
    }

    /// Queries all rows of a tenant. Returns whether the query succeeded.
    pub async fn query(&mut self, tenant: usize) -> bool {
        let known = self.world.rows.lock().acknowledged[tenant].len();
        let answer = self.answer(tenant).await;
        self.world
            .note(|| format!("query of {tenant}: {:?}, {known} are known", answer.as_ref().map(Vec::len)));
        self.world.count(|c| if answer.is_some() { c.queries += 1 } else { c.queries_failed += 1 });
        let Some(answer) = answer else { return false };
        if let Some(wrong) = self.world.rows.lock().judge(tenant, known, &answer) {
            self.world.violate(wrong);
        }
        true
    }

    async fn answer(&mut self, tenant: usize) -> Option<Vec<Row>> {
        let id = blocks::tenant(tenant);
        let in_use = self.in_use[tenant].take().filter(|(_, asked)| asked.elapsed() < MANIFEST_AGE_MAX);
        let mut manifest = match in_use {
            Some((manifest, asked)) => {
                self.in_use[tenant] = Some((Arc::clone(&manifest), asked));
                manifest
            }
            None => self.newest(tenant).await?,
        };
        let mut rows = loop {
            match self.recent(tenant, &manifest).await? {
                Ok(rows) => break rows,
                Err(too_old) => {
                    let newest = self.newest(tenant).await?;
                    if newest.version == manifest.version {
                        self.world.violate(format!("{too_old:?}, and the newest manifest covers no more"));
                        return None;
                    }
                    manifest = newest;
                }
            }
        };
        match blocks::read(self.manifests.store(), &id, manifest.blocks.iter()).await {
            Ok(flushed) => rows.extend(flushed),
            Err(e @ object_store::Error::NotFound { .. }) => {
                self.world.violate(format!("a manifest names a block that is not there: {e}"));
                return None;
            }
            Err(_) => return None,
        }
        Some(rows)
    }

    async fn newest(&mut self, tenant: usize) -> Option<Arc<Manifest>> {
        let asked = Instant::now();
        let newest = self.manifests.refresh(&blocks::tenant(tenant)).await.ok()?;
        self.in_use[tenant] = Some((Arc::clone(&newest), asked));
        Some(newest)
    }

    /// The rows after the manifest's covered position, from the shard's leader.
    async fn recent(
        &mut self,
        tenant: usize,
        manifest: &Manifest,
    ) -> Option<Result<Vec<Row>, super::head::TooOld>> {
        let (_, up) = self.world.leader(SHARD)?;
        let barrier = tokio::time::timeout(PATIENCE, up.shard().read_barrier()).await;
        // The rows are read while the response is sent.
        let ms_max = if self.random.random_bool(0.1) { 3000 } else { 30 };
        tokio::time::sleep(Duration::from_millis(self.random.random_range(0..ms_max))).await;
        self.world.align(self.slot).await;
        if up.is_down() || !matches!(barrier, Ok(Ok(_))) {
            return None;
        }
        let after = manifest.covered(blocks::SHARD);
        Some(up.shard().state_machine().with_head(|h| h.after(tenant, after)))
    }

    /// Merges the oldest blocks of a tenant, as the compactor does.
    async fn merge(&mut self, tenant: usize) -> Result<(), StorageError> {
        let id = blocks::tenant(tenant);
        let manifest = self.manifests.refresh(&id).await?;
        let n = self.random.random_range(2..5);
        let mut inputs: Vec<_> = manifest.blocks.iter().collect();
        inputs.sort_by_key(|b| b.seq);
        inputs.truncate(n);
        if inputs.len() < n {
            return Ok(());
        }
        let Ok(rows) = blocks::read(self.manifests.store(), &id, inputs.iter().copied()).await else {
            return Ok(());
        };
        let mut files = blocks::write(&mut self.random, &self.world, &rows, 0, 0);
        files.meta.level = 1;
        files.meta.log = inputs.iter().flat_map(|b| b.log.clone()).collect();
        files.meta.seq = inputs.iter().map(|b| b.seq).max().unwrap_or(0);
        files.meta.seq_min = inputs.iter().map(|b| b.seq_min).min().unwrap_or(0);
        upload_block(self.manifests.store(), &id, &files).await?;
        let inputs: Vec<_> = inputs.iter().map(|b| b.id).collect();
        let merged = |m: &Manifest| match m.block(files.meta.id) {
            // The response to the commit was lost.
            Some(_) => Ok(m.clone()),
            None => m.with_merge(&inputs, std::slice::from_ref(&files.meta), 0),
        };
        blocks::commit(&self.manifests, &mut self.random, &id, merged).await?;
        self.world.count(|c| c.merges += 1);
        Ok(())
    }

    /// Whether all rows that were acknowledged are in blocks, each once.
    pub async fn is_all_in_blocks(&mut self, tenant: usize) -> Result<(), String> {
        let manifest = self.newest(tenant).await.ok_or("no manifest")?;
        let read =
            blocks::read(self.manifests.store(), &blocks::tenant(tenant), manifest.blocks.iter()).await;
        let answer = read.map_err(|e| e.to_string())?;
        let rows = self.world.rows.lock();
        rows.judge(tenant, rows.acknowledged[tenant].len(), &answer).map_or(Ok(()), Err)
    }
}
