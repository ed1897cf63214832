//! The object `opening`: the page index and the footer of a block's Parquet file, as one zstd frame.
//!
//! Parquet does not compress them, and they grow with the row groups, so they could be most of what a cluster's query reads.

use std::sync::Arc;

use bytes::Bytes;
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaData, ParquetMetaDataReader};
use sextant_storage::{
    CHUNK_BYTES, Objects, ReadStats, Result, decompress,
    names::{OPENING, ROWS},
};

use super::{invalid, write::ZSTD_LEVEL};

/// The copy of a smaller footer saves too little to pay for another object.
const FOOTER_BYTES_MIN: usize = 2 * CHUNK_BYTES;

/// The object for a file that ends with `footer`, if it needs one.
pub(super) fn encode(footer: &[u8]) -> Result<Option<(&'static str, Bytes)>> {
    if footer.len() < FOOTER_BYTES_MIN {
        return Ok(None);
    }
    Ok(Some((OPENING, zstd::bulk::compress(footer, ZSTD_LEVEL).map_err(invalid)?.into())))
}

pub(super) async fn read(objects: &Objects, stats: &ReadStats) -> Result<Arc<ParquetMetaData>> {
    let (copy, file_bytes) = (objects.whole(OPENING, stats).await?, objects.size(ROWS)?);
    let footer = decompress(&copy, file_bytes as usize).map_err(|e| objects.nonsense(OPENING, e))?;
    let mut reader = ParquetMetaDataReader::new().with_page_index_policy(PageIndexPolicy::Optional);
    let parsed = reader.try_parse_sized(&footer, file_bytes).and_then(|()| reader.finish());
    parsed.map(Arc::new).map_err(|e| objects.nonsense(OPENING, e.to_string()))
}
