//! Random alerts, causes and silences on three rulers, with random faults. Checks what the receivers got.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering::SeqCst,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_kv::{
    Backend,
    messages::{reply, request},
};
use tokio::sync::Notify;

use super::*;

const RECEIVERS: [&str; 3] = ["hook", "other", "quiet"];
const ROUTE: &str = "repeat_interval: 100h, routes: [
    {receiver: other, group_by: [__cause__, alertname], group_interval: 3s, continue: true},
    {receiver: quiet, group_by: ['...'], group_wait: 2s, continue: true}, {group_interval: 8s}]";
/// An alert that lasts this many seconds meets a flush of each route.
const LONG: i64 = 25;
const STEPS: usize = 120;
/// A run goes on until this many alerts have lasted that long.
const OWED_MIN: usize = 4;

struct Simulation {
    world: World,
    random: StdRng,
    committed: Arc<Notify>,
    rulers: Vec<Ruler>,
    /// By name: when it was acknowledged.
    firing: BTreeMap<String, i64>,
    /// Alerts that every receiver must hear about.
    owed: BTreeSet<String>,
    silences: Vec<String>,
}

/// A link that leaves nothing to chance.
struct SeededLink {
    link: Arc<Link>,
    random: Mutex<StdRng>,
    /// It wakes the followers in order, while the machine's watch channel shuffles them.
    committed: Arc<Notify>,
}

#[async_trait]
impl Backend for SeededLink {
    async fn call(&self, request: request::Kind) -> Result<reply::Kind, String> {
        while matches!(&request, request::Kind::Wait(wait) if self.link.machine.revision() <= wait.after) {
            self.committed.notified().await;
        }
        let is_commit = matches!(request, request::Kind::Commit(_));
        let reply = self.link.call(request).await;
        if is_commit {
            self.committed.notify_waiters();
        }
        reply
    }

    fn random(&self) -> u32 {
        self.random.lock().random()
    }
}

#[test]
fn no_notification_is_missed_and_only_a_fault_repeats_one() {
    let seeds: u64 = std::env::var("SEXTANT_SEEDS").map_or(3, |count| count.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        assert_eq!(simulate(seed), simulate(seed), "the seed does not determine the run");
    }
}

/// Returns the notifications.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn simulate(seed: u64) -> Vec<String> {
    let (world, is_graceful) = (World::new(), seed.is_multiple_of(3));
    let mut failures = StdRng::seed_from_u64(seed);
    let busy = DeliveryError::Retryable { reason: "busy".to_owned(), after: None };
    world.script(move |_, _| if failures.random_bool(0.2) { Err(busy.clone()) } else { Ok(()) });
    let mut simulation = Simulation {
        world,
        random: StdRng::seed_from_u64(seed),
        committed: Arc::default(),
        rulers: Vec::new(),
        firing: BTreeMap::new(),
        owed: BTreeSet::new(),
        silences: Vec::new(),
    };
    simulation.rulers = (0..3).map(|_| simulation.new_ruler()).collect();
    for step in 0.. {
        if step >= STEPS && simulation.owed.len() >= OWED_MIN {
            break;
        }
        simulation.act(step).await;
        simulation.disturb(is_graceful).await;
    }
    simulation.finish().await;
    simulation.check(is_graceful);
    simulation.world.lines()
}

impl Simulation {
    fn new_ruler(&mut self) -> Ruler {
        let ((_, link), random) = (connect(&self.world.machine), StdRng::from_rng(&mut self.random).into());
        let seeded = SeededLink { link: link.clone(), random, committed: self.committed.clone() };
        self.world.start(&config(ROUTE, ""), true, (Store::new(Arc::new(seeded)), link))
    }

    async fn act(&mut self, step: usize) {
        let mut cause = || ["", "db", "node"][self.random.random_range(0..3)].to_owned();
        *self.world.causes.lock() = self.firing.keys().map(|name| (labels(name), cause())).collect();
        let chosen = self.firing.keys().nth(self.random.random_range(0..12)).cloned();
        match (self.random.random_range(0..10), chosen) {
            (0, _) => {
                let body = silence("instance", &format!("muted{step}"), 0, 1_000_000);
                let id = self.call("POST v2/silences", body).await["silenceID"].as_str().unwrap().to_owned();
                self.silences.push(id);
                self.set(format!("A/muted{step}"), true).await;
            }
            // This alert has many episodes.
            (1 | 2, _) => self.set("B/flapping".to_owned(), !self.firing.contains_key("B/flapping")).await,
            (_, Some(name)) => self.set(name, false).await,
            (group, None) => self.set(format!("{}/{step}", ["A", "B"][group % 2]), true).await,
        }
    }

