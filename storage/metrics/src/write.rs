//! Writes a block, series by series, in one pass.
//!
//! The writer holds compressed pages, one batch of values per class, and each series' packed header and
//! label IDs. It does not retain raw samples.

mod extras;
mod rows;
mod samples;
mod series;
mod terms;

use std::collections::HashMap;

use bytes::Bytes;
use sextant_model::{Exemplar, Labels, MetadataTable, MetricMetadata, NO_START, SeriesBuf};
use sextant_storage::{BlockFiles, METRICS, Result, StorageError, names};

use super::{
    index::write_index,
    order,
    scale::{Class, Scaler},
    source::{BlockOptions, SeriesSource},
    tables::SUM_SAMPLES,
    times::TimeTable,
};
use extras::HistogramTable;
pub use extras::histogram_memory;
use rows::{SeriesRow, SeriesRows};
use samples::SampleTable;
pub use terms::Terms;

/// Maximum series per block. Series IDs are `int32` in the tables.
const SERIES_MAX: usize = i32::MAX as usize;

/// Writes one block.
pub struct BlockWriter {
    options: BlockOptions,
    scaler: Scaler,
    times: TimeTable,
    terms: Terms,
    rows: SeriesRows,
    time_range: Option<(i64, i64)>,
    samples: SampleTable,
    histograms: HistogramTable,
    exemplars: Vec<(i32, Exemplar)>,
    families: MetadataTable,
    metadata: Vec<MetricMetadata>,
    metadata_ids: HashMap<MetricMetadata, u32>,
    last: Option<Labels>,
    sample_count: u64,
    /// Peak bytes for `rows` and `exemplars`.
    row_memory: usize,
}

impl BlockWriter {
    /// Creates an empty writer.
    pub fn new(options: BlockOptions) -> Result<Self> {
        Ok(Self {
            samples: SampleTable::new(&options)?,
            histograms: HistogramTable::new(&options)?,
            options,
            scaler: Scaler::default(),
            times: TimeTable::default(),
            terms: Terms::default(),
            rows: SeriesRows::default(),
            time_range: None,
            exemplars: Vec::new(),
            families: MetadataTable::default(),
            metadata: Vec::new(),
            metadata_ids: HashMap::new(),
            last: None,
            sample_count: 0,
            row_memory: 0,
        })
    }

    /// Appends a series, which must follow the previous one in [`crate::series_order`]. Timestamps must be strictly
    /// ascending. A series without samples is dropped along with its exemplars, but its metadata is kept. `time_key` is
    /// as in [`SeriesSource::time_key`].
    pub fn push(
        &mut self,
        labels: &Labels,
        time_key: Option<u64>,
        buf: &SeriesBuf,
        exemplars: Vec<Exemplar>,
        metadata: Option<&MetricMetadata>,
    ) -> Result<()> {
        if let Some(m) = metadata {
            let family = extras::family_of(labels, m);
            // A team's description must not become everyone's.
            if !self.families.owned(&family).any(|(_, owned)| owned == m) {
                self.families.add_older(&family, m);
            }
        }
        if buf.is_empty() {
            return Ok(());
        }
        self.check(labels, buf)?;
        let sid = self.terms.series() as i32;
        let (class, scale, stored) = self.scaler.scale(&buf.v);
        let off = self.samples.push(sid, class, stored, &buf.v)?;
        let has_sums = scale.order == 1 && !matches!(class, Class::None | Class::V);
        let sums = if has_sums { running_sums(stored) } else { Vec::new() };
        let first = buf.t.first().copied().into_iter().chain(buf.h.first().map(|h| h.t)).min();
        let last = buf.t.last().copied().into_iter().chain(buf.h.last().map(|h| h.t)).max();
        let string_bytes = labels.as_bytes().len() + metadata.map_or(0, |m| m.help.len() + m.unit.len());
        let metadata = metadata.map(|m| self.metadata_id(m));
        let starts = start_runs(&buf.start);
        // A row group is unpacked and copied into Arrow arrays at the end. This is too much for the other row groups.
        self.row_memory += 2 * size_of::<SeriesRow>()
            + 48 * (starts.len() + sums.len() + scale.odd.len() + scale.drop.len())
            + exemplars.iter().map(|e| 4 * (size_of_val(e) + e.labels.as_bytes().len())).sum::<usize>();
        let (min_ts, max_ts) = (first.unwrap_or_default(), last.unwrap_or_default());
        let (earliest, latest) = self.time_range.unwrap_or((min_ts, max_ts));
        self.time_range = Some((earliest.min(min_ts), latest.max(max_ts)));
        let row = SeriesRow {
            min_ts,
            max_ts,
            time: (!buf.t.is_empty()).then(|| self.times.add(time_key, &buf.t)),
            n: buf.t.len() as u32,
            class,
            off,
            scale,
            starts,
            sums,
            hn: buf.h.len() as u32,
            hoff: if buf.h.is_empty() { 0 } else { self.histograms.push(sid, &buf.h)? },
            metadata,
        };
        self.rows.push(&row, string_bytes);
        self.terms.push(labels);
        self.exemplars.extend(exemplars.into_iter().map(|e| (sid, e)));
        self.sample_count += buf.len() as u64;
        self.last = Some(labels.clone());
        Ok(())
    }

