//! The object `index` of a block without a summary, which has all sections of the sidecar.
//!
//! ```text
//! "SXLI" | u32 2 | { u64 offset, u64 length } of the runs, the templates, the words, and the buckets with their entries
//! runs | templates | words | minutes, unless an older release wrote it | buckets | entries
//! ```

use std::ops::Range;

use bytes::Bytes;
use sextant_storage::{Result, StorageError};

use super::{Sections, hashes::bucket_bytes};

const MAGIC: &[u8; 4] = b"SXLI";
const VERSION: u32 = 2;
const HEADER_BYTES: usize = 8 + 4 * 16;

pub(crate) fn encode(sections: &Sections, entries: &[u8]) -> Vec<u8> {
    let Sections { runs, templates, words, minutes, buckets, .. } = sections;
    let (mut header, mut at) = ([*MAGIC, VERSION.to_le_bytes()].concat(), HEADER_BYTES);
    let table = buckets.len() + entries.len();
    for (gap, length) in [(0, runs.len()), (0, templates.len()), (0, words.len()), (minutes.len(), table)] {
        header.extend([at + gap, length].iter().flat_map(|number| (*number as u64).to_le_bytes()));
        at += gap + length;
    }
    [&header[..], runs, templates, words, minutes, buckets, entries].concat()
}

fn ranges(object: &str, start: &[u8]) -> Result<[Range<u64>; 4]> {
    let bad = |reason: &str| StorageError::corrupt(object, reason);
    if start.len() < HEADER_BYTES || &start[..4] != MAGIC {
        return Err(bad("not a log sidecar"));
    }
    let version = u32::from_le_bytes([start[4], start[5], start[6], start[7]]);
    if version != VERSION {
        return Err(bad(&format!("has version {version}, which this release cannot read")));
    }
    let number = |at: usize| start[at..].first_chunk().map_or(0, |b| u64::from_le_bytes(*b));
    let mut out = [0..0, 0..0, 0..0, 0..0];
    for (i, section) in out.iter_mut().enumerate() {
        let (offset, length) = (number(8 + i * 16), number(16 + i * 16));
        *section = offset..offset.checked_add(length).ok_or_else(|| bad("section end overflows"))?;
    }
    Ok(out)
}

/// How much of the object [`decode`] needs, as far as its `start` tells.
pub(crate) fn needed_bytes(object: &str, start: &[u8]) -> Result<u64> {
    let [.., table] = ranges(object, start)?;
    Ok(table.start.saturating_add(bucket_bytes(start.get(table.start as usize..).unwrap_or_default())))
}

/// Copies the sections from the start of the object.
pub(crate) fn decode(object: &str, start: &[u8]) -> Result<Sections> {
    let ([runs, templates, words, table], entries_at) =
        (ranges(object, start)?, needed_bytes(object, start)?);
    let part = |at: Range<u64>| {
        let bytes = start.get(at.start as usize..at.end as usize).map(Bytes::copy_from_slice);
        bytes.ok_or_else(|| StorageError::corrupt(object, "malformed sidecar sections"))
    };
    Ok(Sections {
        runs: part(runs)?,
        templates: part(templates)?,
        minutes: part(words.end..table.start)?,
        words: part(words)?,
        buckets: part(table.start..entries_at)?,
        directory: Bytes::new(),
        entries_at,
    })
}
