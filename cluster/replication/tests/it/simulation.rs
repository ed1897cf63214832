//! The replication protocol under a seeded scheduler: simulated time, network and disks. See `docs/internals/simulation.md`.
//!
//! `SEXTANT_SIM_SEED=7 SEXTANT_SIM_SEEDS=100` runs other seeds; the example `simulation` runs many, and one with its whole trace.

use std::time::Duration;

use sextant_replication::{NodeId, ProposeError};

use crate::sim::{
    self,
    clients::{self, Outcome},
    disk::Crash,
    flusher,
    head::{Command, TENANTS},
    world::{LEDGER, Up, World},
};

/// Simulated seconds of faults in a run: few, so that many seeds fit into a test.
const SECONDS: u64 = 6;

fn number(name: &str, otherwise: u64) -> u64 {
    std::env::var(name).ok().and_then(|s| s.parse().ok()).unwrap_or(otherwise)
}

#[test]
fn no_order_of_faults_breaks_a_rule() {
    let first = number("SEXTANT_SIM_SEED", 1);
    let mut counts = sim::world::Counts::default();
    let seeds = number("SEXTANT_SIM_SEEDS", sextant_testkit::cases(32, 160));
    for seed in first..first + seeds {
        let report = sim::run(seed, SECONDS, false);
        counts.add(&report.counts);
        if let Some(violation) = report.violation {
            let again =
                format!("--example simulation -- --first {seed} --seeds 1 --seconds {SECONDS} --trace");
            panic!("seed {seed}: {violation}\n{}\nagain: {again}", report.last_lines.join("\n"));
        }
    }
    eprintln!("{counts:#?}");
    // A few seeds need not reach every case.
    if seeds >= 100 {
        assert!(counts.partition_seals > 0 && counts.releases_out_of_order > 0 && counts.upgrades > 0);
        let of_a_quiet_tenant = (counts.blocks - counts.blocks_of_the_heavy_tenant) / (TENANTS as u64 - 1);
        assert!(3 * of_a_quiet_tenant < 2 * counts.blocks_of_the_heavy_tenant, "quiet tenants were cut up");
    }
}

#[test]
fn a_seed_gives_the_same_trace_each_time() {
    for seed in 11..=15 {
        let (first, again) = (sim::run(seed, SECONDS, false), sim::run(seed, SECONDS, false));
        assert_eq!((first.hash, first.counts), (again.hash, again.counts), "seed {seed}");
    }
}

// --- minimal schedules for single rules

/// The first moment at which a node leads.
async fn elected(world: &World) -> (u64, Up) {
    loop {
        tokio::time::sleep(Duration::from_millis(1)).await;
        if let Some(leader) = world.leader(LEDGER) {
            return leader;
        }
    }
}

async fn note(world: &World, up: &Up, attempt: u64, bytes: usize) -> bool {
    let outcome = clients::propose(world, up, LEDGER, attempt, Command::Note, bytes, false).await;
    matches!(outcome, Outcome::Acknowledged(_))
}

#[test]
fn a_leader_that_restarts_at_once_reads_all_that_was_acknowledged() {
    for seed in 1..=10 {
        sim::simulate(async {
            let world = sim::calm_cluster(seed, 3).await;
            let (mut id, mut up) = elected(&world).await;
            let (mut attempt, mut acknowledged) = (0, 0);
            while acknowledged < 5 {
                attempt += 1;
                if note(&world, &up, attempt, 0).await {
                    acknowledged += 1;
                } else {
                    // Several nodes may campaign in the first election.
                    (id, up) = elected(&world).await;
                }
            }
            world.crash(id, Crash::Process);
            assert!(world.open(id).await);
            let up = world.up(id).expect("it was opened");
            clients::read(&world, &up, LEDGER, true, 0).await;
            assert_eq!(world.violation(), None, "seed {seed}");
        });
    }
}

#[test]
fn a_leader_that_no_majority_ever_answered_gives_up_its_proposals() {
    for seed in 1..=10 {
        sim::simulate(async {
            let world = sim::calm_cluster(seed, 3).await;
            let (id, up) = elected(&world).await;
            (1..=3).filter(|other| *other != id).for_each(|other| world.wires.lock().cut(other, id));
            let answer = up.groups[LEDGER].propose(Command::Note.payload(1, 0));
            let answer =
                tokio::time::timeout(Duration::from_secs(60), answer).await.expect("an answer in time");
            assert!(matches!(answer, Err(ProposeError::Unknown(_))), "seed {seed}: {answer:?}");
            world.stop(id).await;
            assert_eq!(world.violation(), None, "seed {seed}");
        });
    }
}

