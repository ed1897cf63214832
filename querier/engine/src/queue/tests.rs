//! Who gets the next slot, and who is rejected.

use futures::FutureExt;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;

const ANY: Share = Share { team: None, weight: 1.0, running_max: 0, waiting_max: 0 };

#[tokio::test]
async fn one_tenant_never_has_all_places() {
    let queue = FairQueue::new(4);
    let mut heavy: Vec<_> = (0..1000).map(|_| Box::pin(queue.wait("heavy", ANY))).collect();
    let got: Vec<Place> = heavy.iter_mut().filter_map(|f| f.now_or_never()).map(Result::unwrap).collect();
    assert_eq!((got.len(), queue.lengths()), (3, (3, 997)));
    let light = queue.wait("light", ANY).now_or_never().unwrap().unwrap();
    assert_eq!(queue.lengths().0, 4);
    drop(light);
    assert_eq!(queue.lengths().0, 3);
}

#[tokio::test]
async fn a_free_place_goes_to_who_had_least() {
    let queue = FairQueue::new(1);
    let first = queue.wait("a", ANY).await.unwrap();
    let mut a = Box::pin(queue.wait("a", ANY));
    assert!((&mut a).now_or_never().is_none());
    let mut b = Box::pin(queue.wait("b", ANY));
    assert!((&mut b).now_or_never().is_none());
    std::thread::sleep(std::time::Duration::from_millis(2));
    drop(first);
    assert!((&mut a).now_or_never().is_none());
    drop((&mut b).now_or_never().unwrap().unwrap());
    assert!((&mut a).now_or_never().is_some());
}

#[tokio::test]
async fn who_stops_waiting_takes_no_place() {
    let queue = FairQueue::new(1);
    let first = queue.wait("a", ANY).await.unwrap();
    let mut gone = Box::pin(queue.wait("a", ANY));
    assert!((&mut gone).now_or_never().is_none());
    let mut never_polled_again = Box::pin(queue.wait("a", ANY));
    assert!((&mut never_polled_again).now_or_never().is_none());
    drop(gone);
    drop(first);
    // The place is in a message that nobody takes.
    assert_eq!(queue.lengths().0, 1);
    drop(never_polled_again);
    assert_eq!(queue.lengths(), (0, 0));
    assert!(queue.0.lock().tenants.len() <= 1);
    drop(queue.wait("b", ANY).await.unwrap());
}

#[tokio::test]
async fn a_full_queue_refuses_and_names_the_limit() {
    let queue = FairQueue::new(1);
    let two = Share { waiting_max: 2, ..ANY };
    let first = queue.wait("a", two).await.unwrap();
    let mut waiting: Vec<_> = (0..2).map(|_| Box::pin(queue.wait("a", two))).collect();
    assert!(waiting.iter_mut().all(|w| w.now_or_never().is_none()));
    let refused = queue.wait("a", two).await.err().unwrap().to_string();
    assert!(refused.contains("max_queued_queries") && refused.contains('2'), "{refused}");
    waiting.pop();
    assert!(Box::pin(queue.wait("a", two)).now_or_never().is_none());
    drop(first);
}

#[tokio::test]
async fn weights_share_the_time() {
    let queue = FairQueue::new(1);
    let mut turns = HashMap::new();
    let hold = queue.wait("hold", ANY).await.unwrap();
    let mut waiting: Vec<(&str, _)> = Vec::new();
    for _ in 0..60 {
        for (tenant, weight) in [("one", 1.0), ("two", 2.0)] {
            waiting.push((tenant, Box::pin(queue.wait(tenant, Share { weight, ..ANY }))));
        }
    }
    waiting.iter_mut().for_each(|(_, w)| assert!(w.now_or_never().is_none()));
    drop(hold);
    for _ in 0..60 {
        let at = (0..waiting.len())
            .find_map(|i| (&mut waiting[i].1).now_or_never().map(|place| (i, place.unwrap())));
        let (i, place) = at.unwrap();
        *turns.entry(waiting.remove(i).0).or_insert(0) += 1;
        // As if each had run for a second: the clock's own share is nothing beside it.
        queue.0.lock().tenants.get_mut(&place.tenant).unwrap().had +=
            if &*place.tenant == "one" { 1.0 } else { 0.5 };
        drop(place);
    }
    assert!((38..=42).contains(&turns["two"]), "{turns:?}");
}

