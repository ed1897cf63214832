//! A decoder for remote write 2.0, in which label names and values are indexes into a symbol table.
//!
//! Each symbol is hashed once. A series' spelling is its symbols in the order sent, and the cache key is the hash of
//! their hashes, like the hash of the label bytes in 1.0. A cached series needs no validation, copying or allocation.
//! Repeated symbols can expand a few bytes into a lot of text, so the expanded size is counted and limited.

use std::ops::Range;

use sextant_model::{ErrorClass, METRIC_NAME, MetricType};

use super::{
    Context,
    parts::{push_exemplar, push_histogram},
    reader::{PIECE_BYTES, PIECE_BYTES_MAX, SERIES_TOO_LARGE},
};
use crate::{
    canonical::{Pairs, put_text, show_pairs},
    identity::{Form, KeyedHash},
    metadata,
    rows::{LabelForm, NO_ENTRY, REFUSED, RowSample, Rows},
    wire::{Field, Wire, WireError, varint, wire_error},
};

/// Reads the symbols of a request, which need not come first.
pub(super) fn read_symbols(
    input: &[u8],
    rows: &mut Rows,
    mut reserve: impl FnMut(usize) -> bool,
) -> Result<(), WireError> {
    /// Symbols that one reservation covers, each with a range, spare capacity and a hash.
    const STEP: usize = 1024;
    const SYMBOL_BYTES: usize = 32;
    rows.symbols.clear();
    let (mut wire, mut looks_like_v1) = (Wire::new(input, 0..input.len()), false);
    while let Some((number, field)) = wire.next()? {
        looks_like_v1 |= matches!((number, &field), (1 | 3, Field::Bytes(_)));
        if let (4, Field::Bytes(r)) = (number, field) {
            if rows.symbols.len().is_multiple_of(STEP) && !reserve(STEP * SYMBOL_BYTES) {
                return Err(wire_error("symbol table does not fit in memory", r.start));
            }
            rows.symbols.push((r.start as u32, r.len() as u32));
        }
    }
    // Parsed as 2.0, a 1.0 request has only reserved fields. It would be acknowledged and its data lost.
    if looks_like_v1 && rows.symbols.is_empty() {
        return Err(wire_error(
            "found 1.0 fields and no symbols: set the content type to application/x-protobuf",
            0,
        ));
    }
    if let Some(&(at, 1..)) = rows.symbols.first() {
        return Err(wire_error("the first symbol must be the empty string", at as usize));
    }
    let hash = KeyedHash::of(Form::V2Symbol);
    rows.symbol_hashes.clear();
    rows.symbol_hashes
        .extend(rows.symbols.iter().map(|&r| hash.hash(crate::rows::slice(input, r)).to_le_bytes()));
    Ok(())
}

/// Reads rows from `start` until they are full or a long series is next. Returns the position where it stopped.
pub(super) fn walk(
    input: &[u8],
    start: usize,
    context: &Context<'_>,
    rows: &mut Rows,
    is_piece: bool,
) -> Result<usize, WireError> {
    let (symbols, symbol_hashes) =
        (std::mem::take(&mut rows.symbols), std::mem::take(&mut rows.symbol_hashes));
    let mut walker = Walker {
        input,
        context,
        symbols: &symbols,
        symbol_hashes: &symbol_hashes,
        refs: Vec::new(),
        hashes: Vec::new(),
        is_piece,
        last_family: None,
        last: NO_ENTRY,
        predicted: NO_ENTRY,
    };
    let mut wire = Wire::new(input, start..input.len());
    let end = loop {
        let at = wire.pos();
        match wire.next()? {
            Some((5, Field::Bytes(m))) if rows.is_full() || m.len() > PIECE_BYTES && !is_piece => break at,
            Some((5, Field::Bytes(m))) => walker.series(m, rows)?,
            Some(_) => {}
            None => break at,
        }
    };
    (rows.symbols, rows.symbol_hashes) = (symbols, symbol_hashes);
    Ok(end)
}

const VALUE_TAG: u8 = 1 << 3 | 1;
const TIMESTAMP_TAG: u8 = 2 << 3;

/// Maximum references per series. Each takes twenty bytes of memory but as little as one byte in the request.
const REFS_MAX: usize = 200_000;

