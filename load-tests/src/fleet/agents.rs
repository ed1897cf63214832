//! The agents of one simulated cluster: which requests they make at each tick. It does no I/O and reads no clock.
//!
//! The intervals are the agent's defaults. Lines and spans are sent only when there was traffic.

mod links;
mod logs;
mod objects;
mod profiles;
mod series;
mod site;
mod spans;

use std::sync::{Arc, OnceLock};

use anyhow::Result;
use clap::{builder::RangedU64ValueParser, value_parser};

pub use self::{
    links::Links,
    logs::Logs,
    site::{FAULTY, FAULTY_TAG, SHOP, cluster_name},
};
use self::{
    series::{Job, Target},
    site::Site,
};
use super::load::{Request, TICK_MS};
use crate::{logs::generator::Catalogue, random::Random};

const TICKS_PER_SECOND: i64 = 1000 / TICK_MS;
/// A service has this many operations, and a burst of traffic has a request for each.
const OPERATIONS: usize = 5;

/// The size and the activity of each cluster.
#[derive(clap::Args, Clone, Copy)]
pub struct Shape {
    /// Nodes of each cluster.
    #[arg(long, default_value_t = 2, value_parser = RangedU64ValueParser::<usize>::new().range(1..=100))]
    pub nodes: usize,
    /// Instrumented services of each cluster.
    #[arg(long, default_value_t = 10, value_parser = RangedU64ValueParser::<usize>::new().range(1..=1000))]
    pub services: usize,
    /// Seconds between a cluster's bursts of five requests.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(i64).range(1..=60))]
    pub burst_seconds: i64,
    /// Seconds between the replacements of a pod in each cluster.
    #[arg(long, default_value_t = 120, value_parser = value_parser!(i64).range(1..=86_400))]
    pub churn_seconds: i64,
    /// Seed.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

pub struct Agents {
    /// When the faulty release is rolled out.
    pub release_ms: Arc<OnceLock<i64>>,
    site: Site,
    random: Random,
    /// Seeds the phases of the periodic work.
    phases: u64,
    targets: Vec<Target>,
    logs: Logs,
}

impl Agents {
    /// A cluster's requests do not depend on the number of clusters.
    pub fn new(shape: Shape, number: u32, start_ms: i64, catalogue: Arc<Catalogue>) -> Self {
        let mut random = Random::new(shape.seed, number.into());
        let of_nodes = (0..shape.nodes).flat_map(|node| Job::OF_NODE.map(|job| Target::new(job, node)));
        Self {
            release_ms: Arc::default(),
            site: Site::new(shape, number, start_ms, &mut random),
            phases: random.next(),
            targets: of_nodes.chain(Job::OF_CLUSTER.map(|job| Target::new(job, 0))).collect(),
            logs: Logs::new(catalogue, Random(random.next())),
            random,
        }
    }

    /// Tick 0 has every signal.
    pub fn tick(&mut self, tick: i64) -> Result<Vec<Request>> {
        let Self { site, random, .. } = self;
        let (shape, now_ms, mut phases) = (site.shape, site.start_ms + tick * TICK_MS, Random(self.phases));
        let mut is_due = |seconds: i64| {
            tick == 0 || (tick + (phases.next() >> 32) as i64) % (seconds * TICKS_PER_SECOND) == 0
        };
        let mut requests = Vec::new();

        let is_churn = is_due(shape.churn_seconds);
        let is_release = !site.is_broken() && self.release_ms.get().is_some_and(|&at| at <= now_ms);
        if tick == 0 {
            requests.push(objects::list(site)?);
        } else if is_release || is_churn {
            let index = if is_release { site.faulty() } else { random.below(site.pods.len()) };
            let old = site.replace(index, is_release, now_ms, random);
            requests.push(objects::replacement(site, &old, &site.pods[index])?);
            self.targets.iter_mut().for_each(Target::pods_changed);
        }
        for target in &mut self.targets {
            if is_due(target.interval_s()) {
                requests.push(target.scrape(site, now_ms, random)?);
            }
        }
        if is_due(shape.burst_seconds) {
            let traces = std::array::from_fn(|_| random.next());
            for node in 0..shape.nodes {
                requests.extend(spans::of_node(site, node, &traces, now_ms)?);
                requests.push(self.logs.of_node(site, node, now_ms)?);
            }
        }
        for node in 0..shape.nodes {
            if is_due(profiles::INTERVAL_S) {
                requests.push(profiles::of_node(site, node, now_ms, random)?);
            }
        }
        Ok(requests)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet::load::Route;

    fn minute(seed: u64) -> Vec<Request> {
        let shape = Shape { nodes: 2, services: 3, burst_seconds: 5, churn_seconds: 20, seed };
        let (mut agents, mut links) =
            (Agents::new(shape, 7, 1 << 40, Arc::new(Catalogue::new())), Links::new(shape, 7));
        agents.tick(0).unwrap();
        (1..=60 * TICKS_PER_SECOND)
            .flat_map(|tick| [agents.tick(tick).unwrap(), links.tick(tick)])
            .flatten()
            .collect()
    }

    #[test]
    fn the_seed_decides_the_requests_but_not_their_rates() {
        let [first, again, other] = [1, 1, 2].map(minute);
        assert!(first == again && first != other);
        let routes =
            [Route::Samples, Route::Lines, Route::Spans, Route::Profiles, Route::Objects, Route::Links];
        for requests in [first, other] {
            let counts = routes.map(|route| requests.iter().filter(|r| r.route == route).count());
            assert_eq!(counts, [2 * (4 + 4 + 2 + 6) + 4 + 2, 24, 48, 12, 3, 96]);
        }
    }
}
