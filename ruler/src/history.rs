//! Moves alert history from the alerting state to the table `alerts`. A row that is written twice counts once.

mod checkpoints;

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use arrow_array::{Float64Array, RecordBatch};
use async_trait::async_trait;
use prost::Message;
use sextant_alert::{
    fingerprint,
    history::{Transition, prefix},
    scope::place,
};
use sextant_history::Rows;
use sextant_kv::{KvError, Lease, STORE_BYTES_MAX, Store, scope};
use sextant_model::{ErrorClass, Labels, ScopedTenant, TenantId, place::ORIGIN_LABEL};
use sextant_proto::{WriteError, WriteFence};
use sextant_security::Authenticator;
use sextant_tables::{ArrowError, Table, alerts};

use crate::metrics::RulerMetrics;

/// Collects more rows per write.
const PAUSE: Duration = Duration::from_secs(1);
const BATCH_BYTES: usize = 2 << 20;
/// While the table is unavailable, a tenant's oldest rows are dropped beyond this, to leave room for its alerts.
const BACKLOG_BYTES_MAX: usize = 16 << 20;
const BACKLOG_BYTES_MIN: usize = 256 << 10;

/// Stores rows.
#[async_trait]
pub trait RowSink: Send + Sync + 'static {
    /// Returns the number of rows that were rejected for good. The others are durable.
    async fn write_rows(
        &self,
        tenant: &ScopedTenant,
        table: Table,
        rows: RecordBatch,
        fence: WriteFence,
    ) -> Result<u64, WriteError>;
}

pub(crate) struct HistoryWriter {
    pub store: Store,
    pub sink: Arc<dyn RowSink>,
    pub metrics: Arc<RulerMetrics>,
    pub authenticator: Authenticator,
}

