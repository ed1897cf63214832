//! Runs the tracker, the planner, the guard of commands, the status and the recovery against a model of Raft groups, under seeded faults.
//!
//! The model counts its own majorities, and shares no code with what it checks.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IteratorRandom};
use sextant_cluster_client::{
    lineage::Mark,
    recovery::Recovery,
    status::{FindingKind, Redundancy, ReplicaStatus},
    survey::{NodeReport, Survey, group_name},
};
use sextant_replication::{
    ClusterId, GroupId, NodeId,
    metadata::{
        ALERTING_GROUP, Command, INGESTER, METADATA_GROUP, MemberInfo, MemberState, PlanOptions, State,
        repair::{Health, Repair, plan},
    },
};
use tokio::time::Instant;

use super::members::check_departure;
use crate::tracker::{REPLACE_AFTER, Tracker};

type Nodes = BTreeSet<NodeId>;

const ROUND: Duration = Duration::from_secs(16);

#[derive(Debug, Default)]
struct Raft {
    sets: Vec<Nodes>,
    learners: Nodes,
    leader: Option<NodeId>,
    term: u64,
}

impl Raft {
    fn of(voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self { sets: vec![voters.into_iter().collect()], ..Self::default() }
    }

    fn voters(&self) -> Nodes {
        self.sets.iter().flatten().copied().collect()
    }

    fn works_with(&self, nodes: &Nodes) -> bool {
        self.sets.iter().all(|set| set.intersection(nodes).count() > set.difference(nodes).count())
    }
}

struct World {
    seed: u64,
    random: StdRng,
    state: State,
    groups: BTreeMap<GroupId, Raft>,
    running: BTreeMap<NodeId, Health>,
    given_up: Nodes,
    tracker: Tracker,
    now: Instant,
    /// The share of steps that fail, some of them halfway.
    failing: f64,
    /// Whether no change may make a group depend on one zone.
    keeps_spread: bool,
    copies: usize,
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let members: Vec<_> =
                self.state.members.iter().map(|(id, m)| (id.0, &m.info.zone, m.state)).collect();
            eprintln!("seed {}\n{members:?}\n{:?}\n{:?}", self.seed, self.running, self.groups);
        }
    }
}

