//! Moves the items of a request that belong to another period of the tenant's [`Routes`].
//!
//! Series are resolved for the current period, and only its refs are cached. An item of another period gets a copy of its row,
//! which is sent with labels.

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use sextant_limits::TenantLimits;
use sextant_model::{ErrorClass, TenantId};
use sextant_proto::{WriteError, WriteRequest};
use sextant_shard::Routes;

use crate::{
    canonical::{route, shard_at},
    rows::{NEEDS_LABELS, NO_ENTRY, REFUSED, Row},
    service::Distributor,
    workspace::Workspace,
};

impl Distributor {
    /// Must precede the routing of a request, once it is received.
    pub(crate) async fn confirm_layout(&self) -> Result<(), WriteError> {
        let confirmed = self.shards().confirm_layout().await;
        confirmed.map_err(|e| WriteError::new(ErrorClass::Unavailable, e.to_string()))
    }

    /// Gives each item the shard of its timestamp. Returns the original of each row that it appended.
    pub(crate) fn reroute(
        &self,
        tenant: &TenantId,
        w: &mut Workspace,
        decoded: Option<&WriteRequest>,
        limits: &TenantLimits,
    ) -> Result<Vec<u32>, WriteError> {
        if w.routes.is_fixed() {
            return Ok(Vec::new());
        }
        let (mut originals, mut canonical) = (Vec::new(), Vec::new());
        let mut moved = HashMap::<(u32, usize), u32, RandomState>::default();
        let mut row_for = |w: &mut Workspace, row: u32, t: i64| {
            let original = w.rows.series[row as usize];
            // Only the shard that holds a running total can add to it.
            let is_delta = original.flags != 0;
            let time_ms = if is_delta { Routes::PINNED_MS } else { t };
            w.routes.check(time_ms)?;
            let period = w.routes.period(time_ms);
            if period == w.period || original.sent == REFUSED {
                return Ok::<_, WriteError>(row);
            }
            Ok(*moved.entry((row, period)).or_insert_with(|| {
                canonical.clear();
                // Labels that a lowered limit rejects are reported when the batch is built.
                let position = match w.canonical_labels(row, decoded, limits, &mut canonical) {
                    Ok(()) => route(tenant.as_str(), &canonical, self.config().target_split),
                    Err(_) => return w.append_copy(row, original.shard, &mut originals),
                };
                let shards = w.routes.shards(period);
                let id = shards[shard_at(position, shards.len() as u32) as usize];
                let shard = w.shards.iter().position(|known| *known == id).unwrap_or_else(|| {
                    w.shards.push(id);
                    w.epochs.push(self.shards().epoch(id));
                    w.shards.len() - 1
                }) as u32;
                if shard != original.shard && !is_delta {
                    return w.append_copy(row, shard, &mut originals);
                } else if shard != original.shard {
                    w.rows.series[row as usize] = uncached(original, shard);
                }
                row
            }))
        };
        for i in 0..w.rows.samples.len() {
            let item = w.rows.samples[i];
            w.rows.samples[i].row = row_for(w, item.row, item.t)?;
        }
        for i in 0..w.rows.histograms.len() {
            let item = w.rows.histograms[i];
            w.rows.histograms[i].row = row_for(w, item.row, item.t)?;
        }
        for i in 0..w.rows.exemplars.len() {
            let item = w.rows.exemplars[i];
            w.rows.exemplars[i].row = row_for(w, item.row, item.t)?;
        }
        Ok(originals)
    }
}

fn uncached(row: Row, shard: u32) -> Row {
    Row { shard, entry: NO_ENTRY, sent: NEEDS_LABELS, ..row }
}

impl Workspace {
    fn append_copy(&mut self, row: u32, shard: u32, originals: &mut Vec<u32>) -> u32 {
        originals.push(row);
        self.rows.series.push(uncached(self.rows.series[row as usize], shard));
        self.rows.series.len() as u32 - 1
    }

    /// Removes the rows that [`Distributor::reroute`] appended, and passes their rejections on to the originals.
    pub(crate) fn remove_copies(&mut self, originals: &[u32]) {
        for &original in originals.iter().rev() {
            let is_refused =
                self.rows.series.pop().is_some_and(|copy| copy.has_refusal || copy.sent == REFUSED);
            self.rows.series[original as usize].has_refusal |= is_refused;
        }
    }
}
