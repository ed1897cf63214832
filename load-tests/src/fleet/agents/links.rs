//! The trace-link exchanges of a cluster's eBPF agents.

use prost::Message;
use sextant_links::{Due, Exchange, Link, Pace, Trace};

use super::{OPERATIONS, Shape, TICKS_PER_SECOND, cluster_name};
use crate::{
    fleet::load::{Request, Route, TICK_MS},
    random::Random,
};

/// An agent looks a request up this long after its start.
const LOOKUP_TICKS: i64 = 2 * TICKS_PER_SECOND;

pub struct Links {
    shape: Shape,
    cluster: String,
    seed: u64,
    /// Each node's schedule, and what it has not sent yet.
    nodes: Vec<(Pace, Exchange)>,
}

impl Links {
    pub fn new(shape: Shape, cluster: u32) -> Self {
        let nodes = (0..shape.nodes).map(|_| Default::default()).collect();
        Self {
            shape,
            cluster: cluster_name(cluster),
            seed: Random::new(shape.seed, cluster.into()).next(),
            nodes,
        }
    }

    /// After a burst, each node publishes its calls to the next node, and later looks up its own requests.
    pub fn tick(&mut self, tick: i64) -> Vec<Request> {
        let keys = |tick: i64, node: usize| {
            let has_burst = tick >= 0 && tick % (self.shape.burst_seconds * TICKS_PER_SECOND) == 0;
            let mut random = Random::new(self.seed ^ tick as u64, node as u64);
            (0..if has_burst && node < self.shape.nodes { OPERATIONS } else { 0 }).map(move |_| random.next())
        };
        let mut requests = Vec::new();
        for (node, (pace, unsent)) in self.nodes.iter_mut().enumerate() {
            unsent.calls.extend(keys(tick, node + 1).zip(keys(tick, node)).map(|(key, id_high)| {
                let trace = Trace {
                    id_high,
                    id_low: key,
                    is_provisional: true,
                    is_sampled: None,
                    sample_ratio: 1.0,
                    rate_share: 1.0,
                };
                Link { key, trace }
            }));
            unsent.lookups.extend(keys(tick - LOOKUP_TICKS, node));
            unsent.waited_ms.iter_mut().for_each(|ms| *ms += TICK_MS as u32);
            unsent.waited_ms.resize(unsent.lookups.len(), (LOOKUP_TICKS * TICK_MS) as u32);
            if let Some(due) =
                pace.poll((tick * TICK_MS) as u64 * 1_000_000, unsent.calls.len() + unsent.lookups.len())
            {
                let (agent, lag_ms) = (self.seed.wrapping_add(node as u64), (due != Due::Leave).then_some(0));
                let cluster = Some(self.cluster.clone());
                let body = Exchange { agent, lag_ms, cluster, ..std::mem::take(unsent) }.encode_to_vec();
                requests.push(Request { route: Route::Links, body, items: Vec::new() });
            }
        }
        requests
    }
}
