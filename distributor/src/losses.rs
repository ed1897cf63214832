//! Counts rejected and dropped rows by cluster and namespace, and reports them to a shard, which keeps the totals (ADR 44).
//!
//! A request that loses no row costs nothing here. What was not reported yet is lost if the process is killed.

use std::{collections::BTreeMap, time::Duration};

use arrow_array::RecordBatch;
use bytes::Bytes;
use futures::{StreamExt, stream};
use hashbrown::HashMap;
use parking_lot::Mutex;
use sextant_model::{Labels, NO_START, ScopedTenant, TenantId, place::counted_pairs};
use sextant_proto::WriteRequest;
use sextant_shard::{
    BatchHeader, Routes, WriteBatchBuilder,
    volume::{NAME_BYTES_MAX, OTHER, SERIES_REPORT, key, place_runs},
};

use crate::{
    Distributor,
    usage::{Reason, Rejected},
    workspace::Workspace,
};

/// Of a request, and of a tenant between two reports. Further places share a key.
const KEYS_MAX: usize = 2_000;
/// Of a report, which then fits the smallest WAL segment.
const REPORT_KEYS_MAX: usize = 500;
const TENANTS_MAX: usize = 10_000;
const CONCURRENT_TENANTS: usize = 8;
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// What one request has lost: rows by reason, cluster and namespace.
#[derive(Debug, Default)]
pub(crate) struct Lost {
    rows: BTreeMap<Reason, HashMap<String, HashMap<String, u64>>>,
    keys: usize,
}

impl Lost {
    pub(crate) fn add(&mut self, place: [&str; 2], reason: Reason, rows: u64) {
        let [cluster, namespace] = place.map(|name| if name.len() > NAME_BYTES_MAX { OTHER } else { name });
        let clusters = self.rows.entry(reason).or_default();
        if let Some(sum) = clusters.get_mut(cluster).and_then(|namespaces| namespaces.get_mut(namespace)) {
            return *sum += rows;
        }
        self.keys += 1;
        let [cluster, namespace] = if self.keys > KEYS_MAX { [OTHER; 2] } else { [cluster, namespace] };
        *clusters.entry_ref(cluster).or_default().entry_ref(namespace).or_default() += rows;
    }

    /// Adds the rows of a table for which `is_lost` holds.
    pub(crate) fn add_rows(&mut self, batch: &RecordBatch, reason: Reason, is_lost: impl Fn(&usize) -> bool) {
        for (place, rows) in place_runs(batch) {
            if let count @ 1.. = rows.filter(&is_lost).count() {
                self.add(place, reason, count as u64);
            }
        }
    }

    /// Adds those of a request's `total` rejections whose place is unknown.
    pub(crate) fn complete(mut self, known: &Rejected, total: u64) -> Self {
        for (reason, rows) in known.with_total(total) {
            let placed: u64 =
                self.rows.get(&reason).into_iter().flat_map(HashMap::values).flat_map(HashMap::values).sum();
            if rows > placed {
                self.add(["", ""], reason, rows - placed);
            }
        }
        // The rate limiter counts these.
        self.rows.remove(&Reason::RateLimit);
        self
    }
}

impl Workspace {
    /// Records lost items of a series.
    pub(crate) fn lose(&mut self, row: u32, decoded: Option<&WriteRequest>, reason: Reason, items: u64) {
        let mut lost = std::mem::take(&mut self.lost);
        let names = counted_pairs(self.pairs(row, decoded).unwrap_or_default());
        lost.add(self.counted(row, names), reason, items);
        self.lost = lost;
    }

    /// Records all items of the series for which `is_lost` holds.
    pub(crate) fn lose_series(
        &mut self,
        decoded: Option<&WriteRequest>,
        reason: Reason,
        is_lost: impl Fn(&Self, u32) -> bool,
    ) {
        let rows = Vec::from_iter(
            self.rows.items(&self.rows.all_items()).map(|item| item.row).filter(|row| is_lost(self, *row)),
        );
        for items in rows.chunk_by(PartialEq::eq) {
            self.lose(items[0], decoded, reason, items.len() as u64);
        }
    }
}

#[derive(Debug, Default)]
struct Pending {
    /// By key, the time of the first row and the number of rows.
    counts: HashMap<Labels, (i64, u64)>,
    /// Reports that a shard has not confirmed. They are sent again unchanged, so that they count once.
    unconfirmed: Vec<Bytes>,
}

