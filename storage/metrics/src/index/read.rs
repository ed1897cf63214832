//! Reads parts of the sidecar. Safe on any input: malformed bytes yield `None`.

use std::ops::Range;

use bytes::Bytes;
use roaring::RoaringBitmap;

use super::{GROUP_VALUES, ListRef, MAGIC, TRAILER_BYTES, VERSION, take_varint};

/// The parsed footer.
#[derive(Clone, Debug, Default)]
pub struct IndexFooter {
    /// Number of series in the block.
    pub series: u32,
    /// Labels, sorted by name.
    pub labels: Vec<LabelEntry>,
}

/// A label's entry in the footer.
#[derive(Clone, Debug)]
pub struct LabelEntry {
    /// The label's name.
    pub name: String,
    /// Number of distinct values.
    pub values: u64,
    /// Offset of the label's section.
    pub offset: u64,
    /// Size of the section in bytes.
    pub len: u64,
    /// Number of value groups.
    pub groups: u64,
    /// The series that have the label.
    pub all: ListRef,
}

impl IndexFooter {
    /// Returns the footer's offset, length and checksum from the object's last [`TRAILER_BYTES`].
    pub fn locate(trailer: &[u8]) -> Option<(u64, u32, u32)> {
        let t: &[u8; TRAILER_BYTES] = trailer.try_into().ok()?;
        let (at, rest) = t.split_first_chunk::<8>()?;
        let (len, rest) = rest.split_first_chunk::<4>()?;
        let (crc, rest) = rest.split_first_chunk::<4>()?;
        let (version, magic) = rest.split_first_chunk::<4>()?;
        (magic == MAGIC && u32::from_le_bytes(*version) == VERSION)
            .then(|| (u64::from_le_bytes(*at), u32::from_le_bytes(*len), u32::from_le_bytes(*crc)))
    }

    /// Parses the footer. `limit` is the footer's offset; no section may extend past it.
    pub fn parse(bytes: &[u8], limit: u64) -> Option<Self> {
        let rest = &mut &*bytes;
        let series = u32::try_from(take_varint(rest)?).ok()?;
        let count = take_varint(rest)?;
        let mut labels: Vec<LabelEntry> = Vec::new();
        for _ in 0..count {
            let name = take_text(rest)?;
            if labels.last().is_some_and(|l| l.name.as_str() >= name) {
                return None;
            }
            let name = name.to_owned();
            let values = take_varint(rest)?;
            let (offset, tail) = rest.split_first_chunk::<8>()?;
            *rest = tail;
            let offset = u64::from_le_bytes(*offset);
            let len = take_varint(rest)?;
            let groups = take_varint(rest)?;
            let all = take_ref(rest)?;
            let fits = offset.checked_add(len).is_some_and(|end| end <= limit)
                && groups == values.div_ceil(GROUP_VALUES as u64)
                && groups.checked_mul(4).is_some_and(|n| n <= len);
            if !fits {
                return None;
            }
            labels.push(LabelEntry { name, values, offset, len, groups, all });
        }
        rest.is_empty().then_some(Self { series, labels })
    }

    /// Looks up a label by name.
    pub fn label(&self, name: &str) -> Option<&LabelEntry> {
        let at = self.labels.binary_search_by(|l| l.name.as_str().cmp(name)).ok()?;
        self.labels.get(at)
    }
}

/// The value section of one label.
#[derive(Clone, Debug)]
pub struct Section {
    bytes: Bytes,
    groups: usize,
    values: u64,
}

impl Section {
    /// Wraps the bytes read from the range that `entry` specifies.
    pub fn new(entry: &LabelEntry, bytes: Bytes) -> Option<Self> {
        let groups = usize::try_from(entry.groups).ok()?;
        (bytes.len() as u64 == entry.len).then_some(Self { bytes, groups, values: entry.values })
    }

    /// Looks up the series of a value. Returns `Some(None)` if no series has it, and `None` if the section is corrupt.
    pub fn find(&self, value: &str) -> Option<Option<ListRef>> {
        // Find the last group whose first value is at most `value`.
        let (mut low, mut high) = (0, self.groups);
        while low < high {
            let middle = (low + high) / 2;
            if self.group(middle)?.entry()?.0 <= value.as_bytes() {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        if low == 0 {
            return Some(None);
        }
        let mut group = self.group(low - 1)?;
        while group.left > 0 {
            let (found, list) = group.entry()?;
            if found == value.as_bytes() {
                return Some(Some(list));
            }
        }
        Some(None)
    }

    /// Calls `f` with each value and its series list, in order. Returns `None` if the section is corrupt.
    pub fn for_each(&self, f: impl FnMut(&str, ListRef)) -> Option<()> {
        self.for_each_in(0..self.groups, f)
    }

    /// Like [`Self::for_each`], for some groups of values.
    pub fn for_each_in(&self, groups: Range<usize>, mut f: impl FnMut(&str, ListRef)) -> Option<()> {
        for group in groups.start..groups.end.min(self.groups) {
            let mut group = self.group(group)?;
            while group.left > 0 {
                let (value, list) = group.entry()?;
                f(std::str::from_utf8(value).ok()?, list);
            }
        }
        Some(())
    }

    fn group(&self, i: usize) -> Option<Group<'_>> {
        let (table, groups) = self.bytes.split_at_checked(self.groups.checked_mul(4)?)?;
        let offset =
            |i: usize| table.get(i * 4..i * 4 + 4)?.try_into().ok().map(|b| u32::from_le_bytes(b) as usize);
        let start = offset(i)?;
        let end = if i + 1 == self.groups { groups.len() } else { offset(i + 1)? };
        let count = (self.values - (i * GROUP_VALUES) as u64).min(GROUP_VALUES as u64);
        Some(Group { rest: groups.get(start..end)?, value: Vec::new(), left: count })
    }
}

struct Group<'a> {
    rest: &'a [u8],
    value: Vec<u8>,
    left: u64,
}

