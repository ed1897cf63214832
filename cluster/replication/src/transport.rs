//! The gRPC transport for Raft requests between nodes.
//!
//! One service, `sextant.replication.v1.Raft`, carries the requests of all groups over one connection per address.
//! Messages are custom frames (`transport::codec`), not protobuf, because payloads must be delimited without parsing
//! them and copied at most once between the socket and the WAL. Small messages share one stream per pair of nodes
//! ([`sextant_grpc::Link`]).
//!
//! [`RaftService`] is the server: a registry of the groups open on this node. [`GrpcNetwork`] is the client. Both know
//! their cluster and node ids, so that they detect an address that has been reassigned.

mod client;
mod codec;
mod frame;
mod server;

pub use client::{Connect, GrpcNetwork, GrpcNetworkOptions, endpoint, plain_connect};
pub use codec::fuzz_decode_message;
pub use server::RaftService;

/// The message version, in the first byte of each message. A node reads every version up to its own and writes the
/// lowest that can express the message, so that two releases interoperate during an upgrade.
pub(crate) const VERSION: u8 = 1;

const LINK_PATH: &str = "/sextant.replication.v1.Raft/Link";
/// Response metadata key by which a node advertises link support.
const LINK_OFFER: &str = "sextant-raft-link";
/// Larger requests are sent as unary calls, so that they do not delay heartbeats.
const LINK_BYTES_MAX: usize = 256 << 10;

/// Default message size limit. The largest entry is half a segment (32 MiB by default), a request holds either one
/// entry or a few MiB of them, and the largest checkpoint is the alerting state's 128 MiB with its remembered deletions.
pub(crate) const MESSAGE_BYTES_MAX: usize = 160 << 20;

/// HTTP/2 flow-control window of a stream, in bytes. Fits a typical request, so that it does not wait for window
/// updates. Servers should use it too (`initial_stream_window_size`).
pub const STREAM_WINDOW_BYTES: u32 = 8 << 20;

/// HTTP/2 flow-control window of a connection, in bytes; see [`STREAM_WINDOW_BYTES`].
pub const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;
