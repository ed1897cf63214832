//! Spare segments: released files kept for reuse, and preallocated ones.
//!
//! Constraint: an entry is passed to Raft only once its space is allocated. A full disk is therefore detected while the
//! entry can still be rejected, not during an append that Raft cannot undo. One spare is kept ready, so that entries rarely wait.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tokio::time::Instant;

use crate::{
    StoreError,
    segment::{SEGMENT_HEAD_BYTES, SegmentHead},
    store::{
        files::{self, SegmentFile, Spare},
        queue::{Shared, count},
    },
};

/// Minimum interval between allocation attempts. Every proposal that hits a full disk requests one, and they are
/// expensive.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Space {
    spares: Vec<Spare>,
    next_name: u64,
    failed_at: Option<Instant>,
}

impl Space {
    pub(crate) fn new(spares: Vec<Spare>) -> Self {
        Self { spares, next_name: 0, failed_at: None }
    }

    /// An unused spare name. Names are reused, so that crashes do not accumulate them.
    fn free_path(&mut self, shared: &Shared) -> PathBuf {
        loop {
            let path = files::spare_path(&shared.options.dir, self.next_name);
            self.next_name = (self.next_name + 1) % (1024 + self.spares.len() as u64);
            if !self.spares.iter().any(|s| s.path == path) {
                return path;
            }
        }
    }

    pub(crate) fn take(&mut self, shared: &Shared) -> Result<Spare, StoreError> {
        self.spares.pop().map_or_else(|| self.allocate(shared), Ok)
    }

    /// Allocates a spare if there is none.
    pub(crate) fn replenish(&mut self, shared: &Shared) {
        if self.spares.is_empty() && self.failed_at.is_none_or(|at| at.elapsed() >= RETRY_PAUSE) {
            let spare = self.allocate(shared);
            self.spares.extend(spare);
        }
    }

    /// Allocates spares until records of `room` bytes fit into them.
    pub(crate) fn provide(&mut self, shared: &Shared, room: u64) -> Result<(), StoreError> {
        while self.room() < room {
            let spare = self.allocate(shared)?;
            self.spares.push(spare);
        }
        Ok(())
    }

    /// If there is no other spare, this also records whether the disk is full.
    fn allocate(&mut self, shared: &Shared) -> Result<Spare, StoreError> {
        let path = self.free_path(shared);
        let bytes = shared.options.segment_bytes;
        let file =
            shared.hook("log.allocate").and_then(|()| shared.options.disk.allocate(&path, bytes.into()));
        let mut health = shared.health.lock();
        match file.map_err(Arc::new) {
            Ok(file) => {
                if health.found_space() {
                    tracing::info!(dir = %shared.options.dir.display(), "the WAL has disk space again");
                }
                count(&shared.counters.allocated, 1);
                self.failed_at = None;
                Ok(Spare { path, file, bytes })
            }
            Err(source) => {
                if self.spares.is_empty() && health.no_space.replace(Arc::clone(&source)).is_none() {
                    tracing::error!(
                        dir = %shared.options.dir.display(), error = %source,
                        "no disk space for the next WAL segment; writes will be rejected once the current one is full"
                    );
                }
                self.failed_at = Some(Instant::now());
                Err(StoreError::DiskFull { dir: shared.options.dir.clone(), source })
            }
        }
    }

    /// The bytes of records that surely fit into the spares. A record may take half a segment and cannot span two, so only the
    /// spare that is used last counts in full.
    fn room(&self) -> u64 {
        let mut sizes =
            self.spares.iter().map(|s| u64::from(s.bytes).saturating_sub(SEGMENT_HEAD_BYTES as u64));
        sizes.next().unwrap_or(0) + sizes.sum::<u64>() / 2
    }

    pub(crate) fn promote(
        &mut self,
        shared: &Shared,
        spare: Spare,
        head: SegmentHead,
    ) -> Result<SegmentFile, StoreError> {
        let path = spare.path.clone();
        shared
            .hook("log.recycle")
            .map_err(|e| StoreError::io(format!("activating segment {}", path.display()), e))?;
        files::promote(&*shared.options.disk, &shared.options.dir, spare, head)
    }

    /// Recycles or deletes the oldest segment. The directory is synced each time, so that a crash cannot leave a gap in
    /// the sequence.
    pub(crate) fn release(&mut self, shared: &Shared, segment: &SegmentFile) {
        let keep = self.spares.len() < shared.options.spare_segments_max.max(1)
            && segment.head.bytes == shared.options.segment_bytes;
        let disk = &shared.options.disk;
        let result = if keep {
            let path = self.free_path(shared);
            disk.rename(&segment.path, &path).map(|()| {
                self.spares.push(Spare { file: Arc::clone(&segment.file), path, bytes: segment.head.bytes });
                count(&shared.counters.recycled, 1);
            })
        } else {
            disk.remove(&segment.path)
        };
        let synced = result
            .map_err(|e| StoreError::io(format!("releasing {}", segment.path.display()), e))
            .and_then(|()| files::sync_dir(&**disk, &shared.options.dir));
        if let Err(error) = synced {
            // The file is still there after a restart, where its entries are purged again.
            tracing::warn!(%error, "failed to release a WAL segment");
        }
    }

    /// Publishes the free space. The `room` in the current segment is not added to that of the spares, because a large record skips it.
    pub(crate) fn publish(&self, shared: &Shared, room: u64, segments: u64) {
        if !self.spares.is_empty() {
            // A recycled segment also clears the out-of-space state.
            shared.health.lock().found_space();
        }
        shared.room.store(room.max(self.room()), Ordering::Relaxed);
        shared.segments.store(segments, Ordering::Relaxed);
        shared.spares.store(self.spares.len() as u64, Ordering::Relaxed);
    }
}
