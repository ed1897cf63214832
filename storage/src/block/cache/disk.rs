//! Local disk cache for block chunks. It is larger than the memory cache and survives restarts.
//!
//! foyer writes chunks to fixed-size files and evicts the oldest file when all are full. Cached chunks are verified
//! against the block's checksums like any other, so disk corruption only costs extra object store requests.

use std::{
    fs::{File, TryLockError},
    io::{Read, Write},
    path::Path,
};

use bytes::Bytes;
use foyer::{
    BlockEngineConfig, Code, DeviceBuilder, FsDeviceBuilder, HybridCache, HybridCacheBuilder,
    HybridCachePolicy, Load, PsyncIoEngineConfig,
};
use scopeguard::ScopeGuard;

use crate::{BlockId, Result, StorageError, Volume};

/// Number of cache files, and the bounds on their size. Eviction drops the whole oldest file.
const FILES: usize = 64;
const FILE_BYTES: (usize, usize) = (1 << 20, 64 << 20);
/// Bounds on the write buffer size. Chunks that arrive while the buffer is full are not cached.
const BUFFER_BYTES: (usize, usize) = (256 << 10, 16 << 20);
/// foyer has two write buffers, holds the chunks in each until they are written, and queues one more buffer's worth.
const BUFFERS: usize = 5;
/// The index takes about 64 bytes for each chunk, and chunks are assumed to be half full.
const DISK_BYTES_PER_INDEX_BYTE: usize = crate::CHUNK_BYTES / 2 / 64;

/// Identifies a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ChunkKey {
    pub block: BlockId,
    /// Index in [`crate::names::ALL`].
    pub object: u8,
    /// Chunk index, or [`ChunkKey::WHOLE`] for an object that is read whole.
    pub chunk: u32,
}

impl ChunkKey {
    pub const WHOLE: u32 = u32::MAX;
}

impl Code for ChunkKey {
    fn encode(&self, writer: &mut impl Write) -> foyer::Result<()> {
        self.block.0.0.encode(writer)?;
        self.object.encode(writer)?;
        self.chunk.encode(writer)
    }

    fn decode(reader: &mut impl Read) -> foyer::Result<Self> {
        let block = BlockId(u128::decode(reader)?.into());
        Ok(Self { block, object: u8::decode(reader)?, chunk: u32::decode(reader)? })
    }

    fn estimated_size(&self) -> usize {
        16 + 1 + 4
    }
}

/// A directory of cached chunks, owned by one process.
pub struct DiskCache {
    cache: HybridCache<ChunkKey, Bytes>,
    buffer_bytes: usize,
    index_bytes: usize,
    volume: Volume,
    _lock: ScopeGuard<File, fn(File)>,
}

impl DiskCache {
    /// Minimum cache size.
    pub const BYTES_MIN: usize = 16 * FILE_BYTES.0;

    /// Opens a cache directory, keeping its existing contents. Uses up to `bytes`, but at least
    /// [`DiskCache::BYTES_MIN`]. Returns [`StorageError::Invalid`] if the directory is unusable or in use by another
    /// process.
    pub async fn open(dir: &Path, bytes: usize) -> Result<Self> {
        Self::open_within(dir, bytes, usize::MAX).await
    }

    /// Uses at most `memory` for buffers and the index, or the 1.3 MiB of the smallest cache; the disk size shrinks to fit.
    pub(super) async fn open_within(dir: &Path, wanted: usize, memory: usize) -> Result<Self> {
        let bad =
            |reason: String| StorageError::Invalid(format!("cache directory {}: {reason}", dir.display()));
        std::fs::create_dir_all(dir).map_err(|e| bad(e.to_string()))?;
        let lock = File::create(dir.join("lock")).map_err(|e| bad(e.to_string()))?;
        lock.try_lock().map_err(|e| match e {
            TryLockError::WouldBlock => bad("in use by another process".into()),
            TryLockError::Error(e) => bad(e.to_string()),
        })?;
        // Closing is not enough to unlock it: a child process shares the file between fork and exec.
        let lock = scopeguard::guard::<_, fn(File)>(lock, |file| _ = file.unlock());
        let buffer_bytes = (memory / 2 / BUFFERS).clamp(BUFFER_BYTES.0, BUFFER_BYTES.1);
        let indexable =
            memory.saturating_sub(BUFFERS * buffer_bytes).saturating_mul(DISK_BYTES_PER_INDEX_BYTE);
        let bytes = wanted.min(indexable).max(Self::BYTES_MIN);
        if bytes < wanted {
            tracing::info!(bytes, wanted, "disk cache size limited by the memory available for its index");
        }
        let device =
            FsDeviceBuilder::new(dir).with_capacity(bytes).build().map_err(|e| bad(e.to_string()))?;
        let engine = BlockEngineConfig::new(device)
            .with_block_size((bytes / FILES).clamp(FILE_BYTES.0, FILE_BYTES.1))
            .with_buffer_pool_size(buffer_bytes)
            .with_submit_queue_size_threshold(buffer_bytes);
        // foyer's memory tier is unused: a lookup in our own takes a fifth of the time.
        let cache = HybridCacheBuilder::new()
            .with_name("blocks")
            .with_policy(HybridCachePolicy::WriteOnInsertion)
            .with_flush_on_close(false)
            .memory(1)
            .with_shards(1)
            .storage()
            .with_io_engine_config(PsyncIoEngineConfig::new())
            .with_engine_config(engine)
            .build()
            .await
            .map_err(|e| bad(e.to_string()))?;
        let index_bytes = bytes / DISK_BYTES_PER_INDEX_BYTE;
        Ok(Self { cache, buffer_bytes, index_bytes, volume: Volume::new(dir), _lock: lock })
    }

