//! A model of the flush (`ingester/src/flush.rs`): the same steps in the same order, on the real group and the real manifests.
//! One task seals, releases and checkpoints; one per tenant writes blocks. At each step the process may die, stall, or lose its leadership.

use std::{sync::Arc, time::Duration};

use rand::{RngExt as _, rngs::StdRng};
use sextant_replication::{CheckpointError, NodeId};
use sextant_storage::{Manifest, Manifests, StorageError, upload_block};

use super::{
    blocks,
    clients::{self, Outcome},
    disk::Crash,
    head::{Applied, Command, Generation, HEAVY, TENANTS},
    world::{LEDGER, SHARD, Up, World},
};

const WITHIN: Duration = Duration::from_secs(3);
/// A tenant is sealed at this many rows.
const FLUSH_ROWS: usize = 12;

/// Where a flush can be interrupted: the ingester's fault points.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    BeforeSeal,
    AfterSeal,
    AfterUpload,
    AfterManifest,
    AfterFlushed,
    AfterCheckpoint,
}

/// A flush task of one incarnation of a node.
pub struct Flusher {
    world: Arc<World>,
    id: u64,
    up: Up,
    manifests: Manifests,
    random: StdRng,
    slot: u64,
    /// Position of the last checkpoint that this process made.
    checkpointed: u64,
    attempt: u64,
    has_run: bool,
}

type Result<T, E = String> = std::result::Result<T, E>;

fn text(e: impl ToString) -> String {
    e.to_string()
}

impl Flusher {
    pub fn spawn(world: &Arc<World>, id: u64, up: &Up) {
        tokio::spawn(Self::new(world.clone(), id, up.clone(), 7 + id).run(None));
        for tenant in 0..TENANTS {
            let slot = 16 + (id - 1) * TENANTS as u64 + tenant as u64;
            tokio::spawn(Self::new(world.clone(), id, up.clone(), slot).run(Some(tenant)));
        }
    }

    fn new(world: Arc<World>, id: u64, up: Up, slot: u64) -> Self {
        let manifests = blocks::manifests(&world, slot, Some((up.machine.clone(), up.start)));
        let random = world.random(&format!("flusher {slot} {}", up.start));
        let checkpointed = up.shard().state_machine().with_head(|h| h.first_position());
        let attempt = ((0x80 + id) << 56) | (up.start << 32);
        Self { world, id, up, manifests, random, slot, checkpointed, attempt, has_run: false }
    }

    /// Flushes one tenant, or maintains the shard, until the process is down.
    async fn run(mut self, tenant: Option<usize>) {
        let mut pause = 0;
        loop {
            tokio::time::sleep(Duration::from_millis(self.random.random_range(30..300) + pause)).await;
            self.world.align(self.slot).await;
            if self.up.is_down() {
                return;
            }
            let done = match tenant {
                Some(tenant) => self.flush_oldest(tenant).await,
                None => self.tend().await,
            };
            pause = match done {
                Ok(()) => 0,
                Err(error) => {
                    self.world.count(|c| c.flush_failures += 1);
                    self.world.note(|| format!("flush of node {}: {error}", self.id));
                    (pause * 2).clamp(200, 3000)
                }
            };
        }
    }

    async fn tend(&mut self) -> Result<()> {
        if self.up.wants_checkpoint(LEDGER) && self.random.random_bool(0.3) {
            checkpoint_ledger(&self.world, self.id, &self.up, self.slot).await;
        }
        let grace = Duration::from_millis(if self.random.random_bool(0.5) { 0 } else { 4000 });
        let checkpointed = self.checkpointed;
        self.head(|h| h.reap(checkpointed, grace));
        if !self.up.shard().is_leader() {
            return self.checkpoint_released().await;
        }
        if self.head(|h| h.position()) == 0 {
            self.begin_positions().await?;
        }
        self.start_run().await?;
        self.release_flushed().await?;
        let Some(seal) = self.due_seal() else { return Ok(()) };
        self.hit(Step::BeforeSeal).await?;
        self.propose(seal).await?;
        self.world.count(|c| if seal == Command::Seal { c.shard_seals += 1 } else { c.partition_seals += 1 });
        self.hit(Step::AfterSeal).await
    }

