//! The form in which a batch of any signal is sent, logged and replicated.
//!
//! ```text
//! u8 26 | v length, header | v size of the body | u8 columns { v offset, v size, u8 width } | zstd frame of the body
//! ```
//! `v` is a varint. The batch is the header followed by the body. The header has the guard, the signal and the tenant, so a shard
//! admits a batch before it decompresses it. A column is a range of the body with little-endian numbers. It is stored as their
//! differences, all first bytes before all second ones, which makes lines an eighth smaller.

use std::{cell::RefCell, ops::Range};

use bytes::Bytes;
use sextant_model::varint::put as put_varint;
use sextant_tables::TableBatch;
use zstd::zstd_safe::{CCtx, DCtx, compress_bound};

use crate::{
    BatchGuard, LogBatch, MalformedBatch,
    encoding::{Reader, put_bytes},
};

const TAG: u8 = 26;
/// Faster levels have no entropy coding, and leave lines half as large again.
const LEVEL: i32 = 1;
/// Less than a disk sector gains nothing.
const BODY_BYTES_MIN: usize = 256;
/// Bounds decompression. Only a single huge row makes a larger batch, and whether that fits a WAL entry must not depend on its content.
const BODY_BYTES_MAX: usize = 508 << 10;
const COLUMNS_MAX: u8 = 8;

thread_local! {
    // Creating a context takes longer than a small batch.
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// A compressed batch.
#[derive(Clone, Copy, Debug)]
pub struct CompressedBatch<'a> {
    /// The beginning of the batch, which names its signal and tenant.
    pub header: &'a [u8],
    body_bytes: usize,
    rest: &'a [u8],
}

impl<'a> CompressedBatch<'a> {
    /// Compresses a batch, which may have a guard. Returns `None` if it should be sent as it is.
    pub fn encode(guarded: &[u8]) -> Option<Bytes> {
        let (_, batch) = BatchGuard::split(guarded);
        let mut after_tenant = Reader(batch.get(1..).filter(|_| batch[0] != TAG)?);
        after_tenant.bytes().ok()?;
        let body = TableBatch::header(batch).map_or(after_tenant.0, |(_, rows)| rows);
        if !(BODY_BYTES_MIN..=BODY_BYTES_MAX).contains(&body.len()) {
            return None;
        }
        let mut out = vec![TAG];
        put_bytes(&mut out, &guarded[..guarded.len() - body.len()]);
        put_varint(&mut out, body.len() as u64);
        let columns = if LogBatch::is_one(batch) { columns_of_lines(body).ok()? } else { Vec::new() };
        out.push(columns.len() as u8);
        let mut filtered = std::borrow::Cow::Borrowed(body);
        for (range, width) in columns {
            put_varint(&mut out, range.start as u64);
            put_varint(&mut out, range.len() as u64);
            out.push(width as u8);
            let split = if width == 8 { split::<8> } else { split::<4> };
            split(&body[range.clone()], &mut filtered.to_mut()[range]);
        }
        let mut frame = Vec::with_capacity(compress_bound(body.len()));
        COMPRESSOR.with_borrow_mut(|context| context.compress(&mut frame, &filtered, LEVEL)).ok()?;
        // The copy has no spare capacity, which the WAL's cache would not count.
        (out.len() + frame.len() < guarded.len()).then(|| [out, frame].concat().into())
    }

    /// Reads the header. Returns `None` for anything else than a compressed batch of an allowed size.
    pub fn parse(payload: &'a [u8]) -> Option<Self> {
        let mut reader = Reader(payload.strip_prefix(&[TAG])?);
        let (header, body_bytes) = (reader.bytes().ok()?, size(&mut reader).ok()?);
        Some(Self { header, body_bytes, rest: reader.0 })
    }

    /// The size of the batch once it is decompressed.
    pub fn plain_bytes(&self) -> usize {
        self.header.len() + self.body_bytes
    }

    /// The inverse of [`Self::encode`].
    pub fn decompress(&self) -> Result<Bytes, MalformedBatch> {
        let invalid = MalformedBatch("invalid column in a compressed batch");
        let mut reader = Reader(self.rest);
        let count @ ..=COLUMNS_MAX = reader.u8()? else { return Err(invalid) };
        let column = |_| Ok((size(&mut reader)?, size(&mut reader)?, reader.u8()?));
        let columns = (0..count).map(column).collect::<Result<Vec<_>, MalformedBatch>>()?;
        let mut batch = Vec::with_capacity(self.plain_bytes());
        batch.extend_from_slice(self.header);
        let mut rest = std::io::Cursor::new(&mut batch);
        rest.set_position(self.header.len() as u64);
        // zstd writes within the capacity, and allocates no window.
        if DECOMPRESSOR.with_borrow_mut(|context| context.decompress(&mut rest, reader.0))
            != Ok(self.body_bytes)
        {
            return Err(MalformedBatch("a compressed batch is corrupt or does not have its stated size"));
        }
        for (offset, bytes, width) in columns {
            match (batch[self.header.len()..].get_mut(offset..offset + bytes), width) {
                (Some(column), 4) => join::<4>(column),
                (Some(column), 8) => join::<8>(column),
                _ => return Err(invalid),
            }
        }
        Ok(batch.into())
    }
}

fn size(reader: &mut Reader<'_>) -> Result<usize, MalformedBatch> {
    let size = usize::try_from(reader.varint()?).ok().filter(|size| *size <= BODY_BYTES_MAX);
    size.ok_or(MalformedBatch("a size in a compressed batch is over the limit"))
}

/// The ranges and widths of the columns of numbers, in what follows the tenant of a [`LogBatch`].
fn columns_of_lines(body: &[u8]) -> Result<Vec<(Range<usize>, usize)>, MalformedBatch> {
    let column = |r: &mut Reader<'_>, count: usize, width: usize| {
        let start = body.len() - r.0.len();
        r.take(count * width).map(|taken| (start..start + taken.len(), width))
    };
    let r = &mut Reader(body);
    let (_write_id, _now, _max_streams) = (r.take(16)?, r.varint()?, r.varint()?);
    for _ in 0..r.count(2)? {
        let (_labels, _rows) = (r.bytes()?, r.varint()?);
    }
    let rows = r.count(12)?;
    let mut columns = vec![column(r, rows, 8)?, column(r, rows, 4)?];
    if let sets @ 1.. = r.count(4)? {
        columns.push(column(r, sets, 4)?);
        r.bytes()?;
        columns.push(column(r, rows, 4)?);
    }
    Ok(columns)
}

fn split<const WIDTH: usize>(column: &[u8], planes: &mut [u8]) {
    let (numbers, mut before) = (column.as_chunks::<WIDTH>().0, 0);
    for (row, bytes) in numbers.iter().enumerate() {
        let number = bytes.iter().rfold(0, |number, &byte| number << 8 | u64::from(byte));
        let step = number.wrapping_sub(std::mem::replace(&mut before, number)).to_le_bytes();
        (0..WIDTH).for_each(|plane| planes[plane * numbers.len() + row] = step[plane]);
    }
}

fn join<const WIDTH: usize>(column: &mut [u8]) {
    let (planes, rows, mut number) = (column.to_vec(), column.len() / WIDTH, 0u64);
    for (row, bytes) in column.as_chunks_mut::<WIDTH>().0.iter_mut().enumerate() {
        let step = (0..WIDTH).rfold(0, |step, plane| step << 8 | u64::from(planes[plane * rows + row]));
        number = number.wrapping_add(step);
        bytes.copy_from_slice(&number.to_le_bytes()[..WIDTH]);
    }
}
