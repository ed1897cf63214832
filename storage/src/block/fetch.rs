//! Reads ranges of a block's objects and verifies every byte before returning it.
//!
//! A read is widened to whole chunks. Chunks that are not cached in memory or on disk are fetched in runs. Each chunk
//! is verified against the `checksums` object, which is itself verified against the manifest.
//!
//! A read first uses the requests that others hold. For the rest it makes at most [`RUNS`] requests at once, plus one per
//! [`RUN_CHUNKS`] chunks, however scattered its ranges are.
//!
//! The chunks that it must fetch are charged to its query first, and stay charged as long as its [`SparseObject`] lives.

use std::{ops::Range, sync::Arc};

use bytes::{Bytes, BytesMut};
use futures::{FutureExt, StreamExt, stream};
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, path::Path};
use parquet::{
    errors::ParquetError,
    file::reader::{ChunkReader, Length},
};
use sextant_compile_once::compile_once;
use sextant_model::TenantId;

use super::{
    cache::{BlockCache, CacheKey, ChunkKey, Keep},
    checksums::Checksums,
    memory::{ReadCharge, ReadMemory},
    names,
    pinned::Pinned,
    request::{GAP_CHUNKS, Purpose, RUN_CHUNKS, Request, runs},
    schedule::{ReadScheduler, report_miss},
    stats::ReadStats,
};
use crate::{
    BlockMeta, CHUNK_BYTES, Result, StorageError, damage::suspect, paths, rollup, store::is_throttled,
};

