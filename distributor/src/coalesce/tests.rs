//! Simulated senders on Tokio's paused clock, so that no result depends on the machine.

use std::{
    collections::{HashMap, HashSet},
    net::SocketAddr,
    time::Duration,
};

use axum::extract::ConnectInfo;
use futures::future::join_all;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use sextant_model::{Scope, ScopeEntry, ScopedTenant, TenantId};
use tokio::{
    task::{self, JoinHandle},
    time::sleep,
};

use super::{
    linger::{CREDIT_MAX, LINGER_MAX, SILENCE, TEST_INTERVAL},
    senders::PAUSE_MAX,
    *,
};

const SMALL: u64 = 4 << 10;
/// How long a handler waits for its shard.
const COMMIT: Duration = Duration::from_millis(5);

/// What a handler saw when it began.
struct Began {
    tenant: ScopedTenant,
    waited: Duration,
    task: task::Id,
}

/// A connection that has not been used.
fn new_sender() -> SenderId {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    SenderId(NEXT.fetch_add(1, Relaxed))
}

async fn request(
    coalescer: Arc<Coalescer>,
    tenant: ScopedTenant,
    sender: SenderId,
    body_bytes: u64,
) -> Began {
    let (sent, own) = (Instant::now(), tenant.clone());
    let handler = async move {
        let began = Began { tenant: own, waited: sent.elapsed(), task: task::id() };
        sleep(COMMIT).await;
        began
    };
    let began = coalescer.run(&tenant, sender, body_bytes, handler).await.unwrap();
    assert_eq!(began.tenant.qualified(), tenant.qualified(), "the response of another request");
    began
}

fn send(coalescer: &Arc<Coalescer>, body_bytes: u64) -> JoinHandle<Began> {
    tokio::spawn(request(coalescer.clone(), TenantId::anonymous().unrestricted(), new_sender(), body_bytes))
}

/// Sends at random times, whatever the responses do.
async fn fleet(
    coalescer: &Arc<Coalescer>,
    tenants: &[ScopedTenant],
    per_second: f64,
    count: usize,
) -> Vec<Began> {
    let (mut rng, mut due, mut sent) = (StdRng::seed_from_u64(1), Instant::now(), Vec::new());
    for _ in 0..count {
        due += Duration::from_secs_f64(-(1.0 - rng.random::<f64>()).ln() / per_second);
        sleep_until(due).await;
        let tenant = tenants[rng.random_range(0..tenants.len())].clone();
        sent.push(tokio::spawn(request(coalescer.clone(), tenant, new_sender(), SMALL)));
    }
    join_all(sent).await.into_iter().map(Result::unwrap).collect()
}

/// Sends each request a pause after the last response, on a new connection. Returns the total wait.
async fn sequence(coalescer: &Arc<Coalescer>, pause: Duration, count: u32) -> Duration {
    let mut waited = Duration::ZERO;
    for _ in 0..count {
        waited += send(coalescer, SMALL).await.unwrap().waited;
        sleep(pause).await;
    }
    waited
}

fn by_task(all: &[Began]) -> HashMap<task::Id, Vec<&Began>> {
    let mut tasks = HashMap::<_, Vec<_>>::new();
    for began in all {
        tasks.entry(began.task).or_default().push(began);
    }
    tasks
}

/// A coalescer that has just served a fleet, so that its next request waits.
async fn lingering() -> Arc<Coalescer> {
    let coalescer = Arc::default();
    fleet(&coalescer, &[TenantId::anonymous().unrestricted()], 500.0, 200).await;
    coalescer
}

