//! Takes a new tenant for silent until it keeps sending, so that one that sends only once runs few of its rules.

use std::time::Duration;

use sextant_compatibility::Level;
use sextant_model::{ErrorClass, SeriesSet, TenantId};
use sextant_proto::SelectLimits;
use sextant_rules::RuleKind;
use tokio::time::timeout;

use super::{
    forecast::{RuleGraph, Sent, Times, hash_definitions, running_rules},
    preload::PROBE_LIMITS,
    reach::REPEATED,
    silence::FUTURE,
};
use crate::{
    Source,
    messages::{Forecast, Plan},
    supervisor::Ruler,
};

/// The signals of one write, their span metrics and their usage arrive one after the other, and each needs a new forecast.
const CHANGES_MAX: u32 = 6;
/// A forecast of more would cost as much as it saves. Most of these samples are the repeats of span totals.
const LIMITS: SelectLimits = SelectLimits { series_max: 2_000, samples_max: 200_000 };
/// A tenant with samples that are older than this many milliseconds is not new. Reading them all could open every block.
const NEW_AGE_MAX: i64 = 6 * 3_600_000;
/// A tenant that has written wakes after this. While one read is so slow, its rules could not read sooner, and thousands of tenants that
/// woke would only add to an overload.
const READ_WAIT: Duration = Duration::from_secs(30);

impl Ruler {
    /// Checks a plan's forecast against the tenant's samples and groups, and replaces it if they have changed.
    ///
    /// Returns whether the tenant is still silent, or `None` if its samples cannot be read.
    pub(super) async fn renew_forecast(&self, tenant: &TenantId, plan: &mut Plan) -> Option<bool> {
        // Below this level, a ruler of 0.4.0 may take over the planning. It would keep a forecast that late samples have outdated.
        if self.compatibility.record().is_some_and(|record| record.level() < Level::V0_5) {
            return Some(false);
        }
        // The hash is taken first, so that a concurrent change voids the forecast.
        let definitions = hash_definitions(&self.dependencies.store.view(), tenant);
        let (builtin, own): (Vec<_>, Vec<_>) =
            self.catalog.groups(tenant).into_iter().partition(|stored| stored.source == Source::Builtin);
        let groups = Vec::from_iter(builtin.into_iter().map(|stored| stored.group));
        let Some(graph) = self.parsed.graph(self, &groups) else { return Some(false) };
        if plan.forecast.is_none() {
            let old = self.read(tenant, &graph, self.clock.now() - NEW_AGE_MAX, PROBE_LIMITS);
            if old.await?.is_none_or(|found| !found.is_empty()) {
                return Some(false);
            }
        }
        let Some(stored) = self.read(tenant, &graph, self.clock.now() + FUTURE, LIMITS).await? else {
            return Some(false);
        };
        let now = self.clock.now();
        let old_since = plan.silent_since.unwrap_or(now);
        let sent = Sent::of(&graph, &stored, now - self.lookback);
        let is_unchanged =
            |old: &&Forecast| old.samples == sent.hash && sent.repeated_at <= Some(old_since + REPEATED);
        let (since, changes) = match plan.forecast.as_ref().filter(is_unchanged) {
            Some(old) if old.definitions == definitions => return Some(true),
            Some(old) => (old_since, old.changes),
            None => {
                let changes = plan.forecast.as_ref().map_or(0, |old| old.changes + 1);
                (now.max(sent.changed_at.unwrap_or(now)), changes)
            }
        };
        let own = || own.iter().flat_map(|stored| &stored.group.rules);
        if sent.is_scraped
            || changes > CHANGES_MAX
            || since > now + self.lookback
            || own().any(|rule| graph.is_linked_to(rule))
        {
            return Some(false);
        }
        let alerts = own().filter(|rule| rule.kind == RuleKind::Alerting).map(|rule| rule.name.clone());
        // The groups have yet to evaluate the times within the allowance.
        let now = now - self.limits.late_data_allowance_ms(tenant);
        let (alerts, times) = (Vec::from_iter(alerts), Times { now, since, lookback: self.query_lookback });
        // The planner shares its task with the renewal of leases.
        let simulate = move || running_rules(&graph, &stored, &alerts, times);
        let Ok(running) = tokio::task::spawn_blocking(simulate).await else { return Some(false) };
        plan.silent_since = Some(since);
        plan.forecast = Some(Forecast { definitions, samples: sent.hash, changes, running });
        Some(true)
    }

    /// The samples of a graph's metrics up to a time. `None` if the read fails, and `Some(None)` if they exceed the limits.
    async fn read(
        &self,
        tenant: &TenantId,
        graph: &RuleGraph,
        end: i64,
        limits: SelectLimits,
    ) -> Option<Option<SeriesSet>> {
        let read = self.dependencies.queries.select(tenant, vec![graph.metrics.clone()], 0..=end, limits);
        match timeout(READ_WAIT, read).await.ok()? {
            Ok(found) => Some(Some(found)),
            Err(error) => (error.class == ErrorClass::Unprocessable).then_some(None),
        }
    }
}