/// Objects with at most this many chunks are fetched whole, since the rest is likely to be read next.
const WHOLE_CHUNKS: u32 = 4;
/// Maximum runs per read. Above this, the smallest gaps are read too.
const RUNS: usize = 32;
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
    memory: Option<Arc<dyn ReadMemory>>,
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
        Self { store, dir, prefix, meta, cache, pinned: None, memory: None }
    }

    /// Charges the reads of this handle to the query of a scheduler.
    pub fn charge_to(&mut self, reads: &ReadScheduler) {
        self.memory.clone_from(&reads.memory);
    }

    /// An empty charge to that query.
    pub fn charge(&self) -> ReadCharge {
        ReadCharge::new(self.memory.clone())
    }

    /// A charge of `bytes` that a reader is about to allocate.
    pub fn reserve(&self, bytes: usize) -> Result<ReadCharge> {
        let mut charge = self.charge();
        charge.grow(bytes)?;
        Ok(charge)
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
    #[inline]
    pub fn meta(&self) -> &Arc<BlockMeta> {
        &self.meta
    }

    /// The cache.
    #[inline]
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
    #[compile_once]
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
        let joined = self.cache.requests.find(key).inspect(|_| self.cache.count_joined());
        let is_new = joined.is_none();
        let request = joined.unwrap_or_else(|| {
            ReadStats::add(&stats.requests, 1);
            ReadStats::add(&stats.bytes_fetched, expected.size as usize);
            let get = download(self.store.clone(), path.clone(), None);
            self.cache.requests.start(key, 1, Purpose::Demand, get.boxed())
        });
        let _waiting = self.cache.requests.stall.waiting();
        let bytes = request.response.clone().await.map_err(suspect)?;
        if bytes.len() as u64 != expected.size {
            let reason = format!("has {} bytes, the manifest says {}", bytes.len(), expected.size);
            return Err(suspect(StorageError::corrupt(path.to_string(), reason)));
        }
        if !is_right(&bytes) {
            return Err(suspect(StorageError::corrupt(
                path.to_string(),
                "checksum does not match the manifest",
            )));
        }
        if let (Some(disk), true) = (self.cache.disk(), is_new) {
            disk.put(key, Bytes::copy_from_slice(&bytes));
        }
        Ok(bytes)
    }

    pub(super) fn key(&self, name: &str, chunk: u32) -> ChunkKey {
        let object = names::ALL.iter().chain(&names::COPIES).position(|n| *n == name).unwrap_or(0) as u8;
        ChunkKey { block: self.meta.id, object, chunk }
    }

    /// Loads the checksum table and verifies it against the manifest.
    pub async fn checksums(&self, stats: &ReadStats) -> Result<Checksums> {
        let bytes = self.whole(names::CHECKSUMS, stats).await?;
        let sums = Checksums::decode(self.path(names::CHECKSUMS).as_ref(), &bytes)?;
        // A rollup has checksums of its own.
        let is_listed = |name: &str| name != names::CHECKSUMS && !name.starts_with(rollup::ROLLUP_PREFIX);
        for (name, object) in self.meta.objects.iter().filter(|(name, _)| is_listed(name)) {
            if sums.objects.get(name).map(|s| s.size) != Some(object.size) {
                return Err(self.nonsense(names::CHECKSUMS, format!("disagrees with the manifest on {name}")));
            }
        }
        Ok(sums)
    }

    /// Reads ranges of an object. They may overlap and be in any order.
    #[compile_once]
    pub async fn ranges(
        &self,
        name: &'static str,
        sums: &Checksums,
        ranges: &[Range<u64>],
        keep: Keep,
        stats: &ReadStats,
    ) -> Result<SparseObject> {
        let size = self.size(name)?;
        if let Some(Range { end, .. }) = ranges.iter().find(|r| r.start < r.end && r.end > size) {
            return Err(self.nonsense(name, format!("range end {end} exceeds object size of {size} bytes")));
        }
        let (mut parts, missing) = self.in_memory(name, ranges, size);
        ReadStats::add(&stats.chunks_cached, parts.len());
        self.cache.count(parts.len(), 0, 0);
        let mut charge = None;
        if !missing.is_empty() {
            let mut memory = self.reserve((missing.len() * CHUNK_BYTES).min(size as usize))?;
            let expected = sums.objects.get(name).map(|s| s.chunks.as_slice()).unwrap_or_default();
            let fetched = self.fetch(name, expected, missing, keep, &mut memory, stats).boxed().await;
            parts.extend(fetched.map_err(suspect)?);
            charge = Some(Arc::new(memory));
            // Runs may cover cached chunks in their gaps. If two parts have the same start, sort the longer first.
            parts.sort_unstable_by_key(|(at, b)| (*at, usize::MAX - b.len()));
            drop_contained(&mut parts);
        }
        Ok(SparseObject { size, parts: parts.into(), charge })
    }

    /// Returns a range if all of it is in memory.
    pub fn cached(&self, name: &'static str, range: Range<u64>, stats: &ReadStats) -> Option<Bytes> {
        let size = self.size(name).ok()?;
        let (parts, _) = self.in_memory(name, std::slice::from_ref(&range), size);
        ReadStats::add(&stats.chunks_cached, parts.len());
        self.cache.count(parts.len(), 0, 0);
        SparseObject { size, parts: parts.into(), charge: None }.get(range)
    }

    /// The chunks that are in memory, with their offsets, and the numbers of the others.
    fn in_memory(&self, name: &str, ranges: &[Range<u64>], size: u64) -> (Vec<(u64, Bytes)>, Vec<u32>) {
        let (first, mut parts) = (self.key(name, 0), Vec::new());
        let mut missing = chunks_of(ranges.iter().cloned(), size);
        missing.retain(|&chunk| {
            let key = ChunkKey { chunk, ..first };
            let found = self.cache.chunk(key).or_else(|| self.pinned.as_ref()?.get(key));
            found.map(|bytes| parts.push((offset(chunk), bytes))).is_none()
        });
        (parts, missing)
    }

    /// Whether a chunk is in memory.
    pub(super) fn has_chunk(&self, key: ChunkKey) -> bool {
        self.cache.has(&CacheKey::Chunk(key)) || self.pinned.as_ref().is_some_and(|p| p.get(key).is_some())
    }

    /// Requests the uncached parts of some ranges now, for reads that follow while the result is held.
    #[must_use]
    pub fn start(&self, name: &'static str, ranges: &[Range<u64>], stats: &ReadStats) -> Vec<Arc<Request>> {
        let mut chunks = chunks_of(ranges.iter().cloned(), self.meta.objects.get(name).map_or(0, |o| o.size));
        chunks.retain(|&chunk| {
            let key = self.key(name, chunk);
            !self.has_chunk(key) && !self.cache.has_on_disk(key)
        });
        let mut held: Vec<_> = self.join(name, &mut chunks).into_iter().map(|(request, _)| request).collect();
        let runs = self.runs(name, &chunks).into_iter();
        held.extend(runs.map(|run| self.request(name, run, Purpose::Ahead { _loan: None }, stats)));
        held
    }

    /// Takes out the chunks that are requested already, and returns their requests with the part to use.
    fn join(&self, name: &str, chunks: &mut Vec<u32>) -> Vec<(Arc<Request>, Range<u32>)> {
        let (first, mut joined) = (self.key(name, 0), Vec::<(Arc<Request>, Range<u32>)>::new());
        chunks.retain(|&chunk| {
            if let Some((request, used)) = joined.last_mut()
                && request.chunks.contains(&chunk)
                && chunk <= used.end
            {
                used.end = used.end.max(chunk + 1);
                return false;
            }
            let Some(request) = self.cache.requests.find(ChunkKey { chunk, ..first }) else { return true };
            if matches!(request.purpose, Purpose::Demand) {
                self.cache.count_joined();
            }
            let used =
                if request.chunks.end <= WHOLE_CHUNKS { request.chunks.clone() } else { chunk..chunk + 1 };
            joined.push((request, used));
            false
        });
        joined
    }

    fn runs(&self, name: &str, missing: &[u32]) -> Vec<Range<u32>> {
        match self.run_bytes(name, &(0..WHOLE_CHUNKS + 1)).div_ceil(CHUNK_BYTES) as u32 {
            count @ ..=WHOLE_CHUNKS if !missing.is_empty() => std::iter::once(0..count).collect(),
            _ => runs(missing, GAP_CHUNKS, RUNS - 1, RUN_CHUNKS),
        }
    }

    pub(super) fn run_bytes(&self, name: &str, run: &Range<u32>) -> usize {
        let size = self.meta.objects.get(name).map_or(0, |o| o.size);
        offset(run.end).min(size).saturating_sub(offset(run.start)) as usize
    }

    pub(super) fn request(
        &self,
        name: &str,
        run: Range<u32>,
        purpose: Purpose,
        stats: &ReadStats,
    ) -> Arc<Request> {
        let (store, path) = (self.store.clone(), self.path(name));
        let (start, length) = (offset(run.start), self.run_bytes(name, &run));
        ReadStats::add(&stats.requests, 1);
        ReadStats::add(&stats.bytes_fetched, length);
        let get = async move {
            match download(store, path.clone(), Some(start..start + length as u64)).await? {
                bytes if bytes.len() == length => Ok(bytes),
                _ => Err(StorageError::corrupt(path.as_ref(), "is shorter than the manifest says")),
            }
        };
        self.cache.requests.start(self.key(name, run.start), run.len() as u32, purpose, get.boxed())
    }

    /// Reads chunks from requests that others hold, from the disk cache, or from the store. `memory` covers the `missing`
    /// chunks, and grows by the gaps that are fetched along with them.
    async fn fetch(
        &self,
        name: &'static str,
        expected: &[u32],
        mut missing: Vec<u32>,
        keep: Keep,
        memory: &mut ReadCharge,
        stats: &ReadStats,
    ) -> Result<Vec<(u64, Bytes)>> {
        let (first, count, mut parts) = (self.key(name, 0), missing.len(), Vec::new());
        let mut requests = self.join(name, &mut missing);
        missing = self.read_disk(first, expected, missing, keep, &mut parts).await;
        ReadStats::add(&stats.chunks_from_disk, parts.len());
        ReadStats::add(&stats.chunks_verified, parts.len());
        self.cache.count(0, parts.len(), count - parts.len());
        if parts.len() < count {
            let is_requested = |&chunk: &u32| self.cache.requests.find(ChunkKey { chunk, ..first }).is_some();
            report_miss(|| missing.iter().all(is_requested), stats);
        }
        requests.extend(self.join(name, &mut missing));
        let runs = self.runs(name, &missing);
        let bytes: usize = runs.iter().map(|run| self.run_bytes(name, run)).sum();
        memory.grow(bytes.saturating_sub(missing.len() * CHUNK_BYTES))?;
        for run in runs {
            requests.push((self.request(name, run.clone(), Purpose::Demand, stats), run));
        }
        let _waiting = self.cache.requests.stall.waiting();
        for (request, used) in requests {
            let bytes = match request.response.clone().await {
                Ok(bytes) => bytes,
                Err(e) => return Err(self.why_no_range(name, self.size(name)?, e).await),
            };
            let from = offset(used.start - request.chunks.start) as usize;
            let bytes = bytes.slice(from..bytes.len().min(from + used.len() * CHUNK_BYTES));
            self.verify_and_keep(name, expected, used.start, &bytes, keep, stats)?;
            parts.push((offset(used.start), bytes));
        }
        Ok(parts)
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
            if !self.cache.has_on_disk(key) {
                return None;
            }
            let Some(bytes) = disk.get(key).await else {
                // Otherwise it would never be written again.
                disk.remove(key);
                return None;
            };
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
            parts.push((offset(chunk), bytes));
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

    /// Verifies and caches the chunks from number `first` on.
    fn verify_and_keep(
        &self,
        name: &'static str,
        expected: &[u32],
        first: u32,
        bytes: &[u8],
        keep: Keep,
        stats: &ReadStats,
    ) -> Result<()> {
        for (chunk, piece) in (first..).zip(bytes.chunks(CHUNK_BYTES)) {
            ReadStats::add(&stats.chunks_verified, 1);
            if expected.get(chunk as usize) != Some(&crc32c::crc32c(piece)) {
                return Err(StorageError::Corrupt {
                    object: self.path(name).to_string(),
                    chunk: Some(chunk),
                    reason: "checksum does not match".into(),
                });
            }
            let key = self.key(name, chunk);
            let disk = self.cache.disk().filter(|_| keep != Keep::Nowhere && !self.cache.has_on_disk(key));
            if disk.is_none() && keep != Keep::Everywhere {
                continue;
            }
            // Copy, so that one small chunk does not pin a large run or a network buffer in memory.
            let own = Bytes::copy_from_slice(piece);
            if let Some(disk) = disk {
                disk.put(key, own.clone());
            }
            if keep == Keep::Everywhere {
                self.pinned.iter().for_each(|pinned| pinned.put(key, &own));
                self.cache.put_chunk(key, own);
            }
        }
        Ok(())
    }

    /// Checks the object's size after a failed range request, because each store reports a truncated object with its
    /// own error.
    async fn why_no_range(&self, name: &str, size: u64, e: StorageError) -> StorageError {
        let path = self.path(name);
        let head =
            async { self.store.head(&path).await.map_err(|e| StorageError::store("get", path.as_ref(), e)) };
        match self.cache.requests.stall.request(head).await {
            Ok(head) if head.size != size => {
                self.nonsense(name, format!("has {} bytes, the manifest says {size}", head.size))
            }
            _ => e,
        }
    }
}

