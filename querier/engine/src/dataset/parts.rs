//! Reads a selection in parts, so a query holds the samples of a few parts instead of all its series.
//!
//! A part is a range in label order, so its series are consecutive in every source. Parts are independent, can be read
//! concurrently, and are in label order when concatenated.

use std::{
    ops::Range,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use futures::TryStreamExt;
use sextant_compile_once::compile_once;
use sextant_model::{Labels, ScopedTenant, SeriesSet};
use sextant_promql_eval::{MemoryCharge, QueryMemory};
use sextant_proto::SelectLimits;
use sextant_shard::{HeadSelection, LabelSlice};
use sextant_storage::{ReadMemory, ReadOrder, ReadPlan, ReadStats};
use sextant_storage_metrics::{BlockSelection, merge_series_sets};

use super::{ENTRY_BYTES, PART_PAGE_BYTES, SAMPLE_BYTES, check_limits, silent::Completion, with_tenant};
use crate::{error::QueryError, memory::reads};

/// The budget shared by all reads of one query.
#[derive(Default)]
pub(super) struct ReadBudget {
    pub memory: QueryMemory,
    /// 0 for no limit.
    samples_max: usize,
    samples: AtomicUsize,
    /// Decoded pages that later parts need. They have a share of their own, so that they cannot stop reading ahead.
    pages: MemoryCharge,
}

/// Held pages only save work, so they leave most of the limit to what the query cannot do without.
const PAGES_SHARE: usize = 4;

impl ReadMemory for ReadBudget {
    fn try_grow(&self, bytes: usize) -> bool {
        self.pages.bytes() + bytes <= self.memory.limit() / PAGES_SHARE && self.pages.grow(bytes).is_ok()
    }

    fn shrink(&self, bytes: usize) {
        self.pages.shrink(bytes);
    }

    fn read_ahead(&self) -> usize {
        0
    }
}

impl ReadBudget {
    pub fn new(memory: QueryMemory, samples_max: usize) -> Self {
        Self { pages: memory.charge(), memory, samples_max, samples: AtomicUsize::new(0) }
    }

    pub fn count(&self, samples: usize) -> Result<(), QueryError> {
        if self.samples_max > 0
            && self.samples.fetch_add(samples, Relaxed).saturating_add(samples) > self.samples_max
        {
            return Err(QueryError::limit("samples", "max_query_samples_read", self.samples_max));
        }
        Ok(())
    }
}

/// The memory of a set's samples. Its labels are shared with the selection that it was read from.
pub fn set_bytes(set: &SeriesSet) -> usize {
    let mut bytes = set.len() * ENTRY_BYTES + set.t.len() * SAMPLE_BYTES;
    if set.sample_count() > set.t.len() {
        for sample in (0..set.len()).flat_map(|i| set.histograms(i)) {
            let h = &sample.h;
            bytes += size_of_val(sample)
                + 8 * (h.positive_buckets.len() + h.negative_buckets.len() + h.custom_values.len());
        }
    }
    bytes
}

/// A source of a selection's series, located but not yet read.
pub(super) enum Source {
    /// Series in a head. Heads are newer than all blocks, and a later head wins over an earlier one.
    Head(Arc<dyn HeadSelection>),
    /// A range of the series found in a block.
    Block(Box<BlockSelection>, Range<usize>),
}

impl Source {
    /// Restricts a block's series to a slice.
    pub(super) fn block(found: BlockSelection, slice: Option<&LabelSlice>) -> Self {
        let range = slice.map_or(0..found.len(), |slice| {
            let before = |bound: &Labels| partition_point(found.len(), |i| found.labels(i) < bound);
            let from = slice.from.as_ref().map_or(0, before);
            from..slice.to.as_ref().map_or(found.len(), before).max(from)
        });
        Self::Block(Box::new(found), range)
    }

    /// Adds the memory of a head's series to `charge`. A block's reader charges its own.
    pub(super) fn head(head: Arc<dyn HeadSelection>, charge: &MemoryCharge) -> Result<Self, QueryError> {
        charge.grow(head.labels().iter().map(|labels| ENTRY_BYTES + labels.as_bytes().len()).sum())?;
        Ok(Self::Head(head))
    }

    fn len(&self) -> usize {
        match self {
            Self::Head(head) => head.labels().len(),
            Self::Block(_, range) => range.len(),
        }
    }

    fn labels(&self, i: usize) -> &Labels {
        match self {
            Self::Head(head) => &head.labels()[i],
            Self::Block(block, range) => block.labels(range.start + i),
        }
    }

    fn estimate(&self, i: usize) -> usize {
        match self {
            Self::Head(head) => head.estimate(i),
            Self::Block(block, range) => block.estimate(range.start + i),
        }
    }

    fn priority(&self) -> u64 {
        match self {
            Self::Head(_) => u64::MAX,
            Self::Block(block, _) => block.priority(),
        }
    }

    #[compile_once]
    async fn read(&self, series: Range<usize>, stats: &ReadStats) -> Result<SeriesSet, QueryError> {
        Ok(match self {
            Self::Head(head) => head.read(series).await?,
            Self::Block(block, range) => {
                block.read(range.start + series.start..range.start + series.end, stats).await?
            }
        })
    }

    /// The first series at or after `labels`, starting at index `from`.
    fn find(&self, from: usize, labels: &Labels) -> usize {
        from + partition_point(self.len() - from, |i| self.labels(from + i) < labels)
    }
}

/// The first index in `0..n` for which `is_before` is false. It must be true for all earlier indexes.
fn partition_point(n: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, n);
    while low < high {
        let middle = low + (high - low) / 2;
        if is_before(middle) { low = middle + 1 } else { high = middle }
    }
    low
}

