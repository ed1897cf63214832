//! Finds the shard whose WAL a span's position refers to. Spans that were flushed before format version 3 do not store it.

use arrow_array::{RecordBatch, cast::AsArray, types::UInt64Type};
use serde::{Deserialize, Serialize};
use sextant_shard::{Routes, ShardId};
use sextant_storage::BlockMeta;
use sextant_storage_table::TableView;
use sextant_tables::origin;

use crate::error::Result;

type Periods = Vec<(i64, Vec<u32>)>;

/// A tenant's routes, as a checkpoint stores them. Empty until a span is counted.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Routing {
    periods: Periods,
    /// The routes that the first restore replaced. Later spans store their shard.
    original: Option<Periods>,
    /// The last start of a span that may have taken other routes.
    rerouted_ns: Option<i64>,
}

impl Routing {
    pub(crate) fn is_empty(&self) -> bool {
        self.periods.is_empty()
    }

    /// A copy with the view's routes. Without an earlier checkpoint, those of the flushed spans are unknown.
    pub(crate) fn updated(&self, view: &TableView, is_first: bool) -> Result<Self> {
        let mut next = Self { periods: view.routes()?.to_periods(), ..self.clone() };
        // Adding shards only appends periods.
        let is_restored = !next.periods.starts_with(&self.periods);
        if is_restored {
            next.original.get_or_insert_with(|| self.periods.clone());
        }
        if is_restored || is_first && self.is_empty() {
            next.rerouted_ns = view.manifest.blocks.iter().map(|block| *block.time_ns().end()).max();
        }
        Ok(next)
    }

    /// Whether a span with this start may have taken former routes.
    pub(crate) fn may_be_former(&self, start_ns: i64) -> bool {
        Some(start_ns) <= self.rerouted_ns
    }

    /// The shard of each row of a block. The batch has at least [`crate::span::ROUTING_WIDTH`] columns.
    pub(crate) fn shards(
        &self,
        view: &TableView,
        block: &BlockMeta,
        batch: &RecordBatch,
    ) -> Result<Vec<ShardId>> {
        let positions = batch.column(0).as_primitive::<UInt64Type>().values();
        let routes = Routes::from_periods(self.original.as_ref().unwrap_or(&self.periods));
        let shard = |(&position, routed): (&u64, ShardId)| {
            // If no checkpoint has the row's routes, any one shard with its position counts it once.
            let candidates = block.log.iter().filter(|range| (range.from..=range.to).contains(&position));
            let likeliest = || candidates.map(|range| range.shard).min_by_key(|shard| *shard != routed.0);
            origin::shard(position).or_else(likeliest).map_or(routed, ShardId)
        };
        Ok(positions.iter().zip(routes.of_rows(view.table, batch)?.0).map(shard).collect())
    }
}
