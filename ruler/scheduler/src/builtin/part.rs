//! The parts of a group. Each has its own lease, status and troubles, and owns the group's alerts of its clusters.
//!
//! The keys of alerts do not depend on the division, so no alert moves when it changes. Only built-in groups have several parts.

use std::sync::Arc;

use sextant_kv::{Table, Transaction};
use xxhash_rust::xxh3::xxh3_64;

use super::share::Share;
use crate::{
    Source,
    keys::{self, ACTIVE, ENDED, GROUP, GroupId, STATUS, TROUBLE},
    messages::{ActiveAlert, Plan, Status},
};

pub(crate) struct Part {
    pub index: usize,
    count: usize,
    /// The revision of the plan.
    pub plan: u64,
    pub(super) share: Arc<Share>,
    pub silent_since: Option<i64>,
}

impl Part {
    pub fn owns(&self, alert: &ActiveAlert) -> bool {
        self.share.is_all() || self.share.contains(&alert.labels())
    }

    /// Deletes what the further parts of an earlier plan have left.
    pub fn remove_former(&self, id: &GroupId, table: &Table, transaction: &mut Transaction) {
        for prefix in [STATUS, TROUBLE].map(|kind| id.key(kind)).iter().filter(|_| self.index == 0) {
            for (key, _) in table.scan(prefix) {
                if key[prefix.len()..].parse().is_ok_and(|index: usize| index >= self.count) {
                    transaction.delete(key);
                }
            }
        }
    }
}

impl GroupId {
    pub fn plan_key(&self) -> Option<String> {
        (self.source == Source::Builtin).then(|| keys::plan(&self.tenant))
    }

    /// 0 without a plan.
    pub fn plan_revision(&self, table: &Table) -> u64 {
        self.plan_key().and_then(|key| table.revision_of(&key)).unwrap_or(0)
    }

    /// Whether it is a built-in group that has never run, of a tenant without a plan.
    pub fn is_unplanned(&self, table: &Table) -> bool {
        self.source == Source::Builtin && self.plan_revision(table) == 0 && !self.has(table, STATUS)
    }

    fn plan(&self, table: &Table) -> (Plan, usize) {
        let plan: Plan = self.plan_key().and_then(|key| keys::read(table, &key)).unwrap_or_default();
        let parts = plan.clusters.len().min(plan.parts as usize).max(1);
        (plan, parts)
    }

    pub fn parts(&self, table: &Table) -> Vec<Part> {
        let ((Plan { clusters, silent_since, .. }, count), plan) =
            (self.plan(table), self.plan_revision(table));
        let part = |index: usize| {
            let [start, end] = [index, index + 1].map(|index| index * clusters.len() / count);
            let excluded = (index == 0).then(|| clusters[end..].to_vec());
            let share = Arc::new(Share { listed: clusters[start..end].to_vec(), excluded });
            Part { index, count, plan, share, silent_since }
        };
        (0..count).map(part).collect()
    }

    /// The status of each part.
    pub fn statuses(&self, table: &Table) -> impl Iterator<Item = Option<Status>> {
        (0..self.plan(table).1).map(move |index| keys::read(table, &self.part_key(STATUS, index)))
    }

    /// The status of the whole group: the latest time, the longest durations, and an error of any part.
    pub fn status(&self, table: &Table) -> Option<Status> {
        let mut parts = Vec::from_iter(keys::scan::<Status>(table, &self.key(STATUS)).map(|(_, part)| part));
        parts.sort_by_key(|part| part.time);
        parts.into_iter().reduce(|mut older, mut all| {
            older.values.append(&mut all.values);
            for rule in &mut all.rules {
                let Some(other) = older.rules.iter().find(|other| other.id == rule.id) else { continue };
                rule.seconds = rule.seconds.max(other.seconds);
                if rule.error.is_empty() {
                    rule.error.clone_from(&other.error);
                }
            }
            Status { values: older.values, seconds: all.seconds.max(older.seconds), ..all }
        })
    }

    /// Whether the group has nothing to do until its plan or its definition changes.
    pub fn is_asleep(&self, table: &Table) -> bool {
        let plan = self.plan_revision(table);
        let is_final = |status: &Status| {
            status.is_final
                && status.plan == plan
                && Some(status.definition) == table.get(&self.key(GROUP)).map(|value| xxh3_64(value))
        };
        // The first status is checked before the plan is decoded, since this runs after every evaluation.
        if plan == 0 || !keys::read(table, &self.key(STATUS)).as_ref().is_some_and(is_final) {
            return false;
        }
        self.statuses(table).all(|one| one.as_ref().is_some_and(is_final))
            && ![ACTIVE, ENDED, TROUBLE].iter().any(|kind| self.has(table, kind))
    }
}
