//! Sends a group's committed alerts: at once when they change, and again every minute.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use prost::Message;
use sextant_alert::Alert;
use sextant_kv::Table;
use sextant_model::{ErrorClass, Labels};
use sextant_rules::RESOLVED_RETENTION;
use tokio::time::{Instant, sleep_until};

use super::{
    Held,
    context::{POLL, POLLED_FOR},
    save::COMMIT_BYTES,
};
use crate::{
    backoff::BACKOFF,
    keys::{self, ACTIVE, ENDED, STATUS},
    messages::{ActiveAlert, Destination, EndedAlert, Status},
};

const RESEND: Duration = Duration::from_secs(60);
/// An external Alertmanager lets an alert expire after this many missed intervals or resends.
const RESENDS_UNTIL_EXPIRY: i64 = 4;
const BATCH_ALERTS: usize = 1000;

/// A stored alert as Alertmanagers get it.
struct Notice {
    key: String,
    /// That of an `EndedAlert`.
    revision: Option<u64>,
    alert: Alert,
    to_builtin: bool,
    /// Changes when the alert must be sent again at once.
    version: u64,
}

/// Which version of each alert was sent, and when.
#[derive(Default)]
struct Sent(HashMap<String, (u64, Instant)>);

impl Sent {
    /// Keeps the notices that are due, and forgets alerts that are gone.
    fn select_due(&mut self, notices: &mut Vec<Notice>) {
        let mut before = std::mem::take(&mut self.0);
        notices.retain(|notice| match before.remove_entry(&notice.key) {
            Some((key, (version, at))) if version == notice.version && at.elapsed() < RESEND => {
                self.0.insert(key, (version, at));
                false
            }
            _ => true,
        });
    }

    fn add(&mut self, notices: &[Notice], at: Instant) {
        self.0.extend(notices.iter().map(|notice| (notice.key.clone(), (notice.version, at))));
    }

    fn next_resend(&self) -> Option<Instant> {
        self.0.values().map(|(_, at)| *at + RESEND).min()
    }
}

