//! The alerts of one rule, and how they change from one evaluation to the next.

use std::ops::RangeInclusive;

use foldhash::HashMap;
use sextant_alert::{AlertCharge, Annotations, history, scope::contains};
use sextant_model::{Labels, Scope};

use crate::{Rule, RuleId, placement::identity};

/// How long a resolved alert is kept, so that it can be sent again.
pub const RESOLVED_RETENTION: i64 = 15 * 60 * 1000;

/// Ordered by severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlertState {
    /// Resolved.
    Inactive,
    Pending,
    Firing,
}

impl AlertState {
    /// As in the API and the label `alertstate`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Inactive => history::INACTIVE,
            Self::Pending => history::PENDING,
            Self::Firing => history::FIRING,
        }
    }
}

/// All that is known about one alert. Its labels identify it among those of its rule.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RuleAlert {
    pub labels: Labels,
    pub annotations: Annotations,
    /// The latest result of the expression; 0 for a histogram.
    pub value: f64,
    /// Since when the expression returns it.
    pub active_at: i64,
    pub fired_at: Option<i64>,
    /// Only set if it has fired.
    pub resolved_at: Option<i64>,
    /// Since when only `keep_firing_for` keeps it firing.
    pub keep_firing_since: Option<i64>,
}

impl RuleAlert {
    pub fn state(&self) -> AlertState {
        match (self.fired_at, self.resolved_at) {
            (_, Some(_)) => AlertState::Inactive,
            (Some(_), None) => AlertState::Firing,
            (None, None) => AlertState::Pending,
        }
    }
}

/// What happened to an alert. Applying all changes to a copy keeps it equal to the evaluator's alerts, except for values.
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The rule may have been removed.
    pub rule: RuleId,
    pub kind: ChangeKind,
    /// The alert afterwards.
    pub alert: RuleAlert,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// It is new, and may replace a resolved alert.
    Pending,
    /// It was pending, or is new and has no `for`.
    Firing,
    /// It stopped firing.
    Resolved,
    /// It ended while pending, and is dropped.
    Inactive,
    /// Its annotations or `keep_firing_since` changed.
    Updated,
    /// It is resolved, and is dropped: after [`RESOLVED_RETENTION`], or at once if its rule was removed.
    Forgotten,
}

impl ChangeKind {
    /// The state for the history, if this is a transition.
    pub fn transition(self) -> Option<&'static str> {
        match self {
            Self::Pending => Some(history::PENDING),
            Self::Firing => Some(history::FIRING),
            Self::Resolved => Some(history::RESOLVED),
            Self::Inactive => Some(history::INACTIVE),
            Self::Updated | Self::Forgotten => None,
        }
    }
}

/// One result of an alert's expression, by its labels after templates.
pub(crate) type Results = HashMap<Labels, (Annotations, f64)>;

/// The alerts of one rule.
pub(crate) struct Alerts {
    pub rule: RuleId,
    pub by_labels: HashMap<Labels, RuleAlert>,
    pub kept: Option<Kept>,
    /// `None` until the rule's query has succeeded.
    pub charge: Option<AlertCharge>,
}

/// Alerts that began to fire at these times go on until a later one.
#[derive(Clone)]
pub(crate) struct Kept {
    pub fired: RangeInclusive<i64>,
    pub until: i64,
}

impl Alerts {
    /// How many alerts would be pending or firing after [`Self::advance`].
    pub fn count_after(&self, rule: &Rule, results: &Results, time: i64) -> usize {
        let is_kept = |alert: &&RuleAlert| {
            keeps_firing(rule, self.kept.as_ref(), alert, time) && !results.contains_key(&alert.labels)
        };
        results.len() + self.by_labels.values().filter(is_kept).count()
    }

