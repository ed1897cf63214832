//! Sorted pairs of a hash and a *target*, which is the number of a page or a block.
//!
//! The first bits of a hash choose its bucket. A pair is the number `remaining bits × targets + target`, and is stored as the
//! varint of its difference from the previous one in the bucket.

use std::ops::Range;

use bytes::Bytes;
use sextant_model::varint;

/// A lookup decodes up to about this much.
const BUCKET_BYTES: usize = 512;
/// A merge sorts this many bits' worth of hash ranges one after the other.
const MERGE_BITS: u32 = 8;
/// A hash and a target fit in 64 bits.
const TARGET_BITS: u32 = 24;

/// Locates and decodes buckets.
#[derive(Clone)]
pub(super) struct Directory {
    /// The bits of a hash that do not choose the bucket.
    shift: u32,
    targets: u64,
    /// Where each bucket starts, and where the last ends.
    offsets: Vec<u32>,
}

impl Directory {
    pub fn encode(&self, out: &mut Vec<u8>) {
        varint::put(out, self.buckets() as u64);
        self.offsets.windows(2).for_each(|ends| varint::put(out, (ends[1] - ends[0]).into()));
    }

    pub fn decode(rest: &mut &[u8], hash_bits: u32, targets: usize) -> Option<Self> {
        let buckets = varint::count(rest, 1).filter(|count| count.is_power_of_two())?;
        let mut offsets = Vec::with_capacity(buckets + 1);
        offsets.push(0_u32);
        for bucket in 0..buckets {
            offsets.push(offsets[bucket].checked_add(varint::get(rest)?.try_into().ok()?)?);
        }
        let shift = hash_bits.checked_sub(buckets.ilog2())?;
        (1..1 << TARGET_BITS).contains(&targets).then_some(Self { shift, targets: targets as u64, offsets })
    }

    pub fn buckets(&self) -> usize {
        self.offsets.len() - 1
    }

    /// The size of all buckets.
    pub fn bytes(&self) -> u64 {
        self.offsets[self.buckets()].into()
    }

    /// The bucket of a hash, in bytes from the first.
    pub fn locate(&self, hash: u64) -> Range<u64> {
        let bucket = (hash >> self.shift) as usize;
        self.offsets[bucket].into()..self.offsets[bucket + 1].into()
    }

    /// Divides sorted hashes by bucket.
    pub fn by_bucket<'a>(&self, mut hashes: &'a [u64]) -> Vec<&'a [u64]> {
        Vec::from_iter(std::iter::from_fn(|| {
            let bucket = hashes.first()? >> self.shift;
            hashes.split_off(..hashes.partition_point(|hash| hash >> self.shift == bucket))
        }))
    }

    /// The targets of the sorted hashes of one bucket, which is decoded once. Those of each hash are sorted.
    pub fn find(&self, mut hashes: &[u64], bucket: &[u8]) -> Vec<u32> {
        let mut found = Vec::new();
        for number in numbers(bucket) {
            let is_passed = |hash: &u64| self.number(*hash, self.targets) <= number;
            if hashes.first().is_some_and(is_passed) {
                hashes = &hashes[hashes.partition_point(is_passed)..];
            }
            let Some(hash) = hashes.first() else { break };
            if let Some(target) = number.checked_sub(self.number(*hash, 0)) {
                found.push(target as u32);
            }
        }
        found
    }

    fn number(&self, hash: u64, target: u64) -> u64 {
        (hash & ((1 << self.shift) - 1)) * self.targets + target
    }
}

fn numbers(mut bucket: &[u8]) -> impl Iterator<Item = u64> {
    let mut number = 0_u64;
    std::iter::from_fn(move || {
        number = number.checked_add(varint::get(&mut bucket)?)?;
        Some(number)
    })
}

/// Postings in memory.
pub struct Postings {
    pub(super) directory: Directory,
    pub(super) buckets: Bytes,
}

/// A hash and a target, which sort in that order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pair(u64);

impl Pair {
    #[inline]
    pub fn new(hash: u64, target: u32) -> Self {
        Self(hash << TARGET_BITS | u64::from(target))
    }

    fn hash(self) -> u64 {
        self.0 >> TARGET_BITS
    }
}

impl Postings {
    /// Encodes pairs that will take about `bytes`. Each range of them has higher hashes than those before it.
    fn encode(hash_bits: u32, targets: usize, bytes: usize, ranges: impl Iterator<Item = Vec<Pair>>) -> Self {
        let count = bytes.div_ceil(BUCKET_BYTES).next_power_of_two();
        let mut directory =
            Directory { shift: hash_bits - count.ilog2(), targets: targets as u64, offsets: Vec::new() };
        let (mut out, mut previous) = (Vec::with_capacity(bytes + bytes / 8), 0);
        for mut pairs in ranges {
            pairs.sort_unstable();
            pairs.dedup();
            for pair in pairs {
                let bucket = (pair.hash() >> directory.shift) as usize;
                if directory.offsets.len() <= bucket {
                    directory.offsets.resize(bucket + 1, out.len() as u32);
                    previous = 0;
                }
                let number = directory.number(pair.hash(), pair.0 & ((1 << TARGET_BITS) - 1));
                varint::put(&mut out, number - std::mem::replace(&mut previous, number));
            }
        }
        directory.offsets.resize(count + 1, out.len() as u32);
        Self { directory, buckets: out.into() }
    }

    /// Hashes and their targets, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, usize)> {
        let Directory { shift, targets, ref offsets } = self.directory;
        (0_u64..).zip(offsets.windows(2)).flat_map(move |(bucket, ends)| {
            numbers(&self.buckets[ends[0] as usize..ends[1] as usize])
                .take_while(move |number| *number < targets << shift)
                .map(move |number| (bucket << shift | (number / targets), (number % targets) as usize))
        })
    }
}

/// Collects postings for one index. They stay encoded, so it needs twice the memory of its result.
#[derive(Default)]
pub struct PostingsBuilder<const HASH_BITS: u32> {
    parts: Vec<(Postings, Vec<Option<u32>>)>,
}

impl<const HASH_BITS: u32> PostingsBuilder<HASH_BITS> {
    /// Adds pairs in any order. Their targets count from the start of `targets`.
    pub fn add(&mut self, pairs: Vec<Pair>, targets: Range<u32>) {
        let postings = Postings::encode(HASH_BITS, targets.len(), 2 * pairs.len(), [pairs].into_iter());
        self.copy(postings, targets.map(Some).collect());
    }

    /// Adds the postings of another index. `targets` has the new number of each target that is kept.
    pub fn copy(&mut self, postings: Postings, targets: Vec<Option<u32>>) {
        self.parts.push((postings, targets));
    }

    pub fn bytes(&self) -> usize {
        self.parts.iter().map(|(postings, _)| postings.buckets.len()).sum()
    }

    pub(super) fn finish(self, targets: usize) -> Postings {
        let mut parts = Vec::from_iter(self.parts.iter().map(|(part, new)| (part.iter().peekable(), new)));
        let ranges = (0..1 << MERGE_BITS).map(|range| {
            let mut pairs = Vec::new();
            for (part, new) in &mut parts {
                while let Some((hash, old)) =
                    part.next_if(|(hash, _)| hash >> (HASH_BITS - MERGE_BITS) == range)
                {
                    pairs.extend(new[old].map(|target| Pair::new(hash, target)));
                }
            }
            pairs
        });
        Postings::encode(HASH_BITS, targets, self.bytes(), ranges)
    }
}
