//! Takes a backup: pin, snapshot, copy the blocks, commit the index, prune.
//!
//! A pin only saves work. If a block is gone, as under a compactor that knows no pins, the backup starts over with a new snapshot and keeps
//! what it has copied. It does the same if another backup takes its number.

use std::{
    collections::{HashMap, HashSet},
    num::NonZeroUsize,
    sync::atomic::Ordering::Relaxed,
};

use anyhow::{Result, bail, ensure};
use futures::{FutureExt, TryStreamExt, future::LocalBoxFuture};
use sextant_model::clock::now_ms;
use sextant_runtime::fault;
use sextant_storage::BlockPin;

use crate::{
    Location, Progress,
    index::{Entry, FORMAT, Index},
    inventory::{Inventory, PathHash},
    progress::size,
    prune::prune,
    repository::{DAMAGED, Listed, Purpose, Repository, index_path},
    restore::RESTORING,
    snapshot::{Capture, Snapshot},
    transfer::{Damage, OBJECTS_AT_ONCE, Origin},
};

const KEEP_DEFAULT: NonZeroUsize = NonZeroUsize::new(7).unwrap();
/// Each snapshot leaves less to copy, unless the source changes faster than the copy proceeds.
const SNAPSHOTS_MAX: usize = 20;

/// Flushes the installation that uses the source.
pub type Flush = Box<dyn Fn() -> LocalBoxFuture<'static, Result<()>>>;

#[derive(Default)]
pub struct BackupOptions {
    /// Set if the installation has just been flushed. A snapshot with span metrics flushes it again.
    pub flush: Option<Flush>,
    /// How many backups remain. By default, the number that was given last.
    pub keep: Option<NonZeroUsize>,
}

/// Adds a backup of `source` to `destination`, and returns a line about it.
pub fn back_up<'a>(
    source: &'a Location,
    destination: &'a Location,
    options: &'a BackupOptions,
    progress: &'a Progress,
) -> LocalBoxFuture<'a, Result<String>> {
    let work = async move {
        ensure!(
            source.top().await?.iter().any(|name| name == "tenants" || name == "alerting"),
            "{source} holds no data of Sextant; check --object-store with its prefix, or --data-dir"
        );
        ensure!(source.get(&RESTORING.into()).await?.is_none(), "{source} holds an incomplete restore");
        let repository = Repository(destination, Purpose::Backups);
        repository.claim(source).await?;
        let (index, copied) = add_backup(source, repository, options, progress).await?;
        Ok(format!("{index} is complete and verified; copied {}\n", size(copied)))
    };
    progress.during(work.boxed_local())
}

/// Returns the new backup, and the bytes that were copied for it.
pub(crate) async fn add_backup(
    source: &Location,
    repository: Repository<'_>,
    options: &BackupOptions,
    progress: &Progress,
) -> Result<(Index, u64)> {
    let mut backup = Backup {
        source,
        repository,
        options,
        progress,
        pin: BlockPin::new(source.store.clone()),
        inventory: Inventory::new(repository, progress),
        unreadable: HashSet::new(),
    };
    let index = Box::pin(backup.run()).await;
    backup.pin.release().await;
    let (index, copied) = (index?, backup.inventory.copied_bytes.load(Relaxed));
    if let Err(error) = prune(repository, &index, backup.inventory, progress).await {
        progress.warn(&format!("what older backups left is not removed yet: {error:#}"));
    }
    Ok((index, copied))
}

struct Backup<'a> {
    source: &'a Location,
    repository: Repository<'a>,
    options: &'a BackupOptions,
    progress: &'a Progress,
    pin: BlockPin,
    inventory: Inventory<'a>,
    /// The source's objects that an attempt could not read. If a later snapshot lists one, no compactor has deleted it.
    unreadable: HashSet<PathHash>,
}

