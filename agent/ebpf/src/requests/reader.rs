//! The loop that turns events into deliveries.

use std::{
    sync::{atomic::Ordering::Relaxed, mpsc::SyncSender},
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};
use sextant_agent_source::Stop;
use sextant_ebpf::traffic::{Event, Traffic};
use tokio::sync::mpsc;

use super::{Delivery, Tracing, connections::Connections, report::Report, stats::Loss};
use crate::identity::Process;

/// The ring holds about a second of heavy traffic.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timers run between batches.
const BATCH_EVENTS: usize = 4096;
/// After a stop: more than the ring holds.
const LAST_EVENTS: usize = 1 << 17;

pub(super) const SECOND_NS: u64 = 1_000_000_000;

/// The clock of the probes.
pub(super) fn monotonic_ns() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec as u64 * SECOND_NS + now.tv_nsec as u64
}

/// Runs until `stop`. It sends new processes to the keeper.
pub(super) fn run(
    tracing: &Tracing,
    mut traffic: Traffic,
    processes: &SyncSender<u32>,
    deliveries: mpsc::Sender<Delivery>,
    stop: &Stop,
) {
    let stats = &*tracing.stats;
    let search = |pid| processes.try_send(pid).unwrap_or_else(|_| stats.lose(Loss::NotAttached, 1));
    let mut connections = Connections::new(Report::new(tracing, deliveries.clone()), stats);
    let mut ticked_ns = monotonic_ns();
    loop {
        let is_last = *stop.borrow() || deliveries.is_closed();
        let started_ns = monotonic_ns();
        let count = traffic.read(if is_last { LAST_EVENTS } else { BATCH_EVENTS }, |event| match event {
            Event::Transfer(transfer) => connections.transfer(&transfer),
            Event::Close { id, time_ns, is_by_peer } => connections.close(id, time_ns, is_by_peer),
            Event::Process { pid, executable, cgroup, origin } => {
                connections.report.attribution.insert(Process::observed(pid, executable, &cgroup, origin));
                search(pid);
            }
            Event::Mapped { pid } => search(pid),
        });
        stats.events.fetch_add(count as u64, Relaxed);
        connections.useless.drain(..).for_each(|id| traffic.ignore(id));
        if is_last {
            return connections.report.finish();
        }
        // Timeouts follow the events, so a backlog does not look like silence.
        let now_ns = if count < BATCH_EVENTS { started_ns } else { connections.latest_ns };
        connections.report.advance(now_ns);
        if now_ns.saturating_sub(ticked_ns) >= SECOND_NS {
            connections.expire(now_ns);
            ticked_ns = now_ns;
        }
        if count < BATCH_EVENTS {
            traffic.wait(POLL_INTERVAL);
        }
    }
}
