//! The hash table that leads from tokens to row groups.
//!
//! ```text
//! buckets    u8 hash bits h | u8 bucket bits b | u8 group bits g | u8 width w | 2^b + 1 times u32 bucket start
//! entries    w bytes each, sorted: (the h − b lower bits of the hash) << g | row group
//! ```
//! Only the upper h bits of a hash are stored, and the upper b of those select the bucket. Hashes can collide, so rows
//! are always rechecked.

use std::ops::Range;

use bytes::Bytes;

/// The table of an open block. Its entries are read on demand.
#[derive(Clone, Debug)]
pub(crate) struct Tokens {
    hash_bits: u32,
    bits: u32,
    group_bits: u32,
    width: usize,
    /// Without the header.
    buckets: Bytes,
    /// The offset of the entries in the object `index`.
    start: u64,
}

/// Maximum number of bucket bits.
const BUCKET_BITS_MAX: u32 = 20;
/// Minimum hash bits. Fewer would give too many false positives.
const HASH_BITS_MIN: u32 = 22;
/// Size of the header before the buckets.
const TOKENS_HEADER: usize = 4;

/// Packs a token's hash and row group into one integer.
pub(crate) fn token(hash: u32, group: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(group)
}

/// Builds the buckets and the entries from sorted, unique [`token`]s. The upper `hash_bits` of each hash are valid.
pub(crate) fn encode_tokens(mut sorted: Vec<u64>, hash_bits: u32, groups: u32) -> (Vec<u8>, Vec<u8>) {
    // About 64 entries per bucket, so a lookup reads a few hundred bytes.
    let bits = (sorted.len() / 64).max(1).ilog2().min(BUCKET_BITS_MAX);
    let group_bits = 32 - groups.max(1).leading_zeros();
    // Round entries up to whole bytes and use the spare bits for the hash.
    let width = (HASH_BITS_MIN.max(bits) - bits + group_bits).div_ceil(8);
    let hash_bits = (width * 8 - group_bits + bits).min(hash_bits);
    let cut = u64::MAX << (64 - hash_bits) | u64::from(u32::MAX);
    sorted.iter_mut().for_each(|e| *e &= cut);
    // Truncation can make distinct hashes equal, so sort and deduplicate again.
    sorted.sort_unstable();
    sorted.dedup();
    let buckets = 1usize << bits;
    let mut out = Vec::with_capacity(TOKENS_HEADER + (buckets + 1) * 4);
    out.extend_from_slice(&[hash_bits as u8, bits as u8, group_bits as u8, width as u8]);
    let mut next = 0;
    for bucket in 0..=buckets as u64 {
        while sorted.get(next).is_some_and(|e| (e >> 32) >> (32 - bits) < bucket) {
            next += 1;
        }
        out.extend_from_slice(&(next as u32).to_le_bytes());
    }
    let mut entries = Vec::with_capacity(sorted.len() * width as usize);
    for e in sorted {
        let lower = (e >> (64 - hash_bits)) & ((1 << (hash_bits - bits)) - 1);
        let entry = lower << group_bits | (e & u64::from(u32::MAX));
        entries.extend_from_slice(&entry.to_le_bytes()[..width as usize]);
    }
    (out, entries)
}

/// The size of the buckets that some bytes begin with, or of their header if that is not complete.
pub(super) fn bucket_bytes(start: &[u8]) -> u64 {
    let count = start
        .first_chunk::<TOKENS_HEADER>()
        .map_or(0, |[_, bits, ..]| (1 << BUCKET_BITS_MAX.min((*bits).into())) + 1);
    TOKENS_HEADER as u64 + count * 4
}