struct Walker<'a> {
    input: &'a [u8],
    context: &'a Context<'a>,
    symbols: &'a [(u32, u32)],
    symbol_hashes: &'a [[u8; 16]],
    /// Scratch buffer, reused across series.
    refs: Vec<u32>,
    /// Scratch buffer for the hashes of a series' symbols.
    hashes: Vec<u8>,
    /// The message is a piece of a series, whose samples may be in other pieces.
    is_piece: bool,
    /// Name and metadata of the previous series, which is usually in the same family.
    last_family: Option<(u32, Metadata)>,
    /// The cache entry of the previous series.
    last: u32,
    /// The entry expected next.
    predicted: u32,
}

/// A metadata message, with its symbol references unresolved.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Metadata {
    metric_type: MetricType,
    help: u32,
    unit: u32,
}

impl<'a> Walker<'a> {
    fn series(&mut self, message: Range<usize>, rows: &mut Rows) -> Result<(), WireError> {
        let input = self.input;
        let row = rows.series.len() as u32;
        let before = (rows.samples.len(), rows.histograms.len(), rows.refused.items);
        let exemplars_before = rows.exemplars.len() as u64 + rows.exemplars_dropped;
        // Items refer to their row, but its labels are known only after the whole message is read.
        rows.push_miss((0, 0), LabelForm::SpilledPairs, 0);
        let mut refs = std::mem::take(&mut self.refs);
        refs.clear();
        let (mut sent, mut created) = (Metadata::default(), 0);
        let mut wire = Wire::new(input, message);
        while let Some((number, field)) = wire.next()? {
            match (number, field) {
                (1, Field::Bytes(packed)) => unpack(input, packed, &mut refs)?,
                (1, Field::Varint(n)) => refs.push(clamp(n)),
                (2, Field::Bytes(m)) => {
                    let (t, v, start) = sample(input, m)?;
                    rows.samples.push(RowSample { row, t, v, start });
                }
                (3, Field::Bytes(m)) => {
                    let at = m.start;
                    let show = || self.resolve(&refs).map(|p| show_pairs(&p)).unwrap_or_default();
                    push_histogram(&input[m], at, row, rows, show)?;
                }
                (4, Field::Bytes(m)) => self.exemplar(m, row, rows)?,
                (5, Field::Bytes(m)) => sent = numbers(input, m)?,
                (6, Field::Varint(n)) => created = n as i64,
                _ => {}
            }
        }
        let of_histograms = rows.histograms[before.1..].iter_mut().map(|h| &mut h.start);
        for start in rows.samples[before.0..].iter_mut().map(|s| &mut s.start).chain(of_histograms) {
            if *start == 0 {
                *start = created;
            }
        }
        let has_values =
            self.is_piece || before != (rows.samples.len(), rows.histograms.len(), rows.refused.items);
        let has_exemplars = rows.exemplars.len() as u64 + rows.exemplars_dropped > exemplars_before;
        rows.pop_row();
        let finished = self.finish(&refs, sent, has_values, has_exemplars, rows);
        if let Err((series, reason)) = finished {
            rows.push_miss((0, 0), LabelForm::SpilledPairs, 0);
            rows.misses.pop();
            rows.series[row as usize].sent = REFUSED;
            rows.refused.push(ErrorClass::BadRequest, || (series, reason));
        }
        self.refs = refs;
        Ok(())
    }

