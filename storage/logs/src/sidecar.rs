//! The sidecar index of a log block. Maps streams to rows, templates to pages, and words and IDs to row groups.
//!
//! Format (little-endian; `v` is a LEB128 varint, `z` a zigzag varint):
//! ```text
//! "SXLI" | u32 version | four times { u64 offset, u64 length }: runs, templates, words, tokens
//! runs       v row groups { v rows, z group's first time,
//!                           v runs { v stream, v rows, v bytes, z first − group's first, v last − first } }, times in ns
//! templates  v templates { v rows, v pages { v delta } }
//! directory  only in version 3, in the gap before the words: for each row group, that of its [word index](crate::words)
//! words      u8 completeness | v length of the decoded list (the words, each with a newline before and after) |
//!            zstd-compressed, per word: u8 prefix length shared with the previous word, remaining bytes, newline
//!            completeness: 0 partial, 3 complete, 4 complete with `0` for each run of digits; 1, 2: as 3, 4 without ID classes
//! minutes    optional, in the gap before the tokens: per row group { v length, the counts of `minutes` }
//! tokens     u8 hash bits h | u8 bucket bits b | u8 group bits g | u8 width w | 2^b + 1 times u32 bucket start |
//!            entries of w bytes, sorted: (the h − b lower bits of the hash) << g | row group
//! frames     only in version 3, after the tokens: those of the word indexes
//! ```
//! Only the upper h bits of a hash are stored, and the upper b of those select the bucket. Hashes can collide, so rows
//! are always rechecked.
//!
//! The sidecar holds nothing that is not also in the tables, but the reader needs it to open a block.

use std::{ops::Range, sync::OnceLock};

use bytes::Bytes;
use sextant_model::varint;
use sextant_storage::{Result, StorageError};

use crate::{format::LogFormat, words::WordIndex};

const MAGIC: &[u8; 4] = b"SXLI";
/// The versions of [`LogFormat::V3`] and earlier, and of [`LogFormat::V4`].
const VERSIONS: [u32; 2] = [2, 3];
/// Magic, version, sections.
pub(crate) const HEADER_BYTES: usize = 8 + 4 * 16;

/// Consecutive rows of one stream in a row group, in time order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The stream's ID in the block.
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
    pub fn span(&self) -> Range<u32> {
        self.start..self.start + self.rows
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

/// The parts of a sidecar that an open block keeps as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outline {
    pub templates: Vec<TemplatePages>,
    pub words: PackedWords,
    /// By row group. Empty if none has one.
    pub word_indexes: Vec<Option<WordIndex>>,
    pub tokens: Tokens,
}

impl Outline {
    /// Whether its word indexes are those of these row groups.
    pub fn fits(&self, groups: &[GroupRuns]) -> bool {
        let fits = |(index, group): (&Option<WordIndex>, &GroupRuns)| {
            index.as_ref().is_none_or(|it| it.rows <= group.rows)
        };
        [0, groups.len()].contains(&self.word_indexes.len()) && self.word_indexes.iter().zip(groups).all(fits)
    }
}

/// The parts of a sidecar that grow with the streams.
pub(crate) struct RunTable {
    section: Bytes,
    /// The offset in the sidecar at which that ends.
    end: u64,
    /// The encoded counts of each row group. Empty in blocks of older releases.
    pub minutes: Vec<Vec<u8>>,
}

impl RunTable {
    /// Passes on each run, after the number of its row group and before its bytes in the sidecar. Returns the row groups without their
    /// runs, or `None` if the table is invalid or `each` fails.
    pub fn walk(&self, mut each: impl FnMut(usize, Run, Range<u64>) -> Option<()>) -> Option<Vec<GroupRuns>> {
        let (r, mut groups) = (&mut &self.section[..], Vec::new());
        for number in 0..varint::count(r, 3)? {
            let rows = u32::try_from(varint::get(r)?).ok()?;
            let (min_ns, mut max_ns, mut start) = (varint::get_zigzag(r)?, i64::MIN, 0u32);
            for _ in 0..varint::count(r, 5)? {
                let offset = self.end - r.len() as u64;
                let run = decode_run(r, min_ns, start)?;
                max_ns = max_ns.max(run.max_ns);
                start = start.checked_add(run.rows)?;
                each(number, run, offset..self.end - r.len() as u64)?;
            }
            groups.push((start == rows).then(|| GroupRuns { rows, min_ns, max_ns, runs: Vec::new() })?);
        }
        r.is_empty().then_some(groups)
    }

