//! Stores the alerts of rules and of the API.
//!
//! A rule's alert fires until the rule resolves it. A posted one fires until it is posted with an end in the past, or until the
//! dispatcher finds that it has expired.

use std::fmt;

use foldhash::{HashMap, HashSet};
use prost::Message;
use sextant_alert::{
    Alert, FEW_ALERTS, fingerprint,
    history::{self, Transition},
    owner,
};
use sextant_kv::{Incarnation, KvError, Priority, Table, Transaction};
use sextant_model::{ErrorClass, Labels, ScopedTenant, TenantId};
use sextant_proto::WriteError;
use sextant_shares::{Place, Queue, Shares};
use sextant_teams::{Right, shares};

use crate::{
    manager::{Manager, store_error},
    metrics,
    records::{AlertRecord, Key, Texts, alerts_prefix, read},
};

const ALERT_BYTES_MAX: usize = 1 << 20;
/// A commit ends with the write that reaches this size.
pub const BATCH_BYTES: usize = 1 << 20;
/// Different reasons that one error names.
const REASONS_MAX: usize = 10;

/// Why some alerts of a request were not stored.
#[derive(Default)]
pub struct Rejections {
    count: usize,
    reasons: Vec<String>,
    is_over_limit: bool,
}

impl Rejections {
    pub fn add(&mut self, reason: impl Into<String>) {
        let reason = reason.into();
        self.count += 1;
        if self.reasons.len() < REASONS_MAX && !self.reasons.contains(&reason) {
            self.reasons.push(reason);
        }
    }
}

/// An alert as it arrived, with its fingerprint.
pub struct Incoming(u64, AlertRecord);

impl Incoming {
    /// Without an end, it never expires.
    pub fn new(alert: Alert, has_default_end: bool) -> Self {
        let record = AlertRecord {
            labels: alert.labels.as_bytes().to_vec().into(),
            annotations: Texts { pairs: alert.annotations }.encode_to_vec().into(),
            generator_url: alert.generator_url.into(),
            starts_at: alert.starts_at,
            ends_at: alert.ends_at,
            has_default_end,
            ..AlertRecord::default()
        };
        Self(fingerprint(&alert.labels), record)
    }
}

/// Where alerts come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Rule,
    Api,
}

/// The lowest limit on a tenant's alerts. It displays as the reason for rejecting one.
#[derive(Clone, Copy)]
enum Limit {
    Stated(usize),
    Memory(usize),
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stated(max) => {
                write!(
                    f,
                    "limit max_alerts ({max}) exceeded by a new alert; raise it with limits key max_alerts"
                )
            }
            Self::Memory(max) => write!(f, "the ruler has memory for only {max} alerts; raise memory_limit"),
        }
    }
}

