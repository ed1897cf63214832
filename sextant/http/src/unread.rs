//! Drains request bodies that a handler did not read, for example after rejected credentials or an unknown path.
//!
//! Over HTTP/2, the server otherwise resets the stream after its response ([RFC 9113
//! §8.1](https://www.rfc-editor.org/rfc/rfc9113#section-8.1)), and libcurl 7.88 (Debian 12) loses some of those
//! responses. A small remainder is therefore read before the response is sent.

use std::{
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use axum::{
    Error,
    body::{Body, Bytes, HttpBody},
    extract::Request,
    middleware::Next,
    response::Response,
};
use http_body::{Frame, SizeHint};
use http_body_util::{BodyExt, Limited};
use tokio::sync::oneshot;

/// Limits on the size and time of draining. Beyond them, the reset tells the client to stop sending.
const REST_BYTES_MAX: usize = 64 << 10;
const PATIENCE: Duration = Duration::from_secs(1);

/// A body that is returned to its owner when its reader drops it.
struct Lent {
    body: Body,
    back: Option<oneshot::Sender<Body>>,
}

impl Drop for Lent {
    fn drop(&mut self) {
        if let Some(back) = self.back.take() {
            // If nobody is waiting for the remainder, it is dropped here.
            let _ = back.send(std::mem::take(&mut self.body));
        }
    }
}

impl HttpBody for Lent {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Middleware that drains what the handler left of an HTTP/2 request body.
pub async fn read_rest(request: Request, next: Next) -> Response {
    if request.body().is_end_stream() {
        return next.run(request).await;
    }
    let (back, mut rest) = oneshot::channel();
    let response = next.run(request.map(|body| Body::new(Lent { body, back: Some(back) }))).await;
    if let Ok(rest) = rest.try_recv()
        && !rest.is_end_stream()
    {
        let mut rest = Limited::new(rest, REST_BYTES_MAX);
        let read = async { while let Some(Ok(_)) = rest.frame().await {} };
        let _ = tokio::time::timeout(PATIENCE, read).await;
    }
    response
}
