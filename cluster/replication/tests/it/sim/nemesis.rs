//! Injects faults into the cluster, and heals it at the end.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use rand::{RngExt as _, rngs::StdRng, seq::SliceRandom as _};
use sextant_replication::{Bootstrap, Member, NodeId};

use super::{
    clients::{self, Outcome},
    disk::Crash,
    flusher,
    head::{Command, TENANTS},
    network::Weather,
    readers::Reader,
    world::{GROUPS, Up, World},
};

const SLOT: u64 = 15;
const WITHIN: Duration = Duration::from_secs(3);

pub struct Nemesis {
    world: Arc<World>,
    random: StdRng,
    nodes_max: u64,
    /// The longest delay between two faults. It varies by run, because some bugs appear only in quiet periods.
    pace_ms: u64,
    /// The probability that a node that is down is restarted after each fault.
    restarts: f64,
}

impl Nemesis {
    pub fn new(world: Arc<World>, nodes_max: u64) -> Self {
        let mut random = world.random("nemesis");
        let pace_ms = [300, 700, 1500, 3000][random.random_range(0..4)];
        let restarts = random.random_range(0.2..1.0);
        Self { world, random, nodes_max, pace_ms, restarts }
    }

    fn node(&mut self) -> u64 {
        let ids = self.world.ids();
        ids[self.random.random_range(0..ids.len())]
    }

    fn how(&mut self) -> Crash {
        if self.random.random_bool(0.5) { Crash::Power } else { Crash::Process }
    }

    async fn pause(&mut self, ms_max: u64) {
        tokio::time::sleep(Duration::from_millis(self.random.random_range(0..ms_max))).await;
        self.world.align(SLOT).await;
    }

    /// Injects faults one after the other.
    pub async fn run(&mut self, until_ms: u64) {
        while self.world.now_ms() < until_ms && !self.world.is_violated() {
            self.pause(self.pace_ms).await;
            let how = self.how();
            self.world.reap(how);
            self.step().await;
            self.restart_some(self.restarts).await;
        }
    }

    async fn restart_some(&mut self, chance: f64) {
        for id in self.world.ids() {
            if self.world.up(id).is_none() && self.random.random_bool(chance) {
                self.world.align(SLOT).await;
                self.world.open(id).await;
            }
        }
    }

    async fn step(&mut self) {
        let world = Arc::clone(&self.world);
        let id = self.node();
        match self.random.random_range(0..100) {
            0..12 => {
                let how = self.how();
                world.crash(id, how);
            }
            12..27 => self.crash_within_an_operation(id).await,
            27..30 => {
                world.count(|c| c.crashes_of_all_nodes += 1);
                let how = self.how();
                world.ids().into_iter().for_each(|id| world.crash(id, how));
            }
            30..34 => world.stop(id).await,
            34..46 => self.cut(id).await,
            46..52 => self.bad_weather().await,
            52..58 => self.disk_fault(id).await,
            58..76 => self.checkpoint(id).await,
            76..86 => self.hand_over(id).await,
            86..96 => self.change_members(id).await,
            _ => self.recover().await,
        }
    }

    /// For a while everything works.
    async fn recover(&mut self) {
        self.world.note(|| "a quiet time".to_owned());
        self.world.wires.lock().heal();
        self.restart_some(1.0).await;
        self.pause(5000).await;
    }

    async fn crash_within_an_operation(&mut self, id: u64) {
        let Some(up) = self.world.up(id) else { return };
        up.machine.crash_in(self.random.random_range(1..12));
        self.world.note(|| format!("node {id} is about to crash"));
        for _ in 0..20 {
            if up.is_down() {
                self.world.count(|c| c.crashes_within_a_disk_operation += 1);
                break;
            }
            self.pause(100).await;
        }
        let how = self.how();
        self.world.crash(id, how);
    }

    async fn cut(&mut self, id: u64) {
        self.world.count(|c| c.cuts += 1);
        let others: Vec<u64> = self.world.ids().into_iter().filter(|other| *other != id).collect();
        let kind = self.random.random_range(0..4);
        self.world.note(|| format!("node {id} is cut off, {kind}"));
        for other in others {
            let (to, from) = match kind {
                0 | 1 => (true, true),
                2 => (true, false),
                _ => (self.random.random_bool(0.5), self.random.random_bool(0.5)),
            };
            let mut wires = self.world.wires.lock();
            if to {
                wires.cut(id, other);
            }
            if from {
                wires.cut(other, id);
            }
        }
        self.pause(3000).await;
        if self.random.random_bool(0.7) {
            self.world.note(|| "the network heals".to_owned());
            self.world.wires.lock().heal();
        }
    }

