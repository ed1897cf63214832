//! Requests the bytes of a scan's steps ahead, and holds them until each step ends.
//!
//! A plan does nothing until a read within one of its steps misses the caches. That read reports the miss before it makes a request
//! of its own, so it shares one round trip with the steps after it.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{Arc, Weak},
    task::Poll,
};

use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;

use super::{ReadRanges, ReadScheduler};
use crate::{ReadStats, block::request::Request};

/// A scan with a limit first requests this much, and then [`GROWTH`] times what it has consumed.
const FIRST_BYTES: usize = 2 << 20;
const GROWTH: usize = 16;
/// In such a scan a step counts as at least this much, since requests have a price too.
const STEP_BYTES_MIN: usize = 512 << 10;
/// The memory cache is no longer trusted once this many steps have needed more than was planned.
const SURPRISES_MAX: usize = 2;

tokio::task_local! {
    static RUNNING: Arc<ReadStep>;
}

/// The order in which a scan runs its steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOrder {
    /// All steps, as this many equal ranges that advance side by side.
    Lanes(usize),
    /// In order, until the query has enough rows.
    UntilLimit,
}

/// The reads of one scan, shared by its partitions. Dropping it cancels its requests.
#[derive(Clone)]
pub struct ReadPlan(Arc<Plan>);

/// A part of a scan, such as a row group. Dropping it frees its bytes.
pub struct ReadStep {
    plan: Arc<Plan>,
    index: usize,
    /// The step of another plan within which this one was created.
    outer: Weak<Self>,
}

type Ranges = Box<dyn Fn(usize, &mut ReadRanges) + Send + Sync>;

struct Plan {
    reads: ReadScheduler,
    order: ReadOrder,
    ranges: Ranges,
    /// Held while requests are chosen.
    planner: Mutex<Planner>,
    /// Never held while `ranges` or the memory is called, because any charge of the query may call [`Self::release`].
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Planner {
    surprises: usize,
    budget_max: usize,
    /// Whether steps wait for memory.
    is_short: bool,
}

#[derive(Default)]
struct Progress {
    steps: Vec<Step>,
    consumed: usize,
    /// Each halves the budget, so that a query near its limit does not fetch the same bytes again and again.
    shortages: u32,
    /// Whether the memory will call [`Plan::release`].
    is_registered: bool,
}

#[derive(Clone, Default)]
struct Step {
    phase: Phase,
    weight: usize,
    requests: Vec<Arc<Request>>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Unplanned,
    Planned,
    /// It is running, and fetches what it lacks by itself.
    OnDemand,
    Done,
}

impl ReadPlan {
    pub(super) fn new(reads: ReadScheduler, steps: usize, order: ReadOrder, ranges: Ranges) -> Self {
        let progress = Mutex::new(Progress { steps: vec![Step::default(); steps], ..Progress::default() });
        Self(Arc::new(Plan { reads, order, ranges, planner: Mutex::default(), progress }))
    }

    /// Requests the first steps now, without waiting for a miss.
    pub fn start(&self, stats: &ReadStats) {
        self.0.extend(&mut self.0.planner.lock(), 0, stats);
    }

    /// A step that runs a second time reads on demand.
    pub fn step(&self, index: usize) -> ReadStep {
        ReadStep { plan: self.0.clone(), index, outer: RUNNING.try_with(Arc::downgrade).unwrap_or_default() }
    }
}

impl ReadStep {
    /// Runs the step's work, which must read on its own task.
    pub fn run<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        RUNNING.scope(Arc::new(self), work)
    }

    /// Like [`Self::run`], for a stream.
    pub fn stream<S: Stream + Unpin>(self, mut work: S) -> impl Stream<Item = S::Item> + Unpin {
        let mut running = Some(Arc::new(self));
        stream::poll_fn(move |context| {
            let Some(step) = running.clone() else { return Poll::Ready(None) };
            let next = RUNNING.sync_scope(step, || work.poll_next_unpin(context));
            running.take_if(|_| matches!(next, Poll::Ready(None)));
            next
        })
    }
}

impl Drop for ReadStep {
    fn drop(&mut self) {
        let progress = &mut *self.plan.progress.lock();
        if let Some(step) = progress.steps.get_mut(self.index) {
            progress.consumed += step.weight;
            *step = Step { phase: Phase::Done, ..Step::default() };
        }
    }
}

/// Tells the running step's plan, if any, that a read needs the store. `is_requested` returns whether requests cover that read.
pub(in crate::block) fn report_miss(is_requested: impl Fn() -> bool, stats: &ReadStats) {
    if let Ok(step) = RUNNING.try_with(Arc::clone) {
        handle_miss(&step, &is_requested, stats);
    }
}

