//! Simulated clients that write to and read from a group.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use rand::{RngExt as _, rngs::StdRng};
use sextant_replication::ProposeError;

use super::{
    head::{Applied, Command, HEAVY, Row, TENANTS},
    ledger::Attempt,
    world::{LEDGER, SHARD, Up, World},
};

/// A client's timeout.
const PATIENCE: Duration = Duration::from_secs(8);

/// The outcome of a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Acknowledged(Applied),
    /// It is not applied, and will not be.
    Refused,
    Unknown,
}

/// Proposes once, and records the response for later checks.
pub async fn propose(
    world: &World,
    up: &Up,
    which: usize,
    attempt: Attempt,
    command: Command,
    bytes: usize,
    alone: bool,
) -> Outcome {
    let (group, payload) = (&up.groups[which], command.payload(attempt, bytes));
    let answer =
        async { if alone { group.propose_alone(payload).await } else { group.propose(payload).await } };
    let answer = tokio::time::timeout(PATIENCE, answer).await;
    // A node that is down delivers no response.
    let outcome = match answer {
        _ if up.is_down() => Outcome::Unknown,
        Err(_) | Ok(Err(ProposeError::Unknown(_))) => Outcome::Unknown,
        Ok(Ok(output)) => {
            world.rules[which].lock().acknowledge(attempt, output);
            Outcome::Acknowledged(output.applied)
        }
        Ok(Err(error)) => {
            world.note(|| format!("{attempt:x}: {error}"));
            world.rules[which].lock().refuse(attempt);
            Outcome::Refused
        }
    };
    world.note(|| format!("{attempt:x}: {outcome:?}"));
    world.count(|c| match outcome {
        Outcome::Acknowledged(_) => c.acknowledged += 1,
        Outcome::Refused => c.refused += 1,
        Outcome::Unknown => c.unknown += 1,
    });
    outcome
}

/// A linearizable read at a node: it must see whatever was acknowledged before it began.
pub async fn read(world: &World, up: &Up, which: usize, on_leader: bool, slot: u64) -> bool {
    let group = &up.groups[which];
    let before = world.rules[which].lock().acknowledged();
    let read = async { if on_leader { group.read_barrier().await } else { group.read_index().await } };
    let read = tokio::time::timeout(PATIENCE, read).await;
    let seen = group.state_machine().len();
    if up.is_down() {
        return false;
    }
    let is_read = matches!(read, Ok(Ok(_)));
    // Tasks that wait for the same metrics wake in an order that the seed does not control.
    world.align(slot).await;
    world.note(|| format!("read at {} of {which}: {is_read}, {seen} of {before}", group.node()));
    world.count(|c| if is_read { c.reads += 1 } else { c.reads_failed += 1 });
    if is_read && seen < before {
        world.violate(format!("a read at node {} saw {seen} of {before} payloads", group.node()));
    }
    is_read
}

/// One client.
struct Client {
    world: Arc<World>,
    /// Its time slot.
    slot: u64,
    random: StdRng,
    attempts: u64,
    /// The epoch whose refs it knows.
    epoch: u64,
}

/// Writes and reads until the time is over. Each client has a slot of its own.
pub async fn run(world: Arc<World>, slot: u64, until_ms: u64) {
    let random = world.random(&format!("client {slot}"));
    let mut client = Client { world, slot, random, attempts: 0, epoch: 0 };
    while client.world.now_ms() < until_ms {
        client.world.align(slot).await;
        tokio::time::sleep(Duration::from_millis(16 * client.random.random_range(0..12))).await;
        client.act().await;
    }
}

impl Client {
    fn choose(&mut self, which: usize) -> Option<Up> {
        let leader = self.world.leader(which).filter(|_| self.random.random_bool(0.8)).map(|(_, up)| up);
        leader.or_else(|| {
            let all = self.world.all_up();
            (!all.is_empty()).then(|| all[self.random.random_range(0..all.len())].1.clone())
        })
    }

    fn attempt(&mut self) -> Attempt {
        self.attempts += 1;
        self.slot << 32 | self.attempts
    }

    fn bytes(&mut self) -> usize {
        if self.random.random_bool(0.05) { 9000 } else { self.random.random_range(0..900) }
    }

    async fn act(&mut self) {
        let which = if self.random.random_bool(0.6) { SHARD } else { LEDGER };
        if self.random.random_bool(0.2) {
            let Some(up) = self.choose(which) else { return };
            let on_leader = self.random.random_bool(0.3);
            read(&self.world, &up, which, on_leader, self.slot).await;
        } else if which == SHARD {
            self.write().await;
        } else {
            self.note().await;
        }
    }

    async fn note(&mut self) {
        let Some(up) = self.choose(LEDGER) else { return };
        let several: Vec<_> = (0..self.random.random_range(1..=6))
            .map(|_| (self.attempt(), self.bytes(), self.random.random_bool(0.1)))
            .collect();
        let proposals = several.into_iter().map(|(attempt, bytes, alone)| {
            propose(&self.world, &up, LEDGER, attempt, Command::Note, bytes, alone)
        });
        join_all(proposals).await;
    }

    /// Writes some rows of a tenant and retries unacknowledged ones, as a distributor does.
    async fn write(&mut self) {
        let tenant = if self.random.random_bool(0.7) { HEAVY } else { self.random.random_range(0..TENANTS) };
        let mut rows: Vec<Row> = (0..self.random.random_range(1..=4)).map(|_| self.attempt()).collect();
        for _ in 0..self.random.random_range(1..5) {
            let Some(up) = self.choose(SHARD) else { return };
            if up.shard().state_machine().with_head(|h| h.position()) == 0 {
                return;
            }
            let epoch = (self.epoch > 0 && self.random.random_bool(0.7)).then_some(self.epoch);
            let several: Vec<_> = rows.iter().map(|row| (*row, self.attempt(), self.bytes())).collect();
            let proposals = several.into_iter().map(|(row, attempt, bytes)| {
                let (world, up, write) = (&self.world, &up, Command::Write { tenant, row, epoch });
                async move { (row, propose(world, up, SHARD, attempt, write, bytes, false).await) }
            });
            rows.clear();
            for (row, outcome) in join_all(proposals).await {
                match outcome {
                    Outcome::Acknowledged(Applied::Written) => {
                        self.world.rows.lock().acknowledge(tenant, row)
                    }
                    Outcome::Acknowledged(Applied::StaleEpoch(epoch)) => {
                        self.epoch = epoch;
                        rows.push(row);
                    }
                    _ => rows.push(row),
                }
            }
            if rows.is_empty() {
                return;
            }
            self.world.align(self.slot).await;
        }
    }
}
