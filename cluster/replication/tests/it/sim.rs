//! A single-threaded cluster simulation: time, network, disks and a fault schedule, all derived from a seed.
//!
//! A run is deterministic: Tokio's paused clock jumps to the next timer, all tasks share one thread, and all randomness
//! comes from the seed. The trace's hash verifies this.

#![allow(dead_code, reason = "each of the programs that include this uses a part")]

#[path = "sim/blocks.rs"]
pub mod blocks;
#[path = "sim/bucket.rs"]
pub mod bucket;
#[path = "sim/clients.rs"]
pub mod clients;
#[path = "sim/disk.rs"]
pub mod disk;
#[path = "sim/flusher.rs"]
pub mod flusher;
#[path = "sim/head.rs"]
pub mod head;
#[path = "sim/ledger.rs"]
pub mod ledger;
#[path = "sim/nemesis.rs"]
pub mod nemesis;
#[path = "sim/network.rs"]
pub mod network;
#[path = "sim/readers.rs"]
pub mod readers;
#[path = "sim/world.rs"]
pub mod world;

use std::sync::Arc;

use rand::RngExt as _;
use sextant_replication::Bootstrap;
use world::{Counts, World};

/// The result of one run.
#[derive(Debug)]
pub struct Report {
    /// Hash of the whole trace, which is the same for the same seed.
    pub hash: u64,
    pub counts: Counts,
    /// The first violated invariant.
    pub violation: Option<String>,
    /// The end of the trace.
    pub last_lines: Vec<String>,
}

/// Runs in simulated time, on this thread alone.
pub fn simulate<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime without threads").block_on(work)
}

/// Runs a cluster with faults for this many simulated seconds, then until it has recovered.
pub fn run(seed: u64, seconds: u64, print: bool) -> Report {
    simulate(async {
        let world = World::new(seed, print);
        cluster(&world, seconds).await;
        let mut counts = world.counts();
        counts.simulated_seconds = world.now_ms() / 1000;
        counts.disk_failures = world.ids().iter().map(|id| world.machine(*id).failures()).sum();
        let terms = |which: usize| world.all_up().iter().map(|(_, up)| up.groups[which].metrics().term).max();
        counts.terms = (0..world::GROUPS.len()).filter_map(terms).sum();
        Report { hash: world.hash(), counts, violation: world.violation(), last_lines: world.last_lines() }
    })
}

/// A cluster without automatic faults.
pub async fn calm_cluster(seed: u64, nodes: u64) -> Arc<World> {
    let world = World::new(seed, false);
    world.calm();
    for id in 1..=nodes {
        world.add_node(id, Bootstrap::Members(World::members(1..=nodes)));
    }
    for id in 1..=nodes {
        world.open(id).await;
    }
    world
}

async fn cluster(world: &Arc<World>, seconds: u64) {
    let mut random = world.random("cluster");
    if let Err(e) = blocks::inherit(world).await {
        return world.violate(format!("the bucket could not be prepared: {e}"));
    }
    let n = [1, 3, 3, 3, 3, 4, 5][random.random_range(0..7)];
    for id in 1..=n {
        world.add_node(id, Bootstrap::Members(World::members(1..=n)));
    }
    for id in 1..=n {
        world.open(id).await;
    }
    let until_ms = seconds * 1000;
    let mut clients: Vec<_> =
        (0..5).map(|slot| tokio::spawn(clients::run(Arc::clone(world), slot, until_ms))).collect();
    clients
        .extend((5..7).map(|slot| tokio::spawn(readers::Reader::new(Arc::clone(world), slot).run(until_ms))));
    let mut nemesis = nemesis::Nemesis::new(Arc::clone(world), 5);
    nemesis.run(until_ms).await;
    for client in clients {
        if let Err(e) = client.await {
            world.violate(format!("a client failed: {e}"));
        }
    }
    if !world.is_violated() {
        nemesis.settle().await;
    }
}
