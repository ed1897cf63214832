//! Compresses a large dictionary of strings in several zstd frames, so that a few rows need only their own.
//!
//! All frames but the last have equally many entries, so they need no index. To other readers they are one zstd stream.

use std::io;

use bytes::Bytes;
use zstd::{bulk::Compressor, zstd_safe::find_frame_compressed_size};

use super::decompress;

/// The average size of a frame's entries. Smaller frames lose the matches between long texts, such as statements.
const FRAME_BYTES: usize = 256 << 10;
/// A smaller dictionary has one frame.
pub const FRAMED_BYTES_MIN: usize = 2 * FRAME_BYTES;
/// Parquet's encoding `PLAIN` puts its length before each string.
const LENGTH_BYTES: usize = size_of::<u32>();

/// Compresses strings in the encoding `PLAIN`, which have these `lengths`.
pub fn compress(mut plain: &[u8], lengths: &[u32], zstd: &mut Compressor<'_>) -> io::Result<Vec<u8>> {
    if plain.len() < FRAMED_BYTES_MIN {
        return zstd.compress(plain);
    }
    // Readers would take the size of the first frame for that of the page.
    zstd.include_contentsize(false)?;
    let (mut out, frames) =
        (Vec::new(), lengths.len().div_ceil(lengths.len().div_ceil(plain.len() / FRAME_BYTES)));
    for entries in lengths.chunks(lengths.len().div_ceil(frames)) {
        let (own, rest) = plain.split_at(entries.iter().map(|&length| LENGTH_BYTES + length as usize).sum());
        out.extend(zstd.compress(own)?);
        plain = rest;
    }
    zstd.include_contentsize(true)?;
    Ok(out)
}

/// A compressed dictionary with several frames.
pub(crate) struct Frames<'a> {
    frames: Vec<&'a [u8]>,
    entries: usize,
}

impl<'a> Frames<'a> {
    pub fn of(mut page: &'a [u8], entries: usize) -> Option<Self> {
        let mut frames = Vec::new();
        while !page.is_empty() {
            frames.push(page.split_off(..find_frame_compressed_size(page).ok()?)?);
        }
        (2..=entries).contains(&frames.len()).then_some(Self { frames, entries })
    }

    pub fn count(&self) -> usize {
        self.frames.len()
    }

    /// The frame of each entry.
    pub fn numbers(&self) -> impl Iterator<Item = usize> + use<> {
        let entries = self.entries.div_ceil(self.frames.len());
        (0..self.entries).map(move |entry| entry / entries)
    }

    /// The dictionary, in which the entries of the other frames are empty.
    pub fn decompress(&self, is_needed: &[bool], bytes_max: usize) -> Result<Bytes, String> {
        let (mut out, full) = (Vec::new(), self.entries.div_ceil(self.frames.len()));
        for (number, (frame, is_needed)) in self.frames.iter().zip(is_needed).enumerate() {
            if *is_needed {
                out.extend_from_slice(&decompress(frame, bytes_max.saturating_sub(out.len()))?);
            } else {
                out.resize(
                    out.len() + LENGTH_BYTES * full.min(self.entries.saturating_sub(number * full)),
                    0,
                );
            }
        }
        Ok(out.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain<'a>(entries: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
        entries.flat_map(|entry| [&(entry.len() as u32).to_le_bytes(), entry].concat()).collect()
    }

    #[test]
    fn a_frame_has_its_entries_however_unequal_they_are() {
        let mut zstd = Compressor::new(1).unwrap();
        for (count, length) in [(2, 900_000), (7, 250_000), (11, 200_000), (1000, 2000), (70_001, 20)] {
            let entries = Vec::from_iter((0..count).map(|n: usize| vec![n as u8; length * (n % 3 + 1) / 2]));
            let lengths = Vec::from_iter(entries.iter().map(|entry| entry.len() as u32));
            let whole = plain(entries.iter().map(Vec::as_slice));
            let page = compress(&whole, &lengths, &mut zstd).unwrap();
            assert!(decompress(&page, whole.len()).unwrap() == whole);
            let frames = Frames::of(&page, count).unwrap();
            for wanted in 0..frames.count() {
                let is_needed = Vec::from_iter((0..frames.count()).map(|frame| frame == wanted));
                let kept = entries.iter().zip(frames.numbers());
                let expected =
                    plain(kept.map(|(entry, frame)| if frame == wanted { &entry[..] } else { &[] }));
                assert!(frames.decompress(&is_needed, whole.len()).unwrap() == expected, "{count} {wanted}");
            }
        }
        assert!(
            Frames::of(&compress(&plain([&b"a"[..], b"b"].into_iter()), &[1, 1], &mut zstd).unwrap(), 2)
                .is_none()
        );
    }
}
