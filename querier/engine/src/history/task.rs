//! Distributes reads of the Kubernetes history, for `changes`, `resources_at` and their like. Each querier returns the
//! records of some blocks, and the coordinator merges them.

use std::{ops::RangeInclusive, sync::Arc};

use futures::{TryStreamExt, future::BoxFuture};
use prost::Message;
use sextant_history::{Pick, Slice};
use sextant_kubernetes::{Event, ObjectFilter, Version};
use sextant_model::ScopedTenant;
use sextant_promql_eval::{CancelFlag, MemoryCharge};
use sextant_tables::{Selection, kubernetes};
use tokio::sync::mpsc;

use crate::{
    dataset::read_history,
    distribute::{Part, Report, Task, Views, in_slice_order},
    engine::{Engine, ROW_SAMPLES},
    error::QueryError,
};

/// Records in one message.
const MESSAGE_RECORDS: usize = 256;

/// What to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum RecordKind {
    /// The state at the end of the range.
    State = 0,
    Versions = 1,
    Events = 2,
}

/// The versions or the events that a read returns.
pub type Found = (Vec<Version>, Vec<Event>);

#[derive(Clone, PartialEq, Message)]
pub struct HistoryTask {
    #[prost(enumeration = "RecordKind", tag = "1")]
    kind: i32,
    #[prost(message, required, tag = "2")]
    views: Views,
    #[prost(uint32, tag = "3")]
    slices: u32,
    #[prost(sint64, tag = "4")]
    start: i64,
    #[prost(sint64, tag = "5")]
    end: i64,
    #[prost(string, repeated, tag = "6")]
    clusters: Vec<String>,
    #[prost(string, repeated, tag = "7")]
    kinds: Vec<String>,
    #[prost(string, repeated, tag = "8")]
    namespaces: Vec<String>,
    #[prost(string, repeated, tag = "9")]
    names: Vec<String>,
    /// Versions may lack their object and diff, and a state may ignore versions before `start`.
    #[prost(bool, tag = "10")]
    is_outline: bool,
}

/// Reads a tenant's records on all queriers, and returns them unmerged in slice order. `None` if distributing is not
/// worthwhile or has failed.
pub(crate) async fn shared_history(
    engine: &Engine,
    tenant: &ScopedTenant,
    (kind, filter, time): (RecordKind, &ObjectFilter, RangeInclusive<i64>),
    is_outline: bool,
    memory: &MemoryCharge,
) -> Result<Option<Found>, QueryError> {
    let ObjectFilter { clusters, kinds, namespaces, names, uids } = filter.clone();
    // A lookup by uid reads a few pages.
    let Some(peers) = engine.others_for([tenant]).filter(|_| uids.is_empty()) else {
        return Ok(None);
    };
    let table = if kind == RecordKind::Events { kubernetes::events() } else { kubernetes::resources() };
    let view = engine.table_source().view(tenant, table, None).await?;
    let (start, end, selection) = (*time.start(), *time.end(), Selection { time, ..Selection::default() });
    // Slices divide all blocks, and would read far more than a snapshot.
    if kind == RecordKind::State && start == i64::MIN && view.manifest.snapshot_until(end).is_some() {
        return Ok(None);
    }
    let rows: u64 = view.blocks(&selection).map(|block| block.samples).sum();
    if rows * ROW_SAMPLES < peers.samples_min {
        return Ok(None);
    }
    // Fails if the list of shards may be outdated.
    view.shards()?;
    let (views, slices) = (Views::new(engine, [(tenant, view.manifest.version)]), peers.slices() as u32);
    let task = HistoryTask {
        kind: kind.into(),
        views,
        slices,
        start,
        end,
        clusters,
        kinds,
        namespaces,
        names,
        is_outline,
    };
    match gather_history(engine, task, memory).await {
        Err(error @ (QueryError::Worker(_) | QueryError::Shard(_))) => {
            engine.works_alone(&error.to_string());
            Ok(None)
        }
        found => found.map(Some),
    }
}

async fn gather_history(
    engine: &Engine,
    task: HistoryTask,
    memory: &MemoryCharge,
) -> Result<Found, QueryError> {
    let mut messages = in_slice_order(engine, Arc::new(task), memory.memory()).await?;
    let mut found = Found::default();
    while let Some(json) = messages.try_next().await? {
        memory.grow(2 * json.len())?;
        let (versions, events): Found =
            serde_json::from_slice(&json).map_err(|e| QueryError::Worker(e.to_string()))?;
        found.0.extend(versions);
        found.1.extend(events);
    }
    Ok(found)
}

impl HistoryTask {
    /// Reads one slice.
    async fn answer(
        &self,
        engine: &Engine,
        index: usize,
        results: &mpsc::Sender<Part>,
    ) -> Result<Report, QueryError> {
        let Self { kind, views, slices, start, end, clusters, kinds, namespaces, names, is_outline } =
            self.clone();
        let kind = RecordKind::try_from(kind).map_err(|e| QueryError::Worker(e.to_string()))?;
        let (tenant, manifest, shards) = views.decoded()?.remove(0);
        let slice = Slice { manifest, shards, index, count: slices as usize };
        let filter = ObjectFilter { clusters, kinds, namespaces, names, uids: Vec::new() };
        let (source, memory) = (engine.table_source(), views.memory(engine)?.charge());
        let read = read_history(&source, &tenant, &memory, async |history| {
            Ok(match kind {
                RecordKind::State | RecordKind::Versions if is_outline => {
                    let pick = if kind == RecordKind::State { Pick::Last } else { Pick::All };
                    (
                        history.outlines(&filter, (pick, start..=end), usize::MAX, Some(&slice)).await?,
                        Vec::new(),
                    )
                }
                RecordKind::State => (history.state_slice(&filter, end, &slice).await?, Vec::new()),
                RecordKind::Versions => {
                    (history.versions_slice(&filter, start..=end, &slice).await?, Vec::new())
                }
                RecordKind::Events => (Vec::new(), history.events_slice(&filter, start..=end, &slice).await?),
            })
        });
        let (versions, events): Found = Box::pin(read).await?;
        for from in (0..versions.len().max(events.len())).step_by(MESSAGE_RECORDS) {
            let part = |all: usize| from.min(all)..(from + MESSAGE_RECORDS).min(all);
            let json = serde_json::to_vec(&(&versions[part(versions.len())], &events[part(events.len())]))
                .map_err(|e| QueryError::Internal(e.to_string()))?;
            results.send(Part::Block(json)).await.map_err(|_| QueryError::Cancelled)?;
        }
        Ok(Report::default())
    }
}

impl Task for HistoryTask {
    fn slices(&self) -> usize {
        self.slices as usize
    }

    fn describe(&self) -> String {
        "history".to_owned()
    }

    fn run<'a>(
        &'a self,
        engine: &'a Engine,
        slice: usize,
        _: CancelFlag,
        results: &'a mpsc::Sender<Part>,
    ) -> BoxFuture<'a, Result<Report, QueryError>> {
        Box::pin(self.answer(engine, slice, results))
    }
}
