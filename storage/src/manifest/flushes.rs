//! Finds the blocks that shards have flushed since a version, as they were before any merge with other rows.

use std::collections::BTreeMap;

use sextant_compile_once::compile_once;
use sextant_model::TenantId;
use sextant_shard::ShardId;

use super::{BlockMeta, LogRange, Manifest, Manifests};
use crate::Result;

impl Manifests {
    /// A manifest of exactly the rows that follow `base`, up to a position in each of some shards. Each position must be the end of a
    /// committed flush. `None` if `base` cannot be continued, as after the deletion of its tenant.
    #[compile_once]
    pub(crate) async fn flushes_since(
        &self,
        tenant: &TenantId,
        base: &Manifest,
        ends: &BTreeMap<u32, u64>,
    ) -> Result<Option<Manifest>> {
        let covers = |m: &Manifest| ends.iter().all(|(shard, end)| m.covered(ShardId(*shard)) >= *end);
        let mut later = self.slot(tenant).manifest();
        if !covers(&later) {
            later = self.refresh(tenant).await?;
        }
        let is_emptied = !base.blocks.is_empty() && later.blocks.iter().all(|b| b.seq_min > base.version);
        if !covers(&later) || is_emptied {
            return Ok(None);
        }
        let mut found = Manifest {
            version: base.version,
            covered: base.covered.clone().into_iter().chain(ends.clone()).collect(),
            tombstones: base.tombstones.clone(),
            ..Manifest::empty(tenant, &base.signal)
        };
        let end = |range: &LogRange| ends.get(&range.shard).copied();
        let has_wanted_rows = |block: &&BlockMeta| {
            let is_wanted = |r: &LogRange| r.to > base.covered(ShardId(r.shard)) && Some(r.from) <= end(r);
            block.seq > base.version && block.log.iter().any(is_wanted)
        };
        let has_other_rows =
            |block: &&BlockMeta| block.seq_min != block.seq || block.log.iter().any(|r| Some(r.to) > end(r));
        loop {
            let blocks = later.blocks.iter().filter(has_wanted_rows);
            // The `seq` of a merged block is the version that listed its last input, so the merge came after that.
            let unmerged = blocks.clone().filter(has_other_rows).map(|block| block.seq).max();
            found.blocks.extend(blocks.filter(|block| Some(block.seq) > unmerged).cloned());
            for tombstone in &later.tombstones {
                if found.tombstones.iter().all(|known| known.id != tombstone.id) {
                    found.tombstones.push(tombstone.clone());
                }
            }
            match unmerged {
                None => return found.sort().map(|()| Some(found)),
                Some(version) if version < later.version => later = self.at(tenant, version).await?,
                Some(_) => return Ok(None),
            }
        }
    }
}
