//! Incremental selection: finds all matching series up front, then reads their samples in batches.

use std::{
    ops::Range,
    sync::{Arc, OnceLock},
};

use sextant_compile_once::compile_once;
use sextant_model::{Labels, MetricType, SeriesSet};
use sextant_shard::{HISTOGRAM_WORK, OutlinePiece};
use sextant_storage::{ReadCharge, ReadMemory, ReadRanges, ReadStats, Result, names, pieces::Pieces};

use super::{BlockReader, Found, ROW_BYTES, Row, Selected, shared::Shared};
use crate::{BlockSelect, SampleRun, rollup::RunGroup, series_group::SeriesGroup};

/// The matching series of a block, sorted by labels. [`BlockSelection::read`] reads samples for a range of them, so a
/// large query holds one batch in memory at a time.
pub struct BlockSelection {
    reader: BlockReader,
    select: BlockSelect,
    groups: Vec<Option<Arc<SeriesGroup>>>,
    rows: Vec<Row>,
    /// Covers `groups`, `rows` and the footers that the reader has loaded.
    _charge: ReadCharge,
    memory: Option<Arc<dyn ReadMemory>>,
    shared: OnceLock<Shared>,
    shared_runs: OnceLock<Pieces<RunGroup>>,
}

impl BlockReader {
    /// Finds the series of a selection. May include series whose time span overlaps the range but that have no sample
    /// in it.
    #[compile_once]
    pub async fn selection(self, select: BlockSelect, stats: &ReadStats) -> Result<BlockSelection> {
        let mut selected = Selected::default();
        if self.meta().overlaps(select.start, select.end) {
            let ids = self.matching(&select, stats).await?;
            selected = self.rows(&ids, &select, stats).await?;
        }
        let Selected { groups, rows, mut memory } = selected;
        memory.grow(self.loaded_bytes)?;
        Ok(BlockSelection {
            reader: self,
            select,
            groups,
            rows,
            _charge: memory,
            memory: None,
            shared: OnceLock::new(),
            shared_runs: OnceLock::new(),
        })
    }

    /// Groups the same series into runs of consecutive series. Each run is about `piece` samples of work, or a single
    /// larger series. Labels are decoded only for the first series of a run.
    #[compile_once]
    pub async fn outline(
        &self,
        select: &BlockSelect,
        piece: u64,
        stats: &ReadStats,
    ) -> Result<Vec<OutlinePiece>> {
        let mut pieces: Vec<OutlinePiece> = Vec::new();
        if !self.meta().overlaps(select.start, select.end) {
            return Ok(pieces);
        }
        let ids = self.matching(select, stats).await?;
        let (mut scratch, mut memory, mut bytes) = (Vec::new(), self.objects.charge(), 0);
        let take = |Found { table, rows, .. }: Found<'_>| {
            for &row in rows {
                let samples = weigh(table, row as usize, select, HISTOGRAM_WORK as usize) as u64;
                match pieces.last_mut() {
                    Some(last) if last.samples.saturating_add(samples) <= piece => {
                        last.series += 1;
                        last.samples += samples;
                    }
                    _ => {
                        let first = table.labels(row as usize, &mut scratch);
                        bytes += ROW_BYTES + first.as_bytes().len();
                        memory.follow(bytes)?;
                        pieces.push(OutlinePiece { first, series: 1, samples });
                    }
                }
            }
            Ok(())
        };
        self.visit(&ids, select, stats, take).await?;
        Ok(pieces)
    }
}

/// Estimates a series' samples in the range from the fraction of its time span that the range covers. A histogram
/// counts as `histogram` samples.
pub(super) fn weigh(table: &SeriesGroup, row: usize, select: &BlockSelect, histogram: usize) -> usize {
    let all = table.samples(row) + table.histograms(row).1 as usize * histogram;
    let (min, max) = table.bounds(row);
    let (from, to) = (min.max(select.start), max.min(select.end));
    let span = max.saturating_sub(min).max(1) as f64;
    let part = to.saturating_sub(from).max(0) as f64 / span;
    (all as f64 * part.min(1.0)) as usize + 1
}

