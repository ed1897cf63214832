//! The encoding of samples for the ingester and its WAL. The distributor decodes a request once, and the batch is
//! applied as is.
//!
//! Constraints: a batch is one tenant's part of one request, for one shard. Series that the shard already knows in the
//! current epoch are identified by a 32-bit ref. Refs are assigned in arrival order, so a scrape is a few *runs* (first
//! ref, count, timestamp). New series include their canonical label bytes, and have the ref `NEW_SERIES_BASE + index`
//! within the batch.
//!
//! Format (little-endian; `v` is a LEB128 varint, `z` a zigzag varint):
//! ```text
//! u8 version | v tenant length, tenant | u128 write id | u64 epoch | v max series | z out-of-order window ms | z now ms
//! v new series    { u8 flags, v length, label bytes }
//! v runs          { z first ref − (previous first ref + previous count), v count, z timestamp − previous timestamp }
//! v values        { f64 }                                             (as many as the runs count)
//! v start runs    { v first value, v count, z start − previous start }   values whose start timestamp is known, in order
//! v histograms    { v ref, z timestamp, z start, v length, encoded histogram }
//! v exemplars     { v ref, z timestamp, f64 value, v length, label bytes }
//! v metadata      { v length, family name; u8 type; v length, help; v length, unit }
//! v deltas        { v ref, z timestamp, z start, u64 id, u8 0 and f64 | u8 1, v length and encoded histogram }
//! ```
//! The version is 3 if there are deltas. Otherwise it is 1 and that section is absent.
//!
//! Recovery: the WAL's checksum covers the batch. A batch that fails to parse is rejected as a whole.

use bytes::Bytes;
use sextant_model::{
    MetricMetadata, MetricType,
    varint::{put as put_varint, put_zigzag},
};

use crate::encoding::{Reader, put_bytes};

/// Refs from this value on refer to the batch's own new series.
pub const NEW_SERIES_BASE: u32 = 0x8000_0000;

/// Flag of a new series whose samples are increments.
pub const SERIES_DELTA: u8 = 1;

const VERSION: u8 = 1;
/// Not 2, which starts a batch of log lines.
const VERSION_WITH_DELTAS: u8 = 3;

/// Fields that apply to a whole batch. `apply` depends only on the batch and the state, so every replica gets the same
/// result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchHeader<'a> {
    /// Tenant id.
    pub tenant: &'a str,
    /// Identifies the tenant and content. A batch whose id was already applied is skipped.
    pub write_id: u128,
    /// The epoch of the refs. Ignored if the batch refers only to new series.
    pub epoch: u64,
    /// The tenant's active series limit in this shard. 0 means no limit.
    pub max_series: u64,
    /// The tenant's out-of-order window in milliseconds. Negative means no limit.
    pub ooo_window_ms: i64,
    /// When the distributor accepted the request, in milliseconds.
    pub now_ms: i64,
}

/// Builds a batch; its buffers are reused after [`WriteBatchBuilder::finish`].
#[derive(Default, Debug)]
pub struct WriteBatchBuilder {
    new_series: Vec<u8>,
    new_series_count: u32,
    runs: Vec<Run>,
    values: Vec<f64>,
    starts: Vec<(u32, u32, i64)>,
    histograms: Vec<u8>,
    histogram_count: u32,
    exemplars: Vec<u8>,
    exemplar_count: u32,
    metadata: Vec<u8>,
    metadata_count: u32,
    deltas: Vec<u8>,
    delta_count: u32,
    uses_refs: bool,
}

/// Samples of consecutive refs at one timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The first series.
    pub first: u32,
    /// The number of consecutive series, with one value each.
    pub count: u32,
    /// Milliseconds.
    pub t: i64,
}

impl WriteBatchBuilder {
    /// Adds a series by its canonical label bytes; returns its ref within this batch.
    pub fn new_series(&mut self, labels: &[u8], flags: u8) -> u32 {
        self.new_series.push(flags);
        put_bytes(&mut self.new_series, labels);
        self.new_series_count += 1;
        NEW_SERIES_BASE + self.new_series_count - 1
    }

    /// Adds a float sample. `start` 0 is unknown.
    #[inline]
    pub fn sample(&mut self, series: u32, t: i64, v: f64, start: i64) {
        self.uses_refs |= series < NEW_SERIES_BASE;
        match self.runs.last_mut() {
            Some(r) if r.t == t && r.first + r.count == series => r.count += 1,
            _ => self.runs.push(Run { first: series, count: 1, t }),
        }
        if start != 0 {
            let at = self.values.len() as u32;
            match self.starts.last_mut() {
                Some((first, count, s)) if *s == start && *first + *count == at => *count += 1,
                _ => self.starts.push((at, 1, start)),
            }
        }
        self.values.push(v);
    }

