//! Guesses the origin of series that do not record it: those of agents below level 0.5, and those that others push.
//!
//! Released configurations rely on each case here. Add no further one, but let the writer record its origin.

use std::collections::BTreeSet;

use sextant_model::{METRIC_NAME, Matcher, place::Part};
use sextant_promql::{Expr, MatrixSelector, VectorSelector, extract_selectors};
use sextant_proto::{InstantSample, QueryFailure};

use super::{
    Added, accepts, any_of,
    cluster::{Union, groups_by_cluster, not_equal, one_of, sets_cluster},
    facts_of,
    fallback::{SCRATCH, clear, fill, read_with_default},
    is_label_function, label_replace, quoted,
};
use crate::{
    CLUSTER_LABEL,
    origin::{
        ORIGIN_LABEL,
        census::{Facts, Round, Topic, fact, label},
    },
};

/// Agents write it for the targets whose series have their own `cluster`, with that value in [`MARKED_CLUSTER`].
const MARKER: &str = "sextant_series_origin";
pub(in crate::origin) const MARKED_CLUSTER: &str = "own_cluster";
/// The metrics that tell the cluster of a `job` and `instance` without a marker.
const TARGETS: &str = "up|target_info";
const UNRECORDED: &str = r#"sextant_cluster="""#;
/// How long a sample shows whose a target is, unless a selector reaches further.
const LOOKBACK_MS: i64 = 5 * 60_000;

fn values(sample: &InstantSample) -> [&str; 4] {
    [METRIC_NAME, CLUSTER_LABEL, "job", MARKED_CLUSTER].map(|name| label(sample, name))
}

