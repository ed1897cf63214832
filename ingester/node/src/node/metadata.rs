//! Manages the node's metadata replica.

use std::time::Duration;

use sextant_replication::{
    Bootstrap, GroupOptions,
    metadata::{METADATA_GROUP, MetadataGroup, MetadataOptions},
};

use super::IngesterNode;

impl IngesterNode {
    pub(super) async fn open_metadata_until_open(&self, bootstrap: Bootstrap) {
        while let Err(reason) = self.open(METADATA_GROUP, bootstrap.clone()).await {
            tracing::error!(%reason, "the metadata replica failed to open");
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    pub(super) async fn open_metadata(&self, group: GroupOptions) -> Result<(), String> {
        let options = MetadataOptions { group, ..MetadataOptions::default() };
        let opened = MetadataGroup::open(self.ingester.wal(), self.identity.node, options).await;
        let metadata = self.note_open(METADATA_GROUP, opened)?;
        self.raft.add(METADATA_GROUP, metadata.group().clone());
        self.metadata.send_replace(Some(metadata.clone()));
        self.tasks.lock().spawn(async move { metadata.run_checkpoints().await });
        Ok(())
    }

    /// Waits until this node leads the metadata, for at most `within`.
    pub(super) async fn until_leading(&self, within: Duration) {
        match self.metadata() {
            Some(metadata) => _ = tokio::time::timeout(within, metadata.group().until_leader()).await,
            None => tokio::time::sleep(within).await,
        }
    }

    /// This node's replica of the metadata, if it has one.
    pub fn metadata(&self) -> Option<MetadataGroup> {
        self.metadata.borrow().clone()
    }

    /// Checkpoints the metadata if it pins the WAL. It rarely changes, and its few entries since the last checkpoint
    /// pin all later segments of every shard.
    pub(super) async fn shorten_log(&self, metadata: &MetadataGroup) {
        if self.ingester.wal().stats().checkpoint_due() == Some(METADATA_GROUP)
            && let Err(error) = metadata.checkpoint().await
        {
            tracing::warn!(%error, "failed to checkpoint the metadata, which pins the WAL");
        }
    }
}