fn of_team(id: u64) -> Share {
    Share { team: Some(TeamId(id)), ..ANY }
}

#[tokio::test]
async fn busy_teams_leave_slots_for_other_teams_and_tenants() {
    for (places, running_max) in [(4, 16), (32, 16), (4, 3)] {
        let queue = FairQueue::new(places);
        let start = |tenant, id| queue.wait(tenant, Share { running_max, ..of_team(id) }).now_or_never();
        let busy = if running_max > 3 { 2 } else { 1 };
        let held = Vec::from_iter((0..busy).flat_map(|id| std::iter::from_fn(move || start("a", id))));
        let others = [start("a", 7), start("b", 8)];
        assert!(others.iter().all(Option::is_some) && held.len() < running_max, "{places} {running_max}");
    }
}

#[tokio::test]
async fn a_full_queue_rejects_the_team_that_filled_it() {
    let queue = FairQueue::new(1);
    let _held = queue.wait("other", ANY).await.unwrap();
    let mut waiting =
        [1, 1, 1, 1, 2, 2, 2].map(|id| Box::pin(queue.wait("a", Share { waiting_max: 4, ..of_team(id) })));
    assert!(waiting[..6].iter_mut().all(|wait| wait.now_or_never().is_none()));
    let rejected =
        waiting.each_mut().map(|wait| matches!(wait.now_or_never(), Some(Err(QueryError::Overloaded(_)))));
    assert_eq!(rejected, [false, false, true, true, false, false, true]);
}

#[tokio::test]
async fn queries_that_resume_go_before_their_teams_new_ones() {
    let queue = FairQueue::new(1);
    let held = queue.wait("a", of_team(1)).await.unwrap();
    let mut waiting =
        [9, 0, 9, 0].map(|waiting_max| Box::pin(queue.wait("a", Share { waiting_max, ..of_team(1) })));
    assert!(waiting.iter_mut().all(|wait| wait.now_or_never().is_none()));
    drop(held);
    for index in [1, 3, 0, 2] {
        assert!(matches!(waiting[index].as_mut().now_or_never(), Some(Ok(_))), "{index}");
    }
}

/// Teams queue any number of queries of any cost. At each moment, their run times are those of dealing the total in rounds.
#[tokio::test(start_paused = true)]
async fn run_time_is_max_min_fair_between_teams() {
    const COST_MAX: u64 = 8;
    for seed in 0..20 {
        let (mut rng, queue) = (StdRng::seed_from_u64(seed), FairQueue::new(1));
        let first = queue.wait("other", ANY).await.unwrap();
        let (mut waiting, mut demands, mut got) = (Vec::new(), [0; 4], [0_u64; 4]);
        for (team, demand) in demands.iter_mut().enumerate() {
            let cost_max = rng.random_range(1..=COST_MAX);
            for _ in 0..rng.random_range(1..40) {
                let share = Share { running_max: 1, ..of_team(team as u64) };
                let mut wait = Box::pin(tokio::task::unconstrained(queue.wait("a", share)));
                assert!((&mut wait).now_or_never().is_none());
                let cost = rng.random_range(1..=cost_max);
                *demand += cost;
                waiting.push((team, cost, wait));
            }
        }
        drop(first);
        while let Some((index, _place)) =
            (0..waiting.len()).find_map(|i| Some((i, (&mut waiting[i].2).now_or_never()?)))
        {
            let (team, cost, _) = waiting.remove(index);
            tokio::time::advance(Duration::from_secs(cost)).await;
            got[team] += cost;
            let dealt = |rounds: u64| demands.map(|demand| rounds.min(demand));
            let fair =
                (0..).map(dealt).find(|dealt| dealt.iter().sum::<u64>() >= got.iter().sum::<u64>()).unwrap();
            assert!(
                got.iter().zip(fair).all(|(got, fair)| got.abs_diff(fair) <= COST_MAX),
                "{got:?} {fair:?}"
            );
        }
        assert_eq!(got, demands);
    }
}
