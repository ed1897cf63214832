//! Serves HTTP connections. Bounds their number and their read buffers, which no memory pool accounts for, and closes those whose
//! client stops reading.

use std::{
    io::{self, IoSlice},
    net::SocketAddr,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::{body::Body, extract::ConnectInfo, http::Request};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto,
    service::TowerToHyperService,
};
use sextant_security::{Connection, Listener, TOKEN_BYTES_MAX};
use sextant_server::SEND_TIMEOUT;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf},
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    time::{Sleep, sleep},
};
use tower::ServiceExt;

use super::chain::Chain;

/// Of an HTTP/2 request. Grafana forwards two tokens, and `axum::serve` would allow only 16 KiB.
const HEADERS_BYTES_MAX: u32 = 2 * TOKEN_BYTES_MAX as u32 + (16 << 10);
/// hyper doubles its buffer, up to 400 KiB, whenever a read fills it. Reads of this size stop it at 32 KiB.
const READ_BYTES_MAX: u64 = (32 << 10) - 1;
const MEMORY_LIMIT_PER_CONNECTION: usize = 512 << 10;
const CONNECTIONS_MIN: usize = 512;

/// Each connection holds one.
#[derive(Clone)]
pub(super) struct Slots {
    free: Arc<Semaphore>,
    count: usize,
}

impl Slots {
    pub fn new(memory_limit: usize) -> Self {
        // The WAL, the caches and the object store need descriptors too.
        let by_files = sextant_config::sockets::open_files_max() / 2;
        let count = (memory_limit / MEMORY_LIMIT_PER_CONNECTION).max(CONNECTIONS_MIN).min(by_files);
        Self { free: Arc::new(Semaphore::new(count)), count }
    }

    /// Whether to disable keep-alive for the moment, so that idle connections do not take the last slots.
    pub fn is_crowded(&self) -> bool {
        self.free.available_permits() < self.count / 4
    }
}

/// Serves until `shutdown`, and then waits for the requests in progress.
pub(super) async fn serve(
    mut listener: Listener,
    router: Chain,
    slots: Slots,
    shutdown: impl Future<Output = ()>,
) {
    let (stop, mut shutdown) = (watch::Sender::new(()), pin!(shutdown));
    loop {
        // New connections stay in the backlog while all slots are taken.
        let accept = async {
            (
                slots.free.clone().acquire_owned().await.ok(),
                axum::serve::Listener::accept(&mut listener).await,
            )
        };
        let (slot, (inner, address)) = tokio::select! {
            accepted = accept => accepted,
            () = &mut shutdown => break,
        };
        let socket = BoundedConnection { inner, stall: None, _slot: slot };
        tokio::spawn(serve_one(socket, address, router.clone(), stop.subscribe()));
    }
    drop(listener);
    stop.send_replace(());
    stop.closed().await;
}

async fn serve_one(
    socket: BoundedConnection,
    address: SocketAddr,
    router: Chain,
    mut stop: watch::Receiver<()>,
) {
    let service = TowerToHyperService::new(router.map_request(move |mut request: Request<_>| {
        request.extensions_mut().insert(ConnectInfo(address));
        request.map(Body::new)
    }));
    let mut server = auto::Builder::new(TokioExecutor::new());
    server.http2().enable_connect_protocol().max_header_list_size(HEADERS_BYTES_MAX);
    let mut connection = pin!(server.serve_connection_with_upgrades(TokioIo::new(socket), service));
    // An error concerns only this client.
    tokio::select! {
        _ = &mut connection => return,
        _ = stop.changed() => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}

/// A connection that holds a slot.
pub struct BoundedConnection<T = Connection> {
    inner: T,
    /// Runs while writes are blocked.
    stall: Option<Pin<Box<Sleep>>>,
    _slot: Option<OwnedSemaphorePermit>,
}

impl<T> BoundedConnection<T> {
    /// Fails an operation once writes have been blocked for [`SEND_TIMEOUT`].
    fn timed<R>(&mut self, cx: &mut Context<'_>, result: Poll<io::Result<R>>) -> Poll<io::Result<R>> {
        if result.is_ready() {
            return result;
        }
        ready!(self.stall.get_or_insert_with(|| Box::pin(sleep(SEND_TIMEOUT))).as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client has stopped reading")))
    }

    /// Only a write restarts the timer: flushing a plain socket succeeds even while it is full.
    fn written(&mut self, cx: &mut Context<'_>, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if result.is_ready() {
            self.stall = None;
        }
        self.timed(cx, result)
    }
}

impl AsyncRead for BoundedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut (&mut self.inner).take(READ_BYTES_MAX)).poll_read(cx, buf)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for BoundedConnection<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.inner).poll_write(cx, buf);
        self.written(cx, result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.inner).poll_write_vectored(cx, bufs);
        self.written(cx, result)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.inner).poll_flush(cx);
        self.timed(cx, result)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.inner).poll_shutdown(cx);
        self.timed(cx, result)
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncWriteExt, time::Instant};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn writes_fail_only_once_the_client_stops_reading() {
        let ((inner, mut client), start) = (tokio::io::duplex(1), Instant::now());
        let mut connection = BoundedConnection { inner, stall: None, _slot: None };
        let read_slowly = async {
            for _ in 0..4 {
                sleep(SEND_TIMEOUT / 2).await;
                client.read_u8().await.unwrap();
            }
        };
        let (written, ()) = tokio::join!(connection.write_all(&[0; 10]), read_slowly);
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(start.elapsed().as_secs(), 3 * SEND_TIMEOUT.as_secs());
    }
}
