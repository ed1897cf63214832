//! Plans the voters and the leader of every Raft group. A pure function of the metadata and of what the ingesters report.
//!
//! - Voters change in one joint-consensus step. With an extra voter in between, two of four would share a zone.
//! - A voter leaves only together with the arrival of its replacement, and never if that would cost the majority.
//! - A member that is merely down keeps its replicas, so a restart moves no data.
//! - A shard's record follows its group.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Load, PlanOptions, Planner, fraction};
use crate::{
    GroupId, NodeId,
    metadata::{ALERTING_GROUP, INGESTER, METADATA_GROUP, MemberState, State},
};

/// The voters of the metadata and of the alerting state. They get the larger number if no zone then has a majority.
const CONTROL_VOTERS: usize = 3;
const CONTROL_VOTERS_MAX: usize = 5;

/// What an ingester can do, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Health {
    Healthy,
    /// It has only just recovered or fallen ill. It keeps what it leads, but is not preferred.
    Unproven,
    /// It cannot flush.
    NoBucket,
    /// Its WAL has no room for another segment.
    LowDisk,
    /// It responds, but stores nothing.
    Failed,
    Silent,
}

/// A group as its leader reports it.
#[derive(Debug, Clone, Default)]
pub struct GroupView {
    pub leader: NodeId,
    /// Both sets during a change.
    pub voters: BTreeSet<NodeId>,
    pub is_joint: bool,
    pub learners: BTreeSet<NodeId>,
    /// Members that are too far behind to lead.
    pub lagging: BTreeSet<NodeId>,
    /// Members that respond, but have not opened the group.
    pub unopened: BTreeSet<NodeId>,
    /// Whether the leader has led long enough to be moved for balance.
    pub is_settled: bool,
}

/// What is known beside the metadata.
#[derive(Debug, Clone, Default)]
pub struct Observation {
    /// Missing members are silent.
    pub health: BTreeMap<NodeId, Health>,
    /// Silent members that are no longer waited for.
    pub overdue: BTreeSet<NodeId>,
    /// The groups that have a leader.
    pub groups: BTreeMap<GroupId, GroupView>,
    /// Whether the alerting group has been founded.
    pub has_alerting: bool,
}

impl Observation {
    fn health(&self, node: NodeId) -> Health {
        self.health.get(&node).copied().unwrap_or(Health::Silent)
    }

    fn can_vote(&self, node: NodeId) -> bool {
        self.health(node) < Health::Failed
    }
}

/// One step. Each can be repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Repair {
    /// Treats a silent member as having left, until it returns.
    GiveUp(NodeId),
    FinishDrain(NodeId),
    /// Sets a shard's record. That of a new shard tells its nodes to create the group.
    Record {
        shard: u32,
        replicas: Vec<NodeId>,
    },
    /// Lets the new voters catch up, transfers leadership to `successor`, and replaces the voters.
    Reconfigure {
        group: GroupId,
        voters: BTreeSet<NodeId>,
        successor: Option<NodeId>,
    },
    /// Opens a replica, as a learner unless it is a member.
    Replicate {
        group: GroupId,
        node: NodeId,
    },
    DropLearner {
        group: GroupId,
        node: NodeId,
    },
    Transfer {
        group: GroupId,
        to: NodeId,
    },
}

/// The fewest voters that a group should have.
pub fn voters_min(state: &State, group: GroupId) -> usize {
    let replication = state.cluster.map_or(0, |cluster| cluster.replication as usize);
    if group < ALERTING_GROUP {
        return replication;
    }
    state.members.values().filter(|m| super::is_good(m)).count().max(replication).min(CONTROL_VOTERS)
}

/// The first voters of the alerting group: active members that `is_up`, in different zones.
pub fn founders(state: &State, is_up: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
    let mut planner = Planner::new(state, 0);
    planner.good.retain(|node| is_up(*node));
    planner.filled(Vec::new(), CONTROL_VOTERS)
}

