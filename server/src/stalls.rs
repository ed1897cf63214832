//! Takes a response's memory back from an HTTP/2 or gRPC client that stops reading it.
//!
//! Flow control stalls such a stream without blocking a write, so its connection does not time out. The server does not poll the body
//! either, which is why a task drops it.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::{
    body::{Body, Bytes, HttpBody},
    extract::Request,
    http::Version,
    middleware::Next,
    response::Response,
};
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

/// How long a client may accept nothing of a response, which holds memory that other queries and rules need.
pub const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// The server gets copies of this size, because a slice would keep all of its chunk alive.
const PIECE_BYTES: usize = 64 << 10;

/// Middleware that fails a response after [`SEND_TIMEOUT`] without progress.
pub async fn drop_stalled(request: Request, next: Next) -> Response {
    let has_flow_control = request.version() == Version::HTTP_2;
    next.run(request).await.map(|body| {
        let is_small = body.size_hint().upper().is_some_and(|bytes| bytes <= PIECE_BYTES as u64);
        if has_flow_control && !is_small { watched(body) } else { body }
    })
}

struct Unsent {
    chunk: Bytes,
    rest: Body,
    /// When the server last took a frame. `None` while it waits for one.
    taken: Option<Instant>,
}

struct Watched {
    /// `None` after the timeout.
    unsent: Arc<Mutex<Option<Unsent>>>,
    _watchdog: JoinSet<()>,
}

fn watched(rest: Body) -> Body {
    let unsent = Unsent { chunk: Bytes::new(), rest, taken: Some(Instant::now()) };
    let (unsent, mut watchdog) = (Arc::new(Mutex::new(Some(unsent))), JoinSet::new());
    let shared = Arc::downgrade(&unsent);
    watchdog.spawn(async move {
        loop {
            sleep(SEND_TIMEOUT / 16).await;
            let Some(unsent) = shared.upgrade() else { return };
            unsent.lock().take_if(|unsent| unsent.taken.is_some_and(|at| at.elapsed() >= SEND_TIMEOUT));
        }
    });
    Body::new(Watched { unsent, _watchdog: watchdog })
}

impl HttpBody for Watched {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let Some(Unsent { chunk, rest, taken }) = &mut *self.unsent.lock() else {
            return Poll::Ready(Some(Err(axum::Error::new("the client has stopped reading"))));
        };
        if chunk.is_empty() {
            *taken = None;
            match ready!(Pin::new(rest).poll_frame(cx)?).map(Frame::into_data) {
                Some(Ok(data)) => *chunk = data,
                Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                None => return Poll::Ready(None),
            }
        }
        *taken = Some(Instant::now());
        let piece = chunk.split_to(chunk.len().min(PIECE_BYTES));
        Poll::Ready(Some(Ok(Frame::data(Bytes::copy_from_slice(&piece)))))
    }

    fn is_end_stream(&self) -> bool {
        self.unsent
            .lock()
            .as_ref()
            .is_some_and(|unsent| unsent.chunk.is_empty() && unsent.rest.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let bytes = |unsent: &Unsent| Some(unsent.rest.size_hint().exact()? + unsent.chunk.len() as u64);
        self.unsent.lock().as_ref().and_then(bytes).map(SizeHint::with_exact).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_unread_response_is_freed_and_fails() {
        let memory: Arc<[u8]> = vec![0; 3 * PIECE_BYTES].into();
        let mut pieces = watched(Bytes::from_owner(memory.clone()).into()).into_data_stream();
        let _queued = pieces.next().await.unwrap().unwrap();
        assert_eq!(Arc::strong_count(&memory), 2);
        sleep(2 * SEND_TIMEOUT).await;
        assert_eq!(Arc::strong_count(&memory), 1);
        assert!(pieces.next().await.unwrap().is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_query_is_no_stall() {
        let text = "abc".repeat(PIECE_BYTES);
        let chunks = futures::stream::iter([text.clone(), text.clone()]).then(|chunk| async {
            sleep(2 * SEND_TIMEOUT).await;
            Ok::<_, axum::Error>(chunk)
        });
        let received = axum::body::to_bytes(watched(Body::from_stream(chunks)), usize::MAX).await;
        assert!(received.unwrap() == text.repeat(2));
    }
}
