//! Knows which senders have rows of several namespaces. Only there can a flood's retries hold up others.
//!
//! Senders that cannot be told apart count as one, which errs on the side of the namespaces that did nothing wrong.

use std::{
    convert::Infallible,
    hash::{BuildHasher, RandomState},
    net::SocketAddr,
    sync::LazyLock,
};

use axum::extract::{ConnectInfo, OptionalFromRequestParts};
use hashbrown::HashMap;
use http::{Extensions, HeaderMap, header::USER_AGENT, request::Parts};
use sextant_model::ScopedTenant;
use sextant_security::Peer;
use sextant_shares::Place;

/// The senders of one tenant and signal. Further ones count as unknown.
const QUEUES_MAX: usize = 4096;
/// A sender, or its other namespaces, are forgotten after this long, since pods' addresses are reused.
const KEPT_MS: i64 = 3_600_000;
/// An agent's buffer gets the rows of whichever pod comes to its node next, so it is never one namespace's own.
const AGENT_PREFIX: &[u8] = b"sextant-agent/";

static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

/// Identifies a sender by its address and its program.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct QueueId(pub(super) u64);

impl QueueId {
    pub(crate) fn of(headers: &HeaderMap, extensions: &Extensions) -> Option<Self> {
        let program = headers.get(USER_AGENT);
        if program.is_some_and(|name| name.as_bytes().starts_with(AGENT_PREFIX)) {
            return None;
        }
        let peer = remote_address(extensions)?;
        // The first entry is the same through every chain of proxies.
        let proxied = headers.get("x-forwarded-for");
        let proxied = proxied.and_then(|list| list.to_str().ok()?.split(',').next()?.trim().parse().ok());
        Some(Self(HASHER.hash_one((proxied.unwrap_or_else(|| peer.ip()), program))))
    }

    /// Requests with different scopes come from different senders.
    pub(super) fn within(self, tenant: &ScopedTenant) -> Self {
        Self(HASHER.hash_one((self, tenant.scope())))
    }
}

impl<S: Sync> OptionalFromRequestParts<S> for QueueId {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Option<Self>, Infallible> {
        Ok(Self::of(&parts.headers, &parts.extensions))
    }
}

/// The other end of a request's connection, over HTTP or gRPC.
pub(crate) fn remote_address(extensions: &Extensions) -> Option<SocketAddr> {
    let peer = extensions.get::<ConnectInfo<SocketAddr>>().map(|info| info.0);
    peer.or_else(|| extensions.get::<Peer>()?.remote)
}

/// Where a request has waited.
#[derive(Clone, Copy)]
pub(super) enum Source {
    /// In this process.
    Local,
    Remote(Option<QueueId>),
}

/// The remote senders of one tenant and signal.
#[derive(Default)]
pub(super) struct Queues {
    /// All of them as one, which stands for an unknown sender.
    all: Queue,
    by_id: HashMap<QueueId, Queue>,
}

#[derive(Default)]
struct Queue {
    last: Option<Place>,
    used_ms: i64,
    /// When one place last followed another.
    mixed_ms: Option<i64>,
}

impl Queues {
    /// Records a request, and returns whether rows of another place may wait behind it.
    pub(super) fn is_shared(&mut self, id: Option<QueueId>, parts: &[(Place, f64)], now_ms: i64) -> bool {
        let is_any_shared = self.all.is_shared(parts, now_ms);
        match id.filter(|id| self.by_id.len() < QUEUES_MAX || self.by_id.contains_key(id)) {
            Some(id) => self.by_id.entry(id).or_default().is_shared(parts, now_ms),
            None => is_any_shared,
        }
    }

    /// Forgets the idle senders, and returns whether any is left.
    pub(super) fn sweep(&mut self, now_ms: i64) -> bool {
        self.by_id.retain(|_, queue| now_ms - queue.used_ms < KEPT_MS);
        now_ms - self.all.used_ms < KEPT_MS
    }
}

impl Queue {
    fn is_shared(&mut self, parts: &[(Place, f64)], now_ms: i64) -> bool {
        self.used_ms = now_ms;
        for (place, _) in parts {
            if self.last.replace(*place).is_some_and(|last| last != *place) {
                self.mixed_ms = Some(now_ms);
            }
        }
        self.mixed_ms.is_some_and(|mixed_ms| now_ms - mixed_ms < KEPT_MS)
    }
}