    async fn bad_weather(&mut self) {
        let weather = Weather {
            loss: self.random.random_range(0.0..0.3),
            doubling: self.random.random_range(0.0..0.3),
            straggling: self.random.random_range(0.0..0.1),
            delay_ms_max: self.random.random_range(2..150),
        };
        self.world.note(|| format!("{weather:?}"));
        self.world.wires.lock().set_weather(weather);
        self.pause(4000).await;
        if self.random.random_bool(0.7) {
            self.world.wires.lock().heal();
        }
    }

    async fn disk_fault(&mut self, id: u64) {
        let machine = self.world.machine(id);
        let n = self.random.random_range(1..8);
        let kind = self.random.random_range(0..4);
        self.world.note(|| format!("disk fault {kind} of node {id}"));
        match kind {
            0 => machine.fail_write_in(n),
            1 => machine.fail_sync_in(n),
            2 => machine.set_full(true),
            _ => machine.set_slow(true),
        }
        self.pause(3000).await;
        let how = self.how();
        self.world.reap(how);
        machine.heal();
    }

    async fn checkpoint(&mut self, id: u64) {
        let ids = if self.random.random_bool(0.3) { self.world.ids() } else { vec![id] };
        for id in ids {
            if let Some(up) = self.world.up(id) {
                flusher::checkpoint_ledger(&self.world, id, &up, SLOT).await;
                self.world.align(SLOT).await;
            }
        }
    }

    fn group(&mut self) -> usize {
        self.random.random_range(0..GROUPS.len())
    }

    async fn hand_over(&mut self, to: u64) {
        let which = self.group();
        let Some((from, up)) = self.world.leader(which) else { return };
        let result = up.groups[which].transfer_leadership(NodeId(to), WITHIN).await;
        self.world.align(SLOT).await;
        self.world.note(|| format!("hand-over of {which} from {from} to {to}: {result:?}"));
        if result.is_ok() && from != to {
            self.world.count(|c| c.hand_overs += 1);
        }
    }

    async fn change_members(&mut self, id: u64) {
        let which = self.group();
        let Some((leader, up)) = self.world.leader(which) else { return };
        let group = &up.groups[which];
        let known: BTreeSet<u64> = group.members().into_iter().map(|(id, _)| id.0).collect();
        let (what, result) = match self.random.random_range(0..4) {
            0 => {
                let new = if self.world.ids().len() < self.nodes_max as usize && self.random.random_bool(0.6)
                {
                    let new = self.world.ids().len() as u64 + 1;
                    self.world.add_node(new, Bootstrap::Join);
                    new
                } else {
                    id
                };
                if self.world.up(new).is_none() {
                    self.world.open(new).await;
                }
                let member = Member { address: format!("node-{new}") };
                let added = group.add_learner(NodeId(new), member, WITHIN).await;
                (format!("adding {new}"), added.map(|_| ()))
            }
            1 | 2 => {
                let mut voters: Vec<u64> = known.into_iter().collect();
                voters.shuffle(&mut self.random);
                voters.truncate(self.random.random_range(1..=voters.len()).max(2.min(voters.len())));
                let voters: BTreeSet<_> = voters.into_iter().map(NodeId).collect();
                (format!("voters {voters:?}"), group.change_voters(voters, WITHIN).await)
            }
            _ if known.len() > 2 => (format!("removing {id}"), group.remove(NodeId(id), WITHIN).await),
            _ => return,
        };
        self.world.align(SLOT).await;
        self.world.note(|| format!("{what} of {which} at {leader}: {result:?}"));
        if result.is_ok() {
            self.world.count(|c| c.membership_changes += 1);
        }
    }

    // --- the end

    /// Heals all faults and waits until the cluster has recovered.
    pub async fn settle(&mut self) {
        let world = Arc::clone(&self.world);
        world.note(|| "everything heals".to_owned());
        world.calm();
        world.wires.lock().heal();
        world.ids().iter().for_each(|id| world.machine(*id).heal());
        for which in 0..GROUPS.len() {
            if !self.progress(which).await {
                return;
            }
        }
        if !self.wait("all members have applied everything", 120, Self::laggard).await {
            return;
        }
        for which in 0..GROUPS.len() {
            for (id, up) in self.members(which) {
                self.read(which, id, &up).await;
            }
        }
        // This must not need another checkpoint, because an idle group makes none.
        if self.wait("the log is purged up to the checkpoint", 60, Self::unpurged).await {
            self.rows().await;
        }
    }

