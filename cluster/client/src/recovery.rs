//! `sextant cluster recover`: rebuilds each group that has lost its majority from its best replica, or else from the bucket.
//!
//! The silent members of those groups are barred first, because two of them could otherwise return as a second majority. Every step can
//! be repeated, so an interrupted recovery is simply run again. The planner then adds the missing replicas.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use sextant_replication::{
    GroupId, NodeId,
    metadata::{ALERTING_GROUP, Command, METADATA_GROUP, MemberState, State},
};
use tokio::time::{sleep, timeout};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    CallError, ClusterClient, Discovery,
    lineage::{Mark, floor_after},
    message::RepairRequest,
    survey::{NodeReport, Survey, group_name, groups, member_name},
};

/// For how long an ingester may flush after it has last seen in the bucket that it is not barred.
pub const BAR_LEASE: Duration = Duration::from_secs(3);
/// A member is given up only if it misses two surveys that are this far apart.
const CONFIRM_AFTER: Duration = Duration::from_secs(2);
/// More elections than the lost members can have held unseen.
const TERM_GAP: u64 = 1 << 20;
const PATIENCE: Duration = Duration::from_secs(30);
/// A rebuilt shard replays its WAL.
const REBUILD_PATIENCE: Duration = Duration::from_secs(600);

/// What a recovery gives up.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    pub groups: Vec<Rebuild>,
    /// The names of the members whose data directories can never be used again, by node id.
    pub barred: BTreeMap<NodeId, String>,
}

/// A group without a majority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebuild {
    pub name: String,
    /// The ingester whose replica is kept. `None` if only the bucket remains.
    pub source: Option<String>,
    pub loses: String,
    #[serde(skip)]
    group: GroupId,
    #[serde(skip)]
    node: NodeId,
}

/// Why a recovery did not start or finish.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// Nothing was changed.
    #[error("{0}")]
    Refused(String),
    #[error("the recovery is incomplete, so run it again: {0}")]
    Incomplete(String),
}

impl From<CallError> for RecoveryError {
    fn from(error: CallError) -> Self {
        Self::Incomplete(error.to_string())
    }
}

fn loss(group: GroupId, has_replica: bool) -> &'static str {
    match (group, has_replica) {
        (METADATA_GROUP, _) => "the changes of members and shards that this replica had not received",
        (ALERTING_GROUP, true) => {
            "the changes of rules, silences and alerts that this replica had not received"
        }
        (ALERTING_GROUP, false) => {
            "the state of alerts, and the rules and silences that were not yet copied to the bucket"
        }
        (_, true) => "the unflushed writes and deletions that this replica had not received",
        (_, false) => "all its unflushed rows",
    }
}

impl Recovery {
    /// Pure. It has no groups if all have a majority.
    pub fn plan(state: &State, survey: &Survey) -> Result<Self, RecoveryError> {
        let refused = |reason: String| Err(RecoveryError::Refused(reason));
        let mut recovery = Self::default();
        for group in groups(state).filter(|group| survey.has_lost_majority(state, *group)) {
            let last = |report: &NodeReport| report.last_entries.get(&group.0).copied();
            let best = survey.reports.values().max_by_key(|report| {
                // Ties are broken alike in every run, so that two which overlap choose the same replica.
                let lot = xxh3_64_with_seed(&report.node.0.to_le_bytes(), group.0);
                (last(report), survey.can_vote(report.node), lot)
            });
            let Some(best) = best.filter(|best| group != METADATA_GROUP || last(best).is_some()) else {
                return refused("no ingester with a copy of the metadata responds. Give the URL of one that has survived or, if none has, start all with empty data directories".to_owned());
            };
            let name = member_name(state, best.node);
            if !survey.can_vote(best.node) {
                return refused(format!(
                    "{name} has the best replica of {}, but cannot write. Repair it, or stop it to give it up",
                    group_name(group)
                ));
            }
            // Any member may be ahead of this copy of the metadata, and any may have been in a group that no survivor knows.
            let voters = survey.voters(state, group);
            let learners =
                best.replica(group).map(|replica| &replica.learners).filter(|_| group != METADATA_GROUP);
            let is_affected =
                |node: &&NodeId| voters.contains(node) || learners.is_none_or(|all| all.contains(node));
            recovery.barred.extend(
                survey.silent.keys().filter(is_affected).map(|node| (*node, member_name(state, *node))),
            );
            let (source, loses) = (last(best).map(|_| name), loss(group, last(best).is_some()).to_owned());
            recovery.groups.push(Rebuild { name: group_name(group), source, loses, group, node: best.node });
        }
        Ok(recovery)
    }

