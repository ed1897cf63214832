//! The manifest of one tenant and signal. Lists the live blocks and how much of each shard's WAL they cover.
//!
//! A manifest is immutable. A change writes the next version with create-if-absent, to
//! `tenants/<tenant>/<signal>/manifest/<20 digits>.json`. That object is either a *checkpoint*, which holds the whole
//! manifest, or an *edit* of earlier versions. `docs/internals/manifest-format.md` describes both.

mod batch;
mod cache;
mod chain;
mod commit;
mod deleted;
mod edit;
mod envelope;
mod expiry;
mod flushes;
mod history;
mod kinds;
mod read;
mod snapshot;
mod state;
mod tombstone;
mod versions;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    str::FromStr,
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use sextant_model::TenantId;
use sextant_shard::ShardId;
use ulid::Ulid;

pub use batch::{Coverage, Flush};
pub use commit::{ManifestOptions, Manifests};
pub(crate) use edit::Edit;
pub use kinds::{BASELINE_LEVEL, LAID_OUT_LEVEL};
pub use snapshot::{StateSnapshot, covered};
pub use tombstone::{Announcement, Tombstone, TombstoneId, TombstonePosition};

use crate::{Result, StorageError, block::names};

/// A block ID. It is a ULID, so it encodes the block's creation time.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct BlockId(pub Ulid);

impl BlockId {
    /// Generates an ID from the current time.
    pub fn generate() -> Self {
        Self(Ulid::from_datetime(sextant_model::clock::now()))
    }

    /// Creation time in milliseconds since the epoch.
    pub fn created_ms(self) -> i64 {
        i64::try_from(self.0.timestamp_ms()).unwrap_or(i64::MAX)
    }
}

impl fmt::Display for BlockId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for BlockId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BlockId({})", self.0)
    }
}

impl FromStr for BlockId {
    type Err = StorageError;

    fn from_str(s: &str) -> Result<Self> {
        Ulid::from_string(s).map(Self).map_err(|e| StorageError::Invalid(format!("block id {s:?}: {e}")))
    }
}

impl Serialize for BlockId {
    fn serialize<S: serde::Serializer>(&self, s: S) -> std::result::Result<S::Ok, S::Error> {
        s.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for BlockId {
    fn deserialize<D: serde::Deserializer<'de>>(d: D) -> std::result::Result<Self, D::Error> {
        let text = String::deserialize(d)?;
        Ulid::from_string(&text).map(Self).map_err(serde::de::Error::custom)
    }
}

/// Size and checksum of one object of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObjectMeta {
    /// Size in bytes.
    pub size: u64,
    /// CRC-32C of the whole object.
    pub crc32c: u32,
}

/// A range of a shard's WAL: entries `from..=to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogRange {
    /// The shard.
    pub shard: u32,
    /// First entry.
    pub from: u64,
    /// Last entry.
    pub to: u64,
}

/// A block's manifest entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BlockMeta {
    /// The block's ID and directory name.
    pub id: BlockId,
    /// 0 for a flush, 1 and up for compaction windows.
    pub level: u8,
    /// Earliest timestamp, milliseconds.
    pub min_t: i64,
    /// Latest timestamp, milliseconds; inclusive.
    pub max_t: i64,
    /// Number of series.
    pub series: u64,
    /// Number of samples, floats and histograms.
    pub samples: u64,
    /// The block's objects by name.
    pub objects: BTreeMap<String, ObjectMeta>,
    /// The WAL ranges that the block's rows came from.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub log: Vec<LogRange>,
    /// Arrival order. For the same series and timestamp, the block with the larger `seq` wins. The commit sets it to
    /// the manifest version that first listed the rows (it is 0 until then), and a merged block takes the maximum of
    /// its inputs. A shard's flushes commit in WAL order, so `seq` follows WAL positions and is also comparable across
    /// shards. Flushes of different shards may share one.
    pub seq: u64,
    /// The smallest `seq` among the flushes merged into the block.
    pub seq_min: u64,
    /// Tombstones that have been fully applied to the block.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub applied: Vec<TombstoneId>,
}

