//! A model of a shard's head (`ingester/src/head.rs`): generations between seals, positions, write ids, and what a checkpoint keeps.
//! A row is just a number. Positions work as in the ingester.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use tokio::time::Instant;

use super::ledger::Attempt;

/// Each stands for a partition: one tenant and signal.
pub const TENANTS: usize = 3;
/// The tenant that gets most writes.
pub const HEAVY: usize = 0;

/// One write of a tenant. Its retries have the same number, as they have the same write id in the ingester.
pub type Row = u64;

/// A payload's command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Command {
    /// Only recorded in the ledger.
    Note,
    /// Stores a row. With an epoch, the batch names its series by refs, which are valid in that epoch only.
    Write { tenant: usize, row: Row, epoch: Option<u64> },
    /// End the active generation here.
    Seal,
    /// Everything up to this position is in blocks.
    Flushed(u64),
    /// The first payload of a WAL. Positions continue after this one.
    Begin(u64),
    /// Starts a process's run with this id, and switches to format 2.
    StartRun(u64),
    /// Seals one tenant's rows.
    SealPartition(usize),
    /// The generation that ends here is in blocks; earlier ones may not be.
    Release(u64),
}

const HEAD_BYTES: usize = 8 * 5;

impl Command {
    /// A payload of at least this many bytes.
    pub fn payload(self, attempt: Attempt, bytes: usize) -> Bytes {
        let [tag, a, b, c] = match self {
            Self::Note => [0, 0, 0, 0],
            Self::Write { tenant, row, epoch } => [1, tenant as u64, row, epoch.unwrap_or(0)],
            Self::Seal => [2, 0, 0, 0],
            Self::Flushed(position) => [3, position, 0, 0],
            Self::Begin(position) => [4, position, 0, 0],
            Self::StartRun(run) => [5, run, 0, 0],
            Self::SealPartition(tenant) => [6, tenant as u64, 0, 0],
            Self::Release(end) => [7, end, 0, 0],
        };
        let mut payload: Vec<u8> = [attempt, tag, a, b, c].into_iter().flat_map(u64::to_le_bytes).collect();
        payload.resize(bytes.max(HEAD_BYTES), attempt as u8);
        payload.into()
    }

    pub fn decode(payload: &[u8]) -> Option<(Attempt, Self)> {
        let mut numbers = payload.get(..HEAD_BYTES)?.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        let mut next = || numbers.next();
        let (attempt, tag, a, b, c) = (next()?, next()?, next()?, next()?, next()?);
        let command = match tag {
            0 => Self::Note,
            1 => Self::Write { tenant: a as usize, row: b, epoch: (c > 0).then_some(c) },
            2 => Self::Seal,
            3 => Self::Flushed(a),
            4 => Self::Begin(a),
            5 => Self::StartRun(a),
            6 => Self::SealPartition(a as usize),
            7 => Self::Release(a),
            _ => return None,
        };
        Some((attempt, command))
    }
}

/// The outcome of a payload, which is the same on every member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Applied {
    Noted,
    /// Also if the row is a duplicate.
    Written,
    /// The write's refs belong to an ended epoch. This is the current one.
    StaleEpoch(u64),
    /// The position of the seal.
    Sealed(u64),
    Flushed,
    Begun,
}

/// For each tenant, the rows between its previous seal and `end`.
#[derive(Debug, Clone, Default)]
pub struct Generation {
    pub start: u64,
    /// `None` while it accepts writes.
    pub end: Option<u64>,
    /// WAL index of the seal and the checkpoint there; `None` if the seal left other tenants active.
    pub checkpoint: Option<(u64, Bytes)>,
    pub released: Option<Instant>,
    pub rows: [Vec<Row>; TENANTS],
    /// Position of each tenant's first row.
    pub first: [u64; TENANTS],
    /// Whether this member has seen the manifest cover a tenant's rows. Not replicated.
    flushed: [bool; TENANTS],
}

