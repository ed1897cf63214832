//! Plans retention for a table of states. The rows that outlive the retention period are kept in *baseline* blocks, and one job
//! folds newly expired rows into those.

use std::collections::HashSet;

use sextant_storage::{BlockId, BlockMeta, Manifest, covered};

use super::{CompactionJob, JobKind, format::table_inputs_max};

/// Blocks of one job, besides the baseline.
const INPUTS_MAX: usize = 32;

/// Plans a job if a block has had expired rows since before `overdue_ms`.
pub(super) fn expiry(
    manifest: &Manifest,
    cutoff_ms: i64,
    overdue_ms: i64,
    used: &mut HashSet<BlockId>,
) -> Option<CompactionJob> {
    let expired = covered(&manifest.blocks, cutoff_ms);
    let (baseline, mut others): (Vec<&BlockMeta>, Vec<_>) = expired.partition(|b| b.is_baseline());
    others.sort_by_key(|block| block.min_t);
    others.truncate(INPUTS_MAX.min(table_inputs_max()));
    others.first().filter(|oldest| oldest.min_t < overdue_ms)?;
    let inputs: Vec<BlockId> = baseline.iter().chain(&others).map(|block| block.id).collect();
    used.extend(&inputs);
    Some(CompactionJob { inputs, kind: JobKind::Rewrite { cutoff_ms: Some(cutoff_ms) } })
}