    /// The row groups with their runs.
    pub fn groups(&self) -> Option<Vec<GroupRuns>> {
        let mut all: Vec<Vec<Run>> = Vec::new();
        let mut groups = self.walk(|group, run, _| {
            all.resize_with(group + 1, Vec::new);
            all[group].push(run);
            Some(())
        })?;
        for (group, mut runs) in groups.iter_mut().zip(all) {
            runs.shrink_to_fit();
            group.runs = runs;
        }
        Some(groups)
    }
}

/// How complete a word list is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum WordList {
    /// Only some words.
    #[default]
    Some = 0,
    /// All words, with IDs replaced by their class.
    All = 3,
    /// All words, with `0` in place of each run of digits.
    Shapes = 4,
}

/// The words in string columns, for substring search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Words {
    /// Whether the list is complete.
    pub list: WordList,
    /// The words, each with a newline before and after.
    pub text: Vec<u8>,
}

/// A word list that is decoded when a search first needs it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PackedWords {
    list: WordList,
    packed: Vec<u8>,
    length: usize,
    words: OnceLock<Words>,
}

impl PackedWords {
    /// A list that cannot be decoded rules nothing out.
    pub fn get(&self) -> &Words {
        self.words.get_or_init(|| {
            let text = unpack_words(&self.packed, self.length);
            text.map_or_else(Words::default, |text| Words { list: self.list, text })
        })
    }

    /// Bytes once it is decoded.
    pub fn memory(&self) -> usize {
        self.packed.len() + self.length
    }
}

/// The token hash table, which is read on demand.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tokens {
    hash_bits: u32,
    bits: u32,
    group_bits: u32,
    width: usize,
    /// Offsets of its parts in the object.
    buckets: u64,
    entries: u64,
    end: u64,
}

/// Maximum number of bucket bits.
const BUCKET_BITS_MAX: u32 = 20;
/// Minimum hash bits. Fewer would give too many false positives.
const HASH_BITS_MIN: u32 = 22;
/// Size of the header before the buckets.
const TOKENS_HEADER: usize = 4;

/// Packs a token's hash and row group into one integer.
pub(crate) fn token(hash: u32, group: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(group)
}

/// Builds the hash table from sorted, unique [`token`]s. The upper `hash_bits` of each hash are valid.
pub(crate) fn encode_tokens(mut sorted: Vec<u64>, hash_bits: u32, groups: u32) -> Vec<u8> {
    // About 64 entries per bucket, so a lookup reads a few hundred bytes.
    let bits = (sorted.len() / 64).max(1).ilog2().min(BUCKET_BITS_MAX);
    let group_bits = 32 - groups.max(1).leading_zeros();
    // Round entries up to whole bytes and use the spare bits for the hash.
    let width = (HASH_BITS_MIN.max(bits) - bits + group_bits).div_ceil(8);
    let hash_bits = (width * 8 - group_bits + bits).min(hash_bits);
    let cut = u64::MAX << (64 - hash_bits) | u64::from(u32::MAX);
    sorted.iter_mut().for_each(|e| *e &= cut);
    // Truncation can make distinct hashes equal, so sort and deduplicate again.
    sorted.sort_unstable();
    sorted.dedup();
    let buckets = 1usize << bits;
    let mut out = Vec::with_capacity(TOKENS_HEADER + (buckets + 1) * 4 + sorted.len() * width as usize);
    out.extend_from_slice(&[hash_bits as u8, bits as u8, group_bits as u8, width as u8]);
    let mut next = 0;
    for bucket in 0..=buckets as u64 {
        while sorted.get(next).is_some_and(|e| (e >> 32) >> (32 - bits) < bucket) {
            next += 1;
        }
        out.extend_from_slice(&(next as u32).to_le_bytes());
    }
    for e in sorted {
        let lower = (e >> (64 - hash_bits)) & ((1 << (hash_bits - bits)) - 1);
        let entry = lower << group_bits | (e & u64::from(u32::MAX));
        out.extend_from_slice(&entry.to_le_bytes()[..width as usize]);
    }
    out
}

