//! RPC between roles in different processes, behind the same traits that they use within one process.
//!
//! One service, `sextant.v1.Shards`, exposes a node's shards: [`ShardServer`] over `LocalShards`. [`RemoteShards`] is
//! a `ShardClient` over many such nodes. It finds each shard's leader through a `Placement`, follows
//! redirects, and retries failed requests until its deadline. Retries are safe, because writes carry ids and reads have
//! no side effects.
//!
//! The methods for metrics and logs use a custom encoding (`wire`): a write batch must pass from the socket to the WAL
//! unparsed, and samples should be neither copied individually nor inflated. Those for tables use protobuf and Arrow IPC.
//! Writes are unary, but small appends share a `Link`. Reads are streamed in parts of about 1 MiB. Response headers are sent once the
//! leader has passed its read barrier, so a caller can tell a hung node from a slow read.
//!
//! **Architecture Invariant:** a response is either complete or an error. An unreachable shard causes an error, never a
//! partial result.

mod append_link;
mod client;
mod metrics;
mod server;
mod wire;

use sextant_proto::FormatVersion;

pub use client::{LAYOUT_LEASE, RemoteOptions, RemoteShards};
pub use metrics::RpcMetrics;
pub use server::ShardServer;

/// The request header with the newest format version that the caller supports.
const FORMAT_HEADER: &str = "sextant-format";
/// The request header with the cluster's format version as the caller knows it.
const ACTIVE_FORMAT_HEADER: &str = "sextant-format-active";
/// The request header without which an ingester of 0.5.0 decodes its chunks before it sends them.
const CHUNKS_HEADER: &str = "sextant-chunks";

/// Rejects a caller whose format version is below the one the cluster requires. The error is meant for its operator.
pub fn check_format(supported: FormatVersion, required: FormatVersion) -> Result<(), String> {
    if supported >= required {
        return Ok(());
    }
    Err(format!(
        "this process is too old: it supports format version {} and the cluster requires {}; upgrade it",
        supported.0, required.0
    ))
}

/// Decodes a message of arbitrary bytes, and checks that it round-trips. The first byte selects the type of request or response.
#[doc(hidden)]
pub fn fuzz_rpc_message(bytes: &[u8]) {
    wire::fuzz_message(bytes);
}

/// The protocol version that this build writes, and the highest it reads. The first byte of every message.
pub const VERSION: u8 = 1;

/// The approximate size of one part of a response, in bytes.
pub(crate) const PART_BYTES: usize = 1 << 20;

/// Maximum length of status details and error messages, to stay within HTTP/2 header limits.
pub(crate) const STATUS_TEXT_MAX: usize = 256;

/// The service's methods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Method {
    Append,
    Delete,
    Layout,
    Select,
    Find,
    Series,
    FirstSeries,
    LabelValues,
    FirstLabelValues,
    Exemplars,
    Metadata,
    Stats,
    Tenants,
    Changes,
    Flushed,
    Outline,
    FindSlice,
    LogStreams,
    LogSearch,
    ScanTable,
    DeleteRows,
    DeleteSignal,
    Usage,
    Activity,
}

impl Method {
    pub(crate) const ALL: [Self; 24] = [
        Self::Append,
        Self::Delete,
        Self::Layout,
        Self::Select,
        Self::Find,
        Self::Series,
        Self::FirstSeries,
        Self::LabelValues,
        Self::FirstLabelValues,
        Self::Exemplars,
        Self::Metadata,
        Self::Stats,
        Self::Tenants,
        Self::Changes,
        Self::Flushed,
        Self::Outline,
        Self::FindSlice,
        Self::LogStreams,
        Self::LogSearch,
        Self::ScanTable,
        Self::DeleteRows,
        Self::DeleteSignal,
        Self::Usage,
        Self::Activity,
    ];

    /// The request path, and the value of the `method` label in metrics.
    const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Append => ("/sextant.v1.Shards/Append", "append"),
            Self::Delete => ("/sextant.v1.Shards/Delete", "delete"),
            Self::Layout => ("/sextant.v1.Shards/Layout", "layout"),
            Self::Select => ("/sextant.v1.Shards/Select", "select"),
            Self::Find => ("/sextant.v1.Shards/Find", "find"),
            Self::Series => ("/sextant.v1.Shards/Series", "series"),
            Self::FirstSeries => ("/sextant.v1.Shards/FirstSeries", "first_series"),
            Self::LabelValues => ("/sextant.v1.Shards/LabelValues", "label_values"),
            Self::FirstLabelValues => ("/sextant.v1.Shards/FirstLabelValues", "first_label_values"),
            Self::Exemplars => ("/sextant.v1.Shards/Exemplars", "exemplars"),
            Self::Metadata => ("/sextant.v1.Shards/Metadata", "metadata"),
            Self::Stats => ("/sextant.v1.Shards/Stats", "stats"),
            Self::Tenants => ("/sextant.v1.Shards/Tenants", "tenants"),
            Self::Changes => ("/sextant.v1.Shards/Changes", "changes"),
            Self::Flushed => ("/sextant.v1.Shards/Flushed", "flushed"),
            Self::Outline => ("/sextant.v1.Shards/Outline", "outline"),
            Self::FindSlice => ("/sextant.v1.Shards/FindSlice", "find_slice"),
            Self::LogStreams => ("/sextant.v1.Shards/LogStreams", "log_streams"),
            Self::LogSearch => ("/sextant.v1.Shards/LogSearch", "log_search"),
            Self::ScanTable => ("/sextant.v1.Shards/ScanTable", "scan_table"),
            Self::DeleteRows => ("/sextant.v1.Shards/DeleteRows", "delete_rows"),
            Self::DeleteSignal => ("/sextant.v1.Shards/DeleteSignal", "delete_signal"),
            Self::Usage => ("/sextant.v1.Shards/Usage", "usage"),
            Self::Activity => ("/sextant.v1.Shards/Activity", "activity"),
        }
    }

    pub(crate) const fn path(self) -> &'static str {
        self.names().0
    }

    pub(crate) const fn label(self) -> &'static str {
        self.names().1
    }

    pub(crate) fn of_path(path: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|m| m.path() == path)
    }

    /// Whether the response is a single message.
    pub(crate) const fn is_unary(self) -> bool {
        matches!(self, Self::Append | Self::Delete | Self::DeleteRows | Self::DeleteSignal | Self::Layout)
    }
}