impl Backup<'_> {
    async fn run(&mut self) -> Result<Index> {
        for _ in 0..SNAPSHOTS_MAX {
            let earlier = self.repository.backups().await?;
            let number = next_number(&earlier);
            match Box::pin(self.attempt(&earlier, number)).await {
                Ok(Some(index)) => return Ok(index),
                Ok(None) => {
                    self.progress.begin("blocks could not be read; starting over with what is copied", 0)
                }
                // The other backup may also have pruned what this one needed.
                Err(_) if self.repository.backups().await.is_ok_and(|now| next_number(&now) != number) => {
                    self.progress
                        .begin("another backup finished first; starting over with what is copied", 0);
                }
                Err(error) => return Err(error),
            }
        }
        bail!(
            "no backup was made, because {SNAPSHOTS_MAX} snapshots in a row were outdated before they were copied; \
             raise compactor.delete_delay or stop the compactors, and repeat the command"
        )
    }

    /// Returns `None` if it needs a new snapshot.
    async fn attempt(&mut self, earlier: &[Listed], number: u64) -> Result<Option<Index>> {
        let destination = self.repository.0;
        self.progress.begin("listing what is already copied", 0);
        self.inventory.refresh().await?;
        let is_damaged = destination.get(&DAMAGED.into()).await?.is_some();
        let previous = self.previous(earlier, is_damaged).await?;

        self.progress.begin("taking a snapshot", 0);
        if let Err(error) = self.pin.hold_all().await {
            self.progress
                .warn(&format!("cannot pin the blocks, so a merge may make the backup start over, and late spans may count twice: {error}"));
        }
        let taken_ms = now_ms();
        let capture = Capture::new(self.source, &self.inventory, number, previous.as_ref());
        let Snapshot { manifests, others, block_bytes, wanted, wanted_bytes } =
            Box::pin(capture.run(self.options.flush.as_ref(), self.progress)).await?;
        // Otherwise the pin holds too much, and delays the counts of late spans, until its next renewal.
        let _ = self.pin.hold_only(&wanted).await;
        let index = Index {
            format: FORMAT,
            number,
            taken_ms,
            source: self.source.to_string(),
            is_flushed: self.options.flush.is_some(),
            keep: self.options.keep.or(previous.as_ref().map(|index| index.keep)).unwrap_or(KEEP_DEFAULT),
            bytes: block_bytes + manifests.iter().chain(&others).map(|entry| entry.size).sum::<u64>(),
            markers: Vec::new(),
            manifests,
            others,
        };
        if let Some(previous) = previous {
            self.compare(&index, &previous)?;
        }

        self.progress.begin(&format!("copying {} blocks", wanted.len()), wanted_bytes);
        if !self.copy_blocks(&index).await? {
            return Ok(None);
        }
        self.commit(&index).await?;
        if is_damaged {
            // Otherwise the next backup reads everything too.
            let _ = destination.delete(&DAMAGED.into()).await;
        }
        Ok(Some(index))
    }

    /// The newest readable index. The inventory relies on it, unless the repository is damaged.
    async fn previous(&mut self, earlier: &[Listed], is_damaged: bool) -> Result<Option<Index>> {
        for listed in earlier.iter().rev() {
            match self.repository.index(listed.number).await? {
                Ok(index) if is_damaged => return Ok(Some(index)),
                Ok(index) => {
                    return self.inventory.trust(&index, listed.written_ms).await.map(|()| Some(index));
                }
                Err(error) => self.progress.warn(&format!("{error:#}")),
            }
        }
        Ok(None)
    }

    /// Keeps the backups of a damaged source from displacing good ones. Sextant never removes a manifest, not even a deleted tenant's.
    fn compare(&self, index: &Index, previous: &Index) -> Result<()> {
        fn directory_and_version(entry: &Entry) -> (&str, &str) {
            entry.path.as_ref().rsplit_once('/').unwrap_or_default()
        }
        let present: HashMap<&str, &str> = index.manifests.iter().map(directory_and_version).collect();
        for (directory, version) in previous.manifests.iter().map(directory_and_version) {
            match present.get(directory) {
                None => bail!(
                    "no backup was made, because {} has lost {directory}, which backup {} has; if that is intended, back up to a new location",
                    self.source,
                    previous.number
                ),
                Some(now) if *now < version => self.progress.warn(&format!(
                    "{directory} is older than in backup {}; unless you have restored an earlier backup, the source is damaged",
                    previous.number
                )),
                Some(_) => {}
            }
        }
        if index.bytes < previous.bytes / 2 {
            self.progress.warn(&format!("the source has less than half the bytes of {previous}"));
        }
        Ok(())
    }

    /// Returns whether all blocks are in the repository.
    async fn copy_blocks(&mut self, index: &Index) -> Result<bool> {
        let (source, inventory) = (self.source, &self.inventory);
        let copy = |entry: Entry| async move {
            let damage = Damage::of(inventory.add(&entry, Origin::Object(source, &entry.path)).await)?;
            Ok((PathHash::of(&entry.path), damage))
        };
        let mut copies = self.repository.blocks(index).map_ok(copy).try_buffer_unordered(OBJECTS_AT_ONCE);
        let mut is_complete = true;
        while let Some((path, damage)) = copies.try_next().await? {
            let Some(damage) = damage else { continue };
            ensure!(
                self.unreadable.insert(path),
                "no backup was made, because the source is damaged: {damage}; see `sextant blocks verify`"
            );
            is_complete = false;
        }
        self.progress.show();
        Ok(is_complete)
    }

    async fn commit(&self, index: &Index) -> Result<()> {
        let destination = self.repository.0;
        self.progress.begin("verifying", 0);
        let keys = self.repository.entries(index).map_ok(|entry| PathHash::of(&self.repository.key(&entry)));
        let mut missing: HashSet<PathHash> = keys.try_collect().await?;
        let mut objects = self.repository.objects();
        while let Some(object) = objects.try_next().await? {
            missing.remove(&PathHash::of(&object.location));
        }
        ensure!(
            missing.is_empty(),
            "no backup was made, because {} objects have vanished from {destination}",
            missing.len()
        );
        fault::hit("backup.before_commit")?;
        let encoded = index.encode()?;
        // The number is free again if later backups have pruned it.
        let is_next = next_number(&self.repository.backups().await?) == index.number;
        ensure!(
            is_next && destination.create(&index_path(index.number), encoded.clone()).await? == encoded,
            "{destination} has another backup {}",
            index.number
        );
        Ok(())
    }
}

fn next_number(backups: &[Listed]) -> u64 {
    backups.last().map_or(1, |last| last.number.saturating_add(1))
}
