//! A compressed copy of what opening a large block of format 3 reads.
//!
//! The manifest has the sizes of objects only, so a reader otherwise guesses the ranges of the sidecar and the footer, and fetches five
//! times the bytes.
//! ```text
//! for both parts, varint bytes | zstd frame of both parts
//! ```
//! The first part is the sidecar's start. The second is the line table's [packed footer](super::read::pack_footer), or in the object
//! `opening` the end of that file.

use bytes::Bytes;
use sextant_model::varint;
use sextant_storage::{Objects, ReadStats, Result, decompress, names};

use super::{read::pack_footer, table::LineTable};

/// For a smaller table, the guesses waste too little to pay for another object.
const TABLE_BYTES_MIN: usize = 8 << 20;
/// The copy may add one part in this many to the table's size.
const SHARE_MAX: usize = 32;
const ZSTD_LEVEL: i32 = 3;

pub(super) struct Opening {
    /// The chunks of the sidecar that hold all but the entries of its hash table.
    pub index: Bytes,
    /// The page index and footer of the line table, in the form of the object.
    pub footer: Bytes,
}

impl Opening {
    /// The content of a block's `outline`. Returns `None` if the block is better off without it.
    pub fn outline(index: &[u8], lines: &LineTable) -> Option<Bytes> {
        if lines.column_bytes < TABLE_BYTES_MIN {
            return None;
        }
        // Release 0.5.0 takes the codec from the first row group.
        encode([index, &pack_footer(&lines.footer, 1)?], lines.column_bytes)
    }

    /// The name of a block's copy, if it has one.
    pub fn name(objects: &Objects) -> Option<&'static str> {
        names::COPIES.into_iter().find(|name| objects.has(name))
    }

    /// Returns `None` if the block has no copy.
    pub async fn read(objects: &Objects, stats: &ReadStats) -> Result<Option<Self>> {
        let Some(name) = Self::name(objects) else { return Ok(None) };
        let sizes = [objects.size(names::INDEX)?, objects.size(names::LINES)?];
        let copy = Self::decode(&objects.whole(name, stats).await?, sizes);
        copy.map(Some).ok_or_else(|| objects.nonsense(name, "does not have its stated parts"))
    }

    pub fn decode(mut rest: &[u8], sizes_max: [u64; 2]) -> Option<Self> {
        let [index, footer] = sizes_max.map(|most| varint::get(&mut rest).filter(|size| *size <= most));
        let total = index?.checked_add(footer?)? as usize;
        let mut all = decompress(rest, total).ok().filter(|all| all.len() == total)?;
        Some(Self { index: all.split_to(index? as usize), footer: all })
    }
}

fn encode(parts: [&[u8]; 2], table_bytes: usize) -> Option<Bytes> {
    let mut out = Vec::new();
    parts.iter().for_each(|part| varint::put(&mut out, part.len() as u64));
    // This fails as soon as the buffer is full.
    let mut frame = vec![0; table_bytes / SHARE_MAX];
    let length = zstd::bulk::compress_to_buffer(&parts.concat(), &mut frame, ZSTD_LEVEL).ok()?;
    out.extend_from_slice(&frame[..length]);
    Some(out.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_or_oversized_copy_is_rejected() {
        let copy = encode([b"index", b"footer"], TABLE_BYTES_MIN).unwrap();
        assert_eq!(Opening::decode(&copy, [5, 6]).unwrap().footer, "footer");
        assert!(Opening::decode(&copy, [4, 6]).or(Opening::decode(&copy, [5, 5])).is_none());
        assert!((0..copy.len()).all(|end| Opening::decode(&copy[..end], [5, 6]).is_none()));
    }
}
