//! Splits rows into write batches that fit a WAL entry.
//!
//! The items of a part are numbered in one sequence: samples, histograms, exemplars, metadata. A range of it gives one batch per shard.

use std::ops::Range;

use bytes::Bytes;
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sextant_limits::TenantLimits;
use sextant_model::{ErrorClass, TenantId};
use sextant_proto::WriteRequest;
use sextant_shard::{BatchHeader, DeltaValue, DeltaView};
use xxhash_rust::xxh3::Xxh3;

use crate::{
    identity::{Form, KeyedHash},
    resolve::identity,
    rows::{NEEDS_LABELS, NO_ENTRY, REFUSED, Rows, slice},
    send::BATCH_BYTES_MAX,
    terms::TermsWriter,
    workspace::Workspace,
};

/// The largest encoding of a sample without a start timestamp.
const SAMPLE_BYTES_MAX: usize = 24;
/// The largest encoding of any item, excluding its labels, histogram or strings.
const ITEM_BYTES_MAX: usize = 48;

/// One shard's share of a range of items.
pub(crate) struct Batch {
    pub shard: u32,
    pub bytes: Bytes,
    /// The rows of its new series, in order.
    pub new_rows: Vec<u32>,
}

/// A sample, histogram or exemplar.
#[derive(Clone, Copy)]
pub(crate) struct Item {
    /// 0 for a sample, 1 for a histogram, 2 for an exemplar.
    pub kind: usize,
    pub row: u32,
    pub t: i64,
    bytes_max: usize,
}

impl Rows {
    pub(crate) fn all_items(&self) -> Range<usize> {
        0..self.item_count() as usize + self.metadata.len()
    }

    /// The samples, histograms, exemplars and metadata in a range of items.
    pub(crate) fn sections(&self, items: &Range<usize>) -> [Range<usize>; 4] {
        let mut first = 0;
        [self.samples.len(), self.histograms.len(), self.exemplars.len(), self.metadata.len()].map(|len| {
            let [start, end] = [items.start, items.end].map(|at| at.saturating_sub(first).min(len));
            first += len;
            start..end
        })
    }

    /// The items in a range, without metadata.
    pub(crate) fn items(&self, items: &Range<usize>) -> impl Iterator<Item = Item> {
        let [samples, histograms, exemplars, _] = self.sections(items);
        let item = |kind, row, t, more: u32| Item { kind, row, t, bytes_max: ITEM_BYTES_MAX + more as usize };
        let samples = self.samples[samples].iter().map(|s| {
            let bytes_max = if s.start == 0 { SAMPLE_BYTES_MAX } else { ITEM_BYTES_MAX };
            Item { kind: 0, row: s.row, t: s.t, bytes_max }
        });
        samples
            .chain(self.histograms[histograms].iter().map(move |h| item(1, h.row, h.t, h.encoded.1)))
            .chain(self.exemplars[exemplars].iter().map(move |e| item(2, e.row, e.t, e.labels.1)))
    }
}

/// Builds the batches of one part of a request.
pub(crate) struct Batcher<'a> {
    pub tenant: &'a TenantId,
    pub limits: &'a TenantLimits,
    pub terms: TermsWriter,
    pub decoded: Option<&'a WriteRequest>,
    pub write_id: u128,
    pub now_ms: i64,
    /// Whether the part has deltas. If so, a retry must be split the same way, whichever series its distributor has
    /// cached.
    pub has_deltas: bool,
}

/// The series that the batches under construction send with full labels.
#[derive(Default)]
struct Announced {
    /// By shard and series.
    refs: HashMap<(u32, u128), u32, RandomState>,
    new_rows: Vec<Vec<u32>>,
    canonical: Vec<u8>,
}

