//! Tombstones: deletions that apply to the blocks of a manifest.
//!
//! A deletion is an entry in every shard's WAL. Rows from entries up to its position are deleted, and later rows are
//! not. The tombstone is committed to the manifest once every shard has applied the entry. A block is **before** the
//! tombstone if all its [`crate::LogRange`]s end at or before the shards' positions, and **after** it if they all start
//! later. A flush produces only these two kinds, because the entry ends the generation. Readers apply a tombstone to
//! each block before it individually, before merging rows from several blocks.
//!
//! A merge applies the tombstones to each input and records them in [`BlockMeta::applied`]. A block with rows from both
//! sides is therefore correct, provided that the merge knew about the tombstone:
//! - A deletion is announced ([`Manifest::with_announced`]) before its entries are written. Until its tombstone is
//!   committed, or for a few minutes, blocks that arrive later are not merged, because they may be on either side.
//! - [`Manifest::with_tombstone`] fails if a merge has mixed both sides since the entry was written. The deletion is
//!   then reissued at later positions.
//! - [`Manifest::with_merge`] rejects outputs that mix both sides and were built without a tombstone that applies to an
//!   input.
//!
//! A tombstone is dropped once it applies to no block and the manifest covers all rows before it, so that no such block
//! can appear.

mod stored;

use std::{collections::BTreeMap, fmt, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sextant_model::Matcher;
use sextant_relabel::Condition;
use sextant_shard::{DeleteOutcome, ShardId};
use ulid::Ulid;

use self::stored::{rules, selectors};
use super::{BlockId, BlockMeta, Manifest};
use crate::{Result, StorageError};

/// A tombstone ID, equal to the ID of the deletion in the WALs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TombstoneId(pub Ulid);

impl TombstoneId {
    /// Generates an ID from the current time.
    pub fn generate() -> Self {
        Self(Ulid::from_datetime(sextant_model::clock::now()))
    }

    /// Creation time in milliseconds since the epoch.
    pub fn created_ms(self) -> i64 {
        i64::try_from(self.0.timestamp_ms()).unwrap_or(i64::MAX)
    }
}

impl fmt::Display for TombstoneId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl From<TombstoneId> for String {
    fn from(id: TombstoneId) -> Self {
        id.0.to_string()
    }
}

impl TryFrom<String> for TombstoneId {
    type Error = ulid::DecodeError;

    fn try_from(text: String) -> Result<Self, ulid::DecodeError> {
        Ulid::from_string(&text).map(Self)
    }
}

/// The position of a deletion in one shard's WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TombstonePosition {
    /// Rows from entries up to this position are deleted.
    pub position: u64,
    /// Once the manifest covers this position, no more blocks with deleted rows can appear.
    pub pending: u64,
}

impl From<DeleteOutcome> for TombstonePosition {
    fn from(o: DeleteOutcome) -> Self {
        Self { position: o.position, pending: o.pending }
    }
}

/// A committed deletion: its rows, a time range and its position in each shard's WAL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tombstone {
    /// The tombstone's ID.
    pub id: TombstoneId,
    /// A series is deleted if it matches all matchers of any selector.
    #[serde(with = "selectors")]
    pub selectors: Vec<Vec<Matcher>>,
    /// The rows that meet this are deleted too. Only retention sets it, and only from format 5 on: release 0.5.0 refuses a manifest
    /// that has it.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "rules")]
    pub rules: Option<Condition>,
    /// First timestamp, inclusive, milliseconds.
    pub start: i64,
    /// Last timestamp, inclusive, milliseconds.
    pub end: i64,
    /// The deletion's position in each shard.
    pub shards: BTreeMap<u32, TombstonePosition>,
    /// The manifest version that first listed the tombstone, set by [`Manifest::with_tombstone`]. A block without WAL
    /// ranges is before the tombstone if it arrived before this version.
    pub version: u64,
}