impl HistoryWriter {
    pub(crate) async fn run(&self, lease: &Lease) {
        let mut revisions = self.store.watch();
        // The revision at which no tenant had rows.
        let (mut was_failing, mut empty_at) = (false, None);
        loop {
            revisions.mark_unchanged();
            let tenants: Vec<_> = {
                let view = self.store.view();
                let mut scopes: BTreeSet<_> = match empty_at.and_then(|at| view.changed_since(at)) {
                    Some(changed) => changed.map(|(key, _)| scope(key)).collect(),
                    None => view.scopes().map(|(scope, _)| scope).collect(),
                };
                scopes.retain(|scope| view.scan(&prefix(scope)).next().is_some());
                if scopes.is_empty() {
                    empty_at = Some(view.revision());
                }
                scopes.into_iter().filter_map(|scope| TenantId::new(scope).ok()).collect()
            };
            let mut is_failing = false;
            for tenant in &tenants {
                if let Err(reason) = self.move_rows(&tenant.unrestricted(), lease).await {
                    if !was_failing {
                        tracing::warn!(%tenant, reason, "alert history is delayed");
                    }
                    is_failing = true;
                }
            }
            was_failing = is_failing;
            if tenants.is_empty() && revisions.changed().await.is_err() {
                return;
            }
            if tenants.is_empty() || is_failing {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Moves the oldest rows.
    async fn move_rows(&self, tenant: &ScopedTenant, lease: &Lease) -> Result<(), String> {
        let incarnation = self.store.view().incarnation(tenant.as_str());
        let (mut keys, mut records, mut backlog) = (Vec::new(), Vec::new(), 0);
        for (key, value) in self.store.view().scan(&prefix(tenant.as_str())) {
            if backlog < BATCH_BYTES {
                keys.push(key.to_owned());
                records.extend(Transition::decode(value.clone()).ok().and_then(|transition| {
                    Some((Labels::from_canonical(transition.labels.clone()).ok()?, transition))
                }));
            }
            backlog += key.len() + value.len();
        }
        let rows = rows(&records, self.authenticator.has_scopes()).map_err(|error| error.to_string())?;
        // The backlogs of many tenants must not fill the state together.
        let backlog_max =
            BACKLOG_BYTES_MAX.min((STORE_BYTES_MAX / 2).saturating_sub(self.store.view().bytes()) as usize);
        let fence = self.store.write_fence(incarnation);
        let written = match self.sink.write_rows(tenant, alerts::table(), rows, fence).await {
            Ok(rejected) => (records.len() as u64).saturating_sub(rejected),
            Err(error)
                if backlog > backlog_max.max(BACKLOG_BYTES_MIN)
                    || [ErrorClass::BadRequest, ErrorClass::TooLarge].contains(&error.class) =>
            {
                tracing::warn!(tenant = %tenant.id(), %error, rows = keys.len(), "dropping alert history");
                0
            }
            Err(error) => return Err(error.reason),
        };
        let forget = self.store.update(|_, transaction| {
            transaction.fence(lease);
            keys.iter().for_each(|key| transaction.delete(key));
            Ok::<_, KvError>(())
        });
        forget.await.map_err(|error| error.to_string())?;
        self.metrics.history_rows.fetch_add(written, Relaxed);
        self.metrics.dropped_history_rows.fetch_add(keys.len() as u64 - written, Relaxed);
        Ok(())
    }
}

fn rows(records: &[(Labels, Transition)], has_scopes: bool) -> Result<RecordBatch, ArrowError> {
    let values: Float64Array = records.iter().map(|(_, transition)| transition.value).collect();
    let mut rows = Rows::new(records)
        .integer("time", |(_, t)| t.time.saturating_mul(1_000_000))
        .integer("active_at", |(_, t)| t.active_at.saturating_mul(1_000_000))
        .text("state", |(_, t)| &t.state)
        .with("value", Arc::new(values))
        .text("fingerprint", |(labels, _)| format!("{:016x}", fingerprint(labels)))
        .text("rule_group", |(_, t)| &t.rule_group)
        .text("generator_url", |(_, t)| &t.generator_url)
        .attributes("labels", |(labels, _)| {
            labels.iter().map(|(name, value)| (name.into(), value.into())).collect()
        })
        .attributes("annotations", |(_, t)| t.annotations.clone());
    for name in alerts::LABEL_COLUMNS {
        rows = rows.text(name, |(labels, _)| {
            let value = match name {
                // With scopes, no ruler sets the label, and a team could use it to write in another's history.
                "cluster" => labels.get(ORIGIN_LABEL).filter(|_| !has_scopes).or(place(labels)[0]),
                "namespace" => place(labels)[1],
                _ => labels.get(name),
            };
            value.unwrap_or_default()
        });
    }
    rows.finish(alerts::table())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use parking_lot::Mutex;
    use sextant_alert::history::{FIRING, record};
    use sextant_kv::{Leases, testing::connect};

    use super::*;

    #[derive(Default)]
    struct Sink {
        is_down: AtomicBool,
        rows: Mutex<usize>,
    }

    #[async_trait]
    impl RowSink for Sink {
        async fn write_rows(
            &self,
            _: &ScopedTenant,
            _: Table,
            rows: RecordBatch,
            _: WriteFence,
        ) -> Result<u64, WriteError> {
            if self.is_down.load(Relaxed) {
                return Err(WriteError::new(ErrorClass::Unavailable, "down"));
            }
            *self.rows.lock() += rows.num_rows();
            Ok(0)
        }
    }

    #[test]
    fn the_cluster_is_the_alerts_origin_unless_a_team_could_have_set_that() {
        let labels = Labels::from_pairs([("cluster", "search"), (ORIGIN_LABEL, "prod")]).unwrap();
        for (has_scopes, expected) in [(false, "prod"), (true, "search")] {
            let rows = rows(&[(labels.clone(), Transition::default())], has_scopes).unwrap();
            assert_eq!(sextant_tables::texts(&rows["cluster"]).unwrap().value(0), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_firing_alert_gets_a_checkpoint_each_hour() {
        /// Some fields of the scheduler's `ActiveAlert`.
        #[derive(Message)]
        struct Active {
            #[prost(bytes = "vec", tag = "4")]
            labels: Vec<u8>,
            #[prost(int64, optional, tag = "9")]
            fired_at: Option<i64>,
        }
        let (store, sink) =
            (connect(&Arc::default()).0, Arc::new(Sink { is_down: true.into(), ..Sink::default() }));
        let (mut transaction, now) = (store.view().transaction(), sextant_model::clock::now_ms());
        for (name, fired_at) in
            [("Old", Some(0)), ("Watchdog", Some(0)), ("Pending", None), ("New", Some(now))]
        {
            let labels = Labels::from_pairs([("alertname", name)]).unwrap().as_bytes().to_vec();
            let key = format!("anonymous/rules/active/file/0/0/{name}");
            transaction.put(key, Active { labels, fired_at }.encode_to_vec());
        }
        store.commit(transaction).await.unwrap();
        let authenticator = Authenticator::open_to_all();
        let writer = HistoryWriter { store, sink: sink.clone(), metrics: Arc::default(), authenticator };
        tokio::spawn(async move { writer.write_checkpoints().await });
        tokio::time::sleep(Duration::from_secs(90)).await;
        for (minutes, written) in [(5, 0), (2, 1), (50, 1), (10, 2)] {
            tokio::time::sleep(Duration::from_secs(60 * minutes)).await;
            assert_eq!(*sink.rows.lock(), written);
            sink.is_down.store(false, Relaxed);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rows_wait_in_the_state_while_the_table_is_unavailable() {
        let (store, sink) =
            (connect(&Arc::default()).0, Arc::new(Sink { is_down: true.into(), ..Sink::default() }));
        let mut transaction = store.view().transaction();
        for time in 0..3 {
            let transition = Transition { time, state: FIRING.into(), ..Transition::default() };
            record(&mut transaction, &TenantId::anonymous(), &transition);
        }
        store.commit(transaction).await.unwrap();
        let writer = HistoryWriter {
            store: store.clone(),
            sink: sink.clone(),
            metrics: Arc::default(),
            authenticator: Authenticator::open_to_all(),
        };
        tokio::spawn(async move { writer.run(&Leases::alone().hold("").await).await });
        for (stored, waiting) in [(0, 3), (3, 0)] {
            tokio::time::sleep(Duration::from_secs(60)).await;
            assert_eq!((*sink.rows.lock(), store.view().scan("").count()), (stored, waiting));
            sink.is_down.store(false, Relaxed);
        }
    }
}
