//! Reads the rows that follow a manifest version, for every signal (`docs/internals/adr/0034-reads-during-flushes.md`).
//!
//! A shard may have flushed and dropped some of them. Its head is then read from its last flush on, and the blocks in between are
//! found **afterwards**. In the other order, a slow store would let the shard drop more rows in every round.

mod partial;

use std::{collections::BTreeMap, sync::Arc};

use futures::{
    FutureExt,
    future::{BoxFuture, try_join_all},
};
use sextant_model::TenantId;
use sextant_proto::{ShardClient, ShardError, ShardId};

pub use self::partial::{probe_shards, readable_manifest, readable_shards};
use crate::{Manifest, Manifests, StorageError};

/// A further attempt takes a whole flush between two calls to the shard.
const ATTEMPTS_MAX: usize = 16;

/// Why the rows after a manifest cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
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
    tenant: &'a TenantId,
    manifest: &'a Manifest,
}

impl<'a> Heads<'a> {
    /// `manifests` is the handle that `manifest` came from.
    pub fn new(
        client: &'a dyn ShardClient,
        manifests: &'a Manifests,
        tenant: &'a TenantId,
        manifest: &'a Manifest,
    ) -> Self {
        Self { client, manifests, tenant, manifest }
    }

    /// Leaves out the shards that the tenant got after `end_ms`.
    pub fn shards_until(self, mut shards: Vec<ShardId>, end_ms: i64) -> Vec<ShardId> {
        let routes = self.client.routes_of(self.tenant);
        shards.retain(|shard| routes.first_ms(*shard) <= end_ms);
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
            let own = flushes.iter().find(|f| f.tenant == *self.tenant && f.signal == self.manifest.signal);
            after = own.map(|flush| flush.position).filter(|position| *position > after).ok_or(stale)?;
        }
        Ok((ask(shard, after).await?, after))
    }
}
