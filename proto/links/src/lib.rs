//! How agents agree on the id of a trace that spans several nodes (ADR 25).
//!
//! Both ends of a request derive the same *key*. The client's agent publishes the key's trace, and the server's agent looks it up.

#![forbid(unsafe_code)]

mod entries;
mod lane;
mod lookups;
mod pace;
mod part;
mod progress;
mod sharded;
mod table;

use std::time::Instant;

use async_trait::async_trait;
pub use pace::{Due, Pace};
pub use part::{Batch, Replies};
use prost::Message;
pub use sharded::{Replicas, ShardedLinks};
pub use table::LinkTable;

/// The route that takes an [`Exchange`] and returns [`Found`].
pub const PATH: &str = "/api/v1/ebpf/links";
/// An [`Exchange`] with this many calls and as many lookups is within the size limit.
pub const KEYS_MAX: usize = 4096;
const EXCHANGE_BYTES_MAX: usize = 256 << 10;

/// A trace, and what decides whether its spans are kept.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Trace {
    #[prost(fixed64, tag = "1")]
    pub id_high: u64,
    #[prost(fixed64, tag = "2")]
    pub id_low: u64,
    /// Whether `id_high` is the key of a request. If that has a caller, the caller's trace replaces this one.
    #[prost(bool, tag = "3")]
    pub is_provisional: bool,
    /// The flag of a `traceparent`, which overrides `sample_ratio`.
    #[prost(bool, optional, tag = "4")]
    pub is_sampled: Option<bool>,
    #[prost(float, tag = "5")]
    pub sample_ratio: f32,
    /// The share of sampled traces that the span rate limits allow.
    #[prost(float, tag = "6")]
    pub rate_share: f32,
}

impl Trace {
    /// The caller's trace, with the stricter sampling of the two.
    #[must_use]
    pub fn joined(self, caller: Self) -> Self {
        Self {
            sample_ratio: self.sample_ratio.min(caller.sample_ratio),
            rate_share: self.rate_share.min(caller.rate_share),
            ..caller
        }
    }
}

/// The trace of the request with a key.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Link {
    #[prost(fixed64, tag = "1")]
    pub key: u64,
    #[prost(message, required, tag = "2")]
    pub trace: Trace,
}

/// What an agent publishes and looks up.
#[derive(Clone, PartialEq, Message)]
pub struct Exchange {
    #[prost(message, repeated, tag = "1")]
    pub calls: Vec<Link>,
    #[prost(fixed64, repeated, tag = "2")]
    pub lookups: Vec<u64>,
    /// For each lookup, the time from its request's start to the agent's newest event. A lookup without one is never deferred.
    #[prost(uint32, repeated, tag = "3")]
    pub waited_ms: Vec<u32>,
    /// Identifies a run of the agent.
    #[prost(fixed64, tag = "4")]
    pub agent: u64,
    /// The agent has published all calls up to this long ago. `None` if it publishes no more.
    #[prost(uint32, optional, tag = "5")]
    pub lag_ms: Option<u32>,
    /// An agent that names its cluster takes that cluster's share of the table.
    #[prost(string, optional, tag = "6")]
    pub cluster: Option<String>,
}

impl Exchange {
    /// Decodes a request body, within the size limit.
    pub fn parse(body: &[u8]) -> Result<Self, String> {
        if body.len() > EXCHANGE_BYTES_MAX {
            return Err(format!("{} bytes of links exceed the limit of {EXCHANGE_BYTES_MAX}", body.len()));
        }
        let exchange = Self::decode(body).map_err(|error| format!("malformed links: {error}"))?;
        if exchange.calls.len().max(exchange.lookups.len()) > KEYS_MAX {
            return Err(format!("a request may have at most {KEYS_MAX} calls and {KEYS_MAX} lookups"));
        }
        Ok(exchange)
    }
}

/// The final traces of the lookups that have a caller.
#[derive(Clone, PartialEq, Message)]
pub struct Found {
    #[prost(message, repeated, tag = "1")]
    pub links: Vec<Link>,
    /// The lookups to repeat, in their order. An agent that is behind may still publish their callers.
    #[prost(fixed64, repeated, tag = "2")]
    pub deferred: Vec<u64>,
}

/// The link table, in this process or in another.
#[async_trait]
pub trait Links: Send + Sync {
    /// It is idempotent, and nothing is durable. An error says why the table is unavailable.
    async fn exchange(&self, tenant: &str, exchange: Exchange) -> Result<Found, String>;
}

#[async_trait]
impl Links for LinkTable {
    async fn exchange(&self, tenant: &str, exchange: Exchange) -> Result<Found, String> {
        Ok(self.apply(tenant, &exchange, Instant::now()))
    }
}

/// The same in every process.
fn hash(name: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64(name.as_bytes())
}

/// Applies any bytes to a table.
pub fn fuzz_exchange(body: &[u8]) {
    if let Ok(batch) = Batch::decode(body) {
        LinkTable::new(1 << 10).serve(&batch, Instant::now());
    }
    if let Ok(exchange) = Exchange::parse(body) {
        let found = LinkTable::new(1 << 10).apply("a", &exchange, Instant::now());
        assert!(found.links.iter().all(|link| !link.trace.is_provisional));
    }
}
