//! Alert history. A change of state is committed together with its row, which is moved to the table `alerts` afterwards.

use prost::Message;
use sextant_kv::Transaction;
use sextant_model::TenantId;
use xxhash_rust::xxh3::xxh3_64_with_seed;

include!(concat!(env!("OUT_DIR"), "/sextant.alert.v1.rs"));

/// The condition holds, but not yet for long enough.
pub const PENDING: &str = "pending";
pub const FIRING: &str = "firing";
/// It stopped firing.
pub const RESOLVED: &str = "resolved";
/// It ended while pending.
pub const INACTIVE: &str = "inactive";

/// The start of the keys of a tenant's unwritten rows.
pub fn prefix(tenant: &str) -> String {
    format!("{tenant}/history/")
}

/// Adds a row to the transaction that changes the alert's state.
pub fn record(transaction: &mut Transaction, tenant: &TenantId, transition: &Transition) {
    let Transition { time, state, labels, rule_group, .. } = transition;
    let alert = xxh3_64_with_seed(labels, xxh3_64_with_seed(rule_group.as_bytes(), 0));
    let key = format!("{}{time:013}/{alert:016x}/{state}", prefix(tenant.as_str()));
    transaction.put(key, transition.encode_to_vec());
}
