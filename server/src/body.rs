//! Buffers request bodies within the memory budget.
//!
//! A body of known length reserves all of it at once, so that concurrent uploads do not block each other half-way. A slow or
//! chunked upload reserves as it arrives, so that announcing bytes without sending them holds no memory.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use axum::{
    Router,
    body::{Body, Bytes, HttpBody},
    extract::Request,
    http::header,
    middleware::{Next, from_fn},
    response::Response,
};
use http_body_util::BodyExt;
use sextant_model::ErrorClass;
use sextant_proto::WriteError;
use sextant_runtime::memory::{MemoryExhausted, MemoryPool, MemoryUse, Reservation, pool};
use tokio::time::{Instant, timeout, timeout_at};

/// How long a request waits for memory.
const MEMORY_WAIT: Duration = Duration::from_secs(5);
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// A declared length is reserved once this much has arrived.
const TRUSTED_AFTER_BYTES: usize = 4 << 10;
/// An upload is slow if less than `FAST_BYTES` arrive in one `INTERVAL`.
const FAST_BYTES: usize = 1 << 20;
const INTERVAL: Duration = Duration::from_secs(1);
/// Writes up to this size do not queue behind larger ones.
const SMALL_BYTES: usize = 512 << 10;
/// The compression flag and length before a gRPC message.
const GRPC_PREFIX_BYTES: usize = 5;
/// Memory per byte of a query, for its decoded parameters and syntax tree.
const QUERY_EXPANSION: usize = 64;

/// The shares of the ingest pool that bodies may fill. The rest is needed to decode them.
static LARGE_WRITES: LazyLock<Arc<MemoryPool>> =
    LazyLock::new(|| MemoryPool::new(MemoryUse::Ingest, pool(MemoryUse::Ingest).capacity() / 4));
static SMALL_WRITES: LazyLock<Arc<MemoryPool>> =
    LazyLock::new(|| MemoryPool::new(MemoryUse::Ingest, pool(MemoryUse::Ingest).capacity() / 8));

/// Decides which pool and which limit apply to a body.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BodyKind {
    Write,
    Query,
    Flight,
}

/// Buffers a body of up to `limit` bytes and calls the handler, holding the reservation until that returns.
pub async fn serve(
    kind: BodyKind,
    limit: usize,
    request: Request,
    next: Next,
) -> Result<Response, WriteError> {
    serve_with(kind, limit, request, |request| next.run(request)).await
}

/// Like [`serve`], for any handler. The body that it gets knows its exact size.
pub async fn serve_with<F: Future>(
    kind: BodyKind,
    limit: usize,
    request: Request,
    handler: impl FnOnce(Request) -> F,
) -> Result<F::Output, WriteError> {
    if request.body().is_end_stream() {
        return Ok(handler(request).await);
    }
    let (parts, mut body) = request.into_parts();
    let is_grpc = parts
        .headers
        .get(header::CONTENT_TYPE)
        .is_some_and(|t| t.as_bytes().starts_with(b"application/grpc"));
    let mut buffer = Buffer::new(kind, limit, is_grpc);
    let declared = body.size_hint().lower() as usize;
    if parts.headers.contains_key(header::EXPECT) {
        // The client sends nothing before the body is polled, so there is nothing to discard.
        buffer.check_size(declared)?;
    }
    match buffer.read(&mut body, declared).await {
        Ok(bytes) => Ok(handler(Request::from_parts(parts, Body::from(bytes))).await),
        Err(error) => {
            drop(buffer);
            discard(body).await;
            Err(error)
        }
    }
}

/// [`serve`] for a gRPC call.
pub async fn serve_grpc(kind: BodyKind, limit: usize, request: Request, next: Next) -> Response {
    let served = serve(kind, limit, request, next).await;
    served.unwrap_or_else(|e| tonic::Status::new(e.class.grpc().into(), e.reason).into_http())
}

type AnyBody = dyn HttpBody<Data = Bytes, Error = axum::Error> + Send + Unpin;