/// Retries for as long as the store throttles. A query's deadline ends that by dropping the request.
async fn download(store: Arc<dyn ObjectStore>, path: Path, range: Option<Range<u64>>) -> Result<Bytes> {
    loop {
        let options = GetOptions::new().with_range(range.clone());
        match async { store.get_opts(&path, options).await?.bytes().await }.await {
            Err(error) if is_throttled(&error) => {}
            done => return done.map_err(|e| StorageError::store("get", path.as_ref(), e)),
        }
    }
}

fn offset(chunk: u32) -> u64 {
    u64::from(chunk) * CHUNK_BYTES as u64
}

/// The sorted chunks that hold some ranges of an object of `size` bytes.
pub(super) fn chunks_of(ranges: impl IntoIterator<Item = Range<u64>>, size: u64) -> Vec<u32> {
    let chunk = |offset: u64| (offset / CHUNK_BYTES as u64) as u32;
    let ranges = ranges.into_iter().filter(|r| r.start < r.end.min(size));
    let mut chunks: Vec<u32> = ranges.flat_map(|r| chunk(r.start)..=chunk(r.end.min(size) - 1)).collect();
    chunks.sort_unstable();
    chunks.dedup();
    chunks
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
    charge: Option<Arc<ReadCharge>>,
}

impl SparseObject {
    /// How many of its bytes are charged to the query. The others were found in the cache.
    pub fn charged_bytes(&self) -> usize {
        self.charge.as_ref().map_or(0, |charge| charge.bytes())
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

/// Reads a [`SparseObject`] from some position up to the first byte that was not fetched.
pub struct SparseReader {
    object: SparseObject,
    /// The unread bytes of the current part, and the position after them.
    rest: Bytes,
    end: u64,
}

impl SparseReader {
    /// Returns `None` if the byte at `start` was not fetched.
    fn at(object: &SparseObject, start: u64) -> Option<Self> {
        let before = object.parts.partition_point(|(at, _)| *at <= start);
        let end = (0..before).rev().map(|i| object.end(i)).find(|end| *end > start)?;
        Some(Self { object: object.clone(), rest: object.get(start..end)?, end })
    }
}

impl std::io::Read for SparseReader {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        if self.rest.is_empty()
            && let Some(next) = Self::at(&self.object, self.end)
        {
            *self = next;
        }
        let length = self.rest.len().min(out.len());
        bytes::Buf::copy_to_slice(&mut self.rest, &mut out[..length]);
        Ok(length)
    }
}

impl ChunkReader for SparseObject {
    type T = SparseReader;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        SparseReader::at(self, start).ok_or_else(|| ParquetError::EOF(format!("byte {start} was not read")))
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
    fn a_cached_chunk_within_a_fetched_run_hides_nothing() {
        let bytes: Vec<u8> = (0..100).collect();
        let of = |r: Range<usize>| (r.start as u64, Bytes::copy_from_slice(&bytes[r]));
        let mut parts = vec![of(0..50), of(20..30), of(50..60), of(60..100), of(70..80)];
        drop_contained(&mut parts);
        let object = SparseObject { size: 100, parts: parts.into(), charge: None };
        for (a, b) in [(25, 40), (20, 60), (75, 99), (0, 100), (55, 65)] {
            assert_eq!(object.get(a..b).as_deref(), Some(&bytes[a as usize..b as usize]), "{a}..{b}");
            let mut read = Vec::new();
            std::io::Read::read_to_end(&mut object.get_read(a).unwrap(), &mut read).unwrap();
            assert_eq!(read, bytes[a as usize..], "from {a}");
        }
    }
}