fn handle_miss(step: &ReadStep, is_requested: &dyn Fn() -> bool, stats: &ReadStats) {
    if let Some(outer) = step.outer.upgrade() {
        handle_miss(&outer, is_requested, stats);
    }
    let (plan, index) = (&step.plan, step.index);
    let planner = &mut *plan.planner.lock();
    // Waiting for half of the budget keeps requests large.
    if plan.phase(index) == Phase::Unplanned || (planner.is_short && plan.budget() > planner.budget_max / 2) {
        plan.extend(planner, index, stats);
    }
    if plan.phase(index) == Phase::Planned && !is_requested() {
        planner.surprises += 1;
        if planner.surprises == SURPRISES_MAX {
            plan.progress.lock().steps.iter_mut().for_each(Step::unplan);
            plan.extend(planner, index, stats);
        } else {
            plan.progress.lock().steps[index].unplan();
            plan.request(index, VecDeque::new(), false, stats);
        }
        plan.progress.lock().steps[index].phase = Phase::OnDemand;
    }
}

impl Step {
    fn unplan(&mut self) {
        if self.phase == Phase::Planned {
            self.phase = Phase::Unplanned;
        }
    }
}

impl Plan {
    fn phase(&self, index: usize) -> Phase {
        self.progress.lock().steps.get(index).map_or(Phase::Done, |step| step.phase)
    }

    fn budget(&self) -> usize {
        let shortages = self.progress.lock().shortages;
        self.reads.available().unbounded_shr(shortages)
    }

    /// Plans the running step, and as many others as the budget allows.
    fn extend(self: &Arc<Self>, planner: &mut Planner, running: usize, stats: &ReadStats) {
        let steps = self.progress.lock().steps.len();
        let lanes = match self.order {
            ReadOrder::Lanes(n) => (0..n).map(|lane| steps * lane / n..steps * (lane + 1) / n).collect(),
            ReadOrder::UntilLimit => std::iter::once(running..steps).collect(),
        };
        planner.budget_max = planner.budget_max.max(self.budget());
        let is_short = self.request(running, lanes, planner.surprises < SURPRISES_MAX, stats);
        planner.is_short = is_short && self.order != ReadOrder::UntilLimit;
    }

    /// Requests the bytes of the running step, and then of one step of each lane in turn. Returns whether the budget ran out.
    fn request(
        self: &Arc<Self>,
        running: usize,
        mut lanes: VecDeque<Range<usize>>,
        trusts_cache: bool,
        stats: &ReadStats,
    ) -> bool {
        let (budget, mut ranges, mut chosen) = (self.budget(), ReadRanges::default(), Vec::new());
        ranges.trusts_cache = trusts_cache;
        let mut allowance = match self.order {
            ReadOrder::Lanes(_) => usize::MAX,
            ReadOrder::UntilLimit => FIRST_BYTES.max(GROWTH.saturating_mul(self.progress.lock().consumed)),
        };
        lanes.push_front(running..running + 1);
        while ranges.bytes < budget
            && allowance > 0
            && let Some(mut lane) = lanes.pop_front()
        {
            let is_new =
                |&i: &usize| (i != running || chosen.is_empty()) && self.phase(i) == Phase::Unplanned;
            let (Some(index), before) = (lane.find(is_new), ranges.bytes) else { continue };
            ranges.steps.push(Vec::new());
            (self.ranges)(index, &mut ranges);
            let (is_known, weight) =
                (!std::mem::take(&mut ranges.is_deferred), STEP_BYTES_MIN.max(ranges.bytes - before));
            chosen.push((index, is_known, weight));
            allowance = allowance.saturating_sub(weight);
            lanes.extend(is_known.then_some(lane));
        }
        let complete = ranges.request(&self.reads, budget, stats);
        let is_short = complete < chosen.len() || !lanes.is_empty();
        let mut progress = self.progress.lock();
        for (at, ((index, is_known, weight), requests)) in chosen.into_iter().zip(ranges.steps).enumerate() {
            let phase = match (is_known, at < complete) {
                (true, true) => Phase::Planned,
                (true, false) if index == running => Phase::OnDemand,
                _ => Phase::Unplanned,
            };
            if progress.steps[index].phase == Phase::Unplanned {
                progress.steps[index] = Step { phase, weight, requests };
            }
        }
        let was_registered = std::mem::replace(&mut progress.is_registered, true);
        drop(progress);
        if let (Some(memory), false) = (&self.reads.memory, was_registered) {
            let plan = Arc::downgrade(self);
            memory.on_shortage(Box::new(move || plan.upgrade().iter().for_each(|plan| plan.release())));
        }
        is_short
    }

    /// Gives back all memory, except that of requests which a read is waiting for.
    fn release(&self) {
        let progress = &mut *self.progress.lock();
        (progress.shortages, progress.is_registered) = (progress.shortages + 1, false);
        for step in &mut progress.steps {
            step.unplan();
            step.requests.clear();
        }
    }
}
