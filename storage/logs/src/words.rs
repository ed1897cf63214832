//! The word index of a row group: which lines have each word and each id, whatever their templates.
//!
//! It covers the rows with long text that does not repeat, which templates and dictionaries cannot search without reading all of it.
//! A row group's index refers to nothing outside of it, so a merge copies its bytes.
//!
//! The index is a sequence of zstd frames. The first has the vocabulary: the words in order, each with a newline before and after.
//! The others have *lists* of ascending numbers, each as twice its length in bytes and the gaps between its numbers, all as varints.
//! If that first number is odd, the bytes are a bitmap of rows instead, lowest bit first. The lists are:
//! ```text
//! the rows that the index covers
//! the rows with words that the vocabulary had no room for
//! for each class of ids and each escape sequence, the rows that have one
//! for each bucket, its keys: the next KEY_BITS of the hash * PLACES + the part of the row group that has the key
//! for each word, the rows that have it
//! ```
//! The sidecar has the directory (`v` is a varint):
//! ```text
//! v covered rows, which ends the entry if 0 | u8 whether any row is unlisted | u8 bucket bits |
//! v classes { u8 characters, u8 length } | v frames { v lists, v bytes }
//! ```

mod build;
mod coverage;
mod lists;
mod search;
mod terms;

use std::ops::Range;

use sextant_model::varint;

use self::terms::Class;
pub(crate) use self::{
    build::build,
    coverage::Coverage,
    lists::walk_frame,
    search::{CoveredRows, WordQuery},
};
use crate::pages::GROUP_ROWS;

/// The numbers of the first lists.
const COVERED: u32 = 0;
const UNLISTED: u32 = 1;
const CLASSES: u32 = 2;

/// An id leads to a part of this many rows, which is about a page of long lines.
const PART_ROWS: u32 = 128;
/// The part of a key that is in too many parts to be worth listing them.
const ANYWHERE: u32 = GROUP_ROWS as u32 / PART_ROWS;
const PLACES: u32 = ANYWHERE + 1;
/// With the 4,096 to 8,192 keys of a bucket, an absent key finds a part in at most 3% of the row groups.
const KEY_BITS: u32 = 18;
const BUCKET_BITS_MAX: u32 = u32::BITS - KEY_BITS;

/// The directory of a row group's index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WordIndex {
    /// The number of covered rows.
    pub rows: u32,
    has_unlisted: bool,
    bucket_bits: u32,
    classes: Vec<Class>,
    frames: Vec<FrameEnd>,
    /// The offset of the first frame in the object `index`.
    start: u64,
}

/// The lists and the bytes of all frames up to the end of one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct FrameEnd {
    lists: u32,
    bytes: u32,
}

impl WordIndex {
    /// Its frames in the object `index`.
    pub fn range(&self) -> Range<u64> {
        self.start..self.start + self.frames.last().map_or(0, |end| u64::from(end.bytes))
    }

    pub fn memory(&self) -> usize {
        size_of_val(&self.frames[..]) + size_of_val(&self.classes[..])
    }

    fn first_bucket(&self) -> u32 {
        CLASSES + self.classes.len() as u32
    }

    fn first_word(&self) -> u32 {
        self.first_bucket() + (1 << self.bucket_bits)
    }

    /// Appends the directory entry of a row group.
    pub fn encode(index: Option<&Self>, out: &mut Vec<u8>) {
        let Some(index) = index else { return varint::put(out, 0) };
        varint::put(out, index.rows.into());
        out.extend([u8::from(index.has_unlisted), index.bucket_bits as u8]);
        varint::put(out, index.classes.len() as u64);
        out.extend(index.classes.iter().flat_map(|class| [class.characters, class.length]));
        varint::put(out, index.frames.len() as u64);
        let mut before = FrameEnd::default();
        for &end in &index.frames {
            varint::put(out, u64::from(end.lists - before.lists));
            varint::put(out, u64::from(end.bytes - before.bytes));
            before = end;
        }
    }

    /// Decodes the entries of all row groups, whose frames follow each other from `start` on. Returns `None` if they are invalid.
    pub fn decode_all(mut r: &[u8], mut start: u64) -> Option<Vec<Option<Self>>> {
        let (mut all, number) = (Vec::new(), |r: &mut &[u8]| u32::try_from(varint::get(r)?).ok());
        while !r.is_empty() {
            let rows = number(&mut r)?;
            if rows == 0 {
                all.push(None);
                continue;
            }
            let has_unlisted = varint::byte(&mut r)? != 0;
            let bucket_bits = Some(varint::byte(&mut r)?.into()).filter(|bits| *bits <= BUCKET_BITS_MAX)?;
            let classes = varint::count(&mut r, 2)?;
            let classes = r.split_off(..2 * classes)?.as_chunks().0.iter();
            let classes = classes.map(|&[characters, length]| Class { characters, length }).collect();
            let (mut frames, mut end) = (Vec::new(), FrameEnd::default());
            for _ in 0..varint::count(&mut r, 2)? {
                end.lists = end.lists.checked_add(number(&mut r)?)?;
                end.bytes = end.bytes.checked_add(number(&mut r)?)?;
                frames.push(end);
            }
            let next = start.checked_add(end.bytes.into())?;
            all.push(Some(Self { rows, has_unlisted, bucket_bits, classes, frames, start }));
            start = next;
        }
        Some(all)
    }
}

/// A key's bucket, and the first number that it may have there.
#[inline]
fn place_of(key: u32, bucket_bits: u32) -> (u32, u32) {
    (key.unbounded_shr(u32::BITS - bucket_bits), (key << bucket_bits >> BUCKET_BITS_MAX) * PLACES)
}
