//! The bytes of the object `index`: a header, the postings of trace ids, and those of terms.
//!
//! ```text
//! "SXS1" | u32 size of the whole header
//! v pages  { v rows, u8 whether it starts a row group, z first and last start, z last end, z least and greatest duration }
//! v blocks { u128 id }
//! 2 × v buckets { v bytes }
//! ```
//! `v` is a varint, `z` a zigzag varint, and other numbers are little-endian. An index has either pages or blocks.

use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use sextant_model::varint;
use sextant_storage::BlockId;

use super::{
    postings::{Directory, Postings, PostingsBuilder},
    term::{TERM_BITS, TRACE_BITS, trace_hash},
};

const MAGIC: &[u8; 4] = b"SXS1";
const PREFIX_BYTES: usize = 8;

/// Up to 4,096 consecutive rows of a span block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpanPage {
    pub group: usize,
    /// Within the row group.
    pub rows: Range<usize>,
    /// The bounds of the spans' starts, in Unix nanoseconds.
    pub start: RangeInclusive<i64>,
    /// The latest end. A negative duration counts as zero.
    pub end_max: i64,
    pub duration: RangeInclusive<i64>,
}

/// Postings in the object.
pub(super) struct Section {
    pub directory: Directory,
    pub bytes: Range<u64>,
}

pub(super) struct Header {
    pub pages: Vec<SpanPage>,
    pub blocks: Vec<BlockId>,
    pub traces: Section,
    pub terms: Section,
}

impl Header {
    /// The size of the header, from its first bytes.
    pub fn size(start: &[u8]) -> Option<usize> {
        Some(u32::from_le_bytes(*start.strip_prefix(MAGIC)?.first_chunk()?) as usize)
    }

    /// Parses the start of an object of `object_size` bytes. Safe on any input.
    pub fn decode(start: &[u8], object_size: u64) -> Option<Self> {
        let size = Self::size(start)?;
        let rest = &mut start.get(PREFIX_BYTES..size)?;
        let mut pages = Vec::<SpanPage>::new();
        for _ in 0..varint::count(rest, 7)? {
            let rows = usize::from(u16::try_from(varint::get(rest)?).ok()?);
            let (group, first) = match (varint::byte(rest)?, pages.last()) {
                (0, Some(last)) => (last.group, last.rows.end),
                (1, last) => (last.map_or(0, |last| last.group + 1), 0),
                _ => return None,
            };
            let mut next = || varint::get_zigzag(rest);
            let (start, end_max, duration) = (next()?..=next()?, next()?, next()?..=next()?);
            pages.push(SpanPage { group, rows: first..first + rows, start, end_max, duration });
        }
        let count = varint::count(rest, size_of::<u128>())?;
        let (ids, _) = rest.split_off(..count * size_of::<u128>())?.as_chunks();
        let blocks = Vec::from_iter(ids.iter().map(|id| BlockId(u128::from_le_bytes(*id).into())));
        let mut section = |start: u64, hash_bits| {
            let directory = Directory::decode(rest, hash_bits, pages.len() + blocks.len())?;
            Some(Section { bytes: start..start + directory.bytes(), directory })
        };
        let traces = section(size as u64, TRACE_BITS)?;
        let terms = section(traces.bytes.end, TERM_BITS)?;
        let is_valid =
            rest.is_empty() && terms.bytes.end == object_size && pages.is_empty() != blocks.is_empty();
        is_valid.then_some(Self { pages, blocks, traces, terms })
    }

    pub fn memory(&self) -> usize {
        let buckets = self.traces.directory.buckets() + self.terms.directory.buckets();
        size_of_val(&*self.pages) + size_of_val(&*self.blocks) + buckets * size_of::<u32>()
    }
}

/// The contents of a new index.
#[derive(Default)]
pub struct IndexBuilder {
    /// Their row groups are numbered when they are read.
    pub pages: Vec<SpanPage>,
    pub blocks: Vec<BlockId>,
    pub traces: PostingsBuilder<TRACE_BITS>,
    pub terms: PostingsBuilder<TERM_BITS>,
}

impl IndexBuilder {
    pub fn finish(self) -> Bytes {
        let targets = self.pages.len() + self.blocks.len();
        let (traces, terms) = (self.traces.finish(targets), self.terms.finish(targets));
        let mut header = Vec::new();
        varint::put(&mut header, self.pages.len() as u64);
        for SpanPage { rows, start, end_max, duration, .. } in &self.pages {
            varint::put(&mut header, rows.len() as u64);
            header.push((rows.start == 0).into());
            for number in [start.start(), start.end(), end_max, duration.start(), duration.end()] {
                varint::put_zigzag(&mut header, *number);
            }
        }
        varint::put(&mut header, self.blocks.len() as u64);
        header.extend(self.blocks.iter().flat_map(|id| u128::from(id.0).to_le_bytes()));
        traces.directory.encode(&mut header);
        terms.directory.encode(&mut header);
        let size = ((PREFIX_BYTES + header.len()) as u32).to_le_bytes();
        [&MAGIC[..], &size, &header, &traces.buckets, &terms.buckets].concat().into()
    }
}

/// Parses an index, looks up a trace, and copies it as a merge would.
pub(crate) fn walk_span_index(object: &[u8]) -> Option<()> {
    let Header { pages, blocks, traces, terms } = Header::decode(object, object.len() as u64)?;
    let [traces, terms] = [traces, terms].map(|Section { directory, bytes }| Postings {
        directory,
        buckets: Bytes::copy_from_slice(&object[bytes.start as usize..bytes.end as usize]),
    });
    let (hash, targets) = (trace_hash(object), 0..(pages.len() + blocks.len()) as u32);
    let bucket = traces.directory.locate(hash);
    let found = traces.directory.find(&[hash], &traces.buckets[bucket.start as usize..bucket.end as usize]);
    assert!(found.iter().all(|target| targets.contains(target)));
    let mut copy = IndexBuilder { pages, blocks, ..IndexBuilder::default() };
    copy.traces.copy(traces, targets.clone().map(Some).collect());
    copy.terms.copy(terms, targets.map(Some).collect());
    let copy = copy.finish();
    assert!(Header::decode(&copy, copy.len() as u64).is_some());
    Some(())
}
