//! Requests the bytes of all leaves of an expression together, although the leaves run in turn.

use std::sync::Arc;

use futures::FutureExt;
use sextant_compile_once::compile_once;
use sextant_storage::{ReadOrder, ReadPlan};
use sextant_storage_logs::LogBlockReader;

use super::SampleScan;
use crate::{
    LogError,
    scan::{Blocks, TenantScan},
    view::overlaps,
};

impl SampleScan {
    /// Requests what several scans of one view will read, and holds it until the result is dropped. This searches each index
    /// twice and frees nothing early, so it is only done for blocks that are not cached and fit the budget.
    #[compile_once]
    pub async fn read_ahead(scans: &[&Self]) -> Result<Option<ReadPlan>, LogError> {
        let [Self { view, .. }, _, ..] = scans else { return Ok(None) };
        let (reads, mut stored, mut opening, mut is_cold) = (view.reads(), 0, 0, false);
        for block in view.tenants.iter().flat_map(|tenant| &tenant.manifest.blocks) {
            let readers = scans.iter().filter(|leaf| overlaps(block, leaf.scan.range)).count();
            if readers > 0 {
                stored += block.bytes() as usize;
                opening += readers * block.opening_bytes();
                is_cold |= !LogBlockReader::is_cached(block, &view.source.cache);
            }
        }
        if !is_cold || stored.max(opening) > reads.available() {
            return Ok(None);
        }
        let mut searches = Vec::new();
        for leaf in scans {
            for of in TenantScan::all(view, &leaf.scan) {
                let compiled = leaf.compiled.clone();
                let search = async move { Blocks::find(&of).await.map(|blocks| (compiled, blocks)) };
                searches.push(search.boxed());
            }
        }
        let found = Arc::new(reads.all(searches).await?);
        // The plan must not keep the blocks open.
        let weak = Arc::downgrade(&found);
        let plan = reads.plan(1, ReadOrder::Lanes(1), move |_, out| {
            for (compiled, blocks) in weak.upgrade().unwrap_or_default().iter() {
                let sums = compiled.leaf.accumulator();
                for unit in blocks.units() {
                    if let Some(stored) = unit.ahead(true, out) {
                        compiled.ranges(&stored, &sums, out);
                    }
                }
            }
        });
        plan.start(&view.stats.read);
        Ok(Some(plan))
    }
}
