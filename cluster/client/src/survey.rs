//! Asks every ingester about its replicas. It needs no majority, so the planner, the status and a recovery all rest on it.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::{TryFutureExt as _, future::join_all};
use serde::{Deserialize, Serialize};
use sextant_replication::{
    GroupId, NodeId,
    metadata::{ALERTING_GROUP, INGESTER, METADATA_GROUP, MemberState, State, repair::Health},
};

use crate::{
    ClusterClient,
    alerting::founders,
    message::RepairRequest,
    status::{NodeStatus, ReplicaStatus},
};

/// A node that does not respond within this time counts as silent.
const PATIENCE: Duration = Duration::from_secs(2);

/// What an ingester says about itself.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct NodeReport {
    pub node: NodeId,
    pub status: NodeStatus,
    pub alerting: Option<ReplicaStatus>,
    /// Both sets of voters of each group that is changing them.
    pub joint: BTreeMap<u64, Vec<BTreeSet<NodeId>>>,
    /// The term, leader and index of the last entry of each group in its WAL, open or not.
    pub last_entries: BTreeMap<u64, (u64, NodeId, u64)>,
    /// What it cannot do, and why.
    pub illness: Option<(Health, String)>,
}

impl NodeReport {
    /// Its open replica of a group.
    pub fn replica(&self, group: GroupId) -> Option<&ReplicaStatus> {
        match group {
            METADATA_GROUP => self.status.metadata.as_ref(),
            ALERTING_GROUP => self.alerting.as_ref(),
            _ => self.status.shards.get(&u32::try_from(group.0).ok()?),
        }
    }

    pub fn health(&self) -> Health {
        let has_stopped =
            self.status.shards.values().chain(&self.status.metadata).any(|r| r.stopped.is_some());
        let otherwise = if has_stopped { Health::Failed } else { Health::Healthy };
        self.illness.as_ref().map_or(otherwise, |(health, _)| *health)
    }
}

/// The answers of the members, and of those that have left but still vote.
#[derive(Debug, Clone, Default)]
pub struct Survey {
    pub reports: BTreeMap<NodeId, NodeReport>,
    /// Why each of the others gave none.
    pub silent: BTreeMap<NodeId, String>,
    /// Silent members at whose address a new node runs.
    pub emptied: BTreeSet<NodeId>,
}

impl Survey {
    pub async fn take(client: &ClusterClient, state: &State) -> Self {
        Self::take_with(client, state, &RepairRequest::Report).await
    }

    /// `request` is one of the requests for a report.
    pub async fn take_with(client: &ClusterClient, state: &State, request: &RepairRequest) -> Self {
        let mut survey = Self::default();
        // The first answers name the voters of the groups that have no record.
        for _ in 0..2 {
            let voters: BTreeSet<_> = groups(state).flat_map(|group| survey.voters(state, group)).collect();
            let mut asked = Vec::new();
            for (&node, member) in state.members.iter().filter(|(_, m)| m.info.role == INGESTER) {
                let is_known = survey.reports.contains_key(&node) || survey.silent.contains_key(&node);
                if !is_known && (member.state != MemberState::Left || voters.contains(&node)) {
                    asked.push(async move { (node, ask(client, &member.info.address, request).await) });
                }
            }
            for (node, answer) in join_all(asked).await {
                survey.note(state, node, answer);
            }
        }
        survey
    }

    fn note(&mut self, state: &State, node: NodeId, answer: Result<NodeReport, String>) {
        let reason = match answer {
            Ok(report) if report.node == node => return drop(self.reports.insert(node, report)),
            Ok(report) => match state.members.get(&report.node) {
                Some(other) => format!("{} has its address", other.info.name),
                None => {
                    self.emptied.insert(node);
                    "a new node has its address".to_owned()
                }
            },
            Err(reason) => reason,
        };
        self.silent.insert(node, reason);
    }

    /// Whether a node responds and stores entries.
    pub fn can_vote(&self, node: NodeId) -> bool {
        self.reports.get(&node).is_some_and(|report| report.health() < Health::Failed)
    }

    /// The report with the newest open replica of a group.
    fn newest(&self, group: GroupId) -> Option<(&NodeReport, &ReplicaStatus)> {
        let replicas = self.reports.values().filter_map(|report| Some((report, report.replica(group)?)));
        replicas.filter(|(_, replica)| !replica.voters.is_empty()).max_by_key(|(report, replica)| {
            let last =
                report.last_entries.get(&group.0).map_or((replica.term, replica.last_log), |l| (l.0, l.2));
            (last, replica.leader == Some(report.node))
        })
    }