/// Returns the series at which new parts start, so that each has about `target` samples.
fn cuts(estimates: &[usize], target: usize) -> Vec<usize> {
    let mut cuts = Vec::new();
    let mut samples = 0;
    for (i, estimate) in estimates.iter().enumerate() {
        if samples >= target {
            cuts.push(i);
            samples = 0;
        }
        samples += estimate;
    }
    cuts
}

/// Like [`cuts`], for the sources together. A part exceeds `target` by at most one run of each source.
fn common_cuts<'a>(sources: &'a [Source], estimates: &[Vec<usize>], target: usize) -> Vec<&'a Labels> {
    let mut runs: Vec<(&Labels, usize)> = Vec::new();
    for (source, estimates) in sources.iter().zip(estimates) {
        let mut start = 0;
        for end in cuts(estimates, (target / sources.len()).max(1)).into_iter().chain([source.len()]) {
            runs.push((source.labels(start), estimates[start..end].iter().sum()));
            start = end;
        }
    }
    runs.sort_by_key(|(first, _)| *first);
    runs.dedup_by(|later, kept| {
        kept.1 += if later.0 == kept.0 { later.1 } else { 0 };
        later.0 == kept.0
    });
    let sizes: Vec<usize> = runs.iter().map(|(_, samples)| *samples).collect();
    cuts(&sizes, target).into_iter().map(|i| runs[i].0).collect()
}

/// A part takes at least this many samples from an average source. Below that, starting a read costs more than the samples.
const SOURCE_SAMPLES_MIN: usize = 2048;

/// A selection is not split for parallelism if its parts would be smaller than the target size divided by this. One
/// core reads it faster than it can wake another.
const SPLIT_SHARE_MIN: usize = 16;

/// The parts of a selection.
pub struct SelectParts {
    sources: Arc<[Source]>,
    /// Per part, for each source its range of series.
    parts: Arc<[Vec<Range<usize>>]>,
    order: ReadOrder,
    /// With a step for each part.
    plan: OnceLock<ReadPlan>,
    stats: Arc<ReadStats>,
    limits: SelectLimits,
    /// Whether a later read might exceed the limits.
    pub(crate) is_near_limits: bool,
    samples: AtomicUsize,
    budget: Arc<ReadBudget>,
    /// The tenant label to add, if the query reads several tenants.
    tenant: Option<ScopedTenant>,
    omitted: super::omitted::Omitted,
    silent: Option<Completion>,
    _charge: MemoryCharge,
}

