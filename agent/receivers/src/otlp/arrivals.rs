//! Gives log records without a timestamp the time at which their request first arrived.
//!
//! The backend stores equal requests with timestamps once. A request that equals an unanswered one is its retry, and gets the same time.
//! One that equals an answered one holds records that were logged again, and gets another.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use prost::Message;
use sextant_agent_source::{Checkpoint, Outbox, now_ns};

/// A time follows. The value is the request's hash, so that a retry is recognised after a kill too.
const KEY: &str = "otlp/unanswered/";
/// Twice as long as the OpenTelemetry Collector retries.
const RETRY_NS: u64 = 600_000_000_000;
const UNANSWERED_MAX: usize = 4096;

#[derive(Default)]
pub(crate) struct Arrivals(Mutex<State>);

#[derive(Default)]
struct State {
    /// The hashes of failed and abandoned requests, by their time.
    unanswered: BTreeMap<u64, u64>,
    last_ns: u64,
}

/// A request in progress. It awaits a retry unless it is [answered](Self::answer).
pub(crate) struct Arrival {
    arrivals: Option<Arc<Arrivals>>,
    hash: u64,
    pub time_ns: u64,
}

impl Arrivals {
    pub fn load(outbox: &dyn Outbox) -> Self {
        let read = |(key, value): (String, _)| {
            Some((key.strip_prefix(KEY)?.parse().ok()?, u64::decode(value).ok()?))
        };
        let unanswered = outbox.checkpoints(KEY).into_iter().filter_map(read).collect();
        Self(Mutex::new(State { unanswered, last_ns: 0 }))
    }

    pub fn begin(self: &Arc<Self>, hash: u64) -> Arrival {
        let (State { unanswered, last_ns }, now_ns) = (&mut *self.0.lock(), now_ns().unsigned_abs());
        let first =
            unanswered.extract_if(now_ns.saturating_sub(RETRY_NS).., |_, other| *other == hash).next();
        *last_ns = if now_ns == *last_ns { now_ns + 1 } else { now_ns };
        Arrival {
            arrivals: Some(self.clone()),
            hash,
            time_ns: first.map_or(*last_ns, |(time_ns, _)| time_ns),
        }
    }
}

impl Arrival {
    /// What to store with the request. This also forgets requests that were not retried.
    pub fn checkpoints(&self) -> Vec<Checkpoint> {
        let mut checkpoints = Vec::new();
        if let Some(arrivals) = &self.arrivals {
            let unanswered = &mut arrivals.0.lock().unanswered;
            let kept = unanswered.keys().nth_back(UNANSWERED_MAX).copied().unwrap_or(0);
            let expired =
                unanswered.extract_if(..kept.max(self.time_ns.saturating_sub(RETRY_NS)), |_, _| true);
            checkpoints.extend(expired.map(|(time_ns, _)| Checkpoint { key: key(time_ns), value: None }));
        }
        checkpoints
            .push(Checkpoint { key: key(self.time_ns), value: Some(self.hash.encode_to_vec().into()) });
        checkpoints
    }

    /// Call it last before the response.
    pub async fn answer(mut self, outbox: &dyn Outbox) {
        // The records are stored, so a failure here must not fail the request.
        let _ = outbox.push(None, vec![Checkpoint { key: key(self.time_ns), value: None }]).await;
        self.arrivals = None;
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        if let Some(arrivals) = &self.arrivals {
            arrivals.0.lock().unanswered.insert(self.time_ns, self.hash);
        }
    }
}

fn key(time_ns: u64) -> String {
    format!("{KEY}{time_ns}")
}
