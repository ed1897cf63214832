//! Commits the result of an evaluation.
//!
//! The writes and the history follow from comparing the evaluator with the store, so a commit can be retried or split at any point.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use sextant_alert::history::{self, Transition};
use sextant_kv::{COMMIT_BYTES_MAX, Table, Transaction};
use sextant_rules::{GroupEvaluator, RuleId};
use xxhash_rust::xxh3::xxh3_64;

use super::{Held, Names};
use crate::{
    keys::{self, ACTIVE, ENDED, GROUP, GroupId, STATUS},
    messages::{ActiveAlert, Destination, EndedAlert, Status},
};

/// A commit takes no further alerts once it has this size.
pub(super) const COMMIT_BYTES: usize = COMMIT_BYTES_MAX / 8;

/// An alert of the evaluator.
struct Wanted {
    alert: ActiveAlert,
    /// Otherwise the stored context is kept.
    has_context: bool,
    /// The id of the `EndedAlert` that it supersedes.
    ended: Option<u64>,
}

impl Held<'_> {
    /// Stores the alerts and the status. A removed group has no status.
    pub(super) async fn save(&self, evaluator: &GroupEvaluator, status: Option<Status>, time: i64) {
        let (alerts, names) = (self.wanted(evaluator), self.names.lock().clone());
        let bytes_max = self.ruler.limits.of(&self.id.tenant).max_alerting_state_bytes;
        let mut save = Save { id: self.id, names, alerts, status, time, bytes_max, full: None };
        loop {
            match self.commit(|table, transaction| save.write(table, transaction)).await {
                Ok(true) => break,
                Ok(false) => {}
                Err(reason) if save.full.is_none() => save.full = Some(reason),
                Err(_) => break,
            }
        }
        if let Some(error) = save.full {
            self.ruler.counters.count(&self.id.tenant, |counts| counts.failed_commits += 1);
            tracing::error!(tenant = %self.id.tenant, group = save.names.group, error, "cannot store new alerts");
        }
        let rules: BTreeSet<_> = evaluator.rules().map(|(_, state)| state.id()).collect();
        self.names.lock().generator_urls.retain(|rule, _| rules.contains(rule));
    }

    fn wanted(&self, evaluator: &GroupEvaluator) -> BTreeMap<u64, Wanted> {
        let (tenant, delivery) = (&self.id.tenant, self.delivery());
        let alerts = evaluator.rules().flat_map(|(_, state)| state.alerts().map(|alert| (state.id(), alert)));
        let wanted = alerts.filter(|(_, alert)| alert.resolved_at.is_none()).map(|(rule, alert)| {
            let context = self.ruler.dependencies.context.annotations(tenant, &alert.labels, alert.active_at);
            let sent = delivery.sent_labels(tenant, &alert.labels);
            let ended = sent.as_ref().map(|labels| xxh3_64(labels.as_bytes()));
            let sent = sent.filter(|_| alert.fired_at.is_some());
            let alert = ActiveAlert {
                to_builtin: sent.is_some() && delivery.uses_builtin(tenant),
                sent_labels: sent.map(|labels| Bytes::copy_from_slice(labels.as_bytes())).unwrap_or_default(),
                rule,
                labels: Bytes::copy_from_slice(alert.labels.as_bytes()),
                annotations: alert.annotations.clone(),
                context: context.as_deref().cloned().unwrap_or_default(),
                value: alert.value.to_bits(),
                active_at: alert.active_at,
                fired_at: alert.fired_at,
                keep_firing_since: alert.keep_firing_since,
            };
            (alert.id(), Wanted { alert, has_context: context.is_some(), ended })
        });
        wanted.collect()
    }
}

struct Save<'a> {
    id: &'a GroupId,
    names: Names,
    alerts: BTreeMap<u64, Wanted>,
    status: Option<Status>,
    time: i64,
    bytes_max: u64,
    /// Why the tenant cannot grow. Its stored alerts then still fire and resolve, but it gets no new ones.
    full: Option<String>,
}

