//! One tenant's log lines in one generation: the batches as received, and the streams they belong to.
//!
//! Constraints: batches are kept intact, and lines are not copied until their block is written. Rows of a stream with
//! the same timestamp, text and metadata are deduplicated; see `known`, and `sealed` for rows of earlier generations.
//! Deduplication is a deterministic function of the WAL, so every replica skips the same rows.

mod delete;
mod flush;
mod known;
mod read;
mod sealed;
mod search;
mod volume;

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sextant_model::Labels;
use sextant_shard::{LogBatch, Refusal, RefusalKind};
use sextant_shares::{Entries, Quota, Terms};

pub use flush::{LogFlush, LogPlace};
use known::{Batches, Known};
pub(crate) use sealed::{Sealed, SealedLines, seed_of};
pub(crate) use search::with_texts;

/// A stream of a tenant.
struct Stream {
    labels: Labels,
    known: Known,
}

/// A retained batch and its streams.
struct Held {
    batch: Arc<LogBatch>,
    streams: Vec<HeldStream>,
}

/// One stream's rows in a batch.
struct HeldStream {
    /// Index into the tenant's streams.
    stream: u32,
    rows: Range<u32>,
    /// Minimum and maximum timestamp.
    span: (i64, i64),
    /// Duplicate and deleted rows, sorted.
    left_out: Vec<u32>,
    /// What the rows added to the usage counters.
    counted_bytes: usize,
}

/// One tenant's log batches in one generation, indexed by stream.
#[derive(Default)]
pub(crate) struct LogRows {
    streams: Vec<Stream>,
    by_labels: HashMap<Bytes, u32, RandomState>,
    /// From format 4 on. It counts the streams only once they reach the limit.
    pub(crate) quota: Option<Quota>,
    pub(crate) volume: super::volume::Tally,
    /// The labels of the streams that the current batch has had rejected.
    pub(crate) refused: Vec<Bytes>,
    held: Vec<Held>,
    /// The number of lines, excluding duplicate and deleted ones.
    pub(crate) rows: u64,
    pub(crate) memory: usize,
}

struct Streams<'a>(&'a [Stream]);

impl Entries for Streams<'_> {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn labels(&self, stream: usize) -> Option<&[u8]> {
        Some(self.0[stream].labels.as_bytes())
    }
}

impl HeldStream {
    fn new(batch: &LogBatch, stream: u32, rows: Range<u32>, left_out: Vec<u32>) -> Self {
        let mut held = Self { stream, rows, span: (i64::MAX, i64::MIN), left_out, counted_bytes: 0 };
        for t in held.ranges().into_iter().flatten().map(|row| batch.timestamp(row)) {
            held.span = (held.span.0.min(t), held.span.1.max(t));
        }
        held
    }

    /// The live rows, as ranges.
    fn ranges(&self) -> Vec<Range<u32>> {
        let mut out = Vec::with_capacity(self.left_out.len() + 1);
        let mut from = self.rows.start;
        for &row in &self.left_out {
            if from < row {
                out.push(from..row);
            }
            from = row + 1;
        }
        if from < self.rows.end {
            out.push(from..self.rows.end);
        }
        out
    }
}

impl LogRows {
    /// Adds a batch. Returns refusals for the streams that exceed the stream limit. `sealed` holds lines of earlier
    /// generations, and `tenant` is this tenant's [`seed_of`].
    pub(crate) fn apply(
        &mut self,
        batch: LogBatch,
        terms: &Terms,
        sealed: &SealedLines,
        tenant: u64,
    ) -> Vec<Refusal> {
        let max_streams = batch.header().max_streams;
        let (mut refused, mut streams) = (Vec::new(), Vec::with_capacity(batch.stream_count()));
        for (i, team) in (0..batch.stream_count()).zip(terms.teams()) {
            let rows = batch.rows_of(i);
            if rows.is_empty() {
                continue;
            }
            let Some(stream) = self.stream(batch.labels(i), team, max_streams) else {
                let samples = rows.len() as u32;
                self.refused.push(batch.labels(i));
                refused.push(Refusal { series: i as u32, samples, kind: RefusalKind::SeriesLimit });
                continue;
            };
            let known = &mut self.streams[stream as usize].known;
            let (mut left_out, memory) = known.add(Batches { held: &self.held, now: &batch }, rows.clone());
            self.memory += memory;
            if left_out.len() == rows.len() {
                continue;
            }
            let of_sealed = sealed.find(tenant, &batch.labels(i), &batch, rows.clone());
            if !of_sealed.is_empty() {
                left_out.extend(of_sealed);
                left_out.sort_unstable();
                left_out.dedup();
            }
            self.rows += (rows.len() - left_out.len()) as u64;
            streams.push(HeldStream::new(&batch, stream, rows, left_out));
        }
        if !streams.is_empty() {
            self.memory += batch.memory() + streams.len() * size_of::<HeldStream>() + size_of::<Held>();
            self.held.push(Held { batch: Arc::new(batch), streams });
        }
        refused
    }

    /// The first and last timestamp of the lines that the last batch added, in milliseconds.
    pub(crate) fn last_batch_ms(&self) -> (i64, i64) {
        let spans = self.held.last().into_iter().flat_map(|held| &held.streams).map(|stream| stream.span);
        let (first, last) = spans.fold((i64::MAX, i64::MIN), |a, b| (a.0.min(b.0), a.1.max(b.1)));
        (first.div_euclid(1_000_000), last.div_euclid(1_000_000))
    }

    /// Returns a stream's index, creating the stream if the limit allows.
    fn stream(&mut self, labels: Bytes, team: u32, max_streams: u64) -> Option<u32> {
        if let Some(&known) = self.by_labels.get(&labels) {
            return Some(known);
        }
        let reached = Some(max_streams as usize).filter(|limit| (1..=self.streams.len()).contains(limit));
        let admit = |quota: &mut Quota| quota.admit(&Streams(&self.streams), &labels, team, reached);
        if !self.quota.as_mut().map_or(reached.is_none(), admit) {
            return None;
        }
        // Copied, because readers keep the labels and must not pin the batch.
        let labels = Bytes::copy_from_slice(&labels);
        let stream = self.streams.len() as u32;
        self.memory += 2 * labels.len() + 128;
        let own = Labels::from_trusted(labels.clone());
        self.streams.push(Stream { labels: own, known: Known::default() });
        self.by_labels.insert(labels, stream);
        Some(stream)
    }

    /// For each stream of each batch: its labels, the number of its lines, and their first and last timestamp.
    pub(super) fn sizes(&self) -> impl Iterator<Item = (&Labels, usize, (i64, i64))> {
        let held = self.held.iter().flat_map(|held| &held.streams);
        let sizes =
            held.map(|s| (&self.streams[s.stream as usize].labels, s.rows.len() - s.left_out.len(), s.span));
        sizes.filter(|(_, rows, _)| *rows > 0)
    }

    /// Passes up to `max` of the latest rows to `take`, with the labels of their streams.
    fn last(&self, max: usize, mut take: impl FnMut(&[u8], &LogBatch, Range<u32>)) {
        let mut rows = 0;
        for held in self.held.iter().rev() {
            for stream in &held.streams {
                let labels = self.streams[stream.stream as usize].labels.as_bytes();
                for range in stream.ranges() {
                    let left = max.saturating_sub(rows).min(range.len());
                    rows += left;
                    take(labels, &held.batch, range.end - left as u32..range.end);
                }
            }
            if rows >= max {
                return;
            }
        }
    }
}
