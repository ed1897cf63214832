//! The events of `tracing.c`: what observed processes read from and write to sockets.

mod asyncio;
mod context;
mod details;
mod event;
mod functions;
mod go;
mod held;
mod lease;
mod openssl;
mod uprobes;

use std::time::Duration;

use aya::maps::{HashMap, MapData, RingBuf};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

pub use context::{Cause, Context};
pub use details::{Details, Task};
pub(crate) use event::at;
pub use event::{Endpoints, Event, Transfer};
pub use uprobes::OpenSsl;

use crate::{Error, Probes, probes::kernel_types};

/// The reasons of [`Probes::drops`], in the order of `enum drop`.
pub const DROP_REASONS: [&str; 6] =
    ["filter_full", "ring_full", "unreadable", "map_full", "tls_not_covered", "tls_without_socket"];
/// The index of the reason to which [`Traffic::take_lost_plaintext`] adds.
pub const DROP_NO_SOCKET: usize = 5;

/// The reading end of the ring buffer.
pub struct Traffic {
    ring: RingBuf<MapData>,
    ignored: HashMap<MapData, u64, u8>,
    contexts: context::Contexts,
    tasks: details::Tasks,
    held: held::Held,
}

impl Traffic {
    /// Attaches the programs of [`crate::tracing_object`] to their tracepoints.
    pub fn attach(probes: &mut Probes) -> Result<Self, Error> {
        probes.attach_raw_tracepoint("socket_destroy", "tcp_destroy_sock")?;
        probes.attach_raw_tracepoint("socket_state", "inet_sock_set_state")?;
        probes.attach_raw_tracepoint("process_exec", "sched_process_exec")?;
        probes.attach_typed_tracepoints(
            &kernel_types()?,
            &[("call_exit", "sys_exit"), ("call_enter", "sys_enter")],
        )?;
        Ok(Self {
            ring: probes.take_map("events")?,
            ignored: probes.take_map("ignored")?,
            contexts: Default::default(),
            tasks: Default::default(),
            held: Default::default(),
        })
    }

    /// Waits until events are urgent, or for `timeout`. Most events wake nobody.
    pub fn wait(&self, timeout: Duration) {
        let timeout = Timespec::try_from(timeout).ok();
        let _ = poll(&mut [PollFd::new(&self.ring, PollFlags::IN)], timeout.as_ref());
    }

    /// Visits up to `limit` events in order, and returns their number.
    pub fn read(&mut self, limit: usize, mut visit: impl FnMut(Event<'_>)) -> usize {
        self.read_with_context(limit, |event, _| match event {
            Event::Transfer(Transfer { length: 0, .. }) => {}
            _ => visit(event),
        })
    }

    /// Like [`Self::read`], and it reports a TCP `connect` as a write of no bytes. The context is empty unless the event is a transfer.
    pub fn read_with_context(&mut self, limit: usize, mut visit: impl FnMut(Event<'_>, &Context)) -> usize {
        self.read_with_details(limit, |event, context, details| {
            if !details.is_opaque {
                visit(event, context);
            }
        })
    }

    /// Like [`Self::read_with_context`], and it reports opaque transfers. The first plaintext of a TLS session that is older than the
    /// probes may come after later events of other connections.
    pub fn read_with_details(
        &mut self,
        limit: usize,
        mut visit: impl FnMut(Event<'_>, &Context, &Details),
    ) -> usize {
        self.held.expire();
        let mut report = |record: &[u8], details: &Details| {
            let context = self.contexts.decode(record).unwrap_or_default();
            Event::decode(record).into_iter().for_each(|event| visit(event, &context, details));
        };
        for count in 0..limit {
            let Some(record) = self.ring.next() else { return count };
            let details = self.tasks.decode(&record).unwrap_or_default();
            let Some(released) = self.held.exchange(&record, &details) else {
                report(&record, &details);
                continue;
            };
            for (record, Details { task, .. }) in released {
                report(&record, &Details { task, ..self.tasks.decode(&record).unwrap_or_default() });
            }
        }
        limit
    }

    /// The number of transfers that were discarded since the last call, because their TLS session has found no socket.
    pub fn take_lost_plaintext(&mut self) -> u64 {
        std::mem::take(&mut self.held.lost)
    }

    /// Makes the transfers of a connection opaque. If it starts TLS, its plaintext has another id.
    pub fn ignore(&mut self, id: u64) {
        // The map evicts old entries, and the next event repeats a failed attempt.
        let _ = self.ignored.insert(&id, &1, 0);
    }
}
