//! Finds the metrics that need more than a matcher on their origin. Few do, so the queries of all others stay as cheap as written.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use sextant_model::{ErrorClass, Labels, METRIC_NAME};
use sextant_proto::{InstantSample, QueryFailure};

use super::{
    ORIGIN_LABEL, OWN_CLUSTER,
    rewrite::{any_of, quoted},
};
use crate::{CLUSTER_LABEL, Environment, Obstacle};

/// A census is repeated at the interval of the groups that use it, within these bounds.
const PAUSE_MS_MIN: i64 = 5000;
const PAUSE_MS_MAX: i64 = 60_000;
/// Lengthens the pause after a large census.
const PAUSE_MS_PER_SERIES: f64 = 2.0;
/// Range selectors still read the series that have ended.
const MEMORY_MS: i64 = 24 * 3_600_000;
/// Templates can make up any number of names. Beyond this many, a census starts over.
const PATTERNS_MAX: usize = 20_000;

/// What the three texts of a fact are.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    /// A metric, a job, and the own `cluster` of series on which this origin is recorded.
    Recorded(String),
    /// A metric, a job, and the `exported_cluster` of series of this origin.
    Exported(String),
    /// A cluster, and a job that it has targets of.
    Scraped,
    /// A metric, a job, and a `cluster` that may not be its origin.
    Own,
    /// A metric and a job that exist only without a cluster, and that nobody scrapes.
    Pushed,
    /// A metric and a job, some of whose series have another value in this external label.
    Foreign(String),
}

pub(super) type Fact = (Topic, [String; 3]);

pub(super) fn fact(topic: Topic, texts: [&str; 3]) -> Fact {
    (topic, texts.map(str::to_owned))
}

#[derive(Default)]
pub(super) struct Facts(BTreeSet<Fact>);

impl Facts {
    /// The facts of a topic, with this first text if one is given.
    pub fn about<'a>(&'a self, topic: Topic, first: Option<&'a str>) -> impl Iterator<Item = [&'a str; 3]> {
        let from = self.0.range(fact(topic.clone(), [first.unwrap_or(""), "", ""])..);
        let found =
            from.take_while(move |(of, texts)| *of == topic && first.is_none_or(|first| texts[0] == first));
        found.map(|(_, texts)| texts.each_ref().map(String::as_str))
    }
}

pub(super) struct Census {
    /// The external labels of a server. Without any, it is about clusters.
    added: Labels,
    /// The query offset of its groups, whose samples may arrive that late.
    offset: i64,
    state: Mutex<State>,
    /// When each fact last held. Whoever has the lock takes the census.
    seen_at: tokio::sync::Mutex<BTreeMap<Fact, i64>>,
}

/// The facts, and why they may be incomplete. They are replaced only by different ones.
type Findings = (Arc<Facts>, Option<String>);

#[derive(Default)]
struct State {
    /// Regular expressions for the metrics that rules read.
    wanted: BTreeSet<String>,
    /// Those of the last census.
    covered: BTreeSet<String>,
    taken_at: i64,
    pause_ms: i64,
    findings: Findings,
}

