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
        varint::put(&mut self.open, list.gaps.len() as u64);
        self.open.extend_from_slice(&list.gaps);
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

/// Removes a frame's next list. Returns `None` if it is truncated.
fn next_list<'a>(frame: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = varint::count(frame, 1)?;
    frame.split_off(..length)
}

/// Decodes a frame's content. Used as a fuzz target.
pub(crate) fn walk_frame(mut frame: &[u8]) -> Option<()> {
    while !frame.is_empty() {
        numbers(next_list(&mut frame)?).for_each(drop);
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
        let set = |gaps: &[u8]| {
            numbers(gaps)
                .try_for_each(|row| bits.get_mut(row as usize / 8).map(|bits| *bits |= 1 << (row % 8)))
        };
        self.lists(lists, set).await?;
        Ok(RoaringBitmap::from_lsb0_bytes(0, &bits))
    }

    /// The numbers of a list that are in a range.
    pub async fn within(&self, list: u32, range: Range<u32>) -> Result<Vec<u32>> {
        let mut found = Vec::new();
        let find = |gaps: &[u8]| {
            found.extend(numbers(gaps).skip_while(|n| *n < range.start).take_while(|n| range.contains(n)));
            Some(())
        };
        self.lists(&[list], find).await?;
        Ok(found)
    }

    /// `read` returns `None` for an invalid list.
    async fn lists(&self, lists: &[u32], mut read: impl FnMut(&[u8]) -> Option<()> + Send) -> Result<()> {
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
