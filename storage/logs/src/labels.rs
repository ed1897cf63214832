//! The labels of a block's streams, stored by name. A selector or a grouping decodes only the names that it reads.
//!
//! Streams are cut into batches. `v` is a varint, and `s` one with that many bytes after it:
//! ```text
//! batch    v streams | v bytes of their labels | s columns, in order of name { s name, s zstd frame }
//! frame    v values { s value } | stretches { v streams without the label, v streams with one value, v its number or 0 for the next new one }
//! ```

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;
use hashbrown::HashMap;
use sextant_model::{Labels, Matcher, varint};
use sextant_shard::encoding::{Reader, put_bytes};
use sextant_storage::{Result, RowGroupCutter, decompress};

use crate::encode::ColumnEncoder;

/// One line needs the labels of its whole batch.
pub(crate) const BATCH_STREAMS: usize = 1 << 10;
/// A write with more than this in one stream's labels would not fit into the WAL.
const BATCH_BYTES_MAX: usize = 64 << 20;

pub(crate) struct LabelColumns {
    pub batches: Vec<Batch>,
}

/// Consecutive streams. Its methods return `None` if a column is invalid.
pub(crate) struct Batch {
    pub streams: Range<u32>,
    pub label_bytes: usize,
    columns: Bytes,
}

/// The values of one name in a batch.
#[derive(Default)]
struct Column<'a> {
    values: Vec<&'a [u8]>,
    /// Streams by their position in the batch, with the position of their value.
    stretches: Vec<(Range<usize>, usize)>,
}

impl<'a> Column<'a> {
    fn encode(&self) -> Vec<u8> {
        let (mut out, mut end, mut seen) = (Vec::new(), 0, 0);
        varint::put(&mut out, self.values.len() as u64);
        self.values.iter().for_each(|value| put_bytes(&mut out, value));
        for (streams, value) in &self.stretches {
            let code = if *value == seen { 0 } else { value + 1 };
            for number in [streams.start - end, streams.len(), code] {
                varint::put(&mut out, number as u64);
            }
            (end, seen) = (streams.end, seen.max(value + 1));
        }
        out
    }

    fn decode(frame: &'a [u8], streams: usize) -> Option<Self> {
        let r = &mut Reader(frame);
        let count = r.count(1).ok().filter(|count| *count <= streams)?;
        let mut column = Self { values: Vec::with_capacity(count), stretches: Vec::with_capacity(count) };
        for _ in 0..count {
            column.values.push(r.bytes().ok()?);
        }
        let (mut end, mut seen) = (0, 0);
        while !r.0.is_empty() {
            let mut number = || varint::get(&mut r.0).filter(|n| *n <= streams as u64).map(|n| n as usize);
            let start = end + number()?;
            end = start + number()?;
            let value = number()?.checked_sub(1).unwrap_or(seen);
            seen = seen.max(value + 1);
            column
                .stretches
                .push((start < end && end <= streams && value < count).then_some((start..end, value))?);
        }
        Some(column)
    }
}

