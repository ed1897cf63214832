//! Collects host metrics at regular intervals.

use std::{collections::HashMap, sync::LazyLock, time::Duration};

use regex::Regex;
use sextant_agent_buffer::{SampleBatch, SampleRow};
use sextant_model::{Labels, LabelsBuilder, METRIC_NAME, MetricMetadata, NO_START, Sample, TenantId, clock};
use sextant_runtime::metrics::{Format, Metrics};
use tokio::{sync::watch, time::MissedTickBehavior};

use super::Agent;
use crate::{
    active::ActiveSeries,
    cluster_jobs::Side,
    host::{Collection, HostMetrics},
    metrics::add,
    own_metrics,
};

/// Unchanged metadata is resent after this many rounds, in case the backend lost it.
const METADATA_ROUNDS: u64 = 40;

/// A pod's volumes and `shm`, wherever the kubelet and the runtime keep them. The kubelet reports the usage of claims.
static POD_MOUNT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        "/pods/[^/]+/(volumes|volume-subpaths)/|/(sandboxes|containers|overlay-containers)/[^/]+/(.+/)?shm$",
    )
    .expect("a valid pattern")
});

impl Agent {
    pub(crate) async fn collect_host(&self, mut stop: watch::Receiver<bool>) {
        let new = || HostMetrics::new(self.config.paths.clone(), self.config.clock_status.clone());
        let _collecting = self.collecting.lock().await;
        let mut host = new();
        let mut active = ActiveSeries::default();
        let mut metadata = KnownMetadata::default();
        let mut ticks = tokio::time::interval(self.config.host_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        if self.placement.node.is_some() {
            tokio::select! {
                _ = stop.wait_for(|s| *s) => {}
                () = self.covered.known(Side::Node) => ticks.reset_immediately(),
            }
        }
        let mut was_covered = false;
        loop {
            let changed = self.covered.changed();
            if self.covered.has_host() && !std::mem::replace(&mut was_covered, true) {
                self.queue.push(active.abort(clock::now_ms()));
            }
            tokio::select! {
                _ = stop.wait_for(|s| *s) => break,
                () = changed => continue,
                _ = ticks.tick() => {}
            }
            // One more round is skipped, which bridges the replacement of the exporter's pod.
            if self.covered.has_host() || std::mem::take(&mut was_covered) {
                continue;
            }
            let t = clock::now_ms();
            // Reading kernel files blocks, so it runs on the blocking pool.
            let read = tokio::task::spawn_blocking(move || {
                let collection = host.collect();
                (host, collection)
            });
            let Ok((back, mut collection)) = read.await else {
                host = new();
                continue;
            };
            host = back;
            if self.placement.trims {
                let is_of_pod =
                    |(name, value): &(&str, String)| *name == "mountpoint" && POD_MOUNT.is_match(value);
                for family in &mut collection.families {
                    family.samples.retain(|sample| !sample.labels.iter().any(is_of_pod));
                }
            }
            add(&self.metrics.host_collections, 1);
            add(&self.metrics.host_collector_failures, collection.failed);
            let mut request = self.host_request(&collection, &mut active, t);
            request.metadata = metadata.due(&collection);
            self.queue.push(request);
        }
        // The next pod has other series, which must not add to these.
        if self.placement.pod.is_some() {
            self.queue.push(active.abort(clock::now_ms()));
        }
    }

    /// Writes the metrics of the backend that this agent is a part of. It never returns.
    pub(crate) async fn collect_backend(&self, collect: impl Fn(&TenantId) -> Metrics) {
        let mut target = LabelsBuilder::default();
        target.set("job", "sextant").set("instance", &self.instance);
        loop {
            let mut text = String::new();
            collect(&self.config.tenant).encode(Format::Text, &mut text);
            // The agent's sources write these themselves.
            let text: String =
                text.split_inclusive('\n').filter(|line| !line.starts_with("sextant_agent_")).collect();
            match own_metrics::samples(&text, &target) {
                Ok(request) => self.queue.push(request.into()),
                Err(error) => tracing::error!(%error, "cannot read the backend's own metrics"),
            }
            tokio::time::sleep(self.config.host_interval.max(Duration::from_secs(1))).await;
        }
    }

    pub(crate) fn host_target(&self) -> own_metrics::OwnTarget {
        ([self.config.host_job.clone(), self.instance.clone()], self.config.host_interval)
    }

    fn host_labels(&self, name: &str, pairs: &[(&'static str, String)]) -> Labels {
        let mut labels = LabelsBuilder::default();
        labels.set(METRIC_NAME, name).set("job", &self.config.host_job).set("instance", &self.instance);
        for (n, v) in pairs {
            labels.set(n, v);
        }
        if let Some((namespace, pod)) = &self.placement.pod {
            labels.set("namespace", namespace).set("pod", pod);
        }
        if let Some(node) = &self.placement.node {
            labels.set("node", node);
            // A pod has a host name of its own.
            if name == "node_uname_info" {
                labels.set("nodename", node);
            }
        }
        labels.build()
    }

    fn host_request(&self, collection: &Collection, active: &mut ActiveSeries, t: i64) -> SampleBatch {
        let mut rows = Vec::new();
        active.begin();
        let mut push = |labels: Labels, v| {
            let series = active.number(&labels);
            active.touch(series, false);
            rows.push(SampleRow::Float(series, Sample { t, v, start: NO_START }));
        };
        push(self.host_labels("up", &[]), 1.0);
        if self.placement.node.is_some() {
            // kube-prometheus's dashboards list the nodes by this series.
            let version = concat!("sextant-", env!("CARGO_PKG_VERSION")).to_owned();
            push(self.host_labels("node_exporter_build_info", &[("version", version)]), 1.0);
        }
        for family in &collection.families {
            for sample in &family.samples {
                push(self.host_labels(&family.name, &sample.labels), sample.value);
            }
        }
        // Mark the series of removed disks, interfaces and the like as stale.
        active.finish(t, rows)
    }
}

/// The host metric metadata that was last sent.
#[derive(Default)]
struct KnownMetadata {
    round: u64,
    by_name: HashMap<String, MetricMetadata>,
}

impl KnownMetadata {
    /// The metadata that is new, changed or due to be resent.
    fn due(&mut self, collection: &Collection) -> Vec<(String, MetricMetadata)> {
        let everything = self.round.is_multiple_of(METADATA_ROUNDS);
        self.round += 1;
        let mut due = Vec::new();
        for f in &collection.families {
            let known = self.by_name.get(f.name.as_ref());
            if !everything && known.is_some_and(|k| k.metric_type == f.metric_type && k.help == f.help) {
                continue;
            }
            let metadata =
                MetricMetadata { metric_type: f.metric_type, help: f.help.to_string(), unit: String::new() };
            self.by_name.insert(f.name.to_string(), metadata.clone());
            due.push((f.name.to_string(), metadata));
        }
        due
    }
}