/// What one commit may add.
#[derive(Clone, Copy)]
enum Room<'a> {
    /// This many new alerts. The text is the error for the others.
    For(usize, &'a str),
    /// No new alerts, and no longer annotations.
    Full(&'a str),
}

impl Manager {
    /// Stores what it can, and fails if anything was rejected, here or before. Sync the store first.
    pub async fn put_alerts(
        &self,
        tenant: &ScopedTenant,
        origin: Origin,
        mut alerts: Vec<Incoming>,
        mut rejections: Rejections,
        incarnation: Option<&Incarnation>,
    ) -> Result<(), WriteError> {
        metrics::add(&self.counters.alerts_received, alerts.len() + rejections.count);
        let owner = self.teams.directory.of(tenant).of_caller(tenant, Right::Write);
        // Only posted alerts follow their team here, so the others need just its name.
        let claim =
            if origin == Origin::Api { owner.claim() } else { shares::claim_of(owner.teams().next()) };
        let owner = owner::encode(owner.scope());
        alerts.retain_mut(|Incoming(_, record)| {
            record.owner.clone_from(&owner);
            record.claim.clone_from(&claim);
            // Nobody would see the error, and the alert matters more than its text.
            if origin == Origin::Rule && record.encoded_len() > ALERT_BYTES_MAX {
                record.annotations = Default::default();
            }
            let fits = record.encoded_len() <= ALERT_BYTES_MAX;
            if !fits {
                rejections.add(format!("an alert has more than {ALERT_BYTES_MAX} bytes"));
            }
            fits
        });
        let limit = self.limit(tenant, origin);
        let too_many = limit.to_string();
        let priority = if origin == Origin::Rule && alerts.len() <= FEW_ALERTS {
            Priority::High
        } else {
            Priority::Normal
        };
        let sent = alerts.len();
        let max = self.keep_fair_shares(tenant, origin, &mut alerts, limit);
        rejections.is_over_limit |= alerts.len() < sent;
        (alerts.len()..sent).for_each(|_| rejections.add(&too_many));
        let mut rest = alerts.as_slice();
        while !rest.is_empty() {
            let count = self.state(&self.tenant(tenant)).alerts.len();
            let batch = Batch { tenant, incarnation, origin, alerts: rest, now: self.clock.now() };
            let (mut free, mut full) = (max.saturating_sub(count).min(rest.len()), None::<String>);
            let share = self.byte_share(tenant, &alerts_prefix(tenant), &claim, 0);
            // Takes fewer new alerts until they fit. Known ones must still be refreshed and resolved.
            let written = loop {
                let room = match &full {
                    Some(reason) if free == 0 => Room::Full(reason),
                    reason => Room::For(free, reason.as_ref().unwrap_or(&too_many)),
                };
                let may_grow = matches!(room, Room::For(..));
                let write = |table: &Table, transaction: &mut Transaction| {
                    if may_grow {
                        transaction.limit_growth(share.max, priority, alerts_prefix(tenant));
                    }
                    Ok(batch.write(room, table, transaction))
                };
                let written = self.store.update(write).await;
                match written {
                    Err(KvError::Limit(reason)) if may_grow => {
                        (free, full) = (free / 2, Some(share.explain(&reason)))
                    }
                    written => break written,
                }
            };
            let (taken, refused) = written.map_err(store_error)?;
            rejections.is_over_limit |= !refused.is_empty();
            refused.into_iter().for_each(|reason| rejections.add(reason));
            rest = rest.get(taken..).unwrap_or_default();
        }
        metrics::add(&self.counters.alerts_rejected, rejections.count);
        let class =
            if rejections.is_over_limit { ErrorClass::TooManyRequests } else { ErrorClass::BadRequest };
        if rejections.count == 0 {
            Ok(())
        } else {
            Err(WriteError::new(class, rejections.reasons.join("\n")))
        }
    }

    /// A rule has found memory for its alerts already.
    fn limit(&self, tenant: &TenantId, origin: Origin) -> Limit {
        let stated = Some(self.limits.of(tenant).max_alerts).filter(|max| *max > 0).unwrap_or(usize::MAX);
        let fitting = self.state(&self.tenant(tenant)).fitting_alerts();
        if origin == Origin::Api && fitting < stated { Limit::Memory(fitting) } else { Limit::Stated(stated) }
    }

    /// Removes the new alerts that exceed both the limit and the share of their place. Returns the limit for the rest.
    fn keep_fair_shares(
        &self,
        tenant: &TenantId,
        origin: Origin,
        alerts: &mut Vec<Incoming>,
        limit: Limit,
    ) -> usize {
        let (Limit::Stated(max) | Limit::Memory(max)) = limit;
        let (tenant, now) = (self.tenant(tenant), self.clock.now());
        let state = self.state(&tenant);
        let is_new = |Incoming(id, record): &Incoming| {
            !state.alerts.contains_key(id) && merge(None, record, origin, now).is_some()
        };
        if state.alerts.len() + alerts.len() <= max || !alerts.iter().any(is_new) {
            return max;
        }
        let mut shares = Shares::from_iter(state.alerts.values().map(|alert| alert.record.place()));
        // In turns, so that a storm does not take the room that the others then need above the limit.
        let placed = alerts.drain(..).map(|alert| (Place::of_labels(&alert.1.labels), alert));
        *alerts = Queue::from_iter(placed).collect();
        let mut added = HashSet::default();
        let mut names: HashSet<_> = state.alerts.values().map(|alert| name_hash(&alert.labels)).collect();
        alerts.retain(|alert @ Incoming(id, record)| {
            if !is_new(alert) || added.contains(id) {
                return true;
            }
            let place = record.place();
            let name = name_hash(&Labels::from_canonical(record.labels.clone()).unwrap_or_default());
            // Nobody has chosen the limit of memory, so it must not silence another rule of the sender.
            let is_first = matches!(limit, Limit::Memory(_))
                && !names.contains(&name)
                && shares.counted() < max + max / 2;
            let fits = shares.counted() < max || is_first || shares.is_owed(place, max);
            if fits {
                names.insert(name);
                shares.add(place);
                added.insert(*id);
            }
            fits
        });
        max.max(shares.counted())
    }
}

fn name_hash(labels: &Labels) -> u64 {
    xxhash_rust::xxh3::xxh3_64(labels.get("alertname").unwrap_or_default().as_bytes())
}

impl AlertRecord {
    /// A team's own alerts have one share, since it could invent namespaces that match its patterns.
    fn place(&self) -> Place {
        match shares::holder(&self.claim).as_str() {
            "" => Place::of_labels(&self.labels),
            team => shares::place(team),
        }
    }
}

struct Batch<'a> {
    tenant: &'a TenantId,
    incarnation: Option<&'a Incarnation>,
    origin: Origin,
    alerts: &'a [Incoming],
    now: i64,
}

