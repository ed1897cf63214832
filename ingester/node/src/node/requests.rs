//! Handles cluster requests from other processes.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use sextant_cluster_client::{
    clock,
    message::{Action, Answer, Refusal, Reply, Request, group_of},
    presence,
};
use sextant_proto::FormatVersion;
use sextant_replication::{
    Bootstrap, CatchUp, ClusterId, Group, GroupId, Member, MembershipError, NodeId, StateMachine,
    TransferError,
    metadata::{ALERTING_GROUP, Command, METADATA_GROUP, MetadataError, MetadataGroup},
};
use sextant_shard::ShardId;

use super::{CHANGE_PATIENCE, IngesterNode};

impl IngesterNode {
    /// Decodes a request that follows its cluster's id, if this node is a member of that cluster.
    pub(super) fn decode<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T, String> {
        let (cluster, request): (ClusterId, _) = serde_json::from_slice(body).map_err(|e| e.to_string())?;
        if cluster != self.identity.cluster {
            return Err(Refusal::OtherCluster(self.identity.cluster).to_string());
        }
        self.bucket.barred.get().map_or(Ok(request), |reason| Err(reason.clone()))
    }

    pub(crate) async fn answer_commit(&self, body: Bytes) -> Result<Bytes, String> {
        Ok(self.ingester.commit_flush(self.decode(&body)?).await?.to_string().into())
    }

    pub(crate) fn answer_clocks(&self, body: &[u8]) -> Result<Bytes, String> {
        clock::answer(self.decode(body)?).map(Bytes::from)
    }

    pub(crate) async fn answer(self: Arc<Self>, request: Request) -> Answer {
        if let Some(reason) = self.bucket.barred.get() {
            return Err(Refusal::Failed(reason.clone()));
        }
        // Another replica can serve these.
        if matches!(request, Request::State { .. } | Request::Propose(_))
            && let Some(reason) = self.failure()
        {
            return Err(Refusal::Failed(reason));
        }
        match request {
            Request::Hello => {
                let group = self.metadata().map(|m| m.group().clone());
                let is_made = match &group {
                    Some(g) => g.metrics().last_log.is_some() || g.metrics().checkpoint.is_some(),
                    None => self.ingester.wal().groups().contains(&METADATA_GROUP),
                };
                let members = group.iter().flat_map(|g| g.members()).map(|(node, _)| node).collect();
                Ok(Reply::Hello {
                    node: self.identity.node,
                    is_made,
                    members,
                    format: Some(FormatVersion::CURRENT.0),
                })
            }
            Request::State { after, wait_ms } => {
                let metadata = self.metadata().ok_or(Refusal::NotHere)?;
                let mut states = metadata.watch();
                let is_led = metadata.group().leader().is_some();
                let wait = Duration::from_millis(if is_led { wait_ms.min(60_000) } else { 0 });
                let mut leaving = self.leaving.subscribe();
                // A pending long poll must not delay shutdown.
                tokio::select! {
                    _ = tokio::time::timeout(wait, states.wait_for(|s| s.revision > after)) => {}
                    _ = leaving.wait_for(|leaving| *leaving) => {}
                }
                let state = states.borrow().as_ref().clone();
                if !is_led && state.revision <= after {
                    return Err(Refusal::Failed("this metadata replica has no leader".to_owned()));
                }
                Ok(Reply::State(Box::new(state)))
            }
            Request::Propose(command) => {
                let metadata = self.metadata().ok_or(Refusal::NotHere)?;
                match command {
                    Command::SetMemberState { node, state } => {
                        self.change_state(&metadata, node, state).await
                    }
                    Command::Register { node, info } => self.admit(&metadata, node, info).await,
                    Command::Claim { name, holder, ttl_ms, .. } => {
                        let now_ms =
                            self.lease_clock.lock().read(metadata.state().now_ms, presence::now_ms());
                        propose(&metadata, &Command::Claim { name, holder, ttl_ms, now_ms }).await
                    }
                    _ => propose(&metadata, &command).await,
                }
            }
            Request::OpenMetadata => self.act(METADATA_GROUP, Action::Open).await,
            Request::OpenAlerting => self.act(ALERTING_GROUP, Action::Open).await,
            Request::Shard { shard, action } => self.act(group_of(shard), action).await,
        }
    }

