//! Recognizes sequential senders, whose next request follows their last response at once. Holding those would limit their throughput.
//!
//! Senders that cannot be told apart count as one. A mistake then only means that a request does not wait.

use std::{collections::VecDeque, net::SocketAddr, time::Duration};

use axum::extract::Request;
use tokio::time::Instant;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::rate::remote_address;

/// Covers a round trip within a region and the encoding of a request. A fleet's senders pause for much longer.
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(20);
/// Bounds the search. It takes 25,000 responses a second to reach this.
const RESPONSES_MAX: usize = 512;

/// Identifies a connection, or the client of a proxy. The agent within this process has neither, and is one sender.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct SenderId(pub(super) u64);

impl SenderId {
    pub(crate) fn of(request: &Request) -> Self {
        // A proxy reuses the connection that it has freed last, for whichever client comes next.
        Self(match (request.headers().get("x-forwarded-for"), remote_address(request.extensions())) {
            (Some(client), _) => xxh3_64(client.as_bytes()),
            (None, Some(SocketAddr::V4(peer))) => xxh3_64_with_seed(&peer.ip().octets(), peer.port().into()),
            (None, Some(SocketAddr::V6(peer))) => xxh3_64_with_seed(&peer.ip().octets(), peer.port().into()),
            (None, None) => 0,
        })
    }
}

/// The responses of the last [`PAUSE_MAX`], oldest first.
#[derive(Default)]
pub(super) struct Responses(VecDeque<(SenderId, Instant)>);

impl Responses {
    pub(super) fn record(&mut self, sender: SenderId, now: Instant) {
        while self.0.len() >= RESPONSES_MAX || self.0.front().is_some_and(|(_, at)| *at + PAUSE_MAX < now) {
            self.0.pop_front();
        }
        self.0.push_back((sender, now));
    }

    /// Whether a sender has just got a response.
    pub(super) fn is_sequential(&self, sender: SenderId, now: Instant) -> bool {
        self.0.iter().rfind(|(other, _)| *other == sender).is_some_and(|(_, at)| now <= *at + PAUSE_MAX)
    }
}
