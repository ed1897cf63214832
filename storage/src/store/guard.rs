//! Wraps every store with counters, a per-call timeout and the fault points `store.put`, `store.get` and `store.list`.

use std::{
    fmt,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, path::Path,
};
use sextant_runtime::fault;

use super::{delete::S3Delete, errors::generic, http::upload_allowance, is_throttled};

/// After this many calls in a row have failed, the store counts as down until one succeeds.
const FAILURES_MAX: u64 = 3;
/// The timeout of reads while the store is down. Queries that need blocks would otherwise hold up those that do not.
const OUTAGE_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Counters of requests and bytes.
#[derive(Debug, Default)]
pub struct StoreMetrics {
    puts: AtomicU64,
    gets: AtomicU64,
    lists: AtomicU64,
    deletes: AtomicU64,
    errors: AtomicU64,
    pub(super) throttled: AtomicU64,
    bytes_written: AtomicU64,
    bytes_read: AtomicU64,
}

/// A snapshot of the counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreMetricsSnapshot {
    /// Put requests, including multipart upload parts.
    pub puts: u64,
    /// Get requests.
    pub gets: u64,
    /// List requests.
    pub lists: u64,
    /// Objects deleted.
    pub deletes: u64,
    /// Failed calls, excluding "not found" and "already exists".
    pub errors: u64,
    /// Bytes written.
    pub bytes_written: u64,
    /// Bytes requested by successful gets.
    pub bytes_read: u64,
}

impl StoreMetrics {
    /// Responses that asked for fewer reads.
    pub fn throttled(&self) -> u64 {
        self.throttled.load(Relaxed)
    }

    /// Reads the counters.
    pub fn snapshot(&self) -> StoreMetricsSnapshot {
        StoreMetricsSnapshot {
            puts: self.puts.load(Relaxed),
            gets: self.gets.load(Relaxed),
            lists: self.lists.load(Relaxed),
            deletes: self.deletes.load(Relaxed),
            errors: self.errors.load(Relaxed),
            bytes_written: self.bytes_written.load(Relaxed),
            bytes_read: self.bytes_read.load(Relaxed),
        }
    }
}

/// A store with fault points, counters and a per-call timeout.
#[derive(Debug)]
pub struct GuardedStore {
    inner: Arc<dyn ObjectStore>,
    call_timeout: Duration,
    metrics: Arc<StoreMetrics>,
    s3_delete: Option<Arc<S3Delete>>,
    breaker: Arc<CircuitBreaker>,
}

#[derive(Debug, Default)]
struct CircuitBreaker {
    consecutive_failures: AtomicU64,
    is_probing: AtomicBool,
}

impl GuardedStore {
    /// Wraps a store.
    pub fn new(inner: Arc<dyn ObjectStore>, call_timeout: Duration, metrics: Arc<StoreMetrics>) -> Self {
        Self { inner, call_timeout, metrics, s3_delete: None, breaker: Arc::default() }
    }

    pub(super) fn with_s3_delete(self, delete: Option<S3Delete>) -> Self {
        Self { s3_delete: delete.map(Arc::new), ..self }
    }

    async fn limited<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        self.counted(within(self.call_timeout, call).await)
    }

    async fn read<T>(&self, location: &Path, call: impl Future<Output = Result<T>>) -> Result<T> {
        let mut limit = self.call_timeout;
        if self.breaker.consecutive_failures.load(Relaxed) >= FAILURES_MAX {
            self.probe(location);
            limit = limit.min(OUTAGE_READ_TIMEOUT);
        }
        self.counted(within(limit, call).await)
    }

    /// Keeps one request with the full timeout running, which notices a store that is back but slow.
    fn probe(&self, location: &Path) {
        if self.breaker.is_probing.swap(true, Relaxed) {
            return;
        }
        let (inner, breaker, location, limit) =
            (self.inner.clone(), self.breaker.clone(), location.clone(), self.call_timeout);
        tokio::spawn(async move {
            if !is_outage(&within(limit, inner.head(&location)).await) {
                breaker.consecutive_failures.store(0, Relaxed);
            }
            breaker.is_probing.store(false, Relaxed);
        });
    }

    fn counted_list(
        &self,
        list: BoxStream<'static, Result<ObjectMeta>>,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        let metrics = self.metrics.clone();
        list.inspect_err(move |_| {
            metrics.errors.fetch_add(1, Relaxed);
        })
        .boxed()
    }

    fn counted<T>(&self, result: Result<T>) -> Result<T> {
        if is_failure(&result) {
            self.metrics.errors.fetch_add(1, Relaxed);
        }
        if is_outage(&result) {
            self.breaker.consecutive_failures.fetch_add(1, Relaxed);
        } else {
            self.breaker.consecutive_failures.store(0, Relaxed);
        }
        result
    }
}

