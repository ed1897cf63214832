//! Keeps the requests of standbys in memory, as they arrived, until the holders are well beyond them.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::AtomicI64},
};

use parking_lot::Mutex;
use sextant_model::ScopedTenant;
use sextant_proto::WriteRequest;

use super::origins::Origin;
use crate::{
    decoded::working_bytes, memory::CacheReservation, otlp::SeriesPlace, remote_write::Version, send::Sender,
};

/// The kept requests of all tenants, oldest first.
#[derive(Default)]
pub(super) struct Kept {
    pub requests: Mutex<VecDeque<Arc<KeptRequest>>>,
    pub audited_ms: AtomicI64,
}

pub(super) struct KeptRequest {
    pub tenant: ScopedTenant,
    pub body: Body,
    pub arrived_ms: i64,
    /// It is not replayed again before this time.
    pub retry_ms: AtomicI64,
    pub spares: Mutex<Vec<Spare>>,
    _memory: CacheReservation,
}

pub(crate) enum Body {
    RemoteWrite { version: Version, compressed: Vec<u8> },
    Decoded { request: WriteRequest, delta_ids: Vec<u64>, places: Vec<SeriesPlace> },
}

/// A target of which a request has samples that may still be needed.
#[derive(Clone)]
pub(super) struct Spare {
    pub id: SpareId,
    pub oldest_ms: i64,
    pub newest_ms: i64,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct SpareId {
    /// It has no common labels, since those change.
    pub origin: Arc<Origin>,
    pub target: u64,
}

impl Sender<'_> {
    /// Keeps what has just been sent, if it had spare samples. Older requests make room for it.
    pub(crate) fn keep_spares(&mut self, body: impl FnOnce() -> Body) {
        // A fence would not hold for the replay.
        if self.ha.spares.is_empty() || self.ha.is_replay() || self.conditions.fence.is_some() {
            return;
        }
        let (d, body, spares) = (self.distributor, body(), std::mem::take(&mut self.ha.spares));
        let body_bytes = match &body {
            Body::RemoteWrite { compressed, .. } => compressed.len(),
            Body::Decoded { request, .. } => request
                .series
                .iter()
                .map(|series| working_bytes(series) + series.labels.as_bytes().len())
                .sum(),
        };
        let origins = spares.chunk_by(|one, next| Arc::ptr_eq(&one.id.origin, &next.id.origin));
        let origin_bytes =
            |origin: &Origin| size_of::<Origin>() + origin.cluster.len() + origin.replica.len();
        let bytes = size_of::<KeptRequest>()
            + body_bytes
            + spares.capacity() * size_of::<Spare>()
            + origins.map(|run| origin_bytes(&run[0].id.origin)).sum::<usize>();
        let (memory, mut requests) = (d.memory().for_standbys(), d.tracker.kept.requests.lock());
        while !memory.resize(bytes) {
            if requests.pop_front().is_none() {
                return;
            }
        }
        requests.push_back(Arc::new(KeptRequest {
            tenant: self.tenant.clone(),
            body,
            arrived_ms: d.now_ms(),
            retry_ms: AtomicI64::new(i64::MIN),
            spares: Mutex::new(spares),
            _memory: memory,
        }));
    }
}