impl LabelColumns {
    /// Appends the batches of the next streams.
    pub fn encode(streams: &[&Labels], encoder: &mut ColumnEncoder, out: &mut Vec<u8>) -> Result<()> {
        for batch in RowGroupCutter::new(BATCH_STREAMS).cut(streams, |labels| labels.as_bytes().len()) {
            let mut columns = BTreeMap::<&[u8], (Column<'_>, HashMap<&[u8], usize>)>::new();
            for (stream, labels) in batch.iter().enumerate() {
                for (name, value) in labels.iter_bytes() {
                    let (Column { values, stretches }, numbers) = columns.entry(name).or_default();
                    match stretches.last_mut() {
                        Some((last, number)) if last.end == stream && values[*number] == value => {
                            last.end += 1
                        }
                        _ => {
                            let number = numbers.entry(value).or_insert_with(|| {
                                values.push(value);
                                values.len() - 1
                            });
                            stretches.push((stream..stream + 1, *number));
                        }
                    }
                }
            }
            let mut encoded = Vec::new();
            for (name, (column, _)) in columns {
                put_bytes(&mut encoded, name);
                put_bytes(&mut encoded, &encoder.compress(&column.encode())?);
            }
            varint::put(out, batch.len() as u64);
            varint::put(out, batch.iter().map(|labels| labels.as_bytes().len() as u64).sum());
            put_bytes(out, &encoded);
        }
        Ok(())
    }

    /// Returns `None` if the batches are invalid. Their columns stay compressed.
    pub fn decode(bytes: &Bytes) -> Option<Self> {
        let (r, mut batches, mut first) = (&mut Reader(bytes), Vec::new(), 0_u32);
        while !r.0.is_empty() {
            let end = first.checked_add(r.varint().ok().filter(|n| *n <= BATCH_STREAMS as u64)? as u32)?;
            let label_bytes = r.varint().ok().filter(|n| *n <= BATCH_BYTES_MAX as u64)? as usize;
            let columns = r.bytes().ok()?;
            let mut rest = Reader(columns);
            while !rest.0.is_empty() {
                rest.text().and(rest.bytes()).ok()?;
            }
            batches.push(Batch { streams: first..end, label_bytes, columns: bytes.slice_ref(columns) });
            first = end;
        }
        Some(Self { batches })
    }

    pub fn streams(&self) -> usize {
        self.batches.last().map_or(0, |last| last.streams.end as usize)
    }

    /// Approximate size in bytes.
    pub fn memory(&self) -> usize {
        self.batches.iter().map(|batch| size_of::<Batch>() + batch.columns.len()).sum()
    }

    /// The names of all labels, with repetitions.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.batches.iter().flat_map(Batch::frames).map(|(name, _)| name)
    }
}

impl Batch {
    fn frames(&self) -> impl Iterator<Item = (&str, &[u8])> {
        let mut r = Reader(&self.columns);
        std::iter::from_fn(move || r.text().ok().zip(r.bytes().ok()))
    }

    /// The ids of the streams that all matchers accept.
    pub fn matching(&self, matchers: &[Matcher]) -> Option<Vec<u32>> {
        let frame = |matcher: &Matcher| self.frames().find(|(name, _)| *name == matcher.name).map(|it| it.1);
        let mut tests = Vec::from_iter(matchers.iter().map(|matcher| (frame(matcher), matcher)));
        // A namespace rules out most batches before their pods are decoded.
        tests.sort_by_key(|(frame, _)| frame.map(<[u8]>::len));
        let mut is_left = vec![true; self.streams.len()];
        for (frame, matcher) in tests {
            let frame = frame.map(|frame| decompress(frame, BATCH_BYTES_MAX)).transpose().ok()?;
            let column = match &frame {
                Some(frame) => Column::decode(frame, is_left.len())?,
                None => Column::default(),
            };
            let mut passes = vec![matcher.matches_empty(); is_left.len()];
            let mut known = vec![None; column.values.len()];
            for (streams, value) in column.stretches {
                if is_left[streams.clone()].contains(&true) {
                    let test = || Some(matcher.matches(str::from_utf8(column.values[value]).ok()?));
                    known[value] = known[value].or_else(test);
                    passes[streams].fill(known[value]?);
                }
            }
            is_left.iter_mut().zip(passes).for_each(|(is_left, passes)| *is_left &= passes);
            if !is_left.contains(&true) {
                return Some(Vec::new());
            }
        }
        Some(self.streams.clone().zip(is_left).filter(|(_, is_left)| *is_left).map(|(id, _)| id).collect())
    }

