//! Records what the rules of a group would have recorded at past times, with the labels that they give today.

use std::sync::Arc;

use sextant_model::{ErrorClass, Labels, NO_START, Sample, stale_nan};
use sextant_proto::{QueryFailure, QueryLanguage, SeriesWrite, Steps, WriteRequest};

use crate::{Environment, Origin, Rule, RuleGroup, RuleState, origin::Query};

/// Bounds a write request, so that it leaves room in the tenant's ingestion rate.
const REQUEST_SAMPLES_MAX: usize = 20_000;

/// Evaluates PromQL recording rules with range queries. Its steps are the times of samples, after any query offset.
pub struct Backfill<'a> {
    group: &'a RuleGroup,
    origin: &'a Origin,
    environment: &'a Environment,
    now: i64,
}

impl<'a> Backfill<'a> {
    pub fn new(group: &'a RuleGroup, origin: &'a Origin, environment: &'a Environment, now: i64) -> Self {
        Self { group, origin, environment, now }
    }

    /// The runs of steps at which an expression has no result.
    pub async fn gaps(&self, expr: &str, steps: Steps) -> Result<Vec<Steps>, QueryFailure> {
        let mut query = Query::new(expr, QueryLanguage::PromQl, (self.group, &Rule::default()), self.origin);
        let found = query.run_range(self.environment, self.now, steps).await?;
        let present =
            foldhash::HashSet::from_iter(found.iter().flat_map(|(_, points)| points).map(|(t, _)| *t));
        let missing = Vec::from_iter(steps.times().filter(|time| !present.contains(time)));
        let runs = missing.chunk_by(|a, b| b - a == steps.interval);
        Ok(runs.map(|run| Steps::new(run[0], run[run.len() - 1], steps.interval)).collect())
    }

    /// Evaluates a rule of the group, and stores its samples. Repeating this stores the same ones.
    pub async fn record(&self, rule: &Rule, steps: Steps) -> Result<(), QueryFailure> {
        let (environment, mut state) = (self.environment, RuleState::new(self.group, rule, 0));
        state.prepare((self.group, rule), self.origin, environment.tenant.scope());
        // The step before tells which series end at the first one.
        let wider = Steps::new(steps.first - steps.interval, steps.last, steps.interval);
        let found = Arc::make_mut(&mut state.query).run_range(environment, self.now, wider).await?;
        if found.is_empty() {
            return Ok(());
        }
        state.omitted_labels = Some(state.query.omitted_labels(&rule.name, environment, self.now).await?);
        let mut all = found
            .into_iter()
            .map(|(result, points)| series(state.recorded_labels(self.group, rule, &result), &points, steps));
        loop {
            let count = (REQUEST_SAMPLES_MAX / steps.times().count().max(1)).max(1);
            let series = Vec::from_iter(all.by_ref().take(count));
            if series.is_empty() {
                return Ok(());
            }
            let request = WriteRequest { series, ..WriteRequest::default() };
            let written = environment.writes.write(&environment.tenant, request).await;
            let summary =
                written.map_err(|error| QueryFailure { class: error.class, message: error.reason })?;
            if let Some(refused) = summary.refused.first().filter(|_| summary.samples == 0) {
                let message = format!("cannot store {}: {}", refused.series, refused.reason);
                return Err(QueryFailure { class: ErrorClass::BadRequest, message });
            }
        }
    }
}

/// The points within the steps, with a staleness marker wherever they pause.
fn series(labels: Labels, points: &[(i64, f64)], steps: Steps) -> SeriesWrite {
    let runs = points.chunk_by(|a, b| b.0 - a.0 == steps.interval);
    let marked = runs
        .flat_map(|run| run.iter().copied().chain([(run[run.len() - 1].0 + steps.interval, stale_nan())]));
    let within = marked.filter(|(time, _)| (steps.first..=steps.last).contains(time));
    let samples = within.map(|(t, v)| Sample { t, v, start: NO_START }).collect();
    SeriesWrite { labels, samples, ..SeriesWrite::default() }
}