/// A deletion in progress; see [`Manifest::with_announced`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Announcement {
    /// The ID of the future tombstone.
    pub id: TombstoneId,
    /// The manifest version that first listed the announcement.
    pub version: u64,
}

/// An announcement expires after this long, because its writer may have crashed.
const ANNOUNCED_MS_MAX: i64 = 5 * 60_000;

impl Announcement {
    fn is_believed(&self, now_ms: i64) -> bool {
        now_ms.saturating_sub(self.id.created_ms()) < ANNOUNCED_MS_MAX
    }
}

/// The position of a block's rows relative to a tombstone.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Before,
    After,
    Mixed,
}

impl Tombstone {
    fn side(&self, block: &BlockMeta) -> Side {
        let sides = block.log.iter().map(|r| match self.shards.get(&r.shard) {
            Some(p) if r.to <= p.position => Side::Before,
            Some(p) if r.from <= p.position => Side::Mixed,
            _ => Side::After,
        });
        let arrived = match block.seq {
            1.. if block.seq < self.version => Side::Before,
            _ => Side::After,
        };
        sides.reduce(|a, b| if a == b { a } else { Side::Mixed }).unwrap_or(arrived)
    }

    fn concerns(&self, block: &BlockMeta) -> bool {
        self.start <= self.end
            && block.overlaps(self.start, self.end)
            && !block.applied.contains(&self.id)
            && !block.is_id_index()
    }

    /// Whether the tombstone may delete rows of the block.
    pub fn applies_to(&self, block: &BlockMeta) -> bool {
        self.concerns(block) && self.side(block) == Side::Before
    }
}

impl Manifest {
    /// The tombstones that a block's reader must apply.
    pub fn tombstones_of(&self, block: &BlockMeta) -> Vec<Arc<Tombstone>> {
        self.tombstones.iter().filter(|t| t.applies_to(block)).cloned().collect()
    }

    /// The last WAL entry of a shard that the manifest refers to. A new WAL continues after this position.
    pub fn known_position(&self, shard: ShardId) -> u64 {
        let deleted = self.tombstones.iter().filter_map(|t| t.shards.get(&shard.0)).map(|p| p.position);
        deleted.fold(self.covered(shard), u64::max)
    }

    /// Returns the manifest with a deletion announced. Call before writing the deletion to the WALs. A manifest without
    /// blocks is unchanged, since there is nothing to merge.
    pub fn with_announced(&self, id: TombstoneId) -> Self {
        let mut next = self.clone();
        if !self.blocks.is_empty() && !self.announced.iter().any(|a| a.id == id) {
            next.announced.retain(|a| a.is_believed(id.created_ms()));
            next.announced.push(Announcement { id, version: self.version + 1 });
        }
        next
    }

    /// Returns the manifest without the announcement of an aborted deletion.
    pub fn without_announced(&self, id: TombstoneId) -> Self {
        let mut next = self.clone();
        next.announced.retain(|a| a.id != id);
        next
    }