/// What each tenant has lost since its last report.
#[derive(Debug, Default)]
pub(crate) struct Losses(Mutex<HashMap<TenantId, Pending>>);

impl Losses {
    pub(crate) fn add(
        &self,
        tenant: &ScopedTenant,
        signal: &str,
        place: [&str; 2],
        reason: Reason,
        rows: u64,
        now_ms: i64,
    ) {
        if rows == 0 {
            return;
        }
        // A team must not raise another's counts.
        let is_own = tenant.scope().is_none_or(|scope| scope.contains(place[0], place[1]));
        let mut labels = key(signal, if is_own { place } else { ["", ""] }, reason.label());
        let mut tenants = self.0.lock();
        if tenants.len() >= TENANTS_MAX && !tenants.contains_key(tenant.id()) {
            return;
        }
        let counts = &mut tenants.entry(tenant.id().clone()).or_default().counts;
        if counts.len() >= KEYS_MAX && !counts.contains_key(&labels) {
            labels = key(signal, [OTHER; 2], reason.label());
        }
        counts.entry(labels).or_insert((now_ms, 0)).1 += rows;
    }
}

impl Distributor {
    /// Counts what a request has lost.
    pub(crate) fn count_lost(&self, tenant: &ScopedTenant, signal: &'static str, lost: Lost) {
        for (reason, clusters) in lost.rows {
            for (cluster, namespaces) in &clusters {
                for (namespace, &rows) in namespaces {
                    self.losses.add(tenant, signal, [cluster, namespace], reason, rows, self.now_ms());
                    if reason == Reason::Dropped {
                        self.usage()
                            .update(tenant, |usage| *usage.dropped.entry(signal).or_default() += rows);
                    }
                }
            }
        }
    }

    /// Reports at an interval, and once more after `stop`.
    pub(crate) async fn report_losses_until(&self, stop: impl Future<Output = ()>) {
        let reports = async {
            loop {
                tokio::time::sleep(REPORT_INTERVAL).await;
                self.report_losses().await;
            }
        };
        tokio::select! {
            () = stop => {}
            () = reports => {}
        }
        let _ = tokio::time::timeout(REPORT_INTERVAL, self.report_losses()).await;
    }

    /// Sends the counts of rejected and dropped rows to the shards.
    #[doc(hidden)]
    pub async fn report_losses(&self) {
        let reports = Vec::from_iter(self.losses.0.lock().keys().map(|tenant| self.report(tenant.clone())));
        stream::iter(reports).buffer_unordered(CONCURRENT_TENANTS).collect::<()>().await;
        self.losses
            .0
            .lock()
            .retain(|_, pending| !pending.counts.is_empty() || !pending.unconfirmed.is_empty());
    }

    async fn report(&self, tenant: TenantId) {
        let routes = self.shards().routes_of(&tenant);
        let Some(&shard) = routes.shards(routes.period(Routes::PINNED_MS)).first() else { return };
        let batches = self
            .losses
            .0
            .lock()
            .get_mut(&tenant)
            .map(|pending| pending.reports(tenant.as_str(), self.now_ms()));
        for batch in batches.unwrap_or_default() {
            if let Err(error) = self.shards().append(shard, batch.clone()).await {
                return tracing::debug!(%tenant, %error, "cannot report rejected and dropped rows");
            }
            if let Some(pending) = self.losses.0.lock().get_mut(&tenant) {
                pending.unconfirmed.retain(|other| *other != batch);
            }
        }
    }
}

impl Pending {
    fn reports(&mut self, tenant: &str, now_ms: i64) -> Vec<Bytes> {
        if self.unconfirmed.is_empty() {
            for counts in Vec::from_iter(self.counts.drain()).chunks(REPORT_KEYS_MAX) {
                let mut builder = WriteBatchBuilder::default();
                for (labels, (since_ms, rows)) in counts {
                    let series = builder.new_series(labels.as_bytes(), SERIES_REPORT);
                    builder.sample(series, *since_ms, *rows as f64, NO_START);
                }
                let header = BatchHeader {
                    tenant,
                    write_id: rand::random(),
                    epoch: 0,
                    max_series: 0,
                    ooo_window_ms: -1,
                    now_ms,
                };
                self.unconfirmed.push(builder.finish(&header));
            }
        }
        self.unconfirmed.clone()
    }
}
