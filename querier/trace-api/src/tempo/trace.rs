//! The responses to a request for one trace.

use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, TracesData};
use sextant_model::{Gaps, ScopedTenant};
use sextant_traceql_eval::reader::Trace;

use super::pb;

/// The response of version 1.
#[derive(prost::Message)]
pub struct Batches {
    #[prost(message, repeated, tag = "1")]
    pub batches: Vec<ResourceSpans>,
}

/// The response of version 2.
#[derive(prost::Message)]
pub struct TraceById {
    #[prost(message, optional, tag = "1")]
    pub trace: Option<TracesData>,
    #[prost(message, optional, tag = "2")]
    pub metrics: Option<pb::MetadataMetrics>,
    #[prost(enumeration = "pb::PartialStatus", tag = "3")]
    pub status: i32,
    #[prost(string, tag = "4")]
    pub message: String,
}

impl TraceById {
    /// A trace that does not exist is empty. So is one that lies wholly in the gaps of a partial result.
    pub fn new(trace: Option<Trace>, tenants: &[ScopedTenant]) -> Self {
        let (resource_spans, truncated) = trace.map(|t| (t.resource_spans, t.truncated)).unwrap_or_default();
        let truncated =
            truncated.or_else(|| Some(Gaps::warnings_of(tenants).join("; ")).filter(|gaps| !gaps.is_empty()));
        let status =
            if truncated.is_some() { pb::PartialStatus::Partial } else { pb::PartialStatus::Complete };
        Self {
            trace: Some(TracesData { resource_spans }),
            metrics: Some(pb::MetadataMetrics {}),
            status: status.into(),
            message: truncated.unwrap_or_default(),
        }
    }
}
