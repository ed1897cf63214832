//! A parsed request: one row per series message, and flat lists of the messages' contents.
//!
//! Rows live in pooled buffers. They point to label bytes in the request instead of copying them, so that a batch can
//! be rebuilt with labels after its shard's epoch has ended.

use hashbrown::HashSet;
use sextant_model::{ErrorClass, MetricMetadata};
use sextant_proto::RefusedSeries;

use crate::{identity::Place, usage::Rejected};

/// [`Row::sent`]: the series was rejected and is not sent.
pub(crate) const REFUSED: u32 = u32::MAX;
/// [`Row::sent`]: the shard does not know the series in this epoch.
pub(crate) const NEEDS_LABELS: u32 = u32::MAX - 1;
/// [`Row::raw`] and [`Row::entry`]: not in the cache.
pub(crate) const NO_ENTRY: u32 = u32::MAX;

/// The maximum number of rejected series listed in a response.
pub(crate) const REFUSED_NAMED_MAX: usize = 100;

/// A part of a request ends at this many series and items, or bytes of text. Typical requests have one part.
const PART_ITEMS: usize = 1 << 16;
const PART_TEXT_BYTES: usize = 8 << 20;

/// Memory for one series or item on its way to a batch, spare capacity included.
pub(crate) const ROW_BYTES: usize = 160;

/// Where a series' labels are, and in which form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LabelForm {
    /// Label fields of remote write 1.0, in the request's body.
    Fields,
    /// Non-contiguous label fields of remote write 1.0, concatenated in [`Rows::spill`].
    SpilledFields,
    /// Names and values as references to [`Rows::symbols`], in [`Rows::refs`].
    Symbols,
    /// Length-prefixed names and values in [`Rows::spill`].
    SpilledPairs,
    /// Canonical bytes in [`Rows::spill`].
    Canonical,
    /// The index of a series in a decoded request.
    Model,
}

/// One series message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row {
    /// The cache entry of the label bytes as they were sent.
    pub raw: u32,
    /// The cache entry of the series. Differs from `raw` if the series has several spellings.
    pub entry: u32,
    /// The shard's ref, a batch-local number, [`NEEDS_LABELS`] or [`REFUSED`].
    pub sent: u32,
    /// The shard.
    pub shard: u32,
    /// The position of the labels.
    pub labels: (u32, u32),
    /// The form of the labels.
    pub form: LabelForm,
    /// Whether one of its samples or histograms was rejected.
    pub has_refusal: bool,
    /// Whether its origin is outside the writer's scope, and is stored under another name.
    pub has_foreign_origin: bool,
    /// [`sextant_shard::SERIES_DELTA`] or 0.
    pub flags: u8,
}

impl Row {
    /// A row whose labels the cache does not hold.
    pub(crate) fn unplaced(labels: (u32, u32), form: LabelForm) -> Self {
        let (raw, entry, sent) = (NO_ENTRY, NO_ENTRY, NEEDS_LABELS);
        Self {
            raw,
            entry,
            sent,
            shard: 0,
            labels,
            form,
            has_refusal: false,
            has_foreign_origin: false,
            flags: 0,
        }
    }
}

/// A float sample. `row` is the index of its series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct RowSample {
    pub row: u32,
    pub t: i64,
    pub v: f64,
    pub start: i64,
}

/// A histogram; `encoded` is a range of [`Rows::blob`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct RowHistogram {
    pub row: u32,
    pub t: i64,
    pub start: i64,
    pub encoded: (u32, u32),
}

/// An exemplar; `labels` is a range of [`Rows::blob`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct RowExemplar {
    pub row: u32,
    pub t: i64,
    pub v: f64,
    pub labels: (u32, u32),
}

/// Metadata of a metric family on its way to a shard.
#[derive(Clone, Debug)]
pub(crate) struct RowMetadata {
    pub family: String,
    pub metadata: MetricMetadata,
    pub shard: u32,
    /// Hash of family and metadata.
    pub key: u128,
}

