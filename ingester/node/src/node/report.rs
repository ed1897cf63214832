//! What this node says about itself in a survey, and the test of its access to the bucket.

use std::{sync::atomic::Ordering, time::Duration};

use sextant_cluster_client::{
    status::{NodeStatus, ReplicaStatus},
    survey::NodeReport,
};
use sextant_replication::metadata::{ALERTING_GROUP, METADATA_GROUP, repair::Health};
use sextant_shard::ShardId;
use tokio::time::{sleep, timeout};

use super::IngesterNode;

const PROBE_INTERVAL: Duration = Duration::from_secs(2);

impl IngesterNode {
    pub(super) fn status(&self) -> NodeStatus {
        let replica = |s: ShardId| Some((s.0, ReplicaStatus::of(&self.ingester.group(s)?)));
        let shard_refusal = || {
            // Only a leader knows why a new shard cannot start.
            let leads = |shard| self.ingester.group(shard).is_some_and(|group| group.is_leader());
            let (shard, why) =
                self.ingester.refusing().into_iter().min_by_key(|(shard, _)| !leads(*shard))?;
            Some(format!("shard {}: {why}", shard.0))
        };
        let (moving, creation_error) = (self.moving.lock().clone(), self.creation_error.lock().clone());
        let refusal = self.ingester.wal().refuses().or_else(shard_refusal);
        NodeStatus {
            version: self.options.version.clone(),
            metadata: self.metadata().map(|m| ReplicaStatus::of(m.group())),
            shards: self.ingester.held().into_iter().filter_map(replica).collect(),
            moving,
            log_bytes: self.ingester.wal().stats().log_bytes,
            refuses: refusal.or(creation_error).or_else(|| self.older_members_obstacle()),
        }
    }

    pub(super) fn report(&self) -> NodeReport {
        let (wal, alerting) = (self.ingester.wal(), self.alerting.group());
        let mut report = NodeReport {
            node: self.identity.node,
            status: self.status(),
            alerting: alerting.as_ref().map(ReplicaStatus::of),
            illness: self.illness(),
            ..NodeReport::default()
        };
        for group in wal.groups() {
            let sets = match group {
                METADATA_GROUP => self.metadata().map(|metadata| metadata.group().voter_sets()),
                ALERTING_GROUP => alerting.as_ref().map(|group| group.voter_sets()),
                _ => self.ingester.group(ShardId(group.0 as u32)).map(|group| group.voter_sets()),
            };
            report.joint.extend(sets.filter(|sets| sets.len() > 1).map(|sets| (group.0, sets)));
            report.last_entries.extend(wal.last_entry(group).map(|last| (group.0, last)));
        }
        report
    }

    fn illness(&self) -> Option<(Health, String)> {
        let wal = self.ingester.wal();
        let stopped = || {
            self.ingester.stopped().pop().map(|(shard, why)| format!("shard {} has stopped: {why}", shard.0))
        };
        let failed =
            wal.refuses().or_else(stopped).or_else(|| self.failure()).or_else(|| self.alerting_failure());
        let failed = failed.or_else(|| self.older_members_obstacle());
        let low =
            || wal.stats().no_space.map(|why| (Health::LowDisk, format!("the disk is nearly full: {why}")));
        let cut_off = || self.bucket_error.lock().clone().map(|why| (Health::NoBucket, why));
        failed.map(|why| (Health::Failed, why)).or_else(low).or_else(cut_off)
    }

    /// Probes the bucket only while flushes make no progress, or a probe here or elsewhere has failed. An idle node sends no request.
    pub(super) async fn watch_bucket(&self) {
        let mut waiting_at = None;
        loop {
            sleep(PROBE_INTERVAL / 2).await;
            let is_asked = timeout(PROBE_INTERVAL / 2, self.probe_wanted.notified()).await.is_ok();
            let blocks =
                self.ingester.needs_bucket().then(|| self.ingester.metrics().blocks.load(Ordering::Relaxed));
            let is_stuck = std::mem::replace(&mut waiting_at, blocks) == blocks && blocks.is_some();
            let has_failed = self.bucket_error.lock().is_some();
            if is_asked || is_stuck || has_failed {
                let probed = self.bucket.probe().await;
                *self.bucket_error.lock() = probed.err();
            }
        }
    }
}
