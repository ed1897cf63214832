//! Reads ranges of a block's objects and verifies every byte before returning it.
//!
//! A read is widened to whole chunks. Chunks that are not cached in memory or on disk are fetched in runs. Each chunk
//! is verified against the `checksums` object, which is itself verified against the manifest.
//!
//! However scattered its ranges are, a read makes at most [`RUNS`] requests, plus one per [`RUN_CHUNKS`] chunks
//! fetched.

use std::{ops::Range, sync::Arc};

use bytes::{Bytes, BytesMut};
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use object_store::{ObjectStore, ObjectStoreExt, path::Path};
use parquet::{
    errors::ParquetError,
    file::reader::{ChunkReader, Length},
};
use sextant_model::TenantId;

use super::{
    cache::{BlockCache, ChunkKey, Keep},
    checksums::Checksums,
    memory::ReadMemory,
    names,
    pinned::Pinned,
    stats::ReadStats,
};
use crate::{BlockMeta, CHUNK_BYTES, Result, StorageError, paths, rollup};

/// Runs separated by at most this many unneeded chunks are merged into one request. An object store request takes about
/// as long as reading a megabyte.
const GAP_CHUNKS: u32 = 4;
/// Objects with at most this many chunks are fetched whole, since the rest is likely to be read next.
const WHOLE_CHUNKS: u32 = 4;
/// Maximum chunks per request. Bounds the cost of a retry.
const RUN_CHUNKS: u32 = 128;
/// Maximum runs per read. Above this, the smallest gaps are read too.
const RUNS: usize = 32;
/// Maximum concurrent requests per read.
pub(super) const REQUESTS: usize = 8;
/// Maximum concurrent local disk reads.
const DISK_READS: usize = 16;

/// One block's objects.
#[derive(Clone)]
pub struct Objects {
    store: Arc<dyn ObjectStore>,
    dir: Path,
    /// What precedes the name of each object in the store.
    prefix: String,
    meta: Arc<BlockMeta>,
    cache: Arc<BlockCache>,
    pinned: Option<Arc<Pinned>>,
}

impl Objects {
    /// Creates a handle to the objects of a signal's block. Makes no requests.
    pub fn new(
        store: Arc<dyn ObjectStore>,
        tenant: &TenantId,
        signal: &str,
        meta: Arc<BlockMeta>,
        cache: Arc<BlockCache>,
    ) -> Self {
        let dir = paths::block(tenant, signal, meta.id);
        let (meta, prefix) = rollup::readable(meta);
        Self { store, dir, prefix, meta, cache, pinned: None }
    }

    /// Makes the handle keep the first chunks that it fetches.
    pub fn pinning(self) -> Self {
        Self { pinned: Some(Arc::default()), ..self }
    }

    /// Ends [`Self::pinning`]. The chunks of the objects in `except` stay if `memory` has room.
    pub fn unpin(&self, except: &[&str], memory: Option<&Arc<dyn ReadMemory>>) {
        if let Some(pinned) = &self.pinned {
            pinned.close(|key| except.iter().any(|name| self.key(name, key.chunk) == key), memory);
        }
    }

    /// Returns the block's metadata.
    pub fn meta(&self) -> &Arc<BlockMeta> {
        &self.meta
    }

    /// The cache.
    pub fn cache(&self) -> &Arc<BlockCache> {
        &self.cache
    }

    /// An object's path.
    pub fn path(&self, name: &str) -> Path {
        self.dir.clone().join(format!("{}{name}", self.prefix))
    }

    /// Returns the error for an object that passes its checksum but has invalid contents.
    pub fn nonsense(&self, name: &str, reason: impl Into<String>) -> StorageError {
        StorageError::corrupt(self.path(name).to_string(), reason)
    }

    /// Whether the block has an object.
    pub fn has(&self, name: &str) -> bool {
        self.meta.objects.contains_key(name)
    }

    /// Returns an object's size, or [`StorageError::Missing`] if the block has no such object.
    pub fn size(&self, name: &str) -> Result<u64> {
        let known = self.meta.objects.get(name).map(|o| o.size);
        known.ok_or_else(|| StorageError::Missing { object: self.path(name).to_string() })
    }

