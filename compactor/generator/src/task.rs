//! Sends parts of a large round to other generators (ADR 38).
//!
//! A request is a [`Task`] and its input, and a response is its output. Each is JSON in a Zstandard frame.

use std::{borrow::Cow, hash::BuildHasher, io::Read};

use bytes::Bytes;
use foldhash::quality::FixedState;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use sextant_model::TenantId;
use sextant_span_metrics::Totals;

use crate::{
    error::{Error, Result},
    round::Context,
};

/// Of a message's JSON. The tenant's generator does a larger task itself.
const MESSAGE_BYTES_MAX: u64 = 128 << 20;

/// The other generators of a cluster.
pub trait Workers: Send + Sync {
    /// The addresses of those that take tasks.
    fn addresses(&self) -> Vec<String>;

    /// Calls [`Worker::serve`](crate::Worker::serve) on one of them, with a timeout. The task may still run after an error.
    fn call<'a>(
        &'a self,
        address: &'a str,
        request: Bytes,
    ) -> BoxFuture<'a, std::result::Result<Bytes, String>>;
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Task {
    pub tenant: String,
    /// That of the checkpoint.
    pub version: u64,
    pub kind: Kind,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Kind {
    /// Turns a [`crate::delta::Basis`] into a [`crate::delta::Delta`].
    Count { shards: Vec<u32> },
    /// Writes a list of [`Set`] of one of the [`crate::checkpoint::FAMILIES`].
    Write { family: usize, time_ms: i64 },
}

/// Totals, with what checkpoints do not store: the time of their last write, and their exemplars.
#[derive(Serialize, Deserialize)]
pub(crate) struct Set<'a>(Cow<'a, Totals>, Option<i64>, Vec<Option<(u64, u128)>>);

impl<'a> Set<'a> {
    pub(crate) fn new(totals: Cow<'a, Totals>) -> Self {
        let exemplars =
            totals.histograms.iter().map(|h| h.exemplar.map(|(ns, id)| (ns, u128::from_be_bytes(id))));
        let (written_ms, exemplars) = (totals.written_ms, exemplars.collect());
        Self(totals, written_ms, exemplars)
    }

    pub(crate) fn into_totals(self) -> Totals {
        let mut totals = self.0.into_owned();
        totals.written_ms = self.1;
        for (histogram, exemplar) in totals.histograms.iter_mut().zip(self.2) {
            histogram.exemplar = exemplar.map(|(ns, id)| (ns, id.to_be_bytes()));
        }
        totals
    }
}

impl Context {
    /// The workers for a part of a round, in an order of the tenant's own.
    pub(crate) fn workers(&self, tenant: &TenantId, is_large: bool) -> Vec<String> {
        let workers = self.workers.as_ref().filter(|_| is_large || self.divides_all);
        let mut addresses = workers.map(|workers| workers.addresses()).unwrap_or_default();
        addresses.sort_by_key(|address| FixedState::default().hash_one((tenant.as_str(), address)));
        addresses
    }
}

impl Task {
    pub(crate) fn new(tenant: &TenantId, version: u64, kind: Kind) -> Self {
        Self { tenant: tenant.as_str().to_owned(), version, kind }
    }

    /// Returns `None` if the caller must do the task itself.
    pub(crate) async fn send<T: DeserializeOwned>(
        self,
        context: &Context,
        worker: &str,
        input: &[u8],
    ) -> Option<T> {
        let workers = context.workers.as_ref()?;
        let call = async {
            let request = [&encode(&self)?, input].concat();
            let response = workers.call(worker, request.into()).await.map_err(Error::Task)?;
            serde_json::from_slice(&decompress(&response)?).map_err(malformed)
        };
        call.await
            .inspect_err(|error| tracing::debug!(tenant = self.tenant, worker, %error, "a task failed"))
            .ok()
    }
}

pub(crate) fn malformed(error: impl std::fmt::Display) -> Error {
    Error::Task(format!("malformed message: {error}"))
}

pub(crate) fn encode(message: &impl Serialize) -> Result<Vec<u8>> {
    zstd::bulk::compress(&serde_json::to_vec(message).map_err(malformed)?, 1).map_err(malformed)
}

pub(crate) fn decompress(message: &[u8]) -> Result<Vec<u8>> {
    let mut json = Vec::new();
    let mut frames = zstd::Decoder::with_buffer(message).map_err(malformed)?.take(MESSAGE_BYTES_MAX + 1);
    if frames.read_to_end(&mut json).map_err(malformed)? as u64 > MESSAGE_BYTES_MAX {
        return Err(malformed(format!("more than {MESSAGE_BYTES_MAX} bytes")));
    }
    Ok(json)
}