impl World {
    /// A cluster whose metadata and alerting state were placed without regard to zones.
    fn new(seed: u64, replications: &[u32]) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let (shards, ingesters) = (random.random_range(1..=4), random.random_range(3..=9));
        let replication = *replications.iter().choose(&mut random).unwrap();
        let (state, groups, running, given_up, tracker) = Default::default();
        let (now, failing, keeps_spread) = (Instant::now(), 0.0, false);
        let mut world = Self {
            seed,
            random,
            state,
            groups,
            running,
            given_up,
            tracker,
            now,
            failing,
            keeps_spread,
            copies: 0,
        };
        world.apply(Command::Init { cluster: ClusterId(1), shards, replication });
        for (namespace, key, value) in [("format", "active", "4"), ("alerting", "founders", "[]")] {
            world.apply(Command::Put {
                namespace: namespace.into(),
                key: key.into(),
                expected: None,
                value: Some(value.into()),
            });
        }
        for i in 0..ingesters {
            let zone = if i < 3 { i } else { world.random.random_range(0..3) };
            world.join(&zone.to_string());
        }
        for (group, count) in
            [(METADATA_GROUP, world.random.random_range(1..=ingesters)), (ALERTING_GROUP, 3)]
        {
            let voters = world.running.keys().copied().sample(&mut world.random, count);
            world.groups.insert(group, Raft::of(voters));
        }
        world.settle();
        world
    }

    fn apply(&mut self, command: Command) {
        self.state.apply(&command).unwrap();
    }

    fn join(&mut self, zone: &str) {
        let node = NodeId(self.random.random_range(1..100) * 100 + self.state.members.len() as u64);
        let info = MemberInfo {
            name: node.to_string(),
            zone: zone.into(),
            role: INGESTER.into(),
            ..MemberInfo::default()
        };
        self.apply(Command::Register { node, info });
        self.apply(Command::SetMemberState { node, state: MemberState::Active });
        self.running.insert(node, Health::Healthy);
        self.tracker.newcomers.push(self.now + ROUND / 2);
    }

    fn start(&mut self, node: NodeId) {
        self.running.insert(node, Health::Healthy);
        if self.given_up.remove(&node) {
            self.apply(Mark::Silent.set(node, false));
            self.apply(Command::SetMemberState { node, state: MemberState::Active });
        }
    }

    fn members(&self, state: MemberState) -> Nodes {
        self.state.members.iter().filter(|(_, m)| m.state == state).map(|(id, _)| *id).collect()
    }

    fn zone(&self, zone: &str) -> Nodes {
        self.state.members.iter().filter(|(_, m)| m.info.zone == zone).map(|(id, _)| *id).collect()
    }

    fn storing(&self) -> Nodes {
        self.running.iter().filter(|(_, health)| **health != Health::Failed).map(|(id, _)| *id).collect()
    }

    fn working(&self) -> Vec<GroupId> {
        let storing = self.storing();
        self.groups.iter().filter(|(_, raft)| raft.works_with(&storing)).map(|(id, _)| *id).collect()
    }

    fn survives_any_zone(&self) -> bool {
        let rests = ["0", "1", "2"].map(|zone| &self.storing() - &self.zone(zone));
        self.groups.values().all(|raft| rests.iter().all(|rest| raft.works_with(rest)))
    }

    fn elect(&mut self) {
        let running: Nodes = self.running.keys().copied().collect();
        for (group, raft) in &mut self.groups {
            let candidates = if raft.works_with(&running) { &raft.voters() & &running } else { Nodes::new() };
            if raft.leader.is_none_or(|leader| !candidates.contains(&leader)) {
                (raft.leader, raft.term) = (candidates.into_iter().choose(&mut self.random), raft.term + 1);
                if *group == METADATA_GROUP {
                    self.tracker = Tracker::default();
                }
            }
        }
    }

    fn survey(&mut self) -> Survey {
        self.elect();
        let mut survey = Survey::default();
        for (&node, member) in self.state.members.iter() {
            if member.state == MemberState::Left
                && self.groups.values().all(|raft| !raft.voters().contains(&node))
            {
                continue;
            }
            let Some(&health) = self.running.get(&node) else {
                survey.silent.insert(node, String::new());
                continue;
            };
            let report: &mut NodeReport = survey.reports.entry(node).or_default();
            (report.node, report.illness) =
                (node, (health != Health::Healthy).then(|| (health, String::new())));
        }
        for (&group, raft) in &self.groups {
            let (voters, learners) = (Vec::from_iter(raft.voters()), Vec::from_iter(raft.learners.clone()));
            let replica = ReplicaStatus {
                leader: raft.leader,
                term: raft.term,
                voters,
                learners,
                ..ReplicaStatus::default()
            };
            for node in replica.voters.iter().chain(&replica.learners) {
                let Some(report) = survey.reports.get_mut(node) else { continue };
                report.last_entries.insert(group.0, (1, NodeId(0), node.0));
                report.joint.extend((raft.sets.len() > 1).then(|| (group.0, raft.sets.clone())));
                match group {
                    METADATA_GROUP => report.status.metadata = Some(replica.clone()),
                    ALERTING_GROUP => report.alerting = Some(replica.clone()),
                    _ => _ = report.status.shards.insert(group.0 as u32, replica.clone()),
                }
            }
        }
        survey
    }

    /// Returns whether the planner had a step.
    fn round(&mut self) -> bool {
        self.now += ROUND;
        let (survey, working, options) = (self.survey(), self.working(), PlanOptions::default());
        if !working.contains(&METADATA_GROUP) {
            return false;
        }
        let steps =
            plan(&self.state, &self.tracker.observe(&self.state, &survey, REPLACE_AFTER, self.now), &options);
        let copies = steps
            .iter()
            .filter(|s| matches!(s, Repair::Reconfigure { group, .. } if *group < ALERTING_GROUP));
        assert!(copies.count() <= options.moving_max, "{steps:?}");
        for step in &steps {
            if !self.random.random_bool(self.failing) {
                self.execute(step.clone());
            }
        }
        let after = self.working();
        assert!(working.iter().all(|group| after.contains(group)), "a majority was lost by {steps:?}");
        !steps.is_empty()
    }

    fn execute(&mut self, step: Repair) {
        match step {
            Repair::GiveUp(node) => {
                assert!(!self.running.contains_key(&node));
                self.given_up.insert(node);
                self.apply(Mark::Silent.set(node, true));
                self.apply(Command::SetMemberState { node, state: MemberState::Left });
            }
            Repair::FinishDrain(node) => {
                assert!(
                    self.groups.values().all(|raft| !raft.voters().contains(&node)),
                    "{node} still votes"
                );
                self.apply(Command::SetMemberState { node, state: MemberState::Left });
                self.running.remove(&node);
            }
            Repair::Record { shard, replicas } => {
                self.groups.entry(GroupId(shard.into())).or_insert_with(|| Raft::of(replicas.clone()));
                let expected = self.state.shards[&shard].replicas.clone();
                self.apply(Command::SetReplicas { shard, expected, replicas });
            }
            Repair::Reconfigure { group, voters, successor } => self.reconfigure(group, voters, successor),
            Repair::Replicate { group, node } => _ = self.raft(group).learners.insert(node),
            Repair::DropLearner { group, node } => assert!(self.raft(group).learners.remove(&node)),
            Repair::Transfer { group, to } => {
                assert!(self.storing().contains(&to));
                let raft = self.raft(group);
                (raft.leader, raft.term) = (Some(to), raft.term + 1);
            }
        }
    }

    fn raft(&mut self, group: GroupId) -> &mut Raft {
        self.groups.get_mut(&group).unwrap()
    }

    /// Learners, then the joint configuration, then the new one. It may stop after each.
    fn reconfigure(&mut self, group: GroupId, voters: Nodes, successor: Option<NodeId>) {
        let (before, replication) =
            (self.raft(group).voters(), self.state.cluster.unwrap().replication as usize);
        assert!(voters.len() >= before.len().min(replication), "a voter leaves without a replacement");
        if !self.working().contains(&group) {
            return;
        }
        self.copies += 1;
        self.raft(group).learners.extend(&voters - &before);
        let last = self.raft(group).sets.last().unwrap().clone();
        for sets in [vec![last, voters.clone()], vec![voters.clone()]] {
            if self.random.random_bool(self.failing) {
                return;
            }
            let raft = self.raft(group);
            (raft.sets, raft.leader) = (sets, successor.or(raft.leader));
            assert!(voters.contains(&raft.leader.unwrap()), "the leader removes itself");
            raft.learners.extend(before.iter().filter(|_| group == METADATA_GROUP));
            raft.learners = &raft.learners - &raft.voters();
            assert!(!self.keeps_spread || self.survives_any_zone(), "{before:?} to {voters:?}");
        }
    }

    /// A quiet round may only be waiting for a leader or a member to settle.
    fn settle(&mut self) {
        assert!((0..200).any(|_| !self.round() && !self.round()), "the planner never rests");
    }

    fn findings(&mut self) -> Vec<FindingKind> {
        let survey = self.survey();
        let status = Redundancy::of(&self.state, &survey);
        assert_eq!(status.survives_zone_loss, Some(self.survives_any_zone()), "{status:?}");
        status.findings.iter().map(|finding| finding.kind).collect()
    }

    fn assert_whole(&mut self) {
        let (active, replication) =
            (self.members(MemberState::Active), self.state.cluster.unwrap().replication as usize);
        assert!(self.members(MemberState::Draining).is_empty() && active.is_subset(&self.storing()));
        for (group, raft) in &self.groups {
            let [voters] = &raft.sets[..] else { panic!("{group} is still changing") };
            let learners = if *group == METADATA_GROUP { &active - voters } else { Nodes::new() };
            assert!(voters.is_subset(&active) && raft.learners == learners, "{group}");
            match self.state.shards.get(&(group.0 as u32)) {
                Some(record) => {
                    assert_eq!(
                        (voters.len(), voters),
                        (replication, &record.replicas.iter().copied().collect())
                    );
                    assert_eq!(raft.leader, record.replicas.first().copied());
                }
                None => assert!([3, 5].contains(&voters.len())),
            }
        }
        assert_eq!(self.findings(), Vec::from_iter((replication < 3).then_some(FindingKind::ZoneRisk)));
    }

    /// Returns whether it was accepted.
    fn command(&mut self, node: NodeId, to: MemberState) -> bool {
        let (survey, working) = (self.survey(), self.working());
        if check_departure(&self.state, &survey, node, to).is_err() {
            assert!(
                self.storing().contains(&node) || to != MemberState::Left,
                "a lost ingester can be removed"
            );
            return false;
        }
        self.apply(Command::SetMemberState { node, state: to });
        if to == MemberState::Left {
            self.running.remove(&node);
            assert_eq!(self.working(), working, "removing {node} cost a majority");
        }
        true
    }

    /// Returns whether a group needed it.
    fn recover(&mut self) -> bool {
        let (survey, running) = (self.survey(), self.storing());
        let recovery = Recovery::plan(&self.state, &survey).unwrap();
        let barred: Nodes = recovery.barred.keys().copied().collect();
        for (group, raft) in &mut self.groups {
            let rebuild = recovery.groups.iter().find(|rebuild| rebuild.name == group_name(*group));
            assert_eq!(rebuild.is_none(), raft.works_with(&running), "{group}: {recovery}");
            let Some(rebuild) = rebuild else { continue };
            assert!(
                (&raft.voters() - &running).is_subset(&barred) && barred.is_disjoint(&running),
                "{recovery}"
            );
            // In this model, a higher id has more entries.
            let best = (&(&raft.voters() | &raft.learners) & &running).pop_last();
            assert_eq!(rebuild.source, best.map(|node| node.to_string()));
            *raft = Raft { term: raft.term, ..Raft::of(best.or(running.first().copied())) };
        }
        barred
            .iter()
            .for_each(|&node| self.apply(Command::SetMemberState { node, state: MemberState::Left }));
        !recovery.groups.is_empty()
    }

    /// Starts an empty ingester in each zone that has none, and waits for the lost ones to be replaced.
    fn heal(&mut self) {
        for zone in ["0", "1", "2"] {
            if (&self.zone(zone) & &self.members(MemberState::Active)).is_disjoint(&self.storing()) {
                self.join(zone);
            }
        }
        self.round();
        self.now += REPLACE_AFTER;
        self.settle();
        self.assert_whole();
    }
}

