//! Batches queued payloads into Raft entries.
//!
//! Openraft 0.9 syncs each append before it continues, and each entry costs several handoffs between tasks. Payloads
//! are therefore batched above Raft: those that arrive while one entry is synced and applied form the next one. One
//! task per group does this. It starts an entry while others are in flight only if enough bytes are queued to justify
//! another sync.
//!
//! Concurrent callers would still take turns, each with a sync of its own. So after an entry, the next one waits briefly for as many
//! payloads as were pending then. A lone caller never waits.
//!
//! A partitioned openraft 0.9 leader does not step down: it keeps its term, and its entries wait. The task therefore
//! checks leadership and the time since a majority last responded, and tells callers when their outcome is unknown.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::future::OptionFuture;
use openraft::{Raft, ServerState, raft::ClientWriteResult};
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, mpsc, oneshot},
    time::Instant,
};

use crate::{
    GroupId, GroupOptions, ProposeError, StateMachine, Wal,
    applier::Progress,
    group::watch::Watch,
    store::{NoRoom, Purpose, Reservation},
    types::{Batch, Outputs, TypeConfig},
};

/// A queued payload.
pub(crate) struct Proposal<O> {
    pub(crate) payload: Bytes,
    /// Whether it must be the only payload of its entry.
    pub(crate) alone: bool,
    pub(crate) done: oneshot::Sender<Result<O, ProposeError>>,
    pub(crate) _room: OwnedSemaphorePermit,
}

struct InFlight<O> {
    result: oneshot::Receiver<ClientWriteResult<TypeConfig>>,
    waiting: Vec<(oneshot::Sender<Result<O, ProposeError>>, OwnedSemaphorePermit)>,
    _space: Reservation,
}

/// State shared by the proposer task and the group's handles.
#[derive(Default)]
pub(crate) struct Desk {
    pub(crate) stop: Notify,
    /// Set during a leadership transfer. No new entry is started.
    paused: AtomicBool,
    resumed: Notify,
    in_flight: AtomicUsize,
    /// When the current period of continuous waiting began, as [`Progress::now_ms`] plus one. 0 if nothing is waiting.
    waiting_since: AtomicU64,
}

/// Resumes the proposer when dropped.
pub(crate) struct Pause(Arc<Desk>);

impl Drop for Pause {
    fn drop(&mut self) {
        self.0.paused.store(false, Ordering::Release);
        self.0.resumed.notify_one();
    }
}

impl Desk {
    /// Pauses new entries until the result is dropped. Returns `None` if already paused.
    pub(crate) fn pause(self: &Arc<Self>) -> Option<Pause> {
        (!self.paused.swap(true, Ordering::AcqRel)).then(|| Pause(Arc::clone(self)))
    }

    /// The number of entries in flight.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Acquire)
    }

    /// Milliseconds for which proposals have waited without any entry being applied.
    pub(crate) fn stalled_ms(&self, progress: &Progress) -> u64 {
        match self.waiting_since.load(Ordering::Relaxed) {
            0 => 0,
            since => progress.now_ms().saturating_sub(progress.advanced_ms().max(since - 1)),
        }
    }
}

pub(crate) struct Proposer<S: StateMachine> {
    pub(crate) raft: Raft<TypeConfig>,
    pub(crate) store: Wal,
    group: GroupId,
    pub(crate) options: GroupOptions,
    pub(crate) rx: mpsc::UnboundedReceiver<Proposal<S::Output>>,
    pub(crate) desk: Arc<Desk>,
    progress: Arc<Progress>,
    watch: Arc<Watch>,
    waiting: VecDeque<Proposal<S::Output>>,
    waiting_bytes: usize,
    in_flight: VecDeque<InFlight<S::Output>>,
    /// How many payloads the next entry waits for, and until when.
    gathering: Option<(usize, Instant)>,
    /// Since when this leader has had no response from a majority.
    unanswered_since: Option<Instant>,
}

/// Maximum messages received from the channel at a time.
const TAKE_MAX: usize = 256;
/// How long an entry that could start waits for more payloads.
const GATHER_TIME: Duration = Duration::from_millis(4);
/// Payloads of this size have cost far more than their sync, and waiting would only leave cores idle.
const GATHER_BYTES: usize = 64 << 10;

impl<S: StateMachine> Proposer<S> {
    pub(crate) fn new(
        raft: Raft<TypeConfig>,
        (store, group): (Wal, GroupId),
        options: GroupOptions,
        rx: mpsc::UnboundedReceiver<Proposal<S::Output>>,
        desk: Arc<Desk>,
        progress: Arc<Progress>,
        watch: Arc<Watch>,
    ) -> Self {
        let (waiting, in_flight) = (VecDeque::new(), VecDeque::new());
        Self {
            raft,
            store,
            group,
            options,
            rx,
            desk,
            progress,
            watch,
            waiting,
            waiting_bytes: 0,
            in_flight,
            gathering: None,
            unanswered_since: None,
        }
    }

