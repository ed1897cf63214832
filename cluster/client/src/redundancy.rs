//! Judges a survey: what the cluster has lost, what it would survive, and what the operator should do next. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sextant_replication::{
    GroupId, NodeId,
    metadata::{ALERTING_GROUP, INGESTER, MemberState, State, repair::voters_min},
};

use crate::{
    lineage::Mark,
    survey::{Survey, group_name, groups, has_majority, member_name},
};

/// A sentence names this many items, and counts the others.
const NAMED_MAX: usize = 8;
/// The fewest zones and replicas with which any one zone can be lost.
const ZONES_MIN: usize = 3;

/// The redundancy of all Raft groups at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redundancy {
    pub groups: Vec<GroupStatus>,
    /// Whether every group has a leader and all its voters, working and active.
    pub is_full: bool,
    /// Whether every group would keep a majority without any one zone. `None` if no ingester has a zone.
    pub survives_zone_loss: Option<bool>,
    /// Worst first, and at most one of each kind.
    pub findings: Vec<Finding>,
}

/// A Raft group. Its members are given by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    pub name: String,
    pub leader: Option<String>,
    pub voters: Vec<String>,
    /// The voters that are silent, store nothing, or have not opened the group.
    pub down: Vec<String>,
    /// The number of voters that it should have.
    pub target: usize,
    pub has_majority: bool,
}

/// Something that needs attention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub kind: FindingKind,
    pub summary: String,
    /// What to do, with the next command.
    pub next: String,
}

/// Worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    MajorityLost,
    ZoneLost,
    IngesterDown,
    IngesterSick,
    UnderReplicated,
    ZoneRisk,
}

impl Redundancy {
    pub fn of(state: &State, survey: &Survey) -> Self {
        let mut zones = BTreeMap::<_, BTreeSet<_>>::new();
        for (node, member) in state.members.iter().filter(|(_, m)| m.info.role == INGESTER) {
            let was_asked = survey.reports.contains_key(node) || survey.silent.contains_key(node);
            if was_asked && !member.info.zone.is_empty() {
                zones.entry(member.info.zone.as_str()).or_default().insert(*node);
            }
        }
        // A zone stays lost after its replicas have moved, until the cluster has enough others.
        if zones.len() < ZONES_MIN {
            let given_up = state.members.iter().filter(|(node, _)| Mark::Silent.is_on(state, **node));
            for (node, member) in given_up.filter(|(_, member)| !member.info.zone.is_empty()) {
                zones.entry(member.info.zone.as_str()).or_default().insert(*node);
            }
        }
        let mut judge = Judge { state, survey, zones, weak: Vec::new(), fatal_zones: BTreeSet::new() };
        let groups: Vec<_> = groups(state).map(|group| judge.group(group)).collect();
        let unplaced = state.shards.iter().filter(|(_, record)| record.replicas.is_empty());
        judge.weak.extend(unplaced.map(|(shard, _)| group_name(GroupId((*shard).into()))));
        let findings = [
            judge.majority(&groups),
            judge.zone(),
            judge.down(),
            judge.sick(),
            judge.weakness(),
            judge.risk(),
        ];
        Self {
            groups,
            is_full: judge.weak.is_empty(),
            survives_zone_loss: (!judge.zones.is_empty()).then_some(judge.fatal_zones.is_empty()),
            findings: findings.into_iter().flatten().collect(),
        }
    }
}

struct Judge<'a> {
    state: &'a State,
    survey: &'a Survey,
    zones: BTreeMap<&'a str, BTreeSet<NodeId>>,
    /// The groups that are not whole.
    weak: Vec<String>,
    fatal_zones: BTreeSet<&'a str>,
}

/// `None` if there are no items.
fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> Option<String> {
    let mut items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    let last = match items.len().saturating_sub(NAMED_MAX) {
        0 => items.pop()?,
        more => format!("{more} more"),
    };
    items.truncate(NAMED_MAX);
    Some(if items.is_empty() { last } else { format!("{} and {last}", items.join(", ")) })
}

fn finding(kind: FindingKind, summary: String, next: impl Into<String>) -> Option<Finding> {
    Some(Finding { kind, summary, next: next.into() })
}

