//! Makes up for the samples that rollups omit: with their number if that gives the exact result, and otherwise with estimates.

use std::{collections::HashMap, ops::Range};

use futures::{StreamExt, TryStreamExt, stream};
use sextant_model::{Labels, NO_START, SeriesBuf, SeriesSet};
use sextant_promql_eval::{QueryMemory, SampleNeeds, count_marker};
use sextant_proto::SelectLimits;
use sextant_storage::{ReadStats, Resolution, SampleRun, fill_omitted, filled_samples_max, stretches};

use super::{BLOCKS_AT_ONCE, SAMPLE_BYTES, parts::Source, set_bytes};
use crate::error::QueryError;

/// The scrape interval that is assumed for the size of parts.
const USUAL_INTERVAL_MS: i64 = 15_000;

/// What to add to the samples of a selection. The default adds nothing.
#[derive(Clone, Copy, Default)]
pub(super) struct Omitted {
    needs: Option<SampleNeeds>,
    /// Otherwise only series with histograms get estimates, because their functions do not read count markers.
    is_estimated: bool,
    /// The coarsest resolution that is expected to get estimates.
    filled: Option<Resolution>,
}

impl Omitted {
    pub fn estimated(needs: SampleNeeds, resolution: Resolution) -> Self {
        Self { needs: Some(needs), is_estimated: true, filled: Some(resolution) }
    }

    /// For rollups that meet the needs. `histograms` is the coarsest one that has any.
    pub fn counted(needs: SampleNeeds, histograms: Option<Resolution>) -> Self {
        if needs.counts {
            Self { needs: Some(needs), is_estimated: false, filled: histograms }
        } else {
            Self::default()
        }
    }

    /// The stored samples that make a part of about `target` samples.
    pub fn part_samples(&self, target: usize) -> usize {
        let Some((needs, resolution)) = self.needs.zip(self.filled).filter(|_| target < usize::MAX) else {
            return target;
        };
        (target / (resolution.ms() / 2 / needs.spacing_ms.max(USUAL_INTERVAL_MS)).max(1) as usize).max(1)
    }

    /// Completes `set`, which was merged from `ranges` of `sources`.
    pub async fn add_to(
        &self,
        set: SeriesSet,
        (sources, ranges): (&[Source], &[Range<usize>]),
        stats: &ReadStats,
        memory: &QueryMemory,
        limits: SelectLimits,
    ) -> Result<SeriesSet, QueryError> {
        let Some(needs) = self.needs else { return Ok(set) };
        let charge = memory.reserve(2 * set_bytes(&set))?;
        let runs = Box::pin(read_runs(&set.labels, sources, ranges, stats)).await?;
        let (mut out, mut series) = (SeriesSet::new(), SeriesBuf::default());
        // With room for a count marker after every other sample.
        let samples = set.t.len() + set.t.len() / 2;
        out.t.reserve(samples);
        out.v.reserve(samples);
        out.start.reserve(if self.is_estimated { 0 } else { samples });
        for (i, runs) in runs.iter().enumerate() {
            let (labels, histograms) = (&set.labels[i], set.histograms(i));
            if !self.is_estimated && histograms.is_empty() {
                push_counted(&mut out, &set, i, runs, needs);
                continue;
            }
            let float_spacing_ms = if self.is_estimated { needs.spacing_ms } else { 0 };
            let spacing_ms = if set.floats(i).0.is_empty() { needs.spacing_ms } else { float_spacing_ms };
            let added = filled_samples_max(runs, spacing_ms);
            if out.sample_count() + added > limits.samples_max.min(u32::MAX as usize / 2) {
                return Err(QueryError::limit("samples", "max_query_samples", limits.samples_max));
            }
            let buckets = histograms
                .iter()
                .map(|s| s.h.positive_buckets.len() + s.h.negative_buckets.len() + s.h.custom_values.len());
            let sample_bytes =
                buckets.max().map_or(2 * SAMPLE_BYTES, |n| size_of_val(&histograms[0]) + 8 * n);
            charge.grow(added * sample_bytes)?;
            let (t, v) = set.floats(i);
            (series.t, series.v, series.start, series.h) =
                (t.to_vec(), v.to_vec(), set.starts(i).to_vec(), histograms.to_vec());
            fill_omitted(labels, &mut series, runs, [float_spacing_ms, needs.spacing_ms]);
            out.append(labels.clone(), &mut series);
        }
        Ok(out)
    }
}

