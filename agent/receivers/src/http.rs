//! Serves HTTP/1.1 and HTTP/2 on one connection, and reads and stores requests.

use std::{
    convert::Infallible,
    pin::pin,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, StatusCode,
    header::{ALLOW, CONTENT_TYPE, RETRY_AFTER},
};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto::Builder,
};
use sextant_agent_source::{Checkpoint, Outbox, Route, Stop, stopped};
use sextant_proto::WriteError;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::{sleep, timeout},
};
use tonic::body::Body;

use crate::memory::{Reservation, malformed, too_large, unavailable};

pub(crate) type Request = http::Request<Incoming>;
pub(crate) type Response = http::Response<Body>;

/// What a connection or a stream buffers before its request has memory.
const WINDOW_BYTES: u32 = 64 << 10;
const STREAMS_MAX: u32 = 4;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// A connection is closed after such an interval without a request.
const IDLE_INTERVAL: Duration = Duration::from_secs(150);

pub(crate) async fn serve<F: Future<Output = Response> + Send + 'static>(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    stop: Stop,
    respond: impl Fn(Request) -> F + Sync,
) {
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().max_buf_size(WINDOW_BYTES as usize);
    // Streams that wait for memory must not use up the window of the one that has it.
    builder
        .http2()
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(2 * STREAMS_MAX * WINDOW_BYTES);
    let is_used = AtomicBool::new(true);
    let service = service_fn(|request| {
        is_used.store(true, Relaxed);
        let response = respond(request);
        async move { Ok::<_, Infallible>(response.await) }
    });
    let idle = async {
        while is_used.swap(false, Relaxed) {
            sleep(IDLE_INTERVAL).await;
        }
    };
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        _ = &mut connection => return,
        () = idle => {}
        () = stopped(stop) => {}
    }
    connection.as_mut().graceful_shutdown();
    let _ = timeout(BODY_TIMEOUT, connection).await;
}

/// A header's value, or an empty one.
pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or("")
}

/// Reads a body. Keep the reservation until the request is stored.
pub(crate) async fn read(mut body: Incoming, bytes_max: usize) -> Result<(Vec<u8>, Reservation), WriteError> {
    let read = async {
        let (mut bytes, mut reservation) = (Vec::new(), Reservation::default());
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|e| malformed(format!("cannot read the request: {e}")))?;
            let Some(data) = frame.data_ref() else { continue };
            if bytes.len() + data.len() > bytes_max {
                drop((bytes, reservation));
                // A client that cannot finish writing would miss the response, and retry.
                while let Some(Ok(_)) = body.frame().await {}
                return Err(too_large(bytes_max));
            }
            reservation.cover(bytes.len() + data.len()).await;
            bytes.extend_from_slice(data);
        }
        Ok((bytes, reservation))
    };
    let late = |_| unavailable(format!("the request could not be read within {BODY_TIMEOUT:?}"));
    timeout(BODY_TIMEOUT, read).await.map_err(late)?
}

/// Fails if new data would displace what the backend is about to take.
pub(crate) fn require_room(outbox: &dyn Outbox, route: Route) -> Result<(), WriteError> {
    match outbox.is_congested(route) {
        true => Err(unavailable("the agent's buffer is full")),
        false => Ok(()),
    }
}

/// Makes requests durable. The checkpoints go with the first.
pub(crate) async fn store(
    outbox: &dyn Outbox,
    requests: Vec<sextant_agent_source::Request>,
    mut checkpoints: Vec<Checkpoint>,
) -> Result<(), WriteError> {
    let store = async {
        for request in requests {
            outbox.push(Some(request), std::mem::take(&mut checkpoints)).await?;
        }
        outbox.sync().await
    };
    store.await.map_err(|e| unavailable(format!("cannot write to the agent's buffer: {e}")))
}

pub(crate) fn response(status: u16, content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Body::new(Full::new(body.into())));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    match status {
        405 => _ = headers.insert(ALLOW, HeaderValue::from_static("POST")),
        503 => _ = headers.insert(RETRY_AFTER, HeaderValue::from_static("1")),
        _ => {}
    }
    response
}

pub(crate) fn plain(status: u16, text: &str) -> Response {
    response(status, "text/plain; charset=utf-8", format!("{text}\n"))
}
