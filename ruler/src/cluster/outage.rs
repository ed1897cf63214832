//! The alert that the alerting state is unavailable. It cannot be stored, so each ruler keeps it in memory.

use std::{collections::BTreeMap, time::Duration};

use sextant_alert::Alert;
use sextant_alertmanager::has_own_receivers;
use sextant_model::{TenantId, clock::now_ms};
use sextant_rule_scheduler::Trouble;
use tokio::time::Instant;

use super::{ClusterWatch, Survey};

const TROUBLE: Trouble = Trouble::AlertingUnavailable;
const RESEND: Duration = Duration::from_secs(30);
/// How long an external Alertmanager keeps the alert of a ruler that has stopped.
const VALID_MS: i64 = 240_000;
const FOR_TENANTS: &str =
    "Your rules may not be evaluated, and your alerts not sent. Tell the operator of Sextant.";
const WITHOUT_FINDING: &str = "No ingester serves the alerting state to this ruler. Run `sextant status`.";

#[derive(Default)]
pub(super) struct Outage {
    sent_at: Option<Instant>,
    alerts: BTreeMap<TenantId, Alert>,
}

impl Outage {
    pub(super) fn is_raised(&self) -> bool {
        self.sent_at.is_some()
    }

    pub(super) async fn raise(&mut self, watch: &ClusterWatch, survey: &Survey) {
        if self.sent_at.is_some_and(|sent_at| sent_at.elapsed() < RESEND) {
            return;
        }
        let details = survey.describe(TROUBLE).unwrap_or_else(|| WITHOUT_FINDING.to_owned());
        if self.sent_at.replace(Instant::now()).is_none() {
            tracing::error!(alert = TROUBLE.name(), details, "the ruler cannot reach the alerting state");
        }
        let tenants = watch.tenants(&watch.store.view());
        for tenant in tenants {
            let description = match tenant == watch.operator {
                true => details.clone(),
                false if has_own_receivers(&watch.store.view(), &tenant) => FOR_TENANTS.to_owned(),
                // It would only repeat the operator's page.
                false => continue,
            };
            let Some(new) = watch.scheduler.own_alert(TROUBLE, &tenant, description) else { continue };
            let alert = self.alerts.entry(tenant.clone()).or_insert_with(|| new.clone());
            alert.annotations = new.annotations;
            send(watch, &tenant, alert.clone()).await;
        }
    }

    pub(super) async fn resolve(&mut self, watch: &ClusterWatch) {
        for (tenant, alert) in std::mem::take(self).alerts {
            send(watch, &tenant, Alert { ends_at: Some(now_ms().max(alert.starts_at)), ..alert }).await;
        }
    }
}

async fn send(watch: &ClusterWatch, tenant: &TenantId, alert: Alert) {
    let uses_builtin = watch.scheduler.send_to_externals(tenant, &alert, now_ms() + VALID_MS);
    // It may have got the beginning under earlier settings, and ignores any other end.
    if (uses_builtin || alert.ends_at.is_some())
        && let Err(error) = watch.alertmanager.send_without_state(&tenant.unrestricted(), alert).await
    {
        tracing::error!(%tenant, %error, alert = TROUBLE.name(), "cannot notify");
    }
}