/// The next steps. They can run concurrently.
pub fn plan(state: &State, seen: &Observation, options: &PlanOptions) -> Vec<Repair> {
    let Some(cluster) = state.cluster else { return Vec::new() };
    let mut planner = Planner::new(state, cluster.replication as usize);
    let active = planner.good.clone();
    planner.good.retain(|node| seen.health(*node) < Health::LowDisk);
    let mut round = Round { state, seen, planner, active, steps: Vec::new(), changing: BTreeSet::new() };
    round.end_memberships();
    round.follow_groups();
    round.create_shards();
    // Until then the founders of the metadata may not have registered.
    if state.shards.values().any(|shard| !shard.replicas.is_empty()) {
        round.move_control_groups();
        round.move_shards(options.moving_max);
        round.tend_learners();
        round.move_leaders(options.leaders_max);
    }
    round.steps
}

impl Planner<'_> {
    fn filled(&self, mut voters: Vec<NodeId>, count: usize) -> Vec<NodeId> {
        while voters.len() < count
            && let Some(node) = self.candidate(&voters)
        {
            voters.push(node);
        }
        voters
    }
}

struct Round<'a> {
    state: &'a State,
    seen: &'a Observation,
    /// Its good members are those that can take a replica now.
    planner: Planner<'a>,
    active: BTreeSet<NodeId>,
    steps: Vec<Repair>,
    changing: BTreeSet<GroupId>,
}

impl<'a> Round<'a> {
    fn member_state(&self, node: NodeId) -> MemberState {
        self.state.members.get(&node).map_or(MemberState::Left, |member| member.state)
    }

    fn stays(&self, node: NodeId) -> bool {
        matches!(self.member_state(node), MemberState::Joining | MemberState::Active)
    }

