//! Chooses the alerts that fit into a rule's limits. Those that are pending or firing always do, so that none resolves falsely.
//! So do those within the fair share of their cluster and namespace, so that a storm hides no alert elsewhere.

use sextant_alert::Annotations;
use sextant_model::Labels;
use sextant_proto::InstantSample;
use sextant_shares::{Place, Queue, Shares};

use crate::{
    Environment, Rule, RuleAlert,
    alerts::{Alerts, Results},
};

/// The size of the labels and annotations of all alerts of a rule.
pub(crate) const BYTES_MAX: usize = 64 << 20;
/// Lets a large alert page even if memory is short.
const BYTES_MIN: usize = 1 << 20;
/// What an alert costs the process, from its series to its notification. One with 300 bytes of text was measured at about 12 KiB.
const ALERT_BYTES: usize = 8 << 10;
/// The evaluator, the store, the history, the Alertmanager and the messages between them each copy an alert's text.
const TEXT_COPIES: usize = 12;

/// What a rule may have after one evaluation.
#[derive(Clone, Copy)]
pub(crate) struct Room {
    alerts_max: usize,
    bytes_max: usize,
}

impl Room {
    /// Reserves memory for the results at once, so that rules which run together do not count on the same bytes.
    pub fn claim(
        alerts: &mut Alerts,
        rule: &Rule,
        samples: &[InstantSample],
        environment: &Environment,
    ) -> Self {
        let labels_bytes = samples.first().map_or(0, |sample| sample.labels.as_bytes().len());
        let alert_bytes = cost(labels_bytes + rule.annotations.values().map(String::len).sum::<usize>());
        let held = cost_of(alerts.by_labels.values());
        let resolved = cost_of(alerts.by_labels.values().filter(|alert| alert.resolved_at.is_some()));
        let charge = alerts.charge.get_or_insert_with(|| environment.alert_memory.charge());
        let fitting = charge.alerts_max(alert_bytes, resolved);
        let alerts_max = fitting.min(environment.max_alerts_per_rule);
        charge.set(held.max(resolved + samples.len().min(alerts_max) * alert_bytes));
        // Templates may expand to more than their source, and fair shares may double the alerts.
        let bytes_max = (fitting * alert_bytes / TEXT_COPIES * 2).clamp(BYTES_MIN, BYTES_MAX);
        Self { alerts_max, bytes_max }
    }

    /// Replaces the estimate of [`Self::claim`] by what the alerts take.
    pub fn settle(alerts: &Alerts) {
        if let Some(charge) = &alerts.charge {
            charge.set(cost_of(alerts.by_labels.values()));
        }
    }

    /// Names the limit that has left a rule with only `admitted` alerts.
    pub fn describe(self, admitted: usize, environment: &Environment) -> String {
        if admitted >= environment.max_alerts_per_rule {
            format!("max_alerts_per_rule of {}", environment.max_alerts_per_rule)
        } else if admitted >= self.alerts_max || self.bytes_max < BYTES_MAX {
            "of the ruler's memory for alerts; raise memory_limit".to_owned()
        } else {
            format!("of {} MiB of labels and annotations", BYTES_MAX >> 20)
        }
    }
}

fn cost(text_bytes: usize) -> usize {
    ALERT_BYTES + TEXT_COPIES * text_bytes
}

fn cost_of<'a>(alerts: impl Iterator<Item = &'a RuleAlert>) -> usize {
    alerts.map(|alert| cost(size(&alert.labels, &alert.annotations))).sum()
}

/// Collects the results of one evaluation.
pub(crate) struct Admission<'a> {
    alerts: &'a Alerts,
    alerts_max: usize,
    free_bytes: usize,
    results: Results,
    /// The results that have no alert yet. Those of a namespace are in order.
    new: Vec<Labels>,
    /// Of `new`.
    shares: Shares,
}

fn size(labels: &Labels, annotations: &Annotations) -> usize {
    labels.as_bytes().len() + annotations.values().map(String::len).sum::<usize>()
}

fn place(labels: &Labels) -> Place {
    Place::of_labels(labels.as_bytes())
}

impl<'a> Admission<'a> {
    pub fn new(alerts: &'a Alerts, Room { alerts_max, bytes_max }: Room) -> Self {
        let active = alerts.by_labels.values().filter(|alert| alert.resolved_at.is_none());
        let free_bytes = bytes_max.saturating_sub(active.map(|a| size(&a.labels, &a.annotations)).sum());
        Self {
            alerts,
            alerts_max,
            free_bytes,
            results: Results::default(),
            new: Vec::new(),
            shares: Shares::default(),
        }
    }

    fn active(&self, labels: &Labels) -> Option<&'a Annotations> {
        self.alerts.by_labels.get(labels).filter(|alert| alert.resolved_at.is_none()).map(|a| &a.annotations)
    }

    /// Whether it is worth expanding the annotations.
    pub fn may_fit(&self, labels: &Labels) -> bool {
        let has_room =
            self.new.len() < self.alerts_max || self.shares.is_owed(place(labels), self.alerts_max);
        (has_room && self.free_bytes > 0) || self.active(labels).is_some()
    }

    pub fn add(&mut self, labels: Labels, mut annotations: Annotations, value: f64) -> Result<(), String> {
        if self.results.contains_key(&labels) {
            return Err(format!(
                "several results have the same labelset after applying alert labels: {labels}"
            ));
        }
        let old = self.active(&labels);
        let room = self.free_bytes + old.map_or(0, |old| size(&labels, old));
        let left = room.checked_sub(size(&labels, &annotations));
        self.free_bytes = left.unwrap_or(0);
        match (old, left) {
            (Some(_), Some(_)) => {}
            (Some(old), None) => annotations.clone_from(old),
            (None, Some(_)) => {
                self.shares.add(place(&labels));
                self.new.push(labels.clone());
            }
            (None, None) => return Ok(()),
        }
        self.results.insert(labels, (annotations, value));
        if self.new.len() > self.alerts_max.saturating_add(self.alerts_max / 2) {
            self.thin_out();
        }
        Ok(())
    }

    /// Keeps only the new results that could fit, so that the first clusters leave room for those that sort last.
    fn thin_out(&mut self) {
        let mut turns = self.take_in_turns();
        self.new = turns.by_ref().take(self.alerts_max).collect();
        self.shares = self.new.iter().map(place).collect();
        for labels in turns {
            self.free_bytes += self.results.remove(&labels).map_or(0, |(texts, _)| size(&labels, &texts));
        }
    }

    fn take_in_turns(&mut self) -> Queue<Labels> {
        self.new.drain(..).map(|labels| (place(&labels), labels)).collect()
    }

    pub fn finish(mut self, rule: &Rule, time: i64) -> Results {
        let excess = self.alerts.count_after(rule, &self.results, time).saturating_sub(self.alerts_max);
        if excess > 0 {
            // In turns, so that a storm does not take the room that the others then need above the limit.
            let new = Vec::from_iter(self.take_in_turns());
            let (within, beyond) = new.split_at(new.len().saturating_sub(excess));
            let active = self.alerts.by_labels.values().filter(|alert| alert.resolved_at.is_none());
            let held = active.map(|alert| &alert.labels).chain(within);
            let mut shares = Shares::from_iter(held.map(place));
            for labels in beyond {
                if shares.is_owed(place(labels), self.alerts_max) {
                    shares.add(place(labels));
                } else {
                    self.results.remove(labels);
                }
            }
        }
        self.results
    }
}