    /// Reads a whole object and verifies it against the manifest.
    pub async fn whole(&self, name: &'static str, stats: &ReadStats) -> Result<Bytes> {
        let path = self.path(name);
        let expected = self.meta.objects.get(name);
        let expected = expected.ok_or_else(|| StorageError::Missing { object: path.to_string() })?;
        let is_right = |b: &Bytes| b.len() as u64 == expected.size && crc32c::crc32c(b) == expected.crc32c;
        let key = self.key(name, ChunkKey::WHOLE);
        if let Some(disk) = self.cache.disk()
            && let Some(bytes) = disk.get(key).await.filter(is_right)
        {
            return Ok(bytes);
        }
        let (store, from) = (self.store.clone(), path.clone());
        let (fetch, is_new) = self.cache.fetch(key, 1, || {
            async move { store.get(&from).await?.bytes().await }
                .map_err({
                    let path = path.to_string();
                    move |e| StorageError::store("get", &path, e)
                })
                .boxed()
        });
        let bytes = fetch.await?;
        if is_new {
            ReadStats::add(&stats.requests, 1);
            ReadStats::add(&stats.bytes_fetched, bytes.len());
        }
        if bytes.len() as u64 != expected.size {
            let reason = format!("has {} bytes, the manifest says {}", bytes.len(), expected.size);
            return Err(StorageError::corrupt(path.to_string(), reason));
        }
        if !is_right(&bytes) {
            return Err(StorageError::corrupt(path.to_string(), "checksum does not match the manifest"));
        }
        if let (Some(disk), true) = (self.cache.disk(), is_new) {
            disk.put(key, Bytes::copy_from_slice(&bytes));
        }
        Ok(bytes)
    }

    fn key(&self, name: &str, chunk: u32) -> ChunkKey {
        let object = names::ALL.iter().position(|n| *n == name).unwrap_or(0) as u8;
        ChunkKey { block: self.meta.id, object, chunk }
    }

    /// Loads the checksum table and verifies it against the manifest.
    pub async fn checksums(&self, stats: &ReadStats) -> Result<Checksums> {
        let bytes = self.whole(names::CHECKSUMS, stats).await?;
        let sums = Checksums::decode(self.path(names::CHECKSUMS).as_ref(), &bytes)?;
        // A rollup has checksums of its own.
        let is_listed = |name: &str| name != names::CHECKSUMS && !name.starts_with(rollup::PREFIX);
        for (name, object) in self.meta.objects.iter().filter(|(name, _)| is_listed(name)) {
            if sums.objects.get(name).map(|s| s.size) != Some(object.size) {
                return Err(self.nonsense(names::CHECKSUMS, format!("disagrees with the manifest on {name}")));
            }
        }
        Ok(sums)
    }