/// Buffers a body that ends after one message of a gRPC stream. Its memory stays reserved until the bytes are dropped.
pub async fn read_grpc_message(
    kind: BodyKind,
    limit: usize,
    body: &mut AnyBody,
) -> Result<Bytes, WriteError> {
    struct Reserved {
        bytes: Bytes,
        _buffer: Buffer,
    }
    impl AsRef<[u8]> for Reserved {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    let mut buffer = Buffer::new(kind, limit, true);
    let bytes = buffer.read(body, 0).await?;
    Ok(Bytes::from_owner(Reserved { bytes, _buffer: buffer }))
}

/// Applies [`serve`] to query or admin routes.
pub fn bound_queries(routes: Router, limit: usize) -> Router {
    routes.route_layer(from_fn(move |request, next| async move {
        serve(BodyKind::Query, limit, request, next)
            .await
            .unwrap_or_else(|e| crate::error(e.class, &e.reason))
    }))
}

/// Many clients read the response only after the upload, and would see a connection reset instead of the error.
async fn discard(mut body: Body) {
    let read = async { while let Ok(Some(Ok(_))) = timeout(IDLE_TIMEOUT / 2, body.frame()).await {} };
    let _ = timeout(UPLOAD_TIMEOUT, read).await;
}

/// A buffer whose capacity is reserved.
struct Buffer {
    kind: BodyKind,
    limit: usize,
    is_grpc: bool,
    /// The largest body that the pool could hold.
    pool_limit: usize,
    expansion: usize,
    bytes: Vec<u8>,
    memory: Reservation,
    small: Reservation,
    large: Reservation,
}

impl Buffer {
    fn new(kind: BodyKind, limit: usize, is_grpc: bool) -> Self {
        let (pool, expansion) = match kind {
            BodyKind::Write => (pool(MemoryUse::Ingest), 1),
            BodyKind::Query | BodyKind::Flight => (pool(MemoryUse::Query), QUERY_EXPANSION),
        };
        // The handler needs memory from the same pool.
        let pool_limit = pool.capacity() / 2 / expansion;
        let (memory, large) = (pool.reservation(), LARGE_WRITES.reservation());
        Self {
            kind,
            limit,
            is_grpc,
            pool_limit,
            expansion,
            bytes: Vec::new(),
            memory,
            small: SMALL_WRITES.reservation(),
            large,
        }
    }

    fn check_size(&self, size: usize) -> Result<(), WriteError> {
        let Self { limit, pool_limit, .. } = *self;
        let size = if self.is_grpc { size.saturating_sub(GRPC_PREFIX_BYTES) } else { size };
        let reason = match self.kind {
            _ if size <= limit.min(pool_limit) => return Ok(()),
            _ if size <= limit => {
                format!("the request body exceeds the {pool_limit} bytes that --memory-limit allows")
            }
            BodyKind::Write => format!(
                "limit max_request_bytes ({limit}) exceeded by a request's body; raise it with limits key max_request_bytes"
            ),
            BodyKind::Query => format!("the request body exceeds distributor.max_request_bytes ({limit})"),
            BodyKind::Flight => format!("the request exceeds the Flight SQL limit of {limit} bytes"),
        };
        Err(WriteError::new(ErrorClass::TooLarge, reason))
    }

    async fn read(&mut self, body: &mut AnyBody, mut declared: usize) -> Result<Bytes, WriteError> {
        self.check_size(declared)?;
        let mut size_max = if declared > 0 { declared } else { self.limit.min(self.pool_limit) };
        let started = Instant::now();
        let (mut last_data, mut checked_at, mut checked_len) = (started, started, 0);
        loop {
            let data = match timeout_at(checked_at + INTERVAL, body.frame()).await {
                Ok(None) => break,
                Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
                Ok(Some(Err(_))) => {
                    return Err(WriteError::new(ErrorClass::BadRequest, "the request body is incomplete"));
                }
                // Not 408, which makes most clients drop their data.
                Err(_) if last_data.elapsed() > IDLE_TIMEOUT || started.elapsed() > UPLOAD_TIMEOUT => {
                    let reason = format!(
                        "the upload stalled for {IDLE_TIMEOUT:?} or took more than {UPLOAD_TIMEOUT:?}"
                    );
                    return Err(WriteError::new(ErrorClass::Unavailable, reason));
                }
                Err(_) => {
                    if self.bytes.len() - checked_len < FAST_BYTES && self.bytes.capacity() == declared {
                        declared = 0;
                        self.release_unused();
                    }
                    (checked_at, checked_len) = (Instant::now(), self.bytes.len());
                    continue;
                }
            };
            if self.is_grpc
                && self.bytes.is_empty()
                && let [_, a, b, c, d, ..] = data[..]
            {
                declared = GRPC_PREFIX_BYTES + u32::from_be_bytes([a, b, c, d]) as usize;
                self.check_size(declared)?;
                size_max = declared;
            }
            let needed = self.bytes.len() + data.len();
            if needed > self.bytes.capacity() {
                self.check_size(needed)?;
                if needed > size_max {
                    size_max = usize::MAX;
                }
                let expected = if needed > TRUSTED_AFTER_BYTES { declared } else { 0 };
                let capacity = expected.max(2 * self.bytes.len()).min(size_max).max(needed);
                self.reserve(capacity).await.map_err(|e| WriteError::new(e.class(), e.to_string()))?;
                if self.bytes.is_empty() && needed == declared && !self.is_grpc {
                    return Ok(data);
                }
                self.bytes.reserve_exact(capacity - self.bytes.len());
                checked_at = Instant::now();
            }
            self.bytes.extend_from_slice(&data);
            last_data = Instant::now();
        }
        Ok(std::mem::take(&mut self.bytes).into())
    }

    /// The part of [`LARGE_WRITES`] that a body takes. One that exceeds it runs alone.
    fn large_share(&self, size: usize) -> usize {
        if self.kind == BodyKind::Write && size > SMALL_BYTES { size.min(LARGE_WRITES.capacity()) } else { 0 }
    }

    async fn reserve(&self, size: usize) -> Result<(), MemoryExhausted> {
        // Partial uploads that wait for each other give up early, so that the others can finish.
        let wait = if self.large.bytes() > 0 { INTERVAL } else { MEMORY_WAIT };
        if size > SMALL_BYTES {
            // Waiting for a large share must not hold up small writes.
            self.small.shrink(usize::MAX);
        }
        self.large.grow(self.large_share(size) - self.large.bytes(), wait).await?;
        if self.kind == BodyKind::Write && size <= SMALL_BYTES {
            self.small.grow(size - self.small.bytes(), MEMORY_WAIT).await?;
        }
        self.memory.grow(size * self.expansion - self.memory.bytes(), MEMORY_WAIT).await
    }

    fn release_unused(&mut self) {
        self.bytes.shrink_to_fit();
        self.small.shrink(self.small.bytes().saturating_sub(self.bytes.len()));
        self.large.shrink(self.large.bytes() - self.large_share(self.bytes.len()));
        self.memory.shrink(self.memory.bytes() - self.bytes.len() * self.expansion);
    }
}
