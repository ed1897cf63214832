//! The RPC client, which accesses shards on other nodes through the same interface as local ones.

mod answers;
mod call;
mod channels;
mod layout;
mod successor;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use sextant_grpc::{Connect, plain_connect};
use sextant_model::{Labels, ScopedTenant, SeriesSet, TenantId};
use sextant_proto::FormatVersion;
use sextant_shard::{
    AppendOutcome, ChangesRequest, DeleteOutcome, DeleteRequest, ExemplarSeries, HeadSelection, HeadUsage,
    LabelSlice, Layout, Leader, LogPart, LogSelect, LogStreamStats, MetadataEntry, OutlinePiece, Placement,
    PlacementView, Routes, SelectRequest, ShardChanges, ShardClient, ShardError, ShardId, ShardStats,
    SignalDeletion, TableRows, TableScan, TenantShards, UsageRequest,
};
use sextant_tables::Table;
use tokio::sync::watch;

use self::{
    answers::{FoundAnswer, ListAnswer, SetAnswer},
    channels::Channels,
};
use super::{
    Method, RpcMetrics,
    wire::{
        self,
        list::{Item, LogPiece},
    },
};
pub use layout::LAYOUT_LEASE;

/// Settings of [`RemoteShards`].
#[derive(Clone)]
pub struct RemoteOptions {
    /// The cluster id. Nodes of other clusters reject our requests.
    pub cluster: u128,
    /// Creates channels. Default: [`plain_connect`].
    pub connect: Connect,
    /// Timeout for an append or a deletion, including retries. Default 10 s.
    pub write_timeout: Duration,
    /// Timeout for a read until its last byte, including retries. Default 30 s.
    pub read_timeout: Duration,
    /// Timeout for one attempt: until the response for a write, and until the leader's barrier for a read. Default 3 s,
    /// which is longer than an election plus a slow sync, and less than half of `write_timeout`.
    pub attempt_timeout: Duration,
    /// How long a leader may be silent before the shard's other replicas are probed for a new leader. Also the interval
    /// between probes. Default 500 ms.
    pub doubt_after: Duration,
    /// Minimum and maximum backoff between attempts. It doubles each time, with ±50% jitter. Default 10 ms to 250 ms.
    pub pause: (Duration, Duration),
}

impl RemoteOptions {
    /// The defaults.
    pub fn new(cluster: u128) -> Self {
        Self {
            cluster,
            connect: plain_connect(),
            write_timeout: Duration::from_secs(10),
            read_timeout: Duration::from_secs(30),
            attempt_timeout: Duration::from_secs(3),
            doubt_after: Duration::from_millis(500),
            pause: (Duration::from_millis(10), Duration::from_millis(250)),
        }
    }
}

impl fmt::Debug for RemoteOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteOptions")
            .field("cluster", &self.cluster)
            .field("write_timeout", &self.write_timeout)
            .field("read_timeout", &self.read_timeout)
            .field("attempt_timeout", &self.attempt_timeout)
            .field("doubt_after", &self.doubt_after)
            .field("pause", &self.pause)
            .finish_non_exhaustive()
    }
}

/// A [`ShardClient`] over gRPC. Clones share connections, known leaders, and counters.
///
/// A call is retried at the shard's current leader until it times out. A request with an unknown outcome is resent with
/// the same bytes, so an append is applied once. Errors from the shard itself (a stale epoch, overload, a limit) are
/// returned immediately for the caller to handle. [`ShardError::Unavailable`] from a node is retried like a missing
/// response.
#[derive(Clone)]
pub struct RemoteShards {
    inner: Arc<Inner>,
}

struct Inner {
    options: RemoteOptions,
    placement: watch::Receiver<Arc<PlacementView>>,
    format: watch::Receiver<FormatVersion>,
    layout: Option<watch::Receiver<Arc<Layout>>>,
    lease: layout::Lease,
    channels: Channels,
    /// Indexed by shard. Grows to the placement's shard count.
    shards: RwLock<Vec<Arc<ShardState>>>,
    metrics: RpcMetrics,
}

/// The client's state for one shard.
#[derive(Default)]
struct ShardState {
    epoch: AtomicU64,
    /// The node that last responded or was last named as leader, and the term of that hint (0 if it responded).
    leader: Mutex<Option<(Leader, u64)>>,
    /// The round-robin position among the replicas.
    turn: AtomicUsize,
    /// Whether a call is probing the replicas for the leader.
    is_asked: AtomicBool,
}

impl RemoteShards {
    /// Creates a client, without connecting.
    pub fn new(placement: &dyn Placement, options: RemoteOptions) -> Self {
        let channels = Channels::new(options.connect.clone());
        let (layout, lease) = (placement.layout(), layout::Lease::default());
        let (placement, format) = (placement.shards(), placement.format());
        let (shards, metrics) = (RwLock::default(), RpcMetrics::default());
        Self {
            inner: Arc::new(Inner { options, placement, format, layout, lease, channels, shards, metrics }),
        }
    }

