//! Keeps each tenant's plan current. One ruler does this for all.
//!
//! Shards report that a tenant has written new values, but not whether its rules did. So a report about a silent tenant leads to one query
//! for new samples of the metrics that the rules read. A report that arrives during a check leads to another check.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    mem,
    pin::pin,
    time::Duration,
};

use futures::{Stream, StreamExt, stream::FuturesUnordered};
use prost::Message;
use sextant_kv::{KvError, Lease};
use sextant_model::{ScopedTenant, TenantId};
use tokio::time::{Instant, timeout};

use super::{census::Census, old_forecast};
use crate::{Source, keys, messages::Plan, supervisor::Ruler};

/// Each part repeats the fixed cost of every query, so it takes this many clusters.
const CLUSTERS_PER_PART: usize = 25;
const PARTS_MAX: usize = 16;

/// Between the checks of a tenant: with the metric `up` or after a failure, without that metric, and in silence.
const PAUSE: Duration = Duration::from_secs(30);
const COSTLY_PAUSE: Duration = Duration::from_secs(120);
pub(super) const SILENT_PAUSE: Duration = Duration::from_secs(7 * 86_400);
/// The writes of a silent tenant's own rules may be reported too, so its checks are this far apart. With the delay of a report, that is
/// less than the shortest interval of a built-in group, and a group that wakes repeats its last evaluation.
const WAKE_PAUSE: Duration = Duration::from_secs(6);
/// Leaves query slots for rules. Each level of [`Schedule::urgency`] adds as many, so that it does not wait for slow checks of a lower one.
const CHECKS_MAX: usize = 4;
/// A silent tenant that has written wakes after this, even without a result.
const WAKE_WAIT: Duration = Duration::from_secs(5);

/// When to check a tenant.
struct Schedule {
    /// `None` during a check.
    census: Option<Census>,
    checked: Instant,
    pause: Duration,
    may_be_silent: bool,
    /// Whether it has no plan yet. Its check may then take longer than [`WAKE_WAIT`].
    is_new: bool,
    /// Since the last check began: whether a write was reported, and whether reports were lost.
    has_written: bool,
    may_have_written: bool,
}

impl Ruler {
    /// See [`crate::Scheduler::plan_builtin_rules`].
    pub async fn plan(&self, lease: &Lease, writers: impl Stream<Item = Option<BTreeSet<TenantId>>>) {
        let (mut writers, mut checks) = (pin!(writers), FuturesUnordered::new());
        let (mut tenants, mut seen) = (BTreeMap::<TenantId, Schedule>::new(), None);
        loop {
            while let Some((tenant, schedule)) = most_urgent(&mut tenants)
                && checks.len() < schedule.urgency() * CHECKS_MAX
            {
                let (tenant, mut census) = (tenant.clone(), schedule.census.take().unwrap_or_default());
                let has_written = mem::take(&mut schedule.has_written);
                schedule.may_have_written = false;
                checks.push(async move {
                    let outcome = self.check(&tenant.unrestricted(), &mut census, has_written, lease).await;
                    (tenant, census, outcome.unwrap_or((PAUSE, true)))
                });
            }
            tokio::select! {
                Some((tenant, census, (pause, may_be_silent))) = checks.next() => {
                    let is_new = self.dependencies.store.view().get(&keys::plan(&tenant)).is_none();
                    tenants.entry(tenant).and_modify(|old| {
                        *old = Schedule { census: Some(census), checked: Instant::now(), pause, may_be_silent, is_new, ..*old };
                    });
                }
                report = writers.next() => {
                    let Some(report) = report else { return };
                    self.follow_tenants(&mut tenants, &mut seen);
                    for (tenant, schedule) in &mut tenants {
                        schedule.has_written |= report.as_ref().is_some_and(|all| all.contains(tenant));
                        schedule.may_have_written |= report.is_none();
                    }
                }
            }
        }
    }

    /// Keeps a schedule for each tenant with built-in rules. `seen` is the revision of the last call.
    fn follow_tenants(&self, tenants: &mut BTreeMap<TenantId, Schedule>, seen: &mut Option<u64>) {
        let store = &self.dependencies.store;
        let has_changed = {
            let table = store.view();
            match seen.replace(table.revision()).and_then(|seen| table.changed_since(seen)) {
                Some(mut changed) => changed.any(|(key, _)| key.contains("/rules/origin/builtin/")),
                // The plans may have been replaced too.
                None => {
                    tenants.values_mut().for_each(|schedule| schedule.may_have_written = true);
                    true
                }
            }
        };
        if has_changed {
            let mut before = mem::take(tenants);
            for tenant in self.catalog.tenants(Source::Builtin) {
                // The groups of a tenant without a plan wait for it, so that check is as urgent as a wake.
                let new = || Schedule::new(store.view().get(&keys::plan(&tenant)).is_none());
                let schedule = before.remove(&tenant).unwrap_or_else(new);
                tenants.insert(tenant, schedule);
            }
        }
    }