impl Tokens {
    /// Returns `None` if the buckets are invalid. `start` is the offset of the entries.
    pub(super) fn new(buckets: &Bytes, start: u64) -> Option<Self> {
        let (&[hash_bits, bits, group_bits, width], starts) = buckets.split_first_chunk::<TOKENS_HEADER>()?;
        let is_right = bits <= BUCKET_BITS_MAX as u8
            && (bits.max(1)..=32).contains(&hash_bits)
            && group_bits <= 32
            && (1..=8).contains(&width)
            && buckets.len() as u64 == bucket_bytes(buckets)
            && starts.starts_with(&[0; 4])
            && starts.as_chunks().0.is_sorted_by_key(|start| u32::from_le_bytes(*start));
        let (hash_bits, bits, group_bits) = (hash_bits.into(), bits.into(), group_bits.into());
        is_right.then(|| Self {
            hash_bits,
            bits,
            group_bits,
            width: width.into(),
            buckets: buckets.slice_ref(starts),
            start,
        })
    }

    /// The number of entries before a bucket.
    fn before(&self, bucket: usize) -> usize {
        u32::from_le_bytes(self.buckets.as_chunks().0[bucket]) as usize
    }

    fn range_of(&self, buckets: Range<usize>) -> Range<u64> {
        let offset = |bucket: usize| self.start + (self.before(bucket) * self.width) as u64;
        offset(buckets.start)..offset(buckets.end)
    }

    /// The bytes of all entries.
    pub fn range(&self) -> Range<u64> {
        self.range_of(0..1 << self.bits)
    }

    /// The bytes of the entries in a hash's bucket.
    pub fn bucket(&self, hash: u32) -> Range<u64> {
        let bucket = hash.unbounded_shr(32 - self.bits) as usize;
        self.range_of(bucket..bucket + 1)
    }

    /// Decodes an entry into its hash within the bucket and its row group.
    fn entry(&self, e: &[u8]) -> (u64, u32) {
        let n = e.iter().rev().fold(0, |n: u64, &b| n << 8 | u64::from(b));
        (n >> self.group_bits, (n & ((1 << self.group_bits) - 1)) as u32)
    }

    /// Returns the row groups for a hash from its bucket's entries.
    pub fn groups(&self, hash: u32, entries: &[u8]) -> Vec<u32> {
        let wanted = u64::from(hash) >> (32 - self.hash_bits) & ((1 << (self.hash_bits - self.bits)) - 1);
        let all = entries.chunks_exact(self.width).map(|e| self.entry(e));
        all.filter(|(hash, _)| *hash == wanted).map(|(_, group)| group).collect()
    }

    /// The number of stored bits per hash.
    pub fn hash_bits(&self) -> u32 {
        self.hash_bits
    }

    /// The number of entries.
    pub fn count(&self) -> usize {
        self.before(1 << self.bits)
    }

    pub fn memory(&self) -> usize {
        self.buckets.len()
    }

    /// Decodes the bytes of [`Self::range`] in [`token`] form. Used by merges.
    pub fn all(&self, entries: &[u8]) -> Vec<u64> {
        let (mut out, mut entries) =
            (Vec::with_capacity(entries.len() / self.width), entries.chunks_exact(self.width));
        for bucket in 0..1 << self.bits {
            out.extend(entries.by_ref().take(self.before(bucket + 1) - self.before(bucket)).map(|entry| {
                let (lower, group) = self.entry(entry);
                let hash = (bucket as u64) << (self.hash_bits - self.bits) | lower;
                hash << (64 - self.hash_bits) | u64::from(group)
            }));
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_found_and_come_back() {
        for count in [0u64, 1, 100, 5000] {
            let hash = |i: u64| (i.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32;
            let mut tokens: Vec<u64> = (0..count).map(|i| token(hash(i), (i % 250) as u32)).collect();
            tokens.sort_unstable();
            let (buckets, entries) = encode_tokens(tokens.clone(), 32, 250);
            let table = Tokens::new(&buckets.into(), 7).unwrap();
            let slice = |r: Range<u64>| &entries[r.start as usize - 7..r.end as usize - 7];
            let cut = |e: &u64| e & (u64::MAX << (64 - table.hash_bits()) | u64::from(u32::MAX));
            assert_eq!(table.all(slice(table.range())), tokens.iter().map(cut).collect::<Vec<_>>());
            for i in 0..count {
                assert!(table.groups(hash(i), slice(table.bucket(hash(i)))).contains(&((i % 250) as u32)));
            }
        }
    }
}
