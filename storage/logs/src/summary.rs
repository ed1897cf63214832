//! The object that has all that opening a block of format 4 reads.
//!
//! Each part is a varint with that many bytes after it. The first six are zstd frames, and the others compress what they need to:
//! ```text
//! runs | template pages | minutes | buckets | directory     sections of the sidecar
//! footer                                                    the line table's packed footer
//! words                                                     a section of the sidecar
//! labels                                                    of the streams, by name
//! templates
//! ```

use bytes::Bytes;
use sextant_shard::encoding::{Reader, put_bytes};
use sextant_storage::{Result, decompress};

use crate::{encode::ColumnEncoder, sidecar::Sections};

const PART_BYTES_MAX: usize = 1 << 30;

pub(crate) struct Summary {
    pub sidecar: Sections,
    /// See [`crate::read::pack_footer`].
    pub footer: Bytes,
    /// See [`crate::labels`].
    pub labels: Bytes,
    /// See [`crate::read::BlockTemplates`].
    pub templates: Bytes,
}

impl Summary {
    pub fn encode(&self, encoder: &mut ColumnEncoder) -> Result<Bytes> {
        let Sections { runs, templates, minutes, buckets, directory, words, .. } = &self.sidecar;
        let mut out = Vec::new();
        for part in [runs, templates, minutes, buckets, directory, &self.footer] {
            put_bytes(&mut out, &encoder.compress(part)?);
        }
        for part in [words, &self.labels, &self.templates] {
            put_bytes(&mut out, part);
        }
        Ok(out.into())
    }

    /// Returns `None` if it is invalid. Each part gets memory of its own, because an open block keeps only some.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut r = Reader(bytes);
        let mut frame = || decompress(r.bytes().ok()?, PART_BYTES_MAX).ok();
        let [runs, pages, minutes, buckets, directory, footer] =
            [frame()?, frame()?, frame()?, frame()?, frame()?, frame()?];
        let mut part = || r.bytes().ok().map(Bytes::copy_from_slice);
        let [words, labels, templates] = [part()?, part()?, part()?];
        let sidecar = Sections { runs, templates: pages, minutes, buckets, directory, words, entries_at: 0 };
        r.0.is_empty().then_some(Self { sidecar, footer, labels, templates })
    }
}
