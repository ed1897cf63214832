//! The queries that tell which metrics a tenant has, and which of its clusters still send. Each returns `None` if it fails.

use std::{collections::BTreeSet, time::Duration};

use sextant_model::{METRIC_NAME, MatchOp, Matcher, ScopedTenant, quote::quote};
use sextant_proto::{InstantQuery, QueryLanguage};
use sextant_rules::CLUSTER_LABEL;
use tokio::time::timeout;

use super::{
    planner::SILENT_PAUSE,
    reach::{LOGS, REPEATED, is_repeated, is_usage_total, may_have},
};
use crate::{messages::MetricNames, supervisor::Ruler};

/// A check sees the samples that are dated up to this many milliseconds ahead, which is beyond the next check.
const FUTURE: i64 = SILENT_PAUSE.as_millis() as i64 + 86_400_000;
/// Checks queue behind the tenant's rules, and an overloaded ruler must still find out that it can stop them.
const QUERY_WAIT: Duration = Duration::from_secs(60);

/// `None` without names. `more` is added after their matcher.
fn selector<'a>(names: impl IntoIterator<Item = &'a Matcher>, more: &str) -> Option<String> {
    let pattern = Vec::from_iter(names.into_iter().map(|name| name.value.as_str())).join("|");
    (!pattern.is_empty()).then(|| format!("{{{METRIC_NAME}=~{}{more}}}", quote(&pattern)))
}

/// Selects the series of these inputs that show a sender.
fn selectors(names: Vec<&Matcher>) -> Vec<String> {
    let (usage, others): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| is_usage_total(name));
    let of_logs = format!(", {}={}", LOGS.0, quote(LOGS.1));
    [selector(others, ""), selector(usage, &of_logs)].into_iter().flatten().collect()
}

/// The clusters whose totals differ from those `range` milliseconds before.
fn changed(totals: &str, range: i64, lookback: i64) -> String {
    let sum = |of: String| format!("sum by ({CLUSTER_LABEL}) ({of})");
    let after = sum(format!("last_over_time({totals}[{}ms])", range + lookback));
    let before = sum(format!("last_over_time({totals}[{lookback}ms] offset {range}ms)"));
    sum(format!(r#"{after} or label_replace(-{before}, "is_before", "true", "", "")"#)) + " != 0"
}

impl Ruler {
    /// The metrics that can still matter to the rules of a tenant that is silent since a time.
    pub(super) async fn present(&self, tenant: &ScopedTenant, since: i64) -> Option<MetricNames> {
        let (reach, end) = (self.reach(), self.clock.now() + FUTURE);
        let inputs = reach.inputs(&self.catalog.groups(tenant));
        let all = selectors(inputs.into_iter().filter(|name| name.op == MatchOp::Equal).collect());
        let range = end - since + reach.longest;
        let names = |one: &String| format!("group by ({METRIC_NAME}) (last_over_time({one}[{range}ms]))");
        let expr = Vec::from_iter(all.iter().map(names)).join(&format!(" or on ({METRIC_NAME}) "));
        Some(MetricNames { names: self.values(tenant, METRIC_NAME, &expr, end).await?.into_iter().collect() })
    }

    /// The clusters that contradict a plan with this silence.
    pub(super) async fn senders(
        &self,
        tenant: &ScopedTenant,
        since: i64,
        present: Option<&MetricNames>,
    ) -> Option<BTreeSet<String>> {
        let (reach, now) = (self.reach(), self.clock.now());
        let (since, end) = (since.max(now - reach.longest), now + FUTURE);
        let [mut absent, mut totals, mut plain]: [Vec<_>; 3] = Default::default();
        for name in reach.inputs(&self.catalog.groups(tenant)) {
            let list = match may_have(present, name) {
                false => &mut absent,
                true if is_repeated(name) => &mut totals,
                true => &mut plain,
            };
            list.push(name);
        }
        let [absent, totals, plain] = [absent, totals, plain].map(selectors);
        let overdue = if since + REPEATED < now { totals.clone() } else { Vec::new() };
        let sent = [(absent, since - reach.longest), (plain, since), (overdue, since + REPEATED)];
        let sent = sent.into_iter().flat_map(|(selectors, after)| {
            let any =
                move |one| format!("group by ({CLUSTER_LABEL}) (last_over_time({one}[{}ms]))", end - after);
            selectors.into_iter().map(any)
        });
        let changed = totals.iter().map(|totals| changed(totals, end - since, self.lookback));
        self.clusters(tenant, &Vec::from_iter(sent.chain(changed)).join(" or "), end).await
    }

    pub(super) async fn clusters(
        &self,
        tenant: &ScopedTenant,
        expr: &str,
        time: i64,
    ) -> Option<BTreeSet<String>> {
        self.values(tenant, CLUSTER_LABEL, expr, time).await
    }

    /// The values of a label in the result of an expression.
    async fn values(
        &self,
        tenant: &ScopedTenant,
        label: &str,
        expr: &str,
        time: i64,
    ) -> Option<BTreeSet<String>> {
        let text = &format!("group by ({label}) ({expr})");
        let query = InstantQuery { language: QueryLanguage::PromQl, text, time, window: 0 };
        let found = timeout(QUERY_WAIT, self.dependencies.queries.query(tenant, query)).await.ok()?;
        let found = found
            .inspect_err(|error| tracing::debug!(tenant = %tenant.id(), %error, "cannot check a tenant"))
            .ok()?;
        Some(found.iter().map(|sample| sample.labels.get(label).unwrap_or_default().to_owned()).collect())
    }
}
