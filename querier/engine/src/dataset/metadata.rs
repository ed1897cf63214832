//! Metric metadata. It has no labels, so a scope has that of the families of its series, as its own senders describe them.

use std::{collections::HashSet, sync::Arc};

use futures::{FutureExt, TryStreamExt};
use sextant_compile_once::compile_once;
use sextant_model::{METRIC_NAME, MetadataTable, MetricType, Scope};
use sextant_shard::{MetadataEntry, SelectRequest};
use sextant_storage::BlockMeta;
use sextant_storage_metrics::BlockReader;

use super::{Dataset, Selection, TenantView};
use crate::{error::QueryError, memory::reads};

impl Dataset {
    /// Returns all metadata without duplicates, the heads' before the blocks'.
    #[compile_once]
    pub async fn metadata(&self) -> Result<Vec<MetadataEntry>, QueryError> {
        let (mut seen, mut out) = (HashSet::new(), Vec::new());
        for view in &self.tenants {
            let names = self.names_in_scope(view).boxed().await?;
            let (mut stored, mut found) = (HashSet::new(), Vec::new());
            let mut add = |entries: Vec<MetadataEntry>| {
                let distinct = entries.into_iter().filter(|entry| stored.insert(entry.clone()));
                found.extend(distinct.filter_map(|entry| visible(entry, view.tenant.scope())));
            };
            let ask =
                |shard, r: SelectRequest| self.source.shards.metadata(shard, r.tenant.id().clone(), r.after);
            let read = |reader: BlockReader, _| async move { Ok(reader.metadata(&self.stats).await?) };
            let (heads, flushed) = self.recent(view, &Selection::everything(), ask, read).await?;
            heads.into_iter().chain(flushed.into_iter().rev()).for_each(&mut add);
            let read = move |meta: Arc<BlockMeta>| {
                (meta.opening_bytes(), async move {
                    Ok::<_, QueryError>(self.reader(view, meta).await?.metadata(&self.stats).await?)
                })
            };
            let mut blocks = reads(self.memory())
                .overlap(self.blocks(view, i64::MIN, i64::MAX).into_iter().rev().map(read));
            while let Some(entries) = blocks.try_next().await? {
                add(entries);
            }
            // If a team has its own description, the common one is another's.
            let own: HashSet<_> =
                found.iter().filter(|(_, is_own)| *is_own).map(|(e, _)| e.name.clone()).collect();
            found.retain(|(entry, is_own)| *is_own || !own.contains(&entry.name));
            out.extend(found.into_iter().map(|(entry, _)| entry).filter(|entry| {
                names.as_ref().is_none_or(|names| describes_any(entry, names)) && seen.insert(entry.clone())
            }));
        }
        Ok(out)
    }

    /// The sorted metric names of a tenant that has a scope.
    async fn names_in_scope(&self, view: &TenantView) -> Result<Option<Vec<String>>, QueryError> {
        if view.tenant.scope().is_none() {
            return Ok(None);
        }
        let own = Self { tenants: vec![view.clone()], slice: None, ..self.clone() };
        own.label_values(&Selection::everything(), Some(METRIC_NAME)).await.map(Some)
    }
}

/// A stored entry under its family's name, and whether it is the scope's own. `None` if it is another team's.
fn visible(mut entry: MetadataEntry, scope: Option<&Scope>) -> Option<(MetadataEntry, bool)> {
    let Some((family, owner)) = entry.name.split_once(MetadataTable::OWNER_MARK) else {
        return Some((entry, false));
    };
    if let Some(scope) = scope {
        let owner: Scope = owner.parse().ok()?;
        // One namespace in common does not make a writer the reader's.
        let parts = |of: &Scope| {
            Vec::from_iter(of.entries().iter().filter_map(|entry| Scope::from_entries(vec![entry.clone()])))
        };
        let is_met = |part: &Scope| scope.covers(part) || parts(scope).iter().any(|own| part.covers(own));
        if !owner.covers(&scope.owned()) && !parts(&owner).iter().all(is_met) {
            return None;
        }
    }
    entry.name = family.into();
    Some((entry, scope.is_some()))
}

fn describes_any(entry: &MetadataEntry, names: &[String]) -> bool {
    let suffixes: &[&str] = match entry.metadata.metric_type {
        MetricType::Counter => &["_total", "_created"],
        MetricType::Histogram => &["_bucket", "_count", "_sum", "_created"],
        MetricType::GaugeHistogram => &["_bucket", "_count", "_sum", "_gcount", "_gsum"],
        MetricType::Summary => &["_count", "_sum", "_created"],
        MetricType::Info => &["_info"],
        _ => &[],
    };
    [""].iter().chain(suffixes).any(|suffix| names.binary_search(&format!("{}{suffix}", entry.name)).is_ok())
}