/// The sorted runs of each series in all sources.
async fn read_runs(
    series: &[Labels],
    sources: &[Source],
    ranges: &[Range<usize>],
    stats: &ReadStats,
) -> Result<Vec<Vec<SampleRun>>, QueryError> {
    let mut reads = Vec::new();
    for (source, part) in sources.iter().zip(ranges).filter(|(_, part)| !part.is_empty()) {
        if let Source::Block(block, all) = source {
            let rows = all.start + part.start..all.start + part.end;
            reads.push(async move { block.runs(rows.clone(), stats).await.map(|runs| (block, rows, runs)) });
        }
    }
    let mut found: Vec<_> = stream::iter(reads).buffered(BLOCKS_AT_ONCE).try_collect().await?;
    // Blocks in time order usually leave nothing to sort.
    found.sort_by_cached_key(|(.., runs)| runs.iter().flatten().next().map(SampleRun::first));
    let positions: HashMap<&Labels, usize> = series.iter().zip(0..).collect();
    let mut all = vec![Vec::new(); series.len()];
    for (block, rows, runs) in found {
        for (row, runs) in rows.zip(runs).filter(|(_, runs)| !runs.is_empty()) {
            if let Some(&i) = positions.get(block.labels(row)) {
                all[i].push(runs);
            }
        }
    }
    let joined = |of_blocks: Vec<Vec<SampleRun>>| {
        let mut runs = of_blocks.concat();
        if !of_blocks.is_sorted_by(|a, b| a.last().map(SampleRun::first) <= b.first().map(SampleRun::first)) {
            runs.sort_by_key(SampleRun::first);
        }
        runs
    };
    Ok(all.into_iter().map(joined).collect())
}

/// Appends the floats of a series, with one count marker between each two times at which a window can begin or end.
fn push_counted(out: &mut SeriesSet, set: &SeriesSet, i: usize, runs: &[SampleRun], needs: SampleNeeds) {
    let ((t, v), starts, period) = (set.floats(i), set.starts(i), needs.period_ms.max(1));
    let mut copied = 0;
    let mut copy = |out: &mut SeriesSet, end: usize| {
        out.start.resize(out.t.len(), NO_START);
        out.t.extend_from_slice(&t[copied..end]);
        out.v.extend_from_slice(&v[copied..end]);
        out.start.extend_from_slice(starts.get(copied..end).unwrap_or_default());
        out.start.resize(out.t.len(), NO_START);
        copied = end;
    };
    // Each marker as the sample that it follows, and its count.
    let (mut markers, mut edge) = (Vec::<(usize, u32)>::new(), i64::MIN);
    stretches(t, runs).filter(|stretch| stretch.omitted > 0).for_each(|stretch| match markers.last_mut() {
        Some((_, count)) if t[stretch.last] <= edge => *count = count.saturating_add(stretch.omitted),
        _ => {
            let last = t[stretch.last];
            edge = last.saturating_add((needs.origin_ms % period - last % period).rem_euclid(period));
            // An omitted sample has left room.
            let at = (stretch.first..stretch.last).find(|&k| t[k] + 1 < t[k + 1]);
            markers.push((at.unwrap_or(stretch.first), stretch.omitted));
        }
    });
    for (at, count) in markers {
        copy(out, at + 1);
        let (value, start) = count_marker(count);
        out.t.push(t[at] + 1);
        out.v.push(value);
        out.start.push(start);
    }
    copy(out, t.len());
    // Ends the series at the samples above.
    out.push(set.labels[i].clone(), &SeriesBuf::default());
}