impl Group<'_> {
    fn entry(&mut self) -> Option<(&[u8], ListRef)> {
        self.left = self.left.checked_sub(1)?;
        let shared = usize::try_from(take_varint(&mut self.rest)?).ok()?;
        let len = usize::try_from(take_varint(&mut self.rest)?).ok()?;
        let (suffix, tail) = self.rest.split_at_checked(len)?;
        self.rest = tail;
        if shared > self.value.len() {
            return None;
        }
        self.value.truncate(shared);
        self.value.extend(suffix);
        Some((&self.value, take_ref(&mut self.rest)?))
    }
}

/// Decodes a posting list. All series IDs must be less than `series`.
pub fn decode_posting(bytes: &[u8], series: u32) -> Option<RoaringBitmap> {
    let (kind, mut rest) = bytes.split_first()?;
    let bitmap = match kind {
        0 => {
            let mut bitmap = RoaringBitmap::new();
            let mut next = 0u64;
            while !rest.is_empty() {
                let s = next.checked_add(take_varint(&mut rest)?)?;
                bitmap.try_push(u32::try_from(s).ok()?).ok()?;
                next = s + 1;
            }
            bitmap
        }
        1 => RoaringBitmap::deserialize_from(rest).ok()?,
        _ => return None,
    };
    bitmap.max().is_none_or(|m| m < series).then_some(bitmap)
}

/// Whether a posting list has one of `among`. Reads no further than the first.
pub fn posting_intersects(bytes: &[u8], series: u32, among: &RoaringBitmap) -> Option<bool> {
    let (0, mut rest) = bytes.split_first()? else {
        return Some(!decode_posting(bytes, series)?.is_disjoint(among));
    };
    let mut next = 0u64;
    while !rest.is_empty() {
        let s = u32::try_from(next.checked_add(take_varint(&mut rest)?)?).ok().filter(|s| *s < series)?;
        if among.contains(s) {
            return Some(true);
        }
        next = u64::from(s) + 1;
    }
    Some(false)
}

fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let len = usize::try_from(take_varint(rest)?).ok()?;
    let (text, tail) = rest.split_at_checked(len)?;
    *rest = tail;
    std::str::from_utf8(text).ok()
}

fn take_ref(rest: &mut &[u8]) -> Option<ListRef> {
    match take_varint(rest)? {
        1 => Some(ListRef::One(u32::try_from(take_varint(rest)?).ok()?)),
        2 => Some(ListRef::At(take_varint(rest)?, u32::try_from(take_varint(rest)?).ok()?)),
        _ => None,
    }
}

/// Reads an entire sidecar. Used by tests and as a fuzz target.
pub fn walk(bytes: &[u8]) -> Option<u64> {
    let trailer = bytes.get(bytes.len().checked_sub(TRAILER_BYTES)?..)?;
    let (at, len, crc) = IndexFooter::locate(trailer)?;
    let start = usize::try_from(at).ok()?;
    let footer = bytes.get(start..start.checked_add(len as usize)?)?;
    if crc32c::crc32c(footer) != crc {
        return None;
    }
    let footer = IndexFooter::parse(footer, at)?;
    let mut postings = 0;
    for label in &footer.labels {
        let section = bytes.get(label.offset as usize..(label.offset + label.len) as usize)?;
        let section = Section::new(label, Bytes::copy_from_slice(section))?;
        let mut lists = vec![label.all];
        section.for_each(|_, list| lists.push(list))?;
        for list in lists {
            match list {
                ListRef::One(s) if s < footer.series => postings += 1,
                ListRef::One(_) => return None,
                ListRef::At(offset, len) => {
                    let start = usize::try_from(offset).ok()?;
                    let posting = bytes.get(start..start.checked_add(len as usize)?)?;
                    posting_intersects(posting, footer.series, &RoaringBitmap::new())?;
                    postings += decode_posting(posting, footer.series)?.len();
                }
            }
        }
    }
    Some(postings)
}
