//! Ends HTTP and gRPC response streams whose credential was revoked. A response that has not begun becomes a 503.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::{
    Error,
    body::{Body, Bytes, HttpBody},
    extract::Request,
    http::{HeaderMap, header},
    middleware::Next,
    response::Response,
};
use http_body::{Frame, SizeHint};
use sextant_model::ErrorClass;
use sextant_security::{ACCESS_CHANGED, Grant};

/// Middleware inside the auth layer.
pub async fn end_revoked(request: Request, next: Next) -> Response {
    let grant = request.extensions().get::<Grant>().cloned().map(Grant::without_expiry);
    let response = next.run(request).await;
    let Some(grant) = grant else { return response };
    let is_grpc = response.headers().get(header::CONTENT_TYPE).is_some_and(|t| t == "application/grpc");
    if !is_grpc && grant.check().is_err() {
        return crate::error(ErrorClass::Unavailable, ACCESS_CHANGED);
    }
    response.map(|body| Body::new(Revocable { body, grant, is_grpc }))
}

struct Revocable {
    body: Body,
    grant: Grant,
    is_grpc: bool,
}

impl HttpBody for Revocable {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(cx)) else { return Poll::Ready(None) };
        let Err(error) = self.grant.check() else { return Poll::Ready(Some(frame)) };
        self.body = Body::empty();
        if !self.is_grpc {
            return Poll::Ready(Some(Err(Error::new(error))));
        }
        let mut trailers = HeaderMap::new();
        let added =
            tonic::Status::new(error.class().grpc().into(), error.to_string()).add_header(&mut trailers);
        Poll::Ready(Some(added.map(|()| Frame::trailers(trailers)).map_err(Error::new)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
