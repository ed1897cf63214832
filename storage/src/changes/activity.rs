//! Tells which tenants have written, with one call to each shard however many tenants there are (ADR 36).

use std::collections::BTreeSet;

use futures::future::join_all;
use sextant_compile_once::compile_once;
use sextant_shard::{ActiveSignal, ShardClient, ShardId, WalCursor};
use tokio::time::timeout;

use super::{SHARD_WAIT, TenantDirectory};

/// One reader's position in the writes of all shards.
#[derive(Default)]
pub struct ActivityFeed {
    cursors: Vec<WalCursor>,
    silent: Vec<ShardId>,
}

impl ActivityFeed {
    /// The tenants and signals of the writes and deletions that were acknowledged before the call, and that no earlier poll has
    /// reported. Those of a [`Self::silent`] shard follow once it responds. `None` if anything may have changed: at first, and if a
    /// shard cannot tell. Samples with which Sextant only repeats what it has derived may be left out (ADR 55).
    #[compile_once]
    pub async fn poll(&mut self, shards: &dyn ShardClient) -> Option<BTreeSet<TenantDirectory>> {
        Some(
            self.poll_loads(shards).await?.into_iter().map(|active| (active.tenant, active.signal)).collect(),
        )
    }

    /// Like [`Self::poll`], with an item for each shard that a signal has written to.
    #[compile_once]
    pub async fn poll_loads(&mut self, shards: &dyn ShardClient) -> Option<Vec<ActiveSignal>> {
        let mut is_complete = !self.cursors.is_empty();
        // A copy, so that a cancelled poll loses nothing.
        let mut cursors = self.cursors.clone();
        cursors.resize(shards.shard_count() as usize, WalCursor::default());
        let ask =
            |(shard, since): (u32, &WalCursor)| timeout(SHARD_WAIT, shards.activity(ShardId(shard), *since));
        let responses = join_all(Vec::from_iter((0..).zip(&cursors).map(ask))).await;
        let (mut active, mut silent) = (Vec::new(), Vec::new());
        for ((shard, cursor), response) in (0..).zip(&mut cursors).zip(responses) {
            let Ok(Ok(activity)) = response else {
                silent.push(ShardId(shard));
                continue;
            };
            *cursor = activity.cursor;
            is_complete &= activity.is_complete;
            active.extend(activity.signals);
        }
        (self.cursors, self.silent) = (cursors, silent);
        is_complete.then_some(active)
    }

    /// The shards that did not respond to the last poll.
    pub fn silent(&self) -> &[ShardId] {
        &self.silent
    }
}