impl Generation {
    fn is_after(&self, position: u64) -> bool {
        self.end.is_none_or(|end| end > position)
    }

    pub fn is_pending(&self, tenant: usize) -> bool {
        self.released.is_none() && !self.rows[tenant].is_empty() && !self.flushed[tenant]
    }

    pub fn is_empty(&self) -> bool {
        self.rows.iter().all(Vec::is_empty)
    }
}

/// The reader's manifest covers less than what was dropped, so it must load a newer one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooOld {
    pub dropped: u64,
}

#[derive(Debug, Default)]
pub struct Head {
    /// Position of log index 0.
    base: u64,
    /// Position of the last payload.
    position: u64,
    /// Generations that ended.
    epoch: u64,
    sealed: Vec<Generation>,
    active: Generation,
    /// Rows that were written, in any generation.
    recent: BTreeSet<Row>,
    /// For each tenant the end of the last generation with rows of it.
    ends: [u64; TENANTS],
    /// The same for dropped generations.
    dropped: [u64; TENANTS],
    /// First position and id of each run. Empty in format 1.
    runs: Vec<[u64; 2]>,
}

impl Head {
    pub fn apply(&mut self, index: u64, command: Command) -> Applied {
        let position = self.base + index;
        let before = std::mem::replace(&mut self.position, position);
        match command {
            Command::Note => Applied::Noted,
            Command::Write { row, .. } if self.recent.contains(&row) => Applied::Written,
            Command::Write { epoch: Some(epoch), .. } if epoch != self.epoch() => {
                Applied::StaleEpoch(self.epoch())
            }
            Command::Write { tenant, row, .. } => {
                if self.active.rows[tenant].is_empty() {
                    self.active.first[tenant] = position;
                }
                self.active.rows[tenant].push(row);
                self.recent.insert(row);
                Applied::Written
            }
            Command::Seal => self.seal(position, index),
            Command::SealPartition(tenant) => self.seal_partition(tenant, position, index),
            Command::StartRun(run) => {
                self.runs.push([position, run]);
                Applied::Begun
            }
            Command::Release(end) => {
                if let Some(generation) = self.ending_at(end) {
                    generation.released.get_or_insert_with(Instant::now);
                }
                Applied::Flushed
            }
            Command::Flushed(covered) => {
                for generation in self.sealed.iter_mut().filter(|g| !g.is_after(covered)) {
                    generation.released.get_or_insert_with(Instant::now);
                }
                Applied::Flushed
            }
            // Two leaders may each have begun the WAL. The first one wins.
            Command::Begin(_) if before > 0 => Applied::Begun,
            Command::Begin(base) => {
                self.base = base;
                self.position = base + index;
                Applied::Begun
            }
        }
    }

    fn seal(&mut self, position: u64, index: u64) -> Applied {
        for (end, rows) in self.ends.iter_mut().zip(&self.active.rows) {
            if !rows.is_empty() {
                *end = position;
            }
        }
        let next = Generation { start: position, ..Generation::default() };
        let sealed = std::mem::replace(&mut self.active, next);
        self.sealed.push(Generation {
            end: Some(position),
            checkpoint: Some((index, Bytes::new())),
            ..sealed
        });
        self.epoch += 1;
        Applied::Sealed(position)
    }

    fn seal_partition(&mut self, tenant: usize, position: u64, index: u64) -> Applied {
        if (0..TENANTS).all(|t| t == tenant || self.active.rows[t].is_empty()) {
            return self.seal(position, index);
        }
        let Generation { start, first, .. } = self.active;
        let mut sealed = Generation { start, first, end: Some(position), ..Generation::default() };
        sealed.rows[tenant] = std::mem::take(&mut self.active.rows[tenant]);
        if !sealed.is_empty() {
            self.ends[tenant] = position;
            // The heavy tenant writes lines, which have no refs.
            self.epoch += u64::from(tenant != HEAVY);
        }
        self.sealed.push(sealed);
        Applied::Sealed(position)
    }

