//! Reads lines as table rows, unit by unit and unordered.

use std::{collections::VecDeque, sync::Arc};

use sextant_compile_once::compile_once;
use sextant_logql_pipeline::{Pipeline, STREAM_PREFIX};
use sextant_model::{Labels, LabelsBuilder};
use sextant_promql_eval::MemoryCharge;
use sextant_shard::{LogBatch, ROW_ID};
use sextant_storage::{BlockMeta, ReadOrder, ReadPlan};
use sextant_storage_logs::{LogNeeds, LogRows, MetadataBuf};

use crate::{
    FoundLine, LogError, LogView, ScanStats,
    scan::{Recent, Scan, Unit},
};

/// The bytes of a row besides its texts.
const ROW_BYTES: usize = 32;

/// A batch of rows.
#[derive(Debug, Default)]
pub struct LineRows {
    /// The streams, which rows refer to by index.
    pub streams: Vec<Labels>,
    /// The row's stream.
    pub stream: Vec<u32>,
    /// Nanoseconds.
    pub timestamp_ns: Vec<i64>,
    /// The concatenated line texts.
    pub text: String,
    /// Where each text ends.
    pub ends: Vec<usize>,
    /// The number of lines that each row stands for, if they come from [`Self::push_count`].
    pub counts: Vec<i64>,
    /// The concatenated metadata names and values.
    pairs: String,
    /// For each pair, the offsets of the name's start, the value's start and the value's end.
    pair_bounds: Vec<[usize; 3]>,
    /// Where each row's pairs end.
    pair_ends: Vec<usize>,
    /// Bytes of labels, counted for each row.
    label_bytes: usize,
}

impl LineRows {
    /// Starts a stream. The rows that follow belong to it.
    pub fn begin(&mut self, labels: &Labels) {
        self.streams.push(labels.clone());
    }

    /// Adds a row.
    pub fn push(&mut self, timestamp_ns: i64, line: &str, metadata: &[(&str, &str)]) {
        self.stream.push(self.streams.len() as u32 - 1);
        self.label_bytes += self.streams.last().map_or(0, |labels| labels.as_bytes().len());
        self.timestamp_ns.push(timestamp_ns);
        self.text.push_str(line);
        self.ends.push(self.text.len());
        for (name, value) in metadata {
            let from = self.pairs.len();
            self.pairs.extend([*name, *value]);
            self.pair_bounds.push([from, from + name.len(), self.pairs.len()]);
        }
        self.pair_ends.push(self.pair_bounds.len());
    }

    /// Adds a line that a search has found.
    pub fn push_found(&mut self, line: &FoundLine) {
        if self.streams.last() != Some(&line.labels) {
            self.begin(&line.labels);
        }
        let metadata = Vec::from_iter(line.metadata.iter().map(|(name, value)| (&**name, &**value)));
        self.push(line.timestamp_ns, &line.text, &metadata);
    }

    /// Adds a row for a count of [`LogView::scan_counts`].
    pub fn push_count(&mut self, series: &Labels, timestamp_ns: i64, count: u64) {
        let (mut labels, mut metadata) = (LabelsBuilder::default(), Vec::new());
        for (name, value) in series {
            match name.strip_prefix(STREAM_PREFIX) {
                Some(label) => _ = labels.set(label, value),
                None => metadata.push((name, value)),
            }
        }
        let labels = labels.build();
        if self.streams.last() != Some(&labels) {
            self.begin(&labels);
        }
        self.push(timestamp_ns, "", &metadata);
        self.counts.push(count as i64);
    }

    /// Adds rows without a text or metadata.
    fn push_times(&mut self, times: impl Iterator<Item = i64>) {
        self.timestamp_ns.extend(times);
        let rows = self.timestamp_ns.len();
        let label_bytes = self.streams.last().map_or(0, |labels| labels.as_bytes().len());
        self.label_bytes += (rows - self.stream.len()) * label_bytes;
        self.stream.resize(rows, self.streams.len() as u32 - 1);
        self.ends.resize(rows, self.text.len());
        self.pair_ends.resize(rows, self.pair_bounds.len());
    }

    /// Approximate bytes as a table, in which every row has its own labels.
    pub fn bytes(&self) -> usize {
        let fixed = size_of_val(&self.pair_bounds[..]) + self.stream.len() * ROW_BYTES;
        fixed + self.text.len() + self.pairs.len() + self.label_bytes
    }

