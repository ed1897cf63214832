//! A compressed copy of what opening a large block reads of its sidecar and its line table.
//!
//! The manifest has the sizes of objects only, so a reader otherwise guesses those ranges, and fetches five times the bytes.
//! ```text
//! varint bytes of the sidecar's start | varint bytes of the table's part | zstd frame of both
//! ```
//! The table's part is its [packed footer](super::read::pack_footer) in the object `outline`, and the end of the file in `opening`.

use bytes::Bytes;
use sextant_model::varint;
use sextant_storage::{Objects, ReadStats, Result, names};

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
    /// The object `outline`. Returns `None` if the block is better off without it.
    pub fn outline(index: Bytes, lines: &LineTable) -> Option<Bytes> {
        if lines.column_bytes < TABLE_BYTES_MIN {
            return None;
        }
        Self { index, footer: pack_footer(&lines.footer)?.into() }.encode(lines.column_bytes)
    }

    fn encode(&self, table_bytes: usize) -> Option<Bytes> {
        let (mut out, parts) = (Vec::new(), [&self.index[..], &self.footer]);
        parts.iter().for_each(|part| varint::put(&mut out, part.len() as u64));
        // This fails as soon as the buffer is full.
        let mut frame = vec![0; table_bytes / SHARE_MAX];
        let length = zstd::bulk::compress_to_buffer(&parts.concat(), &mut frame, ZSTD_LEVEL).ok()?;
        out.extend_from_slice(&frame[..length]);
        Some(out.into())
    }

    /// The name of a block's copy, if it has one.
    pub fn name(objects: &Objects) -> Option<&'static str> {
        [names::OUTLINE, names::OPENING].into_iter().find(|name| objects.has(name))
    }

    /// Returns `None` if the block has no copy.
    pub async fn read(objects: &Objects, stats: &ReadStats) -> Result<Option<(&'static str, Self)>> {
        let Some(name) = Self::name(objects) else { return Ok(None) };
        let sizes = [objects.size(names::INDEX)?, objects.size(names::LINES)?];
        let copy = Self::decode(&objects.whole(name, stats).await?, sizes);
        copy.map(|copy| Some((name, copy)))
            .ok_or_else(|| objects.nonsense(name, "does not have its stated sizes"))
    }

    pub fn decode(mut rest: &[u8], object_sizes: [u64; 2]) -> Option<Self> {
        let [index, footer] = object_sizes.map(|size| varint::get(&mut rest).filter(|part| *part <= size));
        let (index, total) = (index? as usize, index?.checked_add(footer?)? as usize);
        let both = Bytes::from(zstd::bulk::decompress(rest, total).ok().filter(|both| both.len() == total)?);
        Some(Self { index: both.slice(..index), footer: both.slice(index..) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_or_oversized_copy_is_rejected() {
        let copy =
            Opening { index: "index".into(), footer: "footer".into() }.encode(TABLE_BYTES_MIN).unwrap();
        assert_eq!(Opening::decode(&copy, [5, 6]).unwrap().footer, "footer");
        assert!(Opening::decode(&copy, [4, 6]).or(Opening::decode(&copy, [5, 5])).is_none());
        assert!((0..copy.len()).all(|end| Opening::decode(&copy[..end], [5, 6]).is_none()));
    }
}