impl BlockMeta {
    /// Whether the block's time range overlaps `[start, end]`.
    pub fn overlaps(&self, start: i64, end: i64) -> bool {
        self.min_t <= end && self.max_t >= start
    }

    /// Total size of its objects in bytes.
    pub fn bytes(&self) -> u64 {
        self.objects.values().map(|o| o.size).sum()
    }

    /// Size of its native histogram table in bytes.
    pub fn histogram_bytes(&self) -> u64 {
        self.objects.get(names::HISTOGRAMS).map_or(0, |o| o.size)
    }

    /// The priority of the block's rows for `merge_series_sets`.
    pub fn priority(&self) -> u64 {
        self.seq
    }

    /// Sort key for arrival order. The ID breaks ties between blocks of one flush.
    pub fn arrival(&self) -> (u64, BlockId) {
        (self.seq, self.id)
    }
}

/// A block that was removed from the manifest but may still be read through an older version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RetiredBlock {
    /// The block.
    pub id: BlockId,
    /// When it was retired, in milliseconds since the epoch.
    pub retired_ms: i64,
}

/// One version of a tenant's manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// The tenant.
    pub tenant: String,
    /// `metrics`, `logs` or the name of a table.
    pub signal: String,
    /// Increases by one with each commit. Version 0 is the empty manifest of a tenant without data and is never stored.
    pub version: u64,
    /// Identifies the write that created this version, so that a writer that lost the response can recognize its own
    /// commit. The WAL run IDs follow it; see [`Manifest::covered_run`].
    pub commit: String,
    /// The blocks, sorted by ID.
    pub blocks: Vec<BlockMeta>,
    /// For each shard, the last WAL entry that is stored in blocks.
    pub covered: BTreeMap<u32, u64>,
    /// Blocks to delete after the grace period, sorted by ID.
    pub retired: Vec<RetiredBlock>,
    /// Deletions that apply to blocks, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty", with = "tombstone::shared")]
    pub tombstones: Vec<Arc<Tombstone>>,
    /// Deletions in progress whose tombstones are not committed yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub announced: Vec<Announcement>,
}

impl Manifest {
    /// The manifest of a tenant without data.
    pub fn empty(tenant: &TenantId, signal: &str) -> Self {
        Self {
            tenant: tenant.to_string(),
            signal: signal.to_owned(),
            version: 0,
            commit: String::new(),
            blocks: Vec::new(),
            covered: BTreeMap::new(),
            retired: Vec::new(),
            tombstones: Vec::new(),
            announced: Vec::new(),
        }
    }

    /// The last WAL entry of a shard that is stored in blocks, or 0 if there is none.
    pub fn covered(&self, shard: ShardId) -> u64 {
        self.covered.get(&shard.0).copied().unwrap_or(0)
    }

    /// Looks up a block by ID.
    pub fn block(&self, id: BlockId) -> Option<&BlockMeta> {
        // Blocks that a change has added are not sorted until its commit.
        let sorted = self.blocks.binary_search_by_key(&id, |b| b.id).ok().map(|index| &self.blocks[index]);
        sorted.or_else(|| self.blocks.iter().find(|b| b.id == id))
    }

    /// Returns the manifest after a flush. `blocks` complete the shard's rows up to WAL entry `position`.
    ///
    /// Idempotent: blocks that are already listed are not added again. Returns [`StorageError::Stale`] if `position` is
    /// before the covered position, because another leader has already flushed these rows and adding the blocks would
    /// duplicate them. The same position with different blocks is also stale.
    pub fn with_flush(&self, shard: ShardId, position: u64, blocks: &[BlockMeta]) -> Result<Self> {
        if !blocks.is_empty() && blocks.iter().all(|b| self.block(b.id).is_some()) {
            return Ok(self.clone());
        }
        let covered = self.covered(shard);
        if position < covered || (position == covered && !blocks.is_empty()) {
            return Err(StorageError::Stale {
                tenant: self.tenant.clone(),
                reason: format!(
                    "shard {} is already covered up to {covered}, but the flush ends at {position}",
                    shard.0
                ),
            });
        }
        let mut next = self.clone();
        next.covered.insert(shard.0, position);
        next.blocks.extend_from_slice(blocks);
        Ok(next)
    }

