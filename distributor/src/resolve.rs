//! Resolves cache misses: parses, validates and sorts new label sets once, and assigns them to shards.

use sextant_limits::TenantLimits;
use sextant_model::{ErrorClass, TenantId};
use sextant_proto::WriteRequest;

use crate::{
    canonical::{route, shard_at},
    identity::{Form, KeyedHash},
    rows::{LabelForm, NO_ENTRY, REFUSED},
    service::{Distributor, TenantState},
    workspace::Workspace,
};

/// The identity and route computed for a row.
struct Placed {
    row: u32,
    /// Hash and length of the spelling. `None` for series of a decoded request whose labels are stored as they are, and for
    /// those whose stored labels depend on the writer.
    spelling: Option<(u128, usize)>,
    identity: u128,
    route: u32,
}

/// A series' identity. Delta and cumulative series are distinct even if their labels are equal.
pub(crate) fn identity(canonical_hash: u128, flags: u8) -> u128 {
    canonical_hash ^ u128::from(flags)
}

impl Distributor {
    /// Assigns a shard and, if possible, a cache entry to every row that missed the cache, or rejects the row.
    ///
    /// Labels are validated without holding the cache lock. If the cache is full, or another request has cleared it
    /// since parsing, the rows get no entry. They are sent with labels and cached by a later request.
    pub(crate) fn resolve_misses(
        &self,
        tenant: &TenantId,
        state: &TenantState,
        workspace: &mut Workspace,
        decoded: Option<&WriteRequest>,
        limits: &TenantLimits,
    ) {
        let misses = std::mem::take(&mut workspace.rows.misses);
        if misses.is_empty() {
            return;
        }
        let hash = KeyedHash::of(Form::Canonical);
        let mut canonical = Vec::new();
        let mut placed = Vec::with_capacity(misses.len());
        for miss in &misses {
            canonical.clear();
            let checked = workspace.canonical_labels(miss.row, decoded, limits, &mut canonical);
            let row = &mut workspace.rows.series[miss.row as usize];
            if let Err((series, reason)) = checked {
                row.sent = REFUSED;
                workspace.rows.refused.push(ErrorClass::BadRequest, || (series, reason));
                continue;
            }
            let identity = identity(hash.hash(&canonical), row.flags);
            placed.push(Placed {
                row: miss.row,
                spelling: (row.form != LabelForm::Model
                    || workspace.relabeler.is_some()
                    || workspace.labels_places && identity != miss.hash)
                    .then_some((miss.hash, row.labels.1 as usize))
                    .filter(|_| !row.has_foreign_origin),
                identity,
                route: route(tenant.as_str(), &canonical, self.config().target_split),
            });
            if row.form == LabelForm::Model && !row.has_foreign_origin {
                continue;
            }
            // From here on the labels need not be parsed again.
            row.labels = (workspace.rows.spill.len() as u32, canonical.len() as u32);
            row.form = LabelForm::Canonical;
            workspace.rows.spill.extend_from_slice(&canonical);
        }
        let shard_count = workspace.epochs.len() as u32;
        let rows = &mut workspace.rows;
        rows.misses = misses;
        let mut cache = state.cache.write(rows.generation);
        if cache.take_if(|cache| !cache.reserve(placed.len(), self.memory())).is_some() {
            self.evict_identities();
        }
        let Some(mut cache) = cache else {
            for p in &placed {
                rows.series[p.row as usize].shard = shard_at(p.route, shard_count);
            }
            rows.is_void = true;
            return;
        };
        for p in &placed {
            let raw = cache.insert(p.spelling, p.identity, p.route);
            let place = cache.place(raw, &workspace.epochs);
            let row = &mut rows.series[p.row as usize];
            (row.raw, row.entry, row.sent, row.shard) = (raw, place.entry, place.sent, place.shard);
            if let Some(before) = p.row.checked_sub(1) {
                cache.link(rows.series[before as usize].raw, raw);
            }
            if let Some(after) = rows.series.get(p.row as usize + 1).filter(|r| r.raw != NO_ENTRY) {
                cache.link(raw, after.raw);
            }
        }
    }
}
