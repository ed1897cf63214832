//! Deletes objects that the latest manifest does not need: retired blocks past their grace period, orphans and old
//! manifest versions.

use std::collections::HashSet;

use futures::{StreamExt, TryStreamExt};
use object_store::{Error, ObjectStore, ObjectStoreExt};
use sextant_compile_once::compile_once;
use sextant_model::TenantId;
use sextant_runtime::fault;
use sextant_storage::{BlockId, Manifest, PinnedBlocks, Result, StorageError, paths};

use super::{Compaction, CompactionOptions};

/// Maximum concurrent deletions.
const DELETIONS: usize = 8;
/// More blocks take several requests to list, so they are listed only a few times in an orphan's grace period.
const LISTED_AT_ONCE: usize = 1000;
const LISTINGS_PER_GRACE: i64 = 4;
/// Nobody reports the end of a backup, so its pin is read again after this time.
const PIN_RECHECK_MS: i64 = 15_000;

/// The result of a cleanup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CleanOutcome {
    /// Retired blocks deleted.
    pub retired: Vec<BlockId>,
    /// Unreferenced blocks deleted.
    pub orphans: Vec<BlockId>,
    /// Manifest versions deleted.
    pub versions: usize,
}

/// Deletes a tenant's obsolete objects. Every step is idempotent and may be repeated by any compactor.
pub async fn clean_tenant(
    c: &Compaction,
    tenant: &TenantId,
    now_ms: i64,
    options: &CompactionOptions,
) -> Result<CleanOutcome> {
    Ok(clean_and_schedule(c, tenant, now_ms, options).await?.0)
}

/// [`clean_tenant`] that also returns when more will be obsolete, unless the manifest changes. That may be `i64::MAX`.
#[compile_once]
pub async fn clean_and_schedule(
    c: &Compaction,
    tenant: &TenantId,
    now_ms: i64,
    options: &CompactionOptions,
) -> Result<(CleanOutcome, i64)> {
    clean_sparingly(c, tenant, now_ms, options, &mut None).await
}

/// [`clean_and_schedule`] that seeks no orphans before `listing_due_ms`. The caller keeps that for its next call.
#[compile_once]
pub async fn clean_sparingly(
    c: &Compaction,
    tenant: &TenantId,
    now_ms: i64,
    options: &CompactionOptions,
    listing_due_ms: &mut Option<i64>,
) -> Result<(CleanOutcome, i64)> {
    let postponed = listing_due_ms.filter(|due_ms| now_ms < *due_ms);
    // List directories before reading the manifest, so that a block committed in between is in the manifest.
    let folders = if postponed.is_some() { Vec::new() } else { folders(c, tenant).await? };
    if folders.len() > LISTED_AT_ONCE {
        *listing_due_ms = Some(now_ms.saturating_add(options.orphan_grace_ms / LISTINGS_PER_GRACE));
    }
    let manifest = c.manifests.refresh(tenant).await?;
    let mut due = manifest.retired.clone();
    due.retain(|r| now_ms.saturating_sub(r.retired_ms) >= options.delete_delay_ms);
    let pinned =
        if due.is_empty() { PinnedBlocks::default() } else { PinnedBlocks::read(&*c.store, now_ms).await? };
    // A block that was retired without a delay, as a deleted tenant's are, does not wait for a backup either.
    let held = due.extract_if(.., |r| r.retired_ms != 0 && pinned.holds(r.id)).count();
    let due: Vec<BlockId> = due.iter().map(|r| r.id).collect();
    fault::hit("compact.before_delete")?;
    for id in &due {
        delete_block(c, tenant, *id).await?;
    }
    // Drop the entries only after deleting the blocks, so that a crash in between just repeats the deletion.
    if !due.is_empty() {
        c.manifests
            .commit_blocks(tenant, &due, |m| Ok(Manifest { retired: Vec::new(), ..m.clone() }))
            .await?;
    }
    if !manifest.tombstones.is_empty() || !manifest.announced.is_empty() {
        c.manifests.commit(tenant, |m| Ok(m.without_done_tombstones(now_ms))).await?;
    }
    let named: HashSet<BlockId> =
        manifest.blocks.iter().map(|b| b.id).chain(manifest.retired.iter().map(|r| r.id)).collect();
    let mut orphans = Vec::new();
    let mut later: Vec<i64> =
        manifest.retired.iter().map(|r| r.retired_ms.saturating_add(options.delete_delay_ms)).collect();
    later.extend(c.manifests.versions_obsolete_ms(&manifest));
    later.extend(postponed);
    if held > 0 {
        later.push(now_ms.saturating_add(PIN_RECHECK_MS));
    }
    for id in folders.into_iter().filter(|id| !named.contains(id)) {
        let grace_ms = options.orphan_grace_ms.max(options.delete_delay_ms);
        let mut due_ms = id.created_ms().saturating_add(grace_ms);
        // An id also looks old if its writer's clock is behind.
        if due_ms <= now_ms {
            due_ms = uploaded_ms(c, tenant, id).await?.saturating_add(grace_ms);
        }
        later.push(due_ms);
        if due_ms <= now_ms {
            tracing::info!(%tenant, block = %id, "deleting orphaned block");
            delete_block(c, tenant, id).await?;
            orphans.push(id);
        }
    }
    let versions = c.manifests.delete_old_versions(tenant).await?;
    let next_ms = later.into_iter().filter(|ms| *ms > now_ms).min().unwrap_or(i64::MAX);
    Ok((CleanOutcome { retired: due, orphans, versions }, next_ms))
}

pub(crate) async fn folders(c: &Compaction, tenant: &TenantId) -> Result<Vec<BlockId>> {
    let prefix = paths::blocks(tenant, c.manifests.signal());
    let listed = c.store.list_with_delimiter(Some(&prefix)).await;
    let listed = listed.map_err(|e| StorageError::store("list", prefix.as_ref(), e))?;
    Ok(listed.common_prefixes.iter().filter_map(|p| p.filename()?.parse().ok()).collect())
}

/// When the last object of a block was written, by the store's clock.
async fn uploaded_ms(c: &Compaction, tenant: &TenantId, id: BlockId) -> Result<i64> {
    let prefix = paths::block(tenant, c.manifests.signal(), id);
    let listed = c.store.list_with_delimiter(Some(&prefix)).await;
    let objects = listed.map_err(|e| StorageError::store("list", prefix.as_ref(), e))?.objects;
    Ok(objects.iter().map(|object| object.last_modified.timestamp_millis()).max().unwrap_or(0))
}

pub(super) async fn delete_block(c: &Compaction, tenant: &TenantId, id: BlockId) -> Result<()> {
    let store = &c.store;
    let prefix = paths::block(tenant, c.manifests.signal(), id);
    let failed = |action| {
        let object = prefix.to_string();
        move |e| StorageError::store(action, &object, e)
    };
    store
        .list(Some(&prefix))
        .map_err(failed("list"))
        .map(|object| async {
            match store.delete(&object?.location).await {
                Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
                Err(e) => Err(failed("delete")(e)),
            }
        })
        .buffer_unordered(DELETIONS)
        .try_collect::<()>()
        .await
}