    /// Runs until the group is shut down or its last handle is dropped, then stops Raft.
    pub(crate) async fn run(mut self) {
        let mut taken = Vec::with_capacity(TAKE_MAX);
        let mut open = true;
        let desk = Arc::clone(&self.desk);
        let mut server = self.raft.server_metrics();
        let mut check =
            tokio::time::interval(Duration::from_millis(self.options.heartbeat_interval_ms.max(1)));
        check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while open || !self.in_flight.is_empty() {
            let gathered = self.gathering.filter(|_| self.in_flight.is_empty() && !self.waiting.is_empty());
            let gathered = OptionFuture::from(gathered.map(|(_, until)| tokio::time::sleep_until(until)));
            tokio::select! {
                biased;
                () = desk.stop.notified(), if open => {
                    self.rx.close();
                    open = false;
                }
                result = first_result(&mut self.in_flight) => {
                    if let Some(entry) = self.in_flight.pop_front() {
                        let pending = entry.waiting.len() + self.waiting.len() + self.rx.len();
                        self.gathering = Some((pending, Instant::now() + GATHER_TIME));
                        self.complete(entry, result);
                    }
                }
                Some(()) = gathered => self.gathering = None,
                Ok(()) = server.changed() => {
                    self.give_up_if_deposed();
                    self.purge_if_deposed().await;
                }
                _ = check.tick(), if !self.in_flight.is_empty() => self.give_up_if_deposed(),
                () = desk.resumed.notified() => {}
                n = self.rx.recv_many(&mut taken, TAKE_MAX), if open => {
                    open = n > 0;
                    taken.drain(..).for_each(|p| self.queue(p));
                }
            }
            if open && !desk.paused.load(Ordering::Acquire) {
                self.start_entries().await;
            }
            self.publish();
        }
        while let Ok(proposal) = self.rx.try_recv() {
            self.queue(proposal);
        }
        for proposal in self.waiting.drain(..) {
            let _ = proposal.done.send(Err(ProposeError::ShutDown));
        }
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "raft did not shut down cleanly");
        }
    }

    fn publish(&self) {
        self.desk.in_flight.store(self.in_flight.len(), Ordering::Release);
        let waits = !self.in_flight.is_empty() || !self.waiting.is_empty();
        let since = self.desk.waiting_since.load(Ordering::Relaxed);
        if waits != (since > 0) {
            let now = if waits { self.progress.now_ms() + 1 } else { 0 };
            self.desk.waiting_since.store(now, Ordering::Relaxed);
        }
    }

    /// Why this node's entries will not be committed soon, if so: it is not the leader, or its majority has been silent
    /// long enough for another leader to be elected.
    fn deposed(&mut self) -> Option<&'static str> {
        let unanswered_since = self.unanswered_since.take();
        let metrics = self.raft.metrics();
        let m = metrics.borrow();
        if m.running_state.is_err() {
            // Openraft reports this itself, with the reason.
            return None;
        }
        if m.state != ServerState::Leader {
            return Some("this node lost its leadership");
        }
        let is_alone = m.membership_config.membership().voter_ids().nth(1).is_none();
        if is_alone {
            return None;
        }
        // There is no ack time until a majority first responds, initially or after the voters change.
        let silence_ms = m.millis_since_quorum_ack.unwrap_or_else(|| {
            let since = *self.unanswered_since.insert(unanswered_since.unwrap_or_else(Instant::now));
            since.elapsed().as_millis() as u64
        });
        (silence_ms > 8 * self.options.heartbeat_interval_ms).then_some("this node has lost its majority")
    }

    fn give_up_if_deposed(&mut self) {
        if self.in_flight.is_empty() {
            return;
        }
        let Some(reason) = self.deposed() else { return };
        let error = ProposeError::Unknown(reason.to_owned());
        for entry in self.in_flight.drain(..) {
            entry.waiting.into_iter().for_each(|(done, _)| drop(done.send(Err(error.clone()))));
        }
    }

    /// Retries a purge after losing leadership. A leader postpones purging entries that are being replicated, and
    /// openraft forgets the purge if it is deposed first. The next checkpoint would purge them, but an idle group
    /// writes none, and its entries would pin the WAL that all groups share.
    async fn purge_if_deposed(&self) {
        let Some(checkpoint) = self.progress.checkpoint() else { return };
        let leads = self.raft.server_metrics().borrow().state == ServerState::Leader;
        if !leads && self.raft.data_metrics().borrow().purged < Some(checkpoint) {
            // Openraft ignores the checkpoint's own index as "already scheduled", but clamps a later index to it.
            let purge = self.raft.trigger().purge_log(checkpoint.index + 1).await;
            // An error means that Raft has stopped.
            drop(purge);
        }
    }

    fn is_gathering(&self) -> bool {
        self.gathering.is_some_and(|(payloads, until)| {
            self.waiting.len() < payloads.min(self.options.batch_payloads_max)
                && self.waiting_bytes < GATHER_BYTES
                && !self.waiting.iter().any(|proposal| proposal.alone)
                && Instant::now() < until
        })
    }

    fn queue(&mut self, proposal: Proposal<S::Output>) {
        // Callers may take longer than the wait to return.
        if let Some((_, until)) = self.gathering.as_mut().filter(|_| self.waiting.is_empty()) {
            *until = Instant::now() + GATHER_TIME;
        }
        self.waiting_bytes += proposal.payload.len();
        self.waiting.push_back(proposal);
    }

    async fn start_entries(&mut self) {
        while !self.waiting.is_empty() {
            let may_start = match self.in_flight.len() {
                0 => !self.is_gathering(),
                n if n < self.options.pipeline_entries_max => {
                    self.waiting_bytes >= self.options.pipeline_bytes_min
                }
                _ => false,
            };
            if !may_start {
                return;
            }
            self.start_entry().await;
        }
    }

    /// Takes the payloads of the next entry from the queue.
    fn next_batch(
        &mut self,
    ) -> (Vec<Bytes>, Vec<(oneshot::Sender<Result<S::Output, ProposeError>>, OwnedSemaphorePermit)>, bool)
    {
        let (mut payloads, mut waiting) = (Vec::new(), Vec::new());
        let mut bytes = 0;
        let mut alone = false;
        let bytes_max = self.options.batch_bytes_max.min(self.store.options().batch_bytes_max());
        while let Some(next) = self.waiting.front() {
            let next_bytes = next.payload.len() + Batch::LENGTH_BYTES;
            let fits = bytes + next_bytes <= bytes_max
                && payloads.len() < self.options.batch_payloads_max
                && !next.alone;
            if !payloads.is_empty() && !fits {
                break;
            }
            let Some(next) = self.waiting.pop_front() else { break };
            bytes += next_bytes;
            self.waiting_bytes -= next.payload.len();
            payloads.push(next.payload);
            waiting.push((next.done, next._room));
            alone = next.alone;
            if alone {
                break;
            }
        }
        (payloads, waiting, alone)
    }

    async fn start_entry(&mut self) {
        let (payloads, waiting, alone) = self.next_batch();
        let bytes = payloads.iter().map(|p| p.len() + Batch::LENGTH_BYTES).sum();
        let refuse = |waiting: Vec<(oneshot::Sender<_>, _)>, error: &ProposeError| {
            waiting.into_iter().for_each(|(done, _)| drop(done.send(Err(error.clone()))));
        };
        // Raft's queue stays open for a moment after it has failed.
        if let Err(fatal) = &self.raft.metrics().borrow().running_state {
            return refuse(waiting, &ProposeError::Stopped(fatal.to_string()));
        }
        if self.deposed().is_some() {
            let leader = self.watch.other_leader();
            return refuse(waiting, &ProposeError::NotLeader { leader });
        }
        let purpose = if alone { Purpose::Seal } else { Purpose::Proposal };
        let space = match self.store.reserve(self.group, bytes, purpose).await {
            Ok(space) => space,
            Err(NoRoom::Disk(reason)) => return refuse(waiting, &ProposeError::DiskFull(reason)),
            Err(NoRoom::Log { bytes, max, pinned_by }) => {
                return refuse(waiting, &ProposeError::LogFull { bytes, max, pinned_by });
            }
        };
        match self.raft.client_write_ff(Batch(payloads.into())).await {
            Ok(result) => self.in_flight.push_back(InFlight { result, waiting, _space: space }),
            Err(fatal) => refuse(waiting, &ProposeError::Stopped(fatal.to_string())),
        }
    }

    fn complete(
        &self,
        entry: InFlight<S::Output>,
        result: Result<ClientWriteResult<TypeConfig>, oneshot::error::RecvError>,
    ) {
        let outputs: Result<Outputs, ProposeError> = match result {
            Ok(Ok(written)) => Ok(written.data),
            // The outcome is unknown even if another leader's entry overwrote this one locally. A third member may
            // still hold it, and commit it once elected.
            Ok(Err(other)) => Err(ProposeError::Unknown(other.to_string())),
            Err(_) => Err(ProposeError::Unknown(self.why_stopped())),
        };
        let outputs = outputs.and_then(|o| {
            let typed = o.0.and_then(|any| any.downcast::<Vec<S::Output>>().ok());
            typed.ok_or_else(|| ProposeError::Unknown("the entry produced no outputs".to_owned()))
        });
        match outputs {
            // `Erased::apply_batch` returns one output per payload.
            Ok(outputs) => {
                for ((done, _), output) in entry.waiting.into_iter().zip(*outputs) {
                    let _ = done.send(Ok(output));
                }
            }
            Err(error) => {
                for (done, _) in entry.waiting {
                    let _ = done.send(Err(error.clone()));
                }
            }
        }
    }

    fn why_stopped(&self) -> String {
        if let Some(reason) = self.store.poisoned() {
            return reason;
        }
        match &self.raft.metrics().borrow().running_state {
            Err(fatal) => fatal.to_string(),
            Ok(()) => "the group stopped".to_owned(),
        }
    }
}

/// The result of the oldest in-flight entry; pending forever if there is none. Entries are committed in order.
async fn first_result<O>(
    in_flight: &mut VecDeque<InFlight<O>>,
) -> Result<ClientWriteResult<TypeConfig>, oneshot::error::RecvError> {
    match in_flight.front_mut() {
        Some(entry) => (&mut entry.result).await,
        None => std::future::pending().await,
    }
}
