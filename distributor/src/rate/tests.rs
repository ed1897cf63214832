//! Distributors that share a store in memory, on Tokio's paused clock.

use std::{
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_kv::{
    Machine,
    testing::{Link, connect},
};
use sextant_shares::Place;
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep},
};

use super::*;

const RATE: f64 = 10_000.0;
const TICK: Duration = Duration::from_millis(50);

/// A sender's distributor, cluster, namespace, and its load as a fraction of the limit.
type Sender = (usize, u64, u64, f64);

struct World {
    machine: Arc<Machine>,
    distributors: Vec<(Arc<Rates>, Arc<Link>, JoinHandle<()>)>,
    began: Instant,
    rng: StdRng,
}

impl World {
    async fn new(count: usize) -> Self {
        let (machine, began, mut distributors) = (Arc::default(), Instant::now(), Vec::new());
        let mut rng = StdRng::seed_from_u64(count as u64);
        for id in 0..count as u64 {
            let ((store, link), rates) = (connect(&machine), Arc::<Rates>::default());
            let (own, now_ms) = (rates.clone(), move || began.elapsed().as_millis() as i64);
            distributors.push((rates, link, tokio::spawn(async move { own.share(store, id, now_ms).await })));
            sleep(Duration::from_millis(rng.random_range(1..1000))).await;
        }
        Self { machine, distributors, began, rng }
    }

    /// Runs senders that queue their load and obey `Retry-After`. Returns each one's accepted fraction of the limit and its
    /// rejections, in the minute after 30 seconds.
    async fn run(&mut self, senders: &[Sender]) -> Vec<(f64, usize)> {
        let (tenant, limits) =
            (TenantId::anonymous(), TenantLimits { ingestion_rate: RATE, ..TenantLimits::default() });
        let mut queues = vec![(0.0, 0); senders.len()];
        let mut results = Vec::new();
        for seconds in [30, 60] {
            results = vec![(0.0, 0); senders.len()];
            for _ in 0..seconds * 1000 / TICK.as_millis() {
                sleep(TICK).await;
                let now_ms = self.began.elapsed().as_millis() as i64;
                for (index, &(distributor, cluster, namespace, load)) in senders.iter().enumerate() {
                    let ((queued, due_ms), (accepted, rejections)) =
                        (&mut queues[index], &mut results[index]);
                    *queued += load * RATE * TICK.as_secs_f64();
                    while *queued >= 100.0 && *due_ms <= now_ms {
                        let size: u64 = self.rng.random_range(20..=100);
                        let parts = &[(Place::from_hashes(cluster, namespace), size as f64)];
                        let request = Request { parts, ..Request::default() };
                        match self.distributors[distributor].0.admit(
                            &tenant,
                            &limits,
                            Limit::Samples,
                            request,
                            Source::Remote(None),
                            now_ms,
                        ) {
                            Verdict::Shed(_) => unreachable!("the request does not allow that"),
                            Verdict::Accept => {
                                *queued -= size as f64;
                                *accepted += size as f64 / RATE / seconds as f64;
                            }
                            Verdict::Wait(seconds) => {
                                *due_ms = now_ms + 1000 * seconds.ceil() as i64;
                                *rejections += 1;
                            }
                        }
                    }
                }
            }
        }
        results
    }
}

