//! The sidecar index of a log block. Maps streams to rows, templates to pages, and words and IDs to row groups.
//!
//! An open block keeps these sections (`v` is a LEB128 varint, `z` a zigzag varint):
//! ```text
//! runs       v row groups { v rows, z group's first time,
//!                           v runs { v stream, v rows, v bytes, z first − group's first, v last − first } }, times in ns
//! templates  v templates { v rows, v pages { v delta } }
//! minutes    per row group { v length, the counts of `minutes` }
//! buckets    those of the hash table, see `hashes`
//! directory  per row group, that of its word index; empty if none has one
//! words      see `word_list`
//! ```
//! They are in the [summary](crate::summary), and the object `index` has what is read on demand: the entries of the hash table, and
//! then the frames of the [word indexes](crate::words). For earlier formats, see [`v3`].
//!
//! The sidecar holds nothing that is not also in the tables, but the reader needs it to open a block.

mod hashes;
pub(crate) mod v3;
mod word_list;

use std::ops::Range;

use bytes::Bytes;
use sextant_model::varint;
use sextant_shard::encoding::{Reader, put_bytes};

use self::{hashes::Tokens, word_list::PackedWords};
pub(crate) use self::{
    hashes::{encode_tokens, token},
    word_list::{WordList, Words},
};
use crate::{minutes, words::WordIndex};

/// Consecutive rows of one stream in a row group, in time order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The stream's number among those of the reader, or its ID in the block.
    pub stream: u32,
    /// Its first row within the row group.
    pub start: u32,
    /// Number of rows.
    pub rows: u32,
    /// Total size of the lines in bytes.
    pub bytes: u64,
    /// First timestamp, nanoseconds.
    pub min_ns: i64,
    /// Last timestamp.
    pub max_ns: i64,
}

impl Run {
    /// Its rows within the row group.
    #[inline]
    pub fn span(&self) -> Range<u32> {
        self.start..self.start + self.rows
    }

    /// Whether its times overlap an inclusive range of nanoseconds.
    #[inline]
    pub fn overlaps(&self, (min_ns, max_ns): (i64, i64)) -> bool {
        self.min_ns <= max_ns && min_ns <= self.max_ns
    }

    /// Adds the sizes and times of another run.
    #[inline]
    pub fn extend(&mut self, other: &Self) {
        (self.rows, self.bytes) = (self.rows + other.rows, self.bytes.saturating_add(other.bytes));
        (self.min_ns, self.max_ns) = (self.min_ns.min(other.min_ns), self.max_ns.max(other.max_ns));
    }
}

/// A row group's runs, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupRuns {
    /// Number of rows in the group.
    pub rows: u32,
    /// First timestamp, nanoseconds.
    pub min_ns: i64,
    /// Last timestamp.
    pub max_ns: i64,
    /// The runs.
    pub runs: Vec<Run>,
}

/// The pages that contain a template's lines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TemplatePages {
    pub rows: u64,
    /// Ascending.
    pub pages: Vec<u32>,
}

/// The encoded sections.
pub(crate) struct Sections {
    pub runs: Bytes,
    pub templates: Bytes,
    pub minutes: Bytes,
    pub buckets: Bytes,
    pub directory: Bytes,
    pub words: Bytes,
    /// The offset of the hash table's entries in the object `index`.
    pub entries_at: u64,
}

impl Sections {
    pub fn new(
        groups: &[GroupRuns],
        templates: &[TemplatePages],
        minutes: &[Vec<u8>],
        buckets: Vec<u8>,
        word_indexes: &[Option<(WordIndex, Bytes)>],
        words: &Words,
    ) -> Self {
        let (mut counts, mut directory) = (Vec::new(), Vec::new());
        minutes.iter().for_each(|group| put_bytes(&mut counts, group));
        if word_indexes.iter().any(Option::is_some) {
            word_indexes
                .iter()
                .for_each(|index| WordIndex::encode(index.as_ref().map(|(own, _)| own), &mut directory));
        }
        Self {
            runs: encode_runs(groups).into(),
            templates: encode_templates(templates).into(),
            minutes: counts.into(),
            buckets: buckets.into(),
            directory: directory.into(),
            words: words.encode().into(),
            entries_at: 0,
        }
    }

    /// Returns `None` if one is invalid. The runs are checked when they are decoded.
    pub fn decode(self) -> Option<(Outline, RunTable)> {
        let tokens = Tokens::new(&self.buckets, self.entries_at)?;
        let outline = Outline {
            templates: decode_templates(&self.templates)?,
            words: PackedWords::decode(&self.words)?,
            word_indexes: WordIndex::decode_all(&self.directory, tokens.range().end)?,
            tokens,
        };
        Some((outline, RunTable { runs: self.runs, minutes: self.minutes }))
    }
}

/// The parts of a sidecar that an open block keeps as they are.
pub(crate) struct Outline {
    pub templates: Vec<TemplatePages>,
    pub words: PackedWords,
    /// By row group. Empty if none has one.
    pub word_indexes: Vec<Option<WordIndex>>,
    pub tokens: Tokens,
}

impl Outline {
    /// Approximate size in bytes.
    pub fn memory(&self) -> usize {
        self.templates.iter().map(|t| size_of_val(t) + size_of_val(&t.pages[..])).sum::<usize>()
            + self.word_indexes.iter().flatten().map(WordIndex::memory).sum::<usize>()
            + self.words.memory()
            + self.tokens.memory()
    }