    fn shard_views(&self) -> impl Iterator<Item = (u32, &'a [NodeId], &'a GroupView)> + use<'a> {
        let groups = &self.seen.groups;
        let shards = self.state.shards.iter();
        shards.filter_map(|(&id, record)| Some((id, &record.replicas[..], groups.get(&GroupId(id.into()))?)))
    }

    fn end_memberships(&mut self) {
        let Self { state, seen, .. } = *self;
        let is_known = |group| seen.groups.contains_key(&group);
        let knows_voters = is_known(METADATA_GROUP) && (is_known(ALERTING_GROUP) || !seen.has_alerting);
        for (node, member) in state.members.iter().filter(|(_, m)| m.info.role == INGESTER) {
            let votes = || {
                state.shards.values().any(|shard| shard.replicas.contains(node))
                    || seen.groups.values().any(|group| group.voters.contains(node))
            };
            let is_replaceable = self.planner.good.len() >= self.planner.replication;
            if member.state == MemberState::Draining && knows_voters && !votes() {
                self.steps.push(Repair::FinishDrain(*node));
            } else if member.state == MemberState::Active && seen.overdue.contains(node) && is_replaceable {
                self.steps.push(Repair::GiveUp(*node));
            }
        }
    }

    fn follow_groups(&mut self) {
        for (shard, recorded, view) in self.shard_views() {
            let kept = recorded.iter().filter(|node| view.voters.contains(node));
            let added = view.voters.iter().filter(|node| !recorded.contains(node));
            let replicas: Vec<_> = kept.chain(added).copied().collect();
            if replicas != recorded {
                self.assume(shard, replicas.clone());
                self.steps.push(Repair::Record { shard, replicas });
            }
        }
    }

    /// Plans on as if a shard had these replicas.
    fn assume(&mut self, shard: u32, replicas: Vec<NodeId>) {
        replicas.iter().for_each(|node| Planner::count(&mut self.planner.replicas, *node, true));
        for node in self.planner.shards.insert(shard, replicas).unwrap_or_default() {
            Planner::count(&mut self.planner.replicas, node, false);
        }
        self.planner.busy.insert(shard);
        self.changing.insert(GroupId(shard.into()));
    }

    fn create_shards(&mut self) {
        // A member that is about to be active may be the only one of its zone.
        let is_arriving =
            |node: &NodeId| self.member_state(*node) == MemberState::Joining && self.seen.can_vote(*node);
        if self.state.members.keys().any(is_arriving) {
            return;
        }
        let mut created = self.planner.create();
        let usable = std::mem::replace(&mut self.planner.good, self.active.clone());
        created.extend(self.planner.create());
        self.planner.good = usable;
        for (shard, replicas) in created {
            self.steps.push(Repair::Record { shard, replicas });
        }
    }

    /// The voters after replacing those that leave, and adding or removing others to reach `count`.
    fn repaired(&self, view: &GroupView, count: usize) -> Vec<NodeId> {
        let (staying, mut leaving): (Vec<_>, Vec<_>) =
            view.voters.iter().partition(|node| self.stays(**node));
        let mut voters = self.trimmed(self.planner.filled(staying, count), count, view);
        leaving.sort_by_key(|node| (!self.seen.can_vote(*node), self.planner.neighbours(*node, &voters)));
        voters.extend(leaving.into_iter().take(count - voters.len()));
        voters
    }

    /// Drops voters from the fullest zone: first those that are down, then the most loaded.
    fn trimmed(&self, mut voters: Vec<NodeId>, count: usize, view: &GroupView) -> Vec<NodeId> {
        while voters.len() > count {
            let rank = |node| (self.planner.neighbours(node, &voters), !self.seen.can_vote(node));
            let saving = |node| {
                let Load { count, capacity } = self.planner.load(node);
                ((2 * (count + u64::from(!view.voters.contains(&node)))).saturating_sub(1), capacity)
            };
            let ease = |node| (!view.voters.contains(&node), node != view.leader);
            let victim = voters.iter().copied().max_by(|&a, &b| {
                rank(a).cmp(&rank(b)).then(fraction(saving(a), saving(b))).then(ease(a).cmp(&ease(b)))
            });
            voters.retain(|node| Some(*node) != victim);
        }
        voters
    }

    /// Exchanges one voter for the member that `find` suggests, if the group is whole.
    fn improved(&self, voters: Vec<NodeId>, view: &GroupView, find: Finder<'a>) -> Vec<NodeId> {
        let is_whole = voters.iter().all(|node| self.stays(*node) && self.seen.can_vote(*node));
        match is_whole.then(|| find(&self.planner, &voters)).flatten() {
            Some(node) => self.trimmed([&voters[..], &[node]].concat(), voters.len(), view),
            None => voters,
        }
    }

    /// Plans the change to `wanted`, if it is one and is safe. Returns whether it did.
    fn reconfigure(&mut self, group: GroupId, view: &GroupView, wanted: &[NodeId]) -> bool {
        let mut voters = BTreeSet::from_iter(wanted.iter().copied());
        let working = || wanted.iter().copied().filter(|node| self.seen.can_vote(*node));
        if (voters == view.voters && !view.is_joint) || 2 * working().count() <= wanted.len() {
            return false;
        }
        let mut successor = None;
        if !voters.contains(&view.leader) {
            let heirs = working().filter(|node| view.voters.contains(node));
            successor = heirs.min_by_key(|node| (view.lagging.contains(node), self.seen.health(*node)));
            // Only a voter can take over, so a sole one leaves in a second step.
            voters.extend(successor.is_none().then_some(view.leader));
        }
        self.changing.insert(group);
        self.steps.push(Repair::Reconfigure { group, voters, successor });
        true
    }

    fn move_control_groups(&mut self) {
        for (&group, view) in self.seen.groups.range(ALERTING_GROUP..) {
            let (fewest, has_leaver) =
                (voters_min(self.state, group), view.voters.iter().any(|n| !self.stays(*n)));
            let is_due = has_leaver || view.is_joint || view.voters.len() < fewest;
            if !is_due && !view.voters.iter().all(|node| self.seen.can_vote(*node)) {
                continue;
            }
            let best = |count| self.improved(self.repaired(view, count), view, Planner::better_zone);
            let is_spread = |voters: &Vec<NodeId>| {
                let fits = |node: &NodeId| {
                    self.stays(*node) && self.planner.neighbours(*node, voters) < CONTROL_VOTERS_MAX / 2
                };
                voters.len() == CONTROL_VOTERS_MAX && voters.iter().all(fits)
            };
            let wanted = Some(best(CONTROL_VOTERS_MAX)).filter(is_spread).unwrap_or_else(|| best(fewest));
            self.reconfigure(group, view, &wanted);
        }
    }

    /// Repairs come before a better spread over zones, and that before an even load.
    fn move_shards(&mut self, mut room: usize) {
        let mut shards: Vec<_> = self.shard_views().collect();
        // Copies that have begun are finished first, and then the shards that are closest to losing their majority.
        shards.sort_by_cached_key(|(_, _, view)| {
            (view.learners.is_empty(), view.voters.iter().filter(|node| self.seen.can_vote(**node)).count())
        });
        let passes: [Option<Finder<'a>>; 3] = [None, Some(Planner::better_zone), Some(Planner::emptier)];
        for find in passes {
            for &(shard, recorded, view) in &shards {
                let wanted = match find {
                    _ if room == 0 || self.planner.busy.contains(&shard) => continue,
                    Some(find) => self.improved(recorded.to_vec(), view, find),
                    None => self.repaired(view, self.planner.replication),
                };
                if self.reconfigure(GroupId(shard.into()), view, &wanted) {
                    self.assume(shard, wanted);
                    room -= 1;
                }
            }
        }
    }

    /// Every member follows the metadata, so that any survivor can restore it. Other groups have learners only during a change.
    fn tend_learners(&mut self) {
        for (&group, view) in &self.seen.groups {
            let is_wanted =
                |node: &NodeId| group == METADATA_GROUP && self.member_state(*node) != MemberState::Left;
            let is_outside = |node: &NodeId| !view.voters.contains(node) && !view.learners.contains(node);
            let missing = self.planner.good.iter().find(|node| is_wanted(node) && is_outside(node));
            let unwanted = view.learners.iter().find(|node| !is_wanted(node));
            let step = match (unwanted, missing.or(view.unopened.first())) {
                _ if self.changing.contains(&group) => continue,
                (Some(&node), _) => Repair::DropLearner { group, node },
                (None, Some(&node)) => Repair::Replicate { group, node },
                (None, None) => continue,
            };
            self.steps.push(step);
        }
    }

    /// Only moves for balance count against `room`.
    fn move_leaders(&mut self, mut room: usize) {
        self.planner.good.clone_from(&self.active);
        for (shard, node) in self.planner.prefer(room) {
            let mut replicas = self.planner.shards[&shard].clone();
            replicas.sort_by_key(|replica| *replica != node);
            self.changing.insert(GroupId(shard.into()));
            self.steps.push(Repair::Record { shard, replicas });
        }
        for (&group, view) in &self.seen.groups {
            let record = u32::try_from(group.0).ok().and_then(|shard| self.state.shards.get(&shard));
            let is_ready = |node: &NodeId| {
                self.seen.health(*node) == Health::Healthy
                    && self.stays(*node)
                    && !view.lagging.contains(node)
            };
            if let Some(to) = self.relief(view) {
                Planner::count(&mut self.planner.leaders, to, true);
                self.steps.push(Repair::Transfer { group, to });
            } else if let Some(to) =
                record.and_then(|record| record.replicas.first().copied()).filter(is_ready)
                && to != view.leader
                && view.is_settled
                && room > 0
                && !self.changing.contains(&group)
            {
                room -= 1;
                self.steps.push(Repair::Transfer { group, to });
            }
        }
    }

    /// The voter that should take over from a leader that is ill or leaving.
    fn relief(&self, view: &GroupView) -> Option<NodeId> {
        let own = self.seen.health(view.leader);
        let is_better = |node: &NodeId| {
            let health = self.seen.health(*node);
            let is_healthier = match own {
                Health::Healthy | Health::Unproven => false,
                // An unproven one may be about to find that the bucket is down for all.
                Health::NoBucket => health == Health::Healthy,
                _ => health < own,
            };
            let outlasts =
                !self.stays(view.leader) && self.stays(*node) && health <= own.max(Health::Unproven);
            (is_healthier || outlasts)
                && self.seen.can_vote(*node)
                && self.member_state(*node) != MemberState::Left
        };
        let leads = |node: &NodeId| self.planner.leaders.get(node).map(|load| load.count);
        let heirs = view.voters.difference(&view.lagging).copied().filter(is_better);
        heirs.min_by_key(|node| (!self.stays(*node), self.seen.health(*node), leads(node)))
    }
}

type Finder<'a> = fn(&Planner<'a>, &[NodeId]) -> Option<NodeId>;
