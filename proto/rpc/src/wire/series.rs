//! Encodes series sets in parts of about 1 MiB, each of which can be decoded independently.
//!
//! ```text
//! u8 version=1 | u8 flags | v selection | v pieces { index } | labels of all pieces | columns of each piece
//! flags       bit 0: the first piece continues the last series of the previous part
//!             bit 1: pieces have the fields in brackets
//! selection   index of the selection that the part belongs to; ascending, 0 if there is only one
//! index       v label bytes | v floats | v bytes of timestamps | v bytes of starts, 0 if there are none
//!             | v histograms | v bytes of histograms | [ v floats in chunks | v bytes of chunks ]
//! columns     [ chunks ]  see `chunk::set`; their floats precede the others
//!             timestamps  { z: the first, then the first difference, then differences of differences }
//!             values      { f64 }
//!             starts      { z start − previous start }
//!             histograms  { z time − previous time, z start − previous start, encoded histogram }
//! ```
//! Series are sorted by labels and unique within a selection. A series larger than a part is split into pieces. The
//! index precedes the columns, so that a reader can keep a part encoded and decode only some of its series.

use std::{collections::VecDeque, ops::Range};

use bytes::Bytes;
use sextant_model::{
    Histogram, HistogramSample, Labels, SeriesBuf, SeriesSet,
    varint::{put as put_varint, put_zigzag},
};
use sextant_shard::{
    chunk::{ChunkBuf, ChunkSet, Chunks},
    encoding::Reader,
};

use super::{Malformed, answer, take_u32};

/// Maximum samples per piece, besides its chunks. A histogram counts as [`HISTOGRAM_WEIGHT`].
const PIECE_SAMPLES_MAX: usize = 1 << 16;
const HISTOGRAM_WEIGHT: usize = 16;
const FLAG_CONTINUES: u8 = 1;
const FLAG_CHUNKS: u8 = 2;
/// The smallest index entry.
const INDEX_BYTES_MIN: usize = 6;

/// Encodes series into parts of about `target` bytes.
pub(crate) struct PartEncoder {
    target: usize,
    has_chunks: bool,
    selection: u32,
    continues: bool,
    pieces: u64,
    index: Vec<u8>,
    labels: Vec<u8>,
    columns: Vec<u8>,
}

impl PartEncoder {
    pub(crate) fn new(target: usize, has_chunks: bool) -> Self {
        Self {
            target,
            has_chunks,
            selection: 0,
            continues: false,
            pieces: 0,
            index: Vec::new(),
            labels: Vec::new(),
            columns: Vec::new(),
        }
    }

    /// Starts the next selection.
    pub(crate) fn next_selection(&mut self, out: &mut VecDeque<Bytes>) {
        self.finish(out);
        self.selection += 1;
    }

    /// Adds the series of a set, and moves completed parts to `out`.
    pub(crate) fn push_all(&mut self, set: &ChunkSet, out: &mut VecDeque<Bytes>) {
        (0..set.decoded().len()).for_each(|i| self.push(set.chunks(i), set.decoded(), i, out));
    }

    /// Adds series `i` of a set, whose floats follow those of `chunks`.
    fn push(&mut self, mut chunks: Chunks<'_>, set: &SeriesSet, i: usize, out: &mut VecDeque<Bytes>) {
        let (t, v) = set.floats(i);
        let (start, h) = (set.starts(i), set.histograms(i));
        let (mut float, mut histogram) = (0, 0);
        loop {
            let floats = float..t.len().min(float + PIECE_SAMPLES_MAX);
            let room = (PIECE_SAMPLES_MAX - floats.len()) / HISTOGRAM_WEIGHT;
            let histograms = histogram..h.len().min(histogram + room);
            (float, histogram) = (floats.end, histograms.end);
            let starts = start.get(floats.clone()).unwrap_or_default();
            let chunks = std::mem::take(&mut chunks);
            self.piece(&set.labels[i], chunks, &t[floats.clone()], &v[floats], starts, &h[histograms]);
            let is_last = float == t.len() && histogram == h.len();
            if !is_last || self.bytes() >= self.target {
                self.finish(out);
                self.continues = !is_last;
            }
            if is_last {
                return;
            }
        }
    }

    fn bytes(&self) -> usize {
        self.index.len() + self.labels.len() + self.columns.len()
    }

