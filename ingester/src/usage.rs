//! Stores the counts of a shard's rows as series of their tenant, in the same shard (ADR 44).
//!
//! The series are running totals, so any batch may be lost. They pass no distributor, and so no tenant's limit or rule.

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt, stream};
use sextant_compile_once::compile_once;
use sextant_model::{Labels, LabelsBuilder, METRIC_NAME, NO_START, clock};
use sextant_shard::{
    BatchGuard, BatchHeader, ShardClient, ShardError, WriteBatchBuilder,
    volume::{DROPPED, SERIES_USAGE, place_of},
};
use sextant_tables::Signal;

use crate::{
    Ingester,
    head::{BYTES, DROPPED_ROWS, DeclaredCounters, KEY_LABELS},
    shard::Shard,
};

const ROWS: &str = "sextant_usage_rows_total";
const REJECTED_ROWS: &str = "sextant_usage_rejected_rows_total";
const ACTIVE_SERIES: &str = "sextant_usage_active_series";
const LABEL_VALUES: &str = "sextant_usage_label_values";
const TOP_WORKLOAD_BYTES: &str = "sextant_usage_top_workload_bytes";
const CONFLICTING_SERIES: &str = "sextant_usage_conflicting_series";

/// A batch ends at this size of labels, so that it fits the smallest WAL segment.
const LABEL_BYTES_MAX: usize = 256 << 10;
/// Concurrent tenants share a sync of the WAL.
const TENANTS_MAX: usize = 8;
/// Any tenant's flush can end the epoch.
const ATTEMPTS: usize = 3;
/// A conflict is reported for this much longer than an interval, since publications are not punctual.
const CONFLICT_MARGIN_MS: i64 = 60_000;
const LOGGED_METRICS_MAX: usize = 20;

impl Ingester {
    /// Publishes at an interval, unless that is zero, until the ingester is dropped.
    pub(crate) fn publish_usage_every(self: &Arc<Self>, interval: Duration) {
        let ingester = Arc::downgrade(self);
        tokio::spawn(async move {
            while !interval.is_zero() {
                tokio::time::sleep(interval).await;
                let Some(ingester) = ingester.upgrade() else { return };
                ingester.publish_usage(clock::now_ms(), interval).await;
            }
        });
    }

    /// Stores the usage series of the shards that this node leads.
    #[compile_once]
    pub async fn publish_usage(&self, now_ms: i64, interval: Duration) {
        let shards = self.flusher.shards.all();
        let placed: HashSet<_> = shards.iter().flat_map(|shard| shard.head().placed_tenants()).collect();
        let times = [now_ms - interval.as_millis() as i64, now_ms];
        let of_shard = |shard: Arc<Shard>| {
            let (tenants, placed) = (shard.head().due_tenants(), &placed);
            async move {
                // A new leader's totals could otherwise be lower than those already stored.
                if !tenants.is_empty() && shard.confirm().await.is_ok() {
                    let all =
                        Vec::from_iter(tenants.into_iter().map(|tenant| {
                            self.publish(shard.clone(), placed.contains(&tenant), tenant, times)
                        }));
                    stream::iter(all).buffer_unordered(TENANTS_MAX).collect::<()>().await;
                }
            }
        };
        futures::future::join_all(Vec::from_iter(shards.into_iter().map(of_shard))).await;
    }

    /// A tenant without clusters and namespaces gets only its conflicts.
    async fn publish(&self, shard: Arc<Shard>, is_placed: bool, tenant: Box<str>, times: [i64; 2]) {
        'attempts: for _ in 0..ATTEMPTS {
            let (read, id, all) = (shard.clone(), tenant.clone(), self.flusher.shards.all());
            let batches = move || {
                // A tenant's deletion clears its counters and then ends the epoch, so this is read first.
                let epoch = read.head().epoch();
                let mut groups = if is_placed { series(&read, &id, times[1]) } else { Vec::new() };
                groups.extend(conflicts(&read, &all, &id, times[0] - CONFLICT_MARGIN_MS));
                encode(groups, epoch, &id, times)
            };
            for batch in tokio::task::spawn_blocking(batches).await.unwrap_or_default() {
                match self.append(shard.id, batch).await {
                    Ok(_) => {}
                    Err(ShardError::StaleEpoch { .. }) => continue 'attempts,
                    Err(error) => return tracing::debug!(%tenant, %error, "cannot store the usage series"),
                }
            }
            return;
        }
    }
}

/// A series with its value from before a pause, and its current one.
type Series = (Labels, [Option<u64>; 2]);

