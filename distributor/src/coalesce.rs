//! Lets small requests wait for each other, and then runs them together (ADR 54).
//!
//! One task polls the handlers of a group in turn. So they are decoded with warm caches, and all their batches are queued before the
//! link to an ingester or a shard's proposer wakes up. The batches then share a packet, a Raft entry, a replication round and a sync.
//!
//! Constraint: this decides only when and on which task a handler runs. Limits, batches, write ids and responses are each request's own.

mod linger;
mod senders;
#[cfg(test)]
mod tests;

use std::{
    panic::{AssertUnwindSafe, resume_unwind},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use parking_lot::Mutex;
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_proto::WriteError;
use sextant_runtime::metrics::Metrics;
use tokio::{
    runtime::Handle,
    sync::oneshot,
    time::{Instant, sleep_until},
};

pub(crate) use self::senders::SenderId;
use self::{
    linger::{Linger, Window},
    senders::Responses,
};
use crate::metrics::add;

/// The rows of a larger body cost more than its sync, and its sender may be draining a backlog.
const BODY_BYTES_MAX: u64 = 32 << 10;
/// A group that is this large starts at once. More batches would not fit on the link to an ingester.
const GROUP_REQUESTS_MAX: usize = 128;
/// A larger group is divided, so that it uses several cores.
const TASK_REQUESTS_MAX: usize = 32;

/// Counts the small write requests that have waited for each other.
#[derive(Debug, Default)]
pub struct CoalesceMetrics {
    requests: AtomicU64,
    groups: AtomicU64,
}

impl CoalesceMetrics {
    /// Adds the current values to `metrics`.
    pub fn collect(&self, metrics: &mut Metrics) {
        let mut m = metrics.group("sextant_distributor");
        m.add("coalesced_requests_total", "Small write requests that waited for others.", &self.requests);
        m.add("coalesced_groups_total", "Groups in which those requests ran.", &self.groups);
    }
}

/// Forms the groups of one distributor.
#[derive(Default)]
pub(crate) struct Coalescer {
    state: Mutex<State>,
    /// Small requests without a response, whether or not they wait.
    in_flight: AtomicUsize,
    pub metrics: CoalesceMetrics,
}

#[derive(Default)]
struct State {
    linger: Linger,
    responses: Responses,
    open: Option<Group>,
    /// Identifies the open group to its timers.
    sequence: u64,
}

struct Group {
    window: Window,
    requests: usize,
    tasks: Vec<Task>,
}

/// Handlers that are polled in turn. An expensive one delays the others, so tenants, teams and thread priorities are not mixed.
struct Task {
    tenant: ScopedTenant,
    runtime: Handle,
    handlers: Vec<BoxFuture<'static, ()>>,
}

struct InFlight<'a>(&'a AtomicUsize);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// Records a sender's response when it is dropped.
struct Responding<'a>(&'a Coalescer, SenderId);

impl Drop for Responding<'_> {
    fn drop(&mut self) {
        self.0.state.lock().responses.record(self.1, Instant::now());
    }
}

impl Coalescer {
    /// Runs the handler of a request whose body is buffered, perhaps later and on another task. Dropping the future cancels it after its first poll.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        tenant: &ScopedTenant,
        sender: SenderId,
        body_bytes: u64,
        handler: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, WriteError> {
        let _responding = Responding(self, sender);
        if body_bytes > BODY_BYTES_MAX {
            return Ok(handler.await);
        }
        let has_company = self.in_flight.fetch_add(1, Relaxed) > 0;
        let _in_flight = InFlight(&self.in_flight);
        if !self.state.lock().should_wait(sender, has_company) {
            return Ok(handler.await);
        }
        let (mut reply, replied) = oneshot::channel();
        let handler = async move {
            tokio::select! {
                biased;
                // It begins even if its sender has left meanwhile, as it would have without the wait. A panic fails only this request.
                result = AssertUnwindSafe(handler).catch_unwind() => drop(reply.send(result)),
                () = reply.closed() => {}
            }
        };
        self.join(tenant, handler.boxed());
        match replied.await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(panic)) => resume_unwind(panic),
            Err(_) => Err(WriteError::new(ErrorClass::Unavailable, "the process is shutting down")),
        }
    }

    /// Adds a handler to the open group, or opens one.
    fn join(self: &Arc<Self>, tenant: &ScopedTenant, handler: BoxFuture<'static, ()>) {
        let runtime = Handle::current();
        let mut state = self.state.lock();
        let (now, sequence) = (Instant::now(), state.sequence);
        let group = state.open.get_or_insert_with(|| Group {
            window: Window::new(now),
            requests: 0,
            tasks: Vec::new(),
        });
        // Each runtime has its own timer, because threads of a low priority may not run for long.
        let needs_timer = group.tasks.iter().all(|task| task.runtime.id() != runtime.id());
        group.window.record_arrival(now);
        group.add(tenant, runtime, handler);
        if group.requests >= GROUP_REQUESTS_MAX {
            let full = state.close(true);
            drop(state);
            self.start(full);
        } else if needs_timer {
            drop(state);
            tokio::spawn(self.clone().start_when_due(sequence));
        }
    }

    async fn start_when_due(self: Arc<Self>, sequence: u64) {
        loop {
            let due = {
                let mut state = self.state.lock();
                let Some(group) = state.open.as_ref().filter(|_| state.sequence == sequence) else { return };
                let window = group.window;
                if window.end() <= Instant::now() {
                    let group = state.close(window.is_busy());
                    drop(state);
                    return self.start(group);
                }
                window.end()
            };
            sleep_until(due).await;
        }
    }

    fn start(&self, tasks: Vec<Task>) {
        add(&self.metrics.groups, 1);
        for Task { runtime, handlers, .. } in tasks {
            add(&self.metrics.requests, handlers.len() as u64);
            runtime.spawn(FuturesUnordered::from_iter(handlers).collect::<()>());
        }
    }
}

impl State {
    fn should_wait(&self, sender: SenderId, has_company: bool) -> bool {
        let now = Instant::now();
        (self.open.is_some() || self.linger.should_open(has_company, now))
            && !self.responses.is_sequential(sender, now)
    }

    /// Takes the tasks of the open group. `is_busy` says whether requests were still arriving.
    fn close(&mut self, is_busy: bool) -> Vec<Task> {
        self.linger.record(is_busy, Instant::now());
        self.sequence += 1;
        self.open.take().map(|group| group.tasks).unwrap_or_default()
    }
}

impl Group {
    fn add(&mut self, tenant: &ScopedTenant, runtime: Handle, handler: BoxFuture<'static, ()>) {
        self.requests += 1;
        let fits = |task: &&mut Task| {
            task.handlers.len() < TASK_REQUESTS_MAX
                && task.tenant.id() == tenant.id()
                && task.tenant.teams() == tenant.teams()
                && task.runtime.id() == runtime.id()
        };
        match self.tasks.iter_mut().find(fits) {
            Some(task) => task.handlers.push(handler),
            None => self.tasks.push(Task { tenant: tenant.clone(), runtime, handlers: vec![handler] }),
        }
    }
}