    fn piece(
        &mut self,
        labels: &Labels,
        chunks: Chunks<'_>,
        t: &[i64],
        v: &[f64],
        start: &[i64],
        h: &[HistogramSample],
    ) {
        self.pieces += 1;
        self.labels.extend_from_slice(labels.as_bytes());
        put_varint(&mut self.index, labels.as_bytes().len() as u64);
        let columns = &mut self.columns;
        columns.extend_from_slice(chunks.bytes);
        columns.reserve(t.len() * 10);
        let at = columns.len();
        let (mut previous, mut step) = (0i64, 0i64);
        for (i, &t) in t.iter().enumerate() {
            let d = t.wrapping_sub(previous);
            put_zigzag(columns, d.wrapping_sub(step));
            // The first timestamp is not a delta.
            step = if i == 0 { 0 } else { d };
            previous = t;
        }
        put_varint(&mut self.index, t.len() as u64);
        put_varint(&mut self.index, (columns.len() - at) as u64);
        v.iter().for_each(|v| columns.extend_from_slice(&v.to_le_bytes()));
        let at = columns.len();
        let mut previous = 0i64;
        for &s in start {
            put_zigzag(columns, s.wrapping_sub(previous));
            previous = s;
        }
        put_varint(&mut self.index, (columns.len() - at) as u64);
        let at = columns.len();
        let (mut previous, mut previous_start) = (0i64, 0i64);
        for h in h {
            put_zigzag(columns, h.t.wrapping_sub(previous));
            put_zigzag(columns, h.start.wrapping_sub(previous_start));
            h.h.encode(columns);
            (previous, previous_start) = (h.t, h.start);
        }
        put_varint(&mut self.index, h.len() as u64);
        put_varint(&mut self.index, (columns.len() - at) as u64);
        debug_assert!(self.has_chunks || chunks.bytes.is_empty());
        if self.has_chunks {
            put_varint(&mut self.index, chunks.floats as u64);
            put_varint(&mut self.index, chunks.bytes.len() as u64);
        }
    }

    /// Moves the incomplete part, if any, to `out`.
    pub(crate) fn finish(&mut self, out: &mut VecDeque<Bytes>) {
        if self.pieces == 0 {
            return;
        }
        let mut part = answer();
        part.reserve_exact(24 + self.bytes());
        let continues = if std::mem::take(&mut self.continues) { FLAG_CONTINUES } else { 0 };
        part.push(continues | if self.has_chunks { FLAG_CHUNKS } else { 0 });
        put_varint(&mut part, u64::from(self.selection));
        put_varint(&mut part, std::mem::take(&mut self.pieces));
        part.append(&mut self.index);
        part.append(&mut self.labels);
        part.append(&mut self.columns);
        out.push_back(part.into());
    }
}

/// Encodes a series set as an iterator of parts.
pub(crate) struct SetParts {
    set: SeriesSet,
    next: usize,
    encoder: PartEncoder,
    ready: VecDeque<Bytes>,
}

impl SetParts {
    pub(crate) fn new(set: SeriesSet, target: usize) -> Self {
        Self { set, next: 0, encoder: PartEncoder::new(target, false), ready: VecDeque::new() }
    }
}

impl Iterator for SetParts {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        while self.ready.is_empty() && self.next < self.set.len() {
            self.encoder.push(Chunks::default(), &self.set, self.next, &mut self.ready);
            self.next += 1;
        }
        if self.ready.is_empty() {
            self.encoder.finish(&mut self.ready);
        }
        self.ready.pop_front()
    }
}

/// The location of one piece in a part.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Piece {
    /// The floats that are not in chunks.
    floats: u32,
    histograms: u32,
    at: u32,
    t_bytes: u32,
    start_bytes: u32,
    h_bytes: u32,
    pub(super) chunk_floats: u32,
    chunk_bytes: u32,
}

impl Piece {
    fn all_floats(self) -> usize {
        self.chunk_floats as usize + self.floats as usize
    }
}

/// A part with its index decoded and its columns still encoded.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) continues: bool,
    pub(crate) selection: u32,
    /// Parallel to `pieces`.
    pub(crate) labels: Vec<Labels>,
    pub(crate) pieces: Vec<Piece>,
    message: Bytes,
}

