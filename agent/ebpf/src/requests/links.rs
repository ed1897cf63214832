//! Connects the linker to the probes and to the backend's link table (ADR 25).

use std::{
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};

use prost::Message;
use sextant_agent_source::Outbox;
use sextant_ebpf::traffic::{self, Context, Transfer};
use sextant_ebpf_linking::{Cause, Io, Linker, Runtime};
use sextant_ebpf_protocols::Direction;
use sextant_links::{Due, Exchange, Found, KEYS_MAX, Pace};

use super::{
    SAMPLE_RATIO, SPANS_PER_SECOND, Tracing,
    reader::{SECOND_NS, monotonic_ns},
    stats::Loss,
};

const POLL_INTERVAL_NS: u64 = SECOND_NS / 4;
/// It also bounds the exchanges in flight, and leaves a distributor the time to try a second ingester.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(3);
/// The held spans must reach the buffer within the source's part of `shutdown_timeout`.
const LAST_EXCHANGE_TIMEOUT: Duration = Duration::from_millis(500);

/// An exchange, and its result.
type Outcome = (Exchange, Result<Found, String>);

/// Runs the linker's exchanges without blocking the reader.
pub(super) struct Exchanges<'a> {
    tracing: &'a Tracing,
    sender: mpsc::Sender<Outcome>,
    outcomes: mpsc::Receiver<Outcome>,
    agent: u64,
    polled_ns: u64,
    pace: Pace,
    is_failing: bool,
    /// An exchange has failed since this was last reset.
    pub has_failed: bool,
}

impl<'a> Exchanges<'a> {
    pub fn new(tracing: &'a Tracing) -> Self {
        let (sender, outcomes) = mpsc::channel();
        Self {
            tracing,
            sender,
            outcomes,
            agent: rand::random(),
            polled_ns: 0,
            pace: Pace::default(),
            is_failing: false,
            has_failed: false,
        }
    }

    /// All events before `now_ns` have been read. With `may_wait`, lookups wait for agents that are behind.
    pub fn advance(&mut self, linker: &mut Linker, now_ns: u64, may_wait: bool) {
        for (exchange, result) in self.outcomes.try_iter() {
            if let Err(error) = &result {
                self.tracing.stats.lose(Loss::Links, (exchange.calls.len() + exchange.lookups.len()) as u64);
                if !self.is_failing {
                    tracing::warn!(
                        error,
                        "cannot link traces across nodes; the backend is unavailable or too old"
                    );
                }
            }
            self.is_failing = result.is_err();
            self.has_failed |= self.is_failing;
            linker.resolve(&exchange.lookups, &result.unwrap_or_default());
        }
        if now_ns < self.polled_ns + POLL_INTERVAL_NS {
            return;
        }
        self.polled_ns = now_ns;
        let keys = if may_wait { linker.due_keys(now_ns) } else { KEYS_MAX };
        let Some(due) = self.pace.poll(now_ns, keys) else { return };
        let mut next = Some(linker.next_exchange(now_ns).unwrap_or_default());
        while let Some(mut exchange) = next {
            if !may_wait {
                exchange.waited_ms.clear();
            }
            self.send(exchange, if due == Due::Leave { u64::MAX } else { now_ns });
            next = linker.next_exchange(now_ns);
        }
    }

    fn send(&self, exchange: Exchange, now_ns: u64) {
        let (outbox, sender, agent) = (self.tracing.context.outbox.clone(), self.sender.clone(), self.agent);
        let cluster = self.tracing.context.cluster_name.clone();
        tokio::spawn(async move {
            // An agent that leaves passes `u64::MAX`, which gives `None`.
            let lag_ms = monotonic_ns().checked_sub(now_ns).map(|lag_ns| (lag_ns / 1_000_000) as u32);
            let exchange = Exchange { agent, lag_ms, cluster: Some(cluster), ..exchange };
            let result = call(outbox, &exchange).await;
            let _ = sender.send((exchange, result));
        });
    }

    /// Looks up all that is still unresolved.
    pub fn finish(mut self, linker: &mut Linker) {
        self.advance(linker, u64::MAX, false);
        drop(self.sender);
        let deadline = Instant::now() + LAST_EXCHANGE_TIMEOUT;
        while let Ok((exchange, result)) = self.outcomes.recv_timeout(deadline - Instant::now()) {
            result.iter().for_each(|found| linker.resolve(&exchange.lookups, found));
        }
    }
}

async fn call(outbox: Arc<dyn Outbox>, exchange: &Exchange) -> Result<Found, String> {
    let response = outbox.call(sextant_links::PATH, exchange.encode_to_vec().into());
    let body =
        tokio::time::timeout(EXCHANGE_TIMEOUT, response).await.map_err(|error| error.to_string())??;
    Found::decode(body).map_err(|error| error.to_string())
}

pub(super) fn linker(tracing: &Tracing) -> Linker {
    let config = &tracing.context.config;
    let ratio = config.text(SAMPLE_RATIO.path).parse().unwrap_or(1.0);
    Linker::new(ratio, config.integer(SPANS_PER_SECOND.path), rand::random())
}

pub(super) fn io<'a>(transfer: &Transfer<'a>, context: &Context, executable: &str) -> Io<'a> {
    Io {
        socket: transfer.id,
        direction: if transfer.is_write { Direction::Write } else { Direction::Read },
        time_ns: transfer.time_ns,
        local_port: transfer.endpoints.local.port(),
        remote: transfer.endpoints.remote,
        is_tls: transfer.is_tls,
        is_nonblocking: context.is_nonblocking,
        connection: context.connection,
        end: context.position.map(|start| start.wrapping_add(transfer.length as u64)),
        datagram: transfer.endpoints.is_datagram.then_some(transfer.captured),
        pid: transfer.pid,
        thread: context.thread,
        runtime: match executable {
            _ if context.is_goroutine => Runtime::Go,
            "nginx" | "nginx-debug" | "openresty" => Runtime::Nginx,
            _ => Runtime::Other,
        },
        cause: context.cause.as_ref().map(cause),
    }
}

pub(super) fn cause(cause: &traffic::Cause) -> Cause {
    Cause { socket: cause.id, time_ns: cause.time_ns, stream: cause.stream, lineage: cause.lineage }
}
