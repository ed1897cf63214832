//! One rule of a running group.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use foldhash::{HashMap, HashMapExt};
use sextant_model::{ErrorClass, Histogram, Labels, METRIC_NAME, Scope};
use sextant_proto::{InstantSample, QueryFailure};

use crate::{
    AlertState, Change, Environment, Inputs, Origin, Rule, RuleAlert, RuleGroup, RuleId, RuleKind,
    admission::{Admission, Room},
    alerts::Alerts,
    origin::Query,
    placement::Placement,
    templates::{Naming, Templates},
};

const ALERTS: &str = "ALERTS";
const ALERTS_FOR_STATE: &str = "ALERTS_FOR_STATE";

/// How a rule's last evaluation ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// It has not run.
    #[default]
    Unknown,
    Ok,
    Failed(String),
}

impl Health {
    /// As in the API.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Ok => "ok",
            Self::Failed(_) => "err",
        }
    }

    pub fn error(&self) -> Option<&str> {
        if let Self::Failed(error) = self { Some(error) } else { None }
    }
}

/// A cause of failure that lies outside the rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The backend could not run its query.
    Query,
    /// The backend did not take its samples.
    Write,
    /// Only some of its alerts fit into the limits.
    Limit,
}

impl Obstacle {
    /// `None` if the request was at fault.
    pub(crate) fn of(self, class: ErrorClass) -> Option<Self> {
        use ErrorClass::{Internal, Timeout, TooManyRequests, Unavailable};
        matches!(class, Unavailable | Internal | Timeout | TooManyRequests).then_some(self)
    }
}

/// The samples that a rule gives at one time.
pub(crate) type Output = HashMap<Labels, (f64, Option<Box<Histogram>>)>;

/// The state of one rule.
pub struct RuleState {
    pub health: Health,
    /// Why it failed, unless the rule itself is the cause.
    pub obstacle: Option<Obstacle>,
    /// The time that the last evaluation was for.
    pub evaluated_at: Option<i64>,
    /// How long that took, without writing.
    pub duration: Duration,
    pub(crate) alerts: Alerts,
    /// The series that need a staleness marker when they end.
    pub(crate) series: foldhash::HashSet<Labels>,
    parsed: Arc<Parsed>,
    pub(crate) query: Arc<Query>,
    /// The external labels that its recording does not get. `None` until its first result.
    pub(crate) omitted_labels: Option<Vec<String>>,
    /// Whether an alert may show its origin in another way than a new one would.
    has_inherited: bool,
    placement: Arc<Placement>,
    /// Whether its alerts may have been raised in another scope.
    is_rescoped: bool,
}

/// What follows from a rule's text alone.
struct Parsed {
    inputs: Inputs,
    templates: Templates,
}

impl RuleState {
    pub(crate) fn new(group: &RuleGroup, rule: &Rule, id: RuleId) -> Self {
        let alerting = rule.kind == RuleKind::Alerting;
        let templates = if alerting { Templates::new(group, rule) } else { Templates::default() };
        let inputs = if templates.may_query { Inputs::all() } else { Inputs::of(&rule.expr, rule.language) };
        let query = Query::new(&rule.expr, rule.language, (group, rule), &Origin::default());
        Self::unevaluated(id, Arc::new(Parsed { inputs, templates }), Arc::new(query), Arc::default())
    }

    /// The state of the same rule before its first evaluation. It shares what is parsed.
    pub(crate) fn fresh(&self) -> Self {
        Self::unevaluated(self.id(), self.parsed.clone(), self.query.clone(), self.placement.clone())
    }

    fn unevaluated(id: RuleId, parsed: Arc<Parsed>, query: Arc<Query>, placement: Arc<Placement>) -> Self {
        Self {
            health: Health::Unknown,
            obstacle: None,
            evaluated_at: None,
            duration: Duration::ZERO,
            alerts: Alerts { rule: id, by_labels: HashMap::new(), kept: None, charge: None },
            series: Default::default(),
            parsed,
            query,
            omitted_labels: None,
            has_inherited: false,
            placement,
            is_rescoped: false,
        }
    }

