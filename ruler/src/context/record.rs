//! Records the cause that an alert was given, so that its incident has it too, and a successor does not replace it with a worse one.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use sextant_alert::{
    Annotations, CAUSE_OBJECT, fingerprint,
    history::{self, Transition},
    owner,
};
use sextant_incidents::{CAUSE_NAMES, DIAGNOSED, Grade, makes_incident};
use sextant_kv::{KvError, Priority, Store};
use sextant_model::{Labels, ScopedTenant, clock};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep},
};

use super::ENTRIES_MAX;
use crate::metrics::RulerMetrics;

/// Of the alerts that share a search. The others are about the same workload, which puts them into its incident.
const ALERTS_MAX: usize = 16;
/// An unchanged cause is recorded again after this time, since a query of incidents reads only a day back.
const REPEAT: Duration = Duration::from_secs(6 * 3600);
/// A cause takes a few kilobytes at most, so this many fit a commit.
const BATCH_CAUSES: usize = 64;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A cause that an alert was given in the scope of `tenant`. Times are milliseconds.
pub(crate) struct Given {
    pub(super) tenant: ScopedTenant,
    pub(super) labels: Labels,
    pub(super) since: i64,
    pub(super) time: i64,
    pub(super) annotations: Arc<Annotations>,
}

pub(crate) fn channel() -> (mpsc::Sender<Given>, mpsc::Receiver<Given>) {
    mpsc::channel(ENTRIES_MAX)
}

/// The alerts that share a search, by their labels and their start in milliseconds, each with what was last recorded.
#[derive(Default)]
pub(super) struct Alerts(HashMap<(Labels, i64), Option<Recorded>>);

struct Recorded {
    object: String,
    grade: Grade,
    at: Instant,
}

impl Alerts {
    pub(super) fn add(&mut self, labels: &Labels, since: i64) {
        if self.0.len() < ALERTS_MAX
            && !self.0.contains_key(&(labels.clone(), since))
            && makes_incident(|name| labels.get(name))
        {
            // The caller's labels may share the memory of a large value.
            self.0.insert((Labels::from_trusted_bytes(labels.as_bytes()), since), None);
        }
    }

    /// Queues the cause for the alerts to which it is new. What does not fit the queue is tried again at the next call.
    pub(super) fn record(
        &mut self,
        queue: &mpsc::Sender<Given>,
        tenant: &ScopedTenant,
        annotations: &Arc<Annotations>,
    ) {
        let Some(grade) = Grade::of(annotations).filter(|grade| grade.is_timely) else { return };
        let Some(object) = annotations.get(CAUSE_OBJECT) else { return };
        let is_current =
            |last: &Recorded| last.object == *object && last.grade == grade && last.at.elapsed() < REPEAT;
        for ((labels, since), last) in
            self.0.iter_mut().filter(|(_, last)| !last.as_ref().is_some_and(is_current))
        {
            let given = Given {
                tenant: tenant.clone(),
                labels: labels.clone(),
                since: *since,
                time: clock::now_ms(),
                annotations: annotations.clone(),
            };
            if queue.try_send(given).is_ok() {
                *last = Some(Recorded { object: object.clone(), grade, at: Instant::now() });
            }
        }
    }
}

/// Commits the queued causes to the history, and never returns. It needs no lease, as each ruler records what it has found.
pub(crate) async fn run(store: &Store, mut queue: mpsc::Receiver<Given>, metrics: &RulerMetrics) {
    let mut waiting = Vec::new();
    while queue.recv_many(&mut waiting, BATCH_CAUSES).await > 0 {
        while let Some(tenant) = waiting.first().map(|given| given.tenant.as_str().to_owned()) {
            // A commit is about one tenant, and changes each alert once.
            let mut alerts = Vec::new();
            let (batch, rest): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|given: &Given| {
                let id = fingerprint(&given.labels);
                let fits = given.tenant.as_str() == tenant && !alerts.contains(&id);
                alerts.push(id);
                fits
            });
            waiting = rest;
            while let Err(error) = commit(store, &tenant, &batch).await {
                if !matches!(error, KvError::Unavailable(_)) {
                    tracing::debug!(tenant, %error, "cannot record the causes of alerts");
                    metrics.dropped_history_rows.fetch_add(batch.len() as u64, Relaxed);
                    break;
                }
                sleep(RETRY_PAUSE).await;
            }
        }
    }
    // The end of this task would stop the ruler, which must first give up its leases.
    std::future::pending().await
}

async fn commit(store: &Store, tenant: &str, batch: &[Given]) -> Result<(), KvError> {
    let committed = store.update(|table, transaction| {
        // The tenant may have been deleted meanwhile.
        if table.scan(&format!("{tenant}/")).next().is_none() {
            return Ok(());
        }
        transaction.during(&table.incarnation(tenant));
        transaction.limit_growth(0, Priority::Low, history::prefix(tenant));
        for Given { tenant, labels, since, time, annotations } in batch {
            let mut cause = Annotations::clone(annotations);
            cause.retain(|name, _| CAUSE_NAMES.contains(&name.as_str()));
            sextant_alertmanager::keep_cause(table, transaction, (tenant, labels, *since), &cause);
            cause.retain(|_, text| !text.is_empty());
            let row = Transition {
                time: *time,
                active_at: *since,
                state: DIAGNOSED.to_owned(),
                labels: Bytes::copy_from_slice(labels.as_bytes()),
                annotations: cause,
                rule_group: owner::encode(tenant.scope()),
                ..Transition::default()
            };
            history::record(transaction, tenant, &row);
        }
        Ok(())
    });
    committed.await
}