    /// Reads ranges of an object. They may overlap and be in any order.
    pub async fn ranges(
        &self,
        name: &'static str,
        sums: &Checksums,
        ranges: &[Range<u64>],
        keep: Keep,
        stats: &ReadStats,
    ) -> Result<SparseObject> {
        let size = self.size(name)?;
        let mut wanted: Vec<u32> = Vec::new();
        for r in ranges.iter().filter(|r| r.start < r.end) {
            if r.end > size {
                return Err(
                    self.nonsense(name, format!("range end {} exceeds object size of {size} bytes", r.end))
                );
            }
            wanted.extend((r.start / CHUNK_BYTES as u64) as u32..=((r.end - 1) / CHUNK_BYTES as u64) as u32);
        }
        wanted.sort_unstable();
        wanted.dedup();
        let first = self.key(name, 0);
        let mut parts: Vec<(u64, Bytes)> = Vec::new();
        let mut missing: Vec<u32> = Vec::new();
        for &chunk in &wanted {
            let key = ChunkKey { chunk, ..first };
            match self.cache.chunk(key).or_else(|| self.pinned.as_ref()?.get(key)) {
                Some(bytes) => parts.push((u64::from(chunk) * CHUNK_BYTES as u64, bytes)),
                None => missing.push(chunk),
            }
        }
        let in_memory = parts.len();
        ReadStats::add(&stats.chunks_cached, in_memory);
        if !missing.is_empty() {
            let expected = sums.objects.get(name).map(|s| s.chunks.as_slice()).unwrap_or_default();
            missing = self.read_disk(first, expected, missing, keep, &mut parts).await;
            let on_disk = parts.len() - in_memory;
            ReadStats::add(&stats.chunks_from_disk, on_disk);
            ReadStats::add(&stats.chunks_verified, on_disk);
            let fetched: Vec<(u64, Bytes)> =
                stream::iter(runs(&missing, size.div_ceil(CHUNK_BYTES as u64) as u32))
                    .map(|run| self.run(name, first, expected, size, run, keep, stats))
                    .buffer_unordered(REQUESTS)
                    .try_collect()
                    .await?;
            self.cache.count(in_memory, on_disk, missing.len());
            parts.extend(fetched);
            // Runs may cover cached chunks in their gaps. If two parts have the same start, sort the longer first.
            parts.sort_unstable_by_key(|(at, b)| (*at, usize::MAX - b.len()));
            drop_contained(&mut parts);
        } else {
            self.cache.count(in_memory, 0, 0);
        }
        Ok(SparseObject { size, parts: parts.into() })
    }

    /// Appends the chunks found in the disk cache to `parts` and returns the rest.
    async fn read_disk(
        &self,
        first: ChunkKey,
        expected: &[u32],
        missing: Vec<u32>,
        keep: Keep,
        parts: &mut Vec<(u64, Bytes)>,
    ) -> Vec<u32> {
        let Some(disk) = self.cache.disk() else { return missing };
        let get = async |chunk| {
            let key = ChunkKey { chunk, ..first };
            let bytes = disk.get(key).await?;
            let is_right = expected.get(chunk as usize) == Some(&crc32c::crc32c(&bytes));
            if !is_right {
                tracing::warn!(?key, "corrupt chunk in disk cache; fetching from the object store");
                disk.remove(key);
            }
            is_right.then_some(bytes)
        };
        let found = stream::iter(missing).map(async |chunk| (chunk, get(chunk).await)).buffered(DISK_READS);
        let mut still_missing = Vec::new();
        for (chunk, bytes) in found.collect::<Vec<_>>().await {
            let Some(bytes) = bytes else {
                still_missing.push(chunk);
                continue;
            };
            if keep == Keep::Everywhere {
                self.cache.put_chunk(ChunkKey { chunk, ..first }, bytes.clone());
            }
            parts.push((u64::from(chunk) * CHUNK_BYTES as u64, bytes));
        }
        still_missing
    }

    /// Reads one range of an object.
    pub async fn range(
        &self,
        name: &'static str,
        sums: &Checksums,
        range: Range<u64>,
        keep: Keep,
        stats: &ReadStats,
    ) -> Result<Bytes> {
        let read = self.ranges(name, sums, std::slice::from_ref(&range), keep, stats).await?;
        read.get(range).ok_or_else(|| self.nonsense(name, "range was not read"))
    }

