//! Decompresses Parquet pages with one zstd context for each thread.

use std::cell::RefCell;

use bytes::Bytes;
use zstd::bulk::Decompressor;

/// Parquet's reader would create two zstd contexts for each page, which takes about as long as decompressing it.
pub fn decompress(compressed: &[u8], bytes_max: usize) -> Result<Bytes, String> {
    thread_local!(static ZSTD: RefCell<Decompressor<'static>> = RefCell::default());
    let stated = zstd::zstd_safe::get_frame_content_size(compressed).ok().flatten();
    let capacity = stated.map_or(bytes_max, |stated| stated.min(bytes_max as u64) as usize);
    ZSTD.with_borrow_mut(|zstd| zstd.decompress(compressed, capacity))
        .map(Bytes::from)
        .map_err(|e| e.to_string())
}
