//! Chooses, block by block, between raw samples and a rollup.

use std::{cmp::Ordering, collections::BTreeMap, ops::Range, sync::Arc};

use parking_lot::Mutex;
use sextant_promql_eval::{MemoryCharge, SampleNeeds, Select};
use sextant_storage::{BlockMeta, Manifest, Resolution};
use sextant_storage_metrics::BlockSelection;

use super::{Dataset, Selection, TenantView, omitted::Omitted, parts::Source};
use crate::error::QueryError;

/// How a dataset uses rollups.
#[derive(Clone, Default)]
pub(super) struct RollupUse {
    /// Unset for readers of stored samples, such as SQL.
    needs: Option<SampleNeeds>,
    /// Heads are not asked for earlier samples, since one that arrives during the query would fall into a rollup's bucket.
    pub heads_from: Option<i64>,
    /// The number of blocks that were read at each resolution.
    used: Arc<Mutex<BTreeMap<Resolution, usize>>>,
}

/// A block, and the rollup to read instead of its finest data.
struct Choice {
    block: Arc<BlockMeta>,
    rollup: Option<Resolution>,
}

impl Dataset {
    /// The same view for a PromQL selector.
    pub(crate) fn needing(&self, needs: SampleNeeds) -> Self {
        Self { rollups: RollupUse { needs: Some(needs), ..self.rollups.clone() }, ..self.clone() }
    }

    /// One line for each resolution that this querier has read.
    pub(crate) fn describe_rollups(&self) -> String {
        let line = |(resolution, blocks): (&Resolution, &usize)| {
            format!("Rollups: {resolution} in {blocks} blocks\n")
        };
        self.rollups.used.lock().iter().map(line).collect()
    }

    /// The info for a query whose selectors reach downsampled blocks.
    pub(crate) fn downsampling_info(&self, selects: &[Select]) -> Option<String> {
        let of = |view: &TenantView| {
            let is_read = |b: &&BlockMeta| {
                selects.iter().any(|s| b.overlaps(s.start_ms.max(view.retained_from), s.end_ms))
            };
            view.manifest.blocks.iter().filter(is_read).filter_map(BlockMeta::downsampled_to).max()
        };
        let resolution = self.tenants.iter().filter_map(of).max()?;
        Some(format!(
            "PromQL info: raw samples have expired in part of the range, so it was read from {resolution} rollups and may be approximate"
        ))
    }

    /// The sources of a selection, and what to do about the samples that they omit.
    pub(super) async fn sources_with_rollups(
        &self,
        view: &TenantView,
        selection: Selection,
        charge: &MemoryCharge,
    ) -> Result<(Vec<Source>, Omitted), QueryError> {
        let Some(needs) = self.rollups.needs.filter(|needs| !needs.is_listing) else {
            return Ok((self.sources(view, &selection, charge).await?, Omitted::default()));
        };
        // An estimate needs both ends of its run.
        let widest = Resolution::OneHour;
        let (start, end) = (widest.bucket_start(selection.start), widest.bucket_end(selection.end));
        let near = view.manifest.blocks.iter().filter(|b| b.overlaps(start.max(view.retained_from), end));
        let downsampled = near.clone().filter_map(BlockMeta::downsampled_to).max();
        if let Some(resolution) = downsampled.filter(|r| !needs.is_met_by(r.ms())) {
            near.filter_map(BlockMeta::downsampled_to).for_each(|r| self.count_use(r));
            let sources = self.sources(view, &Selection { start, end, ..selection }, charge).await?;
            return Ok((sources, Omitted::estimated(needs, resolution)));
        }
        let choose = |block: &BlockMeta| {
            let first = selection.start.max(block.min_t);
            let is_cut = view.retained_from > first
                || view.expiry.cutoffs().any(|(_, cutoff)| first < cutoff && cutoff <= block.max_t);
            let is_usable = |r: &Resolution| needs.is_met_by(r.ms()) && Some(*r) != block.downsampled_to();
            block
                .rollups()
                .rfind(is_usable)
                .filter(|_| !is_cut && view.manifest.tombstones_of(block).is_empty())
        };
        let may_choose =
            needs.is_met_by(Resolution::FiveMinutes.ms()) && near.clone().any(|b| choose(b).is_some());
        if downsampled.is_none() && !may_choose {
            return Ok((self.sources(view, &selection, charge).await?, Omitted::default()));
        }
        let blocks = self.blocks(view, selection.start, selection.end).into_iter();
        let mut choices: Vec<Choice> = blocks.map(|block| Choice { rollup: choose(&block), block }).collect();
        let sources = Box::pin(self.exact_sources(view, &selection, &mut choices, needs, charge)).await?;
        choices.iter().filter_map(|c| c.rollup.or(c.block.downsampled_to())).for_each(|r| self.count_use(r));
        let histograms = choices.iter().zip(&sources).filter_map(|(choice, source)| {
            choice
                .block
                .downsampled_to()
                .filter(|_| found(source).is_some_and(|(found, _)| found.has_histograms()))
        });
        let omitted = Omitted::counted(needs, histograms.max());
        Ok((sources, omitted))
    }

