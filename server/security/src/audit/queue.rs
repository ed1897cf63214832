//! Holds events until they are stored. Each class of events has a budget of its own, so a flood of one cannot crowd out another.

use std::{
    collections::HashMap,
    mem,
    net::IpAddr,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
use sextant_model::{TenantId, clock};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, timeout},
};

use super::{Event, Kind};
use crate::SecurityMetrics;

const CLASS_BYTES_MAX: usize = 2 << 20;
/// The times of events rise strictly, unless a wrong clock is set back by more than this.
const SETBACK_NS_MAX: i64 = 60_000_000_000;
/// How long an event that nobody waits for may wait for others.
const BATCH_DELAY: Duration = Duration::from_millis(100);
/// Outlasts the election of a shard's leader.
const FLUSH_WAIT: Duration = Duration::from_secs(3);
/// Applies once a flush has timed out, until a batch is stored.
const OUTAGE_FLUSH_WAIT: Duration = Duration::from_millis(500);
/// The next three limits apply to the refusals in this period.
const WINDOW: Duration = Duration::from_secs(10);
const REFUSALS_PER_SOURCE_MAX: u64 = 100;
const REFUSALS_MAX: u64 = 300;
const SOURCES_MAX: usize = 100;
/// A refusal that names more tenants is recorded for none.
const REFUSED_TENANTS_MAX: usize = 8;

/// What the trail records.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub multi_tenancy: bool,
    pub queries: bool,
}

/// The events of a process that are not stored yet. It discards events until it is [turned on](Self::turn_on).
#[derive(Clone, Debug, Default)]
pub struct Trail(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    settings: OnceLock<Settings>,
    metrics: Arc<SecurityMetrics>,
    queue: Mutex<Queue>,
    has_events: Notify,
    is_urgent: Notify,
    /// The time of the last event that has left the queue for good.
    done_ns: watch::Sender<i64>,
}

#[derive(Debug, Default)]
struct Queue {
    events: Vec<Event>,
    class_bytes: [usize; 5],
    /// Strictly increases, because equal rows would be stored once.
    last_ns: i64,
    is_stalled: bool,
    window_end: Option<Instant>,
    /// Of unknown and of authenticated callers.
    refusals: [Refusals; 2],
}

#[derive(Debug, Default)]
struct Refusals {
    recorded: u64,
    /// For each user, or else address: how many were recorded, and the summary of the rest.
    sources: HashMap<(String, Option<IpAddr>), (u64, Option<Event>)>,
}

impl Refusals {
    /// Returns the event, unless it is only counted.
    fn admit(&mut self, mut event: Event) -> Option<Event> {
        if event.tenants.len() > REFUSED_TENANTS_MAX {
            event.tenants = Vec::new();
        }
        let mut source = (event.user.clone(), event.address.filter(|_| event.user.is_empty()));
        if self.sources.len() >= SOURCES_MAX && !self.sources.contains_key(&source) {
            source = Default::default();
        }
        let (recorded, summary) = self.sources.entry(source.clone()).or_default();
        if *recorded < REFUSALS_PER_SOURCE_MAX && self.recorded < REFUSALS_MAX {
            *recorded += 1;
            self.recorded += 1;
            return Some(event);
        }
        let summary = summary.get_or_insert_with(|| {
            let ((user, address), tenants) = (source, event.tenants.clone());
            Event {
                action: "summary".to_owned(),
                user,
                address,
                tenants,
                status: event.status,
                ..Event::default()
            }
        });
        summary.tenants.retain(|tenant| event.tenants.contains(tenant));
        summary.count += 1;
        None
    }
}

/// Events on their way to the table, oldest first. Pass it to [`Trail::finish`].
#[derive(Debug)]
pub struct Batch(pub Vec<Event>);

impl Trail {
    pub(crate) fn new(metrics: Arc<SecurityMetrics>) -> Self {
        Self(Arc::new(Shared { metrics, ..Shared::default() }))
    }

    /// Starts recording. One task must then call [`Self::next_batch`] in a loop.
    pub fn turn_on(&self, settings: Settings) {
        let _ = self.0.settings.set(settings);
    }

    pub(super) fn is_on(&self) -> bool {
        self.0.settings.get().is_some()
    }

    pub(super) fn has_queries(&self) -> bool {
        self.0.settings.get().is_some_and(|settings| settings.queries)
    }

    /// Records the reload of the credentials file, if it had changed.
    pub(crate) fn reloaded(&self, result: Result<bool, String>) -> Result<bool, String> {
        if result != Ok(false) {
            let (action, status) = ("reload_credentials".to_owned(), if result.is_ok() { 200 } else { 400 });
            self.push(Event { kind: Kind::Change, action, status, ..Event::default() });
        }
        result
    }

