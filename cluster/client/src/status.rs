//! The data for `sextant status`: members, shards, leaders, lag, and moves.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sextant_replication::{
    Group, GroupMetrics, NodeId, StateMachine,
    metadata::{INGESTER, MemberInfo, MemberRecord, MemberState, State},
};
use sextant_shard::LayoutStatus;

use crate::{
    client::ClusterClient, clock, discovery::Discovery, format, layout, presence::Presence, survey::Survey,
};
pub use crate::{
    clock::WrongClock,
    format::FormatStatus,
    redundancy::{Finding, FindingKind, GroupStatus, Redundancy},
};

/// A replica of a group, as its node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaStatus {
    /// The group's leader.
    pub leader: Option<NodeId>,
    /// The Raft term.
    pub term: u64,
    /// Index of the last entry in its Raft log.
    pub last_log: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Index of its last checkpoint.
    pub checkpoint: u64,
    /// Voting members.
    pub voters: Vec<NodeId>,
    /// Non-voting members.
    pub learners: Vec<NodeId>,
    /// On the leader, the number of entries that each other member is missing.
    pub lag: BTreeMap<NodeId, u64>,
    /// Milliseconds for which proposals have waited without the commit index advancing.
    pub stalled_ms: u64,
    /// Why the group has stopped.
    pub stopped: Option<String>,
}

impl ReplicaStatus {
    pub fn of<S: StateMachine>(group: &Group<S>) -> Self {
        let m: GroupMetrics = group.metrics();
        Self {
            leader: m.leader,
            term: m.term,
            last_log: m.last_log.unwrap_or(0),
            applied: m.last_applied,
            checkpoint: m.checkpoint.unwrap_or(0),
            lag: m.followers.iter().map(|f| (f.node, f.lag)).collect(),
            voters: m.voters,
            learners: m.learners,
            stalled_ms: m.stalled_ms,
            stopped: m.stopped,
        }
    }
}

/// A node's replicas and WAL state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    /// The program's version.
    pub version: String,
    /// Its metadata replica.
    pub metadata: Option<ReplicaStatus>,
    /// Its shard replicas.
    pub shards: BTreeMap<u32, ReplicaStatus>,
    /// On the metadata leader, the current shard moves and their errors.
    pub moving: Vec<String>,
    /// The size of its WAL in bytes.
    pub log_bytes: u64,
    /// Why its WAL, or one of its shards, rejects writes.
    pub refuses: Option<String>,
}

/// A member and its reported status.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MemberStatus {
    /// Its node id.
    pub node: NodeId,
    /// The information it registered.
    #[serde(flatten)]
    pub info: MemberInfo,
    /// Its lifecycle state.
    pub state: MemberState,
    /// Whether it responded.
    pub reachable: bool,
    /// The number of shards that the placement assigns to it.
    pub holds: usize,
    /// The number of shards that it reports leading.
    pub leads: usize,
    /// Its status, or `None` if it did not respond.
    pub status: Option<NodeStatus>,
}

/// The status of a shard.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ShardStatus {
    /// The shard.
    pub shard: u32,
    /// Its voters according to the placement, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// Its leader.
    pub leader: Option<NodeId>,
    /// The number of entries that each follower is missing, as reported by the leader.
    pub lag: BTreeMap<NodeId, u64>,
}

/// A snapshot of the cluster's status.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// Its id, or `None` if there is no cluster yet.
    pub cluster: Option<String>,
    /// The metadata's revision.
    pub revision: u64,
    /// Replicas that each shard should have.
    pub replication: u32,
    /// The metadata leader.
    pub metadata_leader: Option<NodeId>,
    /// Ingesters, excluding those that left.
    pub members: Vec<MemberStatus>,
    /// Other processes.
    pub processes: Vec<MemberInfo>,
    /// Shards.
    pub shards: Vec<ShardStatus>,
    /// The current shard moves.
    pub moving: Vec<String>,
}

/// The response of `/api/v1/cluster/status`.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// Members, shards and moves.
    #[serde(flatten)]
    pub status: ClusterStatus,
    /// Format versions; `None` if no ingester has responded.
    pub format: Option<FormatStatus>,
    /// The shard count and tenants' shares; `None` like `format`.
    pub layout: Option<LayoutStatus>,
    /// The names of the ingesters that have left.
    pub left: Vec<String>,
    /// What is wrong with members, and what helps.
    pub problems: Vec<String>,
    /// Every Raft group, and what the cluster would survive; `None` like `format`.
    pub redundancy: Option<Redundancy>,
    /// The clocks that are wrong. Their summaries are among the `problems`.
    pub clocks: Vec<WrongClock>,
}