impl Batch<'_> {
    /// Writes the first alerts. Returns how many it has handled, and the reason for each that it has refused.
    fn write(
        &self,
        mut room: Room<'_>,
        table: &Table,
        transaction: &mut Transaction,
    ) -> (usize, Vec<String>) {
        if let Some(incarnation) = self.incarnation {
            transaction.during(incarnation);
        }
        let (mut written, mut refused, mut taken) = (HashMap::default(), Vec::new(), 0);
        for Incoming(id, incoming) in self.alerts {
            if transaction.bytes() >= BATCH_BYTES {
                break;
            }
            taken += 1;
            let key = Key::Alert(*id).of(self.tenant);
            let old: Option<AlertRecord> = written.get(id).cloned().or_else(|| read(table, &key));
            let Some(mut new) = merge(old.as_ref(), incoming, self.origin, self.now) else { continue };
            let refusal = match (&old, &mut room) {
                (Some(old), _) if old.labels != new.labels => Some("another alert has the same fingerprint"),
                (None, Room::For(0, reason) | Room::Full(reason)) => Some(*reason),
                (None, Room::For(free, _)) => {
                    *free -= 1;
                    None
                }
                (Some(old), Room::Full(_)) => {
                    (new.annotations, new.generator_url) =
                        (old.annotations.clone(), old.generator_url.clone());
                    new.owner.clone_from(&old.owner);
                    new.claim.clone_from(&old.claim);
                    None
                }
                (Some(_), Room::For(..)) => None,
            };
            if let Some(reason) = refusal {
                refused.push(reason.to_owned());
                continue;
            }
            put(transaction, self.tenant, *id, old.as_ref(), &new);
            written.insert(*id, new);
        }
        (taken, refused)
    }
}

/// Writes an alert, and its history if a posted one has fired or resolved.
pub fn put(
    transaction: &mut Transaction,
    tenant: &TenantId,
    id: u64,
    old: Option<&AlertRecord>,
    new: &AlertRecord,
) {
    transaction.put(Key::Alert(id).of(tenant), new.encode_to_vec());
    if new.is_posted && old.is_none_or(|old| old.is_resolved != new.is_resolved) {
        let transition = Transition {
            time: new.updated_at,
            active_at: new.starts_at,
            state: if new.is_resolved { history::RESOLVED } else { history::FIRING }.to_owned(),
            labels: new.labels.clone(),
            annotations: new.decode_annotations(),
            generator_url: new.url().to_owned(),
            ..Transition::default()
        };
        history::record(transaction, tenant, &transition);
    }
}

/// What is stored after an alert arrives. `None` if nothing changes.
fn merge(old: Option<&AlertRecord>, incoming: &AlertRecord, origin: Origin, now: i64) -> Option<AlertRecord> {
    let is_posted = origin == Origin::Api;
    let is_resolved = incoming.ends_at.is_some_and(|end| !is_posted || end <= now);
    let mut new = AlertRecord { is_posted, is_resolved, updated_at: now, since: now, ..incoming.clone() };
    // Senders repeat a resolution for a while. It counts only if the alert fires.
    let Some(old) = old else { return (!is_resolved).then_some(new) };
    if is_resolved && old.is_resolved {
        return None;
    }
    match (old.is_posted, is_posted) {
        (true, true) if overlap(old, &new, now) => {
            new.starts_at = new.starts_at.min(old.starts_at);
            if !is_resolved && !old.has_default_end {
                new.ends_at = new.ends_at.max(old.ends_at);
            }
        }
        // While a rule fires an alert, only the rule changes it.
        (false, true) if !old.is_resolved => return None,
        (true, false) if is_resolved => return None,
        // The end of an earlier episode.
        (false, false) if new.ends_at.is_some_and(|end| end < old.starts_at) => return None,
        (false, false) if is_resolved => new.starts_at = old.starts_at,
        _ => {}
    }
    new.since = if old.is_resolved { now.max(old.since + 1) } else { old.since };
    new.lasted = old.lasted;
    if !old.is_resolved && (is_resolved || new.starts_at <= old.starts_at) {
        new.causes.clone_from(&old.causes);
    }
    if is_resolved {
        new.lasted = longest_episode(old, new.ends_at.unwrap_or(now));
        // The group that sends the end may have lost its owner.
        new.owner.clone_from(&old.owner);
        new.claim.clone_from(&old.claim);
    }
    (AlertRecord { updated_at: old.updated_at, ..new.clone() } != *old).then_some(new)
}

/// Whether one end of `new` lies within `old`.
fn overlap(old: &AlertRecord, new: &AlertRecord, now: i64) -> bool {
    let end = old.ends_at.unwrap_or(i64::MAX);
    // It may fire beyond its end, while its sender has time to post it again.
    let end = if old.is_resolved { end } else { end.max(now + 1) };
    [Some(new.starts_at), new.ends_at].into_iter().flatten().any(|time| old.starts_at < time && time < end)
}

/// The value of `lasted` once the firing episode of `record` ends.
pub fn longest_episode(record: &AlertRecord, end: i64) -> i64 {
    record.lasted.max(end.saturating_sub(record.starts_at.min(record.since)))
}
