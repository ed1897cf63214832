//! Keeps the causes that no rule group stores: those of posted alerts, and those in a team's scope.

use prost::Message;
use sextant_alert::{
    Annotations, fingerprint,
    history::{FIRING, Transition},
    owner,
};
use sextant_incidents::merged;
use sextant_kv::{Table, Transaction};
use sextant_model::{Labels, ScopedTenant, TenantId};

use crate::records::{AlertRecord, Key, Texts, alerts_prefix, decode, read};

/// Of one alert. Each scoped reader of the API starts a search, but its owner and its team come first.
const SCOPES_MAX: usize = 4;

/// Stores the cause that was found in the tenant's scope with the alert that began at `since`, unless it has a better one.
/// A transaction can do that once for each alert.
pub fn keep_cause(
    table: &Table,
    transaction: &mut Transaction,
    (tenant, labels, since): (&ScopedTenant, &Labels, i64),
    cause: &Annotations,
) {
    let (key, scope) = (Key::Alert(fingerprint(labels)).of(tenant), owner::encode(tenant.scope()));
    let Some(mut record) = read::<AlertRecord>(table, &key) else { return };
    let is_stored_by_rule = !record.is_posted && record.owner == scope;
    let has_room = record.causes.len() < SCOPES_MAX || record.causes.contains_key(&scope);
    if record.is_resolved || record.starts_at != since || is_stored_by_rule || !has_room {
        return;
    }
    let pairs = merged(&record.cause_in(&scope), cause);
    record.causes.insert(scope, Texts { pairs });
    transaction.put(key, record.encode_to_vec());
}

/// The posted alerts that fire, each as the row with which it fired, but with its present annotations and its cause.
pub fn posted_alerts(table: &Table, tenant: &TenantId) -> Vec<Transition> {
    let prefix = alerts_prefix(tenant);
    let records = table.scan(&prefix).filter_map(|(_, value)| decode::<AlertRecord>(value));
    let rows = records.filter(|record| record.is_posted && !record.is_resolved).map(|record| Transition {
        time: record.since,
        active_at: record.starts_at,
        state: FIRING.to_owned(),
        annotations: record.cause_in(&record.owner).into_iter().chain(record.decode_annotations()).collect(),
        generator_url: record.url().to_owned(),
        labels: record.labels,
        ..Transition::default()
    });
    rows.collect()
}

impl AlertRecord {
    /// The annotations of the cause that is kept for a scope, which is empty for the whole tenant.
    pub fn cause_in(&self, scope: &str) -> Annotations {
        self.causes.get(scope).map(|texts| texts.pairs.clone()).unwrap_or_default()
    }
}
