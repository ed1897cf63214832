//! Adds shards to a single process. Its layout is the file `layout.json` in the data directory.
//!
//! The file lists new shards as pending before they are opened, and as active before they take a row. A start completes what is
//! pending.

use std::{io, path::Path, sync::atomic::Ordering, time::Duration};

use sextant_compile_once::compile_once;
use sextant_model::{ErrorClass, clock::now_ms};
use sextant_proto::WriteError;
use sextant_shard::{Layout, LayoutChange, LayoutStatus, LocalShards, ShardId};

use crate::{Ingester, OpenError};

const FILE: &str = "layout.json";

/// The stored layout of a data directory that was created with `initial` shards.
pub(crate) fn load(data_dir: &Path, initial: u32) -> Result<Layout, OpenError> {
    let file = data_dir.join(FILE);
    match std::fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Layout::of_single_process(initial)),
        read => read.map_err(|source| OpenError::Io { file, source }),
    }
}

impl Ingester {
    /// Tells a cluster node the current shard count, by which it divides its memory. The count never decreases.
    pub fn set_shard_count(&self, count: u32) {
        self.flusher.shard_count.fetch_max(count, Ordering::AcqRel);
    }

    /// The layout of a single process.
    pub fn layout_status(&self) -> LayoutStatus {
        self.layout.read().status()
    }

    /// Changes the layout of a single process. After a failure, the next call or start completes the change.
    #[compile_once]
    pub async fn change_layout(&self, change: &LayoutChange, delay: Duration) -> Result<(), WriteError> {
        let _one = self.changing_layout.lock().await;
        let requested = self.layout.read().requested(change, delay);
        let requested = requested.map_err(|reason| WriteError::new(ErrorClass::BadRequest, reason))?;
        let completed = self.complete(requested, true).await;
        completed.map_err(|e| WriteError::new(ErrorClass::Unavailable, format!("cannot add shards: {e}")))
    }

    /// Completes a change that a crash interrupted, and follows a raised `ingester.shards`.
    pub(crate) async fn resume_growth(&self) -> Result<(), OpenError> {
        let (stored, shards) = (self.layout.read().clone(), self.flusher.config.shards);
        let layout = match shards == stored.requested_shards() {
            true => Ok(stored.clone()),
            false => stored.requested(&LayoutChange { tenant: None, shards }, Layout::DELAY),
        };
        if let Err(reason) = &layout {
            tracing::info!(%reason, "ingester.shards is ignored");
        }
        self.complete(layout.unwrap_or(stored), false).await
    }

    async fn complete(&self, layout: Layout, is_serving: bool) -> Result<(), OpenError> {
        if !layout.is_pending() {
            return Ok(());
        }
        self.store(&layout, "layout.requested").await?;
        let count = layout.requested_shards();
        for id in (0..count).map(ShardId) {
            if self.flusher.shards.get(id).is_none() {
                self.open_shard(id, self.flusher.config.group.clone()).await?;
            }
            if let Some(shard) = self.flusher.shards.get(id) {
                self.flusher.begin_positions(&shard).await?;
            }
        }
        self.set_shard_count(count);
        let announced = layout.announced(now_ms());
        *self.layout.write() = announced.clone();
        let active = self.activated(&announced, is_serving).await.map_err(|reason| {
            *self.layout.write() = announced.withdrawn();
            OpenError::Io { file: self.flusher.config.data_dir.join(FILE), source: io::Error::other(reason) }
        })?;
        // It stays announced if the write fails, because the file may have been replaced all the same.
        self.store(&active, "layout.activated").await?;
        tracing::info!(status = ?active.status(), "changed the shard layout");
        Ok(())
    }

    async fn activated(&self, announced: &Layout, is_serving: bool) -> Result<Layout, String> {
        // At start no write is in flight, so the shards need not record the version, which would take the bucket.
        let version = if is_serving { announced.version() } else { 0 };
        let (known_ms, mut ahead) = (now_ms(), Vec::new());
        for shard in (0..announced.requested_shards()).map(ShardId) {
            let recorded = self.record_layout(shard, version, announced.announced_from_ms()).await;
            ahead.extend(recorded.map_err(|e| e.to_string())?.1);
        }
        announced.activated(known_ms, &ahead).ok_or_else(|| "the announcement took too long".to_owned())
    }

    /// Writes the file, passes a fault point, and only then uses the layout.
    async fn store(&self, layout: &Layout, point: &'static str) -> Result<(), OpenError> {
        let (dir, hook) = (self.flusher.config.data_dir.clone(), self.flusher.config.fault_hook.clone());
        let (file, bytes) = (dir.join(FILE), serde_json::to_vec(layout));
        let write =
            move || sextant_runtime::file::replace(&dir.join(FILE), &bytes?).and_then(|()| hook(point));
        tokio::task::spawn_blocking(write).await?.map_err(|source| OpenError::Io { file, source })?;
        *self.layout.write() = layout.clone();
        Ok(())
    }
}
