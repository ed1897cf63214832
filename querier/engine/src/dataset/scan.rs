//! Visits every series of a selection once without holding them all in memory, for cardinality statistics.

use hashbrown::HashSet;
use parking_lot::Mutex;
use sextant_compile_once::compile_once;
use sextant_model::{Labels, SeriesId};
use sextant_shard::SelectRequest;
use sextant_storage_metrics::BlockReader;

use super::{Dataset, ENTRY_BYTES, Selection};
use crate::error::QueryError;

/// The data that a scan covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Recent data only.
    Head,
    /// Recent data and blocks.
    All,
}

/// Statistics of a scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scanned {
    /// Distinct series.
    pub series: u64,
    /// Occurrences of series: one per shard head and block that has the series.
    pub pieces: u64,
}

impl Dataset {
    /// Calls `each` with the labels of every matching series, once per tenant that has it. Holds 16 bytes per series
    /// and the labels of one batch at a time. Fails if there are more series than the selection's limit.
    pub async fn scan_series(
        &self,
        selection: &Selection,
        scope: Scope,
        mut each: impl FnMut(&Labels) + Send,
    ) -> Result<Scanned, QueryError> {
        let charge = self.memory().charge();
        let mut scanned = Scanned::default();
        for (view, matchers) in self.views(&selection.matchers) {
            let mut seen = HashSet::<SeriesId>::new();
            let mut take = |found: Vec<Labels>| {
                scanned.pieces += found.len() as u64;
                let mut bytes = 0;
                for labels in found {
                    if seen.insert(labels.series_id()) {
                        scanned.series += 1;
                        // The caller may keep the labels.
                        bytes += ENTRY_BYTES + labels.as_bytes().len();
                        each(&labels);
                    }
                }
                charge.grow(bytes)?;
                match scanned.series > selection.limits.series_max as u64 {
                    true => Err(QueryError::limit("series", "max_query_series", selection.limits.series_max)),
                    false => Ok(()),
                }
            };
            let own = Selection { matchers, ..*selection };
            let (heads, flushed) =
                self.each_shard(view, &own, |shard, r| self.source.shards.series(shard, r)).await?;
            for found in heads {
                take(found)?;
            }
            let take = &Mutex::new(take);
            for view in [flushed.as_ref(), (scope == Scope::All).then_some(view)] {
                let Some(view) = view else { continue };
                let list = |reader: BlockReader, select| async move {
                    let mut taken = Ok(());
                    let each = |batch| {
                        taken = take.lock()(batch);
                        taken.is_ok()
                    };
                    reader.series_batches(&select, &self.stats, each).await?;
                    taken
                };
                self.in_blocks(view, &own, list).await?;
            }
        }
        Ok(scanned)
    }

    /// The earliest and latest timestamp in recent data and blocks, or `(i64::MAX, i64::MIN)` if there is no data.
    #[compile_once]
    pub async fn time_bounds(&self) -> Result<(i64, i64), QueryError> {
        let mut bounds = (i64::MAX, i64::MIN);
        for view in &self.tenants {
            let ask = |shard, r: SelectRequest| self.source.shards.stats(shard, r.tenant, r.after);
            let of_scope = |reader: BlockReader, select| async move {
                Ok(reader.time_bounds(&select, &self.stats).await?)
            };
            let (heads, flushed) = self.recent(view, &Selection::everything(), ask, of_scope).await?;
            for stats in heads {
                bounds = (bounds.0.min(stats.min_t), bounds.1.max(stats.max_t));
            }
            let blocks = match view.tenant.scope() {
                Some(_) => self.in_blocks(view, &Selection::everything(), of_scope).await?,
                None => view.manifest.blocks.iter().map(|block| (block.min_t, block.max_t)).collect(),
            };
            for (first, last) in blocks.into_iter().chain(flushed) {
                bounds = (bounds.0.min(first), bounds.1.max(last));
            }
        }
        Ok(bounds)
    }
}
