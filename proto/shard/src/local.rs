//! The interface through which a node serves the shards it holds.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use sextant_model::{Labels, ScopedTenant, SeriesSet, TenantId};
use sextant_proto::FormatVersion;
use sextant_runtime::memory::MemoryExhausted;
use sextant_tables::Table;

use crate::{
    AppendOutcome, ChangesRequest, DeleteOutcome, DeleteRequest, ExemplarSeries, HeadSelection, HeadUsage,
    LogPart, LogSelect, LogStreamStats, MetadataEntry, RowsAhead, SelectRequest, ShardChanges, ShardError,
    ShardId, ShardStats, SignalDeletion, TableRows, TableScan, UsageRequest,
};

/// A shard's leader and its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// Its node id.
    pub node: u64,
    /// `host:port` of its `sextant.v1.Shards`.
    pub address: String,
}

/// Why a node failed a request. Remote callers retry the first two variants, and so see them only as delays.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LocalError {
    /// The node does not currently hold the shard.
    #[error("the shard is not on this node")]
    NotHere,
    /// The node holds the shard, but is not its leader.
    #[error("this node does not lead the shard (term {term}); the leader is {}", leader_text(.leader))]
    NotLeader {
        /// The leader known to the node.
        leader: Option<Leader>,
        /// The Raft term of this hint. Of two hints, the one with the higher term wins.
        term: u64,
    },
    /// An error from the shard itself.
    #[error(transparent)]
    Shard(#[from] ShardError),
}

fn leader_text(leader: &Option<Leader>) -> String {
    leader.as_ref().map_or("not known".to_owned(), |l| format!("node {} at {}", l.node, l.address))
}

/// The error of a read that does not fit its pool.
pub fn out_of_memory(error: MemoryExhausted) -> ShardError {
    if error.is_permanent() {
        ShardError::Limit(error.to_string())
    } else {
        ShardError::Overloaded(error.to_string())
    }
}

/// The shards that a node holds, as served by `sextant_rpc::ShardServer`. The methods mirror those of
/// [`crate::ShardClient`].
///
/// Any method may be called for any shard at any time, because shards are opened and closed dynamically. A call's
/// future is dropped if its caller disconnects.
#[async_trait]
pub trait LocalShards: Send + Sync + 'static {
    /// Called before a write with the cluster's format version as its sender knows it. The sender may have learned it first.
    fn observe_format(&self, _version: FormatVersion) {}

    /// See [`crate::ShardClient::append`]. The batch shares the request message's buffer.
    async fn append(&self, shard: ShardId, batch: Bytes) -> Result<AppendOutcome, LocalError>;

    /// See [`crate::ShardClient::delete`].
    async fn delete(&self, shard: ShardId, request: DeleteRequest) -> Result<DeleteOutcome, LocalError>;

    /// See [`super::RemoteShards::record_layout`]. With version 0, it is a linearizable read.
    async fn record_layout(
        &self,
        shard: ShardId,
        version: u64,
        from_ms: i64,
    ) -> Result<(u64, Vec<RowsAhead>), LocalError> {
        let _ = (shard, version, from_ms);
        Ok((0, Vec::new()))
    }

    /// The linearizable read barrier, which the server passes before each read. Returns once this node has applied
    /// every write that any node acknowledged before the call. It must not hang: a leader that cannot confirm its
    /// leadership returns an error.
    async fn ready_to_read(&self, shard: ShardId) -> Result<(), LocalError>;

    /// See [`crate::ShardClient::select`].
    async fn select(&self, shard: ShardId, request: SelectRequest) -> Result<SeriesSet, LocalError>;

    /// See [`crate::ShardClient::find`]. The server reads the selections in parts while it sends them.
    async fn find(
        &self,
        shard: ShardId,
        request: SelectRequest,
    ) -> Result<Vec<Arc<dyn HeadSelection>>, LocalError> {
        Ok(vec![Arc::new(self.select(shard, request).await?)])
    }

    /// See [`crate::ShardClient::changes`].
    async fn changes(&self, shard: ShardId, request: ChangesRequest) -> Result<ShardChanges, LocalError> {
        let _ = (shard, request);
        Err(LocalError::NotHere)
    }

    /// See [`crate::ShardClient::activity`].
    async fn activity(
        &self,
        shard: ShardId,
        since: crate::WalCursor,
    ) -> Result<crate::ShardActivity, LocalError> {
        let _ = (shard, since);
        Err(LocalError::NotHere)
    }

    /// See [`crate::ShardClient::log_lines`].
    async fn log_lines(&self, shard: ShardId, select: LogSelect) -> Result<Vec<LogPart>, LocalError> {
        let _ = (shard, select);
        Err(LocalError::NotHere)
    }

    /// See [`crate::ShardClient::log_streams`].
    async fn log_streams(
        &self,
        shard: ShardId,
        select: LogSelect,
    ) -> Result<Vec<LogStreamStats>, LocalError> {
        let _ = (shard, select);
        Err(LocalError::NotHere)
    }

    /// See [`crate::ShardClient::scan_table`].
    async fn scan_table(&self, shard: ShardId, scan: TableScan) -> Result<TableRows, LocalError> {
        let _ = (shard, scan);
        Err(LocalError::NotHere)
    }

    /// See [`crate::ShardClient::delete_rows`].
    async fn delete_rows(
        &self,
        shard: ShardId,
        table: Table,
        request: DeleteRequest,
    ) -> Result<DeleteOutcome, LocalError> {
        let _ = (shard, table, request);
        Err(LocalError::NotHere)
    }

    /// See [`crate::ShardClient::delete_signal`].
    async fn delete_signal(&self, shard: ShardId, deletion: SignalDeletion) -> Result<bool, LocalError> {
        let _ = (shard, deletion);
        Err(LocalError::NotHere)
    }

    /// See [`crate::ShardClient::usage`].
    async fn usage(&self, shard: ShardId, request: UsageRequest) -> Result<Vec<HeadUsage>, LocalError> {
        let _ = (shard, request);
        Err(LocalError::NotHere)
    }

    /// See [`crate::ShardClient::first_series`].
    async fn first_series(
        &self,
        shard: ShardId,
        request: SelectRequest,
        limit: usize,
    ) -> Result<Vec<Labels>, LocalError>;

    /// See [`crate::ShardClient::first_label_values`].
    async fn first_label_values(
        &self,
        shard: ShardId,
        request: SelectRequest,
        label: Option<String>,
        limit: usize,
    ) -> Result<Vec<String>, LocalError>;

    /// See [`crate::ShardClient::exemplars`].
    async fn exemplars(
        &self,
        shard: ShardId,
        request: SelectRequest,
    ) -> Result<Vec<ExemplarSeries>, LocalError>;

    /// See [`crate::ShardClient::metadata`].
    async fn metadata(
        &self,
        shard: ShardId,
        tenant: TenantId,
        after: u64,
    ) -> Result<Vec<MetadataEntry>, LocalError>;

    /// See [`crate::ShardClient::flushed`].
    async fn flushed(&self, shard: ShardId, after: u64) -> Result<Vec<crate::Flushed>, LocalError> {
        let _ = (shard, after);
        Err(LocalError::NotHere)
    }

    /// See [`crate::ShardClient::stats`].
    async fn stats(&self, shard: ShardId, tenant: ScopedTenant, after: u64)
    -> Result<ShardStats, LocalError>;

    /// See [`crate::ShardClient::tenants`].
    async fn tenants(&self, shard: ShardId) -> Result<Vec<TenantId>, LocalError>;
}