/// A row whose label bytes the cache does not hold.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Miss {
    pub row: u32,
    pub hash: u128,
}

/// The rejections so far.
#[derive(Debug, Default)]
pub(crate) struct RefusedRows {
    /// The first rejections, which are listed in the response.
    pub named: Vec<RefusedSeries>,
    /// The number of series rejected in whole or in part.
    pub count: u64,
    /// Rejected samples, histograms and exemplars that are not among the rows.
    pub items: u64,
    /// The items that a limit rejected.
    pub by_reason: Rejected,
}

impl RefusedRows {
    /// Records a rejection. `text` is called only if the rejection will be listed.
    pub(crate) fn push(&mut self, class: ErrorClass, text: impl FnOnce() -> (String, String)) {
        self.count += 1;
        if self.named.len() < REFUSED_NAMED_MAX {
            let (series, reason) = text();
            self.named.push(RefusedSeries { series, reason, class });
        }
    }
}

/// A request's rows.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    pub series: Vec<Row>,
    pub samples: Vec<RowSample>,
    pub histograms: Vec<RowHistogram>,
    pub exemplars: Vec<RowExemplar>,
    pub metadata: Vec<RowMetadata>,
    /// Keys of `metadata`.
    pub metadata_seen: HashSet<u128>,
    /// Encoded histograms and exemplar labels.
    pub blob: Vec<u8>,
    /// Label bytes that are not a contiguous range of the body.
    pub spill: Vec<u8>,
    /// OTLP: the id of each row's delta. Empty for other protocols.
    pub delta_ids: Vec<u64>,
    pub misses: Vec<Miss>,
    /// Remote write 2.0: the range of each symbol in the body.
    pub symbols: Vec<(u32, u32)>,
    /// Remote write 2.0: their hashes. Like the symbols, they outlive a part.
    pub symbol_hashes: Vec<[u8; 16]>,
    /// Remote write 2.0: the series' references to them.
    pub refs: Vec<u32>,
    pub refused: RefusedRows,
    /// Exemplars dropped because their labels are too long or invalid.
    pub exemplars_dropped: u64,
    /// Bytes of labels and metadata that may have to be copied.
    pub text_bytes: usize,
    /// Whether the cache entries are stale, so that `entry` does not identify which rows are the same series.
    pub is_void: bool,
    /// The generation of the series cache that `raw` and `entry` refer to.
    pub generation: u64,
}

impl Rows {
    /// Empties the rows and keeps their memory.
    pub(crate) fn clear(&mut self) {
        self.series.clear();
        self.samples.clear();
        self.histograms.clear();
        self.exemplars.clear();
        self.metadata.clear();
        self.metadata_seen.clear();
        self.blob.clear();
        self.spill.clear();
        self.refs.clear();
        self.delta_ids.clear();
        self.misses.clear();
        self.refused.named.clear();
        self.refused.count = 0;
        self.refused.items = 0;
        self.refused.by_reason = Rejected::default();
        self.exemplars_dropped = 0;
        self.text_bytes = 0;
        self.is_void = false;
    }

    /// Bytes of memory held.
    pub(crate) fn capacity_bytes(&self) -> usize {
        self.series.capacity() * size_of::<Row>()
            + self.samples.capacity() * size_of::<RowSample>()
            + self.histograms.capacity() * size_of::<RowHistogram>()
            + self.exemplars.capacity() * size_of::<RowExemplar>()
            + self.misses.capacity() * size_of::<Miss>()
            + self.metadata.capacity() * size_of::<RowMetadata>()
            + self.delta_ids.capacity() * size_of::<u64>()
            + self.symbol_hashes.capacity() * size_of::<u128>()
            + self.blob.capacity()
            + self.spill.capacity()
            + self.symbols.capacity() * size_of::<(u32, u32)>()
            + self.refs.capacity() * size_of::<u32>()
    }

