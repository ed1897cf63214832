//! The encoding of one segment file: its header, and the scan that finds its end. It does no I/O itself.
//!
//! A segment is a 4096-byte header followed by records (see [`crate::record`]). It ends with an `End` record if the WAL
//! continues in another segment. The newest segment ends after its last valid record.

use std::convert::Infallible;

use crate::record::{self, ALIGN, Bad, HEAD_BYTES, Kind, Record, Seal};

/// Offset of the first record. The header has its own block, so that reusing a recycled file never rewrites a sector
/// that holds records.
pub(crate) const SEGMENT_HEAD_BYTES: usize = 4096;

/// Version of the segment format.
pub(crate) const VERSION: u32 = 1;

const MAGIC: &[u8; 8] = b"SXLOGSEG";

/// A scan reads at least this much at a time.
const READ_BYTES: usize = 256 << 10;

/// A segment header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentHead {
    /// The segment's sequence number in the store, from 1. Never reused.
    pub(crate) sequence: u64,
    /// A random number, shared by all segments of a store.
    pub(crate) nonce: u64,
    /// File size in bytes, including the header.
    pub(crate) bytes: u32,
}

/// Why a header is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BadHead {
    #[error("not a WAL segment")]
    Magic,
    #[error("format version {0}")]
    Version(u32),
    #[error("checksum mismatch in the segment header")]
    Checksum,
}

impl SegmentHead {
    /// Magic, version, size, sequence, nonce, CRC32C over all of it.
    pub(crate) fn encode(&self) -> [u8; 36] {
        let mut out = [0u8; 36];
        out[0..8].copy_from_slice(MAGIC);
        out[8..12].copy_from_slice(&VERSION.to_le_bytes());
        out[12..16].copy_from_slice(&self.bytes.to_le_bytes());
        out[16..24].copy_from_slice(&self.sequence.to_le_bytes());
        out[24..32].copy_from_slice(&self.nonce.to_le_bytes());
        let crc = crc32c::crc32c(&out[..32]);
        out[32..36].copy_from_slice(&crc.to_le_bytes());
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, BadHead> {
        let (head, crc) = match (bytes.get(..32), bytes.get(32..36)) {
            (Some(head), Some(crc)) if &head[..8] == MAGIC => (head, crc),
            _ => return Err(BadHead::Magic),
        };
        let u32_at = |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
        let u64_at = |at: usize| u64::from(u32_at(at)) | u64::from(u32_at(at + 4)) << 32;
        if crc32c::crc32c(head).to_le_bytes() != crc {
            return Err(BadHead::Checksum);
        }
        // Checked after the checksum, so that a flipped bit is not reported as a newer version.
        if u32_at(8) != VERSION {
            return Err(BadHead::Version(u32_at(8)));
        }
        Ok(Self { bytes: u32_at(12), sequence: u64_at(16), nonce: u64_at(24) })
    }

    pub(crate) fn seal(&self) -> Seal {
        Seal::new(self.nonce, self.sequence)
    }
}

/// How a segment's records end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Tail {
    /// With an `End` record. Anything after it is ignored.
    Ended,
    /// No record follows.
    Open,
    /// The last write only partly reached the disk. Nothing from the offset on was acknowledged.
    Torn(Bad),
    /// A record that was durable is corrupt.
    Damaged(Bad),
}

/// Result of a scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Scan {
    /// Offset just past the last valid record.
    pub(crate) end: usize,
    /// The bytes before `end` that no record knows to be synced, as they were read.
    pub(crate) unsynced: Vec<u8>,
    /// How the records end.
    pub(crate) tail: Tail,
}

/// The part of a segment that a scan holds. Memory for all of it would cost more than the scan.
struct Window<R> {
    read: R,
    size: usize,
    start: usize,
    bytes: Vec<u8>,
}

impl<E, R: FnMut(&mut [u8], usize) -> Result<(), E>> Window<R> {
    /// At least `length` bytes from `at` on, unless the segment ends earlier. It may forget those before `kept`.
    fn bytes(&mut self, kept: usize, at: usize, length: usize) -> Result<&[u8], E> {
        let (end, held) = (at.saturating_add(length).min(self.size), self.start + self.bytes.len());
        if end > held {
            self.bytes.drain(..kept - self.start);
            self.start = kept;
            self.bytes.resize(end.max(held + READ_BYTES).min(self.size) - kept, 0);
            (self.read)(&mut self.bytes[held - kept..], held)?;
        }
        Ok(&self.bytes[at - self.start..])
    }

    fn record(&mut self, kept: usize, at: usize, seal: Seal) -> Result<Result<Record<'_>, Bad>, E> {
        let length = record::stated_bytes(self.bytes(kept, at, HEAD_BYTES)?, seal).unwrap_or(0);
        Ok(record::decode(self.bytes(kept, at, length)?, seal))
    }

    /// The highest synced mark of the valid records from `at` on, at any aligned offset. `None` if there are none.
    fn highest_mark(&mut self, mut at: usize, seal: Seal) -> Result<Option<usize>, E> {
        let mut best = None;
        while at + HEAD_BYTES <= self.size {
            at += match record::bytes_without_record(self.bytes(at, at, HEAD_BYTES)?, seal) {
                0 => self.record(at, at, seal)?.map_or(ALIGN, |found| {
                    best = best.max(Some(found.synced as usize));
                    found.bytes()
                }),
                skipped => skipped,
            };
        }
        Ok(best)
    }
}

/// Reads the records of a segment of `size` bytes in order. `read` fills a buffer from an offset. `visit` gets each record with its
/// offset and may stop the scan with an error.
pub(crate) fn scan<E>(
    size: usize,
    read: impl FnMut(&mut [u8], usize) -> Result<(), E>,
    seal: Seal,
    mut visit: impl FnMut(usize, Record<'_>) -> Result<(), E>,
) -> Result<Scan, E> {
    let mut window = Window { read, size, start: SEGMENT_HEAD_BYTES, bytes: Vec::new() };
    let (mut end, mut synced) = (SEGMENT_HEAD_BYTES, SEGMENT_HEAD_BYTES);
    let bad = loop {
        let found = match window.record(synced, end, seal)? {
            Ok(found) => found,
            Err(bad) => break Some(bad),
        };
        visit(end, found)?;
        end += found.bytes();
        synced = (found.synced as usize).clamp(synced, end);
        if found.head.kind == Kind::End {
            break None;
        }
    };
    let unsynced = window.bytes(synced, synced, 0)?[..end - synced].to_vec();
    let Some(bad) = bad else { return Ok(Scan { end, unsynced, tail: Tail::Ended }) };
    let tail = match window.highest_mark(end + ALIGN, seal)? {
        Some(mark) if mark > end => Tail::Damaged(bad),
        None if bad == Bad::Absent => Tail::Open,
        _ => Tail::Torn(bad),
    };
    Ok(Scan { end, unsynced, tail })
}

/// Like [`scan`], for a segment in memory.
pub(crate) fn scan_bytes(bytes: &[u8], seal: Seal, mut visit: impl FnMut(usize, Record<'_>)) -> Scan {
    let read = |out: &mut [u8], at: usize| {
        out.copy_from_slice(&bytes[at..][..out.len()]);
        Ok::<_, Infallible>(())
    };
    let Ok(found) = scan(bytes.len(), read, seal, |offset, record| {
        visit(offset, record);
        Ok(())
    });
    found
}

#[cfg(test)]
mod tests;
