//! Lists and checks backups without their source.

use std::{collections::HashSet, fmt::Write};

use anyhow::{Result, bail};
use futures::{FutureExt, StreamExt, future::LocalBoxFuture};
use parking_lot::Mutex;

use crate::{
    Location, Progress,
    index::{Entry, Index},
    inventory::PathHash,
    repository::{DAMAGED, Repository},
    transfer::{Damage, OBJECTS_AT_ONCE, Transfers},
};

/// Returns a line for each backup, oldest first.
pub fn list(backups: &Location) -> LocalBoxFuture<'_, Result<String>> {
    async move {
        let repository = Repository(backups, crate::repository::Purpose::Backups);
        let mut lines = String::new();
        for number in repository.numbers().await? {
            match repository.index(number).await? {
                Ok(index) => writeln!(lines, "{index}")?,
                Err(error) => writeln!(lines, "{error:#}")?,
            }
        }
        Ok(lines)
    }
    .boxed_local()
}

/// Reads every byte of every backup, and returns a line for each. Fails if one is damaged.
pub fn verify<'a>(backups: &'a Location, progress: &'a Progress) -> LocalBoxFuture<'a, Result<String>> {
    let work = async move {
        let repository = Repository(backups, crate::repository::Purpose::Backups);
        let intact = Mutex::default();
        let mut lines = String::new();
        let mut is_damaged = false;
        for number in repository.numbers().await? {
            let fault = match repository.index(number).await? {
                Ok(index) if is_intact(repository, &index, &intact, progress).await? => {
                    writeln!(lines, "{index} is intact")?;
                    continue;
                }
                Ok(index) => format!("{index} is DAMAGED"),
                Err(error) => format!("{error:#}"),
            };
            // A new backup may have pruned this one meanwhile.
            if repository.numbers().await?.contains(&number) {
                writeln!(lines, "{fault}")?;
                is_damaged = true;
            }
        }
        if is_damaged {
            note_damage(backups, progress).await;
            bail!(
                "{backups} is damaged; the next backup replaces the objects that its source still has\n{}",
                lines.trim_end()
            );
        }
        Ok(lines)
    };
    progress.during(work.boxed_local())
}

pub(crate) async fn note_damage(backups: &Location, progress: &Progress) {
    if let Err(error) = backups.put(&DAMAGED.into(), "damaged".into()).await {
        progress.warn(&format!(
            "cannot tell the next backup of the damage, so delete the damaged objects before it: {error}"
        ));
    }
}

/// `intact` has the objects that need no further read.
async fn is_intact(
    repository: Repository<'_>,
    index: &Index,
    intact: &Mutex<HashSet<PathHash>>,
    progress: &Progress,
) -> Result<bool> {
    progress.begin(&format!("verifying backup {}", index.number), index.bytes);
    let transfers = &Transfers::new(repository.0, progress);
    let check = |entry: Result<Entry>| async move {
        let entry = entry?;
        let key = entry.key();
        if intact.lock().contains(&PathHash::of(&key)) {
            progress.advance(entry.size);
        } else if let Some(damage) = transfers.check(&entry, &key).await? {
            return Err(damage.into());
        }
        intact.lock().insert(PathHash::of(&key));
        Ok(())
    };
    let mut checks = repository.entries(index).map(check).buffer_unordered(OBJECTS_AT_ONCE);
    let mut is_intact = true;
    while let Some(checked) = checks.next().await {
        if let Some(damage) = Damage::of(checked)? {
            progress.warn(&damage.to_string());
            is_intact = false;
        }
    }
    Ok(is_intact)
}
