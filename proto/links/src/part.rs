//! The messages between a distributor and the ingesters that divide the link table.

use prost::Message;

use crate::Link;

/// Parts of many exchanges.
#[derive(Clone, Message)]
pub struct Batch {
    #[prost(bytes = "vec", tag = "1")]
    pub cluster: Vec<u8>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) parts: Vec<Part>,
}

impl Batch {
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }
}

/// What one step of an exchange needs from one ingester.
#[derive(Clone, Message)]
pub(crate) struct Part {
    #[prost(string, tag = "1")]
    pub tenant: String,
    /// A hash of the name of the agent's cluster.
    #[prost(fixed64, optional, tag = "2")]
    pub cluster: Option<u64>,
    #[prost(message, repeated, tag = "3")]
    pub calls: Vec<Link>,
    #[prost(message, optional, tag = "4")]
    pub report: Option<Report>,
    /// Each goes one hop, since the next key may be elsewhere.
    #[prost(fixed64, repeated, tag = "5")]
    pub lookups: Vec<u64>,
}

/// An agent's progress, as in an [`Exchange`](crate::Exchange).
#[derive(Clone, Copy, Message)]
pub(crate) struct Report {
    #[prost(fixed64, tag = "1")]
    pub agent: u64,
    #[prost(uint32, optional, tag = "2")]
    pub lag_ms: Option<u32>,
}

/// A reply to each part of a [`Batch`], in their order.
#[derive(Message)]
pub struct Replies {
    #[prost(message, repeated, tag = "3")]
    pub(crate) parts: Vec<Reply>,
}

#[derive(Message)]
pub(crate) struct Reply {
    #[prost(uint32, tag = "1")]
    pub lead_ms: u32,
    /// Of the lookups that are no roots.
    #[prost(message, repeated, tag = "2")]
    pub callers: Vec<Link>,
}
