//! Reads the samples that follow a view's manifest: those in heads, and those that were flushed during the query.

use std::sync::Arc;

use futures::{FutureExt, future::BoxFuture};
use sextant_shard::{SelectRequest, ShardError, ShardId};
use sextant_storage::{HeadError, Heads, readable_shards};
use sextant_storage_metrics::{BlockReader, BlockSelect};

use super::{Dataset, Selection, TenantView};
use crate::error::QueryError;

/// A request to a shard.
type Asked<'a, T> = BoxFuture<'a, Result<T, ShardError>>;

impl Dataset {
    /// The responses of the heads. Also a view of the blocks that have the samples which they have dropped since `view`.
    pub(super) async fn each_shard<'a, T: Send + 'a>(
        &'a self,
        view: &'a TenantView,
        selection: &Selection,
        ask: impl Fn(ShardId, SelectRequest) -> Asked<'a, T> + Send + Sync + 'a,
    ) -> Result<(Vec<T>, Option<TenantView>), QueryError> {
        let ask = Arc::new(ask);
        let in_parts = move |shard, whole| {
            let ask = ask.clone();
            async move {
                let mut found = Vec::new();
                for part in view.expiry.split(&*self.source.shards, shard, whole).await? {
                    found.push(ask(shard, part).await?);
                }
                Ok(found)
            }
            .boxed()
        };
        let (found, flushed) = self.each_shard_once(view, selection, in_parts).await?;
        Ok((found.into_iter().flatten().collect(), flushed))
    }

    /// Like [`Self::each_shard`], with one response of each head, which ignores retention rules.
    pub(super) async fn each_shard_once<'a, T: Send + 'a>(
        &'a self,
        view: &'a TenantView,
        selection: &Selection,
        ask: impl Fn(ShardId, SelectRequest) -> Asked<'a, T> + Send + Sync + 'a,
    ) -> Result<(Vec<T>, Option<TenantView>), QueryError> {
        let Selection { matchers, start, end, limits } = selection.clone();
        let (start, client) = (start.max(view.retained_from), &*self.source.shards);
        if start > end {
            return Ok((Vec::new(), None));
        }
        let heads = Heads::new(client, &self.source.manifests, &view.tenant, &view.manifest);
        let shards = heads.shards_during(readable_shards(client, &view.tenant).await?, start..=end);
        let read = heads.read(shards, move |shard, after| {
            let (tenant, matchers) = (view.tenant.clone(), matchers.clone());
            ask(shard, SelectRequest { tenant, matchers, start, end, after, limits })
        });
        let (found, flushed) = read.await.map_err(HeadError::widen::<QueryError>)?;
        Ok((found, flushed.map(|manifest| TenantView { manifest, ..view.clone() })))
    }

    /// [`Self::each_shard`], and [`Self::in_blocks`] for the blocks that it names.
    pub(super) async fn recent<'a, T: Send + 'a, B: Send, F>(
        &'a self,
        view: &'a TenantView,
        selection: &Selection,
        of_head: impl Fn(ShardId, SelectRequest) -> Asked<'a, T> + Send + Sync + 'a,
        of_block: impl Fn(BlockReader, BlockSelect) -> F + Sync,
    ) -> Result<(Vec<T>, Vec<B>), QueryError>
    where
        F: Future<Output = Result<B, QueryError>> + Send,
    {
        Ok(match self.each_shard(view, selection, of_head).await? {
            (heads, None) => (heads, Vec::new()),
            (heads, Some(flushed)) => (heads, Box::pin(self.in_blocks(&flushed, selection, of_block)).await?),
        })
    }
}