impl Report {
    /// Queries every ingester.
    pub async fn collect(discovery: &Discovery, client: &ClusterClient) -> Self {
        let state = discovery.state();
        let survey = Survey::take(client, &state).await;
        let clocks = clock::wrong_clocks();
        let problems = ingesters(&state).filter_map(|(node, m)| problem(&survey, node, &m.info.name));
        let problems = problems.chain(clocks.iter().map(|clock| clock.summary.clone())).collect();
        let redundancy = state.cluster.map(|_| Redundancy::of(&state, &survey));
        let is_gone = |name: &&String| ingesters(&state).all(|(_, m)| m.info.name != **name);
        let known = state.members.values().filter(|m| m.info.role == INGESTER).map(|m| &m.info.name);
        let left = known.filter(is_gone).cloned().collect::<BTreeSet<_>>().into_iter().collect();
        let format = state.cluster.map(|_| FormatStatus::of(&state));
        let layout = state.cluster.and_then(|_| Some(layout::of(&state).ok()?.status()));
        Self { status: summary(&state, survey), format, layout, left, problems, redundancy, clocks }
    }

    /// Parses a response. A derived `Deserialize` cannot: `flatten` does not support maps with integer keys.
    pub fn from_json(text: &str) -> serde_json::Result<Self> {
        #[derive(Deserialize)]
        struct Rest {
            format: Option<FormatStatus>,
            layout: Option<LayoutStatus>,
            #[serde(default)]
            left: Vec<String>,
            #[serde(default)]
            problems: Vec<String>,
            redundancy: Option<Redundancy>,
            #[serde(default)]
            clocks: Vec<WrongClock>,
        }
        let Rest { format, layout, left, problems, redundancy, clocks } = serde_json::from_str(text)?;
        Ok(Self { status: serde_json::from_str(text)?, format, layout, left, problems, redundancy, clocks })
    }
}

/// Says that an ingester has restarted with an empty data directory, and what helps.
pub fn lost_disk(name: &str) -> String {
    format!(
        "{name} has lost its data directory: a new node with an empty one runs at its address. It takes over as soon as the metadata has a \
         leader. If `sextant status` shows no majority, restore the directory or run `sextant cluster recover`"
    )
}

fn problem(survey: &Survey, node: &NodeId, name: &str) -> Option<String> {
    Some(match survey.reports.get(node) {
        Some(report) => format!("{name} does not accept writes: {}", report.status.refuses.as_ref()?),
        None if survey.emptied.contains(node) => lost_disk(name),
        None => format!("{name} does not respond: {}", survey.silent.get(node)?),
    })
}

fn ingesters(state: &State) -> impl Iterator<Item = (&NodeId, &MemberRecord)> {
    state.members.iter().filter(|(_, m)| m.info.role == INGESTER && m.state != MemberState::Left)
}

fn summary(state: &State, Survey { reports, emptied, .. }: Survey) -> ClusterStatus {
    let mut statuses: BTreeMap<_, _> =
        reports.into_iter().map(|(node, report)| (node, report.status)).collect();
    let shards: Vec<_> = state
        .shards
        .iter()
        .map(|(&shard, record)| {
            let replicas = statuses.iter().filter_map(|(node, s)| Some((*node, s.shards.get(&shard)?)));
            let leader = replicas.filter(|(node, r)| r.leader == Some(*node)).max_by_key(|(_, r)| r.term);
            let lag = |(_, r): (_, &ReplicaStatus)| {
                // The leader still counts the entries of a lost disk.
                let actual = |(node, lag): (&NodeId, &u64)| {
                    (*node, if emptied.contains(node) { r.last_log } else { *lag })
                };
                r.lag.iter().map(actual).collect()
            };
            ShardStatus {
                shard,
                replicas: record.replicas.clone(),
                leader: leader.map(|(node, _)| node),
                lag: leader.map(lag).unwrap_or_default(),
            }
        })
        .collect();
    let metadata = statuses.iter().filter_map(|(node, s)| Some((*node, s.metadata.as_ref()?)));
    let leader = metadata.filter(|(node, m)| m.leader == Some(*node)).max_by_key(|(_, m)| m.term);
    let metadata_leader = leader.map(|(node, _)| node);
    let moving = metadata_leader.and_then(|n| statuses.get(&n)).map(|s| s.moving.clone()).unwrap_or_default();
    let member = |(node, m): (&NodeId, &MemberRecord)| MemberStatus {
        node: *node,
        info: format::without_report(m.info.clone()),
        state: m.state,
        reachable: statuses.contains_key(node),
        holds: state.shards.values().filter(|s| s.replicas.contains(node)).count(),
        leads: shards.iter().filter(|s| s.leader == Some(*node)).count(),
        status: statuses.remove(node),
    };
    let members = ingesters(state).map(member).collect();
    ClusterStatus {
        cluster: state.cluster.map(|c| c.id.to_string()),
        revision: state.revision,
        replication: state.cluster.map_or(0, |c| c.replication),
        metadata_leader,
        members,
        processes: Presence::present(state),
        shards,
        moving,
    }
}
