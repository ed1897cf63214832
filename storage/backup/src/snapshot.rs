//! Captures what can change in a bucket: the manifests, and every object that is no part of a block.
//!
//! Manifests are read last, so a record that calls a deletion done never comes with the deleted rows. The objects wait in memory, so that
//! a slow destination does not stretch the moment of the snapshot.
//!
//! The checkpoints of span metrics come just before the manifests, with a flush in between. A checkpoint implies that the samples of all earlier
//! ones are stored, and nothing writes those of late spans again. One from after the last flush would lose the counts that are still in a head.
//! Generators write no counts of late spans while the pin holds every block, so the manifests have none of a later checkpoint.

use std::collections::{BTreeSet, HashMap};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::{ObjectMeta, path::Path};
use parking_lot::Mutex;
use sextant_storage::{BlockId, METRICS, ManifestOptions, Manifests, paths};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Flush, Location, Progress,
    index::{Content, Entry, Index, compress},
    inventory::Inventory,
    repository::{OWNER, Purpose},
    transfer::{Damage, OBJECTS_AT_ONCE, Origin, PART_BYTES, Reader},
};

/// Objects and directories that describe running processes.
const EPHEMERAL: [&str; 6] =
    ["backup/clock", "backup/pins", "cluster/heartbeat", "cluster/probes", "owner", "probe"];
const WAITING_BYTES_MAX: usize = 32 << 20;
/// A manifest can take a hundred MiB once it is decoded.
const MANIFESTS_AT_ONCE: usize = 4;
/// How often a directory is read while its newest object keeps being replaced.
const LISTINGS_MAX: usize = 20;

fn is_omitted(path: &Path, purpose: Purpose) -> bool {
    // A restore must not revive a session, a token or an alert that has ended since.
    let is_login =
        path.as_ref().starts_with("sessions/") && matches!(path.extension(), Some("session" | "token"));
    (is_login || path.as_ref() == "handover") && purpose == Purpose::Backups
        || EPHEMERAL.contains(&path.as_ref())
}

#[derive(Default)]
pub(crate) struct Snapshot {
    pub(crate) manifests: Vec<Entry>,
    pub(crate) others: Vec<Entry>,
    pub(crate) block_bytes: u64,
    /// The blocks with objects that remain to be copied or checked, and the size of those objects.
    pub(crate) wanted: Vec<BlockId>,
    pub(crate) wanted_bytes: u64,
}

#[derive(Default)]
struct Waiting {
    objects: Vec<(Entry, Bytes)>,
    bytes: usize,
}

/// A snapshot while it is taken.
pub(crate) struct Capture<'a> {
    source: &'a Location,
    inventory: &'a Inventory<'a>,
    number: u64,
    previous: HashMap<&'a Path, Content>,
    waiting: tokio::sync::Mutex<Waiting>,
    snapshot: Mutex<Snapshot>,
}

impl<'a> Capture<'a> {
    pub(crate) fn new(
        source: &'a Location,
        inventory: &'a Inventory<'a>,
        number: u64,
        previous: Option<&'a Index>,
    ) -> Self {
        let entries = previous.into_iter().flat_map(|index| index.others.iter().chain(&index.manifests));
        let previous = entries.map(|entry| (&entry.path, entry.content)).collect();
        Self { source, inventory, number, previous, waiting: Default::default(), snapshot: Mutex::default() }
    }

    /// Returns once everything but the blocks is in the repository.
    pub(crate) async fn run(self, flush: Option<&Flush>, progress: &Progress) -> Result<Snapshot> {
        let mut manifests = BTreeSet::new();
        let mut checkpoints = Vec::new();
        let mut directories = vec![Path::default()];
        while !directories.is_empty() {
            let reads = stream::iter(std::mem::take(&mut directories)).map(|path| self.directory(path));
            let found: Vec<Vec<Path>> = reads.buffer_unordered(OBJECTS_AT_ONCE).try_collect().await?;
            for siblings in &found {
                for path in siblings {
                    match below_signal(path) {
                        Some((signal, "manifest")) => {
                            manifests.insert((path.clone(), signal.to_owned()));
                        }
                        Some((_, "blocks")) if siblings.iter().any(|other| other.filename() == Some("manifest")) => {}
                        Some((_, "blocks")) => progress.warn(&format!(
                            "{path} has no manifest and is skipped; unless its first flush is under way, the source is damaged"
                        )),
                        _ if has_checkpoints(path) => checkpoints.push(path.clone()),
                        _ => directories.push(path.clone()),
                    }
                }
            }
        }
        let reads = stream::iter(&checkpoints).map(|path| self.directory(path.clone()));
        reads.buffer_unordered(OBJECTS_AT_ONCE).map_ok(drop).try_collect::<()>().await?;
        if let Some(flush) = flush
            && !checkpoints.is_empty()
        {
            flush().await?;
        }
        // That flush may be a tenant's first of these signals.
        for tenant in checkpoints.iter().filter_map(paths::tenant_of) {
            for signal in [METRICS, "spans"] {
                manifests.insert((paths::manifests(&tenant, signal), signal.to_owned()));
            }
        }
        let reads = stream::iter(&manifests).map(|(path, signal)| self.manifest(path, signal));
        reads.buffer_unordered(MANIFESTS_AT_ONCE).try_collect::<()>().await?;
        self.store(&mut *self.waiting.lock().await).await?;
        Ok(self.snapshot.into_inner())
    }

