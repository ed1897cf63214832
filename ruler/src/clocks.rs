//! Alerts the operator's tenant about wrong clocks. Every process knows them all, so this needs no request.

use std::time::Duration;

use sextant_cluster_client::clock::wrong_clocks;
use sextant_kv::{KvError, Lease, Store};
use sextant_model::TenantId;
use sextant_rule_scheduler::Trouble;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_secs(1);
/// Long enough for the readings to settle after a jump of all clocks.
const DELAY_MAX: Duration = Duration::from_secs(30);
const DESCRIBED_MAX: usize = 20;

/// Never returns. A `failure_delay` of zero turns the alert off.
pub(crate) async fn report(store: &Store, operator: &TenantId, failure_delay: Duration, lease: &Lease) {
    let mut right_at = Instant::now();
    let mut stored = None;
    loop {
        sleep(INTERVAL).await;
        let lines: Vec<_> =
            wrong_clocks().into_iter().take(DESCRIBED_MAX).map(|clock| clock.summary).collect();
        let description = (!lines.is_empty() && !failure_delay.is_zero()).then(|| lines.join("\n"));
        if description.is_none() {
            right_at = Instant::now();
        } else if right_at.elapsed() < failure_delay.min(DELAY_MAX) {
            continue;
        }
        let is_raised = Trouble::ClockWrong.is_reported(&store.view(), operator);
        if is_raised == description.is_some() && stored == description {
            continue;
        }
        let update = store.update(|table, transaction| {
            transaction.fence(lease);
            transaction.during(&table.incarnation(operator.as_str()));
            Trouble::ClockWrong.report(table, transaction, operator, description.as_deref());
            Ok::<_, KvError>(())
        });
        match update.await {
            Ok(()) => stored = description,
            Err(error) => tracing::debug!(%error, "cannot store the alert about clocks"),
        }
    }
}
