//! Guesses the origin of series that do not record it: those that others push, and those that earlier agents wrote.
//!
//! Add no further case, but let the writer record its origin.

use std::collections::BTreeSet;

use sextant_model::{METRIC_NAME, Matcher, place::Part};
use sextant_promql::{Expr, MatrixSelector, VectorSelector};
use sextant_proto::{InstantSample, QueryFailure};

use super::{
    Added, accepts, any_of,
    cluster::{Union, not_equal, one_of},
    facts_of, quoted,
};
use crate::{
    CLUSTER_LABEL,
    origin::{
        ORIGIN_LABEL,
        census::{Round, Topic, fact, label},
    },
};

/// Agents up to 0.5.0 wrote it for the targets whose series have their own `cluster`. It is no series of a cluster's Prometheus.
const OLD_MARKER: &str = "sextant_series_origin";
/// The metrics that tell the cluster of a `job` and `instance`.
const TARGETS: [&str; 3] = ["up", "target_info", OLD_MARKER];
const UNRECORDED: &str = r#"sextant_cluster="""#;
/// How long a sample shows whose a target is, unless a selector reaches further.
const LOOKBACK_MS: i64 = 5 * 60_000;

fn values(sample: &InstantSample) -> [&str; 3] {
    [METRIC_NAME, CLUSTER_LABEL, "job"].map(|name| label(sample, name))
}

