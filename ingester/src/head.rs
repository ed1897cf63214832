//! The head: a shard's rows that are not in blocks yet, and the state machine that builds them from the WAL.
//!
//! Constraints
//! - `apply` is deterministic. It depends only on the payloads and the prior state, never on a clock, randomness or
//!   configuration.
//! - A row is in exactly one generation, and the generations of a partition (tenant and signal) are consecutive. A
//!   query gives a position and reads the generations after it; blocks cover everything up to that position. No row is
//!   read twice.
//! - A position is a Raft log index plus a base, which the first WAL entry sets. Manifests and queries refer to
//!   positions. A shard's positions never decrease, even if its WAL restarts on another disk.
//! - Series refs are dense from 0 **per tenant and generation**, in arrival order, and valid for one epoch. A
//!   generation's entries include all labels they need, so replay needs no registry.
//! - A series has one sample per timestamp, of any kind. Identical samples are deduplicated; otherwise the last write
//!   in WAL order wins, also across generations.
//! - Readers hold locks briefly and decode outside them.
//! - A deletion applies to the generations before it; see `delete`.
//!
//! Format: [`Command`] and `control` in the WAL; `group`, `side`, `histograms` and [`sextant_shard::chunk`] for samples in memory;
//! `carry` for the checkpoint.
//!
//! Recovery: a checkpoint at a seal's position holds the state that outlives a generation ([`Head::restore`]), and the
//! entries after it are replayed. Sealed generations that the manifests cover are then dropped ([`Head::release`]).

mod accumulator;
mod ahead;
mod append;
mod arena;
mod bits;
mod carry;
mod changes;
mod command;
mod control;
mod delete;
mod delete_signal;
mod exemplars;
mod flush;
mod flushed;
mod generation;
mod group;
mod histograms;
mod history;
mod known;
mod lifecycle;
mod listing;
mod load;
mod logs;
mod matching;
mod merge;
mod old_formats;
mod order;
mod postings;
mod proposed;
mod read;
mod recent;
mod scope;
mod select;
mod series;
mod series_state;
mod side;
mod snapshot;
mod starts;
mod table;
mod tenant;
mod totals;
mod usage;
mod volume;
mod write;
mod writers;

use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering},
};

use bytes::Bytes;
use foldhash::fast::RandomState;
use hashbrown::HashMap;
use parking_lot::{Mutex, RwLock};
use sextant_proto::FormatVersion;
use sextant_shard::{AppendOutcome, BatchGuard, CompressedBatch, DeleteOutcome, LogBatch, ShardError};
use sextant_tables::{Signal, TableBatch};

use append::AppendBuf;
use carry::Carry;
use changes::Journal;
pub(crate) use control::{Control, is_known};
pub(crate) use delete_signal::encode_delete_signal;
pub(crate) use generation::Partition;
use history::History;
pub(crate) use table::encode_delete_rows;
pub(crate) use tenant::{partition_key, split_key};
pub(crate) use volume::{BYTES, DROPPED_ROWS, KEY_LABELS};
pub(crate) use writers::DeclaredCounters;

pub use carry::CarryError;
pub use command::Command;
pub use control::start_run;
pub use delete::{decode_delete, encode_delete};
pub use flush::{TenantFlush, block_order};
pub use generation::Generation;
pub use logs::{LogFlush, LogPlace};
pub use tenant::{HeadSignal, TenantHead};

/// The result of applying a payload.
#[derive(Clone, Debug)]
pub enum Applied {
    /// A batch's outcome.
    Written(Result<AppendOutcome, ShardError>),
    /// A generation was sealed, and the next one has begun.
    Sealed {
        /// Position of the seal.
        position: u64,
        /// The new epoch.
        epoch: u64,
    },
    /// A deletion's outcome.
    Deleted(Result<DeleteOutcome, ShardError>),
    /// Generations up to a position were released.
    Flushed,
    /// The position base was set, a run started, or a layout version was recorded.
    Begun,
    /// This version does not recognize the payload, and ignored it.
    Unknown,
}

struct Generations {
    /// Oldest first.
    sealed: Vec<Arc<Generation>>,
    active: Arc<Generation>,
}

#[derive(Default)]
struct Writer {
    carry: Carry,
    buf: AppendBuf,
}

/// A shard's recent rows.
pub struct Head {
    generations: RwLock<Generations>,
    writer: Mutex<Writer>,
    epoch: AtomicU64,
    /// Position of Raft log index 0.
    base: AtomicU64,
    /// Position of the last payload.
    position: AtomicU64,
    history: RwLock<History>,
    journal: Mutex<Journal>,
    carry_memory: AtomicUsize,
    pub(crate) proposed: proposed::Proposed,
    /// See [`Head::replay_bytes`].
    replay_bytes: AtomicU64,
    /// Above this many bytes, each release drops the generations released before. Bounds a replay, which outruns the grace time.
    retain_bytes: usize,
    /// For each tenant, the end of the last dropped generation that had rows of that tenant.
    dropped: RwLock<HashMap<Box<str>, u64, RandomState>>,
}

