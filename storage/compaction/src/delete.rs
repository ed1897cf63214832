//! Deletes series, log lines or rows of a table: from the heads of the tenant's shards with an entry in each WAL, and from blocks with a
//! tombstone in the manifest.
//!
//! The deletion is first announced in the manifest, so that no merge mixes rows from before and after it. The WAL
//! entries come next, because their positions determine which rows in blocks are affected. The tombstone is a single
//! commit, after which the caller gets its response. An ingester blocks a shard's flushes while it writes the entry, so
//! a flush either finishes before the entry, and the tombstone applies to its block, or omits the deleted rows.
//!
//! State after a crash at each fault point:
//! ```text
//! delete.after_log       Not acknowledged. Rows that were in memory are permanently deleted; rows in blocks
//!                        remain until the deletion is retried.
//! delete.after_manifest  Everything is deleted, but the response is lost. A retry also deletes newer rows.
//! ```
//! An error leaves the same state as a crash at that point: some shards may have deleted their recent rows.

mod requests;
mod tenant;

use std::{collections::BTreeMap, sync::Arc};

use sextant_compile_once::compile_once;
use sextant_model::{ErrorClass, Matcher, TenantId};
use sextant_runtime::fault::{self, InjectedFault};
use sextant_shard::{DeleteRequest, ShardClient, ShardError};
use sextant_storage::{Manifests, StorageError, Tombstone, TombstoneId};
use sextant_tables::{Signal, Table};

pub use self::{
    requests::LogDeletion,
    tenant::{TenantDeletion, TenantDeletionState},
};

/// Maximum tombstones per tenant. Every block read checks all of them.
const TOMBSTONES_MAX: usize = 1000;

/// Maximum attempts at a deletion that conflicts with a concurrent merge.
const ATTEMPTS: usize = 4;

/// A request to delete some of a tenant's data.
#[derive(Clone, Debug)]
pub struct SeriesDeletion {
    /// The tenant that owns the series.
    pub tenant: TenantId,
    /// A series is deleted if it matches all matchers of any selector. An empty selector is an error.
    pub selectors: Vec<Vec<Matcher>>,
    /// First timestamp, inclusive, milliseconds.
    pub start: i64,
    /// Last timestamp, inclusive, milliseconds.
    pub end: i64,
}

/// A deletion did not complete. Some shards may already have deleted their recent rows.
#[derive(Debug, thiserror::Error)]
pub enum DeleteError {
    /// A shard did not accept the entry.
    #[error("shard {shard}: {source}")]
    Shard {
        /// The shard.
        shard: u32,
        /// The error.
        source: ShardError,
    },
    /// The tombstone commit failed, or its outcome is unknown.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// Nothing was deleted, because too many earlier deletions are waiting for the compactor.
    #[error(
        "{0} earlier deletions are not compacted yet, the limit is {TOMBSTONES_MAX}: flush, clean tombstones, and retry"
    )]
    TooMany(usize),
    /// A test injected a fault.
    #[error(transparent)]
    Fault(#[from] InjectedFault),
    /// The task that runs a fault point panicked or was cancelled.
    #[error("deleting: {0}")]
    Task(#[from] tokio::task::JoinError),
}

impl DeleteError {
    /// The error class, which tells the caller how to react.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Shard { source, .. } => source.class(),
            Self::Storage(source) => source.class(),
            Self::TooMany(_) => ErrorClass::TooManyRequests,
            Self::Fault(_) | Self::Task(_) => ErrorClass::Unavailable,
        }
    }
}

/// Deletes rows acknowledged before the call. Reads that start after it returns do not see them, unless they use an
/// older manifest (see `Manifests::load`). Rows written after the call are kept, even at the same timestamps.
#[compile_once]
pub async fn delete_series(
    shards: &dyn ShardClient,
    manifests: &Manifests,
    deletion: &SeriesDeletion,
) -> Result<(), DeleteError> {
    if deletion.start > deletion.end || deletion.selectors.is_empty() {
        return Ok(());
    }
    delete(shards, manifests, deletion, Signal::Metrics).await.map(drop)
}

/// Like [`delete_series`], for log lines. Selectors are interpreted by [`sextant_shard::LineDeletion`], and `manifests`
/// may belong to any signal. Returns the tombstone's id, which the manifest lists until the lines are removed from
/// blocks.
#[compile_once]
pub async fn delete_lines(
    shards: &dyn ShardClient,
    manifests: &Manifests,
    deletion: &SeriesDeletion,
) -> Result<TombstoneId, DeleteError> {
    delete(shards, manifests.logs(), deletion, Signal::Logs).await
}

