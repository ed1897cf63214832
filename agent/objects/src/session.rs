//! One run of the source: keeps a feed for each kind, records what the feeds deliver, and decides when to send an inventory.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use kube::Client;
use serde_json::Value;
use sextant_agent_source::{
    Context, Feed, Resource, Selector, Step, Stop, WatchError, now_ns, parse_object, stopped,
};
use sextant_kubernetes::{Inventory, Redactor, api_group, parse_time, text};
use tokio::{
    sync::{Notify, Semaphore, mpsc},
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval},
};

use crate::{
    batch::Batch,
    config::Options,
    discovery::{Discovered, keep_discovering, name_of},
    event::event,
    metrics::Counters,
    store::{OWNED, Store},
};

const UPLOAD_INTERVAL: Duration = Duration::from_secs(1);
/// Each holds a page in memory.
const CONCURRENT_LISTS: usize = 4;
/// Each may hold an object of a few MiB.
const QUEUED_STEPS: usize = 8;
/// The pause between repairs doubles while losses go on, because a repair pushes other data out of a full buffer.
const REPAIR_PAUSE_MIN: Duration = Duration::from_secs(5);
const REPAIR_PAUSE_MAX: Duration = Duration::from_secs(900);

const EVENTS: &str = "/Event";
const PODS: &str = "/Pod";
/// A change of these may add or remove kinds.
const DEFINITIONS: &[&str] =
    &["apiextensions.k8s.io/CustomResourceDefinition", "apiregistration.k8s.io/APIService"];

pub struct Session {
    client: Client,
    options: Options,
    counters: Arc<Counters>,
    stop: Stop,
    store: Store,
    batch: Batch,
    /// By `group/Kind`.
    kinds: BTreeMap<Arc<str>, Kind>,
    /// The result of the last discovery that succeeded.
    discovered: Option<Discovered>,
    hint: Arc<Notify>,
    lists: Arc<Semaphore>,
    sender: mpsc::Sender<(Arc<Resource>, Step)>,
    steps: mpsc::Receiver<(Arc<Resource>, Step)>,
    /// Whether a failure to reach the API server was logged. It affects all kinds at once.
    is_unreachable: bool,
    /// When the session began, or last sent all objects.
    inventory_time: i64,
    /// What the last inventory since then has skipped.
    skipped: Option<BTreeSet<String>>,
    resent: Instant,
    repair_pause: Duration,
    /// [`Batch::lost`] at `resent`.
    lost: u64,
}

#[derive(Default)]
struct Kind {
    /// Identifies the current feed's steps.
    resource: Option<Arc<Resource>>,
    /// Dropping it ends the feed.
    feed: JoinSet<()>,
    /// For a kind that appeared during the session, a time at which it was unknown.
    absent_at: Option<i64>,
    list_start: i64,
    was_listed: bool,
    failure: Option<WatchError>,
}

impl Kind {
    fn is_settled(&self) -> bool {
        self.was_listed || self.failure.is_some()
    }

    /// Whether an object that the store does not know was created during the session.
    fn is_new(&self, object: &Value) -> bool {
        let created = || parse_time(text(object, "/metadata/creationTimestamp"));
        self.was_listed || self.absent_at.zip(created()).is_some_and(|(absent, created)| created >= absent)
    }
}

impl Session {
    pub fn new(
        context: &Context,
        client: Client,
        options: Options,
        redactor: Redactor,
        counters: Arc<Counters>,
        stop: Stop,
    ) -> Self {
        let (sender, steps) = mpsc::channel(QUEUED_STEPS);
        let batch = Batch::new(context, counters.clone(), stop.clone());
        Self {
            store: Store::new(redactor, counters.clone()),
            kinds: BTreeMap::new(),
            discovered: None,
            hint: Arc::default(),
            lists: Arc::new(Semaphore::new(CONCURRENT_LISTS)),
            is_unreachable: false,
            inventory_time: now_ns(),
            skipped: None,
            resent: Instant::now(),
            repair_pause: REPAIR_PAUSE_MIN,
            lost: batch.lost(),
            client,
            options,
            counters,
            stop,
            batch,
            sender,
            steps,
        }
    }

