//! Lists stored versions and deletes old ones. Never deletes an object that a live or recent version needs.
//!
//! ## Why old versions are not deleted early
//!
//! Writer A lists, sees version 5 and stalls. Others commit 6 to 20, and the cleaner deletes 5 to 12. A resumes and
//! creates 6. The store accepts it and A believes it has committed, but nobody reads that version. To prevent this, a
//! version is deleted only if it is older than the grace period **and** not among the latest few. In addition, a commit
//! that finishes more than a quarter of the grace period after its listing lists again before reporting success.

use std::time::Duration;

use futures::TryStreamExt;
use object_store::{Error, ObjectMeta, ObjectStoreExt};
use sextant_model::{TenantId, clock};

use super::{Manifests, cache::Slot};
use crate::{Result, StorageError, paths};

/// A smaller difference between the store's clock and ours is rounding, or a slow request.
const SKEW_MS_MIN: i64 = 10_000;

/// A listed version.
pub(super) struct Listed {
    pub version: u64,
    pub bytes: u64,
    written_ms: i64,
}

impl Listed {
    fn of(object: &ObjectMeta) -> Option<Self> {
        let digits = object.location.filename()?.strip_suffix(".json").filter(|d| d.len() == 20)?;
        Some(Self {
            version: digits.parse().ok()?,
            bytes: object.size,
            written_ms: object.last_modified.timestamp_millis(),
        })
    }
}

impl Manifests {
    /// Deletes versions that are neither among the latest nor within the grace period, unless one of those builds on them.
    /// Returns the number deleted.
    pub async fn delete_old_versions(&self, tenant: &TenantId) -> Result<usize> {
        let found = self.list_versions(tenant, 0).await?;
        let newest = self.slot(tenant).known.lock().state.manifest();
        let candidates = found.len().saturating_sub(self.versions_kept(&newest));
        let now_ms = clock::earliest_ms().saturating_add(store_skew_ms(&found, &newest).unwrap_or(0));
        let cut = now_ms.saturating_sub(millis(self.options.grace));
        // A version counts as replaced when its successor was written.
        let mut old = 0;
        for (index, successor) in found.iter().enumerate().skip(1).take(candidates) {
            let is_misdated = successor.written_ms > now_ms.saturating_add(SKEW_MS_MIN);
            if successor.written_ms <= cut {
                old = index;
            } else if !is_misdated {
                break;
            }
        }
        if old == 0 {
            return Ok(0);
        }
        let oldest_kept = match self.read(tenant, found[old].version).await {
            // Another cleaner is ahead.
            Err(StorageError::Missing { .. }) => return Ok(0),
            read => read?,
        };
        let mut needed = oldest_kept.parents().to_vec();
        // In case that version is an orphan of a late writer.
        needed.extend(self.slot(tenant).known.lock().state.chain().versions());
        let mut deleted = 0;
        // Oldest first, so that a crash leaves no gap among the unneeded versions.
        for listed in found[..old].iter().filter(|v| !needed.contains(&v.version)) {
            let path = paths::manifest(tenant, &self.signal, listed.version);
            match self.store.delete(&path).await {
                Ok(()) | Err(Error::NotFound { .. }) => deleted += 1,
                Err(e) => return Err(StorageError::store("delete", path.as_ref(), e)),
            }
        }
        Ok(deleted)
    }

    fn versions_kept(&self, newest: &super::Manifest) -> usize {
        // The older versions of an emptied manifest describe deleted data.
        let is_emptied = newest.version > 0 && newest.blocks.is_empty() && newest.retired.is_empty();
        if is_emptied { 1 } else { self.options.keep_versions.max(1) }
    }

    /// When the last of the versions before `manifest` can be deleted, with a margin for the store's clock.
    pub fn versions_obsolete_ms(&self, manifest: &super::Manifest) -> Option<i64> {
        let written_ms = committed_ms(manifest)?;
        let grace_ms = millis(self.options.grace.saturating_add(self.options.grace / 8));
        (manifest.version > self.versions_kept(manifest) as u64).then(|| grace_ms.saturating_add(written_ms))
    }

    /// After a slow commit, checks that our version is part of the history that readers follow.
    pub(super) async fn verify_not_late(&self, slot: &Slot, ours: u64) -> Result<()> {
        let listed = self.list_versions(&slot.tenant, ours.saturating_sub(1)).await?;
        // If we reused the number of a deleted version, a gap follows it, or a version that is much older than ours.
        let skew_max = millis(self.options.grace / 2);
        let follows = |p: &[Listed]| {
            p[1].version == p[0].version + 1 && p[1].written_ms >= p[0].written_ms.saturating_sub(skew_max)
        };
        if listed.first().is_some_and(|v| v.version == ours) && listed.windows(2).all(follows) {
            return Ok(());
        }
        // The cleaner also leaves a gap after a version that is still needed. Its number was never free.
        self.catch_up(slot).await?;
        if slot.known.lock().state.chain().versions().any(|version| version == ours) {
            return Ok(());
        }
        let path = paths::manifest(&slot.tenant, &self.signal, ours);
        if let Err(e) = self.store.delete(&path).await {
            tracing::warn!(object = %path, error = %e, "cannot delete orphaned manifest version");
        }
        Err(StorageError::Stale {
            tenant: slot.tenant.to_string(),
            reason: format!("version {ours} was committed too late"),
        })
    }

    /// The stored versions above `after`, ascending.
    pub(super) async fn list_versions(&self, tenant: &TenantId, after: u64) -> Result<Vec<Listed>> {
        let prefix = paths::manifests(tenant, &self.signal);
        let offset = paths::manifest(tenant, &self.signal, after);
        let mut listed: Vec<Listed> = self
            .store
            .list_with_offset(Some(&prefix), &offset)
            // Some stores ignore the offset.
            .try_filter_map(|o| futures::future::ready(Ok(Listed::of(&o).filter(|v| v.version > after))))
            .try_collect()
            .await
            .map_err(|e| StorageError::store("list", prefix.as_ref(), e))?;
        listed.sort_unstable_by_key(|v| v.version);
        Ok(listed)
    }
}

/// When a version was committed, by its writer's clock.
fn committed_ms(manifest: &super::Manifest) -> Option<i64> {
    let id = ulid::Ulid::from_string(super::history::commit_id(&manifest.commit)).ok()?;
    id.timestamp_ms().try_into().ok()
}

/// The store's time minus the writer's when `manifest` was committed, if the store's was behind. That makes versions look older.
fn store_skew_ms(listed: &[Listed], manifest: &super::Manifest) -> Option<i64> {
    let stored_ms = listed.iter().find(|listed| listed.version == manifest.version)?.written_ms;
    Some(stored_ms.saturating_sub(committed_ms(manifest)?)).filter(|skew_ms| *skew_ms < -SKEW_MS_MIN)
}

pub(super) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
