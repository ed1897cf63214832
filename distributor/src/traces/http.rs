//! Zipkin and Jaeger over HTTP, independent of the server.

use bytes::Bytes;
use http::{
    HeaderMap,
    header::{CONTENT_ENCODING, CONTENT_TYPE},
};
use sextant_model::ErrorClass;
use sextant_proto::WriteError;

use super::{Decoder, jaeger, zipkin};
use crate::{
    Caller, Distributor,
    body::{EVERY_ENCODING, Encoding, media_type, text_of},
    otlp::{Payload, Signal},
};

impl Distributor {
    /// Handles Zipkin v2 spans in JSON or protobuf. If some are rejected, the others are stored and the error says so.
    pub async fn zipkin_spans(
        &self,
        caller: Caller<'_>,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<(), WriteError> {
        let decoder: Result<Decoder, _> = match media_type(text_of(headers, CONTENT_TYPE)).as_str() {
            "application/x-protobuf" | "application/protobuf" => Ok(zipkin::read_protobuf),
            other if other.contains("thrift") => {
                Err(unsupported(other, "application/json or application/x-protobuf"))
            }
            // Like Zipkin, for reporters that do not name the type.
            _ => Ok(zipkin::read_json),
        };
        self.receive_spans(zipkin::ZIPKIN, decoder, caller, headers, body).await
    }

    /// Handles a Jaeger batch in Thrift's binary protocol, with the same guarantee as [`Self::zipkin_spans`].
    pub async fn jaeger_thrift(
        &self,
        caller: Caller<'_>,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<(), WriteError> {
        let decoder: Result<Decoder, _> = match media_type(text_of(headers, CONTENT_TYPE)).as_str() {
            "application/x-thrift" | "application/vnd.apache.thrift.binary" | "" => Ok(jaeger::read_thrift),
            other => Err(unsupported(other, "application/x-thrift or application/vnd.apache.thrift.binary")),
        };
        self.receive_spans(jaeger::JAEGER, decoder, caller, headers, body).await
    }

    async fn receive_spans(
        &self,
        signal: Signal,
        decoder: Result<Decoder, WriteError>,
        caller: Caller<'_>,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<(), WriteError> {
        let tenant = caller.tenant;
        self.usage().received(tenant, body.len());
        let accepted = decoder.and_then(|decoder| {
            Ok((decoder, Encoding::of(text_of(headers, CONTENT_ENCODING), EVERY_ENCODING)?))
        });
        let (decoder, compression) = accepted.inspect_err(|e| self.usage().failed(tenant, e))?;
        let payload =
            Payload { signal, body, compression, is_json: false, bytes_max: self.max_request_bytes(tenant) };
        self.ingest_spans_or_fail(caller, payload, decoder).await
    }
}

fn unsupported(content_type: &str, expected: &str) -> WriteError {
    let reason = format!("content type {content_type:?} is not accepted; expected {expected}");
    WriteError::new(ErrorClass::UnsupportedMediaType, reason)
}
