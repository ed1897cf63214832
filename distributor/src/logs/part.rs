//! One shard's part of a request, split into batches that fit a WAL entry.
//!
//! The write id of a batch is a hash of its rows, so it covers every parameter, header and limit that shaped them.

use bytes::Bytes;
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sextant_model::ScopedTenant;
use sextant_shard::{LogBatchBuilder, LogBatchHeader, ShardId};

use super::level::{DETECTED_LEVEL, Level};
use crate::{
    canonical::put_text,
    identity::{Form, KeyedHash},
    send::BATCH_BYTES_MAX,
};

/// The header fields shared by all batches of a request.
#[derive(Debug)]
pub(crate) struct Header {
    pub tenant: ScopedTenant,
    pub now_ms: i64,
}

/// An encoded batch.
#[derive(Debug)]
pub(crate) struct Batch {
    pub bytes: Bytes,
    /// The position of each row in the request, if the protocol has a status per row.
    pub items: Vec<u32>,
}

/// The finished batches of a shard, and the open one.
#[derive(Debug)]
pub(crate) struct Part {
    pub shard: ShardId,
    max_streams: u64,
    pub batches: Vec<Batch>,
    pub builder: LogBatchBuilder,
    pub items: Vec<u32>,
    /// Rows of the open batch whose timestamp is not part of their identity.
    pub untimed_rows: u32,
    finished_bytes: usize,
    largest_bytes: usize,
    /// The hash of the last stream in the open batch.
    stream: Option<u128>,
    /// The metadata sets that hold only a level.
    level_sets: [Option<u32>; 8],
    sets: HashMap<u128, u32, RandomState>,
    encoded: Vec<u8>,
}

impl Part {
    pub(crate) fn new(shard: ShardId, max_streams: u64) -> Self {
        Self {
            shard,
            max_streams,
            batches: Vec::new(),
            builder: LogBatchBuilder::default(),
            items: Vec::new(),
            untimed_rows: 0,
            finished_bytes: 0,
            largest_bytes: 0,
            stream: None,
            level_sets: [None; 8],
            sets: HashMap::default(),
            encoded: Vec::new(),
        }
    }

    /// Makes room for a row of at most `bytes` in a stream. A row that exceeds a batch gets one of its own. Returns the bytes of
    /// labels added.
    #[inline]
    pub(crate) fn open(&mut self, stream: u128, labels: &[u8], bytes: usize, header: &Header) -> usize {
        if self.builder.bytes() + labels.len() + bytes > BATCH_BYTES_MAX {
            self.finish_batch(header);
        }
        if self.stream == Some(stream) {
            return 0;
        }
        self.stream = Some(stream);
        self.builder.stream(labels);
        labels.len()
    }

    fn finish_batch(&mut self, header: &Header) {
        if self.builder.rows() == 0 {
            return;
        }
        let (&Header { ref tenant, now_ms }, max_streams) = (header, self.max_streams);
        let tenant = tenant.as_str();
        let write_id = self.builder.digest(tenant, self.untimed_rows < self.builder.rows());
        let bytes = self.builder.finish(&LogBatchHeader { tenant, write_id, now_ms, max_streams });
        self.finished_bytes += bytes.len() + self.items.capacity() * size_of::<u32>();
        self.largest_bytes = self.largest_bytes.max(bytes.len());
        self.batches.push(Batch { bytes, items: std::mem::take(&mut self.items) });
        (self.stream, self.level_sets, self.untimed_rows) = (None, [None; 8], 0);
        self.sets.clear();
    }

    /// Finishes the last batch. Returns the builder if it is small enough to reuse.
    pub(crate) fn finish(&mut self, header: &Header) -> Option<LogBatchBuilder> {
        self.finish_batch(header);
        (self.sets, self.encoded) = Default::default();
        let builder = std::mem::take(&mut self.builder);
        (std::mem::take(&mut self.largest_bytes) <= BATCH_BYTES_MAX.next_power_of_two()).then_some(builder)
    }

    /// Bytes held, with room for the builder to double and to be copied.
    pub(crate) fn memory(&self) -> usize {
        self.finished_bytes + 3 * self.largest_bytes.max(self.builder.bytes()) + self.sets.allocation_size()
    }

    /// The metadata set that holds only a level.
    #[inline]
    pub(crate) fn level_set(&mut self, level: Level) -> u32 {
        *self.level_sets[level as usize]
            .get_or_insert_with(|| self.builder.set([(DETECTED_LEVEL, level.name())]))
    }

    /// The set of these pairs, which are sorted by name. Equal sets are stored once.
    pub(crate) fn shared_set<'p>(&mut self, pairs: impl Iterator<Item = (&'p str, &'p str)> + Clone) -> u32 {
        self.encoded.clear();
        for (name, value) in pairs.clone() {
            put_text(&mut self.encoded, name.as_bytes());
            put_text(&mut self.encoded, value.as_bytes());
        }
        let hash = KeyedHash::of(Form::Canonical).hash(&self.encoded);
        *self.sets.entry(hash).or_insert_with(|| self.builder.set(pairs))
    }
}