    /// Each row's metadata.
    pub fn metadata(&self) -> impl Iterator<Item = impl Iterator<Item = (&str, &str)>> {
        let pair = |&[name, value, end]: &[usize; 3]| (&self.pairs[name..value], &self.pairs[value..end]);
        let mut from = 0;
        self.pair_ends
            .iter()
            .map(move |&end| self.pair_bounds[std::mem::replace(&mut from, end)..end].iter().map(pair))
    }

    /// The texts.
    pub fn lines(&self) -> impl Iterator<Item = &str> {
        let mut from = 0;
        self.ends.iter().map(move |&end| &self.text[std::mem::replace(&mut from, end)..end])
    }
}

/// A scan of rows, shared by several partitions.
pub struct RowScan {
    view: LogView,
    units: Vec<Unit>,
    shows_units: bool,
    /// What is read of a row.
    needs: LogNeeds,
    filter: Option<Arc<RowFilter>>,
}

/// Decides which rows a [`RowScan`] returns.
pub(crate) struct RowFilter {
    pub pipeline: Pipeline,
    /// What is returned of a row. The pipeline may read more.
    pub shown: LogNeeds,
    /// Covers the pipeline.
    pub _memory: MemoryCharge,
}

impl LogView {
    /// The blocks of all tenants, whatever their scope.
    pub fn all_blocks(&self) -> impl Iterator<Item = &BlockMeta> {
        self.tenants.iter().flat_map(|view| &view.manifest.blocks)
    }

    /// Finds the units that may hold matching rows. Metadata is read only if `metadata` is set.
    #[compile_once]
    pub async fn scan_rows(&self, scan: &Scan, metadata: bool) -> Result<RowScan, LogError> {
        self.row_scan(scan, metadata, None).await
    }

    pub(crate) async fn row_scan(
        &self,
        scan: &Scan,
        metadata: bool,
        filter: Option<RowFilter>,
    ) -> Result<RowScan, LogError> {
        let needs = LogNeeds { text: scan.text, metadata, ..LogNeeds::default() };
        Ok(RowScan {
            view: self.clone(),
            units: self.units(scan).await?,
            shows_units: self.shows_units(scan),
            needs,
            filter: filter.map(Arc::new),
        })
    }
}

impl RowScan {
    /// The number of units. Each is read independently.
    pub fn units(&self) -> usize {
        self.units.len()
    }

    /// [`Self::units`], unless it would tell the caller about lines outside their scope.
    pub fn shown_units(&self) -> Option<usize> {
        self.shows_units.then_some(self.units.len())
    }

    /// How many partitions the units and the memory limit allow.
    pub fn partitions(&self) -> usize {
        self.shown_units().unwrap_or(usize::MAX).min(self.view.source.threads).max(1)
    }

    /// First and last time of a unit's rows, nanoseconds.
    pub fn span(&self, unit: usize) -> (i64, i64) {
        self.units[unit].span()
    }

    /// Plans to [`Self::open`] these units, each in a step.
    pub fn plan(&self, units: impl Iterator<Item = usize>, order: ReadOrder) -> ReadPlan {
        let needs_lines = self.needs.text || self.needs.metadata;
        self.view.plan(units.map(|unit| &self.units[unit]), order, move |stored, out| match needs_lines {
            true => stored.line_ranges(out),
            false => stored.time_ranges(&stored.runs, out),
        })
    }

    /// The rows of a unit.
    #[compile_once]
    pub async fn read(&self, unit: usize) -> Result<LineRows, LogError> {
        let Some(mut cursor) = self.open(unit).await? else { return Ok(LineRows::default()) };
        Ok(cursor.read(usize::MAX, usize::MAX)?.unwrap_or_default())
    }

    /// Starts to read a unit in batches; `None` if it is known to have no rows.
    #[compile_once]
    pub async fn open(&self, unit: usize) -> Result<Option<RowCursor>, LogError> {
        let (source, streams, bytes) = match self.units.get(unit) {
            None => return Ok(None),
            Some(Unit::Stored(unit)) => {
                let Some((rows, streams)) = unit.open_distinct().await?.rows(self.needs).await? else {
                    return Ok(None);
                };
                let bytes = rows.code_bytes();
                (Source::Stored(Box::new(rows)), streams, bytes)
            }
            Some(Unit::Recent(Recent { part, of })) => {
                let streams = part.streams.iter().map(|stream| {
                    let rows = stream.rows.iter().cloned().flatten();
                    (
                        of.labels(&stream.labels).into_owned(),
                        rows.filter(|&row| of.covers(part.batch.timestamp(row))).collect(),
                    )
                });
                (Source::Recent(part.batch.clone()), streams.collect(), part.batch.rows() as usize * 4)
            }
        };
        let streams = streams.into_iter().map(|(labels, rows)| (labels, rows.into())).collect();
        let (stats, memory) = (self.view.stats.clone(), self.view.results().memory().reserve(bytes)?);
        let filter = self.filter.clone();
        Ok(Some(RowCursor { source, streams, needs: self.needs, filter, stats, bytes, memory }))
    }
}