    pub fn id(&self) -> RuleId {
        self.alerts.rule
    }

    /// Its pending, firing and resolved alerts, in no order.
    pub fn alerts(&self) -> impl Iterator<Item = &RuleAlert> {
        self.alerts.by_labels.values()
    }

    /// Where its last evaluation fell back on a hidden label, or a matcher on one missed series. Each continues "This rule".
    pub fn remarks(&self) -> &[String] {
        &self.query.remarks
    }

    /// The most severe state of its alerts.
    pub fn state(&self) -> AlertState {
        self.alerts().map(RuleAlert::state).max().unwrap_or(AlertState::Inactive)
    }

    /// Takes over from an earlier version of the rule.
    pub(crate) fn inherit(&mut self, old: Self) {
        (self.health, self.evaluated_at, self.duration) = (old.health, old.evaluated_at, old.duration);
        (self.alerts, self.series) = (old.alerts, old.series);
    }

    pub(crate) fn restore(&mut self, alert: RuleAlert) {
        self.has_inherited = true;
        self.series.extend(alert_series(&alert, &self.query.origin).map(|(labels, _)| labels));
        self.alerts.by_labels.insert(alert.labels.clone(), alert);
    }

    /// Precedes each evaluation of its group.
    pub(crate) fn prepare(
        &mut self,
        (group, rule): (&RuleGroup, &Rule),
        origin: &Origin,
        scope: Option<&Scope>,
    ) {
        if !self.placement.is_for(scope, &origin.home) {
            self.placement = Arc::new(Placement::new(rule, scope, origin));
            self.is_rescoped = true;
        }
        if self.query.origin != *origin {
            self.query = Arc::new(Query::new(&rule.expr, rule.language, (group, rule), origin));
            (self.omitted_labels, self.has_inherited) = (None, true);
            self.query.announce();
        }
    }

    fn failure(&mut self, failure: QueryFailure) -> String {
        self.obstacle = Obstacle::Query.of(failure.class);
        failure.message
    }

    /// Adds an error to the last evaluation.
    pub(crate) fn fail(&mut self, error: &str, obstacle: Option<Obstacle>) {
        self.health =
            Health::Failed(Vec::from_iter(self.health.error().into_iter().chain([error])).join("; "));
        self.obstacle = self.obstacle.or(obstacle);
    }

    /// Whether it may read what another rule writes.
    pub(crate) fn reads(&self, other: &Rule) -> bool {
        let inputs = &self.parsed.inputs;
        match other.kind {
            RuleKind::Recording => inputs.includes(&other.name),
            RuleKind::Alerting => inputs.includes(ALERTS) || inputs.includes(ALERTS_FOR_STATE),
        }
    }

    /// Runs the rule, and returns what it has to write unless it fails.
    pub(crate) async fn evaluate(
        &mut self,
        rule: (&RuleGroup, &Rule),
        environment: &Environment,
        (time, query_time): (i64, i64),
        changes: &mut Vec<Change>,
    ) -> Option<Output> {
        let started = Instant::now();
        (self.health, self.obstacle) = (Health::Ok, None);
        let output = self.run(rule, environment, (time, query_time), changes).await;
        Room::settle(&self.alerts);
        (self.evaluated_at, self.duration) = (Some(time), started.elapsed());
        output.map_err(|error| self.health = Health::Failed(error)).ok()
    }