    /// Whether its word indexes are those of these row groups.
    pub fn fits(&self, groups: &[GroupRuns]) -> bool {
        let fits = |(index, group): (&Option<WordIndex>, &GroupRuns)| {
            index.as_ref().is_none_or(|it| it.rows <= group.rows)
        };
        [0, groups.len()].contains(&self.word_indexes.len()) && self.word_indexes.iter().zip(groups).all(fits)
    }
}

/// The parts of a sidecar that grow with the streams. They stay encoded.
pub(crate) struct RunTable {
    runs: Bytes,
    /// Empty in blocks of older releases.
    minutes: Bytes,
}

impl RunTable {
    pub fn memory(&self) -> usize {
        self.runs.len() + self.minutes.len()
    }

    /// The row groups with the runs of some of the block's `streams`, and the counts of those runs. A run's stream is its position in
    /// `ids`. Returns `None` if the table is invalid.
    pub fn of_streams(&self, ids: &[u32], streams: usize) -> Option<(Vec<GroupRuns>, Vec<Vec<u8>>)> {
        // Zero is for the other streams, whose part of the memory is then never written.
        let mut positions = vec![0_u32; streams];
        (1..).zip(ids).for_each(|(position, id)| positions[*id as usize] = position);
        let (r, mut all_counts) = (&mut &self.runs[..], Reader(&self.minutes));
        let (mut groups, mut kept_counts) = (Vec::new(), Vec::new());
        for _ in 0..varint::count(r, 3)? {
            let (rows, min_ns) = (u32::try_from(varint::get(r)?).ok()?, varint::get_zigzag(r)?);
            let (count, counts) = (varint::count(r, 5)?, all_counts.bytes().unwrap_or_default());
            let mut group = GroupRuns {
                rows: 0,
                min_ns,
                max_ns: i64::MIN,
                runs: Vec::with_capacity(count.min(ids.len())),
            };
            let (mut kept, mut own) = (minutes::header(counts).to_vec(), 0..0);
            for _ in 0..count {
                let run = decode_run(r, min_ns, group.rows)?;
                (group.rows, group.max_ns) =
                    (group.rows.checked_add(run.rows)?, group.max_ns.max(run.max_ns));
                own = minutes::counts_of(counts, own.end, &run);
                if let Some(stream) = positions.get(run.stream as usize)?.checked_sub(1) {
                    group.runs.push(Run { stream, ..run });
                    kept.extend_from_slice(&counts[own.clone()]);
                }
            }
            group.runs.shrink_to_fit();
            groups.push((group.rows == rows).then_some(group)?);
            kept_counts.push(kept);
        }
        r.is_empty().then_some((groups, kept_counts))
    }
}

fn encode_runs(groups: &[GroupRuns]) -> Vec<u8> {
    let mut out = Vec::new();
    varint::put(&mut out, groups.len() as u64);
    for g in groups {
        varint::put(&mut out, u64::from(g.rows));
        varint::put_zigzag(&mut out, g.min_ns);
        varint::put(&mut out, g.runs.len() as u64);
        for r in &g.runs {
            varint::put(&mut out, u64::from(r.stream));
            varint::put(&mut out, u64::from(r.rows));
            varint::put(&mut out, r.bytes);
            varint::put_zigzag(&mut out, r.min_ns.wrapping_sub(g.min_ns));
            varint::put(&mut out, r.max_ns.wrapping_sub(r.min_ns) as u64);
        }
    }
    out
}

/// Decodes the run that begins at the row `start` of a row group, whose first time is `first_ns`.
#[inline]
fn decode_run(r: &mut &[u8], first_ns: i64, start: u32) -> Option<Run> {
    let stream = u32::try_from(varint::get(r)?).ok()?;
    let rows = u32::try_from(varint::get(r)?).ok()?;
    let bytes = varint::get(r)?;
    let min_ns = first_ns.wrapping_add(varint::get_zigzag(r)?);
    let max_ns = min_ns.wrapping_add(varint::get(r)? as i64);
    Some(Run { stream, start, rows, bytes, min_ns, max_ns })
}

fn encode_templates(templates: &[TemplatePages]) -> Vec<u8> {
    let mut out = Vec::new();
    varint::put(&mut out, templates.len() as u64);
    for t in templates {
        varint::put(&mut out, t.rows);
        varint::put(&mut out, t.pages.len() as u64);
        let mut last = 0;
        for &page in &t.pages {
            varint::put(&mut out, u64::from(page - last));
            last = page;
        }
    }
    out
}

fn decode_templates(mut r: &[u8]) -> Option<Vec<TemplatePages>> {
    let n = varint::count(&mut r, 2)?;
    let mut templates = Vec::with_capacity(n);
    for _ in 0..n {
        let rows = varint::get(&mut r)?;
        let count = varint::count(&mut r, 1)?;
        let mut pages = Vec::with_capacity(count);
        let mut last = 0u32;
        for _ in 0..count {
            last = last.checked_add(u32::try_from(varint::get(&mut r)?).ok()?)?;
            pages.push(last);
        }
        templates.push(TemplatePages { rows, pages });
    }
    r.is_empty().then_some(templates)
}