    pub(super) fn push(&self, mut event: Event) {
        let is_wanted = |settings: &&Settings| settings.queries || event.kind != Kind::Query;
        let Some(settings) = self.0.settings.get().filter(is_wanted) else { return };
        event.count = 1;
        if let Some(why) = event.rejection.filter(|_| event.status == 401 && event.user.is_empty()) {
            event.reason = format!("the token was rejected: {why}");
        }
        if !settings.queries {
            event.query = String::new();
        }
        if !settings.multi_tenancy {
            event.tenants = vec![TenantId::anonymous()];
        }
        let mut queue = self.0.queue.lock();
        if event.kind == Kind::Refusal {
            self.close_window(&mut queue, Instant::now());
            queue.window_end.get_or_insert_with(|| Instant::now() + WINDOW);
            let Some(admitted) = queue.refusals[usize::from(!event.user.is_empty())].admit(event) else {
                return;
            };
            event = admitted;
        }
        self.enqueue(&mut queue, event);
    }

    fn close_window(&self, queue: &mut Queue, now: Instant) {
        if queue.window_end.take_if(|end| *end <= now).is_some() {
            let sources = mem::take(&mut queue.refusals).into_iter().flat_map(|of| of.sources.into_values());
            sources.filter_map(|(_, summary)| summary).for_each(|summary| self.enqueue(queue, summary));
        }
    }

    fn enqueue(&self, queue: &mut Queue, mut event: Event) {
        let class = match event.kind {
            Kind::Refusal => usize::from(event.user.is_empty()),
            Kind::Query => 2,
            Kind::SignIn | Kind::SignOut => 3,
            Kind::Change | Kind::Deletion => 4,
        };
        let texts = [&event.user, &event.action, &event.object, &event.query, &event.request, &event.reason];
        let row_bytes = size_of::<Event>() + texts.map(String::len).iter().sum::<usize>();
        if row_bytes * event.tenants.len() > CLASS_BYTES_MAX {
            event.tenants = Vec::new();
        }
        if queue.class_bytes[class] >= CLASS_BYTES_MAX {
            self.0.metrics.audit_lost.fetch_add(event.count, Relaxed);
            return;
        }
        queue.class_bytes[class] += row_bytes * event.tenants.len().max(1);
        if queue.class_bytes[class] >= CLASS_BYTES_MAX / 2 {
            self.0.is_urgent.notify_one();
        }
        let now_ns = clock::now_ns();
        let was_ahead = queue.last_ns - now_ns > SETBACK_NS_MAX;
        queue.last_ns = if was_ahead { now_ns } else { now_ns.max(queue.last_ns + 1) };
        self.0.metrics.audit_pending.fetch_add(event.count, Relaxed);
        queue.events.push(Event { time_ns: queue.last_ns, ..event });
        self.0.has_events.notify_one();
    }

    /// Waits for events, and takes them all.
    pub async fn next_batch(&self) -> Batch {
        loop {
            let _ = timeout(WINDOW / 10, self.0.has_events.notified()).await;
            let _ = timeout(BATCH_DELAY, self.0.is_urgent.notified()).await;
            let mut queue = self.0.queue.lock();
            self.close_window(&mut queue, Instant::now());
            if !queue.events.is_empty() {
                queue.class_bytes.fill(0);
                return Batch(mem::take(&mut queue.events));
            }
        }
    }

    /// A copy of the events that the next batch will have, after the first `skipped`.
    pub fn waiting(&self, skipped: usize) -> Vec<Event> {
        self.0.queue.lock().events.iter().skip(skipped).cloned().collect()
    }

    /// Reports that a batch is stored, or never will be.
    pub fn finish(&self, Batch(events): Batch, is_stored: bool) {
        let (metrics, count) = (&self.0.metrics, events.iter().map(|event| event.count).sum());
        metrics.audit_pending.fetch_sub(count, Relaxed);
        (if is_stored { &metrics.audit_stored } else { &metrics.audit_lost }).fetch_add(count, Relaxed);
        self.0.queue.lock().is_stalled = false;
        if let Some(last) = events.last() {
            self.0.done_ns.send_replace(last.time_ns);
        }
    }

    /// Waits a few seconds at most for the events so far to be stored. Returns whether they have left the queue.
    pub(super) async fn flush(&self) -> bool {
        let (last_ns, wait) = {
            let queue = self.0.queue.lock();
            (queue.last_ns, if queue.is_stalled { OUTAGE_FLUSH_WAIT } else { FLUSH_WAIT })
        };
        self.0.is_urgent.notify_one();
        let is_done =
            timeout(wait, self.0.done_ns.subscribe().wait_for(|done| *done >= last_ns)).await.is_ok();
        self.0.queue.lock().is_stalled = !is_done;
        is_done
    }

    /// Flushes at a shutdown.
    pub async fn close(&self) {
        self.close_window(&mut self.0.queue.lock(), Instant::now() + WINDOW);
        if !self.flush().await {
            let events = self.0.metrics.audit_pending.load(Relaxed);
            tracing::error!(events, "stopping before all events of the audit trail are stored");
        }
    }
}
