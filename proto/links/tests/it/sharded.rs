//! Generated call trees across clusters, through distributors and ingesters that fail.

use std::{collections::BTreeMap, future, sync::Arc, time::Duration};

use async_trait::async_trait;
use parking_lot::Mutex;
use prost::Message;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_links::{Batch, Exchange, Link, LinkTable, Links, Replicas, Replies, ShardedLinks, Trace};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

#[derive(Clone, Copy, PartialEq)]
enum State {
    Up,
    Refuses,
    Hangs,
    Absent,
}

struct Ingester {
    table: LinkTable,
    state: State,
    calls: usize,
    bytes: usize,
}

#[derive(Default)]
struct Ingesters(Mutex<BTreeMap<String, Ingester>>);

#[async_trait]
impl Replicas for Ingesters {
    fn names(&self) -> Vec<String> {
        self.0.lock().iter().filter(|(_, i)| i.state != State::Absent).map(|(name, _)| name.clone()).collect()
    }

    async fn send(&self, name: &str, batch: Batch) -> Result<Replies, String> {
        if self.0.lock()[name].state == State::Hangs {
            future::pending::<()>().await;
        }
        let mut all = self.0.lock();
        let ingester = all.get_mut(name).filter(|i| i.state == State::Up).ok_or("refused")?;
        ingester.calls += 1;
        ingester.bytes += batch.encoded_len();
        Ok(ingester.table.serve(&batch, Instant::now().into_std()))
    }
}

struct Backend {
    ingesters: Arc<Ingesters>,
    distributors: [Arc<ShardedLinks>; 2],
}

impl Backend {
    fn new(count: usize) -> Self {
        let ingesters = Arc::<Ingesters>::default();
        let backend = Self {
            distributors: [(); 2].map(|()| Arc::new(ShardedLinks::new(ingesters.clone()))),
            ingesters,
        };
        (0..count).for_each(|index| backend.restart(index, State::Up));
        backend
    }

    /// Empties an ingester's table.
    fn restart(&self, index: usize, state: State) {
        let ingester = Ingester { table: LinkTable::new(usize::MAX), state, calls: 0, bytes: 0 };
        self.ingesters.0.lock().insert(format!("ingester-{index}"), ingester);
    }

    /// Sends all at once, and returns the trace id of each key that has a caller.
    async fn exchange(&self, rng: &mut StdRng, exchanges: Vec<Exchange>) -> BTreeMap<u64, u64> {
        let mut tasks = JoinSet::new();
        for (exchange, cluster) in
            exchanges.into_iter().zip([None, Some("eu"), Some("us")].into_iter().cycle())
        {
            let links = self.distributors[rng.random_range(0..2)].clone();
            let exchange = Exchange { cluster: cluster.map(str::to_owned), ..exchange };
            tasks.spawn(async move { links.exchange("a", exchange).await.unwrap().links });
        }
        // An agent waits this long. The clock is simulated.
        let links = timeout(Duration::from_secs(3), tasks.join_all()).await.unwrap();
        links.concat().iter().map(|link| (link.key, link.trace.id_high)).collect()
    }

    /// Checks that each request gets the id of its root, although `fault` comes between publications and lookups.
    async fn link(&self, rng: &mut StdRng, agents: usize, traces: usize, fault: impl Fn()) {
        let [mut calls, mut lookups] = [(); 2].map(|()| vec![Exchange::default(); agents]);
        let mut roots = BTreeMap::new();
        for _ in 0..traces {
            let keys: [u64; 6] = rng.random();
            for (index, &key) in keys.iter().enumerate() {
                lookups[rng.random_range(0..agents)].lookups.push(key);
                if index > 0 {
                    let trace = Trace {
                        id_high: keys[rng.random_range(0..index)],
                        is_provisional: true,
                        ..Trace::default()
                    };
                    calls[rng.random_range(0..agents)].calls.push(Link { key, trace });
                    roots.insert(key, keys[0]);
                }
            }
        }
        self.exchange(rng, calls).await;
        fault();
        sleep(Duration::from_secs(2)).await;
        assert_eq!(self.exchange(rng, lookups).await, roots);
    }
}

#[tokio::test(start_paused = true)]
async fn no_link_is_lost_when_an_ingester_fails_leaves_or_returns() {
    for seed in 0..8 {
        let (rng, count) = (&mut StdRng::seed_from_u64(seed), 2 + seed as usize % 4);
        let backend = Backend::new(count);
        for state in [State::Refuses, State::Hangs, State::Absent, State::Up] {
            let index = rng.random_range(0..count);
            backend.link(rng, 9, 20, || backend.restart(index, state)).await;
            backend.link(rng, 9, 20, || backend.restart(index, State::Up)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn keys_divide_among_ingesters_and_more_agents_add_no_calls() {
    let busiest = async |ingesters, agents| {
        let backend = Backend::new(ingesters);
        backend.link(&mut StdRng::seed_from_u64(0), agents, 1000, || {}).await;
        backend
            .ingesters
            .0
            .lock()
            .values()
            .fold((0, 0), |(calls, bytes), i| (i.calls.max(calls), i.bytes.max(bytes)))
    };
    let (base, wider, fleet) = (busiest(3, 60).await, busiest(6, 60).await, busiest(3, 6000).await);
    assert!(wider.1 * 10 <= base.1 * 6 && fleet.0 <= 2 * base.0, "{base:?} {wider:?} {fleet:?}");
}

#[tokio::test(start_paused = true)]
async fn a_slow_agent_is_still_awaited_after_a_failover_and_an_outage_names_its_cause() {
    for failed in 0..3 {
        let backend = Backend::new(3);
        let [one, other] = &backend.distributors;
        let slow =
            Exchange { agent: 1, lag_ms: Some(4_000), cluster: Some("eu".into()), ..Exchange::default() };
        let lookup = Exchange {
            agent: 2,
            lag_ms: Some(0),
            lookups: vec![7],
            waited_ms: vec![2_000],
            ..Exchange::default()
        };
        one.exchange("a", slow).await.unwrap();
        backend.restart(failed, State::Refuses);
        for cluster in ["eu", "us", "eu"] {
            let lookup = Exchange { cluster: Some(cluster.to_owned()), ..lookup.clone() };
            let found = other.exchange("a", lookup).await.unwrap();
            assert_eq!(found.deferred.len(), 1);
        }
        (0..3).for_each(|index| backend.restart(index, State::Refuses));
        assert!(other.exchange("a", lookup).await.unwrap_err().ends_with(": refused"));
    }
}