    async fn read(&mut self, which: usize, id: u64, up: &Up) {
        let world = Arc::clone(&self.world);
        let deadline = world.now_ms() + 60_000;
        while !clients::read(&world, up, which, false, SLOT).await {
            self.pause(300).await;
            if world.now_ms() > deadline {
                return world.violate(format!("no read at node {id} after all faults are over"));
            }
        }
        world.align(SLOT).await;
    }

    /// Every row that was acknowledged is found, and in the end it is in a block.
    async fn rows(&mut self) {
        let world = Arc::clone(&self.world);
        let mut reader = Reader::new(Arc::clone(&world), SLOT);
        let deadline = world.now_ms() + 120_000;
        for tenant in 0..TENANTS {
            while !reader.query(tenant).await {
                self.pause(300).await;
                if world.now_ms() > deadline {
                    return world.violate(format!("no answer for tenant {tenant} after all faults are over"));
                }
            }
            while let Err(wrong) = reader.is_all_in_blocks(tenant).await {
                self.pause(1000).await;
                if world.now_ms() > deadline {
                    return world.violate(format!("after all faults are over, in blocks: {wrong}"));
                }
            }
        }
    }

    /// A payload is acknowledged.
    async fn progress(&mut self, which: usize) -> bool {
        let world = Arc::clone(&self.world);
        let deadline = world.now_ms() + 180_000;
        let mut attempt = 1 << 56 | (which as u64) << 48;
        while world.now_ms() < deadline && !world.is_violated() {
            self.pause(300).await;
            world.reap(Crash::Process);
            self.restart_some(1.0).await;
            attempt += 1;
            if let Some((_, up)) = world.leader(which) {
                let outcome = clients::propose(&world, &up, which, attempt, Command::Note, 100, true).await;
                if matches!(outcome, Outcome::Acknowledged(_)) {
                    return true;
                }
            }
            // A full WAL needs a checkpoint.
            if attempt.is_multiple_of(8) {
                for (id, up) in world.all_up() {
                    flusher::checkpoint_ledger(&world, id, &up, SLOT).await;
                }
            }
        }
        if !world.is_violated() {
            let metrics = |(id, up): &(u64, Up)| (*id, up.groups[which].metrics());
            let metrics: Vec<_> = world.all_up().iter().map(metrics).collect();
            world.violate(format!("no progress after all faults are over: {metrics:#?}"));
        }
        false
    }

    fn members(&self, which: usize) -> Vec<(u64, Up)> {
        let Some((_, leader)) = self.world.leader(which) else { return Vec::new() };
        let members = leader.groups[which].members();
        self.world.all_up().into_iter().filter(|(id, _)| members.iter().any(|m| m.0.0 == *id)).collect()
    }

    /// Waits until nobody is found any more in any group.
    async fn wait(
        &mut self,
        what: &str,
        seconds: u64,
        find: impl Fn(&Self, usize) -> Option<String>,
    ) -> bool {
        let deadline = self.world.now_ms() + seconds * 1000;
        loop {
            self.pause(200).await;
            self.world.reap(Crash::Process);
            self.restart_some(1.0).await;
            if self.world.is_violated() {
                return false;
            }
            let found = (0..GROUPS.len()).find_map(|which| find(self, which));
            match found {
                None => return true,
                Some(who) if self.world.now_ms() > deadline => {
                    self.world.violate(format!("never: {what}: {who}"));
                    return false;
                }
                Some(_) => {}
            }
        }
    }

    fn laggard(&self, which: usize) -> Option<String> {
        let members = self.members(which);
        let everything = self.world.rules[which].lock().applied();
        let Some((_, leader)) = self.world.leader(which) else {
            return Some("there is no leader".to_owned());
        };
        if members.len() < leader.groups[which].metrics().voters.len() {
            return Some("a voter is missing".to_owned());
        }
        let lags = |up: &Up| up.groups[which].state_machine().len() != everything;
        let lagging = members.iter().find(|(_, up)| lags(up));
        lagging.map(|(id, up)| format!("{id}: {:#?}", up.groups[which].metrics()))
    }

    fn unpurged(&self, which: usize) -> Option<String> {
        let members = self.members(which);
        let found = members.iter().find(|(_, up)| up.is_unpurged(which));
        found.map(|(id, up)| format!("{id}: {:#?}", up.groups[which].metrics()))
    }
}
