//! Chooses the members that hold and lead shards, by zone and load. Pure and deterministic, so a new metadata leader continues where
//! the previous one stopped. [`repair`] turns these choices into steps.
//!
//! A replica is *good* if its member is an active ingester. Improvements terminate, because each reduces a sum that none increases:
//! first shared zones, then the members' squared loads divided by their capacities.

pub mod repair;

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    NodeId,
    metadata::{INGESTER, MemberRecord, MemberState, ShardRecord, State},
};

/// Limits of a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlanOptions {
    /// Maximum shards whose replicas change at once, since each new replica has to catch up. Default 2.
    pub moving_max: usize,
    /// Maximum changes of the preferred leader per plan. Default 4.
    pub leaders_max: usize,
}

impl Default for PlanOptions {
    fn default() -> Self {
        Self { moving_max: 2, leaders_max: 4 }
    }
}

/// A member's load and capacity. The planner minimizes the sum of count² / capacity.
#[derive(Debug, Clone, Copy)]
struct Load {
    count: u64,
    capacity: u64,
}

impl Load {
    /// Whether moving one unit from `self` to `other` reduces the sum of squares: (2a − 1) / capA > (2b + 1) / capB.
    fn should_give_to(self, other: Load) -> bool {
        (2 * self.count).saturating_sub(1) * other.capacity > (2 * other.count + 1) * self.capacity
    }

    /// The marginal cost of one more unit, as a fraction to compare by cross-multiplication.
    fn cost_of_more(self) -> (u64, u64) {
        (2 * self.count + 1, self.capacity)
    }
}

fn fraction(a: (u64, u64), b: (u64, u64)) -> std::cmp::Ordering {
    (a.0 * b.1).cmp(&(b.0 * a.1))
}

struct Planner<'a> {
    members: &'a BTreeMap<NodeId, MemberRecord>,
    replication: usize,
    good: BTreeSet<NodeId>,
    /// The replicas after the steps planned so far.
    shards: BTreeMap<u32, Vec<NodeId>>,
    /// Shards that get no further step in this plan.
    busy: BTreeSet<u32>,
    replicas: BTreeMap<NodeId, Load>,
    leaders: BTreeMap<NodeId, Load>,
}

fn is_good(member: &MemberRecord) -> bool {
    member.info.role == INGESTER && member.state == MemberState::Active
}

impl<'a> Planner<'a> {
    fn new(state: &'a State, replication: usize) -> Self {
        let members = &*state.members;
        let shards: BTreeMap<u32, Vec<NodeId>> =
            state.shards.iter().map(|(id, ShardRecord { replicas })| (*id, replicas.clone())).collect();
        let load = |count: usize, m: &MemberRecord| Load {
            count: count as u64,
            capacity: u64::from(m.info.capacity.max(1)),
        };
        let holds = |node: &NodeId| shards.values().filter(|r| r.contains(node)).count();
        let leads = |node: &NodeId| shards.values().filter(|r| r.first() == Some(node)).count();
        Self {
            members,
            replication,
            good: members.iter().filter(|(_, m)| is_good(m)).map(|(id, _)| *id).collect(),
            replicas: members.iter().map(|(id, m)| (*id, load(holds(id), m))).collect(),
            leaders: members.iter().map(|(id, m)| (*id, load(leads(id), m))).collect(),
            busy: BTreeSet::new(),
            shards,
        }
    }

