//! Counts responses in the query pool until they are sent, however slowly clients read.
//!
//! [`bound_responses`] surrounds every route, so no body escapes the count. A response that grows with the data should not even be
//! built unless it fits: write it with [`json`] or a [`ResponseWriter`].

#[cfg(test)]
mod tests;

use std::{
    cell::RefCell,
    collections::VecDeque,
    convert::Infallible,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use axum::{
    Extension,
    body::{Body, Bytes, HttpBody},
    extract::Request,
    http::{Method, header},
    middleware::Next,
    response::{IntoResponse, Response},
};
use http_body::{Frame, SizeHint};
use serde::{Serialize, Serializer};
use sextant_model::ErrorClass;
use sextant_proto::WriteError;
use sextant_runtime::memory::{MemoryExhausted, MemoryPool, MemoryUse, Reservation, pool};
use tokio::sync::Semaphore;

/// About what a socket buffers. This much of a response is not counted, so that errors and health checks always pass.
const CHUNK_BYTES: usize = 128 << 10;

type Guard = Arc<dyn Send + Sync>;

tokio::task_local! {
    static KEPT: RefCell<Vec<Guard>>;
}

/// Marks a response that counts its own body.
#[derive(Clone)]
struct Counted;

/// Keeps the charge for a query's result until the current request's response has taken its place. Outside a request, drops it.
pub fn keep_for_response(charge: impl Send + Sync + 'static) {
    let _ = KEPT.try_with(|kept| kept.borrow_mut().push(Arc::new(charge)));
}

/// Middleware around all routes, inside compression.
pub async fn bound_responses(request: Request, next: Next) -> Response {
    // Other methods may have changed something, and a full pool is when the process's own metrics matter most.
    let may_fail =
        request.method() == Method::GET && !sextant_security::routes::METRICS.matches(request.uri().path());
    bound(pool(MemoryUse::Query), may_fail, next.run(request)).await
}

async fn bound(pool: &Arc<MemoryPool>, may_fail: bool, handler: impl Future<Output = Response>) -> Response {
    let (response, kept) =
        KEPT.scope(RefCell::default(), async { (handler.await, KEPT.with(RefCell::take)) }).await;
    let size = response.body().size_hint().exact().map(|bytes| bytes as usize);
    if size.is_some_and(|bytes| bytes <= CHUNK_BYTES) || response.extensions().get::<Counted>().is_some() {
        return response;
    }
    let memory = pool.reservation();
    let guard: Guard = match size.map(|bytes| memory.try_grow(bytes)) {
        Some(Ok(())) => Arc::new(memory),
        _ if !kept.is_empty() => Arc::new(kept),
        Some(Err(full)) if may_fail => return crate::error(full.class(), &full.to_string()),
        _ => return response,
    };
    response.map(|body| Body::new(Guarded { inner: body, guard }))
}

/// A body or a chunk with its memory. Chunks need it too, because the server drops a body before it has sent the last one.
struct Guarded<T> {
    inner: T,
    guard: Guard,
}

impl AsRef<[u8]> for Guarded<Bytes> {
    fn as_ref(&self) -> &[u8] {
        &self.inner
    }
}

impl HttpBody for Guarded<Body> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = Pin::new(&mut self.inner).poll_frame(cx);
        frame.map_ok(|frame| {
            frame.map_data(|inner| Bytes::from_owner(Guarded { inner, guard: self.guard.clone() }))
        })
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// A JSON response that reserves memory as it is written, and returns it as it is sent.
pub struct ResponseWriter {
    full: VecDeque<Bytes>,
    last: Vec<u8>,
    /// That of `full`.
    memory: Reservation,
}

impl Default for ResponseWriter {
    fn default() -> Self {
        Self::within(pool(MemoryUse::Query))
    }
}

impl ResponseWriter {
    fn within(pool: &Arc<MemoryPool>) -> Self {
        Self { full: VecDeque::new(), last: Vec::new(), memory: pool.reservation() }
    }

    /// The size so far.
    pub fn bytes(&self) -> usize {
        self.memory.bytes() + self.last.len()
    }

    /// Appends punctuation.
    pub fn text(&mut self, text: &str) -> Result<(), WriteError> {
        io::Write::write_all(self, text.as_bytes()).map_err(failure)
    }

    /// Appends a value.
    pub fn value(&mut self, value: &impl Serialize) -> Result<(), WriteError> {
        serde_json::to_writer(self, value).map_err(|error| failure(error.into()))
    }
}

fn failure(error: io::Error) -> WriteError {
    let full = error.get_ref().and_then(|cause| cause.downcast_ref::<MemoryExhausted>());
    WriteError::new(full.map_or(ErrorClass::Internal, MemoryExhausted::class), error.to_string())
}

impl io::Write for ResponseWriter {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.last.len() == CHUNK_BYTES {
            self.memory.try_grow(CHUNK_BYTES).map_err(io::Error::other)?;
            self.full.push_back(std::mem::replace(&mut self.last, Vec::with_capacity(CHUNK_BYTES)).into());
        }
        let fitting = bytes.len().min(CHUNK_BYTES - self.last.len());
        self.last.extend_from_slice(&bytes[..fitting]);
        Ok(fitting)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl HttpBody for ResponseWriter {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.memory.shrink(CHUNK_BYTES);
        let chunk = self.full.pop_front().unwrap_or_else(|| std::mem::take(&mut self.last).into());
        Poll::Ready((!chunk.is_empty()).then(|| Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.bytes() == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.bytes() as u64)
    }
}

impl IntoResponse for ResponseWriter {
    fn into_response(self) -> Response {
        ([(header::CONTENT_TYPE, "application/json")], Extension(Counted), Body::new(self)).into_response()
    }
}

/// A value as a response. Fails as soon as it does not fit the query pool.
pub fn json(value: &impl Serialize) -> Result<Response, WriteError> {
    let mut writer = ResponseWriter::default();
    writer.value(value)?;
    Ok(writer.into_response())
}

/// Admits a request that copies and sorts a tenant's alerting state. No pool counts these copies, so few may exist at a time.
pub async fn listing_permit() -> impl Send + 'static {
    static PERMITS: Semaphore = Semaphore::const_new(2);
    PERMITS.acquire().await
}

/// A list whose items exist only while they are written.
pub struct Lazy<F>(pub F);

impl<F: Fn() -> I, I: Iterator<Item: Serialize>> Serialize for Lazy<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0())
    }
}
