//! Keeps each tenant's plan current. One ruler does this for all.
//!
//! Shards report that a tenant has written, but not whether its rules did. So a report about a silent tenant leads to one query for new
//! samples of the metrics that the rules read. A report that arrives during a check leads to another check.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    pin::pin,
    time::Duration,
};

use futures::{Stream, StreamExt, stream::FuturesUnordered};
use prost::Message;
use sextant_kv::{KvError, Lease};
use sextant_model::TenantId;
use sextant_proto::{FormatVersion, InstantQuery, QueryLanguage};
use sextant_rules::CLUSTER_LABEL;
use tokio::time::{Instant, timeout};

use crate::{Source, keys, messages::Plan, supervisor::Ruler};

/// Each part repeats the fixed cost of every query, so it takes this many clusters.
const CLUSTERS_PER_PART: usize = 25;
const PARTS_MAX: usize = 16;
/// The names are repeated in each selector of the first part. Clusters without room are evaluated there.
const NAMES_BYTES_MAX: usize = 32 << 10;
/// A new plan restarts the groups. So it waits for this, unless the clusters have grown by one in `GROWTH_DIVISOR`.
const REPLAN_PAUSE: Duration = Duration::from_secs(600);
const GROWTH_DIVISOR: usize = 4;
/// A cluster stays listed while rules read its past.
const ABSENCE_MAX: Duration = Duration::from_secs(86_400);

/// Between the checks of a tenant: with the metric `up` or after a failure, without that metric, and in silence.
const PAUSE: Duration = Duration::from_secs(30);
const COSTLY_PAUSE: Duration = Duration::from_secs(120);
const SILENT_PAUSE: Duration = Duration::from_secs(7 * 86_400);
/// A check sees the samples that are dated up to this many milliseconds ahead, which is beyond the next check.
const FUTURE: i64 = SILENT_PAUSE.as_millis() as i64 + 86_400_000;
/// Leaves query slots for rules. Twice as many may run if tenants wake, so that these do not wait for slow checks.
const CHECKS_MAX: usize = 2;
/// Checks queue behind the tenant's rules, and an overloaded ruler must still find out that it can stop them.
const QUERY_WAIT: Duration = Duration::from_secs(60);
/// A silent tenant that has written wakes after this, even without a result.
const WAKE_WAIT: Duration = Duration::from_secs(5);

/// When to check a tenant.
struct Schedule {
    /// `None` during a check.
    census: Option<Census>,
    checked: Instant,
    pause: Duration,
    may_be_silent: bool,
    /// Since the last check began: whether a write was reported, and whether reports were lost.
    has_written: bool,
    may_have_written: bool,
}

/// What is remembered about a tenant's clusters.
#[derive(Default)]
struct Census {
    absent_since: BTreeMap<String, Instant>,
    planned: Option<Instant>,
}