impl Census {
    pub fn new(added: Labels, offset: i64) -> Self {
        Self { added, offset, state: Mutex::default(), seen_at: Default::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn include(&self, patterns: &[String]) {
        let wanted = &mut self.state().wanted;
        if wanted.len() > PATTERNS_MAX {
            wanted.clear();
        }
        wanted.extend(patterns.iter().cloned());
    }

    /// The last findings if they cover some metrics, and whether they are recent.
    fn known(&self, patterns: &[String], interval: i64, time: i64) -> Option<(Findings, bool)> {
        let State { covered, taken_at, pause_ms, findings, .. } = &*self.state();
        let pause_ms = interval.max(*pause_ms).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX);
        // A group that is late has an earlier time. One that is much earlier shows that the clock was wrong.
        let is_recent = (-10 * PAUSE_MS_MAX..pause_ms).contains(&(time - taken_at));
        patterns.iter().all(|pattern| covered.contains(pattern)).then(|| (findings.clone(), is_recent))
    }

    /// What is known about some metrics. Only a caller with new metrics waits for another's census, or fails in an outage.
    pub async fn findings(
        &self,
        patterns: &[String],
        environment: &Environment,
        time: i64,
    ) -> Result<Findings, QueryFailure> {
        let time = time - self.offset;
        let known = || self.known(patterns, environment.interval, time);
        if let Some((findings, is_recent)) = known() {
            let Some(Ok(mut seen_at)) = (!is_recent).then(|| self.seen_at.try_lock()) else {
                return Ok(findings);
            };
            return Ok(self.take(&mut seen_at, environment, time).await.unwrap_or(findings));
        }
        let mut seen_at = self.seen_at.lock().await;
        if let Some((findings, _)) = known() {
            return Ok(findings);
        }
        self.include(patterns);
        self.take(&mut seen_at, environment, time).await
    }

    async fn take(
        &self,
        seen_at: &mut BTreeMap<Fact, i64>,
        environment: &Environment,
        time: i64,
    ) -> Result<Findings, QueryFailure> {
        let patterns = self.state().wanted.clone();
        let mut round = Round { environment, time, patterns: &patterns, seen_at, series: 0.0 };
        let taken =
            if self.added.is_empty() { round.clusters().await } else { round.server(&self.added).await };
        let state = &mut *self.state();
        (state.taken_at, state.pause_ms) = (time, (round.series * PAUSE_MS_PER_SERIES) as i64);
        let (facts, problem) = &mut state.findings;
        *problem = match taken {
            // A census that is too large to finish must not stop the rules.
            Err(failure)
                if failure.class != ErrorClass::Timeout && Obstacle::Query.of(failure.class).is_some() =>
            {
                return Err(failure);
            }
            Err(failure) => {
                Some(format!("cannot find the origin of all series, so some may be missing: {failure}"))
            }
            Ok(()) => None,
        };
        seen_at.retain(|_, at| time - *at < MEMORY_MS);
        if !seen_at.keys().eq(&facts.0) {
            *facts = Arc::new(Facts(seen_at.keys().cloned().collect()));
        }
        state.covered = patterns;
        Ok(state.findings.clone())
    }
}

/// The queries of one census.
pub(super) struct Round<'a> {
    environment: &'a Environment,
    pub time: i64,
    patterns: &'a BTreeSet<String>,
    pub seen_at: &'a mut BTreeMap<Fact, i64>,
    /// How many it has read.
    series: f64,
}

impl Round<'_> {
    pub fn note(&mut self, topic: Topic, texts: [&str; 3]) {
        self.seen_at.insert(fact(topic, texts), self.time);
    }

    pub async fn count(&mut self, metrics: &str, matchers: &str) -> Result<Vec<InstantSample>, QueryFailure> {
        let text = format!(
            "count by (__name__, cluster, job, {ORIGIN_LABEL}, {OWN_CLUSTER}) ({{__name__=~{}, {matchers}}})",
            quoted(metrics)
        );
        let counts = self.environment.promql(&text, self.time).await?;
        self.series += counts.iter().map(|count| count.value).sum::<f64>();
        Ok(counts)
    }

    /// Counts among the metrics that rules read. Plain names have a query of their own, which needs no scan of the index.
    pub async fn count_inputs(&mut self, matchers: &str) -> Result<Vec<InstantSample>, QueryFailure> {
        let (names, others): (Vec<_>, Vec<_>) =
            self.patterns.iter().map(String::as_str).partition(|pattern| !pattern.contains(['(', '\\']));
        let mut counts = Vec::new();
        for patterns in [names, others].iter().filter(|patterns| !patterns.is_empty()) {
            counts.extend(self.count(&patterns.join("|"), matchers).await?);
        }
        Ok(counts)
    }

    async fn server(&mut self, added: &Labels) -> Result<(), QueryFailure> {
        for (name, value) in added {
            for count in
                self.count_inputs(&format!("{}!~{}", quoted(name), quoted(&any_of([value, ""])))).await?
            {
                self.note(
                    Topic::Foreign(name.to_owned()),
                    [count.labels.metric_name(), label(&count, "job"), ""],
                );
            }
        }
        Ok(())
    }

    async fn clusters(&mut self) -> Result<(), QueryFailure> {
        for count in self.count_inputs(&format!(r#"{OWN_CLUSTER}!="""#)).await? {
            let [metric, job, origin, own] =
                [METRIC_NAME, "job", CLUSTER_LABEL, OWN_CLUSTER].map(|name| label(&count, name));
            self.note(Topic::Exported(origin.to_owned()), [metric, job, own]);
        }
        // A confined group reads nothing outside its `cluster`.
        if self.environment.tenant.scope().is_some() {
            return Ok(());
        }
        for count in self.count_inputs(&format!(r#"{ORIGIN_LABEL}!="""#)).await? {
            let [metric, job, origin, own] =
                [METRIC_NAME, "job", ORIGIN_LABEL, CLUSTER_LABEL].map(|name| label(&count, name));
            if own != origin {
                self.note(Topic::Recorded(origin.to_owned()), [metric, job, own]);
            }
        }
        self.infer().await
    }
}

pub(super) fn label<'a>(sample: &'a InstantSample, name: &str) -> &'a str {
    sample.labels.get(name).unwrap_or("")
}
