//! Carries out an operator's commands on the cluster.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::TryFutureExt as _;
use sextant_cluster_client::{
    CallError, RemoteAdmin,
    recovery::{Recovery, RecoveryError},
};
use sextant_replication::metadata::{Command, MemberState};
use sextant_shard::ShardClient as _;

use super::Cluster;

/// The timeout for a command to reach the metadata leader.
const PATIENCE: Duration = Duration::from_secs(10);

impl Cluster {
    /// Whether the metadata is known. A process that has just started waits for it.
    async fn is_discovered(&self) -> bool {
        let mut states = self.discovery.watch();
        tokio::time::timeout(PATIENCE, states.wait_for(|state| state.cluster.is_some())).await.is_ok()
    }

    /// Flushes everything that was acknowledged before the call to blocks.
    pub(crate) async fn flush(&self) -> Result<()> {
        ensure!(self.is_discovered().await, "no ingester of the cluster responds");
        // Another process may already write to new shards. Three attempts take as long as a flush may fail.
        let confirm = || self.shards.confirm_layout();
        confirm().or_else(|_| confirm()).or_else(|_| confirm()).await?;
        let admin = &RemoteAdmin::new(self.discovery.clone(), self.client.clone());
        let shards: Vec<u32> = self.discovery.state().shards.keys().copied().collect();
        let flushes = shards.into_iter().map(|shard| async move {
            admin.flush(shard).await.with_context(|| format!("flush of shard {shard}"))
        });
        futures::future::try_join_all(flushes).await.map(drop)
    }

    /// Changes the lifecycle state of a member, identified by name or id. `None` if there is no such member.
    pub(crate) async fn set_member(&self, name: &str, state: MemberState) -> Option<Result<(), CallError>> {
        if !self.is_discovered().await {
            return Some(Err(CallError::Nobody));
        }
        let known = self.discovery.state();
        let named = known.members.iter().filter(|(node, m)| m.info.name == name || node.to_string() == name);
        let (left, present): (Vec<_>, Vec<_>) = named.partition(|(_, m)| m.state == MemberState::Left);
        let mut outcome: Option<Result<(), CallError>> = None;
        // Several that have left can have the name. At most one of them runs, and can be activated.
        for (&node, _) in if present.is_empty() { left } else { present } {
            let command = Command::SetMemberState { node, state };
            let done = self.client.propose(&self.discovery.addresses(), &command, PATIENCE).await;
            outcome = outcome.filter(Result::is_ok).or(Some(done.map(drop)));
        }
        outcome
    }

    /// Says what a recovery gives up, and with `accept` carries it out. `barred` lists the only node ids that it may give up.
    pub(crate) async fn recover(
        &self,
        accept: bool,
        barred: Option<&str>,
    ) -> Result<Recovery, RecoveryError> {
        self.is_discovered().await;
        let recovery = Recovery::preview(&self.discovery, &self.client).await?;
        let is_listed = |node: String| barred.is_none_or(|list| list.split(',').any(|id| id == node));
        if let Some((_, name)) = recovery.barred.iter().find(|(node, _)| !is_listed(node.to_string())) {
            return Err(RecoveryError::Refused(format!("{name} has fallen silent too; try again")));
        }
        if accept {
            Box::pin(recovery.run(&self.discovery, &self.client)).await?;
        }
        Ok(recovery)
    }
}