impl SelectParts {
    /// Splits a selection into parts of about `target` samples. Creates at least `least` parts if there are enough
    /// series and the selection is not small.
    pub(super) fn new(
        mut sources: Vec<Source>,
        target: usize,
        least: usize,
        stats: Arc<ReadStats>,
        limits: SelectLimits,
        budget: Arc<ReadBudget>,
        charge: MemoryCharge,
    ) -> Result<Self, QueryError> {
        sources.retain(|s| s.len() > 0);
        if sources.iter().map(Source::len).max().unwrap_or(0) > limits.series_max {
            return Err(QueryError::limit("series", "max_query_series", limits.series_max));
        }
        let estimates: Vec<Vec<usize>> =
            sources.iter().map(|s| (0..s.len()).map(|i| s.estimate(i)).collect()).collect();
        let all: usize = estimates.iter().flatten().sum();
        let is_whole = target == usize::MAX && least <= 1 && !sources.is_empty();
        // Several parts are held at a time, and must fit the limits together.
        let held_max = limits.samples_max.min(budget.memory.limit() / SAMPLE_BYTES);
        let target = target.max(sources.len() * SOURCE_SAMPLES_MIN.min(target / 32));
        let target = target.min(held_max / (8 * least.max(1)));
        let least = if all / least.max(1) < target / SPLIT_SHARE_MIN { 1 } else { least.max(1) };
        let target = target.min(all / least).max(1);
        let parts = match &sources[..] {
            whole if is_whole => intervals(whole, &[]),
            [one] => {
                let cuts = cuts(&estimates[0], target);
                let starts = std::iter::once(0).chain(cuts.iter().copied());
                let ends = cuts.iter().copied().chain([one.len()]);
                starts.zip(ends).map(|(a, b)| std::iter::once(a..b).collect()).collect()
            }
            several => {
                let cuts = common_cuts(several, &estimates, target);
                charge.grow(cuts.len() * several.len() * size_of::<Range<usize>>())?;
                intervals(several, &cuts)
            }
        };
        let series: usize = sources.iter().map(Source::len).sum();
        Ok(Self {
            is_near_limits: series > limits.series_max || all > limits.samples_max / 2,
            sources: sources.into(),
            parts: parts.into(),
            order: ReadOrder::Lanes(least),
            plan: OnceLock::new(),
            stats,
            limits,
            samples: AtomicUsize::new(0),
            budget,
            tenant: None,
            omitted: Default::default(),
            silent: None,
            _charge: charge,
        })
    }

    pub(super) fn completed(self, omitted: super::omitted::Omitted, silent: Option<Completion>) -> Self {
        Self { omitted, silent, ..self }
    }

    pub(super) fn labelled(self, tenant: Option<ScopedTenant>) -> Self {
        Self { tenant, ..self }
    }

    /// For a reader that may stop early.
    pub(crate) fn until_limit(self) -> Self {
        Self { order: ReadOrder::UntilLimit, ..self }
    }

    fn plan(&self) -> ReadPlan {
        let (sources, parts, with_runs) =
            (self.sources.clone(), self.parts.clone(), self.omitted.reads_runs());
        reads(&self.budget.memory).plan(parts.len(), self.order, move |part, out| {
            for (source, series) in sources.iter().zip(&parts[part]) {
                if let Source::Block(block, all) = source {
                    block.ranges(all.start + series.start..all.start + series.end, with_runs, out);
                }
            }
        })
    }

    /// The number of parts.
    pub fn len(&self) -> usize {
        self.parts.len()
    }

    /// The series of part `i < len`, as they are stored. One comes once for each source that has it.
    pub(crate) fn labels(&self, i: usize) -> impl Iterator<Item = &Labels> {
        self.sources
            .iter()
            .zip(&self.parts[i])
            .flat_map(|(source, series)| series.clone().map(|at| source.labels(at)))
    }

    /// The number of samples read so far.
    pub fn samples_read(&self) -> usize {
        self.samples.load(Relaxed)
    }

    /// Whether no series matches.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// The samples of all parts.
    pub async fn read_all(&self) -> Result<SeriesSet, QueryError> {
        let mut all = Vec::with_capacity(self.len());
        for i in 0..self.len() {
            all.push((0, self.read(i).await?));
        }
        Ok(if all.len() == 1 { all.remove(0).1 } else { merge_series_sets(all) })
    }

    /// Reads the samples of part `i < len`, sorted by labels. Read each part only once, because its samples count
    /// towards the limit.
    #[compile_once]
    pub async fn read(&self, i: usize) -> Result<SeriesSet, QueryError> {
        self.plan.get_or_init(|| self.plan()).step(i).run(self.read_part(i)).await
    }