impl Tokens {
    /// Parses the section header, returning `None` if it is invalid. `at` is the section's range in the object.
    fn new(header: &[u8], at: &Range<u64>) -> Option<Self> {
        let [hash_bits, bits, group_bits, width] = *header.first_chunk::<TOKENS_HEADER>()?;
        let is_right = bits <= BUCKET_BITS_MAX as u8 && bits <= hash_bits && hash_bits <= 32;
        if !is_right || hash_bits == 0 || group_bits > 32 || !(1..=8).contains(&width) {
            return None;
        }
        let buckets = at.start + TOKENS_HEADER as u64;
        let entries = buckets + ((1u64 << bits) + 1) * 4;
        let (hash_bits, bits, group_bits) = (hash_bits.into(), bits.into(), group_bits.into());
        Some(Self { hash_bits, bits, group_bits, width: width.into(), buckets, entries, end: at.end })
    }

    /// Returns the byte range that holds the start and end of a hash's bucket.
    pub fn bucket(&self, hash: u32) -> Option<Range<u64>> {
        let bucket = u64::from(hash).checked_shr(32 - self.bits).unwrap_or(0);
        (self.end > self.entries).then(|| self.buckets + bucket * 4..self.buckets + bucket * 4 + 8)
    }

    /// Returns the byte range of a bucket's entries, given the bytes at [`Self::bucket`]'s range.
    pub fn entries(&self, bucket: &[u8]) -> Option<Range<u64>> {
        let (from, to) = (bucket.first_chunk()?, bucket.last_chunk()?);
        let at = |n: [u8; 4]| self.entries + u64::from(u32::from_le_bytes(n)) * self.width as u64;
        let range = at(*from)..at(*to);
        (range.start <= range.end && range.end <= self.end).then_some(range)
    }

    /// Decodes an entry into its hash within the bucket and its row group.
    fn entry(&self, e: &[u8]) -> (u64, u32) {
        let n = e.iter().rev().fold(0, |n: u64, &b| n << 8 | u64::from(b));
        (n >> self.group_bits, (n & ((1 << self.group_bits) - 1)) as u32)
    }

    /// Returns the row groups for a hash from its bucket's entries.
    pub fn groups(&self, hash: u32, entries: &[u8]) -> Vec<u32> {
        let wanted = u64::from(hash) >> (32 - self.hash_bits) & ((1 << (self.hash_bits - self.bits)) - 1);
        let all = entries.chunks_exact(self.width.max(1)).map(|e| self.entry(e));
        all.filter(|(hash, _)| *hash == wanted).map(|(_, group)| group).collect()
    }

    /// The number of stored bits per hash.
    pub fn hash_bits(&self) -> u32 {
        self.hash_bits
    }

    /// The number of entries.
    pub fn count(&self) -> usize {
        (self.end.saturating_sub(self.entries) as usize).checked_div(self.width).unwrap_or(0)
    }

    /// Decodes all entries of the section in [`token`] form. Used by merges.
    pub fn all(&self, section: &[u8]) -> Option<Vec<u64>> {
        let (buckets, entries) =
            section.get(TOKENS_HEADER..)?.split_at_checked(((1 << self.bits) + 1) * 4)?;
        let ends = buckets.as_chunks().0.iter().map(|c| u32::from_le_bytes(*c) as usize);
        let mut out = Vec::with_capacity(entries.len() / self.width);
        for (bucket, end) in ends.skip(1).enumerate() {
            while out.len() < end {
                let (lower, group) =
                    self.entry(entries.get(out.len() * self.width..(out.len() + 1) * self.width)?);
                let hash = (bucket as u64) << (self.hash_bits - self.bits) | lower;
                out.push(hash << (64 - self.hash_bits) | u64::from(group));
            }
        }
        Some(out)
    }
}