    /// Adds a native histogram in the model's encoding.
    pub fn histogram(&mut self, series: u32, t: i64, start: i64, encoded: &[u8]) {
        self.uses_refs |= series < NEW_SERIES_BASE;
        put_varint(&mut self.histograms, u64::from(series));
        put_zigzag(&mut self.histograms, t);
        put_zigzag(&mut self.histograms, start);
        put_bytes(&mut self.histograms, encoded);
        self.histogram_count += 1;
    }

    /// Adds a delta.
    pub fn delta(&mut self, delta: &DeltaView<'_>) {
        self.uses_refs |= delta.series < NEW_SERIES_BASE;
        let out = &mut self.deltas;
        put_varint(out, u64::from(delta.series));
        put_zigzag(out, delta.t);
        put_zigzag(out, delta.start);
        out.extend_from_slice(&delta.id.to_le_bytes());
        out.push(u8::from(matches!(delta.value, DeltaValue::Histogram(_))));
        match delta.value {
            DeltaValue::Float(bits) => out.extend_from_slice(&bits.to_le_bytes()),
            DeltaValue::Histogram(encoded) => put_bytes(out, encoded),
        }
        self.delta_count += 1;
    }

    /// Bytes of memory that the builder holds.
    pub fn capacity_bytes(&self) -> usize {
        let sections = [&self.new_series, &self.histograms, &self.exemplars, &self.metadata, &self.deltas];
        sections.map(Vec::capacity).iter().sum::<usize>()
            + self.runs.capacity() * size_of::<Run>()
            + self.values.capacity() * size_of::<f64>()
            + self.starts.capacity() * size_of::<(u32, u32, i64)>()
    }

    /// Adds an exemplar with its own canonical label bytes.
    pub fn exemplar(&mut self, series: u32, t: i64, v: f64, labels: &[u8]) {
        self.uses_refs |= series < NEW_SERIES_BASE;
        put_varint(&mut self.exemplars, u64::from(series));
        put_zigzag(&mut self.exemplars, t);
        self.exemplars.extend_from_slice(&v.to_le_bytes());
        put_bytes(&mut self.exemplars, labels);
        self.exemplar_count += 1;
    }

    /// Adds metadata of a metric family.
    pub fn metadata(&mut self, family: &str, m: &MetricMetadata) {
        put_bytes(&mut self.metadata, family.as_bytes());
        self.metadata.push(m.metric_type as u8);
        put_bytes(&mut self.metadata, m.help.as_bytes());
        put_bytes(&mut self.metadata, m.unit.as_bytes());
        self.metadata_count += 1;
    }

    /// Whether nothing was added.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
            && self.histogram_count == 0
            && self.delta_count == 0
            && self.exemplar_count == 0
            && self.metadata_count == 0
            && self.new_series_count == 0
    }

    /// The number of float samples added.
    pub fn sample_count(&self) -> usize {
        self.values.len()
    }

    /// Whether the batch refers to series by epoch-specific refs.
    pub fn uses_refs(&self) -> bool {
        self.uses_refs
    }

    /// Empties the builder and keeps its memory.
    pub fn clear(&mut self) {
        self.new_series.clear();
        self.runs.clear();
        self.values.clear();
        self.starts.clear();
        self.histograms.clear();
        self.exemplars.clear();
        self.metadata.clear();
        self.deltas.clear();
        self.delta_count = 0;
        self.new_series_count = 0;
        self.histogram_count = 0;
        self.exemplar_count = 0;
        self.metadata_count = 0;
        self.uses_refs = false;
    }

    /// Returns the encoded batch, and empties the builder.
    pub fn finish(&mut self, header: &BatchHeader<'_>) -> Bytes {
        let size = 80
            + header.tenant.len()
            + self.new_series.len()
            + self.runs.len() * 8
            + self.values.len() * 8
            + self.starts.len() * 12
            + self.histograms.len()
            + self.exemplars.len()
            + self.deltas.len()
            + self.metadata.len();
        let mut out = Vec::with_capacity(size);
        out.push(if self.delta_count == 0 { VERSION } else { VERSION_WITH_DELTAS });
        put_bytes(&mut out, header.tenant.as_bytes());
        out.extend_from_slice(&header.write_id.to_le_bytes());
        out.extend_from_slice(&header.epoch.to_le_bytes());
        put_varint(&mut out, header.max_series);
        put_zigzag(&mut out, header.ooo_window_ms);
        put_zigzag(&mut out, header.now_ms);
        put_varint(&mut out, u64::from(self.new_series_count));
        out.extend_from_slice(&self.new_series);
        put_varint(&mut out, self.runs.len() as u64);
        let (mut next, mut t) = (0i64, 0i64);
        for r in &self.runs {
            put_zigzag(&mut out, i64::from(r.first) - next);
            put_varint(&mut out, u64::from(r.count));
            put_zigzag(&mut out, r.t.wrapping_sub(t));
            (next, t) = (i64::from(r.first) + i64::from(r.count), r.t);
        }
        put_varint(&mut out, self.values.len() as u64);
        for v in &self.values {
            out.extend_from_slice(&v.to_le_bytes());
        }
        put_varint(&mut out, self.starts.len() as u64);
        let mut previous = 0;
        for &(first, count, start) in &self.starts {
            put_varint(&mut out, u64::from(first));
            put_varint(&mut out, u64::from(count));
            put_zigzag(&mut out, start.wrapping_sub(previous));
            previous = start;
        }
        put_varint(&mut out, u64::from(self.histogram_count));
        out.extend_from_slice(&self.histograms);
        put_varint(&mut out, u64::from(self.exemplar_count));
        out.extend_from_slice(&self.exemplars);
        put_varint(&mut out, u64::from(self.metadata_count));
        out.extend_from_slice(&self.metadata);
        if self.delta_count > 0 {
            put_varint(&mut out, u64::from(self.delta_count));
            out.extend_from_slice(&self.deltas);
        }
        self.clear();
        out.into()
    }
}