    /// Applies the results of an evaluation.
    pub fn advance(&mut self, rule: &Rule, results: Results, time: i64, changes: &mut Vec<Change>) {
        let id = self.rule;
        let mut report =
            |kind, alert: &RuleAlert| changes.push(Change { rule: id, kind, alert: alert.clone() });
        self.by_labels.retain(|labels, alert| {
            if results.contains_key(labels) {
                return alert.resolved_at.is_none();
            }
            let kind = match alert.resolved_at {
                Some(resolved_at) if time - resolved_at > RESOLVED_RETENTION => ChangeKind::Forgotten,
                Some(_) => return true,
                None if !keeps_firing(rule, self.kept.as_ref(), alert, time) => end(alert, time),
                None if alert.keep_firing_since.is_some_and(|since| since <= time) => return true,
                None => {
                    alert.keep_firing_since = Some(time);
                    ChangeKind::Updated
                }
            };
            report(kind, alert);
            !matches!(kind, ChangeKind::Forgotten | ChangeKind::Inactive)
        });
        for (labels, (annotations, value)) in results {
            let mut kind = None;
            let alert = self.by_labels.entry(labels).or_insert_with_key(|labels| {
                kind = Some(ChangeKind::Pending);
                RuleAlert { labels: labels.clone(), active_at: time, ..RuleAlert::default() }
            });
            if alert.keep_firing_since.take().is_some() || alert.annotations != annotations {
                kind.get_or_insert(ChangeKind::Updated);
            }
            (alert.annotations, alert.value) = (annotations, value);
            // A clock that was ahead must not keep it pending.
            if alert.fired_at.is_none() && alert.active_at > time {
                alert.active_at = time;
                kind = Some(ChangeKind::Pending);
            }
            if alert.fired_at.is_none() && time - alert.active_at >= rule.hold {
                alert.fired_at = Some(time);
                kind = Some(ChangeKind::Firing);
            }
            if let Some(kind) = kind {
                report(kind, alert);
            }
        }
    }

    /// Precedes the first [`Self::advance`] in a new scope. Alerts outside it end. An aggregate continues under its new labels, or
    /// a scope that changes more often than `for` would keep it from firing.
    pub fn rescope(
        &mut self,
        scope: Option<&Scope>,
        results: &Results,
        time: i64,
        changes: &mut Vec<Change>,
    ) {
        let is_new =
            |labels: &&Labels| self.by_labels.get(*labels).is_none_or(|known| known.resolved_at.is_some());
        let mut new =
            HashMap::from_iter(results.keys().filter(is_new).map(|labels| (identity(labels), labels)));
        let (rule, mut renamed) = (self.rule, Vec::new());
        self.by_labels.retain(|labels, alert| {
            if alert.resolved_at.is_some() || results.contains_key(labels) {
                return true;
            }
            match new.remove(&identity(labels)) {
                Some(labels) => renamed.push(RuleAlert { labels: labels.clone(), ..alert.clone() }),
                None if contains(scope, labels) => return true,
                None => {}
            }
            changes.push(Change { rule, kind: end(alert, time), alert: alert.clone() });
            alert.fired_at.is_some()
        });
        for alert in renamed {
            let kind = if alert.fired_at.is_some() { ChangeKind::Firing } else { ChangeKind::Pending };
            changes.push(Change { rule, kind, alert: alert.clone() });
            self.by_labels.insert(alert.labels.clone(), alert);
        }
    }

    /// Ends the pending and firing alerts.
    pub fn end_all(&mut self, time: i64, changes: &mut Vec<Change>) {
        self.by_labels.retain(|_, alert| {
            if alert.resolved_at.is_none() {
                let kind = end(alert, time);
                changes.push(Change { rule: self.rule, kind, alert: alert.clone() });
            }
            alert.fired_at.is_some()
        });
    }

    /// Ends and drops all alerts.
    pub fn remove_all(&mut self, time: i64, changes: &mut Vec<Change>) {
        self.end_all(time, changes);
        let (rule, kind) = (self.rule, ChangeKind::Forgotten);
        changes.extend(self.by_labels.drain().map(|(_, alert)| Change { rule, kind, alert }));
    }
}

/// Whether an alert that the expression no longer returns goes on firing.
fn keeps_firing(rule: &Rule, kept: Option<&Kept>, alert: &RuleAlert, time: i64) -> bool {
    let absent_for = (time - alert.keep_firing_since.unwrap_or(time)).max(0);
    let is_kept = kept
        .zip(alert.fired_at)
        .is_some_and(|(kept, at)| kept.fired.contains(&at) && (at..=kept.until).contains(&time));
    alert.state() == AlertState::Firing && (is_kept || absent_for < rule.keep_firing_for)
}

fn end(alert: &mut RuleAlert, time: i64) -> ChangeKind {
    alert.resolved_at = alert.fired_at.map(|fired_at| time.max(fired_at));
    if alert.fired_at.is_some() { ChangeKind::Resolved } else { ChangeKind::Inactive }
}
