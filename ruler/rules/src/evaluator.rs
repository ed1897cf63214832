//! Runs the rules of a group in order, and writes their series.

use std::{ops::RangeInclusive, sync::Arc};

use foldhash::HashMap;
use sextant_alert::{AlertMemory, scope::contains};
use sextant_model::{HistogramSample, Labels, NO_START, Sample, ScopedTenant, stale_nan};
use sextant_proto::{
    InstantQuery, InstantSample, QueryClient, QueryFailure, QueryLanguage, SeriesWrite, WriteRequest,
    WriteSink,
};

use crate::{
    Change, Health, Obstacle, Origin, Rule, RuleAlert, RuleGroup, RuleId, RuleKind, RuleState,
    alerts::{Alerts, Kept},
    rule_state::Output,
};

/// A batch is written once it has this many series, which bounds the size of a request.
const BATCH_SERIES_MAX: usize = 50_000;

/// What an evaluation needs besides its group.
#[derive(Clone)]
pub struct Environment {
    /// With a scope, rules read only that, and their results are [confined](sextant_alert::scope::confine) to it.
    pub tenant: ScopedTenant,
    pub queries: Arc<dyn QueryClient>,
    pub writes: Arc<dyn WriteSink>,
    /// For templates only.
    pub external_labels: Labels,
    /// Without a trailing slash.
    pub external_url: String,
    /// The interval at which the group runs. TraceQL aggregates over it.
    pub interval: i64,
    /// For a group without `query_offset`.
    pub default_query_offset: i64,
    /// A rule with more pending and firing alerts keeps those that fit, and reports an error.
    pub max_alerts_per_rule: usize,
    /// Lowers that limit while it is short.
    pub alert_memory: AlertMemory,
}

impl Environment {
    pub(crate) async fn promql(&self, text: &str, time: i64) -> Result<Vec<InstantSample>, QueryFailure> {
        let query = InstantQuery { language: QueryLanguage::PromQl, text, time, window: self.interval };
        self.queries.query(&self.tenant, query).await
    }
}

/// What one evaluation of a group did.
#[derive(Debug, Default)]
pub struct Evaluation {
    /// For each alert, in the order in which they happened.
    pub changes: Vec<Change>,
    /// The samples that were stored, including staleness markers.
    pub samples: u64,
    /// The rules that failed; see [`RuleState::health`].
    pub failures: usize,
}

/// A group with the state of its rules.
pub struct GroupEvaluator {
    group: Arc<RuleGroup>,
    origin: Origin,
    /// One for each rule of the group.
    rules: Vec<RuleState>,
    /// The alerts of removed rules, which the next evaluation ends.
    removed_alerts: Vec<Alerts>,
    /// The series of removed rules, which the next evaluation marks as stale.
    removed_series: Vec<Labels>,
    /// The time of the newest samples.
    written_at: Option<i64>,
    /// Adds to the group's own `query_offset`.
    added_offset: i64,
}

/// Samples of one time that are not written yet. Of two for the same series, the later one counts.
struct Batch {
    time: i64,
    series: Vec<SeriesWrite>,
    /// The rules that added to it, each with the series that it ended.
    rules: Vec<(usize, Vec<Labels>)>,
    removed_series: Vec<Labels>,
}

impl GroupEvaluator {
    pub fn new(group: impl Into<Arc<RuleGroup>>) -> Self {
        let group = group.into();
        let rules = group.rules.iter().zip(group.rule_ids());
        let rules = rules.map(|(rule, id)| RuleState::new(&group, rule, id)).collect();
        Self::with_rules(group, rules)
    }

    /// Another evaluator of the same group, without any alerts or series. It shares the parsed rules, so it is much cheaper than a new one.
    pub fn fresh(&self) -> Self {
        Self::with_rules(self.group.clone(), self.rules.iter().map(RuleState::fresh).collect())
    }

    fn with_rules(group: Arc<RuleGroup>, rules: Vec<RuleState>) -> Self {
        Self {
            group,
            origin: Origin::default(),
            rules,
            removed_alerts: Vec::new(),
            removed_series: Vec::new(),
            written_at: None,
            added_offset: 0,
        }
    }

    /// Makes the rules mean what they did in their own Prometheus, from the next evaluation on.
    pub fn set_origin(&mut self, origin: Origin) {
        self.origin = origin;
    }

    /// Lengthens the group's `query_offset`, if it has one, from the next evaluation on.
    pub fn set_added_offset(&mut self, milliseconds: i64) {
        self.added_offset = milliseconds;
    }

    /// The time of an evaluation's queries and samples.
    fn query_time(&self, environment: &Environment, time: i64) -> i64 {
        time - self.group.query_offset.map_or(environment.default_query_offset, |own| own + self.added_offset)
    }

    pub fn group(&self) -> &Arc<RuleGroup> {
        &self.group
    }

