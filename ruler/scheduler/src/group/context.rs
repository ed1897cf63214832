//! Adds context that arrives or changes between evaluations to firing alerts.

use std::{sync::Arc, time::Duration};

use prost::Message;
use sextant_alert::Annotations;
use sextant_incidents::accepted;
pub(super) use sextant_incidents::merged;
use sextant_kv::Priority;
use sextant_model::{Labels, ScopedTenant};
use sextant_rules::RuleId;
use tokio::time::{Instant, sleep_until};

use super::{Held, save::COMMIT_BYTES};
use crate::{
    keys::{self, ACTIVE},
    messages::ActiveAlert,
};

pub(super) const POLL: Duration = Duration::from_millis(500);
/// For this many milliseconds after an alert fires or is taken over. Later, only evaluations ask.
pub(super) const POLLED_FOR: i64 = 2 * 60 * 1000;

/// An alert that began to fire recently.
struct Waiting {
    key: String,
    rule: RuleId,
    labels: Labels,
    active_at: i64,
    context: Annotations,
    until: i64,
}

fn has_news(stored: &Annotations, latest: &Annotations) -> bool {
    accepted(stored, latest).any(|(name, text)| stored.get(name).map_or("", String::as_str) != text)
}

impl Held<'_> {
    /// Never returns.
    pub(super) async fn add_context(&self) {
        let (held_since, mut changes) = (self.ruler.clock.now(), self.signals.alerts.subscribe());
        let (mut waiting, mut next_poll) = (self.waiting(held_since), Instant::now() + POLL);
        loop {
            tokio::select! {
                _ = changes.changed() => waiting = self.waiting(held_since),
                () = sleep_until(next_poll), if !waiting.is_empty() => {
                    Box::pin(self.poll(&mut waiting)).await;
                    next_poll = Instant::now() + POLL;
                }
            }
        }
    }

    /// What is known by now about an alert of a rule.
    pub(super) fn context_of(
        &self,
        tenant: &ScopedTenant,
        rule: RuleId,
        labels: &Labels,
        since: i64,
    ) -> Option<Arc<Annotations>> {
        // Right after a takeover, the rule is not loaded yet, so what its alerts measure is unknown.
        let url = self.generator_url(&self.names.lock(), rule)?;
        let context = &self.ruler.dependencies.context;
        // Starts the search in its team's scope, so that the first notification can have the result.
        if let Some(team) = self.audience(labels) {
            context.annotations(&team, labels, since, &url);
        }
        context.annotations(tenant, labels, since, &url)
    }

    fn waiting(&self, held_since: i64) -> Vec<Waiting> {
        let (table, prefix, now) = (self.store().view(), self.id.key(ACTIVE), self.ruler.clock.now());
        let waiting = keys::scan(&table, &prefix).filter_map(|(key, alert): (_, ActiveAlert)| {
            let until = alert.fired_at?.max(held_since) + POLLED_FOR;
            (now < until && self.part.owns(&alert)).then(|| Waiting {
                key: key.to_owned(),
                rule: alert.rule,
                labels: alert.labels(),
                active_at: alert.active_at,
                context: alert.context,
                until,
            })
        });
        waiting.collect()
    }

    async fn poll(&self, waiting: &mut Vec<Waiting>) {
        let (tenant, now) = (&self.owner(), self.ruler.clock.now());
        let mut found: Vec<(String, Annotations)> = Vec::new();
        waiting.retain(|alert| {
            let latest = self.context_of(tenant, alert.rule, &alert.labels, alert.active_at);
            match latest.filter(|latest| has_news(&alert.context, latest)) {
                Some(latest) => {
                    found.push((alert.key.clone(), merged(&alert.context, &latest)));
                    false
                }
                None => now < alert.until,
            }
        });
        if found.is_empty() {
            return;
        }
        // What does not fit is found again after this commit.
        let committed = self.commit(|table, transaction| {
            let bytes_max = self.ruler.limits.of(tenant).max_alerting_state_bytes;
            transaction.limit_growth(bytes_max, Priority::Low, keys::prefix(tenant, ACTIVE));
            for (key, context) in &found {
                if let Some(alert) = keys::read::<ActiveAlert>(table, key)
                    && transaction.bytes() < COMMIT_BYTES
                {
                    transaction.put(
                        key,
                        ActiveAlert { context: Annotations::clone(context), ..alert }.encode_to_vec(),
                    );
                }
            }
        });
        // The next evaluation reports a full store.
        let _ = committed.await;
    }
}
