//! Follows a change of a group's scope, and keeps the findings of a wider scope from a team's notifications.

use prost::Message;
use sextant_alert::{Alert, Annotations, owner, remove_findings};
use sextant_model::{Labels, ScopedTenant};
use sextant_teams::Owner;

use super::{Held, context::merged, save::COMMIT_BYTES};
use crate::{
    keys::{self, ACTIVE},
    messages::ActiveAlert,
};

impl Held<'_> {
    /// Continues for the owner of the definition. The alerts inside its scope keep their state.
    pub(super) async fn follow_owner(&self, owner: &Owner) {
        let (old, new) = (
            self.owner(),
            ScopedTenant::of_owner(&self.id.tenant, owner.scope().cloned()).with_teams(owner.teams()),
        );
        if (old.scope(), old.teams()) == (new.scope(), new.teams()) {
            return;
        }
        let has_lost = !new.covers(old.scope());
        if has_lost {
            self.forget_findings().await;
        }
        *self.owner.lock() = new;
        // A search in the former scope may have ended meanwhile.
        if has_lost {
            self.forget_findings().await;
        }
        self.signals.alerts.send_replace(());
    }

    async fn forget_findings(&self) {
        let forget = || {
            self.commit(|table, transaction| {
                for (key, alert) in keys::scan::<ActiveAlert>(table, &self.id.key(ACTIVE)) {
                    if !alert.context.is_empty() && transaction.bytes() < COMMIT_BYTES {
                        transaction
                            .put(key, ActiveAlert { context: Annotations::new(), ..alert }.encode_to_vec());
                    }
                }
                !transaction.is_empty()
            })
        };
        while forget().await == Ok(true) {}
    }

    /// The team that is notified of an alert, if it may read less than the group does.
    pub(super) fn audience(&self, labels: &Labels) -> Option<ScopedTenant> {
        let team = owner::audience(&self.ruler.catalog.teams, &self.id.tenant, labels);
        (!team.covers(self.owner().scope())).then_some(team)
    }

    /// Gives an alert for an external Alertmanager the findings of its team's scope, and returns these.
    pub(super) fn confine_findings(&self, alert: &mut Alert) -> Option<Annotations> {
        let team = self.audience(&alert.labels).filter(|_| !self.delivery().has_all_findings)?;
        let context = &self.ruler.dependencies.context;
        let found = context.annotations(&team, &alert.labels, alert.starts_at, &alert.generator_url);
        let found = merged(&Annotations::new(), &found.unwrap_or_default());
        remove_findings(&mut alert.annotations);
        alert.annotations = found.clone().into_iter().chain(std::mem::take(&mut alert.annotations)).collect();
        Some(found)
    }
}
