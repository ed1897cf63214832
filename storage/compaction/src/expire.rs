//! Retention by selector. A tombstone hides expired rows immediately, and the next rewrite or merge removes them.

use std::sync::Arc;

use arrow_array::{cast::AsArray, types::TimestampNanosecondType};
use futures::{TryStreamExt, future};
use sextant_compile_once::compile_once;
use sextant_model::TenantId;
use sextant_relabel::Condition;
use sextant_storage::{BlockMeta, Keep, Objects, ReadStats, Result, StorageError};
use sextant_storage_logs::LogBlockReader;
use sextant_storage_metrics::BlockReader;
use sextant_storage_table::{RowRules, TableBlock};
use sextant_tables::{Column, Selection, Table};

use super::Compaction;

const BATCH_BYTES: usize = 4 << 20;

impl Compaction {
    /// The first timestamp of the rows of a block that meet `rules`, or else `i64::MAX`. Tombstones are
    /// ignored, so the result never changes.
    #[compile_once]
    pub async fn oldest_match_ms(
        &self,
        tenant: &TenantId,
        meta: &BlockMeta,
        rules: &Condition,
    ) -> Result<i64> {
        let (store, cache, meta) = (self.store.clone(), self.cache.clone(), Arc::new(meta.clone()));
        if self.manifests.signal() == sextant_storage::LOGS {
            let stats = ReadStats::default();
            let block = LogBlockReader::open(store, tenant, meta, &[], cache, &stats).await?;
            return block.oldest_match_ms(rules, &stats).await;
        }
        let Some(table) = Table::named(self.manifests.signal()) else {
            let stats = ReadStats::default();
            let block = BlockReader::open(store, &tenant.unrestricted(), meta, &[], cache, &stats).await?;
            return block.oldest_match_ms(rules, &stats).await;
        };
        let rows = RowRules::new(table, rules, i64::MIN..=i64::MAX);
        let matching = rows.map_err(|e| StorageError::Invalid(e.to_string()))?.matching();
        let objects = Objects::new(store, tenant, table.name(), meta, cache);
        let block =
            TableBlock::open(objects, table, &[], Keep::Nowhere, Arc::default()).await?.retaining(matching);
        let batches = block.read(&[Column::Stored(table.time)], &Selection::default(), BATCH_BYTES);
        let oldest = batches.try_fold(i64::MAX, |oldest, batch| {
            let times = batch.column(0).as_primitive::<TimestampNanosecondType>().values();
            future::ok(times.iter().map(|ns| ns.div_euclid(1_000_000)).fold(oldest, i64::min))
        });
        oldest.await
    }
}
