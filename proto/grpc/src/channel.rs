//! The settings of connections between processes.

use std::{sync::Arc, time::Duration};

use tonic::transport::{Channel, Endpoint};

/// Maximum message size in either direction, in bytes. A larger batch is rejected, and a larger response is split into
/// parts.
pub const MESSAGE_BYTES_MAX: usize = 32 << 20;

/// Creates the channel to an address (`host:port`). It must connect lazily, because it runs on the request path. It is
/// called again after a connection failure, to resolve names and reload certificates.
pub type Connect = Arc<dyn Fn(&str) -> Result<Channel, String> + Send + Sync>;

/// HTTP/2 flow-control window of a stream, in bytes. Lets several response parts be in flight while one is decoded.
/// Servers should use it too (`initial_stream_window_size`), for batches.
pub const STREAM_WINDOW_BYTES: u32 = 8 << 20;

/// HTTP/2 flow-control window of a connection, in bytes; see [`STREAM_WINDOW_BYTES`].
pub const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;

/// HTTP/2 frame size in bytes. Each frame is a separate write: at the default of 16 KiB, a batch takes several, and its
/// replication twice as many. Servers should use it too (`max_frame_size`).
pub const FRAME_BYTES: u32 = 1 << 20;

/// An endpoint with the client's settings: keepalive (detects a partitioned node within 10 s), a 2 s connect timeout,
/// no Nagle delay, and windows that fit several parts. `scheme` is `http` or `https`. The caller adds TLS and connects
/// lazily.
pub fn endpoint(scheme: &str, address: &str) -> Result<Endpoint, String> {
    let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"));
    let endpoint = endpoint.map_err(|e| format!("address {address:?}: {e}"))?;
    Ok(endpoint
        .connect_timeout(Duration::from_secs(2))
        .tcp_nodelay(true)
        .tcp_keepalive(Some(Duration::from_secs(10)))
        .http2_keep_alive_interval(Duration::from_secs(5))
        .keep_alive_timeout(Duration::from_secs(5))
        .keep_alive_while_idle(true)
        .max_frame_size(FRAME_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES))
}

/// Connects without TLS.
pub fn plain_connect() -> Connect {
    Arc::new(|address| Ok(endpoint("http", address)?.connect_lazy()))
}