/// An error parsing a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MalformedBatch(pub &'static str);

/// A new series in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewSeriesView<'a> {
    /// [`SERIES_DELTA`] or 0.
    pub flags: u8,
    /// Canonical label bytes, as encoded by the distributor.
    pub labels: &'a [u8],
}

/// A histogram of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistogramView<'a> {
    /// The series.
    pub series: u32,
    /// Milliseconds.
    pub t: i64,
    /// Start timestamp, or 0 if unknown.
    pub start: i64,
    /// The model's encoding.
    pub encoded: &'a [u8],
}

/// An increment that the shard adds to the running total of its series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeltaView<'a> {
    /// The series.
    pub series: u32,
    /// The end of the interval, milliseconds.
    pub t: i64,
    /// Its start, 0 if unknown.
    pub start: i64,
    /// Identifies sender and interval among the deltas of this series and millisecond.
    pub id: u64,
    /// The increment.
    pub value: DeltaValue<'a>,
}

/// The increment of a delta.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeltaValue<'a> {
    /// The bits of a float.
    Float(u64),
    /// A histogram in the model's encoding.
    Histogram(&'a [u8]),
}

/// An exemplar of a batch.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ExemplarView<'a> {
    /// The series.
    pub series: u32,
    /// Milliseconds.
    pub t: i64,
    /// The value.
    pub v: f64,
    /// Canonical label bytes.
    pub labels: &'a [u8],
}

/// A parsed batch. Small sections are materialised; values and label bytes point into the input.
#[derive(Clone, Debug)]
pub struct WriteBatchView<'a> {
    /// The header.
    pub header: BatchHeader<'a>,
    /// New series in order.
    pub new_series: Vec<NewSeriesView<'a>>,
    /// Runs in order.
    pub runs: Vec<Run>,
    /// Little-endian doubles, 8 bytes each.
    values: &'a [u8],
    /// (first value, count, start timestamp).
    pub starts: Vec<(u32, u32, i64)>,
    /// Histograms.
    pub histograms: Vec<HistogramView<'a>>,
    /// Exemplars.
    pub exemplars: Vec<ExemplarView<'a>>,
    /// Metadata by family name.
    pub metadata: Vec<(&'a str, MetricMetadata)>,
    /// Deltas with an id. Those without one are samples of a [`SERIES_DELTA`] series.
    pub deltas: Vec<DeltaView<'a>>,
}

impl<'a> WriteBatchView<'a> {
    /// Whether this build reads batches that start with this byte.
    pub fn is_known_version(version: u8) -> bool {
        matches!(version, VERSION | VERSION_WITH_DELTAS)
    }

    /// Whether a batch that starts with these bytes has deltas.
    pub fn has_deltas(start: &[u8]) -> bool {
        start.first() == Some(&VERSION_WITH_DELTAS)
    }