    /// Each rule with its state, in order.
    pub fn rules(&self) -> impl Iterator<Item = (&Rule, &RuleState)> {
        self.group.rules.iter().zip(&self.rules)
    }

    /// Adds stored alerts. Those of a rule that the group no longer has end at the next evaluation.
    pub fn restore(&mut self, alerts: impl IntoIterator<Item = (RuleId, RuleAlert)>) {
        let mut rules: HashMap<_, _> = self.rules.iter_mut().map(|state| (state.id(), state)).collect();
        let mut removed = HashMap::default();
        for (id, alert) in alerts {
            let unknown = || RuleState::new(&RuleGroup::default(), &Rule::default(), id);
            match rules.get_mut(&id) {
                Some(state) => state.restore(alert),
                None => removed.entry(id).or_insert_with(unknown).restore(alert),
            }
        }
        self.remove(removed.into_values());
    }

    /// Finds the series that another evaluator has recorded at a time, so that those which end get staleness markers. It writes nothing.
    pub async fn recall_series(&mut self, environment: &Environment, time: i64) {
        let times = (time, self.query_time(environment, time));
        for (rule, state) in self.group.rules.iter().zip(&mut self.rules) {
            if rule.kind == RuleKind::Recording {
                state.prepare((&self.group, rule), &self.origin, environment.tenant.scope());
                let output = state.evaluate((&self.group, rule), environment, times, &mut Vec::new()).await;
                // Alerts must not wait twice for a backend that fails.
                let Some(output) = output else { return };
                state.series.extend(output.into_keys());
            }
        }
    }

    /// Switches to an edited group. Rules with the same [`RuleId`] keep their state. The alerts and series of the others end at the
    /// next evaluation.
    pub fn replace(&mut self, group: impl Into<Arc<RuleGroup>>) {
        let Self { group, rules, .. } = Self::new(group);
        self.group = group;
        let old = std::mem::replace(&mut self.rules, rules);
        let mut old: HashMap<_, _> = old.into_iter().map(|state| (state.id(), state)).collect();
        for state in &mut self.rules {
            if let Some(old) = old.remove(&state.id()) {
                state.inherit(old);
            }
        }
        self.remove(old.into_values());
    }

    /// Leaves a rule's series to another group, so that removing the rule does not mark them as stale.
    pub fn release_series(&mut self, rule: RuleId) {
        self.rules.iter_mut().filter(|state| state.id() == rule).for_each(|state| state.series.clear());
    }

    /// Moves the running timers of `for` and `keep_firing_for`, when the query offset has grown by as many milliseconds.
    pub fn shift_timers(&mut self, by: i64) {
        for alert in self.rules.iter_mut().flat_map(|state| state.alerts.by_labels.values_mut()) {
            if alert.fired_at.is_none() {
                alert.active_at += by;
            }
            alert.keep_firing_since = alert.keep_firing_since.map(|since| since + by);
        }
    }

    /// Alerts that begin to fire at these times are not resolved by the evaluations up to `until`.
    pub fn keep_firing(&mut self, fired: RangeInclusive<i64>, until: i64) {
        for state in &mut self.rules {
            state.alerts.kept = Some(Kept { fired: fired.clone(), until });
        }
    }

    fn remove(&mut self, rules: impl Iterator<Item = RuleState>) {
        for state in rules {
            self.removed_alerts.push(state.alerts);
            self.removed_series.extend(state.series);
        }
    }

    /// Runs all rules for one time. That of its queries must not decrease. A rule that fails keeps its alerts, and the others run.
    ///
    /// If the future is dropped, changes are lost, so drop the evaluator too.
    pub async fn evaluate(&mut self, environment: &Environment, time: i64) -> Evaluation {
        let group = Arc::clone(&self.group);
        let mut evaluation = Evaluation::default();
        for mut alerts in self.removed_alerts.drain(..) {
            alerts.remove_all(time, &mut evaluation.changes);
        }
        for (rule, state) in group.rules.iter().zip(&mut self.rules) {
            state.prepare((&group, rule), &self.origin, environment.tenant.scope());
        }
        let mut batch = Batch::new(self.query_time(environment, time));
        batch.removed_series = std::mem::take(&mut self.removed_series);
        batch.removed_series.retain(|labels| !self.rules.iter().any(|state| state.series.contains(labels)));
        batch.series.extend(batch.removed_series.iter().map(|labels| marker(labels, batch.time)));
        for (index, rule) in group.rules.iter().enumerate() {
            let state = &self.rules[index];
            let is_read = batch.rules.iter().any(|(earlier, _)| state.reads(&group.rules[*earlier]));
            if is_read || batch.series.len() >= BATCH_SERIES_MAX {
                evaluation.samples += self.flush(&mut batch, environment).await;
            }
            let output = self.rules[index].evaluate(
                (&group, rule),
                environment,
                (time, batch.time),
                &mut evaluation.changes,
            );
            if let Some(output) = output.await {
                self.add(&mut batch, index, output);
            }
        }
        evaluation.samples += self.flush(&mut batch, environment).await;
        evaluation.failures = self.rules.iter().filter(|state| state.health.error().is_some()).count();
        self.written_at = Some(batch.time);
        evaluation
    }