#[test]
fn a_flood_is_shed_only_if_another_namespace_may_wait_behind_it() {
    let limits = TenantLimits { ingestion_rate: 10.0, ..TenantLimits::default() };
    let [first, second] = [1, 2].map(|id| Source::Remote(Some(queues::QueueId(id))));
    let unknown = Source::Remote(None);
    // The flood's sender, the other namespace's, and how long ago the flood's sender had a third one.
    let cases = [
        (unknown, Source::Local, None, false),
        (unknown, unknown, None, true),
        (unknown, second, None, true),
        (first, first, None, true),
        (first, second, None, false),
        (first, unknown, None, false),
        (first, second, Some(600_000), true),
        (first, second, Some(7_200_000), false),
    ];
    for (case, (noisy, shop, earlier_ms, is_shed)) in cases.into_iter().enumerate() {
        let rates = Rates::default();
        let admit = |namespace, tokens, source, time_ms: i64| {
            let parts = &[(Place::new("eu", namespace), tokens)];
            let request = Request { parts, time_ms, may_shed: true, ..Request::default() };
            rates.admit(&TenantId::anonymous(), &limits, Limit::Samples, request, source, time_ms)
        };
        if earlier_ms.is_some() {
            admit("bank", 1.0, noisy, 0);
            admit("noisy", 1.0, noisy, 0);
        }
        let now_ms = earlier_ms.unwrap_or(0);
        assert_eq!(admit("noisy", 1000.0, noisy, now_ms), Verdict::Accept);
        assert_eq!(admit("shop", 1.0, shop, now_ms), Verdict::Accept);
        match admit("noisy", 1000.0, noisy, now_ms) {
            Verdict::Wait(_) => assert!(!is_shed, "{case}"),
            verdict => assert_eq!((verdict, is_shed), (Verdict::Shed(vec![true]), true), "{case}"),
        }
    }
}

#[track_caller]
fn assert_sum(results: &[(f64, usize)], expected: f64) {
    let sum: f64 = results.iter().map(|(accepted, _)| accepted).sum();
    assert!((sum / expected - 1.0).abs() < 0.05, "{sum} instead of {expected}: {results:?}");
}

#[tokio::test(start_paused = true)]
async fn the_limit_holds_for_any_number_of_distributors_and_any_spread() {
    for count in [1, 2, 5, 12] {
        let mut world = World::new(count).await;
        for (load, skew) in [(0.9_f64, 8), (3.0, 8), (20.0, 0)] {
            let weights = Vec::from_iter((0..count).map(|_| world.rng.random_range(0.1..1.0_f64).powi(skew)));
            let scale = load / weights.iter().sum::<f64>();
            let results =
                world.run(&Vec::from_iter((0..count).map(|at| (at, 1, 1, weights[at] * scale)))).await;
            assert_sum(&results, load.min(1.0));
            assert!(load > 1.0 || results.iter().all(|(_, rejections)| *rejections == 0), "{results:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_noisy_namespace_gets_only_what_the_others_leave() {
    for count in [1, 4] {
        let mut senders = Vec::from_iter((0..count).map(|at| (at, 0, 0, 10.0)));
        // Its neighbour, a large cluster, and many small ones.
        senders.extend([(0, 0, 1, 0.04), (0, 1, 0, 0.2)]);
        senders.extend((2..200).map(|cluster| (cluster as usize % count, cluster, 0, 0.3 / 198.0)));
        let results = World::new(count).await.run(&senders).await;
        assert_sum(&results, 1.0);
        assert_sum(&results[count..][..1], 0.04);
        assert_sum(&results[count + 1..][..1], 0.2);
        assert_sum(&results[count + 2..], 0.3);
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_and_a_death_cost_no_rate_and_silence_costs_no_writes() {
    let mut world = World::new(3).await;
    let senders = [0, 1, 2].map(|at| (at, 1, 1, 2.0));
    for (is_cut, expected) in [(true, 3.0), (false, 1.0)] {
        world.distributors.iter().for_each(|(_, link, _)| link.is_cut.store(is_cut, SeqCst));
        assert_sum(&world.run(&senders).await, expected);
    }
    world.distributors[2].2.abort();
    assert_sum(&world.run(&senders[..2]).await, 1.0);

    world.run(&[]).await;
    let (store, _) = connect(&world.machine);
    store.sync().await.unwrap();
    assert_eq!(store.view().scan("").count(), 0);
    world.run(&[]).await;
    assert_eq!(world.machine.checkpoint().revision, store.view().revision());
}