    /// Adds the series' metadata, and its row if it has anything to store. The error is the formatted series and the
    /// reason.
    fn finish(
        &mut self,
        refs: &[u32],
        sent: Metadata,
        has_values: bool,
        has_exemplars: bool,
        rows: &mut Rows,
    ) -> Result<(), (String, String)> {
        let by_refs = || format!("{refs:?}").replace(',', "");
        let Some(size) = self.spell(refs) else {
            let reason = self.resolve(refs).err().unwrap_or_default();
            return Err((by_refs(), format!("parsing labels for series {}: {reason}", by_refs())));
        };
        let symbol = |what: &str, r: u32| {
            let outside =
                || format!("metadata {what} {r} outside of symbols table (size {})", self.symbols.len());
            // Older clients send no metadata, and may send no symbols at all.
            if r == 0 { Ok(&[][..]) } else { self.symbol(r).ok_or_else(outside) }
        };
        let texts = symbol("help_ref", sent.help).and_then(|help| Ok((help, symbol("unit_ref", sent.unit)?)));
        let (help, unit) =
            texts.map_err(|e| (by_refs(), format!("parsing metadata for series {}: {e}", by_refs())))?;
        let has_metadata = sent.metric_type != MetricType::Unknown || !help.is_empty() || !unit.is_empty();
        if !has_values && (has_exemplars || !has_metadata) {
            let shown = self.resolve(refs).map(|pairs| show_pairs(&pairs)).unwrap_or_default();
            let reason =
                format!("TimeSeries must contain at least one sample or histogram for series {shown}");
            return Err((shown, reason));
        }
        if has_metadata || !has_values {
            let is_name = |pair: &&[u32; 2]| self.symbol(pair[0]) == Some(METRIC_NAME.as_bytes());
            let name_ref = refs.as_chunks::<2>().0.iter().find(is_name).map_or(0, |pair| pair[1]);
            let name = self.symbol(name_ref).unwrap_or_default();
            if has_metadata && !name.is_empty() && self.last_family != Some((name_ref, sent)) {
                let content = (sent.metric_type, help, unit);
                let Context { memory, sender, epochs, .. } = *self.context;
                let label = |wanted: &str| {
                    let pair = refs
                        .as_chunks::<2>()
                        .0
                        .iter()
                        .find(|pair| self.symbol(pair[0]) == Some(wanted.as_bytes()))?;
                    std::str::from_utf8(self.symbol(pair[1])?).ok()
                };
                let is_placed = metadata::push(memory, sender, epochs, name, content, label, rows);
                self.last_family = (!is_placed).then_some((name_ref, sent));
            }
            if !has_values && !name.is_empty() {
                return Ok(());
            }
        }
        rows.text_bytes = rows.text_bytes.saturating_add(size);
        if size > PIECE_BYTES_MAX {
            return Err((String::new(), SERIES_TOO_LARGE.to_owned()));
        }
        if self.context.type_and_unit_labels {
            self.push_pairs(refs, sent.metric_type, unit, rows);
        } else {
            let labels = (rows.refs.len() as u32, refs.len() as u32);
            rows.refs.extend_from_slice(refs);
            self.push(KeyedHash::of(Form::V2).hash(&self.hashes), labels, LabelForm::Symbols, rows);
        }
        Ok(())
    }

    /// Concatenates the hashes of a series' symbols and returns the length of its spelling. Returns `None` if the
    /// references do not form valid pairs.
    fn spell(&mut self, refs: &[u32]) -> Option<usize> {
        self.hashes.clear();
        let mut size = 0;
        for &r in refs {
            self.hashes.extend_from_slice(self.symbol_hashes.get(r as usize)?);
            size += self.symbols[r as usize].1 as usize + 2;
        }
        refs.len().is_multiple_of(2).then_some(size)
    }

    /// Adds a row with type and unit labels besides its symbols. The pairs are written to the spill buffer.
    fn push_pairs(&mut self, refs: &[u32], metric_type: MetricType, unit: &'a [u8], rows: &mut Rows) {
        let mut pairs = self.resolve(refs).unwrap_or_default();
        if metric_type != MetricType::Unknown {
            replace(&mut pairs, b"__type__", metric_type.as_str().as_bytes());
        }
        if !unit.is_empty() {
            replace(&mut pairs, b"__unit__", unit);
        }
        let start = rows.spill.len();
        for (name, value) in &pairs {
            put_text(&mut rows.spill, name);
            put_text(&mut rows.spill, value);
        }
        let labels = (start as u32, (rows.spill.len() - start) as u32);
        let hash = KeyedHash::of(Form::V2Pairs).hash(&rows.spill[start..]);
        self.push(hash, labels, LabelForm::SpilledPairs, rows);
    }

    /// Adds a row. As in 1.0, the entry is predicted from the previous series: consecutive entries are adjacent in
    /// memory, whereas a hash table lookup would miss the CPU cache.
    fn push(&mut self, hash: u128, labels: (u32, u32), form: LabelForm, rows: &mut Rows) {
        let (identities, len) = (self.context.identities, labels.1 as usize);
        let is_predicted =
            identities.raw_len(self.predicted) == Some(len) && identities.is(self.predicted, hash);
        let raw = if is_predicted { Some(self.predicted) } else { identities.find_raw(hash, len) };
        match raw {
            Some(raw) => {
                identities.link(self.last, raw);
                (self.last, self.predicted) = (raw, identities.next(raw));
                rows.push_placed(raw, identities.place(raw, self.context.epochs), labels, form);
            }
            None => {
                self.last = NO_ENTRY;
                rows.push_miss(labels, form, hash);
            }
        }
    }