enum Source {
    Stored(Box<LogRows>),
    Recent(Arc<LogBatch>),
}

/// The rows of a unit that are yet to be read.
pub struct RowCursor {
    source: Source,
    streams: VecDeque<(Labels, VecDeque<u32>)>,
    needs: LogNeeds,
    filter: Option<Arc<RowFilter>>,
    stats: Arc<ScanStats>,
    /// Size of the source.
    bytes: usize,
    /// For the source, one batch, and the caller's copy of it.
    memory: MemoryCharge,
}

impl RowCursor {
    /// Keeps the rows with a wanted value of some metadata, without reconstructing a line. The scan must read metadata.
    pub fn retain_metadata(&mut self, name: &str, is_wanted: &dyn Fn(&str) -> bool) {
        let mut metadata = MetadataBuf::default();
        let passes = |(own, value): (&str, &str)| own == name && is_wanted(value);
        for (_, rows) in &mut self.streams {
            rows.retain(|&row| match &self.source {
                Source::Stored(rows) => {
                    rows.metadata(row as usize, &mut metadata);
                    metadata.pairs().any(passes)
                }
                Source::Recent(batch) => batch.metadata(row).any(passes),
            });
        }
        self.streams.retain(|(_, rows)| !rows.is_empty());
    }

    /// The next batch, which ends when it reaches either limit; `None` after the last.
    pub fn read(&mut self, rows_max: usize, bytes_max: usize) -> Result<Option<LineRows>, LogError> {
        let (mut out, mut line, mut metadata) = (LineRows::default(), String::new(), MetadataBuf::default());
        let has_room = |out: &LineRows| out.stream.len() < rows_max && out.bytes() < bytes_max;
        let mut worker = self.filter.as_ref().map(|filter| filter.pipeline.worker());
        let shown = self.filter.as_ref().map_or(self.needs, |filter| filter.shown);
        let has_only_times = worker.is_none() && !self.needs.text && !self.needs.metadata;
        while has_room(&out)
            && let Some((labels, rows)) = self.streams.front_mut()
        {
            out.begin(labels);
            if let (Source::Stored(stored), true) = (&self.source, has_only_times) {
                let fitting = (bytes_max - out.bytes()).div_ceil(ROW_BYTES + labels.as_bytes().len());
                let count = rows.len().min(rows_max - out.stream.len()).min(fitting);
                out.push_times(rows.drain(..count).map(|row| stored.timestamp(row as usize)));
            }
            if let Some(worker) = &mut worker {
                worker.begin_stream(labels);
            }
            while has_room(&out)
                && let Some(row) = rows.pop_front()
            {
                let (timestamp_ns, text, pairs): (_, _, Vec<_>) = match &self.source {
                    Source::Stored(rows) => {
                        if self.needs.text {
                            rows.line(row as usize, &mut line);
                        }
                        if self.needs.metadata {
                            rows.metadata(row as usize, &mut metadata);
                        }
                        (rows.timestamp(row as usize), line.as_str(), metadata.pairs().collect())
                    }
                    Source::Recent(batch) => {
                        let pairs = self.needs.metadata.then(|| batch.metadata(row)).into_iter().flatten();
                        let text = if self.needs.text { batch.line(row) } else { "" };
                        (batch.timestamp(row), text, pairs.filter(|(name, _)| *name != ROW_ID).collect())
                    }
                };
                if worker.as_mut().is_none_or(|worker| worker.process(timestamp_ns, text, &pairs).is_some()) {
                    let text = if shown.text { text } else { "" };
                    out.push(timestamp_ns, text, if shown.metadata { &pairs[..] } else { &[] });
                }
            }
            if rows.is_empty() {
                self.streams.pop_front();
            }
        }
        self.memory.grow_to(self.bytes + 2 * out.bytes())?;
        self.stats.add(out.stream.len() as u64, out.text.len() as u64, 0);
        Ok((!out.stream.is_empty()).then_some(out))
    }
}