#[test]
fn any_zone_can_be_lost_and_replacements_restore_full_redundancy() {
    for seed in 0..500 {
        let mut world = World::new(seed, &[3]);
        world.assert_whole();
        // The loss may come in the middle of a move.
        (world.failing, world.keeps_spread) = (0.2, true);
        world.join(&(seed % 3).to_string());
        (0..seed % 4).for_each(|_| _ = world.round());
        let zone = world.random.random_range(0..3).to_string();
        world.zone(&zone).iter().for_each(|node| _ = world.running.remove(node));
        world.keeps_spread = false;
        assert_eq!(world.findings()[0], FindingKind::ZoneLost);
        world.round();
        if seed % 2 == 0 {
            world.now += REPLACE_AFTER;
            world.settle();
            assert_eq!(world.findings()[0], FindingKind::ZoneLost, "it has not returned");
        }
        world.zone(&zone).iter().for_each(|_| world.join(&zone));
        world.settle();
        world.assert_whole();
    }
}

#[test]
fn a_rolling_restart_moves_no_data_and_a_sick_leader_hands_over() {
    for seed in 0..300 {
        let mut world = World::new(seed, &[3]);
        let (copies, all) = (world.copies, world.storing());
        for &node in &all {
            world.running.remove(&node);
            (0..2).for_each(|_| _ = world.round());
            world.start(node);
        }
        world.settle();
        let leaders = |world: &World| Vec::from_iter(world.groups.values().filter_map(|raft| raft.leader));
        let before = leaders(&world);
        world.running.values_mut().for_each(|health| *health = Health::NoBucket);
        world.settle();
        assert_eq!(leaders(&world), before, "an outage of the bucket moves no leader");

        all.iter().for_each(|node| world.start(*node));
        let sick = before.into_iter().choose(&mut world.random).unwrap();
        world.running.insert(sick, [Health::NoBucket, Health::LowDisk, Health::Failed][seed as usize % 3]);
        world.settle();
        assert!(!leaders(&world).contains(&sick));
        assert_eq!((world.findings()[0], world.copies), (FindingKind::IngesterSick, copies));
    }
}