    async fn run(
        &self,
        name: &'static str,
        first: ChunkKey,
        expected: &[u32],
        size: u64,
        run: Range<u32>,
        keep: Keep,
        stats: &ReadStats,
    ) -> Result<(u64, Bytes)> {
        let path = self.path(name);
        let start = u64::from(run.start) * CHUNK_BYTES as u64;
        let end = (u64::from(run.end) * CHUNK_BYTES as u64).min(size);
        let key = ChunkKey { chunk: run.start, ..first };
        let (fetch, is_new) = self.cache.fetch(key, run.len() as u32, || {
            let (store, path) = (self.store.clone(), path.clone());
            async move {
                let bytes = store.get_range(&path, start..end).await;
                bytes.map_err(|e| StorageError::store("get", path.as_ref(), e))
            }
            .boxed()
        });
        ReadStats::add(&stats.requests, usize::from(is_new));
        let bytes = match fetch.await {
            Ok(b) => b,
            Err(e) => return Err(self.why_no_range(name, size, e).await),
        };
        if is_new {
            ReadStats::add(&stats.bytes_fetched, bytes.len());
        }
        if bytes.len() as u64 != end - start {
            return Err(self.nonsense(name, "is shorter than the manifest says"));
        }
        for (chunk, piece) in run.clone().zip(bytes.chunks(CHUNK_BYTES)) {
            ReadStats::add(&stats.chunks_verified, 1);
            if expected.get(chunk as usize) != Some(&crc32c::crc32c(piece)) {
                return Err(StorageError::Corrupt {
                    object: path.to_string(),
                    chunk: Some(chunk),
                    reason: "checksum does not match".into(),
                });
            }
            let disk = self.cache.disk().filter(|_| is_new && keep != Keep::Nowhere);
            if disk.is_none() && keep != Keep::Everywhere {
                continue;
            }
            // Copy, so that one small chunk does not pin a large run or a network buffer in memory.
            let own = Bytes::copy_from_slice(piece);
            let key = ChunkKey { chunk, ..first };
            if let Some(disk) = disk {
                disk.put(key, own.clone());
            }
            if keep == Keep::Everywhere {
                self.pinned.iter().for_each(|pinned| pinned.put(key, &own));
                self.cache.put_chunk(key, own);
            }
        }
        Ok((start, bytes))
    }

    /// Checks the object's size after a failed range request, because each store reports a truncated object with its
    /// own error.
    async fn why_no_range(&self, name: &str, size: u64, e: StorageError) -> StorageError {
        let path = self.path(name);
        match self.store.head(&path).await {
            Ok(head) if head.size != size => {
                self.nonsense(name, format!("has {} bytes, the manifest says {size}", head.size))
            }
            _ => e,
        }
    }
}

/// Groups the missing chunks (sorted, unique) into requests. `count` is the number of chunks in the object.
fn runs(missing: &[u32], count: u32) -> Vec<Range<u32>> {
    if missing.is_empty() {
        return Vec::new();
    }
    if count <= WHOLE_CHUNKS {
        return std::iter::once(0..count).collect();
    }
    let gaps = missing.windows(2).zip(1..).map(|(w, i)| (w[1] - w[0] - 1, i));
    let mut cuts: Vec<(u32, usize)> = gaps.filter(|(gap, _)| *gap > GAP_CHUNKS).collect();
    cuts.sort_unstable_by(|a, b| b.cmp(a));
    cuts.truncate(RUNS - 1);
    let mut ends: Vec<usize> = cuts.into_iter().map(|(_, i)| i).collect();
    ends.sort_unstable();
    ends.push(missing.len());
    let mut runs = Vec::new();
    let mut from = 0;
    for to in ends {
        let mut rest = &missing[from..to];
        while let Some(&start) = rest.first() {
            let (now, later) = rest.split_at(rest.partition_point(|c| c - start < RUN_CHUNKS));
            runs.push(start..now.last().map_or(start, |c| c + 1));
            rest = later;
        }
        from = to;
    }
    runs
}

/// Drops parts contained in an earlier part. Otherwise a range that starts in such a part and ends after it would not
/// be found. `parts` must be sorted by start.
fn drop_contained(parts: &mut Vec<(u64, Bytes)>) {
    let mut covered = 0u64;
    parts.retain(|(at, bytes)| {
        let end = at + bytes.len() as u64;
        let keep = end > covered;
        covered = covered.max(end);
        keep
    });
}

/// The fetched parts of an object. Parquet readers treat it as the whole object.
#[derive(Clone, Debug, Default)]
pub struct SparseObject {
    size: u64,
    /// Start offset and bytes, sorted by offset.
    parts: Arc<[(u64, Bytes)]>,
}

impl SparseObject {
    /// Combines several reads of one object.
    pub fn join(mut reads: Vec<Self>) -> Self {
        if reads.len() <= 1 {
            return reads.pop().unwrap_or_default();
        }
        let mut parts: Vec<(u64, Bytes)> = reads.iter().flat_map(|read| read.parts.iter().cloned()).collect();
        parts.sort_unstable_by_key(|(at, b)| (*at, usize::MAX - b.len()));
        drop_contained(&mut parts);
        Self { size: reads[0].size, parts: parts.into() }
    }