    /// The leader that a majority follows, and its replica.
    pub fn leader(&self, group: GroupId) -> Option<(&NodeReport, &ReplicaStatus)> {
        let replicas = self.reports.values().filter_map(|report| Some((report, report.replica(group)?)));
        let leaders = replicas.filter(|(report, replica)| replica.leader == Some(report.node));
        let (report, replica) = leaders.max_by_key(|(_, replica)| replica.term)?;
        let follows = |node: NodeId| {
            self.reports.get(&node).and_then(|other| other.replica(group)).is_some_and(|other| {
                (other.term, other.leader) == (replica.term, replica.leader) && other.stopped.is_none()
            })
        };
        has_majority(&sets_of(group, report, replica), follows).then_some((report, replica))
    }

    /// The sets of voters that each need a majority. Empty if no ingester that responds knows them.
    pub fn voter_sets(&self, state: &State, group: GroupId) -> Vec<BTreeSet<NodeId>> {
        if let Some((report, replica)) = self.leader(group).or_else(|| self.newest(group)) {
            return sets_of(group, report, replica);
        }
        let has_run = || self.reports.values().any(|report| report.last_entries.contains_key(&group.0));
        let recorded = match u32::try_from(group.0) {
            Ok(shard) => state.shards.get(&shard).map(|record| record.replicas.clone()),
            Err(_) if group == ALERTING_GROUP && !self.reports.is_empty() && !has_run() => founders(state),
            Err(_) => None,
        };
        recorded.into_iter().map(BTreeSet::from_iter).collect()
    }

    /// The voters of all sets.
    pub fn voters(&self, state: &State, group: GroupId) -> BTreeSet<NodeId> {
        self.voter_sets(state, group).into_iter().flatten().collect()
    }

    /// Whether too many voters of a group are silent.
    pub fn has_lost_majority(&self, state: &State, group: GroupId) -> bool {
        !has_majority(&self.voter_sets(state, group), |node| self.reports.contains_key(&node))
    }
}

fn sets_of(group: GroupId, report: &NodeReport, replica: &ReplicaStatus) -> Vec<BTreeSet<NodeId>> {
    report.joint.get(&group.0).cloned().unwrap_or_else(|| vec![replica.voters.iter().copied().collect()])
}

/// Whether a majority of each set `counts`.
pub fn has_majority(sets: &[BTreeSet<NodeId>], counts: impl Fn(NodeId) -> bool) -> bool {
    !sets.is_empty()
        && sets.iter().all(|set| 2 * set.iter().filter(|node| counts(**node)).count() > set.len())
}

/// The groups that have been created, the metadata first.
pub fn groups(state: &State) -> impl Iterator<Item = GroupId> + use<> {
    let shards = state.shards.iter().filter(|(_, record)| !record.replicas.is_empty());
    let shards: Vec<_> = shards.map(|(shard, _)| GroupId((*shard).into())).collect();
    [METADATA_GROUP].into_iter().chain(founders(state).map(|_| ALERTING_GROUP)).chain(shards)
}

/// `metadata`, `alerting` or `shard 3`.
pub fn group_name(group: GroupId) -> String {
    match group {
        METADATA_GROUP => "metadata".to_owned(),
        ALERTING_GROUP => "alerting".to_owned(),
        shard => format!("shard {shard}"),
    }
}

/// A member's name. It has the node's id too if a replacement has taken it.
pub fn member_name(state: &State, node: NodeId) -> String {
    let Some(member) = state.members.get(&node) else { return node.to_string() };
    let mut present = state.members.values().filter(|other| other.state != MemberState::Left);
    match member.state == MemberState::Left && present.any(|other| other.info.name == member.info.name) {
        true => format!("{} (former node {node})", member.info.name),
        false => member.info.name.clone(),
    }
}

async fn ask(client: &ClusterClient, address: &str, request: &RepairRequest) -> Result<NodeReport, String> {
    let attempt = || client.repair(address, request, PATIENCE).map_err(|error| error.to_string());
    // The first attempt may use a connection from before a restart.
    let attempts = Box::pin(attempt().or_else(|_| attempt()));
    // The margin lets the first attempt time out by itself, which drops its connection.
    let answer = tokio::time::timeout(PATIENCE + PATIENCE / 20, attempts).await;
    answer.unwrap_or_else(|_| Err(format!("{address}: timed out after {PATIENCE:?}")))
}
