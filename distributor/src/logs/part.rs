//! One shard's part of a request: batches, and what is in the one that is open.
//!
//! Constraint: where a part is cut into batches depends on what was sent alone, so that a repetition is cut
//! alike and each of its batches has the write id of before.

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sextant_proto::{LogBatchBuilder, ShardId};

use super::{Pair, level::Level};
use crate::{
    canonical::put_text,
    identity::{Form, KeyedHash},
};

/// A batch has at most about so many bytes: it is one entry of a log, which is sent and synced whole.
pub(crate) const BATCH_BYTES_MAX: usize = 64 << 20;

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Part {
    pub shard: ShardId,
    /// The part's batches with their numbers, the open one last. A number is left out where no line of the
    /// batch is stored.
    pub batches: Vec<(u64, LogBatchBuilder)>,
    number: u64,
    /// Bytes of what was sent for the batch of this number.
    bytes: usize,
    /// The hash of the stream begun last in the open batch.
    stream: Option<u128>,
    /// The sets of metadata that hold nothing but a level.
    level_sets: [Option<u32>; 8],
    sets: HashMap<u128, u32, RandomState>,
    encoded: Vec<u8>,
}

impl Part {
    pub(crate) fn new(shard: ShardId) -> Self {
        Self {
            shard,
            batches: Vec::new(),
            number: 0,
            bytes: 0,
            stream: None,
            level_sets: [None; 8],
            sets: HashMap::default(),
            encoded: Vec::new(),
        }
    }

    /// Counts what was sent, whether it is stored or not; it goes to the next batch where this one would
    /// become too large.
    #[inline]
    pub(crate) fn count(&mut self, bytes: usize) {
        if self.bytes + bytes > BATCH_BYTES_MAX {
            (self.number, self.bytes) = (self.number + 1, 0);
        }
        self.bytes += bytes;
    }

    /// Makes a batch ready for lines of a stream, given by its hash and its labels.
    #[inline]
    pub(crate) fn open(
        &mut self,
        stream: u128,
        labels: &[u8],
        new_builder: impl FnOnce() -> LogBatchBuilder,
    ) {
        if self.batches.last().is_none_or(|(number, _)| *number != self.number) {
            self.batches.push((self.number, new_builder()));
            (self.stream, self.level_sets) = (None, [None; 8]);
            self.sets.clear();
        }
        if self.stream != Some(stream) {
            self.stream = Some(stream);
            if let Some((_, batch)) = self.batches.last_mut() {
                batch.stream(labels);
            }
        }
    }

    /// Adds a line to the open batch.
    #[inline]
    pub(crate) fn row(&mut self, timestamp_ns: i64, line: &str, set: Option<u32>) {
        if let Some((_, batch)) = self.batches.last_mut() {
            batch.row(timestamp_ns, line, set);
        }
    }

    /// The set of metadata that holds nothing but a level.
    #[inline]
    pub(crate) fn level_set(&mut self, level: Level) -> Option<u32> {
        let set = &mut self.level_sets[level as usize];
        if set.is_none() {
            *set =
                self.batches.last_mut().map(|(_, b)| b.set([(super::level::DETECTED_LEVEL, level.name())]));
        }
        *set
    }

    /// A set of these pairs, which are in order of name, that no other line is likely to have.
    #[inline]
    pub(crate) fn own_set<'p>(&mut self, pairs: impl IntoIterator<Item = (&'p str, &'p str)>) -> Option<u32> {
        self.batches.last_mut().map(|(_, batch)| batch.set(pairs))
    }

    /// The set of these pairs, which are in order of name; equal ones are kept once.
    pub(crate) fn set(&mut self, pairs: &[Pair<'_>]) -> Option<u32> {
        self.encoded.clear();
        for (name, value) in pairs {
            put_text(&mut self.encoded, name.as_bytes());
            put_text(&mut self.encoded, value.as_bytes());
        }
        let (_, batch) = self.batches.last_mut()?;
        let hash = KeyedHash::of(Form::Canonical).hash(&self.encoded);
        Some(*self.sets.entry(hash).or_insert_with(|| batch.set(pairs.iter().map(|(n, v)| (&**n, &**v)))))
    }
}