    pub async fn run(mut self) {
        let (results, mut discoveries) = mpsc::channel(1);
        let (client, hint, mut discovery) = (self.client.clone(), self.hint.clone(), JoinSet::new());
        discovery.spawn(async move { keep_discovering(&client, &hint, results).await });
        let mut ticks = interval(UPLOAD_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut has_failed = false;
        loop {
            tokio::select! {
                () = stopped(self.stop.clone()) => break,
                Some((resource, step)) = self.steps.recv() => self.take(&resource, step).await,
                Some(result) = discoveries.recv() => {
                    let had_failed = std::mem::replace(&mut has_failed, result.is_err());
                    match result {
                        Ok(discovered) => self.follow(discovered),
                        Err(_) if had_failed => {}
                        Err(error) => tracing::warn!(error.message, "cannot discover the kinds of objects"),
                    }
                }
                _ = ticks.tick() => self.tick().await,
            }
        }
        self.batch.flush().await;
    }

    /// Starts feeds for new kinds and new versions.
    fn follow(&mut self, discovered: Discovered) {
        for (group, error) in &discovered.failed {
            if !self.discovered.as_ref().is_some_and(|last| last.failed.contains_key(group)) {
                tracing::warn!(group, error.message, "cannot discover the kinds of an API group");
            }
        }
        // A creation time has whole seconds.
        let absent_at =
            self.discovered.as_ref().map(|_| self.inventory_time - self.inventory_time % 1_000_000_000);
        for (name, resource) in &discovered.kinds {
            let is_wanted = self.options.wants(resource);
            let current = self.kinds.get(name.as_str()).and_then(|kind| kind.resource.as_deref());
            // If a part of the group has failed, this may not be its preferred version.
            let is_certain = !discovered.failed.contains_key(api_group(&resource.api_version));
            if is_wanted && current.is_none_or(|current| current != resource && is_certain) {
                self.kinds
                    .entry(name.as_str().into())
                    .or_insert_with(|| Kind { absent_at, ..Default::default() });
                if name != PODS {
                    self.start_feed(name, resource.clone());
                }
            }
        }
        self.discovered = Some(discovered);
        self.start_pods();
    }

    /// Pods are listed after their controllers, which name their workloads.
    fn start_pods(&mut self) {
        if self.kinds.get(PODS).is_some_and(|pods| pods.resource.is_none())
            && OWNED.iter().filter_map(|name| self.kinds.get(*name)).all(Kind::is_settled)
            && let Some(pods) = self.discovered.as_ref().and_then(|discovered| discovered.kinds.get(PODS))
        {
            self.start_feed(PODS, pods.clone());
        }
    }

    fn start_feed(&mut self, name: &str, resource: Resource) {
        if let Some(kind) = self.kinds.get_mut(name) {
            let resource = kind.resource.insert(Arc::new(resource)).clone();
            let (client, lists, steps) = (self.client.clone(), self.lists.clone(), self.sender.clone());
            (kind.feed, kind.failure) = (JoinSet::new(), None);
            kind.feed.spawn(Feed { client, resource, selector: Selector::default(), lists, steps }.run());
        }
    }

    async fn take(&mut self, resource: &Arc<Resource>, step: Step) {
        let Some(name) = self.kinds.get_key_value(name_of(resource).as_str()).map(|(name, _)| name.clone())
        else {
            return;
        };
        let is_current = |kind: &&mut Kind| kind.resource.as_ref().is_some_and(|r| Arc::ptr_eq(r, resource));
        let Some(kind) = self.kinds.get_mut(&name).filter(is_current) else { return };
        match step {
            Step::Listing => {
                kind.list_start = now_ns();
                self.store.begin_list(&name);
            }
            Step::Listed(json) | Step::Applied(json) => match parse_object(&json, resource) {
                Some(object) if *name == *EVENTS => {
                    self.batch.add_event(event(&object, &self.store.redactor)).await
                }
                Some(object) => {
                    let is_new = kind.is_new(&object);
                    let version = self.store.apply(&name, object, is_new);
                    if version.is_some() && kind.was_listed && DEFINITIONS.contains(&&*name) {
                        self.hint.notify_one();
                    }
                    self.batch.add_version(version).await;
                }
                None => tracing::warn!(kind = &*name, "ignored an object without metadata"),
            },
            Step::Deleted(json) => {
                let version =
                    parse_object(&json, resource).and_then(|object| self.store.delete(&name, object));
                self.batch.add_version(version).await;
            }
            Step::ListDone => {
                self.counters.lists.fetch_add(1, Relaxed);
                kind.was_listed = true;
                // With this time, an object's deletion precedes the creation of another with its name.
                let time = kind.list_start;
                self.delete_missing(&name, time).await;
            }
            Step::Watching => (kind.failure, self.is_unreachable) = (None, false),
            Step::Failed(error) => {
                let is_repeated = kind.failure.as_ref().is_some_and(|last| last.status == error.status);
                match error.status {
                    _ if is_repeated => {}
                    Some(404) => self.hint.notify_one(),
                    None if std::mem::replace(&mut self.is_unreachable, true) => {}
                    _ => tracing::warn!(kind = &*name, error.message, "cannot record a kind of object"),
                }
                kind.failure = Some(error);
            }
        }
        self.start_pods();
    }

    async fn delete_missing(&mut self, kind: &str, time: i64) {
        for uid in self.store.missing(kind) {
            self.batch.add_version(self.store.vanished(&uid, time)).await;
        }
    }

    async fn tick(&mut self) {
        self.remove_kinds().await;
        if self.skipped.is_some() {
            let elapsed = self.resent.elapsed();
            if self.batch.lost() > self.lost && elapsed >= self.repair_pause {
                let goes_on = elapsed < self.repair_pause * 2;
                self.repair_pause =
                    if goes_on { (self.repair_pause * 2).min(REPAIR_PAUSE_MAX) } else { REPAIR_PAUSE_MIN };
                self.resend().await;
            } else if elapsed >= self.options.resend_interval {
                self.resend().await;
            }
        }
        self.send_inventory().await;
        self.batch.flush().await;

        let failing = self.kinds.values().filter(|kind| kind.failure.is_some()).count();
        let failed_groups = self.discovered.as_ref().map_or(0, |discovered| discovered.failed.len());
        self.counters.failing.store((failing + failed_groups) as u64, Relaxed);
        self.counters.kinds.store(self.kinds.len() as u64, Relaxed);
        self.counters.objects.store(self.store.count() as u64, Relaxed);
    }

    /// Deletes the objects of kinds that are neither announced nor served. A starting API server may announce too few.
    async fn remove_kinds(&mut self) {
        let Some(discovered) = &self.discovered else { return };
        let is_gone = |name: &Arc<str>, kind: &mut Kind| {
            kind.failure.as_ref().is_some_and(|failure| matches!(failure.status, Some(403 | 404)))
                && !discovered.kinds.contains_key(&**name)
                && name.split_once('/').is_some_and(|(group, _)| !discovered.failed.contains_key(group))
        };
        let gone: Vec<_> = self.kinds.extract_if(.., is_gone).map(|(name, _)| name).collect();
        for name in gone {
            self.store.begin_list(&name);
            self.delete_missing(&name, now_ns()).await;
        }
    }

    /// Sends all objects from memory, so that the watches miss nothing, and lists the events again.
    async fn resend(&mut self) {
        (self.resent, self.lost) = (Instant::now(), self.batch.lost());
        (self.inventory_time, self.skipped) = (now_ns(), None);
        for uid in self.store.uids() {
            self.batch.add_version(self.store.listed(&uid)).await;
            tokio::task::consume_budget().await;
        }
        if let Some(events) = self.kinds.get(EVENTS).and_then(|kind| kind.resource.as_deref()) {
            self.start_feed(EVENTS, events.clone());
        }
    }

    /// Sends an inventory once every kind has listed or failed, and another when it can cover more.
    async fn send_inventory(&mut self) {
        let is_settled = self.kinds.values().all(Kind::is_settled);
        let Some(discovered) = self.discovered.as_ref().filter(|_| is_settled) else { return };
        let excluded =
            discovered.kinds.keys().filter(|name| !self.kinds.contains_key(name.as_str())).cloned();
        let unlisted =
            self.kinds.iter().filter(|(_, kind)| !kind.was_listed).map(|(name, _)| name.to_string());
        let failed = discovered.failed.keys().map(|group| format!("{group}/*"));
        let skipped: BTreeSet<_> = excluded.chain(unlisted).chain(failed).collect();
        if self.skipped.as_ref().is_none_or(|last| !last.is_subset(&skipped)) {
            let (time, uids) = (self.inventory_time, self.store.uids());
            self.batch
                .send_inventory(Inventory { time, uids, skipped: skipped.iter().cloned().collect() })
                .await;
            self.skipped = Some(skipped);
        }
    }
}
