//! Reads the bucket for the pages that poll all tenants, and reuses what it has read until a change is reported (ADR 19).

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Result;
use parking_lot::Mutex;
use sextant_dashboards::Dashboards;
use sextant_model::TenantId;
use sextant_storage::{ChangeFeed, Manifests};

use crate::shards::Shards;

/// Bounds the effect of a change that was never reported.
const AGE_MAX: Duration = Duration::from_secs(24 * 3600);

/// Each method is current as of the last [`Self::sync`].
pub struct Statistics {
    manifests: Arc<Manifests>,
    shards: Shards,
    feed: tokio::sync::Mutex<ChangeFeed>,
    known: Mutex<Known>,
}

struct Known {
    /// When anything may have changed.
    all_changed: Instant,
    /// When a tenant has changed since then.
    changed: HashMap<TenantId, Instant>,
    was_guest: bool,
    /// Results, and when reading them began.
    tenants: Option<(Instant, Vec<TenantId>)>,
    dashboards: HashMap<TenantId, (Instant, usize)>,
}

impl Known {
    fn new(was_guest: bool) -> Self {
        let (changed, dashboards) = Default::default();
        Self { all_changed: Instant::now(), changed, was_guest, tenants: None, dashboards }
    }

    fn changed(&self, tenant: &TenantId) -> Instant {
        self.changed.get(tenant).copied().unwrap_or(self.all_changed)
    }
}

impl Statistics {
    pub fn new(manifests: Arc<Manifests>, shards: Shards) -> Self {
        let feed = ChangeFeed::new(shards.client(), &manifests).into();
        Self { manifests, shards, feed, known: Known::new(false).into() }
    }

    /// Learns what has changed. Makes no request to the bucket.
    pub(crate) async fn sync(&self) {
        let mut feed = self.feed.lock().await;
        let changed = feed.poll().await;
        // Nothing reports the writes of another single process.
        let is_guest = self.shards.ingester().is_some_and(|ingester| ingester.is_guest());
        let mut known = self.known.lock();
        match changed.filter(|_| !is_guest && !known.was_guest && known.all_changed.elapsed() < AGE_MAX) {
            Some(changed) => {
                known.changed.extend(changed.into_iter().map(|(tenant, _)| (tenant, Instant::now())))
            }
            None => *known = Known::new(is_guest),
        }
    }

    /// A handle whose `load` makes no request for this tenant, unless it has changed.
    pub(crate) fn manifests(&self, tenant: &TenantId) -> Arc<Manifests> {
        self.manifests.with_max_age(self.known.lock().changed(tenant).elapsed())
    }

    /// The tenants in the bucket. Awaits `list` only if some tenant has changed.
    pub(crate) async fn tenants(
        &self,
        list: impl Future<Output = Result<Vec<TenantId>>>,
    ) -> Result<Vec<TenantId>> {
        let (begun, kept) = {
            let known = self.known.lock();
            let changed = known.changed.values().copied().fold(known.all_changed, Instant::max);
            (Instant::now(), known.tenants.clone().filter(|(read, _)| *read > changed))
        };
        if let Some((_, tenants)) = kept {
            return Ok(tenants);
        }
        let tenants = list.await?;
        self.known.lock().tenants = Some((begun, tenants.clone()));
        Ok(tenants)
    }

    /// How many dashboards a tenant has.
    pub(crate) async fn dashboards(&self, tenant: &TenantId) -> Result<usize> {
        let (begun, kept) = {
            let known = self.known.lock();
            (
                Instant::now(),
                known.dashboards.get(tenant).copied().filter(|(read, _)| *read > known.changed(tenant)),
            )
        };
        if let Some((_, count)) = kept {
            return Ok(count);
        }
        let count = Dashboards::new(self.manifests.clone()).count(tenant).await?;
        self.known.lock().dashboards.insert(tenant.clone(), (begun, count));
        Ok(count)
    }
}
