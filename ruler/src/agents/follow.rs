//! Passes the targets of silent agents on to a process's querier.

use std::{collections::BTreeSet, time::Duration};

use sextant_kv::Store;
use sextant_model::{Labels, TenantId};

use super::record::{self, Target};

/// The keys that [`follow_silent_targets`] needs.
pub const SILENCES_PREFIX: &str = "/silent/";
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The series `up` of a target whose agent has fallen silent. Times are in milliseconds.
#[derive(Clone, Debug)]
pub struct SilentUp {
    pub labels: Labels,
    /// The time of its last sample.
    pub last_ms: i64,
    pub interval_ms: i64,
    /// When the target ceased to be down.
    pub until_ms: Option<i64>,
    /// Whether it has the `scrape_*` series.
    pub is_scraped: bool,
    /// Whether another agent has continued it.
    pub has_moved: bool,
}

/// Calls `replace` with all silent targets of each tenant for which they change. It never returns.
pub async fn follow_silent_targets(store: Store, replace: impl Fn(&TenantId, Vec<SilentUp>)) {
    let (mut seen, mut known) = (0, BTreeSet::new());
    loop {
        // While the state is unavailable, the last copy stays in use.
        if store.sync().await.is_ok() {
            let table = store.view();
            let changed: BTreeSet<_> = match table.changed_since(seen) {
                Some(changed) => changed.filter_map(|(key, _)| record::tenant_of_silence(key)).collect(),
                None => {
                    let stored =
                        table.scan(SILENCES_PREFIX).filter_map(|(key, _)| record::tenant_of_silence(key));
                    stored.chain(known.iter().cloned()).collect()
                }
            };
            seen = table.revision();
            for tenant in changed {
                let targets =
                    record::silences(&table, &tenant).into_values().flat_map(|silence| silence.targets);
                let targets = Vec::from_iter(targets.filter_map(silent_up));
                match targets.is_empty() {
                    true => known.remove(&tenant),
                    false => known.insert(tenant.clone()),
                };
                replace(&tenant, targets);
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn silent_up(Target { up, last, interval, until, is_scraped, has_moved }: Target) -> Option<SilentUp> {
    Some(SilentUp {
        labels: Labels::from_canonical(up).ok()?,
        last_ms: last,
        interval_ms: interval,
        until_ms: until,
        is_scraped,
        has_moved,
    })
}
