//! Resolves posted alerts that have expired, and deletes old silences.
//!
//! A sender cannot refresh its alerts while the store or this process is down. So after a start, a takeover or an outage, each alert
//! gets as long again as its last post gave it.

use sextant_kv::KvError;

use super::Holder;
use crate::{
    alerts::{self, longest_episode},
    records::{AlertRecord, Key, read},
    silences::RETENTION_MS,
    state::State,
};

/// The longest grace period, which is several times Prometheus' interval between posts.
const GRACE_MS_MAX: i64 = 300_000;
/// How often the store is checked while alerts can expire. A gap of twice this is an outage.
const PROBE_MS: i64 = 5_000;
/// The least time between two scans of all alerts.
const SCAN_MS: i64 = 100;

pub struct Sweeper {
    available_since: i64,
    /// `None` during an outage.
    synced_at: Option<i64>,
    scanned_at: i64,
    /// While the time is in doubt, silences seem due that are not deleted. They get no scan before this.
    silences_at: i64,
}

impl Sweeper {
    pub fn new(now: i64) -> Self {
        Self { available_since: now, synced_at: None, scanned_at: 0, silences_at: 0 }
    }

    pub fn note_outage(&mut self) {
        self.synced_at = None;
    }

    pub fn next_due(&self, state: &State) -> Option<i64> {
        let probe = state.next_expiry.map(|_| self.synced_at.map_or(0, |time| time + PROBE_MS));
        [probe, self.scan_due(state)].into_iter().flatten().min()
    }

    fn scan_due(&self, state: &State) -> Option<i64> {
        let silences = state.silences.first_end().map(|end| self.silences_at.max(end + RETENTION_MS));
        let due = state.next_expiry.into_iter().chain(silences).min()?;
        Some(due.max(self.scanned_at + SCAN_MS))
    }

    /// Updates the store's copy, and then does what is due.
    pub async fn sweep(&mut self, holder: Holder<'_>) -> Result<(), KvError> {
        let Holder { manager, tenant, .. } = holder;
        manager.store.sync().await?;
        let now = manager.clock.now();
        if self.synced_at.replace(now).is_none_or(|before| now - before > 2 * PROBE_MS) {
            self.available_since = now;
        }
        let (expired, forgotten) = {
            let mut state = manager.state(tenant);
            if self.scan_due(&state).is_none_or(|due| due > now) {
                return Ok(());
            }
            self.scanned_at = now;
            let earliest = manager.clock.earliest();
            self.silences_at = if earliest < now { now + PROBE_MS } else { 0 };
            state.silences.compact(earliest);
            state.next_expiry = state.alerts.values().filter_map(|alert| self.deadline(&alert.record)).min();
            let expired = state.alerts.iter().filter(|(_, alert)| self.has_expired(&alert.record, now));
            (expired.map(|(id, _)| *id).collect::<Vec<_>>(), state.silences.ended_by(earliest - RETENTION_MS))
        };
        let deleted = holder.commit_each(&forgotten, |id, _, transaction| {
            transaction.delete(Key::Silence(*id).of(&tenant.id));
        });
        deleted.await?;
        let resolved = holder.commit_each(&expired, |id, table, transaction| {
            let current = read(table, &Key::Alert(*id).of(&tenant.id));
            if let Some(old) = current.filter(|record| self.has_expired(record, now)) {
                let lasted = longest_episode(&old, old.ends_at.unwrap_or(now));
                let new = AlertRecord { is_resolved: true, updated_at: now, lasted, ..old.clone() };
                alerts::put(transaction, &tenant.id, *id, Some(&old), &new);
            }
        });
        resolved.await
    }

    fn deadline(&self, record: &AlertRecord) -> Option<i64> {
        let end = record.expires_at()?;
        Some(end.max(self.available_since + (end - record.updated_at).min(GRACE_MS_MAX)))
    }

    fn has_expired(&self, record: &AlertRecord, now: i64) -> bool {
        self.deadline(record).is_some_and(|deadline| deadline <= now)
    }
}