impl Ruler {
    /// See [`crate::Scheduler::plan_builtin_rules`].
    pub async fn plan(&self, lease: &Lease, writers: impl Stream<Item = Option<BTreeSet<TenantId>>>) {
        let (mut writers, mut checks) = (pin!(writers), FuturesUnordered::new());
        let (mut tenants, mut seen) = (BTreeMap::<TenantId, Schedule>::new(), None);
        loop {
            while let Some((tenant, schedule)) = most_urgent(&mut tenants)
                && checks.len() < if schedule.may_wake() { 2 * CHECKS_MAX } else { CHECKS_MAX }
            {
                let (tenant, mut census) = (tenant.clone(), schedule.census.take().unwrap_or_default());
                let has_written = mem::take(&mut schedule.has_written);
                schedule.may_have_written = false;
                checks.push(async move {
                    let outcome = self.check(&tenant, &mut census, has_written, lease).await;
                    (tenant, census, outcome.unwrap_or((PAUSE, true)))
                });
            }
            tokio::select! {
                Some((tenant, census, (pause, may_be_silent))) = checks.next() => {
                    tenants.entry(tenant).and_modify(|old| {
                        *old = Schedule { census: Some(census), checked: Instant::now(), pause, may_be_silent, ..*old };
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
        // An older ruler would run whole groups beside their parts.
        let has_changed = store.format_version() >= FormatVersion::V4 && {
            let table = store.view();
            let changed = seen.replace(table.revision()).and_then(|seen| table.changed_since(seen));
            changed.is_none_or(|mut all| all.any(|(key, _)| key.contains("/rules/origin/builtin/")))
        };
        if has_changed {
            let mut before = mem::take(tenants);
            for tenant in self.catalog.tenants(Source::Builtin) {
                let schedule = before.remove(&tenant).unwrap_or_else(Schedule::new);
                tenants.insert(tenant, schedule);
            }
        }
    }

    /// Returns the pause until the next check, and whether the tenant is silent.
    async fn check(
        &self,
        tenant: &TenantId,
        census: &mut Census,
        has_written: bool,
        lease: &Lease,
    ) -> Result<(Duration, bool), KvError> {
        let (store, key, now) = (&self.dependencies.store, keys::plan(tenant), self.clock.now());
        // The last commit may have been applied although it failed.
        store.sync().await?;
        let (old, mut transaction) = {
            let table = store.view();
            if table.scan(&keys::source_prefix(tenant, keys::ORIGIN, Source::Builtin)).next().is_none() {
                return Ok((PAUSE, false));
            }
            let mut transaction = table.transaction();
            transaction.fence(&lease.during(&table.incarnation(tenant.as_str())));
            (keys::read::<Plan>(&table, &key).unwrap_or_default(), transaction)
        };
        let mut plan = old.clone();
        let pause = match old.silent_since {
            None => self.survey(tenant, &mut plan, census).await,
            Some(since) => {
                match timeout(WAKE_WAIT, self.senders(tenant, since.max(now - self.reach().longest))).await {
                    Ok(Some(found)) if found.is_empty() => SILENT_PAUSE,
                    // An outage must not wake all tenants.
                    Ok(None) | Err(_) if !has_written => PAUSE,
                    _ => {
                        plan.silent_since = None;
                        PAUSE
                    }
                }
            }
        };
        if plan != old {
            transaction.put(key, plan.encode_to_vec());
            store.commit(transaction).await?;
        }
        Ok((pause, plan.silent_since.is_some()))
    }

    /// Finds the clusters of a tenant that was sending, or that it has stopped. The cheapest queries come first.
    async fn survey(&self, tenant: &TenantId, plan: &mut Plan, census: &mut Census) -> Duration {
        let (now, mut pause) = (self.clock.now(), PAUSE);
        let mut found = self.clusters(tenant, "up", now).await;
        if found.is_none() {
            // One series for each cluster, in case all targets exceed a limit.
            found = self.clusters(tenant, r#"up{job="kube-state-metrics"}"#, now).await;
        }
        if found.as_ref().is_some_and(BTreeSet::is_empty) {
            (found, pause) = (self.senders(tenant, now - self.lookback).await, COSTLY_PAUSE);
        }
        let Some(found) = found else { return pause };
        if !found.is_empty() {
            census.update(&mut plan.clusters, &found);
            let parts = plan.clusters.len().div_ceil(CLUSTERS_PER_PART).min(PARTS_MAX);
            plan.parts = if self.dependencies.leases.is_shared() { parts as u32 } else { 0 };
            return pause;
        }
        let (longest, nothing) = (self.reach().longest, Some(BTreeSet::new()));
        let is_long_gone = self.clusters(tenant, &format!("last_over_time(up[{longest}ms])"), now).await
            == nothing
            && self.senders(tenant, now - longest).await == nothing;
        plan.silent_since = Some(now - if is_long_gone { longest } else { self.lookback });
        SILENT_PAUSE
    }

    /// The clusters with a sample after a time, of any metric that the rules read.
    async fn senders(&self, tenant: &TenantId, after: i64) -> Option<BTreeSet<String>> {
        let (selectors, end) =
            (self.reach().selectors(&self.catalog.groups(tenant)), self.clock.now() + FUTURE);
        let each = selectors
            .map(|one| format!("group by ({CLUSTER_LABEL}) (last_over_time({one}[{}ms]))", end - after));
        self.clusters(tenant, &each.join(" or "), end).await
    }

    /// The clusters in the result of an expression, or `None` if it fails.
    async fn clusters(&self, tenant: &TenantId, expr: &str, time: i64) -> Option<BTreeSet<String>> {
        let text = &format!("group by ({CLUSTER_LABEL}) ({expr})");
        let query = InstantQuery { language: QueryLanguage::PromQl, text, time, window: 0 };
        let found = timeout(QUERY_WAIT, self.dependencies.queries.query(tenant, query)).await.ok()?;
        let found =
            found.inspect_err(|error| tracing::debug!(%tenant, %error, "cannot list the clusters")).ok()?;
        Some(
            found
                .iter()
                .map(|sample| sample.labels.get(CLUSTER_LABEL).unwrap_or_default().to_owned())
                .collect(),
        )
    }
}

/// Silent tenants that have written come first, and then those that have waited longest.
fn most_urgent(tenants: &mut BTreeMap<TenantId, Schedule>) -> Option<(&TenantId, &mut Schedule)> {
    let now = Instant::now();
    let due = tenants.iter_mut().filter(|(_, one)| {
        let pause = if one.may_be_silent && one.may_have_written { one.pause.min(PAUSE) } else { one.pause };
        one.census.is_some() && (one.may_wake() || one.checked + pause <= now)
    });
    due.min_by_key(|(_, one)| (!one.may_wake(), one.checked))
}

impl Schedule {
    fn new() -> Self {
        Self {
            census: Some(Census::default()),
            checked: Instant::now(),
            pause: Duration::ZERO,
            may_be_silent: true,
            has_written: false,
            may_have_written: false,
        }
    }

    fn may_wake(&self) -> bool {
        self.may_be_silent && self.has_written
    }
}

impl Census {
    fn update(&mut self, listed: &mut Vec<String>, found: &BTreeSet<String>) {
        let before = mem::take(&mut self.absent_since);
        for name in listed.iter().filter(|name| !found.contains(*name)) {
            self.absent_since.insert(name.clone(), before.get(name).copied().unwrap_or_else(Instant::now));
        }
        let kept = listed
            .iter()
            .filter(|name| self.absent_since.get(*name).is_none_or(|at| at.elapsed() < ABSENCE_MAX));
        let new = found.iter().filter(|name| !name.is_empty() && listed.binary_search(name).is_err());
        let mut bytes = 0;
        let fitting = kept.chain(new).take_while(|name| {
            bytes += name.len() + 1;
            bytes <= NAMES_BYTES_MAX
        });
        let mut wanted = Vec::from_iter(fitting.cloned());
        wanted.sort();
        if wanted.len() == 1 {
            wanted.clear();
        }
        let has_grown = wanted.len() > listed.len() + listed.len() / GROWTH_DIVISOR;
        if wanted != *listed && (has_grown || self.planned.is_none_or(|at| at.elapsed() >= REPLAN_PAUSE)) {
            (*listed, self.planned) = (wanted, Some(Instant::now()));
        }
    }
}
