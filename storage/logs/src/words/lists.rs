//! The lists of a word index: how they are packed into frames, and read again.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use roaring::RoaringBitmap;
use sextant_model::varint;
use sextant_storage::{CacheKey, Keep, ReadStats, Result, decompress, names::INDEX};

use super::{FrameEnd, WordIndex};
use crate::{LogBlockReader, encode::ColumnEncoder, pages::GROUP_ROWS};

/// A frame ends after this many bytes of lists.
const FRAME_BYTES: usize = 16 << 10;
/// The limit of a vocabulary, which no frame of lists reaches.
pub(super) const FRAME_BYTES_MAX: usize = 4 << 20;

/// A list that is being written.
#[derive(Clone, Default)]
pub(super) struct List {
    /// The least number that may follow.
    next: u32,
    gaps: Vec<u8>,
}

impl List {
    /// Ignores a number that is not above the last.
    #[inline]
    pub fn push(&mut self, number: u32) {
        if let Some(gap) = number.checked_sub(self.next) {
            varint::put(&mut self.gaps, gap.into());
            self.next = number + 1;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.gaps.is_empty()
    }
}

/// Frames that are being written.
pub(super) struct Frames<'a> {
    encoder: &'a mut ColumnEncoder,
    /// The content of the last, before it is compressed.
    open: Vec<u8>,
    lists: u32,
    ends: Vec<FrameEnd>,
    bytes: Vec<u8>,
}

impl<'a> Frames<'a> {
    pub fn new(vocabulary: Vec<u8>, encoder: &'a mut ColumnEncoder) -> Result<Self> {
        let mut frames = Self { encoder, open: vocabulary, lists: 0, ends: Vec::new(), bytes: Vec::new() };
        frames.cut().map(|()| frames)
    }

    pub fn push(&mut self, list: &List) -> Result<()> {
        self.put(&list.gaps, false)
    }

    /// Like [`Self::push`], but as a bitmap if that is smaller.
    pub fn push_rows(&mut self, rows: &List) -> Result<()> {
        let length = rows.next.div_ceil(8) as usize;
        if rows.gaps.len() <= length {
            return self.push(rows);
        }
        let mut bits = vec![0; length];
        set_bits(&rows.gaps, &mut bits);
        self.put(&bits, true)
    }

    fn put(&mut self, list: &[u8], is_bitmap: bool) -> Result<()> {
        varint::put(&mut self.open, (list.len() as u64) << 1 | u64::from(is_bitmap));
        self.open.extend_from_slice(list);
        self.lists += 1;
        if self.open.len() < FRAME_BYTES { Ok(()) } else { self.cut() }
    }

    /// Ends a frame, so that reading its lists decompresses none of the next.
    pub fn cut(&mut self) -> Result<()> {
        if !self.open.is_empty() {
            self.bytes.extend_from_slice(&self.encoder.compress(&self.open)?);
            self.ends.push(FrameEnd { lists: self.lists, bytes: self.bytes.len() as u32 });
            self.open.clear();
        }
        Ok(())
    }

    pub fn finish(mut self) -> Result<(Vec<FrameEnd>, Bytes)> {
        self.cut()?;
        self.bytes.shrink_to_fit();
        Ok((self.ends, self.bytes.into()))
    }
}

/// The numbers of a list.
fn numbers(mut gaps: &[u8]) -> impl Iterator<Item = u32> {
    let mut next = 0u32;
    std::iter::from_fn(move || {
        let number = next.wrapping_add(varint::get(&mut gaps)? as u32);
        next = number.wrapping_add(1);
        Some(number)
    })
}

/// Returns `None` if a number does not fit.
fn set_bits(gaps: &[u8], bits: &mut [u8]) -> Option<()> {
    numbers(gaps).try_for_each(|row| bits.get_mut(row as usize / 8).map(|bits| *bits |= 1 << (row % 8)))
}

/// A list in a frame.
enum Stored<'a> {
    Gaps(&'a [u8]),
    Bitmap(&'a [u8]),
}

impl Stored<'_> {
    /// Returns `None` if a number does not fit.
    fn add_to(self, bits: &mut [u8]) -> Option<()> {
        match self {
            Self::Gaps(gaps) => set_bits(gaps, bits),
            Self::Bitmap(own) => {
                bits.get_mut(..own.len())?.iter_mut().zip(own).for_each(|(bits, own)| *bits |= own);
                Some(())
            }
        }
    }
}

