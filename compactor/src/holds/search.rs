//! Searches blocks and heads for a row that one policy keeps and another has expired.

use std::ops::RangeInclusive;

use sextant_limits::{LimitDuration, RetentionRules};
use sextant_model::{Matcher, TenantId, clock::earliest_ms};
use sextant_proto::{
    LineDeletion, LogPart, LogSelect, SelectLimits, SelectRequest, ShardClient, ShardError, ShardId,
    TableScan,
};
use sextant_storage::{BlockMeta, Manifest, StorageError, oldest_line_ms};
use sextant_tables::{ArrowError, Filter, Selection, Signal};

use crate::{policy::Policy, retention::Oldest, service::SignalStore};

#[derive(Debug, thiserror::Error)]
pub(crate) enum SearchError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Shard(#[from] ShardError),
    #[error(transparent)]
    Arrow(#[from] ArrowError),
}

type Found = Result<bool, SearchError>;

pub(crate) struct Search<'a> {
    pub store: &'a SignalStore,
    pub shards: Option<&'a dyn ShardClient>,
    pub tenant: &'a TenantId,
    pub known: &'a mut Oldest,
}

/// The timestamps that the first period keeps and the second has expired.
fn lost_times(old_ms: Option<i64>, new_ms: Option<i64>) -> Option<RangeInclusive<i64>> {
    let (now_ms, new_ms) =
        (earliest_ms(), new_ms.filter(|_| LimitDuration::from_ms(old_ms).outlasts(new_ms))?);
    Some(old_ms.map_or(i64::MIN, |ms| now_ms.saturating_sub(ms))..=now_ms.saturating_sub(new_ms))
}

fn may_lose(block: &BlockMeta, times: &RangeInclusive<i64>) -> bool {
    !block.is_id_index() && !block.is_baseline() && block.overlaps(*times.start(), *times.end())
}

fn has_line(LogPart { batch, streams }: &LogPart, selectors: &[Vec<Matcher>], range_ms: (i64, i64)) -> bool {
    streams.iter().any(|stream| {
        LineDeletion::of(selectors, range_ms, &stream.labels).iter().any(|deletion| {
            stream.rows.iter().cloned().flatten().any(|row| {
                deletion.has(
                    batch.timestamp(row),
                    batch.line(row),
                    Vec::from_iter(batch.metadata(row)).into_iter(),
                )
            })
        })
    })
}

impl Search<'_> {
    pub async fn finds_loss(&mut self, old: &Policy, new: &Policy) -> Found {
        let mut candidates = Vec::new();
        for (new_selectors, new_ms) in new.groups() {
            for (old_selectors, old_ms) in old.groups() {
                if let Some(times) = lost_times(old_ms, new_ms) {
                    let both = RetentionRules::intersection(new_selectors, old_selectors);
                    candidates.push((both.unwrap_or_else(|_| new_selectors.to_vec()), times));
                }
            }
        }
        candidates.retain(|(selectors, _)| !selectors.is_empty());
        if candidates.is_empty() && new.rollups.or_longer(old.rollups) == new.rollups {
            return Ok(false);
        }
        let manifest = self.store.manifests.refresh(self.tenant).await?;
        let is_downsampled = |block: &BlockMeta| {
            let new_ms =
                new.rollups.resolution_period_ms(block).filter(|ms| Some(*ms) != new.rollups.longest_ms());
            lost_times(old.rollups.resolution_period_ms(block), new_ms)
                .is_some_and(|times| may_lose(block, &times))
        };
        if manifest.blocks.iter().any(is_downsampled) {
            return Ok(true);
        }
        for (selectors, times) in &candidates {
            if self.in_blocks(&manifest, selectors, times).await? {
                return Ok(true);
            }
        }
        let Some(shards) = self.shards else { return Ok(false) };
        for shard in shards.shards_of(self.tenant) {
            for (selectors, times) in &candidates {
                if self.in_head(shards, shard, manifest.covered(shard), selectors, times).await? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    async fn in_blocks(
        &mut self,
        manifest: &Manifest,
        selectors: &[Vec<Matcher>],
        times: &RangeInclusive<i64>,
    ) -> Found {
        let (compaction, end_ms) = (&self.store.compaction, *times.end());
        let blocks = Vec::from_iter(manifest.blocks.iter().filter(|block| may_lose(block, times)));
        if blocks.is_empty() || selectors.iter().any(Vec::is_empty) {
            return Ok(!blocks.is_empty());
        }
        if self.store.signal == Signal::Logs && !LineDeletion::any_resolved(selectors) {
            return Ok(oldest_line_ms(compaction, self.tenant, selectors, end_ms)
                .await?
                .is_some_and(|ms| ms <= end_ms));
        }
        let known = self.known.entry(selectors.to_vec()).or_default();
        known.retain(|id, _| manifest.block(*id).is_some());
        for block in blocks {
            let oldest_ms = match known.get(&block.id) {
                Some(ms) => *ms,
                None => match compaction.oldest_match_ms(self.tenant, block, selectors).await {
                    // It may have such rows.
                    Err(error) if error.damaged_block().is_some() => block.min_t,
                    found => found?,
                },
            };
            known.insert(block.id, oldest_ms);
            if oldest_ms <= end_ms {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub async fn in_head(
        &self,
        shards: &dyn ShardClient,
        shard: ShardId,
        after: u64,
        selectors: &[Vec<Matcher>],
        times: &RangeInclusive<i64>,
    ) -> Found {
        let (start, end) = (*times.start(), *times.end());
        let [start_ns, end_ns] = [start, end].map(|ms| ms.saturating_mul(1_000_000));
        if let Signal::Table(table) = self.store.signal {
            let spared = Filter::deletion(table, selectors, times.clone())?;
            let selection = Selection { time: start_ns..=end_ns, ..Selection::default() };
            let scan = TableScan {
                tenant: self.tenant.clone(),
                table,
                after,
                columns: spared.columns.clone(),
                selection,
            };
            for batch in shards.scan_table(shard, scan).await?.batches {
                if spared.test(batch.columns())?.count_set_bits() < batch.num_rows() {
                    return Ok(true);
                }
            }
            return Ok(false);
        }
        for selector in selectors {
            let (tenant, matchers) = (self.tenant.clone(), selector.clone());
            let count = if self.store.signal == Signal::Logs {
                let select = LogSelect::new(tenant, LineDeletion::of_streams(selector), (start_ns, end_ns));
                let select = LogSelect { after, text: true, ..select };
                if select.matchers.len() == selector.len() {
                    shards.log_streams(shard, select).await?.len()
                } else {
                    let parts = shards.log_lines(shard, select).await?;
                    usize::from(parts.iter().any(|part| has_line(part, selectors, (start, end))))
                }
            } else {
                let request =
                    SelectRequest { tenant, matchers, start, end, after, limits: SelectLimits::default() };
                shards.first_series(shard, request, 1).await?.len()
            };
            if count > 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
