//! Removes old backups, and the objects that no remaining one needs.
//!
//! It takes no lock. It removes only objects that were listed before the new backup's snapshot, and are not part of it. Such a block has
//! left its manifest for good, and any other object would come back under a new key. So no backup that begins later needs them, and one
//! that began earlier has lost its number.

use anyhow::Result;
use futures::{TryStreamExt, future::ready};

use crate::{
    Progress,
    index::Index,
    inventory::{Inventory, PathHash},
    repository::{Purpose, Repository, index_path},
    transfer::OBJECTS_AT_ONCE,
};

pub(crate) async fn prune(
    repository: Repository<'_>,
    newest: &Index,
    inventory: Inventory<'_>,
    progress: &Progress,
) -> Result<()> {
    let mut older = repository.numbers().await?;
    older.retain(|number| *number < newest.number);
    let mut kept = older.split_off(older.len().saturating_sub(newest.keep.get() - 1));
    kept.push(newest.number);
    // Indexes go first, so that a crash leaves none without its objects.
    for number in older {
        if repository.1 == Purpose::Backups {
            progress.begin(&format!("removing backup {number}, to keep {}", newest.keep), 0);
        }
        repository.0.delete(&index_path(number)).await?;
    }
    let mut unused = inventory.listed;
    for number in kept.into_iter().rev() {
        if unused.is_empty() {
            return Ok(());
        }
        let index = repository.index(number).await??;
        let mut entries = repository.entries(&index);
        while let Some(entry) = entries.try_next().await? {
            unused.remove(&PathHash::of(&repository.key(&entry)));
        }
    }
    if unused.is_empty() {
        return Ok(());
    }
    progress.begin(&format!("removing {} unused objects", unused.len()), 0);
    repository
        .objects()
        .try_filter(|object| ready(unused.contains_key(&PathHash::of(&object.location))))
        .try_for_each_concurrent(OBJECTS_AT_ONCE, |object| async move {
            repository.0.delete(&object.location).await
        })
        .await
}
