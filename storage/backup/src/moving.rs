//! Moves a running single process' data to another bucket: backups into that bucket until one is quick, and a last one during a pause.
//!
//! Until the end, a marker keeps servers from starting there. It is removed only once the process refuses writes for good, so at most one
//! of the two places takes them.

use std::{collections::HashSet, num::NonZeroUsize, rc::Rc, time::Duration};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, future::LocalBoxFuture, stream};
use object_store::path::Path;
use sextant_runtime::fault;
use sextant_storage::{METRICS, ManifestOptions, Manifests};
use tokio::time::{Instant, timeout};

use crate::{
    BackupOptions, Location, Progress,
    create::add_backup,
    index::Index,
    inventory::PathHash,
    progress::size,
    repository::{DATA, INDEXES, Purpose, Repository, installation},
    restore::{PROBES, RESTORING, restore_manifest},
    transfer::{OBJECTS_AT_ONCE, Origin, Transfers},
};

/// Writes pause after a round that took at most this long, since the next has even less to copy.
const QUICK: Duration = Duration::from_secs(20);
const ROUNDS_MAX: usize = 10;
/// A merge may leave much to copy. Writes then resume, and the rounds go on.
const PAUSE_MAX: Duration = Duration::from_secs(45);
const PAUSES_MAX: usize = 2;

/// What the process is asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Refuse the steps of earlier commands.
    Begin,
    Flush,
    /// Refuse writes for a while, and flush.
    Pause,
    Resume,
    /// Refuse writes for good. It fails if the pause has ended.
    Finish,
}

/// Calls the process.
pub type Control = Rc<dyn Fn(Step) -> LocalBoxFuture<'static, Result<()>>>;

/// Whether a move or a restore into `location` has begun, and not ended.
pub async fn is_incomplete(location: &Location) -> Result<bool> {
    Ok(location.get(&RESTORING.into()).await?.is_some())
}

/// Moves the data, or continues to, and returns a line about it. With `only_copies`, it stops before the pause.
pub fn move_data<'a>(
    (source, destination): (&'a Location, &'a Location),
    control: Control,
    only_copies: bool,
    progress: &'a Progress,
) -> LocalBoxFuture<'a, Result<String>> {
    let work = async move {
        claim(source, destination).await?;
        let flusher = control.clone();
        let options = BackupOptions {
            flush: Some(Box::new(move || flusher(Step::Flush))),
            keep: Some(NonZeroUsize::MIN),
        };
        let repository = Repository(destination, Purpose::Move);
        let moving = Move { source, repository, control, options, progress };
        let mut pauses = 0;
        let index = loop {
            let index = moving.catch_up().await?;
            if only_copies {
                return Ok(format!("{} are copied to {destination}; writes go on\n", size(index.bytes)));
            }
            pauses += 1;
            let last = timeout(PAUSE_MAX, Box::pin(moving.during_pause())).await;
            if !matches!(last, Ok(Ok(_))) {
                // The pause also ends by itself.
                let _ = (moving.control)(Step::Resume).await;
            }
            match last {
                Ok(index) => break index?,
                Err(_) => ensure!(
                    pauses < PAUSES_MAX,
                    "the last rows were not copied within {PAUSE_MAX:?}, so writes go on here; repeat the command"
                ),
            }
        };
        fault::hit("move.finished")?;
        complete_move(destination).await?;
        Ok(format!("{} have moved to {destination}, and are verified\n", size(index.bytes)))
    };
    progress.during(work.boxed_local())
}

/// Lets servers start at the destination of a process that refuses writes for good.
pub async fn complete_move(destination: &Location) -> Result<()> {
    for directory in [INDEXES, DATA] {
        remove(destination, directory.into(), &HashSet::new()).await?;
    }
    destination.delete(&RESTORING.into()).await
}

/// Fails unless the destination is an empty, suitable store, or this installation's move to it has begun.
async fn claim(source: &Location, destination: &Location) -> Result<()> {
    let id = installation(source).await?.with_context(|| format!("cannot write to {source}"))?;
    let own = Bytes::from([b"the move of installation ", &id[..]].concat());
    if !is_incomplete(destination).await? {
        let found = destination.top().await?.into_iter().find(|name| name != PROBES);
        ensure!(
            found.is_none(),
            "{destination} is not empty (it has {:?}); move to an empty bucket or prefix",
            found.unwrap_or_default()
        );
        let manifests = Manifests::with_probe(destination.store.clone(), METRICS, ManifestOptions::default());
        manifests.verify_store().await.with_context(|| destination.to_string())?;
    }
    let begun = destination.create(&RESTORING.into(), own.clone()).await?;
    ensure!(begun == own, "{destination} is not empty: {} began there", String::from_utf8_lossy(&begun));
    Ok(())
}

/// Deletes the objects below a directory, apart from some.
async fn remove(location: &Location, directory: Path, kept: &HashSet<PathHash>) -> Result<()> {
    let delete = async |object: object_store::ObjectMeta| match kept.contains(&PathHash::of(&object.location))
    {
        true => Ok(()),
        false => location.delete(&object.location).await,
    };
    location.below(directory).try_for_each_concurrent(OBJECTS_AT_ONCE, delete).await
}

struct Move<'a> {
    source: &'a Location,
    repository: Repository<'a>,
    control: Control,
    options: BackupOptions,
    progress: &'a Progress,
}

impl Move<'_> {
    async fn copy(&self) -> Result<Index> {
        Ok(add_backup(self.source, self.repository, &self.options, self.progress).await?.0)
    }

    async fn catch_up(&self) -> Result<Index> {
        let mut rounds = 0;
        loop {
            let began = Instant::now();
            rounds += 1;
            self.progress.begin(&format!("round {rounds}: flushing"), 0);
            (self.control)(Step::Flush).await?;
            let index = self.copy().await?;
            if began.elapsed() <= QUICK || rounds == ROUNDS_MAX {
                return Ok(index);
            }
        }
    }

    async fn during_pause(&self) -> Result<Index> {
        self.progress.begin("pausing the writes, and flushing the last rows", 0);
        (self.control)(Step::Pause).await?;
        fault::hit("move.paused")?;
        let index = self.copy().await?;
        self.put_in_place(&index).await?;
        fault::hit("move.copied")?;
        (self.control)(Step::Finish).await.map(|()| index)
    }

    /// Gives the manifests and the other objects their own paths. Those of an interrupted attempt are outdated.
    async fn put_in_place(&self, index: &Index) -> Result<()> {
        let (repository, destination) = (self.repository, self.repository.0);
        self.progress.begin("writing the manifests", 0);
        let kept = repository.entries(index).map_ok(|entry| PathHash::of(&entry.path)).try_collect().await?;
        // Anything else there is not ours.
        let own = self.source.top().await?;
        let is_own = |path: &Path| path.as_ref() != PROBES && own.iter().any(|name| name == path.as_ref());
        let top = destination.children(&Path::default()).await?;
        for directory in top.common_prefixes.into_iter().filter(is_own) {
            remove(destination, directory, &kept).await?;
        }
        for object in top.objects.iter().filter(|object| is_own(&object.location)) {
            destination.delete(&object.location).await?;
        }
        let transfers = &Transfers::new(destination, self.progress);
        let others = index.others.iter().map(|entry| {
            async move { transfers.copy(entry, Origin::Object(destination, &entry.key()), &entry.path).await }
                .boxed_local()
        });
        let manifests =
            index.manifests.iter().map(|entry| restore_manifest(repository, entry, transfers).boxed_local());
        stream::iter(others.chain(manifests)).buffer_unordered(OBJECTS_AT_ONCE).try_collect().await
    }
}
