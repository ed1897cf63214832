//! Acts on Raft groups, at whichever node is the leader.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use sextant_replication::{
    CatchUp, NodeId,
    metadata::{ALERTING_GROUP, METADATA_GROUP, MetadataError},
};
use tokio::time::{Instant, sleep};

use crate::{
    client::ClusterClient,
    discovery::Discovery,
    message::{Action, Reply, Request, group_of},
};

/// Timeout for an action. The nodes' own timeouts are shorter.
const PATIENCE: Duration = Duration::from_secs(15);
/// The time limit of a flush, under all its leaders.
const FLUSH_PATIENCE: Duration = Duration::from_secs(600);
/// A flush gives up after it has failed for this long. A longer attempt counts as `FAILURE_COST_MAX`, because it may have been uploading.
const FAILING_MAX: Duration = Duration::from_secs(30);
const FAILURE_COST_MAX: Duration = Duration::from_secs(6);
const FLUSH_PAUSE: Duration = Duration::from_millis(500);

/// A Raft group as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupStatus {
    pub leader: Option<NodeId>,
    pub voters: BTreeSet<NodeId>,
    pub learners: BTreeSet<NodeId>,
}

/// An action on a group failed, and can be retried.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// The group was unreachable, or rejected the request.
    #[error("{0}")]
    Failed(String),
    /// A learner has not caught up yet.
    #[error("node {node} lacks {lag} entries")]
    Lagging { node: NodeId, lag: u64 },
    /// The result could not be recorded in the metadata.
    #[error(transparent)]
    Metadata(#[from] MetadataError),
}

/// Sends each action to the responsible node. Every action is idempotent.
pub struct RemoteAdmin {
    pub discovery: Arc<Discovery>,
    pub client: ClusterClient,
}

fn failed(error: impl ToString) -> AdminError {
    AdminError::Failed(error.to_string())
}

impl RemoteAdmin {
    fn address(&self, node: NodeId) -> Result<String, AdminError> {
        let state = self.discovery.state();
        let member = state.members.get(&node);
        member.map(|m| m.info.address.clone()).ok_or_else(|| failed(format!("node {node} is not a member")))
    }

    async fn at_leader(&self, shard: u32, action: Action) -> Result<Reply, AdminError> {
        self.at_leader_until(shard, action, Instant::now() + PATIENCE).await
    }

    async fn at_leader_until(
        &self,
        shard: u32,
        action: Action,
        deadline: Instant,
    ) -> Result<Reply, AdminError> {
        let state = self.discovery.state();
        let recorded = state.shards.get(&shard).into_iter().flat_map(|record| &record.replicas);
        let mut addresses: Vec<_> = recorded.filter_map(|node| self.address(*node).ok()).collect();
        // A record lags by one change at most, so one of its replicas can name the leader.
        if addresses.is_empty() {
            addresses = self.discovery.addresses();
        }
        let request = Request::Shard { shard, action };
        self.client.at_leader(group_of(shard), &addresses, &request, deadline).await.map_err(failed)
    }

    async fn at(&self, node: NodeId, request: Request) -> Result<(), AdminError> {
        self.client.call(&self.address(node)?, request, PATIENCE).await.map(drop).map_err(failed)
    }

    /// Flushes everything acknowledged before the call to blocks. A new leader has all of that, and continues the flush.
    pub async fn flush(&self, shard: u32) -> Result<(), AdminError> {
        let (deadline, mut failing) = (Instant::now() + FLUSH_PATIENCE, Duration::ZERO);
        loop {
            let begun = Instant::now();
            let Err(error) = self.at_leader_until(shard, Action::Flush, deadline).await else {
                return Ok(());
            };
            sleep(FLUSH_PAUSE).await;
            failing += begun.elapsed().min(FAILURE_COST_MAX);
            if failing >= FAILING_MAX || Instant::now() >= deadline {
                return Err(error);
            }
        }
    }

    /// Creates an admin for the cluster that `discovery` follows.
    pub fn new(discovery: Arc<Discovery>, client: ClusterClient) -> Self {
        Self { discovery, client }
    }

    /// The group as its leader sees it.
    pub async fn status(&self, shard: u32) -> Result<GroupStatus, AdminError> {
        match self.at_leader(shard, Action::Status).await? {
            Reply::Shard { leader, voters, learners } => Ok(GroupStatus { leader, voters, learners }),
            other => Err(failed(format!("unexpected response: {other:?}"))),
        }
    }

    /// Tells a node to open an empty replica, so that it can be added.
    pub async fn open(&self, shard: u32, node: NodeId) -> Result<(), AdminError> {
        let request = match group_of(shard) {
            METADATA_GROUP => Request::OpenMetadata,
            ALERTING_GROUP => Request::OpenAlerting,
            _ => Request::Shard { shard, action: Action::Open },
        };
        self.at(node, request).await
    }

    /// Adds a learner and waits a bounded time for it to catch up.
    pub async fn add_learner(&self, shard: u32, node: NodeId) -> Result<CatchUp, AdminError> {
        let address = self.address(node)?;
        match self.at_leader(shard, Action::AddLearner { node, address }).await? {
            Reply::Learner { lag: 0 } => Ok(CatchUp::Done),
            Reply::Learner { lag } => Ok(CatchUp::Lagging(lag)),
            other => Err(failed(format!("unexpected response: {other:?}"))),
        }
    }

    /// Replaces the set of voters.
    pub async fn change_voters(&self, shard: u32, voters: BTreeSet<NodeId>) -> Result<(), AdminError> {
        self.at_leader(shard, Action::ChangeVoters(voters)).await.map(|_| ())
    }

    /// Removes a voter or learner from the group.
    pub async fn remove(&self, shard: u32, node: NodeId) -> Result<(), AdminError> {
        self.at_leader(shard, Action::Remove(node)).await.map(|_| ())
    }

    /// Makes a voter the leader.
    pub async fn transfer_leadership(&self, shard: u32, to: NodeId) -> Result<(), AdminError> {
        self.at_leader(shard, Action::Transfer(to)).await.map(|_| ())
    }
}