    /// Memory used by the buffers and the index when full, in bytes.
    pub(super) fn memory(&self) -> usize {
        BUFFERS * self.buffer_bytes + self.index_bytes
    }

    /// Returns a chunk, or `None` if it is missing or unreadable.
    pub async fn get(&self, key: ChunkKey) -> Option<Bytes> {
        match self.cache.storage().load(&key).await {
            Ok(Load::Entry { value, .. }) => Some(value),
            Ok(Load::Piece { piece, .. }) => Some(piece.value().clone()),
            Ok(Load::Throttled | Load::Miss) => None,
            Err(error) => {
                tracing::debug!(?key, %error, "cannot read chunk from disk cache");
                None
            }
        }
    }

    /// Whether the index lists a chunk. Reads nothing.
    pub(super) fn may_have(&self, key: ChunkKey) -> bool {
        self.cache.storage().may_contains(&key)
    }

    /// Caches a chunk, unless the disk is too far behind on writes, or nearly full.
    pub fn put(&self, key: ChunkKey, bytes: Bytes) {
        if bytes.len() < self.buffer_bytes && self.has_room() {
            self.cache.storage_writer(key).insert(bytes);
        }
    }

    /// Whether all buffers would fit on the volume. A failed write can end foyer's writer for good.
    fn has_room(&self) -> bool {
        self.volume.space().is_none_or(|space| space.free_bytes >= (BUFFERS * self.buffer_bytes) as u64)
    }

    /// Removes a corrupt chunk.
    pub fn remove(&self, key: ChunkKey) {
        self.cache.storage().delete(&key);
    }

    /// Returns the bytes written to and read from disk.
    pub fn traffic(&self) -> (u64, u64) {
        let s = self.cache.storage().statistics();
        (s.disk_write_bytes() as u64, s.disk_read_bytes() as u64)
    }

    /// Flushes pending writes.
    pub async fn close(&self) {
        if let Err(error) = self.cache.close().await {
            tracing::warn!(%error, "disk cache did not shut down cleanly; some chunks will be fetched from the object store again");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{process::Command, time::Duration};

    use super::*;

    #[sextant_testkit::needs(privilege = "mount")]
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn chunks_are_cached_again_after_the_volume_was_full() {
        let dir = tempfile::tempdir().unwrap();
        let mounted =
            Command::new("mount").args(["-t", "tmpfs", "-o", "size=1m", "tmpfs"]).arg(dir.path()).status();
        assert!(mounted.unwrap().success());
        let _unmount =
            scopeguard::guard((), |()| _ = Command::new("umount").arg("-l").arg(dir.path()).status());
        let (cache, block) = (DiskCache::open(dir.path(), 16 << 20).await.unwrap(), BlockId::generate());
        let (key, bytes) = (|chunk| ChunkKey { block, object: 0, chunk }, Bytes::from(vec![7; 64 << 10]));
        for chunk in 1..=1000 {
            cache.put(key(chunk), bytes.clone());
            if chunk % 50 == 0 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        let grown = Command::new("mount").args(["-o", "remount,size=256m"]).arg(dir.path()).status();
        assert!(grown.unwrap().success());
        cache.put(key(0), bytes.clone());
        cache.close().await;
        drop(cache);
        assert_eq!(DiskCache::open(dir.path(), 16 << 20).await.unwrap().get(key(0)).await, Some(bytes));
    }
}