impl Judge<'_> {
    fn names<'n>(&self, nodes: impl IntoIterator<Item = &'n NodeId>) -> Vec<String> {
        let mut names: Vec<_> = nodes.into_iter().map(|node| member_name(self.state, *node)).collect();
        names.sort();
        names
    }

    fn is(&self, node: &NodeId, state: MemberState) -> bool {
        self.state.members.get(node).is_some_and(|member| member.state == state)
    }

    fn group(&mut self, group: GroupId) -> GroupStatus {
        let Self { state, survey, .. } = *self;
        let sets = survey.voter_sets(state, group);
        let voters: BTreeSet<_> = sets.iter().flatten().copied().collect();
        let works = |node| survey.can_vote(node) && survey.reports[&node].replica(group).is_some();
        let fewest = voters_min(state, group);
        let status = GroupStatus {
            name: group_name(group),
            leader: survey.leader(group).map(|(report, _)| member_name(state, report.node)),
            voters: self.names(&voters),
            down: self.names(voters.iter().filter(|node| !works(**node))),
            target: sets
                .last()
                .filter(|_| group >= ALERTING_GROUP)
                .map_or(fewest, |set| set.len().max(fewest)),
            has_majority: has_majority(&sets, |node| survey.can_vote(node)),
        };
        let are_active = voters.iter().all(|node| self.is(node, MemberState::Active));
        if status.leader.is_none() || !status.down.is_empty() || voters.len() < fewest || !are_active {
            self.weak.push(status.name.clone());
        }
        let is_fatal =
            |lost: &BTreeSet<NodeId>| !has_majority(&sets, |node| works(node) && !lost.contains(&node));
        self.fatal_zones
            .extend(self.zones.iter().filter(|(_, nodes)| is_fatal(nodes)).map(|(zone, _)| *zone));
        status
    }

    fn majority(&self, groups: &[GroupStatus]) -> Option<Finding> {
        let lost = list(groups.iter().filter(|group| !group.has_majority).map(|group| &group.name))?;
        let failed = self.survey.reports.keys().filter(|node| !self.survey.can_vote(**node));
        let cause = list(self.names(self.survey.silent.keys().chain(failed)))
            .map(|names| format!(", without {names}"));
        let next = match self.survey.reports.is_empty() {
            true => {
                "Start the ingesters, with empty data directories if all are lost, and watch `sextant status`."
            }
            false => {
                "Repair those ingesters, or the network to them. If their disks are lost, stop them and run `sextant cluster recover`."
            }
        };
        finding(
            FindingKind::MajorityLost,
            format!("There is no majority for {lost}{}.", cause.unwrap_or_default()),
            next,
        )
    }

    /// The zones in which no ingester responds.
    fn lost_zones(&self) -> impl Iterator<Item = (&&str, &BTreeSet<NodeId>)> {
        let is_lost =
            |nodes: &BTreeSet<NodeId>| nodes.iter().all(|node| !self.survey.reports.contains_key(node));
        self.zones.iter().filter(move |(_, nodes)| is_lost(nodes))
    }

    fn zone(&self) -> Option<Finding> {
        let zones = list(self.lost_zones().map(|(zone, _)| format!("zone {zone}")))?;
        let names = list(self.names(self.lost_zones().flat_map(|(_, nodes)| nodes)))?;
        finding(
            FindingKind::ZoneLost,
            format!("Sextant has lost {zones}: there is no response from {names}."),
            "Bring them back or start empty replacements, which get the replicas by themselves. Watch `sextant status`.",
        )
    }

    fn down(&self) -> Option<Finding> {
        let is_in_lost_zone = |node| self.lost_zones().any(|(_, nodes)| nodes.contains(node));
        let silent = self.survey.silent.keys().filter(|node| !self.is(node, MemberState::Left));
        let names = self.names(silent.filter(|node| !is_in_lost_zone(*node)));
        finding(
            FindingKind::IngesterDown,
            format!("There is no response from {}.", list(&names)?),
            format!(
                "Restart it, with an empty data directory if its disk is lost. If it is gone for good, run `sextant ingester remove {}`.",
                names[0]
            ),
        )
    }

    fn sick(&self) -> Option<Finding> {
        let ill = self
            .survey
            .reports
            .values()
            .filter_map(|report| Some((&report.node, &report.illness.as_ref()?.1)));
        let (first, reason) = ill.clone().next()?;
        let (names, first) = (list(self.names(ill.map(|(node, _)| node)))?, member_name(self.state, *first));
        finding(
            FindingKind::IngesterSick,
            format!("Writing or flushing is impaired on {names}. On {first}: {reason}."),
            format!(
                "Fix that cause. If only its machine is at fault, add an ingester and run `sextant ingester drain {first}`."
            ),
        )
    }

    fn weakness(&self) -> Option<Finding> {
        finding(
            FindingKind::UnderReplicated,
            format!("A leader or a working replica is missing for {}.", list(&self.weak)?),
            "Run `sextant status` to see the moves and their errors. If nothing moves, start another ingester.",
        )
    }

    /// A cluster in one zone is not meant to survive its loss.
    fn risk(&self) -> Option<Finding> {
        let zones = list(self.fatal_zones.iter().map(|zone| format!("zone {zone}")))
            .filter(|_| self.zones.len() > 1)?;
        let next = match self.state.cluster.map_or(0, |cluster| cluster.replication as usize) {
            ..ZONES_MIN => {
                "Only a cluster that is created with cluster.replication of 3 survives that; `sextant status` shows it."
            }
            _ if self.zones.len() - self.lost_zones().count() < ZONES_MIN => {
                "Start ingesters in three zones, and watch `sextant status`."
            }
            _ => "Replicas move by themselves once the ingesters work. Watch `sextant status`.",
        };
        finding(FindingKind::ZoneRisk, format!("A group's majority depends on {zones}."), next)
    }
}