impl Part {
    pub(crate) fn decode(message: Bytes) -> Result<Self, Malformed> {
        let mut r = super::open_answer(&message)?;
        let flags = r.u8()?;
        if flags & !(FLAG_CONTINUES | FLAG_CHUNKS) != 0 {
            return Err(Malformed("unknown part flags"));
        }
        let has_chunks = flags & FLAG_CHUNKS != 0;
        let selection = take_u32(&mut r)?;
        let n = r.count(INDEX_BYTES_MIN)?;
        let (mut pieces, mut lengths) = (Vec::with_capacity(n), Vec::with_capacity(n));
        // Offsets within the columns, then within the message.
        let (mut label_bytes, mut at) = (0u64, 0u64);
        for _ in 0..n {
            let label = take_u32(&mut r)?;
            let piece = Piece {
                floats: take_u32(&mut r)?,
                t_bytes: take_u32(&mut r)?,
                start_bytes: take_u32(&mut r)?,
                histograms: take_u32(&mut r)?,
                h_bytes: take_u32(&mut r)?,
                chunk_floats: if has_chunks { take_u32(&mut r)? } else { 0 },
                chunk_bytes: if has_chunks { take_u32(&mut r)? } else { 0 },
                at: u32::try_from(at).map_err(|_| Malformed("columns larger than the part"))?,
            };
            if piece.floats > piece.t_bytes
                || piece.histograms > piece.h_bytes
                || piece.chunk_floats as usize > Chunks::floats_max(piece.chunk_bytes as usize)
            {
                return Err(Malformed("more samples than bytes"));
            }
            if piece.start_bytes != 0 && piece.start_bytes < piece.floats {
                return Err(Malformed("fewer start timestamps than samples"));
            }
            at += u64::from(piece.chunk_bytes) + u64::from(piece.t_bytes) + u64::from(piece.floats) * 8;
            at += u64::from(piece.start_bytes) + u64::from(piece.h_bytes);
            label_bytes += u64::from(label);
            lengths.push(label as usize);
            pieces.push(piece);
        }
        if label_bytes + at != r.0.len() as u64 {
            return Err(Malformed("column lengths do not match the index"));
        }
        let base = message.len() - r.0.len();
        let mut rest = Bytes::copy_from_slice(r.take(label_bytes as usize)?);
        let mut labels = Vec::with_capacity(n);
        for n in lengths {
            let one = Labels::from_canonical(rest.split_to(n));
            labels.push(one.map_err(|_| Malformed("labels are not canonical"))?);
        }
        let base = u32::try_from(base as u64 + label_bytes).map_err(|_| Malformed("part too large"))?;
        for piece in &mut pieces {
            piece.at = piece.at.checked_add(base).ok_or(Malformed("part too large"))?;
        }
        Ok(Self { continues: flags & FLAG_CONTINUES != 0, selection, labels, pieces, message })
    }

    /// The part's size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.message.len()
    }

    /// Appends the samples of one piece.
    pub(crate) fn read(
        &self,
        piece: Piece,
        buf: &mut ChunkBuf,
        out: &mut SeriesBuf,
    ) -> Result<(), Malformed> {
        let mut r = Reader(self.message.get(piece.at as usize..).unwrap_or_default());
        let bytes = r.take(piece.chunk_bytes as usize)?;
        Chunks { bytes, floats: piece.chunk_floats as usize }.read(buf, out)?;
        let mut t = Reader(r.take(piece.t_bytes as usize)?);
        let values = r.take(piece.floats as usize * 8)?;
        let mut start = Reader(r.take(piece.start_bytes as usize)?);
        let mut h = Reader(r.take(piece.h_bytes as usize)?);
        let before = out.t.len();
        let (mut previous, mut step) = (0i64, 0i64);
        out.t.reserve(piece.floats as usize);
        for i in 0..piece.floats {
            let d = step.wrapping_add(t.zigzag()?);
            step = if i == 0 { 0 } else { d };
            previous = previous.wrapping_add(d);
            out.t.push(previous);
        }
        super::end(&t)?;
        out.v.extend(values.as_chunks().0.iter().copied().map(f64::from_le_bytes));
        if piece.start_bytes != 0 {
            out.start.resize(before, sextant_model::NO_START);
            let mut previous = 0i64;
            for _ in 0..piece.floats {
                previous = previous.wrapping_add(start.zigzag()?);
                out.start.push(previous);
            }
            super::end(&start)?;
        } else if !out.start.is_empty() {
            out.start.resize(out.t.len(), sextant_model::NO_START);
        }
        let (mut previous, mut previous_start) = (0i64, 0i64);
        for _ in 0..piece.histograms {
            previous = previous.wrapping_add(h.zigzag()?);
            previous_start = previous_start.wrapping_add(h.zigzag()?);
            let decoded = Histogram::decode(&mut h.0).map_err(|_| Malformed("invalid histogram"))?;
            out.h.push(HistogramSample { t: previous, start: previous_start, h: decoded });
        }
        super::end(&h)
    }
}