/// The series that are due, in groups that must be stored together.
fn series(shard: &Shard, tenant: &str, now_ms: i64) -> Vec<Vec<Series>> {
    let (head, id) = (shard.head(), shard.id.0.to_string());
    let (counters, mut all, mut places) = (head.due_counters(tenant), Vec::new(), HashSet::new());
    // One builder serves all counters, since each new one would allocate every name again.
    let mut builder = LabelsBuilder::default();
    builder.set("shard", &id);
    for counter in &counters {
        let [signal, cluster, namespace, reason] = counter.key();
        places.insert([cluster, namespace]);
        let values = [signal, cluster, namespace, if reason == DROPPED { "" } else { reason }];
        for (name, value) in KEY_LABELS.into_iter().zip(values) {
            builder.set(name, value);
        }
        let [rows, bytes] = [0, 1].map(|at| [counter.base.map(|base| base[at]), Some(counter.total[at])]);
        let mut named = |name| builder.set(METRIC_NAME, name).build();
        all.push(match (reason, Signal::named(signal)) {
            ("", Some(Signal::Table(_))) => vec![(named(ROWS), rows), (named(BYTES), bytes)],
            ("", _) => {
                let active = (named(ACTIVE_SERIES), [None, Some(counter.active_series())]);
                vec![(named(ROWS), rows), (named(BYTES), bytes), active]
            }
            (DROPPED, _) => vec![(named(DROPPED_ROWS), rows)],
            _ => vec![(named(REJECTED_ROWS), rows)],
        });
    }
    let named = |name, labels: &Labels| labels.to_builder().set(METRIC_NAME, name).set("shard", &id).build();
    for (name, gauges) in
        [(LABEL_VALUES, head.wide_labels(tenant)), (TOP_WORKLOAD_BYTES, head.top_workloads(tenant, now_ms))]
    {
        let due = gauges.iter().filter(|(labels, _)| places.contains(&place_of(labels.as_bytes())));
        all.extend(due.map(|(labels, value)| vec![(named(name, labels), [None, Some(*value as u64)])]));
    }
    all
}

/// Logs the metrics that have several writers, and returns their gauges.
fn conflicts(shard: &Shard, all: &[Arc<Shard>], tenant: &str, since_ms: i64) -> Vec<Vec<Series>> {
    // Only a family's own shard has its metadata.
    let declared = std::cell::LazyCell::new(|| {
        let mut declared = DeclaredCounters::default();
        all.iter().for_each(|shard| declared.add(shard.head(), tenant));
        declared
    });
    let conflicts = shard.head().conflicts(tenant, since_ms, &|metric| declared.kind(metric));
    let Some(first) = conflicts.values().next() else { return Vec::new() };
    // A deleted tenant's rows can outlast its counters.
    if shard.head().due_counters(tenant).is_empty() {
        return Vec::new();
    }
    let metrics = BTreeSet::from_iter(conflicts.values().map(|conflict| conflict.example.metric_name()));
    tracing::warn!(
        %tenant,
        metrics = ?Vec::from_iter(metrics.into_iter().take(LOGGED_METRICS_MAX)),
        example = %first.example,
        "series have several writers, so their values conflict; give each writer a label of its own"
    );
    let id = shard.id.0.to_string();
    let gauges = conflicts.iter().map(|(labels, conflict)| {
        let labels = labels.to_builder().set(METRIC_NAME, CONFLICTING_SERIES).set("shard", &id).build();
        vec![(labels, [None, Some(conflict.series as u64)])]
    });
    gauges.collect()
}

fn encode(groups: Vec<Vec<Series>>, epoch: u64, tenant: &str, times @ [_, now_ms]: [i64; 2]) -> Vec<Bytes> {
    let (mut groups, mut batches) = (groups.into_iter().peekable(), Vec::new());
    while groups.peek().is_some() {
        let (mut builder, mut added, mut bytes) = (WriteBatchBuilder::default(), Vec::new(), 0);
        while let Some(group) = groups.next_if(|_| bytes < LABEL_BYTES_MAX) {
            for (labels, values) in group {
                bytes += labels.as_bytes().len();
                added.push((builder.new_series(labels.as_bytes(), SERIES_USAGE), values));
            }
        }
        for (at, t) in times.into_iter().enumerate() {
            for (series, value) in added.iter().filter_map(|(series, values)| Some((*series, values[at]?))) {
                builder.sample(series, t, value as f64, NO_START);
            }
        }
        let header =
            BatchHeader { tenant, write_id: rand::random(), epoch, max_series: 0, ooo_window_ms: -1, now_ms };
        batches.push(BatchGuard { epoch: Some(epoch), layout: None }.wrap(&builder.finish(&header)));
    }
    batches
}
