//! Fits the number of each tenant's shards to its load (ADR 36).

use std::collections::BTreeMap;

use sextant_model::TenantId;

use super::{CHANGES_MAX, Layout, LayoutChange, Narrow, Pending};
use crate::TenantShards;

/// A tenant is widened above this many bytes a second for each of its shards. A shard takes far more, but at this rate it
/// already flushes blocks of full size, so more shards cost no more requests to the bucket.
const SHARD_LOAD: u64 = 256 << 10;
/// The same beyond a third of the shards. A request costs each shard that it touches a WAL entry, so more shards relieve a leader
/// only once the rows cost it more than the entries (ADR 55).
const WIDE_SHARD_LOAD: u64 = 4 << 20;
/// A change moves most series to another shard, so it leaves room for this many times the load.
const HEADROOM: u64 = 2;
/// The remaining changes are the operator's.
const AUTOMATIC_CHANGES_MAX: usize = CHANGES_MAX * 3 / 4;

/// The fewest of `count` shards for a load in bytes a second.
fn width_for(load: u64, count: u32) -> u32 {
    let narrow = load.div_ceil(SHARD_LOAD).min(TenantShards::default_width(count).into());
    narrow.max(load.div_ceil(WIDE_SHARD_LOAD)).min(count.into()) as u32
}

impl Layout {
    /// The layout of a new cluster whose tenants start on `tenant_shards` shards.
    pub fn of_narrow_cluster(shards: u32, tenant_shards: u32) -> Self {
        let narrow = Some(Narrow { shards: tenant_shards, after_steps: 0 });
        Self { version: 1, narrow, ..Self::of_cluster(shards) }
    }

    /// Whether [`Self::fitted`] can change anything, given the same `tenant_shards`.
    pub fn follows_load(&self, tenant_shards: Option<u32>) -> bool {
        let count = self.requested_shards();
        self.default_width(count, usize::MAX) < count || self.narrowing(tenant_shards).is_some()
    }

    /// The highest load for which [`Self::fitted`] gives a tenant at most a third of the shards.
    pub fn load_within_a_third(&self) -> u64 {
        u64::from(TenantShards::default_width(self.requested_shards())) * WIDE_SHARD_LOAD / HEADROOM
    }

    /// The switch to `tenant_shards`, if tenants still start on a third of the shards and that is more.
    fn narrowing(&self, tenant_shards: Option<u32>) -> Option<Narrow> {
        let third = TenantShards::default_width(self.requested_shards());
        let shards = tenant_shards.filter(|shards| self.narrow.is_none() && *shards < third)?;
        Some(Narrow { shards, after_steps: self.steps.len() + 1 })
    }

    /// Requests more shards for the tenants whose load in bytes a second needs them. If tenants still start on a third of all,
    /// the others get `tenant_shards` from then on. `None` if nothing is due.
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
        let (count, narrowing) = (self.requested_shards(), self.narrowing(tenant_shards));
        let next = Self { version: self.version + 1, narrow: self.narrow.or(narrowing), ..self.clone() };
        let mut busiest = Vec::from_iter(loads.iter().filter(|(_, load)| **load > SHARD_LOAD));
        busiest.sort_by_key(|(_, load)| std::cmp::Reverse(**load));
        let widen = |(tenant, &load): (&TenantId, &u64)| {
            let shards = width_for(load.saturating_mul(HEADROOM), count);
            (width_for(load, count) > next.requested_width(tenant.as_str()))
                .then(|| LayoutChange { tenant: Some(tenant.as_str().to_owned()), shards })
        };
        let room = AUTOMATIC_CHANGES_MAX.saturating_sub(self.all_changes().count());
        let changes = Vec::from_iter(busiest.into_iter().filter_map(widen).take(room));
        let is_due = !changes.is_empty() || (narrowing.is_some() && room > 0);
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
    fn a_third_of_the_shards_is_left_only_under_a_heavy_load() {
        let tenant = TenantId::anonymous();
        let loads = |load| BTreeMap::from([(tenant.clone(), load)]);
        for (layout, tenant_shards, third) in [
            (Layout::of_cluster(120), None, 40),
            (Layout::of_cluster(5), Some(1), 1),
            (Layout::of_narrow_cluster(12, 9), Some(1), 4),
        ] {
            let most = third * WIDE_SHARD_LOAD;
            assert_eq!(layout.fitted(tenant_shards, &loads(most), 0), None);
            for (load, width) in [(most + 1, 2 * third + 1), (u64::MAX, layout.requested_shards().into())] {
                let fitted = layout.fitted(tenant_shards, &loads(load), 0).unwrap();
                assert_eq!(fitted.narrow, layout.narrow);
                let active = fitted.announced(0).activated(0, &[]).unwrap();
                assert_eq!(shards_at(&active, &tenant, MINUTE).len() as u64, width);
            }
        }
        assert!(!Layout::of_cluster(1).follows_load(Some(1)));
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
            rounds in prop::collection::vec((0u32..31, prop::option::weighted(0.2, 1u32..30)), 1..10),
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
                let third = u64::from(count / 3);
                prop_assert!(width * SHARD_LOAD >= load || width >= third);
                prop_assert!(width * WIDE_SHARD_LOAD >= load || width == u64::from(count));
                prop_assert!(width <= third.max(peak * HEADROOM / WIDE_SHARD_LOAD));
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