#[tokio::test(start_paused = true)]
async fn the_requests_of_a_fleet_run_together_after_a_bounded_wait() {
    for (per_second, per_task_min) in [(200.0, 5), (440.0, 16), (10_000.0, 16)] {
        let coalescer = Arc::default();
        let all = fleet(&coalescer, &[TenantId::anonymous().unrestricted()], per_second, 4000).await;
        let tasks = by_task(&all);
        assert!(all.len() / tasks.len() >= per_task_min, "{} tasks at {per_second} a second", tasks.len());
        assert!(tasks.values().all(|of_task| of_task.len() <= TASK_REQUESTS_MAX));
        assert!(all.iter().all(|began| began.waited <= LINGER_MAX));
        let CoalesceMetrics { requests, groups } = &coalescer.metrics;
        assert!(requests.load(Relaxed) <= groups.load(Relaxed) * GROUP_REQUESTS_MAX as u64);
        assert_eq!(coalescer.in_flight.load(Relaxed), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lone_sender_never_waits() {
    for pause_ms in [0, 1, 15, 1000] {
        let waited = sequence(&Arc::default(), Duration::from_millis(pause_ms), 200).await;
        assert_eq!(waited, Duration::ZERO, "with pauses of {pause_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn senders_that_wait_for_their_responses_keep_their_throughput() {
    for (connections, pause_ms) in [(2, 0), (3, 7), (10, 1), (10, 25), (100, 2)] {
        let (coalescer, began) = (&Arc::default(), Instant::now());
        let connection = |number: u64| async move {
            sleep(Duration::from_millis(number % 5)).await;
            sequence(coalescer, Duration::from_millis(pause_ms), 400).await
        };
        let waited = join_all((0..connections).map(connection)).await.into_iter().max().unwrap();
        let tests = 1 + began.elapsed().div_duration_f64(TEST_INTERVAL) as u32;
        assert!(waited <= tests * LINGER_MAX, "{connections} connections waited for {waited:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn in_a_fleet_a_sequential_sender_waits_only_once() {
    let just_too_long = PAUSE_MAX + Duration::from_millis(1);
    for (pause, held_expected) in [(Duration::ZERO, 1), (PAUSE_MAX, 1), (just_too_long, 20)] {
        let (coalescer, sender, tenants) =
            (lingering().await, new_sender(), [TenantId::anonymous().unrestricted()]);
        let sequential = async {
            let mut held = 0;
            for _ in 0..20 {
                let sent = request(coalescer.clone(), TenantId::anonymous().unrestricted(), sender, SMALL);
                held += u32::from(!tokio::spawn(sent).await.unwrap().waited.is_zero());
                sleep(pause).await;
            }
            held
        };
        let (others, held) = tokio::join!(fleet(&coalescer, &tenants, 440.0, 1000), sequential);
        assert_eq!(held, held_expected, "with pauses of {pause:?}");
        assert!(others.len() / by_task(&others).len() >= 16);
    }
}

#[test]
fn senders_are_connections_or_the_clients_of_a_proxy() {
    let sender = |address: &str, client: Option<&str>| {
        let mut request =
            http::Request::post("/").extension(ConnectInfo::<SocketAddr>(address.parse().unwrap()));
        if let Some(client) = client {
            request = request.header("x-forwarded-for", client);
        }
        SenderId::of(&request.body(().into()).unwrap()).0
    };
    let all = [
        sender("192.0.2.1:1", None),
        sender("192.0.2.1:2", None),
        sender("192.0.2.2:1", None),
        sender("[2001:db8::1]:1", None),
        sender("192.0.2.1:1", Some("192.0.2.8")),
        sender("192.0.2.1:1", Some("192.0.2.9")),
    ];
    assert_eq!(HashSet::from(all).len(), all.len());
    assert_eq!([sender("192.0.2.1:1", None), sender("192.0.2.2:2", Some("192.0.2.8"))], [all[0], all[4]]);
}

#[tokio::test(start_paused = true)]
async fn the_waiting_ends_when_the_fleet_does() {
    let waited = sequence(&lingering().await, Duration::ZERO, 1000).await;
    assert!((SILENCE..=CREDIT_MAX * SILENCE).contains(&waited), "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn a_large_request_passes_those_that_wait() {
    let coalescer = lingering().await;
    let sent = [BODY_BYTES_MAX, BODY_BYTES_MAX + 1].map(|bytes| send(&coalescer, bytes));
    let waited = Vec::from_iter(join_all(sent).await.into_iter().map(|began| began.unwrap().waited));
    assert_eq!(waited, [SILENCE, Duration::ZERO]);
}

#[tokio::test(start_paused = true)]
async fn tenants_and_teams_do_not_share_a_task() {
    let tenant = |name| TenantId::new(name).unwrap().unrestricted();
    let scope = Scope::from_entries(vec![ScopeEntry::new(None, Some("shop")).unwrap()]);
    let scoped = tenant("a").with_scope(scope.unwrap());
    let tenants = [tenant("a"), tenant("b"), scoped.with_teams(["web"]), scoped.with_teams(["db"])];
    let all = fleet(&Arc::default(), &tenants, 1000.0, 1000).await;
    let tasks = by_task(&all);
    assert!(tasks.len() < all.len() / 5, "{} tasks", tasks.len());
    for of_task in tasks.values() {
        let first = &of_task[0].tenant;
        assert!(
            of_task
                .iter()
                .all(|began| began.tenant.id() == first.id() && began.tenant.teams() == first.teams())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_hangs_panics_or_is_cancelled_does_not_affect_its_group() {
    let coalescer = lingering().await;
    let spawn = |handler: BoxFuture<'static, ()>| {
        let coalescer = coalescer.clone();
        tokio::spawn(async move {
            coalescer.run(&TenantId::anonymous().unrestricted(), new_sender(), SMALL, handler).await
        })
    };
    let (held, has_run) = (Arc::new(()), Arc::new(AtomicUsize::new(0)));
    let (own_held, own_has_run) = (held.clone(), has_run.clone());
    let hangs = spawn(std::future::pending().map(move |()| drop(own_held)).boxed());
    let panics = spawn(async { panic!("a bug") }.boxed());
    let leaves = spawn(async move { own_has_run.store(1, Relaxed) }.boxed());
    let succeeds = send(&coalescer, SMALL);
    sleep(SILENCE / 2).await;
    leaves.abort();
    assert_eq!(succeeds.await.unwrap().waited, SILENCE);
    assert!(panics.await.unwrap_err().is_panic());
    assert_eq!(has_run.load(Relaxed), 1, "the wait must not lose the rows of a sender that leaves");
    assert_eq!(Arc::strong_count(&held), 2);
    hangs.abort();
    sleep(COMMIT).await;
    assert_eq!((Arc::strong_count(&held), coalescer.in_flight.load(Relaxed)), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_stalled_runtime_delays_only_its_own_requests() {
    let coalescer = lingering().await;
    let stalled = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let has_run = Arc::new(AtomicUsize::new(0));
    {
        let (_entered, has_run) = (stalled.enter(), has_run.clone());
        coalescer
            .join(&TenantId::anonymous().unrestricted(), async move { has_run.store(1, Relaxed) }.boxed());
    }
    let groups = coalescer.metrics.groups.load(Relaxed);
    assert!(send(&coalescer, SMALL).await.unwrap().waited <= LINGER_MAX);
    assert_eq!((coalescer.metrics.groups.load(Relaxed), has_run.load(Relaxed)), (groups + 1, 0));
    stalled.shutdown_background();
}