    /// A member without a zone counts as its own zone.
    fn zone(&self, node: NodeId) -> Result<&'a str, NodeId> {
        self.members.get(&node).map(|m| m.info.zone.as_str()).filter(|zone| !zone.is_empty()).ok_or(node)
    }

    /// The number of these replicas in the node's zone, excluding the node itself.
    fn neighbours(&self, node: NodeId, replicas: &[NodeId]) -> usize {
        let zone = self.zone(node);
        replicas.iter().filter(|r| **r != node && self.zone(**r) == zone).count()
    }

    fn load(&self, node: NodeId) -> Load {
        self.replicas.get(&node).copied().unwrap_or(Load { count: 0, capacity: 1 })
    }

    fn count(loads: &mut BTreeMap<NodeId, Load>, node: NodeId, more: bool) {
        if let Some(load) = loads.get_mut(&node) {
            load.count = if more { load.count + 1 } else { load.count.saturating_sub(1) };
        }
    }

    /// The best member for a replica in addition to `beside`: fewest replicas in its zone, then least loaded, then
    /// lowest id.
    fn candidate(&self, beside: &[NodeId]) -> Option<NodeId> {
        let free = self.good.iter().copied().filter(|n| !beside.contains(n));
        free.min_by(|a, b| {
            let zones = self.neighbours(*a, beside).cmp(&self.neighbours(*b, beside));
            let loads = || fraction(self.load(*a).cost_of_more(), self.load(*b).cost_of_more());
            zones.then_with(loads).then_with(|| a.cmp(b))
        })
    }

    /// Chooses the replicas of each shard that has none, once there are enough good members. The first is the preferred leader.
    fn create(&mut self) -> Vec<(u32, Vec<NodeId>)> {
        let mut created = Vec::new();
        if self.good.len() < self.replication {
            return created;
        }
        let empty: Vec<u32> = self.shards.iter().filter(|(_, r)| r.is_empty()).map(|(id, _)| *id).collect();
        for shard in empty {
            let mut replicas = Vec::new();
            while replicas.len() < self.replication
                && let Some(node) = self.candidate(&replicas)
            {
                replicas.push(node);
            }
            // The member that leads the fewest shards becomes the preferred leader.
            let leads = |n: &NodeId| self.leaders.get(n).map_or((1, 1), |l| l.cost_of_more());
            let first =
                (0..replicas.len()).min_by(|a, b| fraction(leads(&replicas[*a]), leads(&replicas[*b])));
            replicas.swap(0, first.unwrap_or(0));
            replicas.iter().for_each(|n| Self::count(&mut self.replicas, *n, true));
            replicas.first().iter().for_each(|n| Self::count(&mut self.leaders, **n, true));
            self.busy.insert(shard);
            self.shards.insert(shard, replicas.clone());
            created.push((shard, replicas));
        }
        created
    }

    fn better_zone(&self, replicas: &[NodeId]) -> Option<NodeId> {
        let is_shared = replicas.iter().any(|r| self.neighbours(*r, replicas) > 0);
        let found = is_shared.then(|| self.candidate(replicas))??;
        // The new replica must share its zone with fewer replicas than the worst placed one does.
        let worst = replicas.iter().map(|r| self.neighbours(*r, replicas)).max()?;
        (self.neighbours(found, replicas) < worst).then_some(found)
    }

    /// Finds the move from a replica to another member that balances load the most, and returns its destination.
    fn emptier(&self, replicas: &[NodeId]) -> Option<NodeId> {
        let others = self.good.iter().copied().filter(|n| !replicas.contains(n));
        let mut best: Option<(NodeId, NodeId)> = None;
        for to in others {
            for &from in replicas.iter().filter(|from| self.load(**from).should_give_to(self.load(to))) {
                let rest: Vec<_> = replicas.iter().copied().filter(|r| *r != from).collect();
                if self.neighbours(to, &rest) > self.neighbours(from, &rest) {
                    continue;
                }
                let is_better = best.is_none_or(|(f, t)| {
                    let to_now = fraction(self.load(to).cost_of_more(), self.load(t).cost_of_more());
                    let from_now = fraction(self.load(f).cost_of_more(), self.load(from).cost_of_more());
                    to_now.then(from_now).is_lt()
                });
                if is_better {
                    best = Some((from, to));
                }
            }
        }
        best.map(|(_, to)| to)
    }

    /// Chooses new preferred leaders, away from members that are not good or that lead more shards than others.
    fn prefer(&mut self, mut room: usize) -> Vec<(u32, NodeId)> {
        let mut preferred = Vec::new();
        let shards: Vec<u32> = self.shards.keys().copied().filter(|s| !self.busy.contains(s)).collect();
        for shard in shards {
            let replicas = &self.shards[&shard];
            let (Some(&first), true) = (replicas.first(), room > 0) else { continue };
            let lead = |n: &NodeId| self.leaders.get(n).copied().unwrap_or(Load { count: 0, capacity: 1 });
            let others = replicas[1..].iter().copied().filter(|n| self.good.contains(n));
            let Some(best) = others.min_by(|a, b| {
                fraction(lead(a).cost_of_more(), lead(b).cost_of_more()).then_with(|| a.cmp(b))
            }) else {
                continue;
            };
            if self.good.contains(&first) && !lead(&first).should_give_to(lead(&best)) {
                continue;
            }
            Self::count(&mut self.leaders, first, false);
            Self::count(&mut self.leaders, best, true);
            preferred.push((shard, best));
            room -= 1;
        }
        preferred
    }
}

#[cfg(test)]
mod tests;