    fn count_use(&self, resolution: Resolution) {
        *self.rollups.used.lock().entry(resolution).or_default() += 1;
    }

    /// Finds the series in the chosen rollups, and withdraws the choices that could change the result. The sources begin with one
    /// for each choice.
    async fn exact_sources(
        &self,
        view: &TenantView,
        selection: &Selection,
        choices: &mut [Choice],
        needs: SampleNeeds,
        charge: &MemoryCharge,
    ) -> Result<Vec<Source>, QueryError> {
        let mut this = self.clone();
        if let Some(last) = choices.iter().filter(|c| c.rollup.is_some()).map(|c| c.block.max_t).max() {
            let early = Selection { end: last.min(selection.end), ..selection.clone() };
            let (late, flushed) =
                self.each_shard(view, &early, |shard, r| self.source.shards.series(shard, r)).await?;
            if late.iter().all(Vec::is_empty)
                && flushed.is_none_or(|flushed| self.blocks(&flushed, early.start, early.end).is_empty())
            {
                this.rollups.heads_from = Some(last.saturating_add(1));
            } else {
                choices.iter_mut().for_each(|choice| choice.rollup = None);
            }
        }
        let sources = this.sources(&chosen_view(view, choices), selection, charge).await?;
        let inexact = inexact(choices, &sources, needs);
        if inexact.is_empty() {
            return Ok(sources);
        }
        inexact.into_iter().for_each(|i| choices[i].rollup = None);
        drop(sources);
        charge.resize(0)?;
        this.sources(&chosen_view(view, choices), selection, charge).await
    }
}

fn chosen_view(view: &TenantView, choices: &[Choice]) -> TenantView {
    let entry =
        |c: &Choice| c.rollup.and_then(|r| c.block.only_rollup(r)).unwrap_or_else(|| (*c.block).clone());
    let manifest = Manifest {
        version: view.manifest.version,
        commit: view.manifest.commit.clone(),
        blocks: choices.iter().map(entry).collect(),
        covered: view.manifest.covered.clone(),
        tombstones: view.manifest.tombstones.clone(),
        ..Manifest::empty(&view.tenant, &view.manifest.signal)
    };
    TenantView { manifest: Arc::new(manifest), ..view.clone() }
}

fn found(source: &Source) -> Option<(&BlockSelection, Range<usize>)> {
    match source {
        Source::Block(found, range) => Some((found, range.clone())),
        Source::Head(_) => None,
    }
}

/// The choices whose rollup lacks something of a selected series, or shares one with another block of the same time.
fn inexact(choices: &[Choice], sources: &[Source], needs: SampleNeeds) -> Vec<usize> {
    let mut by_time: Vec<usize> = (0..choices.len()).collect();
    by_time.sort_by_key(|&i| choices[i].block.min_t);
    let mut inexact = Vec::new();
    for (at, &i) in by_time.iter().enumerate() {
        let lacks = |(found, _): (&BlockSelection, _)| {
            found.has_histograms() || (needs.resets && found.misses_resets())
        };
        if choices[i].rollup.is_some() && found(&sources[i]).is_some_and(lacks) {
            inexact.push(i);
        }
        for &j in by_time[at + 1..].iter().take_while(|&&j| choices[j].block.min_t <= choices[i].block.max_t)
        {
            let chosen = [i, j].into_iter().filter(|&k| choices[k].rollup.is_some());
            if chosen.clone().next().is_some() && share_a_series(&sources[i], &sources[j]) {
                inexact.extend(chosen);
            }
        }
    }
    inexact
}

fn share_a_series(a: &Source, b: &Source) -> bool {
    let (Some((a, mut in_a)), Some((b, mut in_b))) = (found(a), found(b)) else { return true };
    while !in_a.is_empty() && !in_b.is_empty() {
        match a.labels(in_a.start).cmp(b.labels(in_b.start)) {
            Ordering::Less => in_a.start += 1,
            Ordering::Greater => in_b.start += 1,
            Ordering::Equal => return true,
        }
    }
    false
}