/// Like [`delete_series`], for the rows of a table. Selectors are interpreted by [`sextant_tables::Filter::deletion`].
#[compile_once]
pub async fn delete_rows(
    shards: &dyn ShardClient,
    manifests: &Arc<Manifests>,
    table: Table,
    deletion: &SeriesDeletion,
) -> Result<(), DeleteError> {
    if deletion.start > deletion.end || deletion.selectors.is_empty() {
        return Ok(());
    }
    let signal = Signal::Table(table);
    delete(shards, &manifests.of(signal), deletion, signal).await.map(drop)
}

async fn delete(
    shards: &dyn ShardClient,
    manifests: &Manifests,
    deletion: &SeriesDeletion,
    signal: Signal,
) -> Result<TombstoneId, DeleteError> {
    if shards.shard_count() == 0 {
        let source = ShardError::Unavailable("the cluster's shards are not known yet".to_owned());
        return Err(DeleteError::Shard { shard: 0, source });
    }
    shards.confirm_layout().await.map_err(|source| DeleteError::Shard { shard: 0, source })?;
    let mut attempt = 1;
    loop {
        let newest = manifests.refresh(&deletion.tenant).await?;
        let waiting = newest.tombstones.len() + newest.announced.len();
        if waiting >= TOMBSTONES_MAX {
            return Err(DeleteError::TooMany(waiting));
        }
        let id = TombstoneId::generate();
        let error = match attempt_once(shards, manifests, deletion, id, signal).await {
            Ok(()) => return hit("delete.after_manifest").await.map(|()| id),
            Err(e) => e,
        };
        // If this also fails, the announcement expires.
        let _ = manifests.commit(&deletion.tenant, |m| Ok(m.without_announced(id))).await;
        match error {
            DeleteError::Storage(StorageError::Stale { reason, .. }) if attempt < ATTEMPTS => {
                tracing::info!(tenant = %deletion.tenant, reason, "retrying deletion");
                attempt += 1;
            }
            e => return Err(e),
        }
    }
}

async fn attempt_once(
    shards: &dyn ShardClient,
    manifests: &Manifests,
    deletion: &SeriesDeletion,
    id: TombstoneId,
    signal: Signal,
) -> Result<(), DeleteError> {
    manifests.commit(&deletion.tenant, |m| Ok(m.with_announced(id))).await?;
    let tombstone = write_entries(shards, deletion, id, signal).await?;
    hit("delete.after_log").await?;
    manifests.commit(&deletion.tenant, |m| m.with_tombstone(&tombstone)).await?;
    Ok(manifests.changes().publish_deletion(&deletion.tenant, signal.name()).await?)
}

async fn write_entries(
    shards: &dyn ShardClient,
    deletion: &SeriesDeletion,
    id: TombstoneId,
    signal: Signal,
) -> Result<Tombstone, DeleteError> {
    let request = DeleteRequest {
        tenant: deletion.tenant.clone(),
        id: id.0.0,
        now_ms: id.created_ms(),
        lines: signal == Signal::Logs,
        selectors: deletion.selectors.clone(),
        start: deletion.start,
        end: deletion.end,
    };
    let entries = shards.shards_of(&deletion.tenant).map(|shard| {
        let request = request.clone();
        async move {
            let done = match signal {
                Signal::Metrics | Signal::Logs => shards.delete(shard, request).await,
                Signal::Table(table) => shards.delete_rows(shard, table, request).await,
            };
            let outcome = done.map_err(|source| DeleteError::Shard { shard: shard.0, source })?;
            Ok::<_, DeleteError>((shard.0, outcome.into()))
        }
    });
    let shards: BTreeMap<_, _> = futures::future::try_join_all(entries).await?.into_iter().collect();
    Ok(Tombstone {
        id,
        selectors: deletion.selectors.clone(),
        rules: None,
        start: deletion.start,
        end: deletion.end,
        shards,
        version: 0,
    })
}

/// Runs a fault point on a blocking thread, because it may sleep.
async fn hit(name: &'static str) -> Result<(), DeleteError> {
    Ok(tokio::task::spawn_blocking(move || fault::hit(name)).await??)
}
