//! Reads the rows that follow a manifest version, for every signal (`docs/internals/adr/0034-reads-during-flushes.md`).
//!
//! A shard may have flushed and dropped some of them. Its head is then read from its last flush on, and the blocks in between are
//! found **afterwards**. In the other order, a slow store would let the shard drop more rows in every round.

mod partial;

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc};

use futures::{
    FutureExt,
    future::{BoxFuture, try_join_all},
};
use sextant_model::{ScopedTenant, clock::now_ms};
use sextant_shard::{Routes, ShardClient, ShardError, ShardId};
use sextant_tables::Signal;

pub use self::partial::{probe_shards, readable_manifest, readable_shards};
use crate::{Manifest, Manifests, StorageError};

/// A further attempt takes a whole flush between two calls to the shard.
const ATTEMPTS_MAX: usize = 16;
/// A shard may have flushed rows that were dated beyond its period. It is asked until no cached manifest can lack them.
const HANDOVER_MS: i64 = 2 * 3_600_000;

/// Why the rows after a manifest cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum HeadError {
    #[error(transparent)]
    Shard(#[from] ShardError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl HeadError {
    /// Converts it to the caller's type.
    pub fn widen<E: From<ShardError> + From<StorageError>>(self) -> E {
        match self {
            Self::Shard(error) => error.into(),
            Self::Storage(error) => error.into(),
        }
    }
}

/// The heads of one tenant and signal, for a reader of one manifest version.
#[derive(Clone, Copy)]
pub struct Heads<'a> {
    client: &'a dyn ShardClient,
    manifests: &'a Manifests,
    tenant: &'a ScopedTenant,
    manifest: &'a Manifest,
}

impl<'a> Heads<'a> {
    /// `manifests` is the handle that `manifest` came from.
    pub fn new(
        client: &'a dyn ShardClient,
        manifests: &'a Manifests,
        tenant: &'a ScopedTenant,
        manifest: &'a Manifest,
    ) -> Self {
        Self { client, manifests, tenant, manifest }
    }

    /// Leaves out the shards that cannot hold rows that are routed by these times.
    pub fn shards_during(self, mut shards: Vec<ShardId>, range_ms: RangeInclusive<i64>) -> Vec<ShardId> {
        let routes = self.client.routes_of(self.tenant);
        if !routes.is_fixed() {
            // A table's rows are either all pinned or none.
            let has_pinned = !matches!(Signal::named(&self.manifest.signal), Some(Signal::Table(_)));
            retain_holders(&mut shards, &routes, range_ms, has_pinned, now_ms());
        }
        shards
    }

    /// Calls `ask` with each shard and the position after which to read. Returns the responses in order, without those that a partial
    /// result lacks.
    ///
    /// If shards have dropped rows, it also returns a manifest of only those, whose blocks the caller **must** read too. That has
    /// the positions that were asked for, and all tombstones.
    pub fn read<T: Send + 'a>(
        self,
        shards: Vec<ShardId>,
        ask: impl Fn(ShardId, u64) -> BoxFuture<'a, Result<T, ShardError>> + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<(Vec<T>, Option<Arc<Manifest>>), HeadError>> {
        Box::pin(async move {
            let mut reads = Vec::new();
            for &shard in &shards {
                let read = self.read_one(shard, &ask).boxed();
                reads.push(partial::tolerate(self.client, self.tenant, shard, read));
            }
            let (mut responses, mut ends) = (Vec::new(), BTreeMap::new());
            for (read, shard) in try_join_all(reads).await?.into_iter().zip(shards) {
                let Some((response, after)) = read else { continue };
                responses.push(response);
                ends.extend((after > self.manifest.covered(shard)).then_some((shard.0, after)));
            }
            if ends.is_empty() {
                return Ok((responses, None));
            }
            let replaced =
                || ShardError::StaleManifest("the bucket does not continue the manifest in use".to_owned());
            let flushed = self
                .manifests
                .flushes_since(self.tenant, self.manifest, &ends)
                .await?
                .ok_or_else(replaced)?;
            Ok((responses, Some(partial::without_gaps(self.tenant, Arc::new(flushed)))))
        })
    }

    async fn read_one<T>(
        self,
        shard: ShardId,
        ask: &(dyn Fn(ShardId, u64) -> BoxFuture<'a, Result<T, ShardError>> + Sync),
    ) -> Result<(T, u64), ShardError> {
        let mut after = self.manifest.covered(shard);
        for _ in 1..ATTEMPTS_MAX {
            let stale = match ask(shard, after).await {
                Err(stale @ ShardError::StaleManifest(_)) => stale,
                done => return Ok((done?, after)),
            };
            let flushes = self.client.flushed(shard, after).await?.unwrap_or_default();
            let own =
                flushes.iter().find(|f| f.tenant == *self.tenant.id() && f.signal == self.manifest.signal);
            after = own.map(|flush| flush.position).filter(|position| *position > after).ok_or(stale)?;
        }
        Ok((ask(shard, after).await?, after))
    }
}

/// With `has_pinned`, the first shards may have rows of any time.
fn retain_holders(
    shards: &mut Vec<ShardId>,
    routes: &Routes,
    range_ms: RangeInclusive<i64>,
    has_pinned: bool,
    now_ms: i64,
) {
    let current = routes.during((now_ms - HANDOVER_MS).min(*range_ms.start())..=i64::MAX);
    let mut former = routes.during(i64::MIN..=i64::MAX);
    former.retain(|shard| !(current.contains(shard) || has_pinned && routes.shards(0).contains(shard)));
    // An announced change may return to a former shard.
    let is_changing = routes.check(*range_ms.end()).is_err();
    shards.retain(|shard| {
        routes.first_ms(*shard) <= *range_ms.end() && (is_changing || !former.contains(shard))
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_shards_of_a_range_are_asked() {
        const DAY: i64 = 86_400_000;
        let routes = Routes::from_periods(&[(i64::MIN, vec![0]), (DAY, vec![1, 2]), (2 * DAY, vec![2, 3])]);
        for (range, has_pinned, now, expected) in [
            (0..=DAY - 1, false, 9 * DAY, &[0][..]),
            (0..=DAY, false, 9 * DAY, &[0, 1, 2]),
            (DAY..=DAY, false, 9 * DAY, &[1, 2]),
            (2 * DAY - 1..=i64::MAX, false, 9 * DAY, &[1, 2, 3]),
            (2 * DAY..=i64::MAX, false, 9 * DAY, &[2, 3]),
            (2 * DAY..=i64::MAX, true, 9 * DAY, &[0, 2, 3]),
            (2 * DAY..=i64::MAX, false, 2 * DAY + HANDOVER_MS - 1, &[1, 2, 3]),
            (Routes::PINNED_MS..=Routes::PINNED_MS, false, 9 * DAY, &[0]),
        ] {
            let mut shards = Vec::from_iter((0..4).map(ShardId));
            retain_holders(&mut shards, &routes, range.clone(), has_pinned, now);
            assert_eq!(Vec::from_iter(shards.iter().map(|shard| shard.0)), expected, "{range:?}");
        }
    }
}
