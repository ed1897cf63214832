//! Decides whether a failed read runs again: with newer manifests, or without a damaged block if its result may be partial.

use chrono::{DateTime, SecondsFormat};
use sextant_model::{Gap, Gaps, ScopedTenant, TenantId};
use sextant_shard::ShardError;
use sextant_storage::{BlockMeta, BlockName, StorageError};
use sextant_tables::Signal;

use super::Engine;
use crate::{catalog::admin_of, error::QueryError};

/// Maximum number of retries with newer manifests.
const REPEATS_MAX: usize = 8;
/// The same for an unavailable shard, which each attempt waits for.
const WAITS_MAX: usize = 2;

/// The retries of one read.
pub(crate) struct Retries<'a> {
    engine: &'a Engine,
    tenants: &'a [ScopedTenant],
    repeats: usize,
    /// The number of gaps when the attempt began.
    gaps: usize,
}

impl Engine {
    /// Runs a read with [`Retries`].
    pub(crate) async fn repeated<T, F>(
        &self,
        tenants: &[ScopedTenant],
        read: impl Fn() -> F,
    ) -> Result<T, QueryError>
    where
        F: Future<Output = Result<T, QueryError>>,
    {
        let mut retries = Retries::new(self, tenants);
        loop {
            match read().await {
                Err(error) => Box::pin(retries.after(error)).await?,
                done => return done,
            }
        }
    }
}

impl<'a> Retries<'a> {
    pub fn new(engine: &'a Engine, tenants: &'a [ScopedTenant]) -> Self {
        Self { engine, tenants, repeats: 0, gaps: Gaps::of(tenants).map_or(0, |gaps| gaps.count()) }
    }

    /// Prepares the next attempt, or returns the error.
    pub async fn after(&mut self, error: QueryError) -> Result<(), QueryError> {
        let is_damaged = match &error {
            QueryError::Storage(error) => self.note_damage(error).await?,
            QueryError::Shard(_) => false,
            _ => return Err(error),
        };
        let gaps = Gaps::of(self.tenants).map_or(0, |gaps| gaps.count());
        if std::mem::replace(&mut self.gaps, gaps) < gaps {
            return Ok(());
        }
        self.repeats += 1;
        match &error {
            _ if is_damaged || self.repeats > REPEATS_MAX => return Err(error),
            QueryError::Storage(StorageError::Missing { object }) => {
                tracing::info!(object, "a block was removed during a query, retrying");
                self.refresh().await?;
            }
            QueryError::Shard(ShardError::StaleManifest(_)) => {
                tracing::info!(%error, "retrying query with newer manifests");
                self.refresh().await?;
            }
            QueryError::Storage(error) if error.damaged_block().is_some() => {}
            // This is how another querier reports a stale manifest.
            QueryError::Shard(ShardError::Unavailable(_))
                if self.repeats <= WAITS_MAX && self.refresh().await? => {}
            _ => return Err(error),
        }
        self.engine.metrics().restart();
        Ok(())
    }

    /// Whether the error is about an object of the newest manifest. If so, a partial result does without its block.
    async fn note_damage(&self, error: &StorageError) -> Result<bool, QueryError> {
        let (StorageError::Missing { object } | StorageError::Corrupt { object, .. }, Some(name)) =
            (error, error.damaged_block())
        else {
            return Ok(false);
        };
        let manifests = self.engine.source().manifests.of(name.signal);
        let newest = manifests.refresh(&name.tenant).await?;
        // A block keeps its id when its raw samples or a rollup expire.
        let has_object = |block: &&BlockMeta| {
            object.rsplit('/').next().is_some_and(|name| block.objects.contains_key(name))
        };
        let Some(block) = newest.block(name.id).filter(has_object) else { return Ok(false) };
        if let Some(gaps) = Gaps::of(self.tenants) {
            manifests.check_stored(&name.tenant, &newest).await?;
            let what = format!("stored data of {}", name.signal.name());
            // The audit trail's blocks are shared by all tenants.
            let details = if self.tenants.iter().any(|tenant| *tenant.id() == name.tenant) {
                details(&name, block)
            } else {
                String::new()
            };
            if gaps.add(Gap::Block(name.id.0.0), what, details) {
                tracing::warn!(%error, "a partial result lacks a damaged block");
            }
        }
        Ok(true)
    }

    /// Refreshes the manifests and returns whether any is newer than the cached one.
    async fn refresh(&self) -> Result<bool, QueryError> {
        // All at once, or the first could be outdated again by the time of the last.
        let trail = admin_of(self.tenants).map(|_| TenantId::audit());
        let mut refreshes = Vec::new();
        for tenant in self.tenants.iter().map(ScopedTenant::id).chain(&trail) {
            for signal in Signal::of(tenant) {
                let manifests = self.engine.source().manifests.of(signal);
                refreshes.push(async move {
                    let used = manifests.load(tenant).await?.version;
                    Ok::<_, QueryError>(manifests.refresh(tenant).await?.version != used)
                });
            }
        }
        Ok(futures::future::try_join_all(refreshes).await?.contains(&true))
    }
}

fn details(name: &BlockName, block: &BlockMeta) -> String {
    let [from, to] = [block.min_t, block.max_t].map(|ms| {
        DateTime::from_timestamp_millis(ms)
            .map_or_else(|| ms.to_string(), |time| time.to_rfc3339_opts(SecondsFormat::Millis, true))
    });
    format!("a block from {from} to {to} is damaged (check it with `sextant blocks verify {name}`)")
}
