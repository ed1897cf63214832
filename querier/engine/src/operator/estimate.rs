//! Estimates the rows of scans from manifests alone, so that a join keeps its smaller input in memory.

use std::sync::Arc;

use datafusion::{
    common::stats::Precision,
    physical_plan::{ExecutionPlan, Statistics, StatisticsArgs},
};
use sextant_model::ScopedTenant;
use sextant_storage::BlockMeta;

/// Planning does not ask the shards for the size of their heads.
const HEAD_ROWS: u64 = 100_000;
/// What blocks are taken to hold for a scoped caller, whose plans must not tell how much others store.
const SCOPED_ROWS: u64 = 1_000_000;
/// A condition keeps one in this many rows.
const SELECTIVITY: u64 = 10;
/// Further conditions mostly correlate with these.
const CONDITIONS_MAX: usize = 3;

/// The rows of heads and of `stored` rows that pass some conditions.
pub(crate) fn rows<'a>(
    mut tenants: impl Iterator<Item = (&'a ScopedTenant, u64)>,
    stored: u64,
    conditions: usize,
) -> usize {
    let stored = if tenants.any(|(tenant, _)| tenant.scope().is_some()) { SCOPED_ROWS } else { stored };
    ((stored + HEAD_ROWS) / SELECTIVITY.pow(conditions.min(CONDITIONS_MAX) as u32)) as usize
}

/// How many of some `rows` of a block lie in a range of nanoseconds, if they are spread evenly.
pub(crate) fn within(block: &BlockMeta, rows: u64, (start, end): (i64, i64)) -> u64 {
    let (first, last) = block.time_ns().into_inner();
    let share =
        end.min(last).saturating_sub(start.max(first)) as f64 / last.saturating_sub(first).max(1) as f64;
    (rows as f64 * share.clamp(0.0, 1.0)) as u64
}

/// They are never exact, because DataFusion would answer `count(*)` from them.
pub(crate) fn statistics(
    scan: &dyn ExecutionPlan,
    args: &StatisticsArgs,
    rows: Option<usize>,
) -> Arc<Statistics> {
    let parts = args.partition().map_or(1, |_| scan.properties().partitioning.partition_count().max(1));
    let rows = rows.map_or(Precision::Absent, |rows| Precision::Inexact((rows / parts).max(1)));
    Arc::new(Statistics::new_unknown(&scan.schema()).with_num_rows(rows))
}