    async fn set(&mut self, name: String, is_firing: bool) {
        let now = self.world.second();
        let since = self.firing.remove(&name);
        let end = if is_firing { 1_000_000 } else { now };
        let alert = posted(&name, json!({"startsAt": time(since.unwrap_or(now)), "endsAt": time(end)}));
        self.call("POST v2/alerts", json!([alert])).await;
        if is_firing {
            self.firing.insert(name, self.world.second());
        } else if since.is_some_and(|since| now - since > LONG) && !name.contains("muted") {
            self.owed.insert(name);
        }
    }

    /// Retries on any ruler until it is acknowledged.
    async fn call(&mut self, line: &str, body: Value) -> Value {
        loop {
            let ruler = &self.rulers[self.random.random_range(0..3)];
            match ruler.call(line, &body).await {
                (200, answer) => return answer,
                (status, answer) => assert_eq!(status, 503, "{answer}"),
            }
            if self.random.random_bool(0.2) {
                ruler.heal();
            }
        }
    }

    async fn disturb(&mut self, is_graceful: bool) {
        // Often stops just after an arrival, where a fault does the most harm.
        let (before, pause) = (self.world.received.lock().len(), self.random.random_range(0..40));
        for _ in 0..pause {
            sleep(LATENCY * 3 / 4).await;
            if pause % 2 == 0 && self.world.received.lock().len() > before {
                break;
            }
        }
        let dispatches = |ruler: &Ruler| ruler.manager.gauges().dispatched_tenants > 0;
        let any = self.random.random_range(0..3);
        let index = self.rulers.iter().position(dispatches).filter(|_| any > 0).unwrap_or(any);
        match self.random.random_range(0..if is_graceful { 6 } else { 24 }) {
            0 => {
                let new = self.new_ruler();
                std::mem::replace(&mut self.rulers[index], new).shut_down().await;
            }
            6 | 7 => self.rulers[index] = self.new_ruler(),
            8 | 9 => self.rulers[index].link.is_cut.store(true, SeqCst),
            10 => self.rulers[index].link.loses_replies.store(true, SeqCst),
            11..14 => self.rulers[any].heal(),
            _ => {}
        }
    }

    async fn finish(&mut self) {
        self.rulers.iter().for_each(Ruler::heal);
        for name in self.firing.keys().cloned().collect::<Vec<_>>() {
            self.set(name, false).await;
        }
        sleep(Duration::from_secs(90)).await;
        assert_eq!(self.world.keys("alertmanager/a/").await, [""; 0]);
        for id in &self.silences {
            assert_eq!(self.rulers[0].get(&format!("v2/silence/{id}")).await["status"]["state"], "active");
        }
    }

    fn check(&self, is_graceful: bool) {
        let transcript = self.world.lines().join("\n");
        let mut by_key = BTreeMap::new();
        // By receiver and alert: what it has heard, in order.
        let mut heard = BTreeMap::<(String, String), String>::new();
        let mut last_of_group = BTreeMap::new();
        for (second, notification) in self.world.received.lock().iter() {
            let text = summary(notification);
            if let Some(first) = by_key.insert(notification.idempotency_key.clone(), text.clone()) {
                assert!(!is_graceful && first == text, "{second} {text} repeats {first}\n{transcript}");
                continue;
            }
            let group = (notification.receiver.clone(), notification.group_key.clone());
            let is_same = last_of_group.insert(group, text.clone()).as_ref() == Some(&text);
            assert!(!is_same || text.contains("flapping"), "{second} {text} has a new key\n{transcript}");
            for word in text.split(' ').skip(1) {
                *heard.entry((notification.receiver.clone(), word[1..].to_owned())).or_default() +=
                    &word[..1];
            }
        }
        for ((receiver, name), states) in &heard {
            let is_right = match receiver.as_str() {
                _ if name.contains("muted") => false,
                "quiet" => states == "+" || name.contains("flapping"),
                _ if name.contains("flapping") => states.ends_with('-'),
                _ => states.trim_start_matches('+') == "-",
            };
            assert!(is_right, "{receiver} heard {states} about {name}\n{transcript}");
        }
        assert!(self.owed.len() >= OWED_MIN);
        for (receiver, name) in RECEIVERS.iter().flat_map(|r| self.owed.iter().map(move |name| (r, name))) {
            let states = heard.get(&(receiver.to_string(), name.clone()));
            assert!(states.is_some_and(|s| s.contains('+')), "{receiver} missed {name}\n{transcript}");
        }
    }
}

impl Ruler {
    fn heal(&self) {
        self.link.is_cut.store(false, SeqCst);
        self.link.loses_replies.store(false, SeqCst);
    }
}