    /// The number of samples, histograms and exemplars, including rejected ones.
    pub(crate) fn item_count(&self) -> u64 {
        (self.samples.len() + self.histograms.len() + self.exemplars.len()) as u64
    }

    /// Series, samples, histograms, exemplars and metadata.
    #[inline]
    pub(crate) fn count(&self) -> usize {
        self.series.len() + self.item_count() as usize + self.metadata.len()
    }

    /// Whether the part should end here.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.count() >= PART_ITEMS || self.text_bytes + self.blob.len() >= PART_TEXT_BYTES
    }

    /// An estimate of the memory that holding and sending these rows takes, if all series are new.
    pub(crate) fn working_bytes(&self) -> usize {
        self.count() * ROW_BYTES + 3 * (self.text_bytes + self.blob.len())
    }

    /// Samples, histograms and exemplars of the rows that `which` selects.
    pub(crate) fn count_items(&self, mut which: impl FnMut(&Row) -> bool) -> [u64; 3] {
        let mut of = |row: u32| u64::from(which(&self.series[row as usize]));
        let samples = self.samples.iter().map(|s| of(s.row)).sum();
        let histograms = self.histograms.iter().map(|h| of(h.row)).sum();
        [samples, histograms, self.exemplars.iter().map(|e| of(e.row)).sum()]
    }

    /// Removes the samples, histograms and exemplars of some rows, and returns how many there were of each.
    pub(crate) fn remove_items(&mut self, is_removed: impl Fn(u32) -> bool) -> [u64; 3] {
        let counts = |rows: &Self| [rows.samples.len(), rows.histograms.len(), rows.exemplars.len()];
        let before = counts(self);
        self.samples.retain(|sample| !is_removed(sample.row));
        self.histograms.retain(|histogram| !is_removed(histogram.row));
        self.exemplars.retain(|exemplar| !is_removed(exemplar.row));
        let after = counts(self);
        std::array::from_fn(|kind| (before[kind] - after[kind]) as u64)
    }

    /// Adds a row for a cached spelling and returns its index.
    #[inline]
    pub(crate) fn push_placed(&mut self, raw: u32, place: Place, labels: (u32, u32), form: LabelForm) -> u32 {
        let row = self.series.len() as u32;
        let (entry, sent, shard) = (place.entry, place.sent, place.shard);
        self.series.push(Row { raw, entry, sent, shard, ..Row::unplaced(labels, form) });
        row
    }

    /// Adds a row whose label bytes are not in the cache.
    pub(crate) fn push_miss(&mut self, labels: (u32, u32), form: LabelForm, hash: u128) {
        let row = self.series.len() as u32;
        self.misses.push(Miss { row, hash });
        self.series.push(Row::unplaced(labels, form));
    }

    /// Makes the row a miss, since the cache has what its labels mean for other writers.
    pub(crate) fn mark_foreign_origin(&mut self, index: u32) {
        let row = &mut self.series[index as usize];
        if row.entry != NO_ENTRY {
            self.misses.push(Miss { row: index, hash: 0 });
        }
        row.raw = NO_ENTRY;
        row.entry = NO_ENTRY;
        row.sent = NEEDS_LABELS;
        row.has_foreign_origin = true;
    }

    /// Removes the last row and its cache miss, if any.
    pub(crate) fn pop_row(&mut self) {
        self.series.pop();
        let row = self.series.len() as u32;
        if self.misses.last().is_some_and(|m| m.row == row) {
            self.misses.pop();
        }
    }

    /// Appends to the blob; returns the range written.
    pub(crate) fn put_blob(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> (u32, u32) {
        let start = self.blob.len();
        write(&mut self.blob);
        (start as u32, (self.blob.len() - start) as u32)
    }
}

/// The bytes of a range.
pub(crate) fn slice(bytes: &[u8], (start, len): (u32, u32)) -> &[u8] {
    &bytes[start as usize..start as usize + len as usize]
}
