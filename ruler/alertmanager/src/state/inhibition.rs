//! Finds the alerts that inhibit another without looking at the rest.
//!
//! A team can make the tenant's rules fire. So a source that a team may have caused inhibits other teams' alerts only through a rule
//! that singles it out, and not through one such as "critical inhibits warning".

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use sextant_alert::{owner, scope};
use sextant_alert_routing::InhibitRule;
use sextant_model::{CLUSTER_LABELS, Labels, MatchOp, Scope};
use sextant_teams::{Teams, scopes};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::StoredAlert;
use crate::setup::Setup;

/// Begins the names of Sextant's alerts about itself. Any team can raise some of them, for example by exceeding a limit.
const OWN_ALERTS: &str = "Sextant";

/// The alerts that match the source side of a rule.
#[derive(Default)]
pub struct Sources {
    teams: Arc<Teams>,
    by_reach: BTreeMap<Reach, BTreeSet<Source>>,
}

/// The alerts that a source can inhibit.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Reach {
    /// They lie in its owner's scope.
    owner: Option<Scope>,
    /// Those in a team's namespace also lie in this one.
    among_teams: Option<Scope>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    /// A hash of the rule's position and the values of its `equal` labels.
    bucket: u64,
    is_resolved: bool,
    is_also_target: bool,
    fingerprint: u64,
}

/// The rules that apply to an alert, with their positions. Both sides of a team's rule are limited to its scope.
fn rules<'a>(setup: &'a Setup, alert: &StoredAlert) -> impl Iterator<Item = (u64, &'a InhibitRule)> {
    let parts = (0u64..).zip(setup.parts()).filter(|(_, part)| !part.config.inhibit_rules.is_empty());
    let applying = parts.filter(|(_, part)| part.applies(&alert.labels, &alert.record));
    applying.flat_map(|(index, part)| (index << 32..).zip(&part.config.inhibit_rules))
}

fn bucket(position: u64, rule: &InhibitRule, labels: &Labels) -> u64 {
    let values = rule.equal.iter().map(|name| labels.get(name).unwrap_or_default());
    values.fold(position, |hash, value| xxh3_64_with_seed(value.as_bytes(), hash))
}

/// The scope of the team whose namespace an alert is in.
fn team_scope(teams: &Teams, labels: &Labels) -> Option<Scope> {
    let [cluster, namespace] = scope::place(labels);
    teams.of_namespace(cluster, namespace?).scope().cloned()
}

/// Whether a rule asks more of its sources than a severity or a cluster.
fn singles_out(rule: &InhibitRule) -> bool {
    let mut positive =
        rule.source.iter().filter(|matcher| matches!(matcher.op(), MatchOp::Equal | MatchOp::Regex));
    positive.any(|matcher| matcher.name() != "severity" && !CLUSTER_LABELS.contains(&matcher.name()))
}

fn reach(teams: &Teams, rule: &InhibitRule, alert: &StoredAlert) -> Reach {
    let is_about_sextant = alert.labels.get("alertname").is_some_and(|name| name.starts_with(OWN_ALERTS));
    let among_teams = match singles_out(rule) {
        true => None,
        false => team_scope(teams, &alert.labels).or_else(|| is_about_sextant.then(scopes::empty)),
    };
    Reach { owner: owner::decode(&alert.record.owner), among_teams }
}

fn entries(
    teams: &Teams,
    setup: &Setup,
    fingerprint: u64,
    alert: &StoredAlert,
) -> impl Iterator<Item = (Reach, Source)> {
    let matching = rules(setup, alert).filter(|(_, rule)| rule.source.matches(&alert.labels));
    matching.map(move |(position, rule)| {
        let source = Source {
            bucket: bucket(position, rule, &alert.labels),
            is_resolved: alert.record.is_resolved,
            is_also_target: rule.target.matches(&alert.labels),
            fingerprint,
        };
        (reach(teams, rule, alert), source)
    })
}

impl Sources {
    pub fn new(teams: Arc<Teams>) -> Self {
        Self { teams, by_reach: BTreeMap::new() }
    }

    pub fn is_for(&self, teams: &Arc<Teams>) -> bool {
        Arc::ptr_eq(&self.teams, teams)
    }

    pub fn insert(&mut self, setup: &Setup, fingerprint: u64, alert: &StoredAlert) {
        for (reach, source) in entries(&self.teams, setup, fingerprint, alert) {
            self.by_reach.entry(reach).or_default().insert(source);
        }
    }

    pub fn remove(&mut self, setup: &Setup, fingerprint: u64, alert: &StoredAlert) {
        for (reach, source) in entries(&self.teams, setup, fingerprint, alert) {
            if self
                .by_reach
                .get_mut(&reach)
                .is_some_and(|sources| sources.remove(&source) && sources.is_empty())
            {
                self.by_reach.remove(&reach);
            }
        }
    }

    /// The firing or the resolved sources that apply to `target`.
    pub fn of(&self, setup: &Setup, alert: &StoredAlert, is_resolved: bool) -> impl Iterator<Item = u64> {
        let target = &alert.labels;
        let matching = rules(setup, alert).filter(|(_, rule)| rule.target.matches(target));
        matching.flat_map(move |(position, rule)| {
            let bucket = bucket(position, rule, target);
            let first = Source { bucket, is_resolved, is_also_target: false, fingerprint: 0 };
            // Alerts that match both sides do not inhibit each other.
            let last =
                Source { is_also_target: !rule.source.matches(target), fingerprint: u64::MAX, ..first };
            let has_team = LazyCell::new(move || team_scope(&self.teams, target).is_some());
            let reaching = self.by_reach.iter().filter(move |(Reach { owner, among_teams }, _)| {
                scope::contains(owner.as_ref(), target)
                    && (scope::contains(among_teams.as_ref(), target) || !*has_team)
            });
            reaching
                .flat_map(move |(_, sources)| sources.range(first..=last))
                .map(|source| source.fingerprint)
        })
    }
}
