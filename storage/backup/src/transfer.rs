//! Reads and copies objects of any size in bounded memory. A copy counts only once it has been read back.

use anyhow::{Result, bail};
use bytes::Bytes;
use object_store::{Error, GetOptions, ObjectStoreExt, path::Path};
use tokio::sync::{Semaphore, SemaphorePermit};
use xxhash_rust::xxh3::Xxh3;

use crate::{
    Location, Progress,
    index::{Content, Entry},
};

/// Hides the latency of small objects.
pub(crate) const OBJECTS_AT_ONCE: usize = 16;
/// Larger objects are moved in parts, as a compactor uploads them.
pub(crate) const PART_BYTES: u64 = 8 << 20;
/// Parts grow for an object that would have more, because stores limit their number.
const PARTS_MAX: u64 = 8192;
/// The parts in memory. The command may share a container's memory with a server.
const BUFFER_BYTES: usize = 32 << 20;

/// An object is missing or differs from its entry. Any other error says nothing about the object.
#[derive(Debug, thiserror::Error)]
#[error("{location}/{path} {fault}")]
pub(crate) struct Damage {
    location: String,
    path: Path,
    fault: String,
}

impl Damage {
    /// Separates damage from the other errors.
    pub(crate) fn of(result: Result<()>) -> Result<Option<Self>> {
        result.err().map(anyhow::Error::downcast).transpose()
    }
}

/// Reads an object of a known size, part by part.
pub(crate) struct Reader<'a> {
    from: &'a Location,
    path: &'a Path,
    size: u64,
    /// `None` after the last part.
    offset: Option<u64>,
    crc32c: u32,
    xxh3: Box<Xxh3>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(from: &'a Location, path: &'a Path, size: u64) -> Self {
        Self { from, path, size, offset: Some(0), crc32c: 0, xxh3: Box::default() }
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        let Some(start) = self.offset else { return Ok(None) };
        let end = self.size.min(start.saturating_add(part_bytes(self.size)));
        let range = (self.size > PART_BYTES).then(|| (start..end).into());
        // A range of an emptied object would fail like an outage.
        if range.is_some() && start == 0 {
            self.check_size(self.from.store.head(self.path).await.map_err(|e| self.error(e))?.size)?;
        }
        let response =
            self.from.store.get_opts(self.path, GetOptions { range, ..GetOptions::default() }).await;
        let response = response.map_err(|e| self.error(e))?;
        self.check_size(response.meta.size)?;
        let part = response.bytes().await.map_err(|e| self.error(e))?;
        self.crc32c = crc32c::crc32c_append(self.crc32c, &part);
        self.xxh3.update(&part);
        self.offset = Some(end).filter(|end| *end < self.size);
        Ok(Some(part))
    }

    /// Reads to the end, and returns the object's XXH3.
    pub(crate) async fn hash(&mut self) -> Result<u64> {
        while self.next().await?.is_some() {}
        Ok(self.xxh3.digest())
    }

    pub(crate) async fn whole(mut self, content: Content) -> Result<Bytes> {
        let mut parts = Vec::new();
        while let Some(part) = self.next().await? {
            parts.push(part);
        }
        self.check(content).await?;
        Ok(if parts.len() == 1 { parts.remove(0) } else { parts.concat().into() })
    }

    async fn check(mut self, content: Content) -> Result<()> {
        let hash = self.hash().await?;
        let matches = match content {
            Content::Block { crc32c } => crc32c == self.crc32c,
            Content::State { xxh3, .. } => xxh3 == hash,
        };
        if matches { Ok(()) } else { Err(self.damage("does not match its checksum".to_owned())) }
    }

    fn check_size(&self, size: u64) -> Result<()> {
        if size == self.size {
            Ok(())
        } else {
            Err(self.damage(format!("has {size} bytes instead of {}", self.size)))
        }
    }

    fn error(&self, error: Error) -> anyhow::Error {
        match error {
            Error::NotFound { .. } => self.damage("is missing".to_owned()),
            error => self.from.error("get", self.path, error),
        }
    }

    fn damage(&self, fault: String) -> anyhow::Error {
        Damage { location: self.from.to_string(), path: self.path.clone(), fault }.into()
    }
}

fn part_bytes(size: u64) -> u64 {
    size.div_ceil(PARTS_MAX).max(PART_BYTES)
}

/// Where the bytes of a copy come from.
pub(crate) enum Origin<'a> {
    Memory(Bytes),
    Object(&'a Location, &'a Path),
}

/// The transfers to one location.
pub(crate) struct Transfers<'a> {
    to: &'a Location,
    progress: &'a Progress,
    buffer: Semaphore,
}

impl<'a> Transfers<'a> {
    pub(crate) fn new(to: &'a Location, progress: &'a Progress) -> Self {
        Self { to, progress, buffer: Semaphore::new(BUFFER_BYTES) }
    }

    /// Compares what is already stored at `path` with the entry.
    pub(crate) async fn check(&self, entry: &Entry, path: &Path) -> Result<Option<Damage>> {
        let _memory = self.reserve(entry).await?;
        let damage = Damage::of(Reader::new(self.to, path, entry.size).check(entry.content).await)?;
        if damage.is_none() {
            self.progress.advance(entry.size);
        }
        Ok(damage)
    }

    /// Fails with [`Damage`], and stores nothing, if the origin differs from the entry.
    pub(crate) async fn copy(&self, entry: &Entry, origin: Origin<'_>, path: &Path) -> Result<()> {
        let _memory = self.reserve(entry).await?;
        match origin {
            Origin::Memory(bytes) => self.to.put(path, bytes).await?,
            Origin::Object(from, from_path) => {
                let reader = Reader::new(from, from_path, entry.size);
                if entry.size > PART_BYTES {
                    self.copy_parts(reader, entry.content, path).await?;
                } else {
                    self.to.put(path, reader.whole(entry.content).await?).await?;
                    self.progress.advance(entry.size);
                }
            }
        }
        if let Some(damage) = Damage::of(Reader::new(self.to, path, entry.size).check(entry.content).await)? {
            bail!("{damage} right after it was written");
        }
        Ok(())
    }

    async fn copy_parts(&self, mut reader: Reader<'_>, content: Content, path: &Path) -> Result<()> {
        let failed = |e| self.to.error("put", path, e);
        let mut upload = self.to.store.put_multipart(path).await.map_err(failed)?;
        let copy = async {
            while let Some(part) = reader.next().await? {
                let bytes = part.len() as u64;
                upload.put_part(part.into()).await.map_err(failed)?;
                self.progress.advance(bytes);
            }
            reader.check(content).await?;
            upload.complete().await.map(drop).map_err(failed)
        };
        let copied = copy.await;
        if copied.is_err() {
            // The first error says more.
            let _ = upload.abort().await;
        }
        copied
    }

    async fn reserve(&self, entry: &Entry) -> Result<SemaphorePermit<'_>> {
        let bytes = entry.size.min(part_bytes(entry.size)).min(BUFFER_BYTES as u64);
        Ok(self.buffer.acquire_many(bytes as u32).await?)
    }
}