    /// Captures a directory's objects, and returns its directories.
    async fn directory(&self, path: Path) -> Result<Vec<Path>> {
        'listing: for _ in 0..LISTINGS_MAX {
            let mut listed = self.source.children(&path).await?;
            if listed.objects.iter().any(|object| object.location.filename() == Some(OWNER))
                && listed.common_prefixes.iter().any(|p| p.filename() == Some("probe"))
            {
                // Backups that lie inside their source would grow with every run.
                return Ok(Vec::new());
            }
            let mut entries = Vec::new();
            for object in listed
                .objects
                .iter()
                .rev()
                .filter(|object| !is_omitted(&object.location, self.inventory.purpose()))
            {
                match self.object(object).await? {
                    Some(entry) => entries.push(entry),
                    // Of an object with versions, the last one counts. If that is gone, the listing lacks its successor.
                    None if entries.is_empty() || object.size > PART_BYTES => continue 'listing,
                    None => {}
                }
            }
            self.snapshot.lock().others.extend(entries);
            listed.common_prefixes.retain(|path| !is_omitted(path, self.inventory.purpose()));
            return Ok(listed.common_prefixes);
        }
        bail!("the objects in {}/{path} change faster than they can be read", self.source)
    }

    /// Returns `None` if the object is gone, or is large and has changed.
    async fn object(&self, object: &ObjectMeta) -> Result<Option<Entry>> {
        let path = &object.location;
        if object.size <= PART_BYTES {
            let Some(bytes) = self.source.get(path).await? else { return Ok(None) };
            return self.hold(path, bytes).await.map(Some);
        }
        let copy = async {
            let entry =
                self.entry(path, object.size, Reader::new(self.source, path, object.size).hash().await?);
            self.inventory.add(&entry, Origin::Object(self.source, path)).await.map(|()| entry)
        };
        match copy.await {
            Err(error) if error.is::<Damage>() => Ok(None),
            copied => copied.map(Some),
        }
    }

    async fn manifest(&self, directory: &Path, signal: &str) -> Result<()> {
        let tenant =
            paths::tenant_of(directory).with_context(|| format!("{directory} names no valid tenant"))?;
        let manifests = Manifests::new(self.source.store.clone(), signal, ManifestOptions::default());
        let manifest = manifests.refresh(&tenant).await.with_context(|| self.source.to_string())?;
        if manifest.version == 0 {
            return Ok(());
        }
        let path = paths::manifest(&tenant, signal, manifest.version);
        let compressed = compress(&manifest.encode()?)?;
        let entry = self.hold(&path, compressed).await?;
        let mut snapshot = self.snapshot.lock();
        snapshot.manifests.push(entry);
        for block in &manifest.blocks {
            snapshot.block_bytes += block.bytes();
            let mut wanted = Entry::of_block(&tenant, signal, block);
            wanted.retain(|entry| !self.inventory.has(entry));
            if !wanted.is_empty() {
                snapshot.wanted.push(block.id);
                snapshot.wanted_bytes += wanted.iter().map(|entry| entry.size).sum::<u64>();
            }
        }
        Ok(())
    }

    fn entry(&self, path: &Path, size: u64, xxh3: u64) -> Entry {
        let since = match self.previous.get(path) {
            Some(Content::State { xxh3: before, since }) if *before == xxh3 => *since,
            _ => self.number,
        };
        Entry { path: path.clone(), size, content: Content::State { xxh3, since } }
    }

    async fn hold(&self, path: &Path, bytes: Bytes) -> Result<Entry> {
        let entry = self.entry(path, bytes.len() as u64, xxh3_64(&bytes));
        let mut waiting = self.waiting.lock().await;
        waiting.bytes += bytes.len() + path.as_ref().len();
        // A response can be a slice of a much larger buffer.
        waiting.objects.push((entry.clone(), Bytes::copy_from_slice(&bytes)));
        if waiting.bytes > WAITING_BYTES_MAX {
            self.store(&mut waiting).await?;
        }
        Ok(entry)
    }

    async fn store(&self, waiting: &mut Waiting) -> Result<()> {
        let Waiting { objects, .. } = std::mem::take(waiting);
        let copies = stream::iter(&objects)
            .map(|(entry, bytes)| self.inventory.add(entry, Origin::Memory(bytes.clone())));
        copies.buffer_unordered(OBJECTS_AT_ONCE).try_collect().await
    }
}

/// Whether this is `tenants/TENANT/span_metrics`, which holds only objects.
fn has_checkpoints(directory: &Path) -> bool {
    let below_tenant = directory.as_ref().strip_prefix("tenants/").and_then(|rest| rest.split_once('/'));
    below_tenant.is_some_and(|(_, rest)| rest == "span_metrics")
}

/// Splits `tenants/TENANT/SIGNAL/REST` into its signal and the rest.
fn below_signal(path: &Path) -> Option<(&str, &str)> {
    path.as_ref().strip_prefix("tenants/")?.split_once('/')?.1.split_once('/')
}
