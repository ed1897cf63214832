//! Makes up for the samples that rollups omit: with estimates where a query reads them, and elsewhere with their number.

use std::{collections::HashMap, ops::Range};

use futures::TryStreamExt;
use sextant_model::{Labels, NO_START, SeriesBuf, SeriesSet, is_stale_nan};
use sextant_promql_eval::{QueryMemory, SampleNeeds, count_marker};
use sextant_proto::SelectLimits;
use sextant_storage::{ReadStats, Resolution};
use sextant_storage_metrics::{SampleRun, fill_omitted, filled_samples_max, stretches};

use super::{PART_PAGE_BYTES, SAMPLE_BYTES, parts::Source, set_bytes};
use crate::error::QueryError;

/// The scrape interval that is assumed for the size of parts.
const USUAL_INTERVAL_MS: i64 = 15_000;

/// What to add to the samples of a selection. The default adds nothing.
#[derive(Clone, Copy, Default)]
pub(super) struct Omitted {
    needs: Option<SampleNeeds>,
    /// The coarsest resolution that is expected to get estimates.
    filled: Option<Resolution>,
}

impl Omitted {
    pub fn estimated(needs: SampleNeeds, resolution: Resolution) -> Self {
        Self { needs: Some(needs), filled: Some(resolution) }
    }

    /// For rollups that meet the needs. `histograms` is the coarsest one that has any.
    pub fn counted(needs: SampleNeeds, histograms: Option<Resolution>) -> Self {
        if needs.counts { Self { needs: Some(needs), filled: histograms } } else { Self::default() }
    }

    pub fn reads_runs(&self) -> bool {
        self.needs.is_some()
    }

    /// The stored samples that make a part of about `target` samples.
    pub fn part_samples(&self, target: usize) -> usize {
        let Some(resolution) = self.filled.filter(|_| target < usize::MAX) else { return target };
        (target / (resolution.ms() / 2 / USUAL_INTERVAL_MS) as usize).max(1)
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
        let runs = Box::pin(read_runs(&set.labels, sources, ranges, stats, memory)).await?;
        let (mut out, mut series) = (SeriesSet::new(), SeriesBuf::default());
        // With room for a count marker after every other sample.
        let samples = set.t.len() + set.t.len() / 2;
        out.t.reserve(samples);
        out.v.reserve(samples);
        out.start.reserve(if needs.counts { samples } else { 0 });
        for (i, runs) in runs.into_iter().enumerate() {
            let (labels, (t, v), histograms) = (&set.labels[i], set.floats(i), set.histograms(i));
            if self.filled.is_none() && histograms.is_empty() {
                push_counted(&mut out, (t, v, set.starts(i)), count_markers(t, &runs, needs));
                out.append(labels.clone(), &mut SeriesBuf::default());
                continue;
            }
            // A count marker does not say which kind of sample it stands for.
            let is_mixed = !histograms.is_empty() && !v.iter().all(|v| is_stale_nan(*v));
            let (read, counted): (Vec<_>, Vec<_>) =
                runs.into_iter().partition(|run| is_mixed || needs.reads_between(run.first(), run.last()));
            let added = filled_samples_max(&read);
            if out.sample_count() + added > limits.samples_max.min(u32::MAX as usize / 2) {
                return Err(QueryError::limit("samples", "max_query_samples", limits.samples_max));
            }
            let buckets = histograms
                .iter()
                .map(|s| s.h.positive_buckets.len() + s.h.negative_buckets.len() + s.h.custom_values.len());
            let sample_bytes =
                buckets.max().map_or(2 * SAMPLE_BYTES, |n| size_of_val(&histograms[0]) + 8 * n);
            charge.grow(added * sample_bytes)?;
            (series.t, series.v, series.start, series.h) =
                (t.to_vec(), v.to_vec(), set.starts(i).to_vec(), histograms.to_vec());
            fill_omitted(labels, &mut series, &read);
            if needs.counts && !counted.is_empty() {
                let SeriesBuf { t, v, start, h } = std::mem::take(&mut series);
                let times: Vec<i64> = h.iter().map(|h| h.t).collect();
                let markers = count_markers(if h.is_empty() { &t } else { &times }, &counted, needs);
                push_counted(&mut out, (&t, &v, &start), markers);
                series.h = h;
            }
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
    memory: &QueryMemory,
) -> Result<Vec<Vec<SampleRun>>, QueryError> {
    let mut reads = Vec::new();
    for (source, part) in sources.iter().zip(ranges).filter(|(_, part)| !part.is_empty()) {
        if let Source::Block(block, all) = source {
            let rows = all.start + part.start..all.start + part.end;
            reads.push(async move { block.runs(rows.clone(), stats).await.map(|runs| (block, rows, runs)) });
        }
    }
    let reads = crate::memory::reads(memory).overlap(std::iter::repeat(PART_PAGE_BYTES).zip(reads));
    let mut found: Vec<_> = reads.try_collect().await?;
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

/// The time and count of one marker between each two times at which a window can begin or end.
fn count_markers(t: &[i64], runs: &[SampleRun], needs: SampleNeeds) -> Vec<(i64, u32)> {
    let (mut markers, mut edge, period) = (Vec::<(i64, u32)>::new(), i64::MIN, needs.period_ms.max(1));
    stretches(t, runs).filter(|stretch| stretch.omitted > 0).for_each(|stretch| match markers.last_mut() {
        Some((_, count)) if t[stretch.last] <= edge => *count = count.saturating_add(stretch.omitted),
        _ => {
            let last = t[stretch.last];
            edge = last.saturating_add((needs.origin_ms % period - last % period).rem_euclid(period));
            // An omitted sample has left room.
            let at = (stretch.first..stretch.last).find(|&k| t[k] + 1 < t[k + 1]);
            markers.push((t[at.unwrap_or(stretch.first)] + 1, stretch.omitted));
        }
    });
    markers
}

/// Appends floats, with count markers among them, to the series that the caller ends next.
fn push_counted(out: &mut SeriesSet, (t, v, starts): (&[i64], &[f64], &[i64]), markers: Vec<(i64, u32)>) {
    let mut copied = 0;
    let mut copy_before = |out: &mut SeriesSet, time: Option<i64>| {
        let end = time.map_or(t.len(), |time| copied + t[copied..].iter().take_while(|t| **t < time).count());
        out.start.resize(out.t.len(), NO_START);
        out.t.extend_from_slice(&t[copied..end]);
        out.v.extend_from_slice(&v[copied..end]);
        out.start.extend_from_slice(starts.get(copied..end).unwrap_or_default());
        out.start.resize(out.t.len(), NO_START);
        copied = end;
    };
    for (time, count) in markers {
        copy_before(out, Some(time));
        let (value, start) = count_marker(count);
        out.t.push(time);
        out.v.push(value);
        out.start.push(start);
    }
    copy_before(out, None);
}