impl Default for Head {
    fn default() -> Self {
        Self::new()
    }
}

impl Head {
    /// Creates an empty head at epoch 1 and the start of the WAL.
    pub fn new() -> Self {
        Self::retaining(usize::MAX)
    }

    pub(crate) fn retaining(retain_bytes: usize) -> Self {
        Self {
            retain_bytes,
            history: RwLock::default(),
            journal: Mutex::default(),
            generations: RwLock::new(Generations {
                sealed: Vec::new(),
                active: Arc::new(Generation::new(1, 0)),
            }),
            writer: Mutex::default(),
            epoch: AtomicU64::new(1),
            base: AtomicU64::new(0),
            position: AtomicU64::new(0),
            carry_memory: AtomicUsize::new(0),
            proposed: Default::default(),
            replay_bytes: AtomicU64::new(0),
            dropped: RwLock::default(),
        }
    }

    /// Replaces all state with the checkpoint of the seal at Raft log index `index`. Called at startup, or when this
    /// member lags so far that the others have purged the entries before the checkpoint. Existing read results are
    /// unaffected. Later reads that need rows before the checkpoint fail, because those rows are in blocks.
    pub fn restore(&self, index: u64, checkpoint: &[u8]) -> Result<(), CarryError> {
        let (history, checkpoint) = History::decode(checkpoint)?;
        let (carry, epoch, base) = Carry::decode(checkpoint)?;
        let position = base.checked_add(index).ok_or(CarryError::Damaged)?;
        let mut writer = self.writer.lock();
        self.journal.lock().restart(position);
        *self.history.write() = history;
        self.base.store(base, Ordering::Release);
        self.position.store(position, Ordering::Release);
        self.carry_memory.store(carry.memory(), Ordering::Relaxed);
        // Set before the generations are cleared, so that a reader that misses them sees this.
        let ends = carry.tenants.iter().filter(|(_, t)| t.end > 0).map(|(id, t)| (id.clone(), t.end));
        *self.dropped.write() = ends.collect();
        writer.carry = carry;
        self.replay_bytes.store(0, Ordering::Relaxed);
        let mut generations = self.generations.write();
        generations.sealed.clear();
        generations.active = Arc::new(Generation::new(epoch, position));
        self.epoch.store(epoch, Ordering::Release);
        Ok(())
    }

    /// Like [`Head::apply_shared`], but copies the payload.
    pub fn apply(&self, index: u64, payload: &[u8]) -> Applied {
        self.apply_shared(index, &Bytes::copy_from_slice(payload))
    }

    /// Applies a payload of the Raft log entry at `index`. Must be called by one thread at a time, in WAL order. Large
    /// batches of log lines are retained without copying.
    pub fn apply_shared(&self, index: u64, payload: &Bytes) -> Applied {
        let position = self.base.load(Ordering::Acquire).saturating_add(index);
        let before = self.position.swap(position, Ordering::AcqRel);
        match Command::decode(payload) {
            Some(Command::Write(batch)) => Applied::Written(self.write_batch(payload, batch, position)),
            Some(Command::Seal) => self.seal(position, index, None, None),
            Some(Command::Flushed(covered)) => {
                self.release(covered);
                Applied::Flushed
            }
            // Two leaders may both have initialized the WAL. The first entry wins.
            Some(Command::Begin(_)) if before > 0 => Applied::Begun,
            Some(Command::Begin(base)) => {
                self.journal.lock().restart(base);
                self.base.store(base, Ordering::Release);
                self.position.store(base.saturating_add(index), Ordering::Release);
                Applied::Begun
            }
            Some(Command::Delete(body)) => match decode_delete(body) {
                Some(request) => {
                    let signal = if request.lines { Signal::Logs } else { Signal::Metrics };
                    self.delete(position, index, signal, &request)
                }
                None => Applied::Deleted(Err(ShardError::Malformed("invalid deletion encoding".to_owned()))),
            },
            None => match Control::decode(payload) {
                Some(Control::StartRun { format, run }) => {
                    self.history.write().start_run(format, position, run);
                    Applied::Begun
                }
                Some(Control::Layout(version)) => {
                    let mut history = self.history.write();
                    history.layout = history.layout.max(version);
                    Applied::Begun
                }
                Some(Control::Rewind(now_ms)) => {
                    self.writer.lock().carry.recent.rewind(now_ms);
                    Applied::Begun
                }
                Some(Control::SealPartition(key)) => self.seal(position, index, Some(key), None),
                Some(Control::Release(end)) => self.release_one(end),
                Some(Control::Recover { after, run, covered }) => self.recover(
                    after.max(position),
                    index,
                    run,
                    &control::decode_covered(covered).unwrap_or_default(),
                ),
                Some(Control::Rebase { after, run }) => self.rebase(after.max(position), index, run),
                None => match table::decode_delete_rows(payload) {
                    Some((table, request)) => self.delete(position, index, Signal::Table(table), &request),
                    None => delete_signal::decode_delete_signal(payload)
                        .map_or(Applied::Unknown, |deletion| self.delete_signal(position, index, deletion)),
                },
            },
        }
    }