    /// The wanted labels of some of its streams, whose ids ascend. Each set comes with the number of streams in a row that have it.
    pub fn labels(&self, ids: &[u32], is_wanted: impl Fn(&str) -> bool) -> Option<Vec<(Labels, usize)>> {
        let frames = self.frames().filter(|(name, _)| is_wanted(name));
        let frames = frames.map(|(name, frame)| Some((name, decompress(frame, BATCH_BYTES_MAX).ok()?)));
        let frames: Vec<_> = frames.collect::<Option<_>>()?;
        let columns =
            frames.iter().map(|(name, frame)| Some((*name, Column::decode(frame, self.streams.len())?)));
        let columns: Vec<_> = columns.collect::<Option<_>>()?;

        // A set ends where a stretch begins or ends.
        let mut is_border = vec![false; self.streams.len() + 1];
        for (streams, _) in columns.iter().flat_map(|(_, column)| &column.stretches) {
            (is_border[streams.start], is_border[streams.end]) = (true, true);
        }
        let (mut counts, mut sets_before) = (Vec::<usize>::new(), Vec::with_capacity(is_border.len()));
        let (mut ids, mut has_ended) = (ids.iter().peekable(), true);
        for (id, is_border) in (self.streams.start..).zip(is_border) {
            sets_before.push(counts.len());
            has_ended |= is_border;
            if ids.next_if_eq(&&id).is_some() {
                counts.extend(std::mem::take(&mut has_ended).then_some(0));
                *counts.last_mut()? += 1;
            }
        }

        let pairs = columns.iter().flat_map(|(name, column)| {
            let sets = |streams: &Range<usize>| sets_before[streams.start]..sets_before[streams.end];
            column.stretches.iter().map(move |(streams, value)| (sets(streams), name, column.values[*value]))
        });
        let (mut sizes, mut room) = (vec![0; counts.len()], self.label_bytes);
        for (sets, name, value) in pairs.clone() {
            room = room.checked_sub(sets.len() * (name.len() + value.len()))?;
            sizes[sets].iter_mut().for_each(|size| *size += name.len() + value.len() + 2);
        }
        let mut encoded = Vec::from_iter(sizes.into_iter().map(Vec::with_capacity));
        for (sets, name, value) in pairs {
            for out in &mut encoded[sets] {
                put_bytes(out, name.as_bytes());
                put_bytes(out, value);
            }
        }
        let sets = encoded.into_iter().map(|set| Labels::from_canonical(set.into_boxed_slice().into()).ok());
        sets.zip(counts).map(|(labels, count)| Some((labels?, count))).collect()
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};
    use sextant_model::MatchOp;

    use super::*;
    use crate::LogBlockOptions;

    #[test]
    fn selectors_and_projections_agree_with_the_labels() {
        let mut encoder = ColumnEncoder::new(&LogBlockOptions::default()).unwrap();
        for seed in 0..12 {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut labels = |_| {
                let pairs = [("app", 3, 0.9), ("pod", 2000, 0.99), ("rare", 2, 0.002), ("zone", 1, 0.5)].map(
                    |(name, values, share)| {
                        rng.random_bool(share).then(|| {
                            (name, "é".repeat(seed as usize * 9) + &rng.random_range(0..values).to_string())
                        })
                    },
                );
                Labels::from_pairs(pairs.into_iter().flatten()).unwrap()
            };
            let mut all = Vec::from_iter((0..[1, 70, 2500][seed as usize % 3]).map(&mut labels));
            if seed % 2 == 0 {
                all.sort();
            }
            let mut bytes = Vec::new();
            LabelColumns::encode(&Vec::from_iter(&all), &mut encoder, &mut bytes).unwrap();
            let columns = LabelColumns::decode(&bytes.into()).unwrap();
            let regex = |name: &str, op, pattern: &str| Matcher::new(name, op, pattern).unwrap();
            let selectors = [
                vec![],
                vec![Matcher::equal("zone", ""), regex("pod", MatchOp::Regex, ".*7")],
                vec![regex("app", MatchOp::NotRegex, ".*1"), Matcher::equal("absent", "")],
                vec![regex("rare", MatchOp::Regex, ".+")],
                vec![Matcher::equal("absent", "x")],
            ];
            for (matchers, names) in
                selectors.iter().flat_map(|it| ["", "app zone", "app pod rare zone"].map(|names| (it, names)))
            {
                let mut found = Vec::new();
                for batch in &columns.batches {
                    let ids = batch.matching(matchers).unwrap();
                    let sets = batch.labels(&ids, |name| names.contains(name)).unwrap();
                    found.extend(
                        ids.into_iter().zip(sets.into_iter().flat_map(|(set, count)| vec![set; count])),
                    );
                }
                let passes =
                    |labels: &Labels| matchers.iter().all(|m| m.matches(labels.get(&m.name).unwrap_or("")));
                let expected = (0..).zip(&all).filter(|(_, labels)| passes(labels));
                let expected = expected.map(|(id, labels)| (id, labels.filter(|name| names.contains(name))));
                assert!(expected.eq(found), "seed {seed}, {matchers:?}, {names}");
            }
        }
    }
}
