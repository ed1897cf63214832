//! Group metrics, used by `/ready`, `/metrics` and the planner.

use std::collections::BTreeSet;

use openraft::ServerState;

use crate::{Group, Member, NodeId, StateMachine};

/// The leader's view of another member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowerMetrics {
    /// The member.
    pub node: NodeId,
    /// Whether it is a voter rather than a learner.
    pub is_voter: bool,
    /// Index of the last entry known to be on its disk.
    pub matched: Option<u64>,
    /// The number of the leader's entries that it is not known to have.
    pub lag: u64,
}

/// Metrics of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMetrics {
    /// The Raft term.
    pub term: u64,
    /// The leader known to this node.
    pub leader: Option<NodeId>,
    /// Index of the last entry in the Raft log.
    pub last_log: Option<u64>,
    /// Index of the last applied entry. Entries are applied as soon as they are known to be committed, so this is also
    /// the commit index.
    pub last_applied: u64,
    /// Index up to which the Raft log is purged.
    pub purged: Option<u64>,
    /// Index of the last checkpoint.
    pub checkpoint: Option<u64>,
    /// Voters of the last known membership. Includes both sets during a change.
    pub voters: Vec<NodeId>,
    /// Non-voting members.
    pub learners: Vec<NodeId>,
    /// Bytes of queued and in-flight payloads, each rounded up to a KiB.
    pub queued_bytes: u64,
    /// The other members. Empty unless this node is the leader.
    pub followers: Vec<FollowerMetrics>,
    /// On the leader, milliseconds since a majority last responded. `None` until the first time it does.
    pub quorum_ack_ms: Option<u64>,
    /// Milliseconds for which proposals have waited without the commit index advancing. 0 if none is waiting.
    pub stalled_ms: u64,
    /// Why the group stopped.
    pub stopped: Option<String>,
}

impl<S: StateMachine> Group<S> {
    /// The current metrics.
    pub fn metrics(&self) -> GroupMetrics {
        let inner = &self.inner;
        let metrics = inner.raft.metrics();
        let m = metrics.borrow();
        let membership = m.membership_config.membership();
        let free = inner.queue_room.available_permits() as u64;
        let next = m.last_log_index.map_or(0, |i| i + 1);
        let voters: Vec<_> = membership.voter_ids().collect();
        let follower = |(&node, matched): (&NodeId, &Option<openraft::LogId<NodeId>>)| {
            let matched = matched.map(|l| l.index);
            let lag = next.saturating_sub(matched.map_or(0, |i| i + 1));
            FollowerMetrics { node, is_voter: voters.contains(&node), matched, lag }
        };
        let others = m.replication.iter().flatten().filter(|(id, _)| **id != inner.node);
        GroupMetrics {
            term: m.current_term,
            leader: self.leader().map(|(id, _)| id),
            last_log: m.last_log_index,
            last_applied: self.last_applied(),
            purged: m.purged.map(|p| p.index),
            checkpoint: inner.progress.checkpoint().map(|c| c.index),
            learners: membership.learner_ids().collect(),
            queued_bytes: u64::from(inner.queue_permits).saturating_sub(free) * 1024,
            followers: others.map(follower).collect(),
            quorum_ack_ms: m.millis_since_quorum_ack.filter(|_| m.state == ServerState::Leader),
            stalled_ms: inner.desk.stalled_ms(&inner.progress),
            stopped: m.running_state.as_ref().err().map(ToString::to_string),
            voters,
        }
    }

    /// The sets of voters that each need a majority: two during a change, else one.
    pub fn voter_sets(&self) -> Vec<BTreeSet<NodeId>> {
        self.inner.raft.server_metrics().borrow().membership_config.membership().get_joint_config().clone()
    }

    /// All members of the last known membership with their addresses, learners included.
    pub fn members(&self) -> Vec<(NodeId, Member)> {
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow();
        metrics.membership_config.membership().nodes().map(|(id, member)| (*id, member.clone())).collect()
    }
}
