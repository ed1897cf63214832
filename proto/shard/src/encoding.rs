//! The primitives of batches, chunks and the shard protocol's messages.

use sextant_model::varint::{self, VarintError};

use crate::MalformedBatch;

/// Appends a length and the bytes.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, b: &[u8]) {
    varint::put(out, b.len() as u64);
    out.extend_from_slice(b);
}

/// Reads varints, and what [`put_bytes`] writes.
#[derive(Clone)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    pub fn take(&mut self, n: usize) -> Result<&'a [u8], MalformedBatch> {
        let (head, tail) = self.0.split_at_checked(n).ok_or(MalformedBatch("truncated"))?;
        self.0 = tail;
        Ok(head)
    }

    #[inline]
    pub fn u8(&mut self) -> Result<u8, MalformedBatch> {
        Ok(self.take(1)?[0])
    }

    #[inline]
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], MalformedBatch> {
        let mut out = [0; N];
        out.copy_from_slice(self.take(N)?);
        Ok(out)
    }

    #[inline]
    pub fn varint(&mut self) -> Result<u64, MalformedBatch> {
        varint::read(&mut self.0).map_err(|error| match error {
            VarintError::Truncated => MalformedBatch("truncated"),
            VarintError::TooLong => MalformedBatch("varint too long"),
        })
    }

    #[inline]
    pub fn zigzag(&mut self) -> Result<i64, MalformedBatch> {
        self.varint().map(varint::unzigzag)
    }

    /// Reads an item count, and checks that the remaining input can hold that many items of at least `min_size` bytes.
    #[inline]
    pub fn count(&mut self, min_size: usize) -> Result<usize, MalformedBatch> {
        let n = self.varint()?;
        if n > (self.0.len() / min_size) as u64 {
            return Err(MalformedBatch("count larger than the input"));
        }
        Ok(n as usize)
    }

    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8], MalformedBatch> {
        if let [short @ 0..0x80, rest @ ..] = self.0 {
            self.0 = rest;
            return self.take(usize::from(*short));
        }
        let n = self.varint()?;
        let n = usize::try_from(n).map_err(|_| MalformedBatch("truncated"))?;
        self.take(n)
    }

    #[inline]
    pub fn text(&mut self) -> Result<&'a str, MalformedBatch> {
        std::str::from_utf8(self.bytes()?).map_err(|_| MalformedBatch("text is not UTF-8"))
    }
}
