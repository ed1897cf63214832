//! Agents that each send one queue in order, and retry when they are told to wait.

use std::collections::VecDeque;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_shares::{Bucket, Place, Request, Verdict};

use crate::{deal, teams};

const RATE: usize = 10_000;
const SECONDS: i64 = 900;
const TICK_MS: i64 = 250;

#[derive(Clone, Debug)]
struct Load {
    /// Of each team, per second.
    demands: Vec<usize>,
    agents: usize,
    /// Of team 0. The others have one.
    namespaces: usize,
    /// Whether teams share requests, or only queues.
    is_mixed: bool,
    /// Nothing is sent for this long.
    outage_s: i64,
}

#[derive(Debug)]
struct Outcome {
    /// Of each team, per second.
    stored: Vec<f64>,
    lost: Vec<f64>,
    /// The age of the oldest unsent request at the end.
    lag_ms: i64,
    waits: usize,
}

fn load(seed: u64, first_demand: usize) -> Load {
    let mut rng = StdRng::seed_from_u64(seed);
    let count = rng.random_range(1..5);
    let others = Vec::from_iter((0..count).map(|_| rng.random_range(10..RATE / 2 / (count + 1))));
    Load {
        demands: [vec![first_demand], others].concat(),
        agents: rng.random_range(1..4),
        namespaces: [1, 3, 40][rng.random_range(0..3)],
        is_mixed: seed.is_multiple_of(2),
        outage_s: [0, 0, 120][seed as usize % 3],
    }
}

fn run(load: &Load, may_shed: bool) -> Outcome {
    let (teams, mut bucket) = (teams(load.demands.len()), Bucket::new(RATE as f64, 0));
    let mut rows = Vec::new();
    for (team, demand) in load.demands.iter().enumerate() {
        let count = if team == 0 { load.namespaces } else { 1 };
        let amount = *demand as f64 * TICK_MS as f64 / 1000.0 / (count * load.agents) as f64;
        let names = (0..count).map(|n| format!("t{team}-{n}"));
        rows.extend(names.map(|name| (team, (Place::new("", &name).in_team(teams.of(["", &name])), amount))));
    }
    let requests: Vec<(Vec<usize>, Vec<_>)> =
        rows.chunk_by(|a, b| load.is_mixed || a.0 == b.0).map(|rows| rows.iter().copied().unzip()).collect();
    let zeros = vec![0.0; load.demands.len()];
    let mut outcome = Outcome { stored: zeros.clone(), lost: zeros, lag_ms: 0, waits: 0 };
    let mut agents = vec![(VecDeque::new(), load.outage_s * 1000); load.agents];
    for now_ms in (0..SECONDS * 1000).step_by(TICK_MS as usize) {
        bucket.refill(RATE as f64, now_ms);
        agents.rotate_left(1);
        for (queue, due_ms) in &mut agents {
            queue.extend(requests.iter().map(|request| (now_ms, request)));
            while let Some(&(time_ms, (owners, parts))) = queue.front().filter(|_| *due_ms <= now_ms) {
                let request = Request { parts, time_ms, may_shed, ..Request::default() };
                let is_shed = match bucket.admit(request, RATE as f64) {
                    Verdict::Accept => vec![false; parts.len()],
                    Verdict::Shed(is_shed) => is_shed,
                    Verdict::Wait(seconds) => {
                        (*due_ms, outcome.waits) = (now_ms + 1000 * seconds.ceil() as i64, outcome.waits + 1);
                        break;
                    }
                };
                for ((team, (_, amount)), is_shed) in owners.iter().zip(parts).zip(is_shed) {
                    let sums = if is_shed { &mut outcome.lost } else { &mut outcome.stored };
                    sums[*team] += amount / SECONDS as f64;
                }
                queue.pop_front();
            }
        }
    }
    let oldest = agents.iter().filter_map(|(queue, _)| Some(queue.front()?.0)).min();
    Outcome { lag_ms: oldest.map_or(0, |time_ms| SECONDS * 1000 - time_ms), ..outcome }
}

#[test]
fn a_flood_gets_its_max_min_share_and_holds_up_nobody() {
    for seed in 0..24 {
        let load = load(seed, [2 * RATE, 10 * RATE][seed as usize / 12]);
        let (outcome, fair) = (run(&load, true), deal(&load.demands, RATE));
        let shown = format!("{load:?} {outcome:?}");
        assert!(outcome.lost[1..].iter().all(|lost| *lost == 0.0) && outcome.lag_ms <= 2000, "{shown}");
        for (stored, fair) in outcome.stored.iter().zip(&fair).skip(1) {
            assert!((stored / *fair as f64 - 1.0).abs() < 0.01, "{shown}");
        }
        if load.outage_s == 0 {
            // As in any token bucket, a request above the burst needs a full one, and tokens overflow until the next tick brings it.
            let (request, per_tick) = ((load.demands[0] / load.agents) as f64, TICK_MS as f64 / 1000.0);
            let overflow = if request * per_tick > RATE as f64 { fair[0] as f64 } else { 0.0 };
            let least = 0.98 * request / (request + overflow);
            assert!((least..1.02).contains(&(outcome.stored[0] / fair[0] as f64)), "{shown}");
            assert!(!load.is_mixed || outcome.waits == 0, "{shown}");
        }
        assert!(run(&load, false).lag_ms > SECONDS * 1000 / 3, "waiting alone is enough for {load:?}");
    }
}

#[test]
fn a_backlog_loses_nothing() {
    for seed in 0..12 {
        let outcome = run(&Load { outage_s: 200, ..load(seed, RATE / 3) }, true);
        assert!(outcome.lost.iter().all(|lost| *lost == 0.0), "{seed} {outcome:?}");
        assert!(outcome.waits > 0 && outcome.lag_ms == 0, "{seed} {outcome:?}");
    }
}

#[test]
fn a_flood_that_harms_nobody_only_waits() {
    let outcome = run(&Load { demands: vec![5 * RATE], ..load(0, 0) }, true);
    assert!(outcome.lost == [0.0] && outcome.stored[0] <= 1.01 * RATE as f64, "{outcome:?}");
}