impl Batcher<'_> {
    /// The end of the longest prefix of `items` that fits one batch per shard. It has at least one item.
    pub(crate) fn cut(&self, workspace: &Workspace, items: &Range<usize>) -> usize {
        let rows = &workspace.rows;
        let mut sizes = vec![0; workspace.shards.len()];
        let mut overflows = |shard: u32, bytes: usize| {
            sizes[shard as usize] += bytes;
            sizes[shard as usize] > BATCH_BYTES_MAX
        };
        let mut last_row = u32::MAX;
        let full = rows.items(items).position(|item| {
            let (row, mut bytes) = (&rows.series[item.row as usize], item.bytes_max);
            if row.sent == NEEDS_LABELS || self.has_deltas {
                bytes = bytes.max(ITEM_BYTES_MAX);
                if std::mem::replace(&mut last_row, item.row) != item.row {
                    bytes += workspace.label_bytes(item.row, self.decoded, self.limits);
                }
            }
            row.sent != REFUSED && overflows(row.shard, bytes)
        });
        let full = full.or_else(|| {
            let [.., metadata] = rows.sections(items);
            let data = items.len() - metadata.len();
            let at = rows.metadata[metadata].iter().position(|m| {
                let text = m.family.len() + m.metadata.help.len() + m.metadata.unit.len();
                overflows(m.shard, ITEM_BYTES_MAX + text)
            });
            at.map(|at| if data > 0 { data } else { at })
        });
        full.map_or(items.end, |count| items.start + count.max(1))
    }

    /// Builds the batches of the open shards for a range from [`Self::cut`].
    pub(crate) fn build(
        &self,
        workspace: &mut Workspace,
        items: &Range<usize>,
        is_open: &[bool],
    ) -> Vec<Batch> {
        workspace.builders.resize_with(is_open.len(), Default::default);
        let mut announced = Announced { new_rows: vec![Vec::new(); is_open.len()], ..Announced::default() };
        self.fill(workspace, items, is_open, &mut announced);
        let write_id = self.batch_id(&workspace.rows, items);
        let mut out = Vec::with_capacity(is_open.len());
        for (shard, (builder, new_rows)) in workspace.builders.iter_mut().zip(announced.new_rows).enumerate()
        {
            if builder.is_empty() {
                continue;
            }
            let share = |limit| workspace.routes.share(limit, workspace.shards[shard]);
            let header = BatchHeader {
                tenant: self.tenant.as_str(),
                write_id,
                epoch: workspace.epochs[shard],
                max_series: share(self.limits.max_active_series),
                ooo_window_ms: self.limits.out_of_order_window.get_ms().unwrap_or(-1),
                now_ms: self.now_ms,
            };
            let bytes = builder.finish(&header);
            let bytes = if new_rows.is_empty() { bytes } else { self.terms.wrap_samples(bytes, share) };
            out.push(Batch { shard: shard as u32, bytes, new_rows });
        }
        out
    }

    /// The part's write id if the batches hold the whole part. Otherwise the id also hashes the items they hold, so
    /// that a retry with different limits or splits is not mistaken for this attempt.
    fn batch_id(&self, rows: &Rows, items: &Range<usize>) -> u128 {
        let data = rows.item_count() as usize;
        if items.start == 0
            && (1..=items.end).contains(&data)
            && rows.refused.count + rows.exemplars_dropped == 0
        {
            return self.write_id;
        }
        let mut hash = Xxh3::new();
        hash.update(&self.write_id.to_le_bytes());
        hash.update(&(items.start as u64).to_le_bytes());
        for item in rows.items(items).filter(|item| rows.series[item.row as usize].sent != REFUSED) {
            hash.update(&(u128::from(item.row) << 64 | u128::from(item.t as u64)).to_le_bytes());
        }
        if items.start >= data {
            let [.., metadata] = rows.sections(items);
            rows.metadata[metadata].iter().for_each(|m| hash.update(&m.key.to_le_bytes()));
        }
        hash.digest128()
    }

    fn fill(&self, w: &mut Workspace, items: &Range<usize>, is_open: &[bool], announced: &mut Announced) {
        let [samples, histograms, exemplars, metadata] = w.rows.sections(items);
        for i in samples {
            let s = w.rows.samples[i];
            let Some((shard, series)) = self.place(w, s.row, is_open, announced) else { continue };
            let (t, start, value) = (s.t, s.start, DeltaValue::Float(s.v.to_bits()));
            match self.delta_id(&w.rows, s.row, start) {
                Some(id) => w.builders[shard].delta(&DeltaView { series, t, start, id, value }),
                None => w.builders[shard].sample(series, t, s.v, start),
            }
        }
        for i in histograms {
            let h = w.rows.histograms[i];
            let Some((shard, series)) = self.place(w, h.row, is_open, announced) else { continue };
            let encoded = slice(&w.rows.blob, h.encoded);
            let (t, start, value) = (h.t, h.start, DeltaValue::Histogram(encoded));
            match self.delta_id(&w.rows, h.row, start) {
                Some(id) => w.builders[shard].delta(&DeltaView { series, t, start, id, value }),
                None => w.builders[shard].histogram(series, t, start, encoded),
            }
        }
        for i in exemplars {
            let e = w.rows.exemplars[i];
            let Some((shard, series)) = self.place(w, e.row, is_open, announced) else { continue };
            w.builders[shard].exemplar(series, e.t, e.v, slice(&w.rows.blob, e.labels));
        }
        for m in w.rows.metadata[metadata].iter().filter(|m| is_open[m.shard as usize]) {
            w.builders[m.shard as usize].metadata(&m.family, &m.metadata);
        }
    }

    #[inline]
    fn delta_id(&self, rows: &Rows, row: u32, start: i64) -> Option<u64> {
        let is_delta = self.has_deltas && rows.series[row as usize].flags != 0;
        is_delta.then(|| rows.delta_ids.get(row as usize).copied().unwrap_or(start as u64))
    }

    /// The shard of a row and its series reference in that shard's batch, or `None` if the row is not sent.
    #[inline]
    fn place(
        &self,
        w: &mut Workspace,
        row: u32,
        is_open: &[bool],
        announced: &mut Announced,
    ) -> Option<(usize, u32)> {
        let at = &w.rows.series[row as usize];
        let (shard, mut sent) = (at.shard as usize, at.sent);
        if !is_open[shard] {
            return None;
        }
        if sent == NEEDS_LABELS {
            sent = self.announce(w, row, announced);
            w.rows.series[row as usize].sent = sent;
        }
        (sent != REFUSED).then_some((shard, sent))
    }

    /// Adds a row's labels to its batch. Returns its series reference there, or [`REFUSED`].
    #[cold]
    fn announce(&self, w: &mut Workspace, row: u32, announced: &mut Announced) -> u32 {
        let (at, Announced { refs, new_rows, canonical }) = (w.rows.series[row as usize], announced);
        canonical.clear();
        if let Err(refusal) = w.canonical_labels(row, self.decoded, self.limits, canonical) {
            // A limit was lowered after the series was cached.
            w.rows.refused.push(ErrorClass::BadRequest, || refusal);
            return REFUSED;
        }
        // A batch lists each series once. Cache entries identify series, unless they are stale or differ only in the
        // delta flag.
        let flags = if self.has_deltas { 0 } else { at.flags };
        let key = if w.rows.is_void || at.entry == NO_ENTRY || self.has_deltas {
            identity(KeyedHash::of(Form::Canonical).hash(canonical), flags)
        } else {
            u128::from(at.entry)
        };
        *refs.entry((at.shard, key)).or_insert_with(|| {
            new_rows[at.shard as usize].push(row);
            w.builders[at.shard as usize].new_series(canonical, flags)
        })
    }
}
