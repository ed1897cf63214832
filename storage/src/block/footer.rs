//! Reads the footer of a Parquet table through the cache and its checksums.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use parquet::{
    DecodeResult,
    file::{
        FOOTER_SIZE,
        metadata::{PageIndexPolicy, ParquetMetaData, ParquetMetaDataPushDecoder},
    },
};

use super::{Checksums, Keep, Objects, ReadStats, Request, names};
use crate::{CHUNK_BYTES, Result};

/// The most that is read on the guess that it holds metadata.
const GUESS_BYTES_MAX: u64 = 4 << 20;

/// The end of an object, which probably holds its footer and page index. A wrong guess costs one more round trip.
pub fn footer_guess(name: &str, size: u64) -> Range<u64> {
    let share = match name {
        // These have many columns.
        names::LINES => 32,
        names::ROWS => 56,
        names::SERIES | names::HISTOGRAMS => 128,
        _ => 1024,
    };
    size.saturating_sub((CHUNK_BYTES as u64 + size / share).min(GUESS_BYTES_MAX))..size
}

impl Objects {
    /// Requests what [`footer`] reads first, so that it shares a round trip with the checksums.
    #[must_use]
    pub fn start_footer(&self, name: &'static str, stats: &ReadStats) -> Vec<Arc<Request>> {
        self.start(name, &[footer_guess(name, self.size(name).unwrap_or(0))], stats)
    }
}

/// Reads the footer of a table.
pub async fn footer(
    objects: &Objects,
    sums: &Checksums,
    name: &'static str,
    stats: &ReadStats,
) -> Result<Arc<ParquetMetaData>> {
    footer_with(objects, sums, name, PageIndexPolicy::Skip, stats).await
}

fn decoder(size: u64, column_index: PageIndexPolicy) -> parquet::errors::Result<ParquetMetaDataPushDecoder> {
    let decoder = ParquetMetaDataPushDecoder::try_new(size)?.with_column_index_policy(column_index);
    Ok(decoder.with_offset_index_policy(PageIndexPolicy::Optional))
}

/// Like [`footer`], from the end of a table of `size` bytes. Returns `None` if that is invalid or too short.
pub fn footer_in(end: Bytes, size: u64) -> Option<Arc<ParquetMetaData>> {
    let mut decoder = decoder(size, PageIndexPolicy::Skip).ok()?;
    decoder.push_range(size.checked_sub(end.len() as u64)?..size, end).ok()?;
    let DecodeResult::Data(metadata) = decoder.try_decode().ok()? else { return None };
    Some(Arc::new(metadata))
}

/// Like [`footer`], optionally with the statistics of each page.
pub async fn footer_with(
    objects: &Objects,
    sums: &Checksums,
    name: &'static str,
    column_index: PageIndexPolicy,
    stats: &ReadStats,
) -> Result<Arc<ParquetMetaData>> {
    let bad = |e: parquet::errors::ParquetError| objects.nonsense(name, e.to_string());
    let size = objects.size(name)?;
    let mut decoder = decoder(size, column_index).map_err(bad)?;
    let mut ranges: Vec<Range<u64>> = Vec::from_iter([footer_guess(name, size)]);
    loop {
        let read = objects.ranges(name, sums, &ranges, Keep::Everywhere, stats).await?;
        for r in ranges {
            let bytes = read.get(r.clone()).ok_or_else(|| objects.nonsense(name, "footer was not read"))?;
            decoder.push_range(r, bytes).map_err(bad)?;
        }
        match decoder.try_decode().map_err(bad)? {
            DecodeResult::NeedsData(more) => {
                if more.iter().any(|r| r.start >= r.end || r.end > size) {
                    return Err(objects.nonsense(name, "footer references bytes outside the file"));
                }
                // The page index precedes the footer, and is rarely larger.
                let is_footer = |r: &Range<u64>| r.end + FOOTER_SIZE as u64 == size;
                let with_index = |r: Range<u64>| r.start.saturating_sub(r.end - r.start)..r.end;
                ranges = more.into_iter().map(|r| if is_footer(&r) { with_index(r) } else { r }).collect();
            }
            DecodeResult::Data(metadata) => return Ok(Arc::new(metadata)),
            DecodeResult::Finished => return Err(objects.nonsense(name, "unexpected end of footer")),
        }
    }
}
