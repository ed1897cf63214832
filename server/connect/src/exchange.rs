//! A gRPC stream with one response, which the client may answer with further requests.

use std::{
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::{
    body::{Body, Bytes, HttpBody},
    extract::Request as HttpRequest,
    http::{HeaderMap, HeaderValue, header::CONTENT_TYPE, request::Parts},
    response::Response,
    routing::{MethodRouter, post},
};
use futures::{StreamExt, future::BoxFuture, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_server::{body::read_grpc_message, from_parts};

use crate::{
    Error, Request, Service,
    protocol::{Framing, Protocol, frame},
};

/// The compression flag and length before a message.
const PREFIX_BYTES: usize = 5;

/// The encoded response, and the work that follows it and decides the call's status.
pub type Reply = (Vec<u8>, BoxFuture<'static, Result<(), Error>>);

/// The requests of a stream. Each has the limits on size, memory and time of a unary call.
pub struct Requests {
    service: Service,
    protocol: Protocol,
    tenants: Vec<ScopedTenant>,
    parts: Parts,
    body: OneMessage,
}

impl Service {
    /// The route of a bidirectional method.
    pub fn exchange<H>(&self, handler: H) -> MethodRouter
    where
        H: Fn(Requests) -> BoxFuture<'static, Result<Reply, Error>> + Clone + Send + Sync + 'static,
    {
        let service = self.clone();
        post(move |request: HttpRequest| async move {
            let (parts, body) = request.into_parts();
            let protocol = Protocol::of(&parts).unwrap_or(Protocol::CONNECT_JSON);
            let reply = match Requests::new(service, protocol, parts, body) {
                Ok(requests) => handler(requests).await,
                Err(error) => Err(error),
            };
            reply.and_then(|reply| respond(protocol, reply)).unwrap_or_else(|error| protocol.fail(&error))
        })
    }
}

fn respond(protocol: Protocol, (message, rest): Reply) -> Result<Response, Error> {
    let message = Frame::data(Bytes::from(frame(0, &message)?));
    // Some clients hang up after their last request, which must not cancel its write.
    let rest = tokio::spawn(rest);
    let trailers = async move {
        let mut trailers = HeaderMap::new();
        match rest.await.unwrap_or_else(|e| Err(Error::new(ErrorClass::Internal, e))) {
            Ok(()) => _ = trailers.insert("grpc-status", HeaderValue::from_static("0")),
            Err(error) => trailers = protocol.fail(&error).into_parts().0.headers,
        }
        trailers.remove(CONTENT_TYPE);
        Frame::trailers(trailers)
    };
    let frames = stream::iter([message]).chain(stream::once(trailers)).map(Ok::<_, Infallible>);
    Ok(from_parts(200, [(CONTENT_TYPE, "application/grpc")], Body::new(StreamBody::new(frames))))
}

impl Requests {
    fn new(service: Service, protocol: Protocol, parts: Parts, body: Body) -> Result<Self, Error> {
        let tenants = service.identify(&parts)?;
        if protocol.framing != Framing::Grpc || protocol.is_json {
            let message = "this method is a stream; expected the content type application/grpc";
            return Err(Error::new(ErrorClass::UnsupportedMediaType, message));
        }
        let body = OneMessage { body, unread: Bytes::new(), prefix: Vec::new(), left: 0 };
        Ok(Self { service, protocol, tenants, parts, body })
    }

    /// The next request, or `None` if the client has closed the stream.
    pub async fn receive(&mut self) -> Result<Option<Request>, Error> {
        let result = self.read().await;
        result.inspect_err(|error| (self.service.on_rejected)(&self.tenants, error))
    }

    async fn read(&mut self) -> Result<Option<Request>, Error> {
        let (kind, bytes_max) = (self.service.kind, (self.service.bytes_max)(&self.tenants));
        self.body.prefix.clear();
        let framed = read_grpc_message(kind, bytes_max, &mut self.body).await?;
        if self.body.prefix.is_empty() {
            return Ok(None);
        }
        let (tenants, parts) = (self.tenants.clone(), self.parts.clone());
        Request::read(self.protocol, tenants, parts, framed, kind, bytes_max).await.map(Some)
    }
}

/// A body that ends after each message, and continues once `prefix` is cleared.
struct OneMessage {
    body: Body,
    unread: Bytes,
    prefix: Vec<u8>,
    /// The bytes that the message still lacks.
    left: usize,
}

impl HttpBody for OneMessage {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Self { body, unread, prefix, left } = self.get_mut();
        while prefix.len() < PREFIX_BYTES || *left > 0 {
            if unread.is_empty() {
                match ready!(Pin::new(&mut *body).poll_frame(context)) {
                    Some(Ok(frame)) => *unread = frame.into_data().unwrap_or_default(),
                    end => return Poll::Ready(end),
                }
            } else if *left > 0 {
                let count = unread.len().min(*left);
                *left -= count;
                return Poll::Ready(Some(Ok(Frame::data(unread.split_to(count)))));
            } else {
                prefix.push(unread.split_to(1)[0]);
                if let [_, a, b, c, d] = prefix[..] {
                    *left = u32::from_be_bytes([a, b, c, d]) as usize;
                    return Poll::Ready(Some(Ok(Frame::data(Bytes::copy_from_slice(prefix)))));
                }
            }
        }
        Poll::Ready(None)
    }
}