    fn ending_at(&mut self, end: u64) -> Option<&mut Generation> {
        self.sealed.iter_mut().find(|g| g.end == Some(end))
    }

    pub fn mark_flushed(&mut self, end: u64, tenant: usize) {
        if let Some(generation) = self.ending_at(end) {
            generation.flushed[tenant] = true;
        }
    }

    /// Stores the state at the last seal, if that can become a checkpoint.
    pub fn keep_checkpoint(&mut self, state: Bytes) {
        if let Some((_, checkpoint)) = self.sealed.last_mut().and_then(|g| g.checkpoint.as_mut()) {
            *checkpoint = state;
        }
    }

    /// The newest generation whose seal can become a checkpoint now.
    pub fn checkpoint_candidate(&self) -> Option<&Generation> {
        self.sealed.iter().take_while(|g| g.released.is_some()).filter(|g| g.checkpoint.is_some()).last()
    }

    pub fn is_format_2(&self) -> bool {
        !self.runs.is_empty()
    }

    pub fn run_at(&self, position: u64) -> Option<u64> {
        self.runs.iter().rfind(|[first, _]| *first <= position).map(|[_, run]| *run)
    }

    /// The epoch whose refs are accepted now, from 1.
    pub fn epoch(&self) -> u64 {
        self.epoch + 1
    }

    pub fn position(&self) -> u64 {
        self.position
    }

    pub fn active(&self) -> &Generation {
        &self.active
    }

    pub fn sealed(&self) -> &[Generation] {
        &self.sealed
    }

    pub fn first_position(&self) -> u64 {
        self.sealed.first().unwrap_or(&self.active).start
    }

    /// Drops generations that were released at least `grace` ago, except one that a checkpoint still needs.
    pub fn reap(&mut self, checkpointed: u64, grace: Duration) {
        let needed = self.checkpoint_candidate().and_then(|g| g.end).filter(|end| *end > checkpointed);
        let done = |g: &Generation| g.end != needed && g.released.is_some_and(|at| at.elapsed() >= grace);
        let (gone, kept): (Vec<_>, Vec<_>) = self.sealed.drain(..).partition(done);
        self.sealed = kept;
        for generation in gone {
            for (dropped, rows) in self.dropped.iter_mut().zip(&generation.rows) {
                if !rows.is_empty() {
                    *dropped = generation.end.unwrap_or(0).max(*dropped);
                }
            }
        }
    }

    /// A tenant's rows after a position.
    pub fn after(&self, tenant: usize, position: u64) -> Result<Vec<Row>, TooOld> {
        let dropped = self.dropped[tenant];
        if dropped > position {
            return Err(TooOld { dropped });
        }
        let all = self.sealed.iter().chain([&self.active]).filter(|g| g.is_after(position));
        Ok(all.flat_map(|g| g.rows[tenant].iter().copied()).collect())
    }

    // --- what outlives a generation

    pub fn encode(&self, numbers: &mut Vec<u64>) {
        numbers.extend([self.base, self.epoch, self.runs.len() as u64]);
        numbers.extend(self.runs.as_flattened());
        numbers.extend(self.ends);
        numbers.extend(&self.recent);
    }

    pub fn decode(index: u64, numbers: &[u64]) -> Option<Self> {
        let (&[base, epoch, runs], rest) = numbers.split_first_chunk()?;
        let (runs, rest) = rest.split_at_checked(2 * runs as usize)?;
        let (&ends, rest) = rest.split_first_chunk::<TENANTS>()?;
        let position = base + index;
        Some(Self {
            base,
            position,
            epoch,
            active: Generation { start: position, ..Generation::default() },
            recent: rest.iter().copied().collect(),
            ends,
            dropped: ends,
            runs: runs.as_chunks().0.to_vec(),
            ..Self::default()
        })
    }
}