    /// Spawned, so that a change is not cancelled halfway if its caller disconnects.
    async fn act(self: Arc<Self>, group: GroupId, action: Action) -> Answer {
        let acted = tokio::spawn(async move {
            match (group, action) {
                (_, Action::Open) => {
                    self.open(group, Bootstrap::Join).await.map(|()| Reply::Done).map_err(Refusal::Failed)
                }
                (METADATA_GROUP, action) => {
                    self.lead(self.metadata().map(|m| m.group().clone()), action).await
                }
                (ALERTING_GROUP, action) => self.lead(self.alerting.group(), action).await,
                (_, action) => self.lead(self.ingester.group(ShardId(group.0 as u32)), action).await,
            }
        });
        acted.await.unwrap_or_else(|e| Err(Refusal::Unknown(e.to_string())))
    }

    async fn lead<S: StateMachine>(&self, group: Option<Group<S>>, action: Action) -> Answer {
        let group = group.ok_or(Refusal::NotHere)?;
        if !group.is_leader() {
            return Err(elsewhere(group.leader().filter(|(n, _)| *n != self.identity.node)));
        }
        let changed = |r: Result<(), MembershipError>| r.map(|()| Reply::Done).map_err(membership);
        match action {
            Action::Status => {
                group.read_barrier().await.map_err(|e| Refusal::Failed(e.to_string()))?;
                let m = group.metrics();
                let (voters, learners) = (m.voters.into_iter().collect(), m.learners.into_iter().collect());
                Ok(Reply::Shard { leader: m.leader, voters, learners })
            }
            Action::AddLearner { node, address } => {
                let caught_up = group.add_learner(node, Member { address }, CHANGE_PATIENCE).await;
                Ok(Reply::Learner {
                    lag: match caught_up.map_err(membership)? {
                        CatchUp::Done => 0,
                        CatchUp::Lagging(lag) => lag.max(1),
                    },
                })
            }
            Action::ChangeVoters(voters) => {
                changed(group.replace_voters(voters, group.id() == METADATA_GROUP, CHANGE_PATIENCE).await)
            }
            Action::Remove(node) => changed(group.remove(node, CHANGE_PATIENCE).await),
            Action::Transfer(to) => match self.transfer(&group, to, CHANGE_PATIENCE).await {
                Ok(()) => Ok(Reply::Done),
                Err(TransferError::NotLeader { leader }) => Err(elsewhere(leader)),
                Err(other) => Err(Refusal::Failed(other.to_string())),
            },
            Action::Flush => {
                let (ingester, shard) = (self.ingester.clone(), ShardId(group.id().0 as u32));
                // The caller continues at the next leader, even if this one hangs in an upload.
                let flushed = tokio::select! {
                    flushed = tokio::spawn(async move { ingester.flush_shard(shard).await }) => flushed,
                    () = group.leadership_changed() => return Err(elsewhere(group.leader())),
                };
                let flushed = flushed.map_err(|e| Refusal::Unknown(e.to_string()))?;
                flushed.map(|()| Reply::Done).map_err(|e| Refusal::Failed(e.to_string()))
            }
            Action::Open => Err(Refusal::NotHere),
        }
    }
}

pub(super) async fn propose(metadata: &MetadataGroup, command: &Command) -> Answer {
    metadata.propose(command).await.map(Reply::Proposed).map_err(|error| match error {
        MetadataError::NotLeader { leader } => elsewhere(leader),
        MetadataError::Unknown(reason) => Refusal::Unknown(reason),
        MetadataError::Refused(e) => Refusal::Refused(e.to_string()),
        MetadataError::Unavailable(reason) => Refusal::Failed(reason),
    })
}

pub(super) fn elsewhere(leader: Option<(NodeId, Member)>) -> Refusal {
    Refusal::NotLeader(leader.map(|(_, member)| member.address).filter(|a| !a.is_empty()))
}

fn membership(error: MembershipError) -> Refusal {
    match error {
        MembershipError::NotLeader { leader } => elsewhere(leader),
        other => Refusal::Failed(other.to_string()),
    }
}