    /// Whether merging these blocks must wait, because an announced deletion may fall between them.
    pub fn is_divided<'a>(&self, blocks: impl Iterator<Item = &'a BlockMeta>, now_ms: i64) -> bool {
        let believed = self.announced.iter().filter(|a| a.is_believed(now_ms)).map(|a| a.version);
        let Some(oldest) = believed.min() else { return false };
        let (count, newest) = blocks.fold((0, 0), |(n, seq), b| (n + 1, b.seq.max(seq)));
        count > 1 && newest >= oldest
    }

    fn is_done(&self, t: &Tombstone) -> bool {
        let covered = t.shards.iter().all(|(&shard, p)| self.covered(ShardId(shard)) >= p.pending);
        covered && !self.blocks.iter().any(|b| t.applies_to(b))
    }

    /// Returns the manifest with a tombstone added. Idempotent. A tombstone that affects nothing is omitted.
    ///
    /// Returns [`StorageError::Stale`] if a merge has mixed rows from before and after the deletion. Reissue the
    /// deletion in that case.
    pub fn with_tombstone(&self, tombstone: &Tombstone) -> Result<Self> {
        if self.tombstones.iter().any(|t| t.id == tombstone.id) {
            return Ok(self.clone());
        }
        let tombstone = Tombstone { version: self.version + 1, ..tombstone.clone() };
        let mixed = |b: &&BlockMeta| tombstone.concerns(b) && tombstone.side(b) == Side::Mixed;
        if let Some(b) = self.blocks.iter().find(mixed) {
            return Err(StorageError::Stale {
                tenant: self.tenant.clone(),
                reason: format!("block {} was merged during deletion {}", b.id, tombstone.id),
            });
        }
        let mut next = self.without_announced(tombstone.id);
        if !self.is_done(&tombstone) {
            next.tombstones.push(Arc::new(tombstone));
        }
        Ok(next)
    }

    /// Returns the manifest with tombstones marked as applied to a block in which they match nothing.
    pub fn with_applied(&self, block: BlockId, tombstones: &[TombstoneId]) -> Self {
        let mut next = self.clone();
        if let Some(b) = next.blocks.iter_mut().find(|b| b.id == block) {
            b.applied.extend(tombstones);
            b.applied.sort_unstable();
            b.applied.dedup();
        }
        next.prune();
        next
    }

    /// Returns the manifest without completed tombstones and expired announcements.
    pub fn without_done_tombstones(&self, now_ms: i64) -> Self {
        let mut next = self.clone();
        next.announced.retain(|a| a.is_believed(now_ms));
        next.tombstones.retain(|t| !self.is_done(t));
        if next.tombstones.len() < self.tombstones.len() {
            next.prune();
        }
        next
    }

    /// Removes dropped tombstones from the blocks' `applied` lists.
    fn prune(&mut self) {
        for b in &mut self.blocks {
            b.applied.retain(|id| self.tombstones.iter().any(|t| t.id == *id));
        }
    }

    /// Checks that a merge applied all tombstones that affect its inputs, and removes dropped tombstones from the
    /// outputs' `applied` lists.
    pub(super) fn check_merge(
        &self,
        inputs: &[BlockId],
        outputs: &mut [BlockMeta],
        now_ms: i64,
    ) -> Result<()> {
        let inputs = || inputs.iter().filter_map(|id| self.block(*id));
        if !outputs.is_empty() && self.is_divided(inputs(), now_ms) {
            return Err(StorageError::Stale {
                tenant: self.tenant.clone(),
                reason: "a deletion was announced during a merge".to_owned(),
            });
        }
        for t in &self.tombstones {
            let missing = outputs.iter().any(|b| !b.applied.contains(&t.id));
            // If all inputs are before the tombstone, it still applies to the outputs.
            let mixes = inputs().any(|b| t.side(b) != Side::Before);
            if missing && mixes && inputs().any(|b| t.applies_to(b)) {
                return Err(StorageError::Stale {
                    tenant: self.tenant.clone(),
                    reason: format!("deletion {} was committed during a merge", t.id),
                });
            }
        }
        for b in outputs {
            b.applied.retain(|id| self.tombstones.iter().any(|t| t.id == *id));
        }
        Ok(())
    }
}

/// Serde support for tombstones, which are shared with readers through `Arc`.
pub(super) mod shared {
    use super::{Arc, Deserialize, Deserializer, Serializer, Tombstone};

    pub fn serialize<S: Serializer>(all: &[Arc<Tombstone>], s: S) -> Result<S::Ok, S::Error> {
        s.collect_seq(all.iter().map(|t| &**t))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Vec<Arc<Tombstone>>, D::Error> {
        Ok(Vec::<Tombstone>::deserialize(d)?.into_iter().map(Arc::new).collect())
    }
}