    /// A third of the clusters start in format 1 and are upgraded under load.
    async fn start_run(&mut self) -> Result<()> {
        let upgrade_ms = self.world.random("upgrade").random_range(0..18_000u64).saturating_sub(12_000);
        if !self.has_run && self.world.now_ms() >= upgrade_ms {
            let is_upgrade = self.head(|h| !h.is_format_2() && !h.active().is_empty());
            let run = self.random.random();
            self.propose(Command::StartRun(run)).await?;
            self.world.count(|c| c.upgrades += u64::from(is_upgrade));
            self.has_run = true;
        }
        Ok(())
    }

    /// Age and WAL size seal the whole shard; a tenant's size seals only that tenant.
    fn due_seal(&mut self) -> Option<Command> {
        let is_old = self.world.is_calm() || self.random.random_bool(0.08);
        let is_wal_large = self.up.wants_checkpoint(SHARD);
        self.head(|h| {
            let awaits_checkpoint = h.sealed().iter().any(|g| g.released.is_none() && g.checkpoint.is_some());
            if !h.active().is_empty() && (is_old || (is_wal_large && !awaits_checkpoint)) {
                return Some(Command::Seal);
            }
            let full = h.active().rows.iter().position(|rows| rows.len() >= FLUSH_ROWS)?;
            Some(if h.is_format_2() { Command::SealPartition(full) } else { Command::Seal })
        })
    }

    fn head<T>(&self, f: impl FnOnce(&mut super::head::Head) -> T) -> T {
        self.up.shard().state_machine().with_head(f)
    }

    /// Starts a new WAL after all positions that the manifests cover.
    async fn begin_positions(&mut self) -> Result<()> {
        let mut covered = 0;
        for tenant in self.manifests.tenants().await.map_err(text)? {
            let manifest = self.manifests.refresh(&tenant).await.map_err(text)?;
            covered = manifest.known_position(blocks::SHARD).max(covered);
        }
        self.propose(Command::Begin(covered)).await.map(|_| ())
    }

    async fn propose(&mut self, command: Command) -> Result<Applied> {
        self.attempt += 1;
        let proposed = clients::propose(&self.world, &self.up, SHARD, self.attempt, command, 0, true).await;
        self.world.align(self.slot).await;
        match proposed {
            Outcome::Acknowledged(applied) => Ok(applied),
            other => Err(format!("{command:?}: {other:?}")),
        }
    }

    /// Passes a fault point.
    async fn hit(&mut self, step: Step) -> Result<()> {
        let (world, id) = (Arc::clone(&self.world), self.id);
        world.note(|| format!("node {id} flushes: {step:?}"));
        let chance = if world.is_calm() { 100 } else { self.random.random_range(0..100) };
        match chance {
            0..4 => {
                let how = if self.random.random_bool(0.5) { Crash::Power } else { Crash::Process };
                if !self.up.is_down() {
                    world.count(|c| c.crash_at(step));
                    world.crash(id, how);
                }
            }
            4..8 => {
                world.count(|c| c.flush_stalls += 1);
                tokio::time::sleep(Duration::from_millis(self.random.random_range(500..8000))).await;
            }
            8..12 => {
                let others = self.up.shard().metrics().voters;
                let to = others[self.random.random_range(0..others.len())];
                if to != NodeId(id) && self.up.shard().transfer_leadership(to, WITHIN).await.is_ok() {
                    world.count(|c| c.hand_overs_within_a_flush += 1);
                }
            }
            _ => {}
        }
        world.align(self.slot).await;
        if self.up.is_down() { Err("the process is down".to_owned()) } else { Ok(()) }
    }

    async fn release_flushed(&mut self) -> Result<()> {
        let (sealed, is_format_2) = self.head(|h| (h.sealed().to_vec(), h.is_format_2()));
        let mut has_skipped = false;
        for generation in sealed.iter().filter(|g| g.released.is_none()) {
            match generation.end.filter(|_| !(0..TENANTS).any(|t| generation.is_pending(t))) {
                Some(end) => {
                    self.propose(if is_format_2 { Command::Release(end) } else { Command::Flushed(end) })
                        .await?;
                    self.world.count(|c| {
                        c.flushes += 1;
                        c.releases_out_of_order += u64::from(has_skipped);
                    });
                    self.hit(Step::AfterFlushed).await?;
                }
                None if is_format_2 => has_skipped = true,
                None => break,
            }
        }
        self.checkpoint_released().await
    }

    async fn flush_oldest(&mut self, tenant: usize) -> Result<()> {
        let oldest = self.head(|h| h.sealed().iter().find(|g| g.is_pending(tenant)).cloned());
        if let Some(generation) = oldest.filter(|_| self.up.shard().is_leader())
            && let Some(end) = generation.end
        {
            self.store_block(&generation, end, tenant).await?;
            self.head(|h| h.mark_flushed(end, tenant));
        }
        Ok(())
    }