/// Writes a sidecar. Also returns how much of its start a reader needs to look up a token's entries.
pub(crate) fn encode(
    format: LogFormat,
    groups: &[GroupRuns],
    templates: &[TemplatePages],
    words: &Words,
    minutes: &[Vec<u8>],
    tokens: &[u8],
    word_indexes: &[Option<(WordIndex, Bytes)>],
) -> (Vec<u8>, usize) {
    let mut out = vec![0; HEADER_BYTES];
    out[..4].copy_from_slice(MAGIC);
    out[4..8].copy_from_slice(&VERSIONS[usize::from(format >= LogFormat::V4)].to_le_bytes());
    let mut sections = Vec::new();
    let mut end = |out: &Vec<u8>, start: usize| sections.push((start as u64, (out.len() - start) as u64));
    let start = out.len();
    encode_runs(groups, &mut out);
    end(&out, start);
    let start = out.len();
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
    end(&out, start);
    if word_indexes.iter().any(Option::is_some) {
        for index in word_indexes {
            WordIndex::encode(index.as_ref().map(|(directory, _)| directory), &mut out);
        }
    }

    let start = out.len();
    out.push(words.list as u8);
    varint::put(&mut out, words.text.len() as u64);
    out.extend_from_slice(&pack_words(&words.text));
    end(&out, start);
    for group in minutes {
        varint::put(&mut out, group.len() as u64);
        out.extend_from_slice(group);
    }
    let start = out.len();
    let frames = word_indexes.iter().flatten().map(|(_, frames)| frames);
    out.reserve_exact(tokens.len() + frames.clone().map(Bytes::len).sum::<usize>());
    out.extend_from_slice(tokens);
    end(&out, start);
    let before_entries = out.len() - entry_bytes(tokens);
    frames.for_each(|frames| out.extend_from_slice(frames));
    for (i, (offset, length)) in sections.into_iter().enumerate() {
        out[8 + i * 16..][..8].copy_from_slice(&offset.to_le_bytes());
        out[16 + i * 16..][..8].copy_from_slice(&length.to_le_bytes());
    }
    (out, before_entries)
}

/// Upper bound on the size of a word list. See `WORDS_MAX`, which limits it when words are collected.
const WORDS_BYTES_MAX: usize = 16 << 20;
const WORDS_LEVEL: i32 = 3;

fn pack_words(text: &[u8]) -> Vec<u8> {
    let (mut out, mut last): (Vec<u8>, &[u8]) = (Vec::with_capacity(text.len()), b"");
    for word in text.split(|&b| b == b'\n').filter(|w| !w.is_empty()) {
        let common = word.iter().zip(last).take(255).take_while(|(a, b)| a == b).count();
        out.push(common as u8);
        out.extend_from_slice(&word[common..]);
        out.push(b'\n');
        last = word;
    }
    // Can only fail for lack of memory.
    zstd::bulk::compress(&out, WORDS_LEVEL).unwrap_or_default()
}

fn unpack_words(packed: &[u8], length: usize) -> Option<Vec<u8>> {
    let packed = zstd::bulk::decompress(packed, 2 * length + 1).ok()?;
    let mut text = Vec::with_capacity(length);
    text.push(b'\n');
    let (mut rest, mut last) = (&packed[..], 1);
    while let Some((&common, behind)) = rest.split_first() {
        let end = behind.iter().position(|&b| b == b'\n')?;
        let start = text.len();
        let common = last..last + usize::from(common);
        if common.end > start || start + common.len() + end > length {
            return None;
        }
        text.extend_from_within(common);
        text.extend_from_slice(&behind[..=end]);
        (rest, last) = (&behind[end + 1..], start);
    }
    (text.len() == length).then_some(text)
}

fn encode_runs(groups: &[GroupRuns], out: &mut Vec<u8>) {
    varint::put(out, groups.len() as u64);
    for g in groups {
        varint::put(out, u64::from(g.rows));
        varint::put_zigzag(out, g.min_ns);
        varint::put(out, g.runs.len() as u64);
        for r in &g.runs {
            varint::put(out, u64::from(r.stream));
            varint::put(out, u64::from(r.rows));
            varint::put(out, r.bytes);
            varint::put_zigzag(out, r.min_ns.wrapping_sub(g.min_ns));
            varint::put(out, r.max_ns.wrapping_sub(r.min_ns) as u64);
        }
    }
}