    async fn read_part(&self, i: usize) -> Result<SeriesSet, QueryError> {
        let ranges = self.parts.get(i).map(Vec::as_slice).unwrap_or_default();
        let wanted: Vec<_> = ranges.iter().cloned().enumerate().filter(|(_, r)| !r.is_empty()).collect();
        // Covers the read only. The caller charges what it keeps. Merging copies the samples.
        let (charge, copies) = (self.budget.memory.charge(), wanted.len().min(2));
        let charge = &charge;
        let read = |(source, range): (usize, Range<usize>)| async move {
            let source = &self.sources[source];
            // A block charges as it reads. Of a head, only a whole selection is worth estimating. Estimates may be too high.
            let is_estimated = self.parts.len() == 1 && matches!(source, Source::Head(_));
            let estimate = if is_estimated { range.clone().map(|i| source.estimate(i)).sum() } else { 0 };
            let reserved =
                self.budget.memory.reserve((estimate * SAMPLE_BYTES).min(self.budget.memory.limit() / 2))?;
            let set = source.read(range, &self.stats).await?;
            drop(reserved);
            charge.grow(copies * set_bytes(&set))?;
            Ok::<_, QueryError>((source.priority(), set))
        };
        let sets = reads(&self.budget.memory)
            .overlap(wanted.into_iter().map(move |one| (PART_PAGE_BYTES, read(one))));
        let mut set = merge_series_sets(sets.try_collect().await?);
        if let Some(silent) = &self.silent {
            set = silent.apply(set, charge)?;
        }
        self.samples.fetch_add(set.sample_count(), Relaxed);
        self.budget.count(set.sample_count())?;
        check_limits(&set, self.limits)?;
        let (read, memory) = ((&self.sources[..], ranges), &self.budget.memory);
        let set = self.omitted.add_to(set, read, &self.stats, memory, self.limits).await?;
        Ok(match &self.tenant {
            Some(tenant) => with_tenant(set, tenant),
            None => set,
        })
    }
}

fn intervals(sources: &[Source], cuts: &[&Labels]) -> Vec<Vec<Range<usize>>> {
    let mut from = vec![0; sources.len()];
    let mut parts = Vec::with_capacity(cuts.len() + 1);
    for cut in cuts.iter().copied().map(Some).chain([None]) {
        let part: Vec<Range<usize>> = sources
            .iter()
            .zip(&mut from)
            .map(|(source, from)| {
                let end = cut.map_or(source.len(), |cut| source.find(*from, cut));
                std::mem::replace(from, end)..end
            })
            .collect();
        if part.iter().any(|r| !r.is_empty()) {
            parts.push(part);
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use sextant_model::SeriesBuf;

    use super::*;

    fn set(names: &[&str], value: f64) -> SeriesSet {
        let mut out = SeriesSet::new();
        for name in names {
            let labels = Labels::from_pairs([("__name__", *name)]).unwrap();
            out.push(labels, &SeriesBuf { t: vec![1, 2], v: vec![value; 2], ..SeriesBuf::default() });
        }
        out
    }

    fn head(set: SeriesSet) -> Source {
        Source::Head(Arc::new(set))
    }

    #[tokio::test]
    async fn parts_behind_each_other_are_the_whole() {
        let (a, b) = (["a", "b", "c", "d", "e"], ["b", "bb", "e", "f"]);
        for target in 1..20 {
            let sources = vec![head(set(&a, 1.0)), head(set(&b, 2.0))];
            let parts = SelectParts::new(
                sources,
                target,
                2,
                Arc::default(),
                SelectLimits::default(),
                Arc::default(),
                MemoryCharge::default(),
            )
            .unwrap();
            assert!(parts.len() >= 2);
            let mut got = Vec::new();
            for i in 0..parts.len() {
                let part = parts.read(i).await.unwrap();
                got.extend(
                    (0..part.len()).map(|i| (part.labels[i].metric_name().to_owned(), part.floats(i).1[1])),
                );
            }
            let expected =
                [("a", 1.0), ("b", 2.0), ("bb", 2.0), ("c", 1.0), ("d", 1.0), ("e", 2.0), ("f", 2.0)];
            assert_eq!(got, expected.map(|(n, v)| (n.to_owned(), v)));
        }
    }

    #[tokio::test]
    async fn samples_of_all_parts_count_as_read_but_not_as_held() {
        let limits = SelectLimits { samples_max: 3, ..SelectLimits::default() };
        let sources = vec![head(set(&["a", "b", "c"], 1.0))];
        let budget = Arc::new(ReadBudget::new(QueryMemory::default(), 5));
        let parts =
            SelectParts::new(sources, 2, 1, Arc::default(), limits, budget, MemoryCharge::default()).unwrap();
        assert_eq!(parts.len(), 3);
        assert!(parts.read(0).await.is_ok() && parts.read(1).await.is_ok());
        let error = parts.read(2).await.unwrap_err().to_string();
        assert!(error.contains("max_query_samples_read"), "{error}");
    }
}