    /// Returns the manifest with `inputs` replaced by `outputs`. Every input must still be listed.
    pub fn with_merge(&self, inputs: &[BlockId], outputs: &[BlockMeta], now_ms: i64) -> Result<Self> {
        let stale = |reason| StorageError::Stale { tenant: self.tenant.clone(), reason };
        let mut outputs = outputs.to_vec();
        self.check_merge(inputs, &mut outputs, now_ms)?;
        let mut replaced = BTreeSet::new();
        if let Some(id) = inputs.iter().find(|id| self.block(**id).is_none() || !replaced.insert(**id)) {
            return Err(stale(format!("block {id} is no longer in the manifest")));
        }
        let mut next = self.clone();
        next.blocks.retain(|b| !replaced.contains(&b.id));
        next.retired.extend(inputs.iter().map(|&id| RetiredBlock { id, retired_ms: now_ms }));
        next.blocks.extend(outputs);
        Ok(next)
    }

    /// Serializes the manifest as a checkpoint.
    pub fn encode(&self) -> Result<Vec<u8>> {
        envelope::encode(KEY, self)
    }

    /// Parses and verifies a stored checkpoint. `object` is the name used in errors. Safe on any input.
    pub fn decode(object: &str, bytes: &[u8]) -> Result<Self> {
        envelope::decode(KEY, object, bytes)
    }

    /// Sorts the live and the retired blocks by ID. Of a block that was retired twice, the later time counts.
    fn sort(&mut self) -> Result<()> {
        self.blocks.sort_by_key(|b| b.id);
        self.retired.sort_by_key(|r| (r.id, std::cmp::Reverse(r.retired_ms)));
        self.retired.dedup_by_key(|r| r.id);
        match self.blocks.windows(2).find(|p| p[0].id == p[1].id) {
            Some(p) => Err(StorageError::Invalid(format!("block {} appears twice in the manifest", p[0].id))),
            None => Ok(()),
        }
    }
}

/// The key of a checkpoint in its envelope.
const KEY: &str = "manifest";

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest() -> Manifest {
        let mut m = Manifest::empty(&TenantId::anonymous(), "metrics");
        m.version = 7;
        m.blocks.push(BlockMeta {
            id: BlockId(Ulid::from_parts(1, 2)),
            level: 0,
            min_t: -5,
            max_t: 10,
            series: 3,
            samples: 9,
            objects: BTreeMap::from([("index".to_owned(), ObjectMeta { size: 1, crc32c: 2 })]),
            log: vec![LogRange { shard: 1, from: 1, to: 4 }],
            seq: 7,
            seq_min: 7,
            applied: Vec::new(),
        });
        m.covered.insert(1, 4);
        m
    }

    #[test]
    fn every_flipped_bit_is_found() {
        let m = manifest();
        let text = m.encode().unwrap();
        assert_eq!(Manifest::decode("x", &text).unwrap(), m);
        for i in 0..text.len() {
            for bit in 0..8 {
                let mut bad = text.clone();
                bad[i] ^= 1 << bit;
                let e = Manifest::decode("tenants/a/x.json", &bad).unwrap_err();
                assert!(
                    matches!(&e, StorageError::Corrupt { object, .. } if object == "tenants/a/x.json"),
                    "{e}"
                );
            }
            assert!(Manifest::decode("x", &text[..i]).is_err());
        }
    }

    #[test]
    fn a_flush_is_taken_once() {
        let m = manifest();
        let mut block = m.blocks[0].clone();
        block.id = BlockId(Ulid::from_parts(2, 2));
        let shard = ShardId(1);
        assert!(matches!(m.with_flush(shard, 3, &[block.clone()]), Err(StorageError::Stale { .. })));
        assert!(matches!(m.with_flush(shard, 4, &[block.clone()]), Err(StorageError::Stale { .. })));
        let next = m.with_flush(shard, 5, &[block.clone()]).unwrap();
        assert_eq!((next.blocks.len(), next.covered(shard)), (2, 5));
        assert_eq!(next.with_flush(shard, 5, &[block]).unwrap(), next);
        assert_eq!(next.with_flush(shard, 5, &[]).unwrap(), next);
    }
}