/// Returns the section ranges from the object's first [`HEADER_BYTES`].
pub(crate) fn sections(object: &str, header: &[u8]) -> Result<[Range<u64>; 4]> {
    let bad = |reason: &str| StorageError::corrupt(object, reason);
    if header.len() < HEADER_BYTES || &header[..4] != MAGIC {
        return Err(bad("not a log sidecar"));
    }
    let version = u32::from_le_bytes([header[4], header[5], header[6], header[7]]);
    if !VERSIONS.contains(&version) {
        return Err(bad(&format!("has version {version}, which this release cannot read")));
    }
    let number = |at: usize| header[at..].first_chunk().map_or(0, |b| u64::from_le_bytes(*b));
    let mut out = [0..0, 0..0, 0..0, 0..0];
    for (i, section) in out.iter_mut().enumerate() {
        let (offset, length) = (number(8 + i * 16), number(16 + i * 16));
        *section = offset..offset.checked_add(length).ok_or_else(|| bad("section end overflows"))?;
    }
    Ok(out)
}

/// How much of a sidecar's start [`decode`] needs.
pub(crate) fn outline_bytes(sections: &[Range<u64>; 4]) -> u64 {
    sections[3].start.saturating_add(TOKENS_HEADER as u64).min(sections[3].end)
}

/// The size of the entries in a result of [`encode_tokens`].
fn entry_bytes(tokens: &[u8]) -> usize {
    Tokens::new(tokens, &(0..tokens.len() as u64)).map_or(0, |table| table.count() * table.width)
}

/// Decodes the start of a sidecar, up to the header of its hash table.
pub(crate) fn decode(object: &str, bytes: &Bytes) -> Result<(Outline, RunTable)> {
    let bad = || StorageError::corrupt(object, "malformed sidecar sections");
    let sections = sections(object, bytes)?;
    let part = |i: usize| bytes.get(sections[i].start as usize..sections[i].end as usize);
    let (before, tokens) = bytes.split_at_checked(sections[3].start as usize).ok_or_else(bad)?;
    let minutes = before.get(sections[2].end as usize..).and_then(decode_minutes).ok_or_else(bad)?;
    let section = bytes.slice_ref(part(0).ok_or_else(bad)?);
    let templates = decode_templates(part(1).ok_or_else(bad)?).ok_or_else(bad)?;
    let words = part(2).and_then(|mut r| {
        let list = match varint::byte(&mut r)? {
            1 | 3 => WordList::All,
            2 | 4 => WordList::Shapes,
            _ => WordList::Some,
        };
        let length =
            usize::try_from(varint::get(&mut r)?).ok().filter(|length| *length <= WORDS_BYTES_MAX)?;
        Some(PackedWords { list, packed: r.to_vec(), length, words: OnceLock::new() })
    });
    let directory = bytes.get(sections[1].end as usize..sections[2].start as usize).ok_or_else(bad)?;
    let word_indexes = WordIndex::decode_all(directory, sections[3].end).ok_or_else(bad)?;
    let tokens = Tokens::new(tokens, &sections[3]).ok_or_else(bad)?;
    Ok((
        Outline { templates, words: words.ok_or_else(bad)?, word_indexes, tokens },
        RunTable { section, end: sections[0].end, minutes },
    ))
}

/// Decodes a sidecar or its copy, with the counts by minute. Used by tests and as a fuzz target.
pub(crate) fn walk_index(bytes: &[u8]) -> Option<()> {
    let copy = super::opening::Opening::decode(bytes, &[1 << 20; 2]);
    drop((super::opening::Opening::decode(bytes, &[1 << 20; 3]), super::opening::Tables::decode(bytes)));
    drop(super::read::unpack_footer(copy.as_ref().map_or(bytes, |copy| &copy.footer)));
    super::words::walk_frame(bytes);
    let (outline, runs) =
        decode("fuzz", &copy.map_or_else(|| Bytes::copy_from_slice(bytes), |copy| copy.index)).ok()?;
    outline.words.get();
    let groups = runs.groups().filter(|groups| outline.fits(groups))?;
    let mut counted = runs.minutes.iter().zip(&groups).filter(|(counts, _)| !counts.is_empty());
    counted.try_for_each(|(counts, group)| super::minutes::decode(counts, &group.runs).map(drop))
}

