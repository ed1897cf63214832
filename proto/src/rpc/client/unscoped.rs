//! Scoped reads from an ingester whose release cannot parse the scope. It rejects them, so they are repeated for the whole tenant and
//! filtered here. Limits apply after the filter, and the query memory pool bounds the response.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use sextant_model::{Labels, TenantId};

use super::{RemoteShards, answers::Answer, call::CallError};
use crate::{
    LogHints, LogSelect, SelectLimits, SelectRequest, ShardClient, ShardError, ShardId, ShardStats,
    rpc::{
        Method,
        wire::{
            self,
            list::Item,
            series::{NotTaken, Part},
        },
    },
};
use sextant_runtime::memory::Reservation;

impl CallError {
    pub(super) fn rejects_scope(&self, tenant: &TenantId) -> bool {
        tenant.scope().is_some() && matches!(self, Self::Shard(ShardError::Malformed(_)))
    }
}

pub(super) fn is_inside(tenant: &TenantId, labels: &Labels) -> bool {
    tenant.scope().is_none_or(|scope| scope.contains_labels(|name| labels.get(name)))
}

fn is_shown(tenant: &TenantId, series: &Labels) -> bool {
    tenant.scope().is_none_or(|scope| scope.shows_series(|name| series.get(name)))
}

fn all_series(request: &SelectRequest) -> SelectRequest {
    SelectRequest {
        tenant: request.tenant.with_scope(None),
        limits: SelectLimits::default(),
        ..request.clone()
    }
}

pub(super) fn all_lines(select: &LogSelect) -> LogSelect {
    let hints = LogHints { limit: 0, ..select.hints.clone() };
    LogSelect { tenant: select.tenant.with_scope(None), hints, ..select.clone() }
}

type AddPart<A> = fn(&mut A, Part) -> Result<(), NotTaken>;

struct Filtered<'a, A> {
    answer: A,
    add: AddPart<A>,
    tenant: &'a TenantId,
}

impl<A: Answer> Answer for Filtered<'_, A> {
    type Done = A::Done;

    fn take(&mut self, message: Bytes) -> Result<(), NotTaken> {
        let mut part = Part::decode(message)?;
        part.retain(|labels| is_shown(self.tenant, labels));
        (self.add)(&mut self.answer, part)
    }

    fn done(self, memory: Arc<Reservation>) -> Result<A::Done, NotTaken> {
        self.answer.done(memory)
    }
}

impl RemoteShards {
    /// Reads samples from an ingester of any release.
    pub(super) async fn samples<A: Answer>(
        &self,
        method: Method,
        shard: ShardId,
        request: &SelectRequest,
        encode: impl Fn(&SelectRequest) -> Bytes,
        (begin, add): (fn(SelectLimits) -> A, AddPart<A>),
    ) -> Result<A::Done, ShardError> {
        let SelectRequest { tenant, limits, .. } = request;
        match self.read(method, shard, encode(request), || begin(*limits)).await {
            Err(e) if e.rejects_scope(tenant) => {}
            answer => return Ok(answer?),
        }
        let begin = || Filtered { answer: begin(*limits), add, tenant };
        Ok(self.read(method, shard, encode(&all_series(request)), begin).await?)
    }

    /// Lists an item for each series, from an ingester of any release.
    pub(super) async fn per_series<T: Item>(
        &self,
        method: Method,
        shard: ShardId,
        request: &SelectRequest,
        labels: fn(&T) -> &Labels,
    ) -> Result<Vec<T>, ShardError> {
        match self.list(method, shard, wire::encode_select(request)).await {
            Err(e) if e.rejects_scope(&request.tenant) => {}
            answer => return Ok(answer?),
        }
        let mut all = self.list(method, shard, wire::encode_select(&all_series(request))).await?;
        all.retain(|item| is_shown(&request.tenant, labels(item)));
        Ok(all)
    }

    pub(super) async fn values_from_series(
        &self,
        shard: ShardId,
        request: SelectRequest,
        label: Option<&str>,
    ) -> Result<Vec<String>, ShardError> {
        let series = self.series(shard, SelectRequest { limits: SelectLimits::default(), ..request }).await?;
        let found: BTreeSet<&str> = match label {
            Some(name) => series.iter().filter_map(|labels| labels.get(name)).collect(),
            None => series.iter().flat_map(Labels::iter).map(|(name, _)| name).collect(),
        };
        Ok(found.into_iter().map(str::to_owned).collect())
    }

    pub(super) async fn stats_from_samples(
        &self,
        shard: ShardId,
        tenant: TenantId,
        after: u64,
    ) -> Result<ShardStats, ShardError> {
        let (matchers, limits) = Default::default();
        let request = SelectRequest { tenant, matchers, start: i64::MIN, end: i64::MAX, after, limits };
        let set = self.select(shard, request).await?;
        let times = || set.t.iter().copied().chain(set.h.iter().map(|h| h.t));
        Ok(ShardStats {
            series: set.len() as u64,
            samples: set.sample_count() as u64,
            min_t: times().min().unwrap_or(i64::MAX),
            max_t: times().max().unwrap_or(i64::MIN),
        })
    }
}
