//! Fits the number of each tenant's shards to its load (ADR 36).

use std::collections::BTreeMap;

use sextant_model::TenantId;

use super::{CHANGES_MAX, Layout, LayoutChange, Narrow, Pending};
use crate::TenantShards;

/// A tenant is widened above this many bytes a second for each of its shards. A shard takes far more, but at this rate it
/// already flushes blocks of full size, so more shards cost no more requests to the bucket.
const SHARD_LOAD: u64 = 256 << 10;
/// A change moves most series to another shard, so it leaves room for this many times the load.
const HEADROOM: u64 = 2;
/// The remaining changes are the operator's.
const AUTOMATIC_CHANGES_MAX: usize = CHANGES_MAX * 3 / 4;

impl Layout {
    /// The layout of a new cluster whose tenants start on `tenant_shards` shards.
    pub fn of_narrow_cluster(shards: u32, tenant_shards: u32) -> Self {
        let narrow = Some(Narrow { shards: tenant_shards, after_steps: 0 });
        Self { version: 1, narrow, ..Self::of_cluster(shards) }
    }

    /// Whether [`Self::fitted`] can change anything, given the same `tenant_shards`.
    pub fn follows_load(&self, tenant_shards: Option<u32>) -> bool {
        let least = self.narrow.map(|narrow| narrow.shards).or(tenant_shards);
        least.is_some_and(|least| least < TenantShards::default_width(self.requested_shards()))
    }

    /// Requests more shards, up to a third of all, for the tenants whose load in bytes a second needs them. If tenants still start
    /// on a third, the others get `tenant_shards` from then on. `None` if nothing is due.
    pub fn fitted(
        &self,
        tenant_shards: Option<u32>,
        loads: &BTreeMap<TenantId, u64>,
        now_ms: i64,
    ) -> Option<Self> {
        // Until the last change has started, a load that is still rising would cause one change after another.
        let is_changing = self.is_pending() || self.steps.last().is_some_and(|step| step.from_ms > now_ms);
        if is_changing || !self.follows_load(tenant_shards) {
            return None;
        }
        let from_next = tenant_shards.map(|shards| Narrow { shards, after_steps: self.steps.len() + 1 });
        let next = Self { version: self.version + 1, narrow: self.narrow.or(from_next), ..self.clone() };
        let most = TenantShards::default_width(self.requested_shards());
        let mut busiest = Vec::from_iter(loads.iter().filter(|(_, load)| **load > SHARD_LOAD));
        busiest.sort_by_key(|(_, load)| std::cmp::Reverse(**load));
        let widen = |(tenant, &load): (&TenantId, &u64)| {
            let width = next.requested_width(tenant.as_str());
            let shards = load.div_ceil(SHARD_LOAD / HEADROOM).min(most.into()) as u32;
            (load > SHARD_LOAD * u64::from(width) && shards > width)
                .then(|| LayoutChange { tenant: Some(tenant.as_str().to_owned()), shards })
        };
        let room = AUTOMATIC_CHANGES_MAX.saturating_sub(self.all_changes().count());
        let changes = Vec::from_iter(busiest.into_iter().filter_map(widen).take(room));
        let is_due = !changes.is_empty() || (self.narrow.is_none() && room > 0);
        let pending = Pending { changes, delay_ms: Self::DELAY.as_millis() as i64, from_ms: None };
        is_due.then_some(Self { pending: Some(pending), ..next })
    }

    /// Whether tenants are no longer widened, because the layout has too many changes.
    pub fn is_full(&self) -> bool {
        self.all_changes().count() >= AUTOMATIC_CHANGES_MAX
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::{Routes, ShardId};

    const MINUTE: i64 = 60_000;

    fn shards_at(layout: &Layout, tenant: &TenantId, t: i64) -> Vec<ShardId> {
        let routes = layout.routes_of(tenant);
        routes.shards(routes.period(t)).to_vec()
    }

    #[test]
    fn one_tenant_and_few_shards_are_left_alone() {
        let loads = BTreeMap::from([(TenantId::anonymous(), u64::MAX)]);
        assert_eq!(Layout::of_cluster(120).fitted(None, &loads, 0), None);
        assert_eq!(Layout::of_cluster(5).fitted(Some(1), &loads, 0), None);
        assert_eq!(Layout::of_narrow_cluster(12, 9).fitted(Some(1), &loads, 0), None);
    }

    #[test]
    fn the_operator_can_change_a_full_layout() {
        let loads = (0..CHANGES_MAX).map(|i| (TenantId::new(&format!("t{i}")).unwrap(), u64::MAX)).collect();
        let full = Layout::of_narrow_cluster(12, 1).fitted(None, &loads, 0).unwrap();
        assert!(full.is_full());
        full.requested(&LayoutChange { tenant: None, shards: 24 }, Layout::DELAY).unwrap();
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(128))]
        #[test]
        fn tenants_get_what_their_load_needs_and_no_row_changes_its_shard(
            mut count in 6u32..60,
            is_new: bool,
            rounds in prop::collection::vec((0u32..26, prop::option::weighted(0.2, 1u32..30)), 1..10),
        ) {
            let [busy, quiet] = ["busy", "quiet"].map(|name| TenantId::new(name).unwrap());
            let mut layout = if is_new { Layout::of_narrow_cluster(count, 1) } else { Layout::of_cluster(count) };
            let complete = |layout: Layout, now_ms| layout.announced(now_ms).activated(now_ms, &[]).unwrap();
            let mut written = vec![(Routes::PINNED_MS, shards_at(&layout, &busy, Routes::PINNED_MS))];
            let mut peak = 0;
            for (now_ms, (bits, added)) in (0..).step_by(2 * MINUTE as usize).zip(rounds) {
                written.push((now_ms, shards_at(&layout, &busy, now_ms)));
                if let Some(added) = added {
                    count += added;
                    let grown = layout.requested(&LayoutChange { tenant: None, shards: count }, Layout::DELAY);
                    layout = complete(grown.unwrap(), now_ms);
                }
                let (now_ms, load) = (now_ms + MINUTE, 1u64 << bits);
                let loads = BTreeMap::from([(busy.clone(), load), (quiet.clone(), 100)]);
                if let Some(fitted) = layout.fitted(Some(1), &loads, now_ms) {
                    prop_assert_eq!(fitted.routes_of(&busy), layout.routes_of(&busy));
                    layout = complete(fitted, now_ms);
                }
                prop_assert_eq!(layout.fitted(Some(1), &loads, now_ms + MINUTE), None);

                peak = load.max(peak);
                let width = shards_at(&layout, &busy, now_ms + MINUTE).len() as u64;
                prop_assert!(width * SHARD_LOAD >= load || width == u64::from(count / 3));
                prop_assert!(width <= (peak * HEADROOM / SHARD_LOAD).max(1));
                prop_assert_eq!(shards_at(&layout, &quiet, now_ms + MINUTE).len(), 1);
                prop_assert_eq!(layout.status().shards_per_tenant, 1);
                let (read, routes) = (BTreeSet::from_iter(layout.shards_of(&busy)), layout.routes_of(&busy));
                for (t, shards) in &written {
                    prop_assert_eq!(&shards_at(&layout, &busy, *t), shards);
                    prop_assert!(shards.iter().all(|shard| read.contains(shard) && routes.first_ms(*shard) <= *t));
                }
            }
        }
    }
}
