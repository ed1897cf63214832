//! The three protocols: how a request names its own, and how each frames a response or an error.

use std::convert::Infallible;

use axum::{
    body::{Body, Bytes},
    http::{HeaderMap, HeaderValue, Method, header, request::Parts},
    response::Response,
};
use http_body::Frame;
use http_body_util::StreamBody;
use serde::Serialize;
use sextant_model::ErrorClass;
use sextant_server::{Params, from_parts};

use crate::Error;

/// The flag of the gRPC-web frame that holds the trailers.
const TRAILERS_FLAG: u8 = 0x80;
/// gRPC sends an error's message in a header, and clients limit their size.
const STATUS_CHARS_MAX: usize = 1024;

/// Connect's names of the gRPC status codes, by number.
const CODES: [&str; 17] = [
    "ok",
    "canceled",
    "unknown",
    "invalid_argument",
    "deadline_exceeded",
    "not_found",
    "already_exists",
    "permission_denied",
    "resource_exhausted",
    "failed_precondition",
    "aborted",
    "out_of_range",
    "unimplemented",
    "internal",
    "unavailable",
    "data_loss",
    "unauthenticated",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    Connect,
    Grpc,
    GrpcWeb,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocol {
    pub framing: Framing,
    pub is_json: bool,
    content_type: &'static str,
}

const fn protocol(framing: Framing, is_json: bool, content_type: &'static str) -> Protocol {
    Protocol { framing, is_json, content_type }
}

const PROTOCOLS: [Protocol; 8] = [
    Protocol::CONNECT_JSON,
    protocol(Framing::Connect, false, "application/proto"),
    protocol(Framing::Grpc, false, "application/grpc"),
    protocol(Framing::Grpc, false, "application/grpc+proto"),
    protocol(Framing::Grpc, true, "application/grpc+json"),
    protocol(Framing::GrpcWeb, false, "application/grpc-web"),
    protocol(Framing::GrpcWeb, false, "application/grpc-web+proto"),
    protocol(Framing::GrpcWeb, true, "application/grpc-web+json"),
];

impl Protocol {
    pub const CONNECT_JSON: Self = protocol(Framing::Connect, true, "application/json");

    pub fn of(request: &Parts) -> Result<Self, Error> {
        let (name, expected) = if request.method == Method::POST {
            let value = request.headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
            let name = value.and_then(|value| value.split(';').next()).unwrap_or("");
            (name.trim().to_ascii_lowercase(), "application/json, application/proto or application/grpc")
        } else {
            let params = Params::parse(request.uri.query(), b"");
            let encoding = params.get("encoding").filter(|name| !name.starts_with("grpc"));
            (format!("application/{}", encoding.unwrap_or("json")), "the encoding json or proto")
        };
        PROTOCOLS.into_iter().find(|protocol| protocol.content_type == name).ok_or_else(|| {
            let message = format!("content type {name:?} is not supported; expected {expected}");
            Error::new(ErrorClass::UnsupportedMediaType, message)
        })
    }

    pub fn respond(self, message: &(impl prost::Message + Serialize)) -> Response {
        let encoded = match self.is_json {
            true => serde_json::to_vec(message).map_err(|e| Error::new(ErrorClass::Internal, e)),
            false => Ok(message.encode_to_vec()),
        };
        let body = encoded.and_then(|encoded| match self.framing {
            Framing::Connect => Ok(Body::from(encoded)),
            Framing::GrpcWeb => {
                Ok([frame(0, &encoded)?, frame(TRAILERS_FLAG, b"grpc-status: 0\r\n")?].concat().into())
            }
            Framing::Grpc => {
                let mut trailers = HeaderMap::new();
                trailers.insert("grpc-status", HeaderValue::from_static("0"));
                let frames = [Frame::data(Bytes::from(frame(0, &encoded)?)), Frame::trailers(trailers)];
                Ok(Body::new(StreamBody::new(futures::stream::iter(frames.map(Ok::<_, Infallible>)))))
            }
        });
        match body {
            Ok(body) => from_parts(200, [(header::CONTENT_TYPE, self.content_type)], body),
            Err(error) => self.fail(&error),
        }
    }

    pub fn fail(self, Error { class, message }: &Error) -> Response {
        if self.framing != Framing::Connect {
            let message: String = message.chars().take(STATUS_CHARS_MAX).collect();
            let mut response: Response = tonic::Status::new(class.grpc().into(), message).into_http();
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(self.content_type));
            return response;
        }
        // Connect's own statuses, except that 413 is kept: its 429 would invite a retry that cannot succeed.
        let status = match class {
            ErrorClass::Unprocessable => 400,
            ErrorClass::Timeout => 504,
            _ => class.http(),
        };
        let body = serde_json::json!({ "code": CODES.get(class.grpc() as usize), "message": message });
        from_parts(status, [(header::CONTENT_TYPE, "application/json")], body.to_string())
    }
}

pub(crate) fn frame(flags: u8, payload: &[u8]) -> Result<Vec<u8>, Error> {
    let length = u32::try_from(payload.len())
        .map_err(|_| Error::new(ErrorClass::TooLarge, "the response exceeds gRPC's limit of 4 GiB"))?;
    Ok([&[flags][..], &length.to_be_bytes(), payload].concat())
}
