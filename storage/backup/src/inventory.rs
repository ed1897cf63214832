//! What a repository holds, and which of it needs no further check. Objects are known by a hash, so that millions fit in memory.

use std::{
    collections::{HashMap, HashSet},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use anyhow::Result;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use parking_lot::Mutex;
use sextant_runtime::fault;
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Progress,
    index::{Entry, Index},
    repository::Repository,
    transfer::{Damage, Origin, Transfers},
};

/// The hash of a path.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct PathHash(u64);

impl PathHash {
    pub(crate) fn of(path: &Path) -> Self {
        Self(xxh3_64(path.as_ref().as_bytes()))
    }
}

pub(crate) struct Stored {
    size: u64,
    written_ms: i64,
}

pub(crate) struct Inventory<'a> {
    repository: Repository<'a>,
    progress: &'a Progress,
    transfers: Transfers<'a>,
    /// The objects from before the snapshot.
    pub(crate) listed: HashMap<PathHash, Stored>,
    verified: Mutex<HashSet<PathHash>>,
    pub(crate) copied_bytes: AtomicU64,
}

impl<'a> Inventory<'a> {
    pub(crate) fn purpose(&self) -> crate::repository::Purpose {
        self.repository.1
    }

    pub(crate) fn new(repository: Repository<'a>, progress: &'a Progress) -> Self {
        Self {
            repository,
            progress,
            transfers: Transfers::new(repository.0, progress),
            listed: HashMap::new(),
            verified: Mutex::default(),
            copied_bytes: AtomicU64::new(0),
        }
    }

    pub(crate) async fn refresh(&mut self) -> Result<()> {
        self.listed.clear();
        let mut objects = self.repository.objects();
        while let Some(object) = objects.try_next().await? {
            let stored = Stored { size: object.size, written_ms: object.last_modified.timestamp_millis() };
            self.listed.insert(PathHash::of(&object.location), stored);
        }
        self.verified.get_mut().retain(|key| self.listed.contains_key(key));
        Ok(())
    }

    /// Relies on an earlier backup's checks of the blocks that have not been written since its index. The rest is small, and is read again.
    pub(crate) async fn trust(&mut self, index: &Index, written_ms: i64) -> Result<()> {
        let mut entries = self.repository.blocks(index);
        while let Some(entry) = entries.next().await {
            match entry {
                Ok(entry) => {
                    let key = PathHash::of(&self.repository.key(&entry));
                    if self
                        .listed
                        .get(&key)
                        .is_some_and(|o| o.size == entry.size && o.written_ms < written_ms)
                    {
                        self.verified.get_mut().insert(key);
                    }
                }
                Err(error) => self.progress.warn(&format!(
                    "backup {} is damaged: {}",
                    index.number,
                    error.downcast::<Damage>()?
                )),
            }
        }
        Ok(())
    }

    pub(crate) fn has(&self, entry: &Entry) -> bool {
        self.verified.lock().contains(&PathHash::of(&self.repository.key(entry)))
    }

    /// Copies an object unless the repository has it intact.
    pub(crate) async fn add(&self, entry: &Entry, origin: Origin<'_>) -> Result<()> {
        if self.has(entry) {
            return Ok(());
        }
        let key = self.repository.key(entry);
        if !self.is_intact(entry, &key).await? {
            fault::hit("backup.copy")?;
            self.transfers.copy(entry, origin, &key).await?;
            self.copied_bytes.fetch_add(entry.size, Relaxed);
        }
        self.verified.lock().insert(PathHash::of(&key));
        Ok(())
    }

    async fn is_intact(&self, entry: &Entry, key: &Path) -> Result<bool> {
        if !self.listed.contains_key(&PathHash::of(key)) {
            return Ok(false);
        }
        let Some(damage) = self.transfers.check(entry, key).await? else { return Ok(true) };
        self.progress.warn(&format!("{damage}; copying it again"));
        Ok(false)
    }
}
