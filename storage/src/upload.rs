//! Uploads a block's objects. The block is invisible until a manifest references it.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt, PutPayload, path::Path};
use sextant_compile_once::compile_once;
use sextant_model::TenantId;
use sextant_runtime::fault;

use crate::{
    BlockFiles, CHUNK_BYTES, ObjectMeta, Result, StorageError, block::ObjectChecksums, paths, store::is_full,
};

/// Larger objects are uploaded in parts of this size, so that a failure retries only one part.
const PART_BYTES: usize = 16 << 20;
/// The part size of a [`StreamingUpload`]. S3 requires at least 5 MiB.
const STREAMED_PART_BYTES: usize = 8 << 20;
const _: () = assert!(STREAMED_PART_BYTES.is_multiple_of(CHUNK_BYTES), "checksums are computed part by part");
/// Maximum concurrent uploads of objects or parts.
const IN_FLIGHT: usize = 4;

/// Uploads all objects of a block. Safe to retry. The caller then commits `files.meta` to the manifest. A crash before
/// that leaves an orphan, which the compactor removes.
#[compile_once]
pub async fn upload_block(store: &Arc<dyn ObjectStore>, tenant: &TenantId, files: &BlockFiles) -> Result<()> {
    let path = |name: &str| paths::object(tenant, files.signal, files.meta.id, name);
    // Use owned values: the compiler cannot prove that futures over borrowed ones are `Send` in a spawned task.
    let puts: Vec<_> = files
        .objects
        .iter()
        .map(|(name, bytes)| put_object(store.clone(), path(name), bytes.clone()))
        .collect();
    let mut puts = stream::iter(puts).buffer_unordered(IN_FLIGHT);
    while let Some((object, result)) = puts.next().await {
        let Err(error) = result else { continue };
        // Each retry of a flush is a new block, so their orphans would take whatever room is freed.
        let is_flush = files.meta.seq == 0;
        if is_flush && is_full(&error) {
            while puts.next().await.is_some() {}
            for (name, _) in &files.objects {
                let _ = store.delete(&path(name)).await;
            }
        }
        return Err(StorageError::store("put", object.as_ref(), error));
    }
    Ok(())
}

async fn put_object(
    store: Arc<dyn ObjectStore>,
    path: Path,
    bytes: Bytes,
) -> (Path, object_store::Result<()>) {
    let result = put(&store, &path, bytes).await;
    (path, result)
}

async fn put(store: &Arc<dyn ObjectStore>, path: &Path, bytes: Bytes) -> object_store::Result<()> {
    if bytes.len() <= PART_BYTES {
        store.put(path, PutPayload::from(bytes)).await?;
        return Ok(());
    }
    let mut pending = PendingUpload(None);
    let upload = pending.0.insert(store.put_multipart(path).await?);
    let parts: Vec<_> = (0..bytes.len())
        .step_by(PART_BYTES)
        .map(|at| upload.put_part(PutPayload::from(bytes.slice(at..bytes.len().min(at + PART_BYTES)))))
        .collect();
    stream::iter(parts).buffered(IN_FLIGHT).try_collect::<()>().await?;
    upload.complete().await?;
    pending.0 = None;
    Ok(())
}

/// Uploads an object while it is written, so that only about one part is in memory.
pub struct StreamingUpload {
    store: Arc<dyn ObjectStore>,
    path: Path,
    pending: PendingUpload,
    sent: Uploaded,
}

/// What a block records about an object that is already in the store.
#[derive(Default)]
pub struct Uploaded {
    size: u64,
    crc32c: u32,
    chunks: Vec<u32>,
}

impl Uploaded {
    pub(crate) fn into_parts(self) -> (ObjectMeta, ObjectChecksums) {
        let Self { size, crc32c, chunks } = self;
        (ObjectMeta { size, crc32c }, ObjectChecksums { size, chunks })
    }
}

impl StreamingUpload {
    pub fn new(store: Arc<dyn ObjectStore>, path: Path) -> Self {
        Self { store, path, pending: PendingUpload(None), sent: Uploaded::default() }
    }

    /// Uploads the full parts at the start of `written`, and removes them from it.
    pub async fn drain(&mut self, written: &mut Vec<u8>) -> Result<()> {
        while written.len() > STREAMED_PART_BYTES {
            let all = Bytes::from(std::mem::take(written));
            self.send(all.slice(..STREAMED_PART_BYTES)).await?;
            fault::hit("upload.after_part")?;
            // This reuses the buffer. The allocator would retain freed ones for a while.
            *written = all.into();
            written.drain(..STREAMED_PART_BYTES);
        }
        Ok(())
    }

    /// Completes the object with its last bytes. Returns `None`, and uploads nothing, if `rest` is the whole object.
    pub async fn finish(mut self, mut rest: Bytes) -> Result<Option<Uploaded>> {
        // Some stores refuse a last part that is larger than the others.
        while self.pending.0.is_some() && !rest.is_empty() {
            self.send(rest.split_to(rest.len().min(STREAMED_PART_BYTES))).await?;
        }
        let Some(upload) = &mut self.pending.0 else { return Ok(None) };
        upload.complete().await.map_err(|e| StorageError::store("put", self.path.as_ref(), e))?;
        self.pending.0 = None;
        Ok(Some(self.sent))
    }

    async fn send(&mut self, part: Bytes) -> Result<()> {
        let failed = |e| StorageError::store("put", self.path.as_ref(), e);
        let upload = match &mut self.pending.0 {
            Some(upload) => upload,
            none => none.insert(self.store.put_multipart(&self.path).await.map_err(failed)?),
        };
        self.sent.size += part.len() as u64;
        self.sent.crc32c = crc32c::crc32c_append(self.sent.crc32c, &part);
        self.sent.chunks.extend(part.chunks(CHUNK_BYTES).map(crc32c::crc32c));
        upload.put_part(part.into()).await.map_err(failed)
    }
}

/// Aborts a multipart upload that failed or was cancelled: stores charge for its parts, and no listing shows them.
struct PendingUpload(Option<Box<dyn MultipartUpload>>);

impl Drop for PendingUpload {
    fn drop(&mut self) {
        if let (Some(mut upload), Ok(runtime)) = (self.0.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(async move {
                if let Err(error) = upload.abort().await {
                    tracing::warn!(
                        error = crate::store::describe_store_error(&error),
                        "cannot abort a multipart upload"
                    );
                }
            });
        }
    }
}