    /// Ends the alerts and series of a group that was removed. It has no rules afterwards.
    pub async fn retire(&mut self, environment: &Environment, time: i64) -> Evaluation {
        self.replace(RuleGroup { rules: Vec::new(), ..RuleGroup::clone(&self.group) });
        // A marker must follow the last samples, not replace them.
        let early_by = self.written_at.map_or(0, |at| at + 1 - self.query_time(environment, time));
        self.evaluate(environment, time + early_by.max(0)).await
    }

    /// Adds the samples of a rule, and markers for the series that it no longer has.
    fn add(&mut self, batch: &mut Batch, index: usize, output: Output) {
        let previous = std::mem::take(&mut self.rules[index].series);
        if previous.is_empty() && output.is_empty() {
            return;
        }
        let series = output.keys().cloned().collect();
        // Rules of one name may give the same series. The first sample counts, and the series ends when no rule has it.
        let namesakes =
            self.rules().enumerate().filter(|(_, (rule, _))| rule.name == self.group.rules[index].name);
        let namesakes: Vec<_> =
            namesakes.map(|(at, (_, state))| (at, state)).filter(|(at, _)| *at != index).collect();
        let is_live = |labels: &Labels| {
            output.contains_key(labels) || namesakes.iter().any(|(_, state)| state.series.contains(labels))
        };
        let is_written = |labels: &Labels| {
            namesakes
                .iter()
                .any(|(at, state)| *at < index && state.health == Health::Ok && state.series.contains(labels))
        };
        let ended: Vec<_> = previous.into_iter().filter(|labels| !is_live(labels)).collect();
        let (t, start, before) = (batch.time, NO_START, batch.series.len());
        batch.series.extend(ended.iter().map(|labels| marker(labels, t)));
        for (labels, (v, histogram)) in output.into_iter().filter(|(labels, _)| !is_written(labels)) {
            let mut write = SeriesWrite { labels, ..SeriesWrite::default() };
            match histogram {
                Some(h) => write.histograms = vec![HistogramSample { t, start, h: *h }],
                None => write.samples = vec![Sample { t, v, start }],
            }
            batch.series.push(write);
        }
        self.rules[index].series = series;
        if batch.series.len() > before {
            batch.rules.push((index, ended));
        }
    }

    /// Writes and empties a batch, and returns how many samples were stored.
    async fn flush(&mut self, batch: &mut Batch, environment: &Environment) -> u64 {
        let Batch { series, rules, removed_series, .. } = std::mem::replace(batch, Batch::new(batch.time));
        if series.is_empty() {
            return 0;
        }
        // Results are confined, but the series of an earlier scope need their markers too.
        let mut ended = rules.iter().flat_map(|(_, ended)| ended).chain(&removed_series);
        let tenant = match ended.all(|labels| contains(environment.tenant.scope(), labels)) {
            true => environment.tenant.clone(),
            false => environment.tenant.unrestricted(),
        };
        match environment.writes.write(&tenant, WriteRequest { series, ..WriteRequest::default() }).await {
            Ok(summary) => {
                for (index, _) in rules {
                    let rule = &self.group.rules[index];
                    if let Some(refused) = summary.refused.iter().find(|refused| is_of(rule, &refused.series))
                    {
                        let error = format!("cannot store {}: {}", refused.series, refused.reason);
                        self.rules[index].fail(&error, None);
                    }
                }
                summary.samples + summary.histograms
            }
            // The next evaluation writes the markers again.
            Err(error) => {
                self.removed_series.extend(removed_series);
                for (index, ended) in rules {
                    self.rules[index].series.extend(ended);
                    self.rules[index]
                        .fail(&format!("cannot store the results: {error}"), Obstacle::Write.of(error.class));
                }
                0
            }
        }
    }
}

impl Batch {
    fn new(time: i64) -> Self {
        Self { time, series: Vec::new(), rules: Vec::new(), removed_series: Vec::new() }
    }
}

fn marker(labels: &Labels, t: i64) -> SeriesWrite {
    let samples = vec![Sample { t, v: stale_nan(), start: NO_START }];
    SeriesWrite { labels: labels.clone(), samples, ..SeriesWrite::default() }
}

/// Whether a series, as text, is one that a rule writes.
fn is_of(rule: &Rule, series: &str) -> bool {
    match rule.kind {
        RuleKind::Recording => {
            series.split('{').next() == Some(&rule.name) || series.starts_with(&format!("{{{:?}", rule.name))
        }
        RuleKind::Alerting => series.contains(&format!("alertname={:?}", rule.name)),
    }
}
