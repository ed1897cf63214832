//! Writes a row for each firing alert every hour. So a query of incidents need not read back to an alert's start, and an alert whose
//! end was lost does not fire forever.

use std::{collections::HashMap, time::Duration};

use prost::Message;
use sextant_incidents::{CHECKPOINT, CHECKPOINT_PERIOD, makes_incident};
use sextant_model::{Labels, ScopedTenant, TenantId, clock};
use sextant_tables::alerts;
use tokio::time::{Instant, sleep};

use super::{BATCH_BYTES, HistoryWriter, rows};

const RETRY_PAUSE: Duration = Duration::from_secs(60);
/// Most alerts end before this age in milliseconds, and the row with which they fired is enough.
const AGE_MIN_MS: i64 = 10 * 60 * 1000;

impl HistoryWriter {
    /// Never returns. The first round is at once, since nothing says when the last holder wrote.
    pub(crate) async fn write_checkpoints(&self) {
        let mut written_at = HashMap::<String, Instant>::new();
        loop {
            written_at.retain(|_, at| at.elapsed() < CHECKPOINT_PERIOD);
            let scopes = Vec::from_iter(self.store.view().scopes().map(|(scope, _)| scope.to_owned()));
            for scope in scopes {
                let Some(tenant) = TenantId::new(&scope).ok().filter(|_| !written_at.contains_key(&scope))
                else {
                    continue;
                };
                match self.write_checkpoint(&tenant.unrestricted()).await {
                    Ok(()) => _ = written_at.insert(scope, Instant::now()),
                    Err(error) => tracing::debug!(%tenant, %error, "cannot record which alerts still fire"),
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// The rows bypass the alerting state, since they can be made again from it.
    async fn write_checkpoint(&self, tenant: &ScopedTenant) -> anyhow::Result<()> {
        let (now, mut batches, mut bytes) = (clock::now_ms(), Vec::<Vec<_>>::new(), 0);
        let (incarnation, firing) = {
            let view = self.store.view();
            let mut firing = sextant_rule_scheduler::firing_alerts(&view, tenant);
            firing.extend(sextant_alertmanager::posted_alerts(&view, tenant));
            (view.incarnation(tenant.as_str()), firing)
        };
        for mut row in firing.into_iter().filter(|row| now.saturating_sub(row.time) >= AGE_MIN_MS) {
            let Ok(labels) = Labels::from_canonical(row.labels.clone()) else { continue };
            if !makes_incident(|name| labels.get(name)) {
                continue;
            }
            row.time = now;
            row.state = CHECKPOINT.to_owned();
            bytes += row.encoded_len();
            match batches.last_mut() {
                Some(batch) if bytes <= BATCH_BYTES => batch.push((labels, row)),
                _ => {
                    bytes = row.encoded_len();
                    batches.push(vec![(labels, row)]);
                }
            }
        }
        for batch in batches {
            let (rows, fence) =
                (rows(&batch, self.authenticator.has_scopes())?, self.store.write_fence(incarnation.clone()));
            self.sink.write_rows(tenant, alerts::table(), rows, fence).await?;
        }
        Ok(())
    }
}
