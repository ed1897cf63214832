//! Snapshots of a table of states: copies of the rows that held at a time, so that a reader can skip all earlier ones (ADR 52).
//!
//! A snapshot consists of one or more *parts*. A part looks like an id index, which every other reader and earlier releases skip:
//! its `rows.parquet` is empty, and its `index` is a Parquet file with the copies.
//!
//! A snapshot *covers* the blocks that begin before its end. Each part has a fingerprint of these blocks and of all parts. So a late
//! flush, a dropped block or a rewrite makes the snapshot invalid, even if the process that commits it knows nothing of snapshots.

use std::collections::BTreeSet;

use sextant_tables::Table;

use crate::{BlockId, BlockMeta, Manifest};

/// A fingerprint stays exact in tools that read JSON numbers as floats.
const FINGERPRINT_MASK: u64 = (1 << 53) - 1;

/// The latest row before a time of each key that had not ended by then. It reflects the blocks of one manifest, and no head.
#[derive(Clone, Debug)]
pub struct StateSnapshot {
    pub end_ms: i64,
    pub parts: Vec<BlockMeta>,
}

impl StateSnapshot {
    /// The first time whose rows it does not reflect.
    pub fn end_ns(&self) -> i64 {
        self.end_ms.saturating_mul(1_000_000)
    }

    /// Blocks that open like any other, and return the copies.
    pub fn parts(&self) -> &[BlockMeta] {
        &self.parts
    }
}

impl Manifest {
    /// The newest valid snapshot without rows after a time.
    pub fn snapshot_until(&self, time_ns: i64) -> Option<StateSnapshot> {
        let earlier = self.snapshot_parts().filter(|part| *part.time_ns().end() <= time_ns);
        let ends = BTreeSet::from_iter(earlier.map(BlockMeta::snapshot_end_ms));
        ends.into_iter().rev().find_map(|end_ms| self.snapshot(end_ms))
    }

    /// The parts of all snapshots, valid or not.
    pub fn snapshot_parts(&self) -> impl Iterator<Item = &BlockMeta> {
        let has_states = Table::named(&self.signal).is_some_and(|table| table.spec.state_key.is_some());
        let blocks = if has_states { &self.blocks[..] } else { &[] };
        blocks.iter().filter(|block| block.is_id_index())
    }

    /// The snapshot with this end, if it is valid.
    pub fn snapshot(&self, end_ms: i64) -> Option<StateSnapshot> {
        let parts = || self.snapshot_parts().filter(|part| part.snapshot_end_ms() == end_ms);
        let first = parts().next()?;
        let is_valid = first.series == fingerprint(covered(&self.blocks, end_ms).chain(parts()))
            && self.reflects_deletions(first, &self.blocks);
        // A reader omits its filter on time if a block lies within the range.
        let readable = |part: &BlockMeta| BlockMeta { min_t: i64::MIN, ..part.clone() };
        is_valid.then(|| StateSnapshot { end_ms, parts: parts().map(readable).collect() })
    }

    /// Whether a part was written with every tombstone that concerns its rows in these blocks.
    fn reflects_deletions(&self, part: &BlockMeta, blocks: &[BlockMeta]) -> bool {
        let end_ms = part.snapshot_end_ms();
        let mut unknown =
            self.tombstones.iter().filter(|t| t.start < end_ms && !part.applied.contains(&t.id));
        !unknown.any(|tombstone| covered(blocks, end_ms).any(|block| tombstone.applies_to(block)))
    }

    /// The parts whose state a merge of these blocks preserves, each with the bits of its fingerprint that the merge flips.
    pub fn carried_parts(
        &self,
        inputs: &[BlockId],
        outputs: &[BlockMeta],
        cutoff_ms: Option<i64>,
    ) -> Vec<(BlockId, u64)> {
        let inputs = Vec::from_iter(inputs.iter().filter_map(|id| self.block(*id)).cloned());
        let mut carried = Vec::new();
        for part in self.snapshot_parts() {
            let end_ms = part.snapshot_end_ms();
            if cutoff_ms <= Some(end_ms) && self.reflects_deletions(part, &inputs) {
                carried
                    .push((part.id, fingerprint(covered(&inputs, end_ms).chain(covered(outputs, end_ms)))));
            }
        }
        carried
    }

    /// Applies the result of [`Self::carried_parts`]. A snapshot that was invalid stays so.
    pub fn with_carried(mut self, carried: &[(BlockId, u64)]) -> Self {
        for (id, flipped) in carried {
            if let Some(part) = self.blocks.iter_mut().find(|block| block.id == *id) {
                part.series ^= flipped;
            }
        }
        self
    }

    /// Completes the entries of all parts of a snapshot of this manifest.
    pub fn describe_snapshot(&self, parts: &mut [BlockMeta], end_ms: i64) {
        let series = fingerprint(covered(&self.blocks, end_ms).chain(&*parts));
        // Like a merged block, it brings no new rows.
        let seq = covered(&self.blocks, end_ms).map(|block| block.seq).min().unwrap_or(0);
        for part in parts {
            part.min_t = end_ms - 1;
            part.max_t = end_ms - 1;
            part.series = series;
            part.seq = seq;
            part.seq_min = seq;
            part.applied = self.tombstones.iter().map(|tombstone| tombstone.id).collect();
        }
    }
}

impl BlockMeta {
    pub fn snapshot_end_ms(&self) -> i64 {
        self.max_t.saturating_add(1)
    }
}

/// The blocks with rows before a time.
pub fn covered(blocks: &[BlockMeta], end_ms: i64) -> impl Iterator<Item = &BlockMeta> {
    blocks.iter().filter(move |block| block.min_t < end_ms && !block.is_id_index())
}

/// The low bits of an id are random.
fn fingerprint<'a>(blocks: impl Iterator<Item = &'a BlockMeta>) -> u64 {
    blocks.fold(0, |bits, block| bits ^ block.id.0.0 as u64) & FINGERPRINT_MASK
}