    fn symbol(&self, r: u32) -> Option<&'a [u8]> {
        self.symbols.get(r as usize).map(|&range| crate::rows::slice(self.input, range))
    }

    /// Resolves references to label pairs.
    fn resolve(&self, refs: &[u32]) -> Result<Pairs<'a>, String> {
        if !refs.len().is_multiple_of(2) {
            return Err(format!("invalid labelRefs length {}", refs.len()));
        }
        let mut pairs = Vec::with_capacity(refs.len() / 2 + 2);
        for pair in refs.as_chunks::<2>().0 {
            let Some(found) = self.symbol(pair[0]).zip(self.symbol(pair[1])) else {
                let (name, value, size) = (pair[0], pair[1], self.symbols.len());
                return Err(format!(
                    "labelRefs {name} (name) = {value} (value) outside of symbols table (size {size})"
                ));
            };
            pairs.push(found);
        }
        Ok(pairs)
    }

    fn exemplar(&self, message: Range<usize>, row: u32, rows: &mut Rows) -> Result<(), WireError> {
        let mut wire = Wire::new(self.input, message);
        let (mut refs, mut v, mut t) = (Vec::new(), 0.0, 0);
        while let Some((number, field)) = wire.next()? {
            match (number, field) {
                (1, Field::Bytes(packed)) => unpack(self.input, packed, &mut refs)?,
                (1, Field::Varint(n)) => refs.push(clamp(n)),
                (2, Field::Fixed64(bits)) => v = f64::from_bits(bits),
                (3, Field::Varint(n)) => t = n as i64,
                _ => {}
            }
        }
        match self.resolve(&refs) {
            Ok(mut pairs) => push_exemplar(row, t, v, &mut pairs, rows),
            Err(_) => rows.exemplars_dropped += 1,
        }
        Ok(())
    }
}

fn replace<'a>(pairs: &mut Pairs<'a>, name: &'static [u8], value: &'a [u8]) {
    pairs.retain(|(n, _)| *n != name);
    pairs.push((name, value));
}

/// Saturates a number that is too large for a reference, so that it is outside any symbol table.
fn clamp(n: u64) -> u32 {
    u32::try_from(n).unwrap_or(u32::MAX)
}

fn unpack(input: &[u8], packed: Range<usize>, refs: &mut Vec<u32>) -> Result<(), WireError> {
    let mut rest = &input[packed.clone()];
    while !rest.is_empty() {
        if refs.len() > REFS_MAX {
            return Err(wire_error("too many labels in a series", packed.start));
        }
        let (n, len) = varint(rest).map_err(|reason| wire_error(reason, packed.end - rest.len()))?;
        refs.push(clamp(n));
        rest = &rest[len..];
    }
    Ok(())
}

#[inline]
fn sample(input: &[u8], message: Range<usize>) -> Result<(i64, f64, i64), WireError> {
    // Fast path for the usual layout: value, then timestamp.
    if let [VALUE_TAG, rest @ ..] = &input[message.clone()]
        && let Some((bits, [TIMESTAMP_TAG, rest @ ..])) = rest.split_first_chunk::<8>()
        && let Ok((t, len)) = varint(rest)
        && len == rest.len()
    {
        return Ok((t as i64, f64::from_le_bytes(*bits), 0));
    }
    let mut wire = Wire::new(input, message);
    let (mut v, mut t, mut start) = (0.0, 0, 0);
    while let Some((number, field)) = wire.next()? {
        match (number, field) {
            (1, Field::Fixed64(bits)) => v = f64::from_bits(bits),
            (2, Field::Varint(n)) => t = n as i64,
            (3, Field::Varint(n)) => start = n as i64,
            _ => {}
        }
    }
    Ok((t, v, start))
}

fn numbers(input: &[u8], message: Range<usize>) -> Result<Metadata, WireError> {
    let mut wire = Wire::new(input, message);
    let mut out = Metadata::default();
    while let Some((number, field)) = wire.next()? {
        match (number, field) {
            (1, Field::Varint(n)) => out.metric_type = MetricType::from_number(n as i64),
            (3, Field::Varint(n)) => out.help = clamp(n),
            (4, Field::Varint(n)) => out.unit = clamp(n),
            _ => {}
        }
    }
    Ok(out)
}
