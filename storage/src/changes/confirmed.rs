//! Confirms cached manifests without the bucket (ADR 30).
//!
//! A missed flush or merge costs a query only a retry, but a missed tombstone shows deleted rows. So a deletion is *published* before it
//! is acknowledged, and a confirmation includes every deletion that was published before it began.

use std::{
    collections::{BTreeSet, HashMap},
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use sextant_model::TenantId;

use super::{Changes, TenantDirectory};
use crate::{Result, StorageError};

/// Bounds the effect of a change that nobody reports, such as one from outside Sextant.
const AGE_MAX: Duration = Duration::from_secs(3600);

pub(super) type Publisher =
    Box<dyn Fn(TenantDirectory) -> BoxFuture<'static, std::result::Result<(), String>> + Send + Sync>;

pub(super) struct Confirmed {
    /// Changes are known from `since` to `until`.
    since: Instant,
    until: Instant,
    /// When each directory's last change became known.
    changed: HashMap<TenantDirectory, Instant>,
}

impl Changes {
    /// States that only `changed` has changed between the previous call and `until`. With `None`, anything may have.
    /// [`crate::Manifests::load`] then makes no request for the other manifests.
    pub fn confirm(&self, until: Instant, changed: Option<BTreeSet<TenantDirectory>>) {
        let now = Instant::now();
        match (&mut *self.confirmed.lock(), changed) {
            (Some(confirmed), Some(changed)) => {
                confirmed.until = until;
                confirmed.changed.retain(|_, at| now.duration_since(*at) < AGE_MAX);
                confirmed.changed.extend(changed.into_iter().map(|directory| (directory, now)));
            }
            (confirmed, _) => *confirmed = Some(Confirmed { since: now, until, changed: HashMap::new() }),
        }
    }

    /// Until when a directory that was read at `read` is known to be unchanged.
    pub(crate) fn unchanged_until(
        &self,
        tenant: &TenantId,
        directory: &str,
        read: Instant,
    ) -> Option<Instant> {
        let confirmed = self.confirmed.lock();
        let Confirmed { since, until, changed } = confirmed.as_ref()?;
        let changed = changed.get(&(tenant.clone(), directory.to_owned())).unwrap_or(since);
        (read > *changed && read.elapsed() < AGE_MAX).then_some(*until)
    }

    /// Sets how this process publishes its deletions to those that call [`Self::confirm`].
    pub fn publish_deletions_with<F>(&self, publish: impl Fn(TenantDirectory) -> F + Send + Sync + 'static)
    where
        F: Future<Output = std::result::Result<(), String>> + Send + 'static,
    {
        let _ = self.publisher.set(Box::new(move |directory| Box::pin(publish(directory))));
    }

    pub async fn publish_deletion(&self, tenant: &TenantId, signal: &str) -> Result<()> {
        let Some(publish) = self.publisher.get() else { return Ok(()) };
        publish((tenant.clone(), signal.to_owned())).await.map_err(|reason| StorageError::Unavailable {
            action: "publish",
            object: format!("the deletion of {signal} of {tenant}"),
            reason,
        })
    }
}