/// Why a part was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotTaken {
    Malformed(Malformed),
    /// More series, or samples, than the limits allow.
    TooManySeries,
    TooManySamples,
}

impl From<Malformed> for NotTaken {
    fn from(e: Malformed) -> Self {
        Self::Malformed(e)
    }
}

/// One selection's encoded parts, and its sorted series.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    pub(crate) labels: Vec<Labels>,
    /// The index of each series' first piece in `pieces`.
    first: Vec<u32>,
    /// (part, index in it)
    pieces: Vec<(u32, u32)>,
    parts: Vec<Part>,
    samples: usize,
}

impl Parts {
    /// Adds the next part of this selection, within the remaining limits.
    pub(crate) fn push(
        &mut self,
        mut part: Part,
        series_max: usize,
        samples_max: usize,
    ) -> Result<(), NotTaken> {
        let number = u32::try_from(self.parts.len()).map_err(|_| Malformed("too many parts"))?;
        for (i, (labels, piece)) in std::mem::take(&mut part.labels).into_iter().zip(&part.pieces).enumerate()
        {
            if i == 0 && part.continues {
                if self.labels.last() != Some(&labels) {
                    return Err(Malformed("a continuation part starts with a different series").into());
                }
            } else {
                if self.labels.last().is_some_and(|last| *last >= labels) {
                    return Err(Malformed("series out of order").into());
                }
                if self.labels.len() >= series_max {
                    return Err(NotTaken::TooManySeries);
                }
                self.first.push(self.pieces.len() as u32);
                self.labels.push(labels);
            }
            self.samples += piece.all_floats() + piece.histograms as usize;
            if self.samples > samples_max.min(u32::MAX as usize) {
                return Err(NotTaken::TooManySamples);
            }
            self.pieces.push((number, i as u32));
        }
        self.parts.push(part);
        Ok(())
    }

    pub(crate) fn samples(&self) -> usize {
        self.samples
    }

    /// Bytes retained, excluding the decoded labels.
    pub(crate) fn bytes(&self) -> usize {
        self.parts.iter().map(Part::bytes).sum()
    }

    fn pieces(&self, series: usize) -> impl Iterator<Item = (&Part, Piece)> {
        let end = self.first.get(series + 1).map_or(self.pieces.len(), |&n| n as usize);
        let range = self.first.get(series).map_or(end, |&n| n as usize)..end;
        let found = self.pieces.get(range).unwrap_or_default();
        found.iter().filter_map(|&(part, piece)| {
            let part = self.parts.get(part as usize)?;
            Some((part, *part.pieces.get(piece as usize)?))
        })
    }

    /// The number of samples of a series. A histogram counts as 16.
    pub(crate) fn estimate(&self, series: usize) -> usize {
        self.pieces(series).map(|(_, p)| p.all_floats() + p.histograms as usize * HISTOGRAM_WEIGHT).sum()
    }

    /// Decodes a range of the series with their samples.
    pub(crate) fn read(&self, series: Range<usize>) -> Result<SeriesSet, Malformed> {
        let (mut set, mut all, mut buf) = (SeriesSet::new(), SeriesBuf::default(), ChunkBuf::default());
        // The samples of all series are decoded into the columns that the set takes over.
        let floats = series.clone().flat_map(|i| self.pieces(i)).map(|(_, piece)| piece.all_floats()).sum();
        all.t.reserve_exact(floats);
        all.v.reserve_exact(floats);
        let mut h_offsets = vec![0];
        for i in series {
            let before = all.len();
            for (part, piece) in self.pieces(i) {
                part.read(piece, &mut buf, &mut all)?;
            }
            if let Some(labels) = self.labels.get(i).filter(|_| all.len() > before) {
                set.labels.push(labels.clone());
                set.offsets.push(all.t.len() as u32);
                h_offsets.push(all.h.len() as u32);
            }
        }
        if !all.h.is_empty() {
            set.h_offsets = h_offsets;
        }
        Ok(SeriesSet { t: all.t, v: all.v, start: all.start, h: all.h, ..set })
    }
}
