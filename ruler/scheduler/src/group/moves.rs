//! Lets alerts follow a rule that moves to another group, file or source, within the scope of one owner.
//!
//! A group that gains a rule copies its alerts before it evaluates. A group that loses one waits for that before it ends them, and an
//! end is not sent while another group fires the alert. Each writes only its own keys, so they may run on different rulers.

use std::{collections::BTreeSet, time::Duration};

use prost::Message;
use sextant_alert::scope::place;
use sextant_kv::Table;
use sextant_model::{Scope, place::ORIGIN_LABEL};
use sextant_rules::{GroupEvaluator, Rule, RuleGroup, RuleId, RuleKind};
use xxhash_rust::xxh3::xxh3_64;

use super::{Held, save::COMMIT_BYTES};
use crate::{
    StoredGroup,
    keys::{self, ACTIVE, GROUP, GroupId, STATUS},
    messages::{ActiveAlert, Definition, Owner, Status},
};

/// How long a removed rule may take to appear elsewhere. Files and objects are polled more often.
const GRACE: Duration = Duration::from_secs(5);
/// The grace period is repeated while groups keep changing, or the new group has not run.
const GRACES_MAX: usize = 6;

fn is_evaluated(table: &Table, id: &GroupId) -> bool {
    let hash = table.get(&id.key(GROUP)).map(|value| xxh3_64(value));
    id.statuses(table).all(|status| status.map(|status| status.definition) == hash)
}

fn find(group: &RuleGroup, id: RuleId) -> Option<&Rule> {
    group.rules.get(group.rule_ids().iter().position(|known| *known == id)?)
}

/// Whether two groups have a rule that gives the same results.
fn share(a: &RuleGroup, b: &RuleGroup, id: RuleId) -> bool {
    let is_same =
        |(x, y): (&Rule, &Rule)| (x.expr.trim(), x.language, x.hold) == (y.expr.trim(), y.language, y.hold);
    (&a.scope, &a.cluster) == (&b.scope, &b.cluster) && find(a, id).zip(find(b, id)).is_some_and(is_same)
}

impl Held<'_> {
    /// Call it before the evaluator gets a new definition. Returns the alerts to add to it afterwards.
    pub(super) async fn follow_moves(&self, evaluator: &mut GroupEvaluator) -> Vec<ActiveAlert> {
        if is_evaluated(&self.store().view(), self.id) {
            return Vec::new();
        }
        let definition: Option<Definition> = keys::read(&self.store().view(), &self.id.key(GROUP));
        let scope = definition.as_ref().and_then(Definition::scope);
        let group = definition.map(|definition| self.ruler.catalog.parse(&definition, self.id.source));
        let Ok(group) = group.transpose() else { return Vec::new() };
        let group = group.unwrap_or_default();
        let adopted = self.adoptable(&group, scope.as_ref());
        let copy = || {
            self.commit(|table, transaction| {
                for alert in &adopted {
                    let key = self.id.alert_key(ACTIVE, alert.id());
                    if table.get(&key).is_none() && transaction.bytes() < COMMIT_BYTES {
                        transaction.put(key, alert.encode_to_vec());
                    }
                }
                !transaction.is_empty()
            })
        };
        while copy().await == Ok(true) {}
        self.await_heirs(&group, evaluator).await;
        adopted
    }

    fn other_groups(&self) -> Vec<(GroupId, StoredGroup)> {
        let tenant = &self.id.tenant;
        let all = self.ruler.catalog.groups(tenant).into_iter();
        let all = all.map(|stored| (stored.id(tenant), stored));
        all.filter(|(id, _)| id != self.id).collect()
    }

    /// The alerts of this group's new rules in groups that have lost them, or that have an equal rule.
    fn adoptable(&self, group: &RuleGroup, scope: Option<&Scope>) -> Vec<ActiveAlert> {
        let mut owners: BTreeSet<_> = {
            let (table, prefix) = (self.store().view(), keys::prefix(&self.id.tenant, ACTIVE));
            let status: Status = keys::read(&table, &self.key(STATUS)).unwrap_or_default();
            let new =
                &BTreeSet::from_iter(group.rule_ids()) - &status.rules.iter().map(|rule| rule.id).collect();
            let alerts = keys::scan::<Owner>(&table, &prefix).filter(|(_, owner)| new.contains(&owner.rule));
            alerts.filter_map(|(key, owner)| Some((GroupId::of_key(key)?.0, owner.rule))).collect()
        };
        owners.retain(|(id, _)| id.state_owner(&self.store().view()).as_ref() == scope);
        let others = if owners.is_empty() { Vec::new() } else { self.other_groups() };
        let mut alerts = Vec::new();
        for (owner, rule) in owners {
            let theirs = others.iter().find(|(id, _)| *id == owner).map(|(_, stored)| &*stored.group);
            if theirs.is_none_or(|theirs| find(theirs, rule).is_none() || share(theirs, group, rule)) {
                let (table, prefix) = (self.store().view(), owner.key(ACTIVE));
                alerts.extend(
                    keys::scan::<ActiveAlert>(&table, &prefix).map(|(_, a)| a).filter(|a| a.rule == rule),
                );
            }
        }
        alerts.retain(|alert| self.part.owns(alert));
        alerts.retain(|alert| {
            let labels = alert.labels();
            group.cluster.is_none()
                || group.cluster.as_deref() == labels.get(ORIGIN_LABEL).or(place(&labels)[0])
        });
        alerts
    }

    /// Gives other groups time to take over the rules that this one loses.
    async fn await_heirs(&self, group: &RuleGroup, evaluator: &mut GroupEvaluator) {
        let recording = evaluator.rules().filter(|(rule, _)| rule.kind == RuleKind::Recording);
        let mut used: BTreeSet<_> = recording.map(|(_, state)| state.id()).collect();
        used.extend(
            keys::scan::<Owner>(&self.store().view(), &self.id.key(ACTIVE)).map(|(_, owner)| owner.rule),
        );
        let lost = &used - &BTreeSet::from_iter(group.rule_ids());
        if lost.is_empty() {
            return;
        }
        let (prefix, mut heirs) = (keys::prefix(&self.id.tenant, GROUP), Vec::new());
        for _ in 0..GRACES_MAX {
            let before = self.store().view().revision();
            tokio::time::sleep(GRACE).await;
            heirs = self.other_groups();
            heirs.retain(|(_, stored)| stored.group.rule_ids().iter().any(|rule| lost.contains(rule)));
            let table = self.store().view();
            heirs.retain(|(id, _)| id.state_owner(&table).as_ref() == self.owner().scope());
            if table.scan(&prefix).all(|(key, _)| table.revision_of(key) <= Some(before))
                && heirs.iter().all(|(id, _)| is_evaluated(&table, id))
            {
                break;
            }
        }
        for rule in lost {
            if heirs.iter().any(|(_, heir)| share(&heir.group, evaluator.group(), rule)) {
                evaluator.release_series(rule);
            }
        }
        self.names.lock().heirs = heirs.into_iter().map(|(id, _)| id).collect();
    }
}
