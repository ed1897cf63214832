//! Opens and closes this node's replica of any group, and frees the WAL of those that it has lost.

use std::time::Duration;

use sextant_cluster_client::message::number_of;
use sextant_replication::{
    Bootstrap, GroupId, GroupOptions,
    metadata::{ALERTING_GROUP, METADATA_GROUP},
};
use sextant_shard::{Placement as _, ShardId};
use tokio::{
    sync::MutexGuard,
    time::{Instant, timeout},
};

use super::{HELLO_PATIENCE, IngesterNode};

/// Grace period for an unrecorded replica. The planner opens a new one before it adds it to the group.
const STRAY_AFTER: Duration = Duration::from_secs(2);

impl IngesterNode {
    fn is_open(&self, group: GroupId) -> bool {
        self.raft.groups().contains(&group)
    }

    pub(super) async fn open(&self, group: GroupId, bootstrap: Bootstrap) -> Result<(), String> {
        self.strays.lock().remove(&group);
        let _one = self.opening.lock().await;
        if let Some(reason) = self.bucket.barred.get() {
            return Err(reason.clone());
        } else if self.is_open(group) {
            return Ok(());
        }
        // Only the metadata can tell whether the other groups may be written.
        if group != METADATA_GROUP {
            self.discovery.check_admitted()?;
        }
        let options = GroupOptions { bootstrap, ..self.options.group.clone() };
        match group {
            METADATA_GROUP => Box::pin(self.open_metadata(options)).await?,
            ALERTING_GROUP => {
                self.raft.add(group, self.note_open(group, Box::pin(self.alerting.open(options)).await)?)
            }
            _ => {
                self.ingester.set_format_version(*self.discovery.format().borrow());
                let opened = self.ingester.open_shard(ShardId(number_of(group)), options).await;
                self.raft.add(group, self.note_open(group, opened)?);
            }
        }
        Ok(())
    }

    /// The replica's Raft log stays.
    pub(super) async fn close(&self, group: GroupId, _opening: &MutexGuard<'_, ()>) {
        self.raft.remove(group);
        self.strays.lock().remove(&group);
        match group {
            METADATA_GROUP => {
                if let Some(metadata) = self.metadata.send_replace(None) {
                    metadata.group().shutdown().await;
                }
            }
            ALERTING_GROUP => self.alerting.close().await,
            _ => _ = self.ingester.close_shard(ShardId(number_of(group))).await,
        }
    }

    /// Whether the group's leader confirms that this node is not a member. It has little time, so that other groups do not wait.
    async fn is_removed_from(&self, group: GroupId) -> bool {
        let me = self.identity.node;
        let status = timeout(HELLO_PATIENCE, self.admin().status(number_of(group))).await;
        matches!(status, Ok(Ok(status)) if !status.voters.contains(&me) && !status.learners.contains(&me))
    }

    /// Closes a replica that seems to have been removed, once that is confirmed. Its rows would never be flushed, and would count
    /// against the memory limit. Returns whether it did.
    pub(super) async fn close_if_removed(&self, group: GroupId, seems_removed: bool) -> bool {
        if !seems_removed {
            self.strays.lock().remove(&group);
            return false;
        }
        let since = *self.strays.lock().entry(group).or_insert_with(Instant::now);
        if since.elapsed() < STRAY_AFTER || !self.is_removed_from(group).await {
            return false;
        }
        let opening = self.opening.lock().await;
        let is_still_stray = self.strays.lock().contains_key(&group);
        if is_still_stray {
            tracing::info!(%group, "closing a replica that was removed from its group");
            self.close(group, &opening).await;
        }
        is_still_stray
    }

    /// A closed replica never checkpoints again, so its entries would pin the WAL until that is full.
    pub(super) async fn discard_pinning_replica(&self) {
        let due = self.ingester.wal().stats().checkpoint_due();
        let Some(group) = due.filter(|group| *group != METADATA_GROUP && !self.is_open(*group)) else {
            return;
        };
        // While it stays closed, no leader can come to rely on it.
        let _one = self.opening.lock().await;
        if self.is_removed_from(group).await
            && let Err(error) = self.ingester.wal().discard(group).await
        {
            tracing::warn!(%group, %error, "failed to discard a removed replica");
        }
    }
}