#[test]
fn after_random_faults_and_commands_the_cluster_heals_or_can_be_recovered() {
    let (mut accepted, mut refused, mut recovered) = (0, 0, 0);
    for seed in 0..1200 {
        let mut world = World::new(seed, &[1, 2, 3, 3, 3]);
        world.failing = 0.2;
        // It stays up, so that a copy of the metadata survives.
        let spared = world.storing().into_iter().choose(&mut world.random);
        for _ in 0..10 {
            let present = &world.members(MemberState::Active) | &world.given_up;
            let Some(node) =
                present.into_iter().filter(|node| Some(*node) != spared).choose(&mut world.random)
            else {
                break;
            };
            let may_change = world.working().contains(&METADATA_GROUP) && !world.given_up.contains(&node);
            match world.random.random_range(0..10) {
                0..2 => _ = world.running.remove(&node),
                2..4 => world.start(node),
                4 => _ = world.running.entry(node).and_modify(|health| *health = Health::Failed),
                5 => world.now += REPLACE_AFTER,
                6 if may_change => world.join(&(node.0 % 3).to_string()),
                n if may_change => match world
                    .command(node, if n == 7 { MemberState::Draining } else { MemberState::Left })
                {
                    true => accepted += 1,
                    false => refused += 1,
                },
                _ => {}
            }
            world.round();
        }
        assert_eq!(
            world.findings().contains(&FindingKind::MajorityLost),
            world.working().len() < world.groups.len()
        );
        world.running.values_mut().for_each(|health| *health = Health::Healthy);
        let is_reported = world.findings().first() == Some(&FindingKind::MajorityLost);
        assert_eq!(world.recover(), is_reported);
        recovered += usize::from(is_reported);
        world.heal();
    }
    assert!(accepted.min(refused).min(recovered) > 100, "{accepted} {refused} {recovered}");
}