    /// Says what [`Self::run`] would give up now.
    pub async fn preview(discovery: &Discovery, client: &ClusterClient) -> Result<Self, RecoveryError> {
        let state = discovery.state();
        Self::plan(&state, &Survey::take(client, &state).await)
    }

    /// Carries out a preview, unless the cluster has changed since.
    pub async fn run(&self, discovery: &Discovery, client: &ClusterClient) -> Result<(), RecoveryError> {
        let Some(first) = self.groups.first() else { return Ok(()) };
        sleep(CONFIRM_AFTER).await;
        let state = discovery.state();
        let survey = Survey::take(client, &state).await;
        let again = Self::plan(&state, &survey)?;
        if again.groups != self.groups || !again.barred.keys().eq(self.barred.keys()) {
            return Err(RecoveryError::Refused(
                "ingesters are still stopping or returning; try again".to_owned(),
            ));
        }
        let address = |rebuild: &Rebuild| state.members[&rebuild.node].info.address.clone();
        if first.group == METADATA_GROUP {
            let confirmed = client.repair(&address(first), &RepairRequest::ConfirmNoLeader, PATIENCE).await;
            confirmed.map_err(|error| RecoveryError::Refused(error.to_string()))?;
        }
        let barred: BTreeSet<_> = self.barred.keys().copied().collect();
        client.repair(&address(first), &RepairRequest::Bar(barred.clone()), PATIENCE).await?;
        sleep(BAR_LEASE).await;

        let floor = floor_after(state.revision);
        let request = |&Rebuild { group, node, .. }: &Rebuild| {
            let known = survey.reports.values().flat_map(|report| {
                let written = report.last_entries.get(&group.0).map(|last| last.0);
                report.replica(group).map(|replica| replica.term).max(written)
            });
            let others =
                survey.reports.values().filter(|other| other.node != node && other.replica(group).is_some());
            RepairRequest::Rebuild {
                group: group.0,
                last_term: survey.reports[&node].last_entries.get(&group.0).map(|last| last.0),
                term: known.max().unwrap_or(0) + TERM_GAP,
                floor,
                learners: others
                    .map(|other| (other.node, state.members[&other.node].info.address.clone()))
                    .collect(),
            }
        };
        if first.group == METADATA_GROUP {
            client.repair(&address(first), &request(first), PATIENCE).await?;
        }
        for node in barred {
            for command in
                [Mark::Barred.set(node, true), Command::SetMemberState { node, state: MemberState::Left }]
            {
                client.propose(&discovery.addresses(), &command, PATIENCE).await?;
            }
        }
        for rebuild in self.groups.iter().filter(|rebuild| rebuild.group != METADATA_GROUP) {
            client.repair(&address(rebuild), &request(rebuild), REBUILD_PATIENCE).await?;
        }
        let is_recorded = |state: &State| {
            let mut records =
                self.groups.iter().filter_map(|r| state.shards.get(&u32::try_from(r.group.0).ok()?));
            records.all(|record| record.replicas.iter().all(|node| !self.barred.contains_key(node)))
        };
        let recorded =
            timeout(PATIENCE, discovery.watch().wait_for(|state| is_recorded(state))).await.map(drop);
        recorded
            .map_err(|_| RecoveryError::Incomplete("the metadata does not show the new replicas".to_owned()))
    }
}

impl std::fmt::Display for Recovery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for Rebuild { name, source, loses, .. } in &self.groups {
            writeln!(
                f,
                "{name}: is rebuilt from {}, and loses {loses}",
                source.as_deref().unwrap_or("the bucket")
            )?;
        }
        self.barred.values().try_for_each(|name| {
            writeln!(f, "{name}: is given up, and can return only with an empty data directory")
        })
    }
}
