//! Finds the namespace that sends the most, from the newest blocks of a manifest. It is for reports, and no deletion depends on it.

use std::{cmp::Reverse, collections::HashMap, pin::pin, sync::Arc};

use futures::TryStreamExt;
use sextant_compile_once::compile_once;
use sextant_model::{Labels, TenantId};
use sextant_shard::volume::{NAME_BYTES_MAX, OTHER, place_of, place_runs};
use sextant_storage::{BlockMeta, Keep, LOGS, Manifest, Objects, ReadStats, Result};
use sextant_storage_logs::LogBlockReader;
use sextant_storage_metrics::{BlockReader, BlockSelect};
use sextant_storage_table::TableBlock;
use sextant_tables::{Column, Selection, Table, row_sizes};

use super::{Compaction, format::input_cache};

/// No further block is read after this many, or after this size, since a flood must not wait for its report.
const BLOCKS_MAX: usize = 32;
const BYTES_MAX: u64 = 16 << 20;
const BATCH_BYTES: usize = 4 << 20;
/// Further namespaces of a block count as one.
const NAMESPACES_MAX: usize = 20_000;

/// A namespace and its part of some blocks. A missing name is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sender {
    pub cluster: String,
    pub namespace: String,
    pub percent: u64,
}

/// By cluster and namespace.
#[derive(Default)]
struct Weights(HashMap<[String; 2], u64>);

impl Weights {
    fn add(&mut self, place: [&str; 2], weight: u64) {
        let mut key = place.map(|name| String::from(if name.len() > NAME_BYTES_MAX { OTHER } else { name }));
        if self.0.len() >= NAMESPACES_MAX && !self.0.contains_key(&key) {
            key = [String::new(), OTHER.to_owned()];
        }
        *self.0.entry(key).or_default() += weight;
    }

    fn total(&self) -> u64 {
        self.0.values().sum::<u64>().max(1)
    }
}

impl Compaction {
    /// The namespace with the most bytes in the blocks that arrived last. `None` if there are no rows.
    #[compile_once]
    pub async fn largest_sender(&self, tenant: &TenantId, manifest: &Manifest) -> Result<Option<Sender>> {
        let mut blocks = Vec::from_iter(manifest.blocks.iter().filter(|block| !block.is_id_index()));
        blocks.sort_by_key(|block| Reverse(block.arrival()));
        blocks.truncate(BLOCKS_MAX);
        let mut bytes = Weights::default();
        let mut read_bytes = 0;
        for block in blocks {
            let weights = Box::pin(self.weigh(tenant, block)).await?;
            let total = weights.total();
            for ([cluster, namespace], weight) in &weights.0 {
                let part = *weight as f64 / total as f64;
                bytes.add([cluster.as_str(), namespace.as_str()], (part * block.bytes() as f64) as u64);
            }
            read_bytes += block.bytes();
            if read_bytes >= BYTES_MAX {
                break;
            }
        }
        let total = bytes.total();
        let largest = bytes.0.into_iter().max_by_key(|(_, bytes)| *bytes);
        Ok(largest.map(|([cluster, namespace], bytes)| Sender {
            cluster,
            namespace,
            percent: bytes * 100 / total,
        }))
    }

    /// Lines and rows weigh their size before compression, and all series weigh the same.
    async fn weigh(&self, tenant: &TenantId, meta: &BlockMeta) -> Result<Weights> {
        let (store, cache, meta) = (self.store.clone(), input_cache(), Arc::new(meta.clone()));
        let stats = ReadStats::default();
        let mut weights = Weights::default();
        if self.manifests.signal() == LOGS {
            let block = LogBlockReader::open(store, tenant, meta, &[], cache, &stats).await?;
            for run in block.groups().iter().flat_map(|group| &group.runs) {
                weights.add(place_of(block.labels(run.stream)?.as_bytes()), run.bytes + u64::from(run.rows));
            }
        } else if let Some(table) = Table::named(self.manifests.signal()) {
            let objects = Objects::new(store, tenant, table.name(), meta, cache);
            let block = TableBlock::open(objects, table, &[], Keep::Nowhere, Arc::default()).await?;
            let columns = Vec::from_iter((0..table.stored.fields().len()).map(Column::Stored));
            let mut batches = pin!(block.read(&columns, &Selection::default(), BATCH_BYTES));
            while let Some(batch) = batches.try_next().await? {
                let sizes = row_sizes(&batch);
                for (place, rows) in place_runs(&batch) {
                    weights.add(place, sizes[rows].iter().sum::<usize>() as u64);
                }
            }
        } else {
            let block = BlockReader::open(store, &tenant.unrestricted(), meta, &[], cache, &stats).await?;
            let all = BlockSelect::new(Vec::new(), i64::MIN, i64::MAX);
            let count = |series: Vec<Labels>| {
                for labels in &series {
                    weights.add(place_of(labels.as_bytes()), 1);
                }
                true
            };
            block.series_batches(&all, &stats, count).await?;
        }
        Ok(weights)
    }
}
