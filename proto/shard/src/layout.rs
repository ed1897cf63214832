//! The shard layout: the history of the shard count and of tenants' shares. Pure; `docs/internals/adr/0022-shard-growth.md` has the protocol.
//!
//! A change is *requested*, then *announced* with the timestamp from which it routes rows, then *activated*. Readers include its
//! shards from the announcement on, and writers use them from the activation on. A tenant whose shards already have later rows gets a
//! later start.

mod load;

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};
use sextant_model::TenantId;

use crate::{Routes, TenantShards};

/// Bounds the work per request, and keeps a layout within one value of the metadata.
const CHANGES_MAX: usize = 4096;
/// The time that an announcement has to reach every process.
const ANNOUNCED_MS: i64 = 5000;

/// A new shard count, or a tenant's new number of shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutChange {
    /// `None` for the shard count.
    pub tenant: Option<String>,
    pub shards: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Step {
    changes: Vec<LayoutChange>,
    from_ms: i64,
    /// The tenants for which it starts later, and when.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    postponed: BTreeMap<String, i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Pending {
    changes: Vec<LayoutChange>,
    delay_ms: i64,
    /// Set while it is announced.
    from_ms: Option<i64>,
}

/// Replaces the third of the shards that a tenant has by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Narrow {
    shards: u32,
    /// It applies once this many steps have started.
    after_steps: usize,
}

/// Determines every tenant's shards at every timestamp.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    version: u64,
    initial_shards: u32,
    /// Whether every tenant uses all shards.
    is_single_process: bool,
    steps: Vec<Step>,
    pending: Option<Pending>,
    /// Needs format version 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    narrow: Option<Narrow>,
}

/// A tenant, and the newest timestamp of the rows of which a shard would recognise a copy, in Unix milliseconds.
pub type RowsAhead = (TenantId, i64);

/// What an operator sees of a layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutStatus {
    /// The shard count.
    pub shards: u32,
    /// The number of shards of a tenant that is not in `tenants`.
    pub shards_per_tenant: u32,
    /// The tenants that were given more.
    pub tenants: BTreeMap<String, u32>,
    /// The timestamp from which the last change routes rows, in Unix milliseconds.
    pub from_ms: Option<i64>,
    /// The tenants for which it starts later, because they have rows up to that time.
    pub postponed: BTreeMap<String, i64>,
    /// Changes that are not complete.
    pub pending: Vec<LayoutChange>,
}

impl Layout {
    /// The highest shard count.
    pub const SHARDS_MAX: u32 = 1024;
    /// How far a sender's clock may be ahead without a 503 during a change, unless the operator allows more.
    pub const DELAY: Duration = Duration::from_secs(30);
    const DELAY_MAX: Duration = Duration::from_secs(24 * 3600);

    /// The layout of a new cluster.
    pub fn of_cluster(shards: u32) -> Self {
        Self { initial_shards: shards, ..Self::default() }
    }

    /// The layout of a new single process.
    pub fn of_single_process(shards: u32) -> Self {
        Self { is_single_process: true, ..Self::of_cluster(shards) }
    }

    /// Rises with every request and announcement.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Whether a change is not complete.
    pub fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    fn active_changes(&self) -> impl Iterator<Item = &LayoutChange> {
        self.steps.iter().flat_map(|step| &step.changes)
    }

    fn all_changes(&self) -> impl Iterator<Item = &LayoutChange> {
        self.active_changes().chain(self.pending.iter().flat_map(|pending| &pending.changes))
    }