impl Round<'_> {
    pub(in crate::origin) async fn infer(&mut self) -> Result<(), QueryFailure> {
        let targets = self.count(&any_of(TARGETS), UNRECORDED).await?;
        let (mut origins, mut scraped_elsewhere) = (BTreeSet::from([""]), Vec::new());
        for target in &targets {
            match values(target) {
                ["up", "", job] => scraped_elsewhere.push(job),
                [_, "", ..] => {}
                [_, cluster, job] => {
                    origins.insert(cluster);
                    self.note(Topic::Scraped, [cluster, job, ""]);
                }
            }
        }
        for count in
            self.count_inputs(&format!("{UNRECORDED}, cluster!~{}", quoted(&any_of(origins)))).await?
        {
            let [metric, own, job] = values(&count);
            self.note(Topic::Own, [metric, job, own]);
        }
        self.pushed(&scraped_elsewhere).await
    }

    /// A copy of what a cluster has must not count twice, and another server's targets and alerts are not the cluster's.
    async fn pushed(&mut self, scraped_jobs: &[&str]) -> Result<(), QueryFailure> {
        let jobs = String::from_iter(scraped_jobs.iter().map(|job| format!(", job!={}", quoted(job))));
        let counts = self
            .count_inputs(&format!(r#"{UNRECORDED}, cluster="", __name__!~"ALERTS|ALERTS_FOR_STATE"{jobs}"#))
            .await?;
        let pushed = |count: &InstantSample| fact(Topic::Pushed, [values(count)[0], values(count)[2], ""]);
        let known = self.seen_at.keys().filter(|(topic, _)| *topic == Topic::Pushed).cloned();
        let all = Vec::from_iter(known.chain(counts.iter().map(pushed)));
        if !all.is_empty() {
            let [metrics, jobs] = [0, 1].map(|at| any_of(all.iter().map(|(_, texts)| texts[at].as_str())));
            let copies = self.count(&metrics, &format!(r#"cluster!="", job=~{}"#, quoted(&jobs))).await?;
            let copies = BTreeSet::from_iter(copies.iter().map(pushed));
            self.seen_at.extend(counts.iter().map(|count| (pushed(count), self.time)));
            self.seen_at.retain(|fact @ (topic, [_, job, _]), _| {
                *topic != Topic::Pushed || !(copies.contains(fact) || scraped_jobs.contains(&job.as_str()))
            });
        }
        Ok(())
    }
}

/// The facts about a selector's series whose own `cluster` has taken the place of this origin.
pub(super) fn displaced<'a>(selector: &'a VectorSelector, origin: Added<'a>) -> Vec<[&'a str; 3]> {
    let Added { value: name, facts, .. } = origin;
    let is_origin = |own: &'a str| own == name || facts.about(Topic::Scraped, Some(own)).next().is_some();
    let has_job = |job: &str| facts.about(Topic::Scraped, Some(name)).any(|[_, known, _]| known == job);
    facts_of(selector, facts, Topic::Own)
        .filter(|&[_, job, own]| !is_origin(own) && !job.is_empty() && has_job(job))
        .collect()
}

impl Union<'_> {
    pub(super) fn inferred(&self) -> Result<Vec<String>, String> {
        Ok(self.with_own_cluster()?.into_iter().chain(self.pushed()?).collect())
    }

    /// The series that are stored under the cluster's name.
    pub(super) fn in_cluster(&self, mut matchers: Vec<Matcher>) -> Result<String, String> {
        if self.leaf.selector.name.is_none() && accepts(&self.leaf.selector, METRIC_NAME, OLD_MARKER) {
            matchers.push(not_equal(METRIC_NAME, OLD_MARKER)?);
        }
        Ok(self.leaf.with(matchers).to_string())
    }

    fn narrowed(&self, more: &[Matcher]) -> String {
        self.series([&self.leaf.selector.matchers[..], more, &[Matcher::equal(ORIGIN_LABEL, "")]].concat())
    }

    fn may_select(&self, [_, job, cluster]: &[&str; 3]) -> bool {
        accepts(&self.leaf.selector, "job", job) && accepts(&self.leaf.selector, CLUSTER_LABEL, cluster)
    }

    /// Series whose own `cluster` has taken the place of their origin. They belong to the cluster that has their target.
    fn with_own_cluster(&self) -> Result<Option<String>, String> {
        let mut found = displaced(&self.leaf.selector, self.origin);
        found.retain(|fact| self.may_select(fact));
        if found.is_empty() {
            return Ok(None);
        }
        let jobs = one_of("job", found.iter().map(|fact| fact[1]))?;
        let series = self.narrowed(&[jobs.clone(), one_of(CLUSTER_LABEL, found.iter().map(|fact| fact[2]))?]);
        let here = Matcher::equal(CLUSTER_LABEL, self.origin.value);
        let targets = self.meanwhile(vec![one_of(METRIC_NAME, TARGETS)?, here, jobs]);
        Ok(Some(self.export(format!("{series} and on (job, instance) {targets}"))))
    }

    /// Other series, during the time that the leaf reads.
    fn meanwhile(&self, matchers: Vec<Matcher>) -> String {
        let selector = VectorSelector {
            name: None,
            matchers,
            anchored: false,
            smoothed: false,
            ..(*self.leaf.selector).clone()
        };
        let mut range =
            MatrixSelector { pos: selector.pos, selector, range_ms: LOOKBACK_MS, range_expr: None };
        for argument in self.leaf.expr.children() {
            if let Expr::MatrixSelector(own) = argument.unwrap_parens() {
                (range.range_ms, range.range_expr) = (own.range_ms.max(LOOKBACK_MS), own.range_expr.clone());
            }
        }
        format!("last_over_time({})", Expr::MatrixSelector(Box::new(range)))
    }

    fn pushed(&self) -> Result<Option<String>, String> {
        let found = facts_of(&self.leaf.selector, self.origin.facts, Topic::Pushed);
        let found = Vec::from_iter(found.filter(|fact| self.may_select(fact)));
        let mut more = vec![
            Matcher::equal(CLUSTER_LABEL, ""),
            one_of(Part::Cluster.labels()[1], [self.origin.value, ""])?,
            one_of("job", found.iter().map(|fact| fact[1]))?,
        ];
        if self.leaf.selector.name.is_none() {
            more.push(one_of(METRIC_NAME, found.iter().map(|fact| fact[0]))?);
        }
        Ok((!found.is_empty()).then(|| self.narrowed(&more)))
    }
}
