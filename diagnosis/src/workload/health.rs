//! Judges a workload. No data means unknown, not healthy.

use serde::Serialize;
use sextant_incidents::{makes_incident, severity};
use sextant_model::Labels;

use super::{filter::label, inventory::Entry, traffic};
use crate::sources::{Requests, combined};

/// The share of failed requests above which a workload is degraded, as for the alert `ServiceErrors`.
const ERRORS_MAX: f64 = 0.05;
/// It is critical if most requests fail.
const OUTAGE_SHARE: f64 = 0.5;
/// Fewer failures make no outage, and say nothing about the requests whose outcome is unknown.
const FAILURES_MIN: f64 = 5.0;
/// More unknown outcomes than this share could hide a problem.
const UNKNOWN_MAX: f64 = 0.01;

/// The worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Health {
    Critical,
    Degraded,
    Unknown,
    Healthy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Severity {
    Critical,
    Warning,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Problem {
    severity: Severity,
    text: String,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Verdict {
    pub health: Health,
    /// The worst first.
    problems: Vec<Problem>,
    /// Why the health is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    unknown: Option<String>,
    /// What a healthy workload's verdict leaves open.
    #[serde(skip_serializing_if = "Option::is_none")]
    caveat: Option<&'static str>,
}

impl Verdict {
    /// `unread` names data that could not be read.
    pub(super) fn of(entry: &Entry, unread: Option<&str>) -> Self {
        let (state, mut problems) = (&entry.state, Vec::new());
        let mut add = |is_critical: bool, text: String| {
            let severity = if is_critical { Severity::Critical } else { Severity::Warning };
            problems.push(Problem { severity, text });
        };
        let is_problem = |alert: &&Labels| makes_incident(|name| alert.get(name));
        for alert in entry.alerts.iter().filter(is_problem) {
            add(is_critical(alert), label(alert, "alertname").to_owned());
        }
        for worst in entry.caused.iter().filter(is_problem) {
            let name = label(worst, "alertname");
            if entry.alerts.iter().all(|alert| label(alert, "alertname") != name) {
                add(is_critical(worst), format!("likely cause of {name}"));
            }
        }
        for reason in &state.reasons {
            add(true, reason.clone());
        }
        if let Some((ready, desired)) = state.ready.zip(state.desired)
            && ready < desired
            && !entry.runs_jobs
        {
            add(ready == 0.0, format!("{ready} of {desired} ready"));
        }
        let recent = combined(&traffic::counted(&entry.recent)).filter(|recent| recent.requests > 0.0);
        if let Some(Requests { requests, failures, unknown, .. }) = recent {
            // As in the alerts, requests with an unknown outcome must not pass for successes.
            let share = failures / (requests - unknown).max(failures);
            let are_many = failures >= FAILURES_MIN;
            if share > ERRORS_MAX && (are_many || failures > ERRORS_MAX * requests) {
                let among = if unknown > UNKNOWN_MAX * requests { " among known outcomes" } else { "" };
                let text = format!("{:.0}% errors{among} in the last 5m", 100.0 * share);
                add(share > OUTAGE_SHARE && are_many, text);
            }
        }
        if state.restarts > 0.0 {
            let noun = if state.restarts == 1.0 { "restart" } else { "restarts" };
            add(false, format!("{} {noun} in the last 15m", state.restarts));
        }
        let unknown = match (unread, recent) {
            (Some(what), _) => Some(format!("cannot read {what}")),
            _ if state.unknown.is_some() => state.unknown.clone(),
            (_, Some(recent)) if !recent.by_callers && recent.unknown > UNKNOWN_MAX * recent.requests => {
                Some("the outcome of its requests is not known".to_owned())
            }
            _ if let Some(metric) = entry.unmatched.first().filter(|_| entry.recent.is_empty()) => {
                Some(format!("no source of requests knows its metric {metric}"))
            }
            _ if state.schedule.as_ref().is_some_and(|schedule| schedule.suspended) => {
                Some("it is suspended".to_owned())
            }
            _ if state.schedule.as_ref().is_some_and(|schedule| schedule.last_success.is_some()) => None,
            (_, None) if state.ready.and(state.desired).is_none() => {
                Some("no pods or requests in the last 5m".to_owned())
            }
            _ => None,
        };
        let is_uncovered = entry.recent.is_empty() && !entry.runs_jobs && state.desired > Some(0.0);
        Self::new(problems, unknown, is_uncovered.then_some("no source counts its requests"))
    }

    /// Of several workloads together.
    pub(super) fn worst(verdicts: Vec<Self>) -> Self {
        let unknown = match &verdicts[..] {
            [] => Some("no workload or service has this name".to_owned()),
            _ => verdicts.iter().find_map(|verdict| verdict.unknown.clone()),
        };
        let caveat = verdicts.iter().find_map(|verdict| verdict.caveat);
        Self::new(verdicts.into_iter().flat_map(|verdict| verdict.problems).collect(), unknown, caveat)
    }

    fn new(mut all: Vec<Problem>, unknown: Option<String>, caveat: Option<&'static str>) -> Self {
        all.sort_by_key(|problem| problem.severity);
        let mut problems = Vec::<Problem>::new();
        for problem in all {
            if problems.iter().all(|known| known.text != problem.text) {
                problems.push(problem);
            }
        }
        let health = match problems.first().map(|problem| problem.severity) {
            Some(Severity::Critical) => Health::Critical,
            Some(Severity::Warning) => Health::Degraded,
            None if unknown.is_some() => Health::Unknown,
            None => Health::Healthy,
        };
        Self {
            health,
            problems,
            unknown: unknown.filter(|_| health == Health::Unknown),
            caveat: caveat.filter(|_| health == Health::Healthy),
        }
    }
}

pub(crate) fn is_critical(alert: &Labels) -> bool {
    let (rank, _) = severity(|name| alert.get(name));
    rank == 0
}