    async fn run(
        &mut self,
        (group, rule): (&RuleGroup, &Rule),
        environment: &Environment,
        (time, query_time): (i64, i64),
        changes: &mut Vec<Change>,
    ) -> Result<Output, String> {
        let samples = self.query.run(environment, time, query_time).await;
        let samples = samples.map_err(|failure| self.failure(failure))?;
        if let Some(problem) = self.query.problem.clone() {
            self.fail(&problem, None);
        }
        if rule.kind == RuleKind::Recording {
            if self.omitted_labels.is_none() && !samples.is_empty() {
                let omitted = self.query.omitted_labels(&rule.name, environment, time).await;
                self.omitted_labels = Some(omitted.map_err(|failure| self.failure(failure))?);
            }
            return self.record(group, rule, samples);
        }
        let room = Room::claim(&mut self.alerts, rule, &samples, environment);
        let has_fixed_cluster = self.parsed.templates.has_fixed_cluster() && !self.query.is_literal;
        let mut naming = Naming {
            query: &self.query,
            placement: &self.placement,
            inherited: HashMap::new(),
            has_kept: false,
            has_fixed_cluster,
        };
        if self.has_inherited {
            for alert in self.alerts.by_labels.values().filter(|alert| alert.resolved_at.is_none()) {
                naming.inherited.insert(naming.identity(&alert.labels), &alert.labels);
                self.series.extend(alert_series(alert, &self.query.origin).map(|(labels, _)| labels));
            }
        }
        let mut admission = Admission::new(&self.alerts, room);
        self.parsed
            .templates
            .expand((group, rule), (&samples, &mut naming), environment, time, &mut admission)
            .await?;
        self.has_inherited = naming.has_kept;
        drop(naming);
        let results = admission.finish(rule, time);
        if std::mem::take(&mut self.is_rescoped) {
            self.alerts.rescope(environment.tenant.scope(), &results, time, changes);
        }
        let missing = samples.len() - results.len();
        let count = self.alerts.count_after(rule, &results, time) + missing;
        if group.limit > 0 && count > group.limit {
            self.alerts.end_all(time, changes);
            return Err(format!("exceeded limit of {} with {count} alerts", group.limit));
        }
        if missing > 0 {
            let limit = room.describe(count - missing, environment);
            self.health = Health::Failed(format!(
                "{missing} alerts are missing: {count} alerts exceed the limit {limit}"
            ));
            self.obstacle = Some(Obstacle::Limit);
        }
        self.alerts.advance(rule, results, time, changes);
        let series = self.alerts().flat_map(|alert| alert_series(alert, &self.query.origin));
        Ok(series.map(|(labels, value)| (labels, (value, None))).collect())
    }

    pub(crate) fn recorded_labels(&self, group: &RuleGroup, rule: &Rule, result: &Labels) -> Labels {
        let mut labels = group.apply_labels(rule, self.query.labels(result), &self.query.origin);
        self.query.keep_exported(result, &mut labels);
        self.query.origin.label_series(&mut labels, self.omitted_labels.as_deref().unwrap_or_default());
        self.placement.confine(labels.build())
    }

    fn record(&self, group: &RuleGroup, rule: &Rule, samples: Vec<InstantSample>) -> Result<Output, String> {
        if group.limit > 0 && samples.len() > group.limit {
            return Err(format!("exceeded limit of {} with {} series", group.limit, samples.len()));
        }
        let mut output = Output::with_capacity(samples.len());
        for InstantSample { labels: result, value, histogram } in samples {
            let recorded = || self.recorded_labels(group, rule, &result);
            if output.insert(recorded(), (value, histogram)).is_some() {
                let labels = recorded();
                return Err(format!(
                    "several results have the same labelset after applying rule labels: {labels}"
                ));
            }
        }
        Ok(output)
    }
}

/// The samples of `ALERTS` and `ALERTS_FOR_STATE`, unless the alert is resolved.
fn alert_series(alert: &RuleAlert, origin: &Origin) -> impl Iterator<Item = (Labels, f64)> + use<> {
    let series = alert.resolved_at.is_none().then(|| {
        let mut labels = origin.alert_series(&alert.labels);
        let since = labels.set(METRIC_NAME, ALERTS_FOR_STATE).build();
        let state = labels.set(METRIC_NAME, ALERTS).set("alertstate", alert.state().as_str()).build();
        [(since, alert.active_at.div_euclid(1000) as f64), (state, 1.0)]
    });
    series.into_iter().flatten()
}
