//! Calls that name their peer and wait for its span. If none comes, they count as edges to a virtual node.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use sextant_span_metrics::{Node, edge_labels};

use crate::{
    edges::{Edges, VIRTUAL},
    reason,
    span::{Span, Status},
};

/// SDKs send their spans every five seconds by default.
const WAIT_MS: u64 = 10_000;
/// Every checkpoint holds the waiting calls. Beyond this number, the oldest count at once.
pub(crate) const WAITING_MAX: usize = 1 << 15;

#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct PeerCall {
    pub span: Span,
    pub service: String,
    pub peer: String,
    /// The cluster and namespace of the service, and those of the peer.
    #[serde(default)]
    pub places: [String; 4],
    pub reason: Option<String>,
    /// The time of the round that read the span.
    pub since_ms: i64,
    /// For a request from `user`, the key by which an agent may yet report its client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
}

impl PeerCall {
    pub(crate) fn is_due(&self, now_ms: i64) -> bool {
        self.since_ms.abs_diff(now_ms) >= WAIT_MS
    }

    pub(crate) fn count(&self, edges: &mut Edges<'_>) {
        let client = Node { cluster: &self.places[0], namespace: &self.places[1], name: &self.service };
        let server = Node { cluster: &self.places[2], namespace: &self.places[3], name: &self.peer };
        let reason =
            (self.span.status == Status::Error).then(|| self.reason.as_deref().unwrap_or(reason::UNKNOWN));
        edges.add(edge_labels(client, server, VIRTUAL), &self.span, &self.span, reason);
    }
}

/// Counts the oldest calls beyond [`WAITING_MAX`], ignoring the first `skipped`.
pub(crate) fn trim(waiting: &mut VecDeque<PeerCall>, skipped: usize, edges: &mut Edges<'_>) {
    let end = waiting.len().saturating_sub(WAITING_MAX).max(skipped);
    waiting.drain(skipped..end).for_each(|call| call.count(edges));
}
