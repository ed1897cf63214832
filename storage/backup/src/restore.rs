//! Copies a backup to an empty bucket. It deletes no data, and until it is complete, a marker keeps servers from starting there.

use std::{cell::Cell, collections::HashSet};

use anyhow::{Result, bail, ensure};
use futures::{FutureExt, StreamExt, TryStreamExt, future::LocalBoxFuture, stream};
use object_store::path::Path;
use serde_json::{Value, json};
use sextant_model::clock::now_ms;
use sextant_runtime::fault;
use sextant_storage::paths;
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Location, Progress,
    index::{Content, Entry, Index},
    inventory::PathHash,
    repository::{INSTALLATION, Purpose, Repository},
    transfer::{Damage, OBJECTS_AT_ONCE, Origin, Transfers},
    verify::note_damage,
};

/// Names the backup whose restore has begun.
pub(crate) const RESTORING: &str = "probe/restoring";
/// A process that fails to start may leave objects here.
pub(crate) const PROBES: &str = "probe";
/// A backup of at most this age continues the grace periods of its retention. An older one begins a new one.
const GRACE_CONTINUES_MS: u64 = 3_600_000;

#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// The newest backup by default.
    pub number: Option<u64>,
    /// Omits the uploaded rules, silences and receivers.
    pub without_alerting: bool,
    /// Completes the restore without the objects that are damaged.
    pub skip_damaged: bool,
}

/// Restores a backup, or continues to, and returns a line about it.
pub fn restore<'a>(
    backups: &'a Location,
    target: &'a Location,
    options: &'a RestoreOptions,
    progress: &'a Progress,
) -> LocalBoxFuture<'a, Result<String>> {
    let work = async move {
        let repository = Repository(backups, Purpose::Backups);
        let numbers = repository.numbers().await?;
        let number = options.number.or(numbers.last().copied()).unwrap_or_default();
        ensure!(numbers.contains(&number), "{backups} has no backup {number}, only {numbers:?}");
        let restored = match repository.index(number).await? {
            Ok(index) => Box::pin(restore_index(repository, index, target, options, progress)).await,
            Err(error) => bail!("{error:#}; choose another of {numbers:?} with --number"),
        };
        match restored {
            Err(error) if error.is::<Damage>() => {
                note_damage(backups, progress).await;
                bail!(
                    "backup {number} is damaged: {error}; find an intact one with `sextant backup --verify` and pass its --number, or restore the rest of this one with --skip-damaged"
                )
            }
            restored => restored,
        }
    };
    progress.during(work.boxed_local())
}

async fn restore_index(
    repository: Repository<'_>,
    mut index: Index,
    target: &Location,
    options: &RestoreOptions,
    progress: &Progress,
) -> Result<String> {
    if options.without_alerting {
        index.others.retain(|entry| !entry.path.as_ref().starts_with("alerting/"));
        // The backups of a trial must not displace the real ones.
        index.others.retain(|entry| entry.path.as_ref() != INSTALLATION);
    }
    let present = &already_restored(repository, &index, target).await?;
    target.put(&RESTORING.into(), index.to_string().into()).await?;

    progress.begin(&format!("restoring backup {}", index.number), index.bytes);
    let transfers = &Transfers::new(target, progress);
    let copy = |entry: Result<Entry>| async move {
        let entry = entry?;
        if present.contains(&PathHash::of(&entry.path))
            && transfers.check(&entry, &entry.path).await?.is_none()
        {
            return Ok(());
        }
        fault::hit("restore.copy")?;
        transfers.copy(&entry, Origin::Object(repository.0, &entry.key()), &entry.path).await
    };
    let has_skipped = Cell::new(false);
    let skip = |error: anyhow::Error| {
        if !options.skip_damaged {
            return Err(error);
        }
        progress.warn(&format!("not restored: {}", error.downcast::<Damage>()?));
        has_skipped.set(true);
        Ok(())
    };
    let others = stream::iter(index.others.iter().cloned().map(Ok));
    let mut copies = repository.blocks(&index).chain(others).map(copy).buffer_unordered(OBJECTS_AT_ONCE);
    while let Some(copied) = copies.next().await {
        copied.or_else(skip)?;
    }
    for compressed in &index.manifests {
        restore_manifest(repository, compressed, transfers).await.or_else(skip)?;
        progress.advance(compressed.size);
    }
    progress.show();

    renew_grace(&index, target, progress).await?;
    target.delete(&RESTORING.into()).await?;
    if has_skipped.get() {
        return Ok(format!(
            "{index} is restored to {target} WITHOUT ITS DAMAGED OBJECTS; start Sextant, and run `sextant blocks verify`\n"
        ));
    }
    Ok(format!("{index} is restored to {target} and verified\n"))
}

pub(crate) async fn restore_manifest(
    repository: Repository<'_>,
    compressed: &Entry,
    transfers: &Transfers<'_>,
) -> Result<()> {
    let checkpoint = repository.checkpoint(compressed).await?;
    let content = Content::State { xxh3: xxh3_64(&checkpoint), since: 0 };
    let entry = Entry { path: compressed.path.clone(), size: checkpoint.len() as u64, content };
    transfers.copy(&entry, Origin::Memory(checkpoint.into()), &entry.path).await
}

/// With its old periods, a compactor would at once delete what has expired since the backup. Without any, it waits for a grace period.
/// The sizes stay, because an unknown one would let the volume fill up.
async fn renew_grace(index: &Index, target: &Location, progress: &Progress) -> Result<()> {
    let path = paths::retention_policies();
    if now_ms().abs_diff(index.taken_ms) <= GRACE_CONTINUES_MS {
        return Ok(());
    }
    let Some(json) = target.get(&path).await? else { return Ok(()) };
    progress.begin("beginning a new grace period for rows that have expired since the backup", 0);
    let record: Value = serde_json::from_slice(&json).unwrap_or_default();
    let renewed = json!({"defaults": {}, "tenants": {}, "size": record["size"]});
    target.put(&path, renewed.to_string().into()).await
}

/// What an interrupted restore has left. Fails if the target holds anything else.
async fn already_restored(
    repository: Repository<'_>,
    index: &Index,
    target: &Location,
) -> Result<HashSet<PathHash>> {
    let mut present = HashSet::new();
    let Some(begun) = target.get(&RESTORING.into()).await? else {
        if let Some(found) = target.top().await?.iter().find(|name| *name != PROBES) {
            bail!(
                "{target} is not empty (it has {found:?}); restore to an empty bucket, prefix or data directory"
            );
        }
        return Ok(present);
    };
    let mut own = HashSet::new();
    let mut entries = repository.entries(index);
    while let Some(entry) = entries.next().await {
        // The copy reports a damaged manifest.
        if !entry.as_ref().is_err_and(anyhow::Error::is::<Damage>) {
            own.insert(PathHash::of(&entry?.path));
        }
    }
    let top = target.children(&Path::default()).await?;
    let directories = top.common_prefixes.into_iter().filter(|path| path.as_ref() != PROBES);
    let mut objects = stream::iter(top.objects)
        .map(Ok)
        .chain(stream::iter(directories).flat_map(|path| target.below(path)));
    while let Some(object) = objects.try_next().await? {
        let path = PathHash::of(&object.location);
        ensure!(
            own.contains(&path),
            "{target} is not empty: a restore of {} began there, and {} is no part of this one; name that backup with --number, or empty the target",
            String::from_utf8_lossy(&begun),
            object.location
        );
        present.insert(path);
    }
    Ok(present)
}