    /// Returns the bytes of a range, or `None` if they were not fetched.
    pub fn get(&self, range: Range<u64>) -> Option<Bytes> {
        if range.start >= range.end {
            return Some(Bytes::new());
        }
        let from = self.parts.partition_point(|(at, _)| *at <= range.start).checked_sub(1)?;
        // Parts may overlap, so the last part that starts before the range may not contain it.
        let from = (0..=from).rev().find(|&i| self.end(i) > range.start)?;
        let (at, bytes) = self.parts.get(from)?;
        if self.end(from) >= range.end {
            return Some(bytes.slice((range.start - at) as usize..(range.end - at) as usize));
        }
        let mut out = BytesMut::with_capacity((range.end - range.start) as usize);
        let mut next = range.start;
        for (i, (at, bytes)) in self.parts.iter().enumerate().skip(from) {
            if *at > next {
                return None;
            }
            let end = self.end(i).min(range.end);
            if end > next {
                out.extend_from_slice(&bytes[(next - at) as usize..(end - at) as usize]);
                next = end;
            }
            if next == range.end {
                return Some(out.freeze());
            }
        }
        None
    }

    fn end(&self, i: usize) -> u64 {
        self.parts.get(i).map_or(0, |(at, b)| at + b.len() as u64)
    }
}

impl Length for SparseObject {
    fn len(&self) -> u64 {
        self.size
    }
}

impl ChunkReader for SparseObject {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        let part =
            self.parts.iter().enumerate().rev().find(|(i, (at, _))| *at <= start && self.end(*i) > start);
        let (i, _) = part.ok_or_else(|| ParquetError::EOF(format!("byte {start} was not read")))?;
        let bytes = self.get(start..self.end(i)).unwrap_or_default();
        Ok(bytes::Buf::reader(bytes))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        self.get(start..start + length as u64)
            .ok_or_else(|| ParquetError::EOF(format!("{length} bytes at {start} were not read")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_requests_fetch_any_chunks() {
        assert_eq!(runs(&[], 9), []);
        let small = runs(&[2], 4);
        assert!(small.len() == 1 && small[0] == (0..4), "{small:?}");
        assert_eq!(runs(&[1, 2, 7, 13], 20), [1..8, 13..14]);
        assert_eq!(runs(&[0, 127, 128, 130], 200), [0..1, 127..131]);
        let all: Vec<u32> = (0..300).collect();
        assert_eq!(runs(&all, 300), [0..128, 128..256, 256..300]);
        // Scattered over a large object, some gaps larger than others.
        let scattered: Vec<u32> = (0..1000u32).map(|i| i * 10 + i / 50 * 1000).collect();
        let found = runs(&scattered, 40_000);
        assert!(found.windows(2).all(|w| w[0].end <= w[1].start));
        assert!(scattered.iter().all(|c| found.iter().any(|r| r.contains(c))));
        let fetched: usize = found.iter().map(|r| r.len()).sum();
        assert!(found.len() <= RUNS + fetched / RUN_CHUNKS as usize, "{} requests", found.len());
        assert!(fetched < 12_000, "the large gaps are not read: {fetched} chunks");
    }

    #[test]
    fn a_cached_chunk_within_a_fetched_run_hides_nothing() {
        let bytes: Vec<u8> = (0..100).collect();
        let of = |r: Range<usize>| (r.start as u64, Bytes::copy_from_slice(&bytes[r]));
        let mut parts = vec![of(0..50), of(20..30), of(50..60), of(60..100), of(70..80)];
        drop_contained(&mut parts);
        let object = SparseObject { size: 100, parts: parts.into() };
        for (a, b) in [(25, 40), (20, 60), (75, 99), (0, 100), (55, 65)] {
            assert_eq!(object.get(a..b).as_deref(), Some(&bytes[a as usize..b as usize]), "{a}..{b}");
        }
    }
}