impl BlockSelection {
    /// Lets the reads share what they decode. If each series is read once and `memory` suffices, so is each page.
    pub fn within(self, memory: Arc<dyn ReadMemory>) -> Self {
        let needed: &[&str] = if self.is_empty() {
            &[]
        } else {
            &[names::GRID, names::SAMPLES, names::HISTOGRAMS, names::RUNS]
        };
        self.reader.objects.unpin(needed, Some(&memory));
        Self { memory: Some(memory), ..self }
    }

    /// Returns the number of series.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Whether the selection is empty.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The block's priority for duplicate timestamps; see [`sextant_storage::BlockMeta::priority`].
    pub fn priority(&self) -> u64 {
        self.reader.meta().priority()
    }

    /// The labels of series `i < len`.
    pub fn labels(&self, i: usize) -> &Labels {
        &self.rows[i].labels
    }

    /// Estimates the samples of series `i < len` in the range. A histogram counts as only 4 samples, because a batch
    /// with few histograms would spend more time opening columns than decoding rows.
    pub fn estimate(&self, i: usize) -> usize {
        let Row { group, row, .. } = self.rows[i];
        let Some(Some(table)) = self.groups.get(group) else { return 0 };
        weigh(table, row, &self.select, 4)
    }

    /// Whether a series has native histograms.
    pub fn has_histograms(&self) -> bool {
        self.rows.iter().any(|r| self.table(r).is_some_and(|table| table.histograms(r.row).1 > 0))
    }

    /// For a rollup, whether it omits a decrease of a series.
    pub fn misses_resets(&self) -> bool {
        let mut described = self.rows.iter().filter_map(|r| self.table(r)?.metadata(r.row));
        described.any(|metadata| metadata.metric_type == MetricType::Gauge)
    }

    fn table(&self, row: &Row) -> Option<&SeriesGroup> {
        self.groups.get(row.group)?.as_deref()
    }

    /// Adds the bytes that [`Self::read`] needs for a range of series, and optionally those of [`Self::runs`].
    pub fn ranges(&self, series: Range<usize>, with_runs: bool, out: &mut ReadRanges) {
        self.reader.sample_ranges(
            &self.groups,
            self.rows.get(series).unwrap_or_default(),
            &self.select,
            with_runs,
            out,
        );
    }

    /// Reads the runs of each series in a range of them. Only a rollup has any.
    #[compile_once]
    pub async fn runs(&self, series: Range<usize>, stats: &ReadStats) -> Result<Vec<Vec<SampleRun>>> {
        let ids: Vec<u32> = self.rows.get(series).unwrap_or_default().iter().map(|r| r.id).collect();
        let all = |memory: &Arc<dyn ReadMemory>| {
            Pieces::new(self.reader.run_needs(self.rows.iter().map(|r| r.id)), memory.clone())
        };
        let memory = self.memory.as_ref().filter(|_| ids.len() < self.len());
        let shared = memory.map(|memory| self.shared_runs.get_or_init(|| all(memory)));
        let BlockSelect { start, end, hints, .. } = self.select;
        self.reader.runs(&ids, (start, end), hints.fill_cache, shared, stats).await
    }

    /// Reads the samples of a range of series. Series with no sample in the time range are omitted.
    #[compile_once]
    pub async fn read(&self, series: Range<usize>, stats: &ReadStats) -> Result<SeriesSet> {
        let rows = self.rows.get(series).unwrap_or_default();
        if rows.is_empty() {
            return Ok(SeriesSet::new());
        }
        let memory = self.memory.as_ref().filter(|_| rows.len() < self.len());
        let shared = memory.map(|m| {
            self.shared.get_or_init(|| self.reader.shared(&self.groups, &self.rows, &self.select, m))
        });
        let set = self.reader.samples(&self.groups, rows, &self.select, shared, stats).await?;
        ReadStats::add(&stats.series, set.len());
        ReadStats::add(&stats.samples, set.sample_count());
        Ok(set)
    }
}
