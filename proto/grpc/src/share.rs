//! Bounds the memory of messages between processes.
//!
//! Appends hold memory until they are replicated, so replication must not compete with them for it. Each kind of traffic gets a
//! fixed share of the ingest pool: large appends 3/8, small requests 1/8, outgoing and incoming Raft requests 2/8 each.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
};

use bytes::Buf as _;
use http_body::{Body, Frame};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::{Status, codegen::StdError};

use sextant_runtime::memory::{MemoryPool, Reservation};

/// A gRPC message starts with a compression flag and a big-endian `u32` length.
const PREFIX_BYTES: usize = 5;

/// A fixed part of a memory pool. A message larger than the share is admitted alone, because a committed entry has to be replicated
/// whatever its size.
#[derive(Clone, Debug)]
pub struct Share {
    pool: Arc<MemoryPool>,
    free_kib: Arc<Semaphore>,
    capacity_kib: u32,
}

/// Bytes of a [`Share`], returned on drop.
#[derive(Debug)]
pub struct SharePermit {
    _reported: Reservation,
    _permit: OwnedSemaphorePermit,
}

impl Share {
    /// This many eighths of a pool.
    pub fn new(pool: &Arc<MemoryPool>, eighths: usize) -> Self {
        let kib = (pool.capacity() / 8 * eighths / 1024).clamp(1, 1 << 28);
        Self { pool: pool.clone(), free_kib: Arc::new(Semaphore::new(kib)), capacity_kib: kib as u32 }
    }

    /// Size in bytes.
    pub fn capacity(&self) -> usize {
        (self.capacity_kib as usize).saturating_mul(1024)
    }

    /// Waits for `bytes`, in order of arrival.
    pub async fn reserve(&self, bytes: usize) -> SharePermit {
        let permit = self.free_kib.clone().acquire_many_owned(self.kib(bytes)).await;
        self.report(permit.expect("the semaphore is never closed"))
    }

    /// Reserves `bytes` if they are free now.
    pub fn try_reserve(&self, bytes: usize) -> Option<SharePermit> {
        Some(self.report(self.free_kib.clone().try_acquire_many_owned(self.kib(bytes)).ok()?))
    }

    fn kib(&self, bytes: usize) -> u32 {
        bytes.div_ceil(1024).min(self.capacity_kib as usize) as u32
    }

    fn report(&self, permit: OwnedSemaphorePermit) -> SharePermit {
        let reported = self.pool.reservation();
        // The share is the bound: other users of the pool must not be able to stop replication.
        let _ = reported.try_grow(permit.num_permits() * 1024);
        SharePermit { _reported: reported, _permit: permit }
    }
}

/// Makes a unary request call `reserve` with the length of its message before that is buffered. The permit is held until the second
/// result is dropped. If `reserve` fails, the message is discarded and the request fails with its status.
///
/// `reserve` cannot wait: unread messages would fill the connection's window and block the admitted ones.
pub fn admit<B, F: Fn(usize) -> Result<SharePermit, Status>>(
    request: http::Request<B>,
    reserve: F,
) -> (http::Request<AdmittedBody<B, F>>, Arc<OnceLock<SharePermit>>) {
    let permit = Arc::<OnceLock<_>>::default();
    let wrap = |body| AdmittedBody {
        body: Box::pin(body),
        reserve,
        prefix: Vec::new(),
        permit: permit.clone(),
        rejection: None,
    };
    (request.map(wrap), permit)
}

/// The request body that [`admit`] returns.
pub struct AdmittedBody<B, F> {
    body: Pin<Box<B>>,
    reserve: F,
    prefix: Vec<u8>,
    permit: Arc<OnceLock<SharePermit>>,
    rejection: Option<Status>,
}

impl<B, F: Fn(usize) -> Result<SharePermit, Status>> AdmittedBody<B, F> {
    fn read_prefix(&mut self, data: &[u8]) {
        self.prefix.extend(data.iter().take(PREFIX_BYTES - self.prefix.len()));
        let [_, a, b, c, d] = self.prefix[..] else { return };
        match (self.reserve)(u32::from_be_bytes([a, b, c, d]) as usize) {
            Ok(permit) => drop(self.permit.set(permit)),
            Err(status) => self.rejection = Some(status),
        }
    }
}

impl<B, F> Body for AdmittedBody<B, F>
where
    B: Body,
    B::Error: Into<StdError>,
    F: Fn(usize) -> Result<SharePermit, Status> + Unpin,
{
    type Data = B::Data;
    type Error = StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, StdError>>> {
        while let Some(frame) = ready!(self.body.as_mut().poll_frame(cx)) {
            let frame = frame.map_err(Into::<StdError>::into)?;
            if let Some(data) = frame.data_ref().filter(|_| self.prefix.len() < PREFIX_BYTES) {
                self.read_prefix(data.chunk());
            }
            // A rejected message is read to its end, because HTTP/2 peers close a connection after many resets.
            if self.rejection.is_none() {
                return Poll::Ready(Some(Ok(frame)));
            }
        }
        Poll::Ready(self.rejection.take().map(|status| Err(status.into())))
    }
}
