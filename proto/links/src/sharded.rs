//! Divides the link table among ingesters by key.
//!
//! Each key is published and looked up on two ingesters, by rendezvous hashing. When one ingester fails, joins or returns empty,
//! the old pair and the new one overlap, so no link is lost and distributors need not notice at the same time.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    Batch, Exchange, Found, Links, Replies, hash,
    lane::Lane,
    lookups::Lookups,
    part::{Part, Reply, Report},
};

const COPIES: usize = 2;

/// The processes that hold a [`LinkTable`](crate::LinkTable).
#[async_trait]
pub trait Replicas: Send + Sync {
    /// Their current names.
    fn names(&self) -> Vec<String>;

    /// Calls [`LinkTable::serve`](crate::LinkTable::serve) on one of them. There is one call at a time for each, and it may be cancelled.
    async fn send(&self, name: &str, batch: Batch) -> Result<Replies, String>;
}

/// A client of the link tables of all ingesters.
pub struct ShardedLinks {
    replicas: Arc<dyn Replicas>,
    /// By the hash of the ingester's name.
    lanes: Mutex<BTreeMap<u64, Lane>>,
}

impl ShardedLinks {
    pub fn new(replicas: Arc<dyn Replicas>) -> Self {
        Self { replicas, lanes: Mutex::default() }
    }

    fn current_lanes(&self) -> Vec<(u64, Lane)> {
        let names = BTreeMap::from_iter(self.replicas.names().into_iter().map(|name| (hash(&name), name)));
        let mut lanes = self.lanes.lock();
        lanes.retain(|id, _| names.contains_key(id));
        let lane = |(id, name)| {
            (id, lanes.entry(id).or_insert_with(|| Lane::start(self.replicas.clone(), name)).clone())
        };
        names.into_iter().map(lane).collect()
    }
}

#[async_trait]
impl Links for ShardedLinks {
    async fn exchange(&self, tenant: &str, exchange: Exchange) -> Result<Found, String> {
        let cluster = exchange.cluster.as_deref().map(hash);
        let empty = Part { tenant: tenant.to_owned(), cluster, ..Part::default() };
        let (steps, started) = (Steps { lanes: self.current_lanes(), empty }, Instant::now());
        let keys = Vec::from_iter(exchange.calls.iter().map(|call| call.key));
        steps.run(&keys, |part, index| part.calls.push(exchange.calls[index])).await?;

        // Only now may other agents rely on these calls.
        let lag_ms = exchange.lag_ms.map(|ms| ms.saturating_add(started.elapsed().as_millis() as u32));
        let report = Some(Report { agent: exchange.agent, lag_ms });
        let leads = steps.run(&[hash(tenant)], |part, _| part.report = report).await?;

        let mut lookups = Lookups::new(&exchange, leads.iter().map(|reply| reply.lead_ms).max().unwrap_or(0));
        while !lookups.is_done() {
            let keys = Vec::from_iter(lookups.keys());
            let replies = steps.run(&keys, |part, index| part.lookups.push(keys[index])).await?;
            let callers: HashMap<_, _> =
                replies.iter().flat_map(|reply| &reply.callers).map(|link| (link.key, link.trace)).collect();
            lookups.hop(|key| callers.get(&key).copied());
        }
        Ok(lookups.finish())
    }
}

/// What the steps of one exchange share.
struct Steps {
    lanes: Vec<(u64, Lane)>,
    empty: Part,
}

impl Steps {
    /// Calls `add` with each key's index and the parts of its ingesters, and sends these. It fails if a key reaches none.
    async fn run(&self, keys: &[u64], add: impl Fn(&mut Part, usize)) -> Result<Vec<Reply>, String> {
        let healthy = (0..self.lanes.len()).filter(|&lane| self.lanes[lane].1.failure().is_none());
        let (mut ranks, mut parts) = (Vec::from_iter(healthy.map(|lane| (0, lane))), BTreeMap::new());
        for (index, key) in keys.iter().enumerate() {
            for (rank, lane) in &mut ranks {
                *rank = xxh3_64_with_seed(&key.to_le_bytes(), self.lanes[*lane].0);
            }
            if ranks.len() > COPIES {
                ranks.select_nth_unstable(COPIES);
            }
            for &(_, lane) in ranks.iter().take(COPIES) {
                let (part, indexes) = parts.entry(lane).or_insert_with(|| (self.empty.clone(), Vec::new()));
                add(part, index);
                indexes.push(index);
            }
        }
        let sent = Vec::from_iter(
            parts.into_iter().map(|(lane, (part, indexes))| (self.lanes[lane].1.send(part), indexes)),
        );
        let (mut replies, mut has_arrived) = (Vec::new(), vec![false; keys.len()]);
        for (reply, indexes) in sent {
            if let Ok(reply) = reply.await {
                replies.push(reply);
                indexes.into_iter().for_each(|index| has_arrived[index] = true);
            }
        }
        if has_arrived.contains(&false) {
            let failure = self.lanes.iter().find_map(|(_, lane)| lane.failure());
            return Err(failure.unwrap_or_else(|| "no ingester is available for links".to_owned()));
        }
        Ok(replies)
    }
}