    /// Drops all channels, so that later calls reconnect. Call this when certificates change.
    pub fn reconnect(&self) {
        self.inner.channels.clear();
    }

    /// The client's counters.
    pub fn metrics(&self) -> &RpcMetrics {
        &self.inner.metrics
    }

    fn state(&self, shard: ShardId) -> Option<Arc<ShardState>> {
        let inner = &self.inner;
        let i = shard.0 as usize;
        if let Some(state) = inner.shards.read().get(i) {
            return Some(state.clone());
        }
        let n = inner.placement.borrow().shard_count as usize;
        if i >= n {
            return None;
        }
        let mut shards = inner.shards.write();
        let n = n.max(shards.len());
        shards.resize_with(n, Arc::default);
        shards.get(i).cloned()
    }

    async fn list<T: Item>(&self, method: Method, shard: ShardId, body: Bytes) -> Result<Vec<T>, ShardError> {
        self.read(method, shard, body, ListAnswer::default).await
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl ShardClient for RemoteShards {
    fn shard_count(&self) -> u32 {
        self.inner.placement.borrow().shard_count
    }

    fn format_version(&self) -> FormatVersion {
        *self.inner.format.borrow()
    }

    fn shards_of(&self, tenant: &TenantId) -> TenantShards {
        match (&self.inner.layout, self.shard_count()) {
            (Some(layout), 1..) => layout.borrow().shards_of(tenant),
            (_, count) => TenantShards::of(tenant, count),
        }
    }

    fn routes_of(&self, tenant: &TenantId) -> Routes {
        // Read first, so that the layout is at least as new.
        let settled_ms = self.inner.lease.until_ms();
        match (&self.inner.layout, self.shard_count()) {
            (Some(layout), 1..) => layout.borrow().routes_as_of(tenant, settled_ms),
            (_, count) => Routes::fixed(TenantShards::of(tenant, count)),
        }
    }

    async fn confirm_layout(&self) -> Result<(), ShardError> {
        self.renew_layout_lease().await
    }

    /// The epoch that the shard last reported, or 0 before the first write. A batch with another epoch is rejected with
    /// the current one.
    fn epoch(&self, shard: ShardId) -> u64 {
        self.state(shard).map_or(0, |s| s.epoch.load(Ordering::Relaxed))
    }

    async fn append(&self, shard: ShardId, batch: Bytes) -> Result<AppendOutcome, ShardError> {
        let batch = sextant_shard::CompressedBatch::encode(&batch).unwrap_or(batch);
        let done = self.write(Method::Append, shard, batch, wire::decode_append_outcome).await;
        if let Some(state) = self.state(shard) {
            match &done {
                // Responses may arrive out of order.
                Ok(outcome) => {
                    state.epoch.fetch_max(outcome.epoch, Ordering::Relaxed);
                }
                Err(ShardError::StaleEpoch { current }) => state.epoch.store(*current, Ordering::Relaxed),
                Err(_) => {}
            }
        }
        done
    }

    async fn delete(&self, shard: ShardId, request: DeleteRequest) -> Result<DeleteOutcome, ShardError> {
        self.write(Method::Delete, shard, wire::encode_delete(&request), wire::decode_delete_outcome).await
    }

    async fn select(&self, shard: ShardId, request: SelectRequest) -> Result<SeriesSet, ShardError> {
        self.read(Method::Select, shard, wire::encode_select(&request), || SetAnswer::new(request.limits))
            .await
    }

    /// Fetches all parts before returning, and keeps them encoded, with most floats in the head's own chunks. Reads decode
    /// them on demand. The sample limit applies to all selections together.
    async fn find(
        &self,
        shard: ShardId,
        request: SelectRequest,
    ) -> Result<Vec<Arc<dyn HeadSelection>>, ShardError> {
        self.read(Method::Find, shard, wire::encode_select(&request), || FoundAnswer::new(request.limits))
            .await
    }

    async fn outline(
        &self,
        shard: ShardId,
        request: SelectRequest,
        piece_samples: usize,
    ) -> Result<Vec<OutlinePiece>, ShardError> {
        self.list(Method::Outline, shard, wire::encode_outline(&request, piece_samples)).await
    }

    /// Like [`Self::find`]. The limits apply to the slice.
    async fn find_slice(
        &self,
        shard: ShardId,
        request: SelectRequest,
        slice: LabelSlice,
    ) -> Result<Vec<Arc<dyn HeadSelection>>, ShardError> {
        let body = wire::encode_find_slice(&request, &slice);
        self.read(Method::FindSlice, shard, body, || FoundAnswer::new(request.limits)).await
    }

    async fn changes(&self, shard: ShardId, request: ChangesRequest) -> Result<ShardChanges, ShardError> {
        let found = self.list(Method::Changes, shard, wire::changes::encode_request(&request)).await?;
        let none = || ShardError::Unavailable(format!("shard {} returned no cursor", shard.0));
        found.into_iter().next().ok_or_else(none)
    }

    async fn activity(
        &self,
        shard: ShardId,
        since: sextant_shard::WalCursor,
    ) -> Result<sextant_shard::ShardActivity, ShardError> {
        let found = self.list(Method::Activity, shard, wire::changes::encode_cursor(since)).await?;
        let none = || ShardError::Unavailable(format!("shard {} returned no cursor", shard.0));
        found.into_iter().next().ok_or_else(none)
    }

    async fn log_lines(&self, shard: ShardId, select: LogSelect) -> Result<Vec<LogPart>, ShardError> {
        let pieces: Vec<LogPiece> =
            self.list(Method::LogSearch, shard, wire::encode_log_select(&select)).await?;
        let malformed = |e| ShardError::Unavailable(format!("cannot decode a shard's response: {e}"));
        pieces.into_iter().map(|piece| LogPart::of_piece(piece.0).map_err(malformed)).collect()
    }

    async fn log_streams(
        &self,
        shard: ShardId,
        select: LogSelect,
    ) -> Result<Vec<LogStreamStats>, ShardError> {
        self.list(Method::LogStreams, shard, wire::encode_log_select(&select)).await
    }

    async fn scan_table(&self, shard: ShardId, scan: TableScan) -> Result<TableRows, ShardError> {
        self.read(Method::ScanTable, shard, wire::tables::encode_scan(&scan), TableRows::default).await
    }

    async fn delete_rows(
        &self,
        shard: ShardId,
        table: Table,
        request: DeleteRequest,
    ) -> Result<DeleteOutcome, ShardError> {
        let body = wire::tables::encode_delete_rows(table, &request);
        self.write(Method::DeleteRows, shard, body, wire::tables::decode_rows_deleted).await
    }

    async fn delete_signal(&self, shard: ShardId, deletion: SignalDeletion) -> Result<bool, ShardError> {
        let body = wire::tenants::encode_delete_signal(&deletion);
        self.write(Method::DeleteSignal, shard, body, wire::tenants::decode_signal_deleted).await
    }

    async fn usage(&self, shard: ShardId, request: UsageRequest) -> Result<Vec<HeadUsage>, ShardError> {
        self.list(Method::Usage, shard, wire::tenants::encode_usage(&request)).await
    }

    async fn series(&self, shard: ShardId, request: SelectRequest) -> Result<Vec<Labels>, ShardError> {
        self.list(Method::Series, shard, wire::encode_select(&request)).await
    }

    async fn first_series(
        &self,
        shard: ShardId,
        request: SelectRequest,
        limit: usize,
    ) -> Result<Vec<Labels>, ShardError> {
        if limit == usize::MAX {
            return self.series(shard, request).await;
        }
        let body = wire::encode_limit(limit, &wire::encode_select(&request));
        self.list(Method::FirstSeries, shard, body).await
    }

    async fn first_label_values(
        &self,
        shard: ShardId,
        request: SelectRequest,
        label: Option<String>,
        limit: usize,
    ) -> Result<Vec<String>, ShardError> {
        if limit == usize::MAX {
            return self.label_values(shard, request, label).await;
        }
        let body = wire::encode_limit(limit, &wire::encode_label_values(&request, label.as_deref()));
        self.list(Method::FirstLabelValues, shard, body).await
    }

    async fn label_values(
        &self,
        shard: ShardId,
        request: SelectRequest,
        label: Option<String>,
    ) -> Result<Vec<String>, ShardError> {
        self.list(Method::LabelValues, shard, wire::encode_label_values(&request, label.as_deref())).await
    }

    async fn exemplars(
        &self,
        shard: ShardId,
        request: SelectRequest,
    ) -> Result<Vec<ExemplarSeries>, ShardError> {
        self.list(Method::Exemplars, shard, wire::encode_select(&request)).await
    }

    async fn metadata(
        &self,
        shard: ShardId,
        tenant: TenantId,
        after: u64,
    ) -> Result<Vec<MetadataEntry>, ShardError> {
        self.list(Method::Metadata, shard, wire::encode_tenant(&tenant.unrestricted(), after)).await
    }

    async fn flushed(
        &self,
        shard: ShardId,
        after: u64,
    ) -> Result<Option<Vec<sextant_shard::Flushed>>, ShardError> {
        self.list(Method::Flushed, shard, wire::encode_position(after)).await.map(Some)
    }

    async fn stats(
        &self,
        shard: ShardId,
        tenant: ScopedTenant,
        after: u64,
    ) -> Result<ShardStats, ShardError> {
        let found = self.list(Method::Stats, shard, wire::encode_tenant(&tenant, after)).await?;
        let none = || ShardError::Unavailable(format!("shard {} returned no statistics", shard.0));
        found.into_iter().next().ok_or_else(none)
    }

    async fn tenants(&self, shard: ShardId) -> Result<Vec<TenantId>, ShardError> {
        self.list(Method::Tenants, shard, Bytes::new()).await
    }
}