    /// Adds metadata for a metric family, which need not have series in this block. Add the newest description first.
    /// At most [`sextant_model::DESCRIPTIONS_MAX`] are kept per family, including those added with series.
    pub fn push_family(&mut self, name: &str, metadata: &MetricMetadata) {
        self.families.add_older(name, metadata);
    }

    /// Replaces all family metadata, including that of the series pushed so far.
    pub fn set_families(&mut self, families: MetadataTable) {
        self.families = families;
    }

    /// An estimate of the writer's peak memory if it were finished now, in bytes.
    pub fn memory(&self) -> usize {
        let tables = self.samples.memory() + self.histograms.memory() + self.times.memory();
        tables + self.terms.memory() + self.row_memory + 3 * self.families.memory()
    }

    /// The part of [`BlockWriter::memory`] used by timestamps.
    pub fn timestamp_memory(&self) -> usize {
        self.times.memory()
    }

    /// The first and the last timestamp so far.
    pub fn time_range(&self) -> Option<(i64, i64)> {
        self.time_range
    }

    /// Series written so far.
    pub fn series(&self) -> usize {
        self.terms.series()
    }

    /// Samples written so far, floats and histograms.
    pub fn samples(&self) -> u64 {
        self.sample_count
    }

    /// Finishes the block. Returns `None` if it has no samples and no metadata.
    pub fn finish(self) -> Result<Option<BlockFiles>> {
        if self.series() == 0 && self.families.is_empty() {
            return Ok(None);
        }
        let options = &self.options;
        // A metadata-only block uses its creation time as its time range.
        let (min_t, max_t) = self.time_range().unwrap_or((options.id.created_ms(), options.id.created_ms()));
        let (samples, class_rows) = self.samples.finish()?;
        let (grid, places) = series::write_grid(self.times, options)?;
        let series =
            series::write_series(&self.terms, self.rows, &places, &class_rows, &self.metadata, options)?;
        let mut objects: Vec<(&str, Bytes)> =
            vec![(names::SERIES, series), (names::SAMPLES, samples), (names::GRID, grid)];
        let extras = [
            (names::HISTOGRAMS, self.histograms.finish()?),
            (names::EXEMPLARS, extras::write_exemplars(&self.exemplars, options)?),
            (names::METADATA, extras::write_metadata(&self.families, options)?),
            (names::INDEX, options.sidecar.then(|| write_index(&self.terms))),
        ];
        objects.extend(extras.into_iter().filter_map(|(name, bytes)| Some((name, bytes?))));
        let mut files = BlockFiles::new(METRICS, options.id, options.level, objects);
        (files.meta.min_t, files.meta.max_t) = (min_t, max_t);
        (files.meta.series, files.meta.samples) = (self.terms.series() as u64, self.sample_count);
        Ok(Some(files))
    }

    fn check(&self, labels: &Labels, buf: &SeriesBuf) -> Result<()> {
        let bad =
            |what: &str| Err(StorageError::Invalid(format!("writing a block: {what} in series {labels}")));
        if let Some(last) = &self.last
            && order::block_order(last.as_bytes(), labels.as_bytes()).is_ge()
        {
            return bad(&format!("wrong order after {last}"));
        }
        let ascending = |t: &[i64]| t.windows(2).all(|p| p[0] < p[1]);
        if !ascending(&buf.t) || !buf.h.windows(2).all(|p| p[0].t < p[1].t) {
            return bad("timestamps are not ascending");
        }
        if buf.v.len() != buf.t.len() || !(buf.start.is_empty() || buf.start.len() == buf.t.len()) {
            return bad("columns of different lengths");
        }
        if buf.len() > i32::MAX as usize || self.terms.series() >= SERIES_MAX {
            return bad("too many samples or series");
        }
        Ok(())
    }

    fn metadata_id(&mut self, m: &MetricMetadata) -> u32 {
        if let Some(&id) = self.metadata_ids.get(m) {
            return id;
        }
        let id = self.metadata.len() as u32;
        self.metadata.push(m.clone());
        self.metadata_ids.insert(m.clone(), id);
        id
    }
}

/// Writes all series of a source as one block. Returns `None` if there are no samples and no metadata.
pub fn write_block(source: &dyn SeriesSource, options: BlockOptions) -> Result<Option<BlockFiles>> {
    let mut writer = BlockWriter::new(options)?;
    for (name, metadata) in source.families() {
        writer.push_family(&name, &metadata);
    }
    let mut buf = SeriesBuf::default();
    for i in 0..source.len() {
        buf.clear();
        source.read(i, &mut buf);
        let metadata = source.metadata(i);
        writer.push(&source.labels(i), source.time_key(i), &buf, source.exemplars(i), metadata.as_ref())?;
    }
    writer.finish()
}

/// The sum after every [`SUM_SAMPLES`] values.
fn running_sums(stored: &[i64]) -> Vec<i64> {
    let add = |sum: &mut i64, values: &[i64; SUM_SAMPLES]| {
        *sum = values.iter().fold(*sum, |sum, value| sum.wrapping_add(*value));
        Some(*sum)
    };
    stored.as_chunks().0.iter().scan(0, add).collect()
}

/// Run-length encodes start timestamps as (position, value) pairs. Samples before the first pair have none.
fn start_runs(start: &[i64]) -> Vec<(i32, i64)> {
    let mut runs = Vec::new();
    let mut current = NO_START;
    for (k, &s) in start.iter().enumerate() {
        if s != current {
            runs.push((k as i32, s));
            current = s;
        }
    }
    runs
}