    /// The position of the last applied payload, or 0 if there is none.
    pub fn position(&self) -> u64 {
        self.position.load(Ordering::Acquire)
    }

    /// The uncompressed size of the batches since the last seal that can become a checkpoint.
    pub(crate) fn replay_bytes(&self) -> u64 {
        self.replay_bytes.load(Ordering::Relaxed)
    }

    /// The format version that the WAL has switched to. Entries are applied by the rules of that version; see `old_formats`.
    pub fn format(&self) -> FormatVersion {
        self.history.read().format
    }

    /// The newest time at which a batch was sent. `None` while an entry is being applied.
    pub(crate) fn clock_ms(&self) -> Option<i64> {
        Some(self.writer.try_lock()?.carry.recent.newest_ms())
    }

    /// The newest version of the shard layout that the WAL has recorded.
    pub(crate) fn layout_version(&self) -> u64 {
        self.history.read().layout
    }

    /// Whether the WAL has never held a row.
    pub(crate) fn is_unused(&self) -> bool {
        let active = self.active();
        active.epoch() == 1 && active.is_empty()
    }

    /// Positions up to this one belong to earlier WALs.
    pub(crate) fn base(&self) -> u64 {
        self.base.load(Ordering::Acquire)
    }

    /// The run that wrote a position; `None` in format 1.
    pub(crate) fn run_at(&self, position: u64) -> Option<u64> {
        self.history.read().run_at(position)
    }

    /// Whether this WAL contains, or was begun after, the entry that `run` wrote at a position.
    pub(crate) fn descends_from(&self, position: u64, run: u64) -> bool {
        position <= self.base() || self.history.read().matches(position, run)
    }

    /// The current epoch. Only its refs are accepted.
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// The generation that accepts writes.
    pub fn active(&self) -> Arc<Generation> {
        self.generations.read().active.clone()
    }

    /// Sealed generations, oldest first, including released ones.
    pub fn sealed(&self) -> Vec<Arc<Generation>> {
        self.generations.read().sealed.clone()
    }

    /// The position before the head's first entry, such as that of the checkpoint it was restored from.
    pub fn first_position(&self) -> u64 {
        let generations = self.generations.read();
        generations.sealed.first().unwrap_or(&generations.active).start()
    }

    /// The generations after a position, oldest first. Fails if one that had rows of the tenant has been dropped, which
    /// means the caller's manifest is older than the grace period.
    pub(crate) fn after_for(&self, tenant: &str, after: u64) -> Result<Vec<Arc<Generation>>, ShardError> {
        let found = self.after(after);
        match self.dropped.read().get(tenant) {
            Some(&end) if end > after => Err(ShardError::StaleManifest(format!(
                "rows up to WAL position {end} are in blocks and no longer in memory, and the manifest in use \
                 covers only {after}: load the newest manifest"
            ))),
            _ => Ok(found),
        }
    }

    /// Memory used by all generations, in bytes.
    pub fn memory(&self) -> usize {
        let generations = self.generations.read();
        let sealed: usize = generations.sealed.iter().map(|g| g.memory()).sum();
        sealed + generations.active.memory() + self.state_memory()
    }

    /// Like [`Head::memory`], in a time that does not depend on the number of tenants. Read caches count as at its last call.
    pub(crate) fn memory_estimate(&self) -> usize {
        let generations = self.generations.read();
        let all = generations.sealed.iter().chain([&generations.active]);
        all.map(|g| g.memory_estimate()).sum::<usize>() + self.state_memory()
    }

    /// The part of [`Head::memory`] that no flush frees.
    pub(crate) fn state_memory(&self) -> usize {
        self.carry_memory.load(Ordering::Relaxed)
    }

    /// The generations after a position, oldest first.
    pub(crate) fn after(&self, position: u64) -> Vec<Arc<Generation>> {
        let generations = self.generations.read();
        let all = generations.sealed.iter().chain([&generations.active]);
        all.filter(|g| g.is_after(position)).cloned().collect()
    }
}

/// A batch without its guard. Of a compressed one, this is only the header.
pub(crate) fn unwrapped(batch: &[u8]) -> &[u8] {
    BatchGuard::split(CompressedBatch::parse(batch).map_or(batch, |compressed| compressed.header)).1
}

/// The key of the partition that a batch writes to. Batches of every signal start with a version and the tenant.
pub(crate) fn partition_of(batch: &[u8]) -> Option<Box<str>> {
    let tenant = std::str::from_utf8(bits::text(&mut batch.get(1..)?)?).ok()?;
    Some(partition_key(tenant, signal_of(batch)))
}

/// The signal of a batch. One that is unknown counts as metrics, whose parser rejects it.
pub(crate) fn signal_of(batch: &[u8]) -> Signal {
    match TableBatch::header(batch) {
        Some((header, _)) => Signal::Table(header.table),
        _ if LogBatch::is_one(batch) => Signal::Logs,
        _ => Signal::Metrics,
    }
}