/// A process dies after a failed sync, so its writes are only in the page cache. The next process must not treat them
/// as durable, because the machine then loses power.
#[test]
fn what_a_process_left_unsynced_is_safe_before_the_next_one_goes_on() {
    for n in 1..=60 {
        sim::simulate(async {
            let world = sim::calm_cluster(n, 1).await;
            world.machine(1).fail_sync_in(n as u32);
            let mut attempt = 0;
            for how in [Crash::Process, Crash::Power, Crash::Power] {
                let up = world.up(1).expect("it was opened");
                for _ in 0..12 {
                    attempt += 1;
                    // Three of them fill a segment.
                    if !note(&world, &up, attempt, 9000).await {
                        break;
                    }
                }
                world.crash(1, how);
                assert!(world.open(1).await, "sync {n}: {:?}", world.violation());
                clients::read(&world, &world.up(1).expect("it was opened"), LEDGER, true, 0).await;
            }
            assert_eq!(world.violation(), None, "sync {n}");
        });
    }
}

/// A checkpoint is renamed, the directory sync fails, and the process dies. The next process must not purge the WAL up
/// to a checkpoint that a power loss would undo.
#[test]
fn the_log_is_purged_behind_checkpoints_that_stay() {
    for seed in 1..=40 {
        sim::simulate(async {
            let world = sim::calm_cluster(seed, 1).await;
            for (round, how) in [Crash::Process, Crash::Power].into_iter().enumerate() {
                let (_, up) = elected(&world).await;
                for attempt in 1..=5 {
                    assert!(note(&world, &up, round as u64 * 5 + attempt, 0).await);
                }
                if how == Crash::Process {
                    // The sync of the file, the directory or the purged WAL.
                    world.machine(1).fail_sync_in(seed as u32 % 3 + 1);
                    flusher::checkpoint_ledger(&world, 1, &up, 0).await;
                }
                world.crash(1, how);
                assert!(world.open(1).await, "seed {seed}: {:?}", world.violation());
            }
            clients::read(&world, &elected(&world).await.1, LEDGER, true, 0).await;
            assert_eq!(world.violation(), None, "seed {seed}");
        });
    }
}

/// A leader keeps entries that a follower still reads. If it is deposed first, it must still purge them, even without
/// further writes.
#[test]
fn a_deposed_leader_purges_what_it_left_for_a_follower() {
    let mut left = 0;
    for seed in 1..=30 {
        sim::simulate(async {
            let world = sim::calm_cluster(seed, 3).await;
            let (id, up) = elected(&world).await;
            let [slow, successor] = [1, 2].map(|next| (id + next - 1) % 3 + 1);
            // Its responses are lost, so the last entries are always being sent to it.
            world.wires.lock().cut(slow, id);
            for attempt in 1..20 {
                note(&world, &up, attempt, 0).await;
            }
            let deposed = async {
                tokio::time::sleep(Duration::from_millis(seed * 5)).await;
                let transfer =
                    up.groups[LEDGER].transfer_leadership(NodeId(successor), Duration::from_secs(5));
                let mut is_unpurged = false;
                let watch = async {
                    while up.groups[LEDGER].is_leader() {
                        is_unpurged = up.is_unpurged(LEDGER);
                        tokio::time::sleep(Duration::from_millis(1)).await;
                    }
                };
                tokio::select! {
                    _ = transfer => {}
                    () = watch => {}
                }
                world.wires.lock().heal();
                left += u64::from(is_unpurged);
            };
            tokio::join!(flusher::checkpoint_ledger(&world, id, &up, 0), deposed);
            let purged = async {
                while up.is_unpurged(LEDGER) {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            let in_time = tokio::time::timeout(Duration::from_secs(60), purged).await;
            assert!(in_time.is_ok(), "seed {seed}: the log stays as it is");
            assert_eq!(world.violation(), None, "seed {seed}");
        });
    }
    eprintln!("{left} leaders left entries");
    assert!(left > 0, "no leader left anything: the test tests nothing");
}