    /// Parses a batch. Every length is checked against the input before allocating.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, MalformedBatch> {
        let mut r = Reader(bytes);
        let version = r.u8()?;
        if !Self::is_known_version(version) {
            return Err(MalformedBatch("unknown batch version"));
        }
        let tenant = r.text()?;
        let write_id = u128::from_le_bytes(r.array()?);
        let epoch = u64::from_le_bytes(r.array()?);
        let header = BatchHeader {
            tenant,
            write_id,
            epoch,
            max_series: r.varint()?,
            ooo_window_ms: r.zigzag()?,
            now_ms: r.zigzag()?,
        };
        let n = r.count(2)?;
        let mut new_series = Vec::with_capacity(n);
        for _ in 0..n {
            new_series.push(NewSeriesView { flags: r.u8()?, labels: r.bytes()? });
        }
        let n = r.count(3)?;
        let mut runs = Vec::with_capacity(n);
        let (mut next, mut t, mut total) = (0i64, 0i64, 0u64);
        for _ in 0..n {
            let first = next.wrapping_add(r.zigzag()?);
            let count = r.varint()?;
            t = t.wrapping_add(r.zigzag()?);
            let first = u32::try_from(first).map_err(|_| MalformedBatch("ref out of range"))?;
            let count = u32::try_from(count).map_err(|_| MalformedBatch("run too long"))?;
            let end = first.checked_add(count).ok_or(MalformedBatch("run too long"))?;
            let limit = if first >= NEW_SERIES_BASE {
                NEW_SERIES_BASE + new_series.len() as u32
            } else {
                NEW_SERIES_BASE
            };
            if end > limit || count == 0 {
                return Err(MalformedBatch("run refers to series that are not in the batch"));
            }
            total += u64::from(count);
            runs.push(Run { first, count, t });
            next = i64::from(end);
        }
        let n = r.count(8)?;
        if n as u64 != total {
            return Err(MalformedBatch("value count does not match the runs"));
        }
        let values = r.take(n * 8)?;
        let n = r.count(3)?;
        let mut starts = Vec::with_capacity(n);
        let (mut start, mut next) = (0i64, 0u64);
        for _ in 0..n {
            let first = r.varint()?;
            let count = r.varint()?;
            start = start.wrapping_add(r.zigzag()?);
            if first < next {
                return Err(MalformedBatch("start timestamps out of order"));
            }
            next = first.saturating_add(count);
            if next > total {
                return Err(MalformedBatch("start timestamps refer to missing values"));
            }
            starts.push((first as u32, count as u32, start));
        }
        let known = |series: u64, new: usize| -> Result<u32, MalformedBatch> {
            match u32::try_from(series) {
                Ok(s) if s < NEW_SERIES_BASE || ((s - NEW_SERIES_BASE) as usize) < new => Ok(s),
                _ => Err(MalformedBatch("ref out of range")),
            }
        };
        let n = r.count(4)?;
        let mut histograms = Vec::with_capacity(n);
        for _ in 0..n {
            let series = known(r.varint()?, new_series.len())?;
            histograms.push(HistogramView {
                series,
                t: r.zigzag()?,
                start: r.zigzag()?,
                encoded: r.bytes()?,
            });
        }
        let n = r.count(11)?;
        let mut exemplars = Vec::with_capacity(n);
        for _ in 0..n {
            let series = known(r.varint()?, new_series.len())?;
            let t = r.zigzag()?;
            let v = f64::from_le_bytes(r.array()?);
            exemplars.push(ExemplarView { series, t, v, labels: r.bytes()? });
        }
        let n = r.count(4)?;
        let mut metadata = Vec::with_capacity(n);
        for _ in 0..n {
            let family = r.text()?;
            let metric_type = MetricType::from_number(i64::from(r.u8()?));
            metadata.push((
                family,
                MetricMetadata { metric_type, help: r.text()?.to_owned(), unit: r.text()?.to_owned() },
            ));
        }
        let n = if version == VERSION { 0 } else { r.count(13)? };
        let mut deltas = Vec::with_capacity(n);
        for _ in 0..n {
            let series = known(r.varint()?, new_series.len())?;
            let (t, start, id) = (r.zigzag()?, r.zigzag()?, u64::from_le_bytes(r.array()?));
            let value = match r.u8()? {
                0 => DeltaValue::Float(u64::from_le_bytes(r.array()?)),
                1 => DeltaValue::Histogram(r.bytes()?),
                _ => return Err(MalformedBatch("unknown delta type")),
            };
            deltas.push(DeltaView { series, t, start, id, value });
        }
        if !r.0.is_empty() {
            return Err(MalformedBatch("trailing bytes"));
        }
        Ok(Self { header, new_series, runs, values, starts, histograms, exemplars, metadata, deltas })
    }

    /// The number of float values.
    pub fn value_count(&self) -> usize {
        self.values.len() / 8
    }

    /// The values, in run order.
    pub fn values(&self) -> impl Iterator<Item = f64> + '_ {
        self.values.as_chunks().0.iter().copied().map(f64::from_le_bytes)
    }
}

#[cfg(test)]
mod tests;