    /// Returns the pause until the next check, and whether the tenant is silent.
    async fn check(
        &self,
        tenant: &ScopedTenant,
        census: &mut Census,
        has_written: bool,
        lease: &Lease,
    ) -> Result<(Duration, bool), KvError> {
        let (store, key) = (&self.dependencies.store, keys::plan(tenant));
        // The last commit may have been applied although it failed.
        store.sync().await?;
        let (old, mut transaction) = {
            let table = store.view();
            if table.scan(&keys::source_prefix(tenant, keys::ORIGIN, Source::Builtin)).next().is_none() {
                return Ok((PAUSE, false));
            }
            let mut transaction = table.transaction();
            transaction.fence(&lease.during(&table.incarnation(tenant.as_str())));
            (keys::read::<Plan>(&table, &key), transaction)
        };
        let mut plan = old.clone().unwrap_or_default();
        let pause = if old_forecast::clear(&mut plan) {
            Duration::ZERO
        } else if let Some(since) = plan.silent_since {
            self.watch(tenant, &mut plan, since, has_written).await
        } else {
            self.survey(tenant, &mut plan, census).await
        };
        if old.as_ref() != Some(&plan) {
            transaction.allow_batching();
            transaction.put(key, plan.encode_to_vec());
            store.commit(transaction).await?;
        }
        Ok((pause, plan.silent_since.is_some()))
    }

    /// Wakes a silent tenant that has sent something.
    async fn watch(&self, tenant: &ScopedTenant, plan: &mut Plan, since: i64, has_written: bool) -> Duration {
        let senders = timeout(WAKE_WAIT, self.senders(tenant, since, plan.present.as_ref())).await;
        match senders.ok().flatten().map(|senders| senders.is_empty()) {
            Some(true) => return SILENT_PAUSE,
            // An outage must not wake all tenants.
            None if !has_written => {}
            _ => (plan.silent_since, plan.present) = (None, None),
        }
        PAUSE
    }

    /// Finds the clusters of a tenant that was sending, or that it has stopped. The cheapest queries come first.
    async fn survey(&self, tenant: &ScopedTenant, plan: &mut Plan, census: &mut Census) -> Duration {
        // A sender that is always late has not stopped.
        let (now, mut pause) = (self.clock.now() - self.limits.late_data_allowance_ms(tenant), PAUSE);
        let mut found = self.clusters(tenant, "up", now).await;
        if found.is_none() {
            // One series for each cluster, in case all targets exceed a limit.
            found = self.clusters(tenant, r#"up{job="kube-state-metrics"}"#, now).await;
        }
        let since = now - self.lookback;
        if found.as_ref().is_some_and(BTreeSet::is_empty) {
            (found, pause) = (self.senders(tenant, since, None).await, COSTLY_PAUSE);
        }
        let Some(found) = found else { return pause };
        if found.is_empty() {
            (plan.silent_since, plan.present) = (Some(since), self.present(tenant, since).await);
            return SILENT_PAUSE;
        }
        census.update(&mut plan.clusters, &found);
        let parts = plan.clusters.len().div_ceil(CLUSTERS_PER_PART).min(PARTS_MAX);
        plan.parts = if self.dependencies.leases.is_shared() { parts as u32 } else { 0 };
        pause
    }
}

/// Among equally urgent tenants, the one that has waited longest comes first.
fn most_urgent(tenants: &mut BTreeMap<TenantId, Schedule>) -> Option<(&TenantId, &mut Schedule)> {
    let now = Instant::now();
    let due = tenants.iter_mut().filter(|(_, one)| {
        let pause = match one.may_be_silent {
            true if one.has_written => one.pause.min(WAKE_PAUSE),
            true if one.may_have_written => one.pause.min(PAUSE),
            _ => one.pause,
        };
        one.census.is_some() && one.checked + pause <= now
    });
    due.min_by_key(|(_, one)| (Reverse(one.urgency()), one.checked))
}

impl Schedule {
    fn new(is_new: bool) -> Self {
        Self {
            census: Some(Census::default()),
            checked: Instant::now(),
            pause: Duration::ZERO,
            may_be_silent: true,
            is_new,
            has_written: is_new,
            may_have_written: false,
        }
    }

    /// Silent tenants that have written come first, and thousands of new ones must not delay one that returns.
    fn urgency(&self) -> usize {
        match (self.may_be_silent && self.has_written, self.is_new) {
            (false, _) => 1,
            (true, true) => 2,
            (true, false) => 3,
        }
    }
}
