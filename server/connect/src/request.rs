//! Extracts the message of a request: removes its framing and decompresses it.

use std::{io::Read, time::Duration};

use axum::{
    body::Bytes,
    http::{Extensions, HeaderMap, Method, request::Parts},
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use flate2::bufread::MultiGzDecoder;
use serde::de::DeserializeOwned;
use serde_json::Value;
use sextant_model::{ErrorClass, ScopedTenant};
use sextant_runtime::memory::{MemoryUse, Reservation, pool};
use sextant_server::{BadParameter, Params, body::BodyKind};

use crate::{
    Error,
    protocol::{Framing, Protocol},
};

const MEMORY_WAIT: Duration = Duration::from_secs(5);
/// Memory is reserved, and other tasks may run, after each chunk of decompressed bytes.
const CHUNK_BYTES: usize = 64 << 10;
/// Memory per byte of a query, as for its body.
const QUERY_EXPANSION: usize = 64;

/// A call whose message is not decoded yet, so that a handler can choose the thread for it.
pub struct Request {
    /// Exactly one for a write.
    pub tenants: Vec<ScopedTenant>,
    pub headers: HeaderMap,
    pub extensions: Extensions,
    /// Decompressed, and within the service's limit.
    pub message: Bytes,
    /// Whether `message` is JSON and not protobuf.
    pub is_json: bool,
    /// Covers a decompressed message.
    _memory: Reservation,
}

impl Request {
    /// For queries, whose bodies reserve memory for this. A write's message must be decoded within its own budget.
    pub fn decode<T: prost::Message + DeserializeOwned + Default>(&self) -> Result<T, Error> {
        if !self.is_json {
            let message = T::decode(self.message.clone());
            return message.map_err(|e| Error::bad(format!("invalid protobuf message: {e}")));
        }
        let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&self.message);
        match text.trim_ascii() {
            _ if is_malformed => Err(Error::bad("invalid JSON message: it is not valid UTF-8")),
            "" => Ok(T::default()),
            json => serde_json::from_str(json)
                .and_then(|value| serde_json::from_value(without_nulls(value)))
                .map_err(|e| Error::bad(format!("invalid JSON message: {e}"))),
        }
    }

    pub(crate) async fn read(
        protocol: Protocol,
        tenants: Vec<ScopedTenant>,
        parts: Parts,
        body: Bytes,
        kind: BodyKind,
        bytes_max: usize,
    ) -> Result<Self, Error> {
        let header = |name: &str| {
            parts.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
        };
        let (message, compression) = match protocol.framing {
            _ if parts.method != Method::POST => from_query(parts.uri.query())?,
            Framing::Connect => (body, header("content-encoding")),
            Framing::Grpc | Framing::GrpcWeb => match unframe(&body)? {
                (false, message) => (message, None),
                (true, message) => {
                    let missing = || Error::bad("the message is compressed, but grpc-encoding is not set");
                    (message, Some(header("grpc-encoding").ok_or_else(missing)?))
                }
            },
        };
        let (usage, expansion) = match kind {
            BodyKind::Write => (MemoryUse::Ingest, 1),
            BodyKind::Query | BodyKind::Flight => (MemoryUse::Query, QUERY_EXPANSION),
        };
        let memory = pool(usage).reservation();
        let message = match compression.unwrap_or_default().trim().to_ascii_lowercase().as_str() {
            "" | "identity" => message,
            "gzip" | "zstd" if message.is_empty() => message,
            "gzip" => decompress(MultiGzDecoder::new(&*message), bytes_max, &memory, expansion).await?,
            "zstd" => {
                let decoder = zstd::Decoder::with_buffer(&*message).map_err(Error::bad)?;
                decompress(decoder, bytes_max, &memory, expansion).await?
            }
            other => {
                let message = format!("compression {other:?} is not supported; expected gzip, zstd or none");
                return Err(Error::new(ErrorClass::UnsupportedMediaType, message));
            }
        };
        Ok(Self {
            tenants,
            headers: parts.headers,
            extensions: parts.extensions,
            message,
            is_json: protocol.is_json,
            _memory: memory,
        })
    }
}

/// In protobuf's JSON, `null` is a field's default, which pbjson does not accept. The parser has limited the depth.
fn without_nulls(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        Value::Object(fields) => {
            fields.into_iter().filter(|(_, v)| !v.is_null()).map(|(k, v)| (k, without_nulls(v))).collect()
        }
        other => other,
    }
}

/// The message of a `GET` request, and its compression.
fn from_query(query: Option<&str>) -> Result<(Bytes, Option<String>), Error> {
    let params = Params::parse(query, b"");
    let text = params.get("message").unwrap_or("");
    let message = match params.get("base64") {
        Some("1") => BASE64_URL_SAFE_NO_PAD
            .decode(text.trim_end_matches('='))
            .map_err(|e| BadParameter::invalid("message", e))?,
        _ => text.as_bytes().to_vec(),
    };
    Ok((message.into(), params.get("compression").map(str::to_owned)))
}

/// Whether the only frame of a gRPC body is compressed, and its payload.
fn unframe(body: &Bytes) -> Result<(bool, Bytes), Error> {
    match body.split_first_chunk() {
        Some((&[flag @ (0 | 1), a, b, c, d], rest))
            if rest.len() == u32::from_be_bytes([a, b, c, d]) as usize =>
        {
            Ok((flag == 1, body.slice_ref(rest)))
        }
        _ => Err(Error::bad("the body must be exactly one gRPC message")),
    }
}

async fn decompress(
    mut decoder: impl Read,
    bytes_max: usize,
    memory: &Reservation,
    expansion: usize,
) -> Result<Bytes, Error> {
    let mut out = Vec::new();
    loop {
        let read = decoder.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut out);
        let read = read.map_err(|e| Error::bad(format!("the message cannot be decompressed: {e}")))?;
        if out.len() > bytes_max {
            let message = format!("the decompressed message exceeds max_request_bytes ({bytes_max})");
            return Err(Error::new(ErrorClass::TooLarge, message));
        }
        memory.grow(read * expansion, MEMORY_WAIT).await.map_err(|e| Error::new(e.class(), e))?;
        if read < CHUNK_BYTES {
            return Ok(out.into());
        }
        tokio::task::yield_now().await;
    }
}