impl Save<'_> {
    /// Adds the next writes, and returns whether they are the last.
    fn write(&self, table: &Table, transaction: &mut Transaction) -> bool {
        if self.status.is_some() && !self.id.has(table, GROUP) {
            return true;
        }
        transaction.limit_scope(if self.full.is_some() { 0 } else { self.bytes_max });
        let (prefix, mut stored) = (self.id.key(ACTIVE), BTreeMap::new());
        for (key, old) in keys::scan::<ActiveAlert>(table, &prefix) {
            if self.alerts.contains_key(&old.id()) {
                stored.insert(old.id(), old);
                continue;
            }
            if transaction.bytes() >= COMMIT_BYTES {
                return false;
            }
            transaction.delete(key);
            self.record_end(transaction, &old);
            self.send_end(transaction, &old);
        }
        let (mut values, mut rejected) = (BTreeMap::new(), BTreeSet::new());
        for (id, wanted) in &self.alerts {
            if transaction.bytes() >= COMMIT_BYTES {
                return false;
            }
            match stored.get(id) {
                Some(old) => values.extend(self.update(transaction, old, wanted).map(|value| (*id, value))),
                None if self.full.is_some() => drop(rejected.insert(wanted.alert.rule)),
                None => self.begin(table, transaction, wanted),
            }
        }
        self.put_status(table, transaction, values, &rejected);
        true
    }

    fn begin(&self, table: &Table, transaction: &mut Transaction, Wanted { alert, ended, .. }: &Wanted) {
        transaction.put(self.id.alert_key(ACTIVE, alert.id()), alert.encode_to_vec());
        self.record_state(transaction, alert);
        if let Some(key) = ended.map(|id| self.id.alert_key(ENDED, id))
            && keys::read(table, &key).is_some_and(|ended: Destination| !ended.to_builtin)
        {
            transaction.delete(key);
        }
    }

    /// Writes an alert if it has changed. If only its value has, that is returned instead.
    fn update(&self, transaction: &mut Transaction, old: &ActiveAlert, wanted: &Wanted) -> Option<u64> {
        let mut new = ActiveAlert { value: old.value, ..wanted.alert.clone() };
        if !wanted.has_context || self.full.is_some() {
            new.context.clone_from(&old.context);
        }
        if self.full.is_some() {
            new.annotations.clone_from(&old.annotations);
        }
        if new == *old {
            return Some(wanted.alert.value).filter(|value| *value != old.value);
        }
        new.value = wanted.alert.value;
        transaction.put(self.id.alert_key(ACTIVE, new.id()), new.encode_to_vec());
        if new.active_at != old.active_at {
            self.record_end(transaction, old);
        }
        if (new.active_at, new.fired_at) != (old.active_at, old.fired_at) {
            self.record_state(transaction, &new);
        }
        // Changed settings must not leave it firing under other labels, or in an Alertmanager that no longer gets it.
        if new.sent_labels != old.sent_labels || (old.to_builtin && !new.to_builtin) {
            self.send_end(transaction, old);
        }
        None
    }

    fn send_end(&self, transaction: &mut Transaction, old: &ActiveAlert) {
        let Some(starts_at) = old.fired_at.filter(|_| !old.sent_labels.is_empty()) else { return };
        let ended = EndedAlert {
            sent_labels: old.sent_labels.clone(),
            to_builtin: old.to_builtin,
            annotations: old.all_annotations(),
            starts_at,
            ends_at: self.time.max(starts_at),
            generator_url: self.names.generator_url(old.rule),
        };
        transaction.put(self.id.alert_key(ENDED, xxh3_64(&old.sent_labels)), ended.encode_to_vec());
    }

    fn record_state(&self, transaction: &mut Transaction, alert: &ActiveAlert) {
        let (state, time) =
            alert.fired_at.map_or((history::PENDING, alert.active_at), |at| (history::FIRING, at));
        let row = Transition { time, value: Some(f64::from_bits(alert.value)), ..self.row(alert, state) };
        history::record(transaction, &self.id.tenant, &row);
    }

    fn record_end(&self, transaction: &mut Transaction, alert: &ActiveAlert) {
        let state = if alert.fired_at.is_some() { history::RESOLVED } else { history::INACTIVE };
        history::record(transaction, &self.id.tenant, &self.row(alert, state));
    }

    fn row(&self, alert: &ActiveAlert, state: &str) -> Transition {
        Transition {
            time: self.time,
            active_at: alert.active_at,
            state: state.to_owned(),
            labels: alert.labels.clone(),
            annotations: alert.all_annotations(),
            value: None,
            rule_group: self.names.group.clone(),
            generator_url: self.names.generator_url(alert.rule),
        }
    }

    fn put_status(
        &self,
        table: &Table,
        transaction: &mut Transaction,
        values: BTreeMap<u64, u64>,
        rejected: &BTreeSet<RuleId>,
    ) {
        let key = self.id.key(STATUS);
        match self.status.clone() {
            Some(mut status) => {
                for rule in status.rules.iter_mut().filter(|rule| rejected.contains(&rule.id)) {
                    rule.error = self.full.clone().unwrap_or_default();
                }
                transaction
                    .put(key, Status { values, group: self.names.group.clone(), ..status }.encode_to_vec());
            }
            None if table.get(&key).is_some() => transaction.delete(key),
            None => {}
        }
    }
}