impl Round<'_> {
    pub(in crate::origin) async fn infer(&mut self) -> Result<(), QueryFailure> {
        let targets = self.count(&format!("{TARGETS}|{MARKER}"), UNRECORDED).await?;
        let (mut origins, mut marked, mut scraped_elsewhere) =
            (BTreeSet::from([""]), BTreeSet::new(), Vec::new());
        for target in &targets {
            match values(target) {
                ["up", "", job, _] => scraped_elsewhere.push(job),
                [_, "", ..] => {}
                [MARKER, cluster, job, own] => {
                    marked.extend(Some(own).filter(|own| *own != cluster && !own.is_empty()));
                    self.note(Topic::Marked, [cluster, job, own]);
                }
                [_, cluster, job, _] => {
                    origins.insert(cluster);
                    self.note(Topic::Scraped, [cluster, job, ""]);
                }
            }
        }
        for count in self
            .count_inputs(&format!("{UNRECORDED}, cluster!~{}", quoted(&any_of(&origins - &marked))))
            .await?
        {
            let [metric, own, job, _] = values(&count);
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

/// The facts about a selector's series whose own `cluster` has taken the place of this origin, by what shows that it has their target.
#[derive(Default)]
pub(super) struct Displaced<'a> {
    pub marked: Vec<[&'a str; 3]>,
    pub scraped: Vec<[&'a str; 3]>,
}

impl<'a> Displaced<'a> {
    pub fn of(selector: &'a VectorSelector, Added { value: name, facts, .. }: Added<'a>) -> Self {
        let of_cluster = |topic| facts.about(topic, Some(name));
        let mut found = Self::default();
        for fact @ [_, job, own] in facts_of(selector, facts, Topic::Own).filter(|[.., own]| *own != name) {
            let has_job = |topic| of_cluster(topic).any(|[_, known, _]| known == job);
            let is_origin = facts.about(Topic::Scraped, Some(own)).next().is_some();
            if of_cluster(Topic::Marked).any(|marker| marker[1..] == fact[1..]) {
                found.marked.push(fact);
            } else if !is_origin && !job.is_empty() && has_job(Topic::Scraped) && !has_job(Topic::Marked) {
                found.scraped.push(fact);
            }
        }
        found
    }
}

/// The jobs of an expression's results whose own `cluster` is the name of their origin, so that they look as if they had none.
/// The empty job stands for their aggregates.
pub(in crate::origin) fn jobs_named_like_origin<'a>(
    expr: &Expr,
    name: &'a str,
    facts: &'a Facts,
) -> Vec<&'a str> {
    let is_read = |job: &&str| {
        let accepts = |matcher: &Matcher| matcher.name != "job" || matcher.matches(job);
        extract_selectors(expr).iter().any(|matchers| matchers.iter().all(accepts))
    };
    let marked = facts.about(Topic::Marked, Some(name)).filter(|[.., own]| *own == name);
    let mut jobs = Vec::from_iter(marked.map(|[_, job, _]| job).filter(is_read));
    match groups_by_cluster(expr) {
        Some(true) if !jobs.is_empty() => jobs.push(""),
        Some(false) => jobs.clear(),
        _ => {}
    }
    jobs
}

/// Lets label functions read the own label of such jobs, and operators match it with one that a function has set.
pub(super) fn reveal(expr: &mut Expr, name: &str, facts: &Facts) -> Result<(), String> {
    expr.children_mut().into_iter().try_for_each(|child| reveal(child, name, facts))?;
    if is_label_function(expr) {
        let jobs = jobs_named_like_origin(expr, name, facts);
        if !jobs.is_empty() {
            read_with_default(expr, SCRATCH, CLUSTER_LABEL, name, &any_of(jobs))?;
        }
    } else if let Expr::Binary(binary) = expr
        && let Some(matching) = &binary.matching
        && matching.labels.iter().any(|label| label == CLUSTER_LABEL) == matching.on
    {
        let other = match [&mut binary.lhs, &mut binary.rhs].map(sets_cluster) {
            [true, false] => &mut binary.rhs,
            [false, true] => &mut binary.lhs,
            _ => return Ok(()),
        };
        let jobs = jobs_named_like_origin(other, name, facts);
        if !jobs.is_empty() {
            *other = clear(
                &label_replace(
                    &fill(other, SCRATCH, CLUSTER_LABEL, name, &any_of(jobs)),
                    [CLUSTER_LABEL, "$1", SCRATCH, "(.+)"],
                ),
                SCRATCH,
            )?;
        }
    }
    Ok(())
}

impl Union<'_> {
    /// `needs_own`: the leaf selects only series with their own `cluster`.
    pub(super) fn inferred(&self, needs_own: bool) -> Result<Vec<String>, String> {
        let mut parts = self.with_own_cluster()?;
        parts.extend(self.pushed()?);
        parts.extend(self.named_like_origin()?.filter(|_| needs_own && !self.is_literal));
        Ok(parts)
    }

    /// The series that are stored under the cluster's name, except those of other clusters' targets.
    pub(super) fn in_cluster(&self, mut matchers: Vec<Matcher>) -> Result<Vec<String>, String> {
        if accepts(&self.leaf.selector, METRIC_NAME, MARKER) && self.leaf.selector.name.is_none() {
            matchers.push(not_equal(METRIC_NAME, MARKER)?);
        }
        let Some(foreign) = self.unless_foreign()? else {
            return Ok(vec![self.leaf.with(matchers).to_string()]);
        };
        let own = format!("({} {foreign})", self.series(matchers.clone()));
        if !self.is_absence() {
            return Ok(vec![own]);
        }
        // This is always absent, and has the right labels.
        matchers.push(Matcher::equal(CLUSTER_LABEL, ""));
        Ok(vec![self.leaf.with(matchers).to_string(), own])
    }

    /// An operator and operand that remove the targets of other clusters whose own label names this one, if the leaf may have any.
    fn unless_foreign(&self) -> Result<Option<String>, String> {
        let is_foreign = |job: &&str| {
            let mut marked = self.origin.facts.about(Topic::Marked, None);
            marked.any(|[origin, marked, own]| {
                origin != self.origin.value && marked == *job && own == self.origin.value
            })
        };
        let found = facts_of(&self.leaf.selector, self.origin.facts, Topic::Own)
            .filter(|[.., own]| *own == self.origin.value);
        let jobs = Vec::from_iter(found.map(|[_, job, _]| job).filter(is_foreign));
        if jobs.is_empty() {
            return Ok(None);
        }
        let jobs = one_of("job", jobs)?;
        let elsewhere = not_equal(CLUSTER_LABEL, self.origin.value)?;
        let marked = self.meanwhile(vec![
            Matcher::equal(METRIC_NAME, MARKER),
            Matcher::equal(MARKED_CLUSTER, self.origin.value),
            elsewhere,
            jobs.clone(),
        ]);
        // Both clusters may have a target of that name.
        let own = self.meanwhile(vec![
            one_of(METRIC_NAME, TARGETS.split('|'))?,
            Matcher::equal(CLUSTER_LABEL, self.origin.value),
            jobs,
        ]);
        Ok(Some(format!("unless on (job, instance) ({marked} unless on (job, instance) {own})")))
    }

    fn narrowed(&self, more: &[Matcher]) -> String {
        self.series([&self.leaf.selector.matchers[..], more, &[Matcher::equal(ORIGIN_LABEL, "")]].concat())
    }

    fn may_select(&self, [_, job, cluster]: &[&str; 3]) -> bool {
        accepts(&self.leaf.selector, "job", job) && accepts(&self.leaf.selector, CLUSTER_LABEL, cluster)
    }

    /// Series whose own `cluster` has taken the place of their origin. They belong to the cluster that has their target.
    fn with_own_cluster(&self) -> Result<Vec<String>, String> {
        let Displaced { marked, scraped } = Displaced::of(&self.leaf.selector, self.origin);
        let mut parts = Vec::new();
        for (mut found, is_marked) in [(marked, true), (scraped, false)] {
            found.retain(|fact| self.may_select(fact));
            if found.is_empty() {
                continue;
            }
            let (jobs, here) = (
                one_of("job", found.iter().map(|fact| fact[1]))?,
                Matcher::equal(CLUSTER_LABEL, self.origin.value),
            );
            let series =
                self.narrowed(&[jobs.clone(), one_of(CLUSTER_LABEL, found.iter().map(|fact| fact[2]))?]);
            let text = if is_marked {
                format!("{series} and {}", self.markers(vec![here, jobs]))
            } else {
                let targets =
                    self.meanwhile(vec![one_of(METRIC_NAME, TARGETS.split('|'))?, here, jobs.clone()]);
                format!("{series} and on (job, instance) {targets} unless {}", self.markers(vec![jobs]))
            };
            parts.push(self.export(text));
        }
        Ok(parts)
    }

    /// The right side of a set operator that matches series with their markers.
    fn markers(&self, mut matchers: Vec<Matcher>) -> String {
        matchers.push(Matcher::equal(METRIC_NAME, MARKER));
        let markers = format!("group without (cluster) ({})", self.meanwhile(matchers));
        format!(
            "on (cluster, job, instance) {}",
            label_replace(&markers, [CLUSTER_LABEL, "$1", MARKED_CLUSTER, "(.+)"])
        )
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

    /// Series whose own `cluster` is the name of their origin, so that they look as if they had none.
    fn named_like_origin(&self) -> Result<Option<String>, String> {
        let markers = self.origin.facts.about(Topic::Marked, Some(self.origin.value));
        let jobs = Vec::from_iter(
            markers.filter(|fact| fact[2] == self.origin.value && self.may_select(fact)).map(|fact| fact[1]),
        );
        let more = [Matcher::equal(CLUSTER_LABEL, self.origin.value), one_of("job", jobs.iter().copied())?];
        let foreign = self.unless_foreign()?.unwrap_or_default();
        Ok((!jobs.is_empty()).then(|| format!("{} {foreign}", self.narrowed(&more))))
    }
}
