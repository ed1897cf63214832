//! Small appends on a [`super::Link`]. After its number, a message has what the headers and trailers of a unary call would.
//!
//! ```text
//! request: u32 timeout in ms | u32 active format version | the unary request
//! reply:   a `Reply` in protobuf
//! ```

use std::time::Duration;

use bytes::{Buf as _, Bytes};
use prost::Message;
use sextant_grpc::Frame;
use sextant_proto::FormatVersion;
use tonic::{Code, Status};

pub(super) const PATH: &str = "/sextant.v1.Shards/AppendLink";
/// Response metadata key by which a node advertises the method.
pub(super) const OFFER: &str = "sextant-append-link";
/// Larger batches are unary calls, which are admitted before they are buffered, and decompressed in parallel.
pub(super) const BATCH_BYTES_MAX: usize = 64 << 10;
pub(super) const MESSAGE_BYTES_MAX: usize = BATCH_BYTES_MAX + 64;

#[derive(Message)]
struct Reply {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
    /// The unary response, or the details of its status.
    #[prost(bytes = "bytes", tag = "3")]
    body: Bytes,
}

pub(super) fn encode_request(number: u64, timeout: Duration, format: FormatVersion, unary: Frame) -> Frame {
    let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
    let head = [&number.to_le_bytes()[..], &timeout_ms.to_le_bytes(), &format.0.to_le_bytes(), &unary.head];
    Frame { head: head.concat().into(), body: unary.body }
}

/// Leaves the unary request in `message`.
pub(super) fn decode_request(message: &mut Bytes) -> Result<(Duration, FormatVersion), Status> {
    let mut next =
        || message.try_get_u32_le().map_err(|_| Status::invalid_argument("the link request is truncated"));
    Ok((Duration::from_millis(next()?.into()), FormatVersion(next()?)))
}

pub(super) fn encode_reply(number: u64, response: Result<Bytes, Status>) -> Frame {
    let reply = match response {
        Ok(body) => Reply { body, ..Reply::default() },
        Err(e) => Reply {
            code: e.code().into(),
            message: e.message().to_owned(),
            body: Bytes::copy_from_slice(e.details()),
        },
    };
    Frame { head: Bytes::copy_from_slice(&number.to_le_bytes()), body: reply.encode_to_vec().into() }
}

pub(super) fn decode_reply(message: Bytes) -> Result<Bytes, Status> {
    let reply =
        Reply::decode(message).map_err(|e| Status::internal(format!("cannot decode the link reply: {e}")))?;
    match Code::from(reply.code) {
        Code::Ok => Ok(reply.body),
        code => Err(Status::with_details(code, reply.message, reply.body)),
    }
}