    async fn confirm(&self) -> Result<()> {
        let barrier = self.up.shard().read_barrier().await;
        self.world.align(self.slot).await;
        barrier.map(drop).map_err(text)
    }

    async fn store_block(&mut self, generation: &Generation, end: u64, tenant: usize) -> Result<()> {
        let (id, rows) = (blocks::tenant(tenant), &generation.rows[tenant]);
        self.confirm().await?;
        if self.covered(tenant).await? >= end {
            return Ok(());
        }
        let files = blocks::write(&mut self.random, &self.world, rows, generation.first[tenant], end);
        upload_block(self.manifests.store(), &id, &files).await.map_err(text)?;
        self.hit(Step::AfterUpload).await?;
        let (meta, run) = ([files.meta], self.head(|h| h.run_at(end)));
        let flushed = |m: &Manifest| {
            if m.covered(blocks::SHARD) >= end {
                return Err(StorageError::Stale { tenant: id.to_string(), reason: "covered".to_owned() });
            }
            Ok(m.with_flush(blocks::SHARD, end, &meta)?.with_covered_run(blocks::SHARD, run))
        };
        match blocks::commit(&self.manifests, &mut self.random, &id, flushed).await {
            Ok(_) => {}
            // Another leader flushed the same entries first; its block has these rows, ours is an orphan.
            Err(StorageError::Stale { .. }) if self.covered(tenant).await? >= end => {
                self.world.count(|c| c.blocks_of_the_second += 1);
                return Ok(());
            }
            Err(e) => return Err(text(e)),
        }
        self.world.count(|c| {
            c.blocks += 1;
            c.blocks_of_the_heavy_tenant += u64::from(tenant == HEAVY);
        });
        self.hit(Step::AfterManifest).await
    }

    /// The position that a tenant's newest manifest covers. There is only one WAL history, so no leader may ever be fenced.
    async fn covered(&self, tenant: usize) -> Result<u64> {
        let manifest = self.manifests.refresh(&blocks::tenant(tenant)).await.map_err(text)?;
        let (covered, run) = (manifest.covered(blocks::SHARD), manifest.covered_run(blocks::SHARD));
        let is_ours = || self.head(|h| covered <= h.position() && h.run_at(covered) == run);
        if !is_ours() {
            self.world.count(|c| c.flushes_of_the_deposed += 1);
            self.confirm().await?;
            if !is_ours() && !self.up.is_down() {
                self.world
                    .violate(format!("node {} leads and is fenced by run {run:?} at {covered}", self.id));
            }
        }
        Ok(covered)
    }

    /// Makes a checkpoint at the newest whole-shard seal that is in blocks with everything before it. Every member does.
    async fn checkpoint_released(&mut self) -> Result<()> {
        let candidate = self.head(|h| h.checkpoint_candidate().cloned());
        let Some(Generation { end: Some(end), checkpoint: Some((index, checkpoint)), .. }) = candidate else {
            return Ok(());
        };
        if end <= self.checkpointed {
            return Ok(());
        }
        match self.up.shard().checkpoint(index, checkpoint).await {
            // This member installed its leader's checkpoint, which is newer.
            Ok(()) | Err(CheckpointError::Backwards { .. }) => {}
            Err(e) => return Err(text(e)),
        }
        self.world.align(self.slot).await;
        self.checkpointed = self.checkpointed.max(end);
        self.world.count(|c| c.checkpoints += 1);
        self.hit(Step::AfterCheckpoint).await
    }
}

/// A checkpoint of the ledger. The shard's are made by its flushes.
pub async fn checkpoint_ledger(world: &World, id: u64, up: &Up, slot: u64) {
    let group = &up.groups[LEDGER];
    let (index, app) = group.state_machine().checkpoint();
    if index == 0 {
        return;
    }
    let result = group.checkpoint(index, app).await;
    world.align(slot).await;
    world.note(|| format!("checkpoint of node {id} at {index}: {result:?}"));
    match result {
        Ok(()) => world.count(|c| {
            c.checkpoints += 1;
            c.deferred_purges += u64::from(up.is_unpurged(LEDGER));
        }),
        Err(CheckpointError::Backwards { .. } | CheckpointError::Io { .. }) => {}
        Err(CheckpointError::Stopped(_)) => {}
        Err(_) if up.is_down() || !group.is_running() => {}
        Err(other) => world.violate(format!("checkpoint of node {id} at {index}: {other}")),
    }
}
