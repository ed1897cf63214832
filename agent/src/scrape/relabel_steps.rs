//! Prometheus' `GET /api/v1/targets/relabel_steps`: the result of each of a job's `relabel_configs` for given labels.

use std::collections::BTreeMap;

use serde::Serialize;
use sextant_model::{Labels, LabelsBuilder};

use super::{config::JobConfig, report::labels};
use sextant_relabel::RelabelRule;

/// The results of all rules of a job.
#[derive(Clone, Debug, Serialize)]
pub struct RelabelSteps {
    /// The steps in order. Once a rule drops the labels, all later steps report them as dropped.
    pub steps: Vec<RelabelStep>,
}

/// The result of one rule.
#[derive(Clone, Debug, Serialize)]
pub struct RelabelStep {
    /// The rule.
    pub rule: RelabelRule,
    /// The labels after the rule, or empty if they are dropped.
    #[serde(serialize_with = "labels")]
    pub output: Labels,
    /// Whether the labels are kept.
    pub keep: bool,
}

/// Why the steps cannot be computed. Every variant is a bad request.
#[derive(Debug, thiserror::Error)]
pub enum RelabelStepsError {
    /// The `scrapePool` parameter is missing.
    #[error("no scrapePool parameter provided")]
    NoPool,
    /// The `labels` parameter is missing.
    #[error("no labels parameter provided")]
    NoLabels,
    /// The labels are not a JSON object of strings.
    #[error("error parsing labels: {0}")]
    Labels(serde_json::Error),
    /// There is no such job.
    #[error("error retrieving scrape config: scrape pool {0:?} not found")]
    UnknownPool(String),
}

impl RelabelSteps {
    /// Applies the rules of a job to `labels`, a JSON object of strings.
    pub(crate) fn new(job: &JobConfig, labels: &str) -> Result<Self, RelabelStepsError> {
        let pairs: BTreeMap<String, String> =
            serde_json::from_str(labels).map_err(RelabelStepsError::Labels)?;
        let mut labels = LabelsBuilder::default();
        for (n, v) in &pairs {
            labels.set(n, v);
        }
        let mut keep = true;
        let step = |rule: &RelabelRule| {
            keep = keep && rule.apply(&mut labels);
            let output = if keep { labels.build() } else { Labels::empty() };
            RelabelStep { rule: rule.clone(), output, keep }
        };
        Ok(Self { steps: job.relabel_configs.iter().map(step).collect() })
    }
}