/// Removes a frame's next list. Returns `None` if it is truncated.
fn next_list<'a>(frame: &mut &'a [u8]) -> Option<Stored<'a>> {
    let header = varint::get(frame)?;
    let bytes = frame.split_off(..usize::try_from(header >> 1).ok()?)?;
    Some(if header & 1 == 0 { Stored::Gaps(bytes) } else { Stored::Bitmap(bytes) })
}

/// Decodes a frame's content. Used as a fuzz target.
pub(crate) fn walk_frame(mut frame: &[u8]) -> Option<()> {
    while !frame.is_empty() {
        next_list(&mut frame)?.add_to(&mut [0; GROUP_ROWS / 8]);
    }
    Some(())
}

/// Reads the index of one row group.
pub(super) struct Reader<'a> {
    pub block: &'a LogBlockReader,
    pub group: usize,
    pub index: &'a WordIndex,
    pub stats: &'a ReadStats,
}

impl Reader<'_> {
    /// Passes the vocabulary to `read`.
    pub async fn vocabulary(&self, mut read: impl FnMut(&[u8]) + Send) -> Result<()> {
        self.frames(vec![0], |_, frame| {
            read(frame);
            Some(())
        })
        .await
    }

    /// The union of some lists of rows, whose numbers must ascend.
    pub async fn rows(&self, lists: &[u32]) -> Result<RoaringBitmap> {
        let mut bits = vec![0u8; GROUP_ROWS / 8];
        self.lists(lists, |list| list.add_to(&mut bits)).await?;
        Ok(RoaringBitmap::from_lsb0_bytes(0, &bits))
    }

    /// The numbers of a list that are in a range.
    pub async fn within(&self, list: u32, range: Range<u32>) -> Result<Vec<u32>> {
        let mut found = Vec::new();
        let find = |list: Stored<'_>| {
            let Stored::Gaps(gaps) = list else { return None };
            found.extend(numbers(gaps).skip_while(|n| *n < range.start).take_while(|n| range.contains(n)));
            Some(())
        };
        self.lists(&[list], find).await?;
        Ok(found)
    }

    /// `read` returns `None` for an invalid list.
    async fn lists(
        &self,
        lists: &[u32],
        mut read: impl FnMut(Stored<'_>) -> Option<()> + Send,
    ) -> Result<()> {
        let ends = &self.index.frames;
        let mut frames =
            Vec::from_iter(lists.iter().map(|list| ends.partition_point(|end| end.lists <= *list)));
        frames.dedup();
        let mut wanted = lists.iter().peekable();
        let read_frame = |number: usize, mut frame: &[u8]| {
            let mut next = self.before(number).lists;
            while let Some(&list) = wanted.next_if(|list| **list < ends[number].lists) {
                (next..list).try_for_each(|_| next_list(&mut frame).map(drop))?;
                read(next_list(&mut frame)?)?;
                next = list + 1;
            }
            Some(())
        };
        self.frames(frames, read_frame).await
    }

    fn before(&self, frame: usize) -> FrameEnd {
        frame.checked_sub(1).map_or_else(FrameEnd::default, |before| self.index.frames[before])
    }

    /// Passes the contents of some frames to `read`, in order. They are fetched together, and decompressed one at a time.
    async fn frames(
        &self,
        numbers: Vec<usize>,
        mut read: impl FnMut(usize, &[u8]) -> Option<()> + Send,
    ) -> Result<()> {
        let (objects, index) = (&self.block.objects, self.index);
        let bad = || objects.nonsense(INDEX, "malformed word index");
        if numbers.last().is_some_and(|last| *last >= index.frames.len()) {
            return Err(bad());
        }
        let key = |number: usize| CacheKey::Decoded(objects.meta().id, 0, self.group as u32, number as u32);
        let range = |number: usize| {
            index.start + u64::from(self.before(number).bytes)
                ..index.start + u64::from(index.frames[number].bytes)
        };
        let cached =
            Vec::from_iter(numbers.iter().map(|&number| objects.cache().parsed::<Bytes>(&key(number))));
        let missing = numbers.iter().zip(&cached).filter(|(_, frame)| frame.is_none());
        let missing = Vec::from_iter(missing.map(|(&number, _)| range(number)));
        let fetched =
            objects.ranges(INDEX, &self.block.opened.sums, &missing, Keep::OnDisk, self.stats).await?;
        for (number, frame) in numbers.into_iter().zip(cached) {
            let decompressed = || {
                let frame = Arc::new(decompress(&fetched.get(range(number))?, FRAME_BYTES_MAX).ok()?);
                objects.cache().put_parsed(key(number), frame.clone(), frame.len());
                Some(frame)
            };
            frame.or_else(decompressed).and_then(|frame| read(number, &frame)).ok_or_else(bad)?;
        }
        Ok(())
    }
}