pub(super) async fn until(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Held<'_> {
    /// The firing alerts. A rule's annotations count toward their version only if `follows_annotations`.
    /// Heartbeats have an end while rules cannot be evaluated, so that a dead man's switch notices.
    fn firing(&self, table: &Table, follows_annotations: bool) -> Vec<Notice> {
        let (prefix, names) = (self.id.key(ACTIVE), self.names.lock());
        let owner = hash(self.owner().scope());
        let failing_since = if names.heartbeats.is_empty() { None } else { self.failing_since(table) };
        let notices = keys::scan(table, &prefix).filter_map(|(key, stored): (_, ActiveAlert)| {
            let labels = Labels::from_canonical(stored.sent_labels.clone()).ok().filter(|l| !l.is_empty())?;
            let starts_at = stored.fired_at?;
            let generator_url = self.generator_url(&names, stored.rule).unwrap_or_default();
            let annotations = follows_annotations.then_some(&stored.annotations);
            let ends_at =
                failing_since.filter(|_| names.heartbeats.contains(&stored.rule)).map(|at| at.max(starts_at));
            Some(Notice {
                key: key.to_owned(),
                revision: None,
                version: hash((&labels, starts_at, ends_at.is_some(), &stored.context, annotations, owner)),
                alert: Alert {
                    labels,
                    annotations: stored.all_annotations(),
                    starts_at,
                    ends_at,
                    generator_url,
                },
                to_builtin: stored.to_builtin,
            })
        });
        notices.collect()
    }

    fn ended(&self, table: &Table) -> Vec<Notice> {
        let prefix = self.id.key(ENDED);
        let notices = keys::scan(table, &prefix).map(|(key, stored)| {
            let EndedAlert { sent_labels, to_builtin, annotations, starts_at, ends_at, generator_url } =
                stored;
            let labels = Labels::from_canonical(sent_labels).unwrap_or_default();
            Notice {
                key: key.to_owned(),
                revision: table.revision_of(key),
                version: hash(ends_at),
                alert: Alert { labels, annotations, starts_at, ends_at: Some(ends_at), generator_url },
                to_builtin,
            }
        });
        notices.collect()
    }

    /// The labels under which any group of the tenant fires, and whether the built-in Alertmanager gets them. To Alertmanagers, equal
    /// labels are one alert, which ends only when no rule has it.
    fn firing_in_tenant(&self, table: &Table) -> HashMap<Bytes, bool> {
        let (prefix, mut firing) = (keys::prefix(&self.id.tenant, ACTIVE), HashMap::new());
        for (_, Destination { sent_labels, to_builtin }) in keys::scan(table, &prefix) {
            *firing.entry(sent_labels).or_default() |= to_builtin;
        }
        firing
    }

    /// Never returns. It does not wait for the store, since alerts would expire during an outage.
    pub(super) async fn send_to_externals(&self) {
        let (mut changes, mut settings) = (self.signals.alerts.subscribe(), self.ruler.delivery.subscribe());
        let (tenant, mut sent) = (&self.id.tenant, Sent::default());
        loop {
            let (delivery, mut next_poll) = (settings.borrow_and_update().clone(), None);
            if delivery.externals(tenant).next().is_some() {
                let (alerts, valid_until) = self.due_for_externals(&mut sent, &mut next_poll);
                for external in delivery.externals(tenant).filter(|_| !alerts.is_empty()) {
                    external.enqueue(tenant, &alerts, valid_until);
                }
            }
            tokio::select! {
                _ = changes.changed() => {}
                _ = settings.changed() => sent = Sent::default(),
                () = until(next_poll.or(sent.next_resend())) => {}
            }
        }
    }

    /// Sets `next_poll` while the findings of a team, which are not stored, may still arrive.
    fn due_for_externals(&self, sent: &mut Sent, next_poll: &mut Option<Instant>) -> (Vec<Arc<Alert>>, i64) {
        let table = self.store().view();
        let mut notices = self.firing(&table, false);
        notices.extend(self.ended(&table));
        for Notice { alert, version, .. } in &mut notices {
            if let Some(found) = self.confine_findings(alert).filter(|_| alert.ends_at.is_none()) {
                *version ^= hash(found);
                if self.ruler.clock.now() < alert.starts_at + POLLED_FOR {
                    *next_poll = Some(Instant::now() + POLL);
                }
            }
        }
        sent.select_due(&mut notices);
        sent.add(&notices, Instant::now());
        if notices.iter().any(|notice| notice.revision.is_some()) {
            let firing = self.firing_in_tenant(&table);
            notices.retain(|Notice { alert, revision, .. }| {
                revision.is_none() || !firing.contains_key(alert.labels.as_bytes())
            });
        }
        let interval = keys::read(&table, &self.id.key(STATUS)).map_or(0, |status: Status| status.interval);
        let validity = RESENDS_UNTIL_EXPIRY * interval.max(RESEND.as_millis() as i64);
        (
            notices.into_iter().map(|notice| Arc::new(notice.alert)).collect(),
            self.ruler.clock.now() + validity,
        )
    }

    /// Also deletes ended alerts when they are done with. Returns on `stop`.
    pub(super) async fn send_to_builtin(&self) {
        let mut changes = self.signals.alerts.subscribe();
        let (mut sent, mut backoff) = (Sent::default(), BACKOFF);
        while !self.stop.is_cancelled() {
            changes.mark_unchanged();
            let result = Box::pin(self.round(&mut sent)).await;
            let wait = async {
                if let Err(error) = result {
                    if backoff.is_first() {
                        tracing::warn!(tenant = %self.id.tenant, error, "cannot pass alerts to the Alertmanager; retrying");
                    }
                    return tokio::time::sleep(backoff.next_delay()).await;
                }
                backoff = BACKOFF;
                let expiry = self.id.has(&self.store().view(), ENDED).then(|| Instant::now() + RESEND);
                tokio::select! {
                    _ = changes.changed() => {}
                    () = until(sent.next_resend().or(expiry)) => {}
                }
            };
            self.stop.run_until_cancelled(wait).await;
        }
    }

    async fn round(&self, sent: &mut Sent) -> Result<(), String> {
        if ![ACTIVE, ENDED].iter().any(|part| self.id.has(&self.store().view(), part)) {
            *sent = Sent::default();
            return Ok(());
        }
        // The copy of a ruler that was cut off may have alerts that the next holder has resolved.
        let Some(synced) = self.stop.run_until_cancelled(self.store().sync()).await else { return Ok(()) };
        synced.map_err(|e| e.to_string())?;
        let mut result = self.send_ended().await;
        let mut notices = self.firing(&self.store().view(), true);
        notices.retain(|notice| notice.to_builtin);
        sent.select_due(&mut notices);
        let now = Instant::now();
        for batch in notices.chunks(BATCH_ALERTS).take_while(|_| !self.stop.is_cancelled()) {
            let delivered = self.deliver(batch.iter().map(|notice| notice.alert.clone()).collect()).await;
            result = result.and(delivered.map(|()| sent.add(batch, now)));
            let mut backoff = BACKOFF;
            while self.take_back(batch).await.is_err() && !self.signals.end.is_cancelled() {
                self.signals.end.run_until_cancelled(tokio::time::sleep(backoff.next_delay())).await;
            }
        }
        result
    }

    /// Resolves alerts that another ruler resolved while this one was sending them as firing.
    async fn take_back(&self, batch: &[Notice]) -> Result<(), String> {
        self.store().sync().await.map_err(|e| e.to_string())?;
        let gone: Vec<_> = {
            let table = self.store().view();
            let mut gone = batch.iter().filter(|notice| table.get(&notice.key).is_none()).peekable();
            if gone.peek().is_none() {
                return Ok(());
            }
            let mut known = self.firing_in_tenant(&table);
            let prefix = self.id.key(ENDED);
            for (_, Destination { sent_labels, to_builtin }) in keys::scan(&table, &prefix) {
                *known.entry(sent_labels).or_default() |= to_builtin;
            }
            let gone = gone.filter(|notice| known.get(notice.alert.labels.as_bytes()) != Some(&true));
            gone.map(|notice| Alert { ends_at: Some(self.ruler.clock.now()), ..notice.alert.clone() })
                .collect()
        };
        self.deliver(gone).await
    }

    async fn send_ended(&self) -> Result<(), String> {
        let (ended, firing) = {
            let table = self.store().view();
            let ended = self.ended(&table);
            let firing = if ended.is_empty() { HashMap::new() } else { self.firing_in_tenant(&table) };
            (ended, firing)
        };
        let fires = |notice: &Notice| firing.get(notice.alert.labels.as_bytes()).copied();
        // External Alertmanagers confirm nothing, so they get a resolved alert repeatedly, as from Prometheus.
        let has_externals = self.delivery().expects_externals(&self.id.tenant);
        let kept_from = has_externals.then(|| self.ruler.clock.now() - RESOLVED_RETENTION);
        for batch in ended.chunks(BATCH_ALERTS).take_while(|_| !self.stop.is_cancelled()) {
            let unsent = batch.iter().filter(|notice| notice.to_builtin && fires(notice) != Some(true));
            self.deliver(unsent.map(|notice| notice.alert.clone()).collect()).await?;
            let done = self.try_commit(|table, transaction| {
                for notice in batch.iter().filter(|notice| table.revision_of(&notice.key) == notice.revision)
                {
                    if kept_from.is_none() || notice.alert.ends_at < kept_from || fires(notice).is_some() {
                        transaction.delete(&notice.key);
                    } else if notice.to_builtin
                        && transaction.bytes() < COMMIT_BYTES
                        && let Some(stored) = keys::read(table, &notice.key)
                    {
                        transaction
                            .put(&notice.key, EndedAlert { to_builtin: false, ..stored }.encode_to_vec());
                    }
                }
            });
            done.await.map_err(|e| e.to_string())?;
        }
        Ok(())
    }

    /// Fails only if a retry may succeed.
    async fn deliver(&self, alerts: Vec<Alert>) -> Result<(), String> {
        if alerts.is_empty() {
            return Ok(());
        }
        let (tenant, owner) = (&self.id.tenant, self.owner());
        let result = self.ruler.dependencies.alertmanager.send(&owner, &alerts, &self.incarnation).await;
        self.ruler.counters.count(tenant, |counts| match result {
            Ok(()) => counts.sent_alerts += alerts.len() as u64,
            Err(_) => counts.failed_sends += 1,
        });
        match result {
            Err(_) if !self.incarnation.is_current(&self.store().view()) => Ok(()),
            Err(error) if error.class == ErrorClass::BadRequest => {
                tracing::warn!(%tenant, %error, "the Alertmanager rejected alerts");
                Ok(())
            }
            result => result.map_err(|error| error.reason),
        }
    }
}
