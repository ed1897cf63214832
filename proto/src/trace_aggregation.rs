//! The argument of the aggregate function that queriers run for TraceQL.

use prost::{Message, Oneof};

#[derive(Clone, PartialEq, Eq, Message)]
pub struct TraceAggregation {
    #[prost(oneof = "Kind", tags = "1, 2, 3")]
    pub kind: Option<Kind>,
    /// The first sample time of a query, in nanoseconds.
    #[prost(sfixed64, tag = "4")]
    pub first: i64,
    /// The nanoseconds between samples.
    #[prost(sfixed64, tag = "5")]
    pub step: i64,
    #[prost(uint32, tag = "6")]
    pub steps: u32,
    #[prost(bool, tag = "7")]
    pub exemplars: bool,
}

#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Kind {
    /// A metrics query with one aggregation, or a comparison.
    #[prost(string, tag = "1")]
    Query(String),
    /// A field.
    #[prost(string, tag = "2")]
    ValuesOf(String),
    /// Scopes, separated by commas.
    #[prost(string, tag = "3")]
    NamesOf(String),
}