fn is_outage<T>(result: &Result<T>) -> bool {
    is_failure(result) && !result.as_ref().is_err_and(is_throttled)
}

fn is_failure<T>(result: &Result<T>) -> bool {
    !matches!(
        result,
        Ok(_) | Err(Error::NotFound { .. } | Error::AlreadyExists { .. } | Error::Precondition { .. })
    )
}

async fn within<T>(limit: Duration, call: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(limit, call)
        .await
        .unwrap_or_else(|_| Err(generic(format!("no response within {limit:.1?}"))))
}

fn point(name: &'static str) -> Result<()> {
    fault::hit(name).map_err(|e| Error::Generic { store: "sextant", source: Box::new(e) })
}

impl fmt::Display for GuardedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

#[async_trait]
impl ObjectStore for GuardedStore {
    async fn put_opts(&self, location: &Path, payload: PutPayload, opts: PutOptions) -> Result<PutResult> {
        point("store.put")?;
        self.metrics.puts.fetch_add(1, Relaxed);
        let bytes = payload.content_length() as u64;
        let limit = self.call_timeout.saturating_add(upload_allowance(payload.content_length()));
        let result = self.counted(within(limit, self.inner.put_opts(location, payload, opts)).await)?;
        self.metrics.bytes_written.fetch_add(bytes, Relaxed);
        Ok(result)
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        opts: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        point("store.put")?;
        let inner = self.limited(self.inner.put_multipart_opts(location, opts)).await?;
        Ok(Box::new(GuardedUpload { inner, call_timeout: self.call_timeout, metrics: self.metrics.clone() }))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        point("store.get")?;
        self.metrics.gets.fetch_add(1, Relaxed);
        let head = options.head;
        let result = self.read(location, self.inner.get_opts(location, options)).await?;
        if !head {
            self.metrics.bytes_read.fetch_add(result.range.end - result.range.start, Relaxed);
        }
        Ok(result)
    }

    async fn get_ranges(&self, location: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        point("store.get")?;
        self.metrics.gets.fetch_add(1, Relaxed);
        let result = self.read(location, self.inner.get_ranges(location, ranges)).await?;
        self.metrics.bytes_read.fetch_add(result.iter().map(|b| b.len() as u64).sum(), Relaxed);
        Ok(result)
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let metrics = self.metrics.clone();
        let deleted = match self.s3_delete.clone() {
            None => self.inner.delete_stream(locations),
            Some(s3) => {
                let delete = move |path: Path| {
                    let s3 = s3.clone();
                    async move { s3.delete(&path).await.map(|()| path) }
                };
                locations.and_then(delete).boxed()
            }
        };
        deleted
            .inspect(move |r| {
                if r.is_ok() {
                    metrics.deletes.fetch_add(1, Relaxed);
                }
            })
            .boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.metrics.lists.fetch_add(1, Relaxed);
        match point("store.list") {
            Ok(()) => self.counted_list(self.inner.list(prefix)),
            Err(e) => futures::stream::once(async move { Err(e) }).boxed(),
        }
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.metrics.lists.fetch_add(1, Relaxed);
        match point("store.list") {
            Ok(()) => self.counted_list(self.inner.list_with_offset(prefix, offset)),
            Err(e) => futures::stream::once(async move { Err(e) }).boxed(),
        }
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        point("store.list")?;
        self.metrics.lists.fetch_add(1, Relaxed);
        self.limited(self.inner.list_with_delimiter(prefix)).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        point("store.put")?;
        self.limited(self.inner.copy_opts(from, to, options)).await
    }
}

#[derive(Debug)]
struct GuardedUpload {
    inner: Box<dyn MultipartUpload>,
    call_timeout: Duration,
    metrics: Arc<StoreMetrics>,
}

#[async_trait]
impl MultipartUpload for GuardedUpload {
    fn put_part(&mut self, data: PutPayload) -> object_store::UploadPart {
        self.metrics.puts.fetch_add(1, Relaxed);
        self.metrics.bytes_written.fetch_add(data.content_length() as u64, Relaxed);
        let limit = self.call_timeout.saturating_add(upload_allowance(data.content_length()));
        Box::pin(within(limit, self.inner.put_part(data)))
    }

    async fn complete(&mut self) -> Result<PutResult> {
        point("store.put")?;
        within(self.call_timeout, self.inner.complete()).await
    }

    async fn abort(&mut self) -> Result<()> {
        self.inner.abort().await
    }
}