fn decode_minutes(mut r: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut groups = Vec::new();
    while !r.is_empty() {
        let length = varint::count(&mut r, 1)?;
        groups.push(r.split_off(..length)?.to_vec());
    }
    Some(groups)
}

/// Decodes the run that begins at the row `start` of a row group, whose first time is `first_ns`.
#[inline]
pub(crate) fn decode_run(r: &mut &[u8], first_ns: i64, start: u32) -> Option<Run> {
    let stream = u32::try_from(varint::get(r)?).ok()?;
    let rows = u32::try_from(varint::get(r)?).ok()?;
    let bytes = varint::get(r)?;
    let min_ns = first_ns.wrapping_add(varint::get_zigzag(r)?);
    let max_ns = min_ns.wrapping_add(varint::get(r)? as i64);
    Some(Run { stream, start, rows, bytes, min_ns, max_ns })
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LogBlockOptions, encode::ColumnEncoder};

    fn encoded(entries: &[u64]) -> Vec<u8> {
        let run = |stream, start, rows, max_ns| Run { stream, start, rows, bytes: 9, min_ns: 5, max_ns };
        let max_ns = 61_000_000_000;
        let groups =
            [GroupRuns { rows: 3, min_ns: 5, max_ns, runs: vec![run(4, 0, 1, 5), run(2, 1, 2, max_ns)] }];
        let templates = [TemplatePages { rows: 3, pages: vec![0, 3, 9] }];
        let words = Words { list: WordList::All, text: b"\nab\n".to_vec() };
        let mut encoder = ColumnEncoder::new(&LogBlockOptions::default()).unwrap();
        let index = crate::words::build(&[(1, "request 12345 failed")], &mut encoder).unwrap();
        let tokens = encode_tokens(entries.to_vec(), 32, 250);
        encode(LogFormat::V4, &groups, &templates, &words, &[vec![1, 1, 4, 2]], &tokens, &[Some(index)]).0
    }

    #[test]
    fn hashes_are_found_and_come_back() {
        for count in [0u64, 1, 100, 5000] {
            let hash = |i: u64| (i.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32;
            let mut entries: Vec<u64> = (0..count).map(|i| token(hash(i), (i % 250) as u32)).collect();
            entries.sort_unstable();
            let bytes = encoded(&entries);
            let (outline, runs) = decode("x", &bytes.clone().into()).unwrap();
            let walked = runs.walk(|_, run, at| {
                let own = &mut &bytes[at.start as usize..at.end as usize];
                (decode_run(own, 5, run.start) == Some(run) && own.is_empty()).then_some(())
            });
            assert_eq!(walked.unwrap()[0].rows, 3);
            assert_eq!(runs.groups().unwrap()[0].runs[1].stream, 2);
            let s = sections("x", &bytes).unwrap();
            let all = outline.tokens.all(&bytes[s[3].start as usize..s[3].end as usize]).unwrap();
            let cut = |e: &u64| e & (u64::MAX << (64 - outline.tokens.hash_bits()) | u64::from(u32::MAX));
            assert_eq!(all, entries.iter().map(cut).collect::<Vec<_>>());
            let slice = |r: Range<u64>| &bytes[r.start as usize..r.end as usize];
            for i in 0..count {
                let hash = hash(i);
                let bucket = outline.tokens.bucket(hash).unwrap();
                let entries = outline.tokens.entries(slice(bucket)).unwrap();
                assert!(outline.tokens.groups(hash, slice(entries)).contains(&((i % 250) as u32)));
            }
        }
    }

    #[test]
    fn any_bytes_are_a_sidecar_or_an_error() {
        let bytes = encoded(&[1 << 32 | 1, 2 << 32 | 7]);
        walk_index(&bytes).unwrap();
        for n in 0..bytes.len() {
            let _ = walk_index(&bytes[..n]);
        }
        for i in 0..bytes.len() {
            for bit in 0..8 {
                let mut b = bytes.clone();
                b[i] ^= 1 << bit;
                let _ = walk_index(&b);
            }
        }
    }
}