    fn count_after<'a>(&self, changes: impl Iterator<Item = &'a LayoutChange>) -> u32 {
        changes.filter(|c| c.tenant.is_none()).map(|c| c.shards).fold(self.initial_shards, u32::max)
    }

    /// The shard count, including requested shards.
    pub fn requested_shards(&self) -> u32 {
        self.count_after(self.all_changes())
    }

    fn default_width(&self, count: u32, steps: usize) -> u32 {
        let most = if self.is_single_process { count } else { TenantShards::default_width(count) };
        self.narrow
            .filter(|narrow| narrow.after_steps <= steps)
            .map_or(most, |narrow| narrow.shards.min(most))
    }

    /// The number of a tenant's shards once all changes are complete.
    fn requested_width(&self, tenant: &str) -> u32 {
        let given = self.all_changes().filter(|c| c.tenant.as_deref() == Some(tenant)).map(|c| c.shards);
        given.fold(self.default_width(self.requested_shards(), usize::MAX), u32::max)
    }

    /// Adds a change to those that are pending. Returns an equal layout if it changes nothing, or why it is invalid. A repeated
    /// change gives postponed tenants a new start.
    pub fn requested(&self, change: &LayoutChange, delay: Duration) -> Result<Self, String> {
        let (count, wanted) = (self.requested_shards(), change.shards);
        let (current, most, subject) = match &change.tenant {
            None => (count, Self::SHARDS_MAX, "the shard count".to_owned()),
            Some(tenant) => {
                TenantId::new(tenant).map_err(|e| e.to_string())?;
                (self.requested_width(tenant), count, format!("the number of shards of tenant {tenant}"))
            }
        };
        let is_retry = !self.is_pending() && self.steps.last().is_some_and(|step| !step.postponed.is_empty());
        if wanted < current {
            return Err(format!("{subject} is {current} and cannot be lowered to {wanted}"));
        } else if wanted > most {
            let hint = if change.tenant.is_some() { "; raise the shard count first" } else { "" };
            return Err(format!("{subject} can be at most {most}{hint}"));
        } else if delay > Self::DELAY_MAX {
            return Err("the delay can be at most 24h".to_owned());
        } else if wanted == current && !is_retry {
            return Ok(self.clone());
        } else if self.all_changes().count() >= CHANGES_MAX {
            return Err(format!("the shards were changed {CHANGES_MAX} times, which is the limit"));
        }
        let mut pending = self.pending.clone().unwrap_or_default();
        pending.changes.push(change.clone());
        (pending.delay_ms, pending.from_ms) = (pending.delay_ms.max(delay.as_millis() as i64), None);
        Ok(Self { version: self.version + 1, pending: Some(pending), ..self.clone() })
    }

    fn with_start(&self, from_ms: impl FnOnce(&Pending) -> Option<i64>) -> Self {
        let pending = self.pending.as_ref().map(|p| Pending { from_ms: from_ms(p), ..p.clone() });
        Self { pending, ..self.clone() }
    }

    /// Announces the pending changes, replacing an earlier announcement.
    pub fn announced(&self, now_ms: i64) -> Self {
        let last_ms = self.steps.last().map_or(i64::MIN, |step| step.from_ms);
        let from_ms = |p: &Pending| Some(last_ms.max(now_ms + ANNOUNCED_MS + p.delay_ms));
        Self { version: self.version + 1, ..self.with_start(from_ms) }
    }

    /// The start of the announced change, or `i64::MAX`.
    pub fn announced_from_ms(&self) -> i64 {
        self.pending.as_ref().and_then(|pending| pending.from_ms).unwrap_or(i64::MAX)
    }

    /// Takes back the announcement, so that it holds up no write.
    pub fn withdrawn(&self) -> Self {
        self.with_start(|_| None)
    }

    /// Activates the announcement, which every process has followed since `known_ms`. `None` if that was too late: rows after its
    /// start may have been routed without it. `ahead` is what the shards reported when they recorded it.
    pub fn activated(&self, known_ms: i64, ahead: &[RowsAhead]) -> Option<Self> {
        let Pending { changes, delay_ms, from_ms } = self.pending.clone()?;
        let from_ms = from_ms.filter(|from_ms| known_ms + delay_ms < *from_ms)?;
        let mut postponed = BTreeMap::new();
        for (tenant, newest_ms) in ahead {
            if self.routes_of(tenant).check(*newest_ms).is_err() {
                let start_ms = postponed.entry(tenant.as_str().to_owned()).or_insert(from_ms);
                *start_ms = newest_ms.saturating_add(1).max(*start_ms);
            }
        }
        let steps = self.steps.iter().cloned().chain([Step { changes, from_ms, postponed }]).collect();
        Some(Self { steps, pending: None, ..self.clone() })
    }

    /// A tenant's initial shards, then each time from which they differ, and whether that is only announced.
    fn periods(&self, tenant: &TenantId) -> (TenantShards, Vec<(i64, TenantShards, bool)>) {
        let shards = |count, width: u32, steps| match self.is_single_process {
            true => TenantShards::all(count),
            false => TenantShards::run(tenant, count, width.max(self.default_width(count, steps))),
        };
        let (mut count, mut width, mut later) = (self.initial_shards, 0, Vec::new());
        let first = shards(count, width, 0);
        let active = self.steps.iter().map(|step| (&step.changes, step.from_ms, Some(&step.postponed)));
        let announced = self.pending.iter().filter_map(|p| Some((&p.changes, p.from_ms?, None)));
        let mut start_ms = i64::MIN;
        for (steps, (changes, from_ms, postponed)) in (1..).zip(active.chain(announced)) {
            let before = (count, width, self.default_width(count, steps - 1));
            for change in changes {
                match &change.tenant {
                    None => count = change.shards,
                    Some(name) if name == tenant.as_str() => width = change.shards,
                    Some(_) => {}
                }
            }
            if (count, width, self.default_width(count, steps)) != before || start_ms > from_ms {
                start_ms = postponed.and_then(|all| all.get(tenant.as_str())).copied().unwrap_or(from_ms);
                later.push((start_ms, shards(count, width, steps), postponed.is_none()));
            }
        }
        (first, later)
    }

    /// Every shard that has taken a tenant's rows, or is about to.
    pub fn shards_of(&self, tenant: &TenantId) -> TenantShards {
        let (first, later) = self.periods(tenant);
        first.with(later.into_iter().flat_map(|(_, shards, _)| shards))
    }

    /// Where a tenant's rows are written.
    pub fn routes_of(&self, tenant: &TenantId) -> Routes {
        let (first, later) = self.periods(tenant);
        let mut routes = Routes::fixed(first);
        for (from_ms, shards, is_announced) in later {
            match is_announced {
                true => routes.undecided_from_ms = Some(from_ms),
                false => routes.periods.push((from_ms, shards.collect())),
            }
        }
        routes
    }

    /// Like [`Self::routes_of`], for a writer that knows of every change that starts by `settled_ms`.
    pub fn routes_as_of(&self, tenant: &TenantId, settled_ms: i64) -> Routes {
        Routes { settled: Some((settled_ms, self.version)), ..self.routes_of(tenant) }
    }

    /// The active layout, and the pending changes.
    pub fn status(&self) -> LayoutStatus {
        let shards = self.count_after(self.active_changes());
        let shards_per_tenant = self.default_width(shards, self.steps.len());
        let wide = self.active_changes().filter(|change| change.shards > shards_per_tenant);
        LayoutStatus {
            shards,
            shards_per_tenant,
            tenants: wide.filter_map(|change| Some((change.tenant.clone()?, change.shards))).collect(),
            from_ms: self.steps.last().map(|step| step.from_ms),
            postponed: self.steps.last().map(|step| step.postponed.clone()).unwrap_or_default(),
            pending: self.pending.iter().flat_map(|pending| pending.changes.clone()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::ShardId;

    fn change(tenant: Option<&str>, shards: u32) -> LayoutChange {
        LayoutChange { tenant: tenant.map(str::to_owned), shards }
    }

    #[test]
    fn readers_learn_first_and_writers_wait_for_the_activation() {
        let (a, b) = (TenantId::new("a").unwrap(), TenantId::new("b").unwrap());
        let requested =
            Layout::of_cluster(6).requested(&change(Some("a"), 5), Duration::from_secs(1)).unwrap();
        assert_eq!(requested.shards_of(&a), TenantShards::of(&a, 6));

        let announced = requested.announced(0);
        let routes = announced.routes_of(&a);
        assert_eq!((announced.shards_of(&a).count(), routes.shards(routes.period(i64::MAX)).len()), (5, 2));
        assert!(routes.check(5999).is_ok() && routes.check(6000).is_err());
        assert!(announced.routes_of(&b).is_fixed() && announced.withdrawn().routes_of(&a).is_fixed());
        assert_eq!((announced.activated(5000, &[]), announced.withdrawn().activated(0, &[])), (None, None));

        let routes = announced.activated(4999, &[]).unwrap().routes_of(&a);
        assert_eq!([5999, 6000].map(|t| routes.shards(routes.period(t)).len()), [2, 5]);
        assert_eq!([0, 4].map(|i| routes.share(100, routes.shards(1)[i])), [50, 20]);
    }

    #[test]
    fn rows_ahead_postpone_only_their_tenant_until_a_repeated_change_finds_none() {
        let (a, b) = (TenantId::new("a").unwrap(), TenantId::new("b").unwrap());
        let grow = |layout: &Layout, now_ms: i64, ahead: &[RowsAhead]| {
            let requested = layout.requested(&change(None, 12), Duration::ZERO).unwrap();
            requested.announced(now_ms).activated(now_ms, ahead).unwrap()
        };
        let width = |layout: &Layout, tenant: &TenantId, t: i64| {
            let routes = layout.routes_of(tenant);
            routes.shards(routes.period(t)).len()
        };
        let first = grow(&Layout::of_cluster(6), 0, &[(a.clone(), 90_000), (a.clone(), 6000)]);
        assert_eq!(
            [width(&first, &a, 90_000), width(&first, &a, 90_001), width(&first, &b, 5000)],
            [2, 4, 4]
        );
        assert_eq!(first.status().postponed, BTreeMap::from([("a".to_owned(), 90_001)]));
        assert_eq!([7, 8].map(|t| first.routes_as_of(&a, 7).guard(t)), [None, Some(first.version())]);

        let second = grow(&first, 10_000, &[(b.clone(), 90_000)]);
        assert_eq!([14_999, 15_000].map(|t| width(&second, &a, t)), [2, 4]);
        assert_eq!(second.routes_of(&b), first.routes_of(&b));
        assert_eq!(second.requested(&change(None, 12), Duration::ZERO), Ok(second));
    }

    #[test]
    fn invalid_changes_say_why() {
        let layout = Layout::of_cluster(6);
        for (change, reason) in [
            (change(None, 5), "is 6 and cannot be lowered"),
            (change(None, 1025), "at most 1024"),
            (change(Some("a"), 1), "is 2 and cannot be lowered"),
            (change(Some("a"), 7), "raise the shard count first"),
            (change(Some("a/b"), 3), "tenant"),
        ] {
            let error = layout.requested(&change, Layout::DELAY).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
        assert!(layout.requested(&change(None, 7), Duration::MAX).is_err());
        assert_eq!(layout.requested(&change(None, 6), Layout::DELAY), Ok(layout));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn earlier_rows_keep_their_shards_and_readers_find_all(
            initial in 1u32..20,
            changes in prop::collection::vec((prop::option::of("[ab]"), 1u32..40, 0i64..20_000, 0i64..40_000), 1..12),
        ) {
            let tenant = TenantId::new("a").unwrap();
            let mut layout = Layout::of_cluster(initial);
            for (name, shards, now_ms, newest_ms) in changes {
                let ahead = [(tenant.clone(), newest_ms)];
                let requested = layout.requested(&change(name.as_deref(), shards), Duration::ZERO);
                let Some(next) = requested.ok().and_then(|l| l.announced(now_ms).activated(now_ms, &ahead)) else { continue };
                let (old, new) = (layout.routes_of(&tenant), next.routes_of(&tenant));
                for t in [Routes::PINNED_MS, 0, now_ms, now_ms + ANNOUNCED_MS - 1, newest_ms] {
                    prop_assert_eq!(old.shards(old.period(t)), new.shards(new.period(t)));
                }
                let mut read: Vec<ShardId> = next.shards_of(&tenant).collect();
                let mut written = new.during(i64::MIN..=i64::MAX);
                read.sort();
                written.sort();
                prop_assert_eq!(read, written);
                layout = next;
            }
        }
    }
}
