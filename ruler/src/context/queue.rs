//! Decides which cluster searches next. Tenants take turns, and within each the order is:
//!
//! 1. Clusters with a few new alerts, which have a slot of their own. The newest is first, as its notification has not been sent yet.
//! 2. Clusters with a storm of new alerts, the longest waiting first.
//! 3. Repeats, the longest waiting first.

use std::{
    slice,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use sextant_diagnosis::{Claim, SignalReader, Turn, Turns};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use super::{Cluster, Entry, Search, idle};

/// A cluster has a storm if more alerts than this began within the window.
const CALM_ALERTS_MAX: usize = 20;
const STORM_WINDOW: Duration = Duration::from_secs(300);
/// The timeout of a diagnosis. After it, the search is chosen and ranked again.
const WAIT_MAX: Duration = Duration::from_secs(25);

/// Counts in a gauge until it is dropped, since a task can be aborted while it waits.
struct Waiting<'a>(&'a AtomicU64);

impl Cluster {
    /// A slot and a reader, or `None` if the caller must choose its search again. `search` returns an entry's search, and whether it is new.
    pub(super) async fn admit(
        &self,
        turns: &Turns,
        search: fn(&Entry) -> (Search, bool),
        needed: &Notify,
    ) -> Option<(Turn, Arc<dyn SignalReader>)> {
        let (claim, metrics) = (self.claim(search), &self.shared.metrics);
        metrics.waiting_searches.fetch_add(1, Relaxed);
        let _waiting = Waiting(&metrics.waiting_searches);
        // A new alert must not wait in the place of its cluster's repeat.
        let promoted = async {
            while self.claim(search).rank.0 >= claim.rank.0 {
                idle(needed, true).await;
            }
        };
        let turn = tokio::select! {
            biased;
            turn = timeout(WAIT_MAX, turns.take(claim.clone())) => turn,
            () = promoted => return None,
        };
        metrics.postponed_searches.fetch_add(u64::from(turn.is_err()), Relaxed);
        Some((turn.ok()?, self.reader(claim)))
    }

    fn claim(&self, search: fn(&Entry) -> (Search, bool)) -> Claim {
        let (now, entries) = (Instant::now(), self.entries.lock());
        let is_calm =
            entries.values().filter(|entry| now - entry.created < STORM_WINDOW).count() <= CALM_ALERTS_MAX;
        let millis = |time: Instant| (time - self.shared.started).as_millis() as i64;
        let ranks = entries.values().filter_map(|entry| {
            let (search, is_new) = search(entry);
            let due = millis(search.due.filter(|_| entry.waits_for(search))?);
            Some(match is_new {
                true if is_calm => (0, -millis(entry.created)),
                true => (1, due),
                false => (2, due),
            })
        });
        let mut claim = Claim::of(slice::from_ref(&self.tenant));
        claim.rank = ranks.min().unwrap_or((u8::MAX, 0));
        claim.is_urgent = claim.rank.0 == 0 && self.tenant.scope().is_none();
        claim
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}
