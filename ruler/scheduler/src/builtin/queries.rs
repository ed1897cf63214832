//! Runs the queries of a built-in group for the clusters of one part.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use async_trait::async_trait;
use parking_lot::Mutex;
use sextant_model::{ErrorClass, ScopedTenant, TenantId};
use sextant_proto::{
    InstantQuery, InstantSample, QueryClient, QueryFailure, QueryLanguage, RangeSeries, Steps, WriteError,
    WriteFence, WriteRequest, WriteSink, WriteSummary,
};
use sextant_rules::{Rule, RuleGroup};

use super::{
    Part,
    parsed::{Expression, Reads},
    preload::{self, Preloaded},
    prune::needs_any,
    reach::RANGE_MAX,
    share::Share,
    texts::names_cluster,
};
use crate::{keys, messages::Plan, supervisor::Ruler};

/// For this many milliseconds after a preload has failed, each rule makes its own query.
const PRELOAD_PAUSE: i64 = 600_000;
/// Only the built-in rules write the request series. A tenant may also send or record those with other names.
const OWN_PREFIX: &str = "sextant:request_";

/// The queries that make up a result, each with its clusters.
type Pieces = Vec<(Arc<Share>, Arc<str>)>;

/// It splits a query that exceeds a limit, and skips one that cannot have a result. The rules of a small tenant share one read,
/// so their samples must be written through it too.
pub(crate) struct PartQueries {
    ruler: Arc<Ruler>,
    share: Arc<Share>,
    /// The revision of the plan.
    plan: u64,
    silent_since: Option<i64>,
    prepared: Mutex<Vec<Prepared>>,
    preload: Mutex<Preload>,
    has_run: AtomicBool,
}

#[derive(Clone)]
struct Prepared {
    expression: Arc<Expression>,
    /// The result is empty after this time.
    until: i64,
    /// The queries that last succeeded, if any have.
    pieces: Pieces,
}

#[derive(Default)]
struct Preload {
    /// The group that is being evaluated.
    group: Option<Arc<RuleGroup>>,
    /// For each of its rules, the time of its last query if that had no result. A group may catch up on several times.
    empty_at: Vec<Option<i64>>,
    /// Kept until the group writes or its evaluation ends.
    samples: Option<Arc<Preloaded>>,
    failed_at: Option<i64>,
}

impl Preload {
    fn note_result(&mut self, text: &str, empty_at: Option<i64>) {
        let rules = self.group.iter().flat_map(|group| &group.rules);
        for (_, known) in rules.zip(&mut self.empty_at).filter(|(rule, _)| rule.expr == text) {
            *known = empty_at;
        }
    }

    /// Whether an expression needs a series that only this group records, and that it has not recorded at this time.
    fn rules_out(&self, expression: &Expression, time: i64) -> bool {
        let (Some(tree), Some(reads), Some(group)) = (&expression.tree, &expression.reads, &self.group)
        else {
            return false;
        };
        let is_absent = |name: &&str| {
            let recordings = group.rules.iter().zip(&self.empty_at).filter(|(rule, _)| rule.name == *name);
            recordings.map(|(rule, at)| *at == Some(time) && !names_cluster(&rule.expr)).min() == Some(true)
        };
        let own = reads.metrics.iter().map(String::as_str).filter(|name| name.starts_with(OWN_PREFIX));
        needs_any(tree, &Vec::from_iter(own.filter(is_absent)))
    }
}

impl Prepared {
    /// What to preload for it at a time. A longer range would be read for all metrics of the group.
    fn reads(&self, time: i64) -> Option<&Reads> {
        self.expression.reads.as_ref().filter(|reads| time <= self.until && reads.age_max <= RANGE_MAX)
    }
}

impl PartQueries {
    pub fn new(ruler: Arc<Ruler>, part: &Part) -> Self {
        let (prepared, preload, has_run) = Default::default();
        let (share, plan, silent_since) = (part.share.clone(), part.plan, part.silent_since);
        Self { ruler, share, plan, silent_since, prepared, preload, has_run }
    }

    /// Announces the queries of a group's rules, in their order.
    pub fn begin_evaluation(&self, group: &Arc<RuleGroup>) {
        let mut preload = self.preload.lock();
        preload.group = Some(group.clone());
        preload.empty_at = vec![None; group.rules.len()];
    }

    /// Returns whether no rule could have a result any more.
    pub fn end_evaluation(&self) -> bool {
        let mut preload = self.preload.lock();
        *preload = Preload { failed_at: preload.failed_at, ..Preload::default() };
        !self.has_run.swap(false, Relaxed)
    }

    /// Whether a silent tenant lacks the samples that any of these rules would need at these steps. False in doubt.
    pub async fn lacks_inputs(&self, tenant: &ScopedTenant, rules: &[Rule], steps: Steps) -> bool {
        if self.silent_since.is_none() {
            return false;
        }
        let mut running = Vec::from_iter(rules.iter().map(|rule| self.prepare(tenant, &rule.expr)));
        running.retain(|rule| !self.is_over(rule, steps));
        let reads = running.iter().map(|rule| rule.expression.reads.as_ref());
        let Some(reads) = Option::<Vec<_>>::from_iter(reads) else { return false };
        // A tenant that has the inputs must not pay for reading them twice.
        let limits = preload::PROBE_LIMITS;
        let client = &*self.ruler.dependencies.queries;
        // A series of the step before needs a staleness marker at the first one.
        let times = steps.first - steps.interval..=steps.last;
        let found = Preloaded::read(client, tenant, &reads, times, limits).await;
        found.is_some_and(|found| running.iter().all(|rule| found.rules_out(&rule.expression)))
    }

    /// Whether a range query can be skipped.
    fn is_over(&self, rule: &Prepared, steps: Steps) -> bool {
        steps.first > rule.until || self.silent_since > Some(rule.until)
    }

    fn prepare(&self, tenant: &TenantId, text: &str) -> Prepared {
        let mut all = self.prepared.lock();
        if let Some(known) = all.iter().find(|known| *known.expression.text == *text) {
            return known.clone();
        }
        let expression = self.ruler.parsed.expression(text, self.ruler.query_lookback);
        let new = Prepared { until: self.last_result(tenant, &expression), expression, pieces: Vec::new() };
        all.reserve_exact(1);
        all.push(new.clone());
        new
    }

    /// The last time at which an expression can have a result under the plan.
    fn last_result(&self, tenant: &TenantId, expression: &Expression) -> i64 {
        let (Some(since), Some(tree)) = (self.silent_since, &expression.tree) else { return i64::MAX };
        // A copy of the tenant's metrics in each group would take more memory than the rest of the group.
        let present = {
            let (table, key) = (self.ruler.dependencies.store.view(), keys::plan(tenant));
            let plan =
                keys::read::<Plan>(&table, &key).filter(|_| table.revision_of(&key) == Some(self.plan));
            plan.and_then(|plan| plan.present)
        };
        since.saturating_add(self.ruler.reach().of(tree, present.as_ref()))
    }

    fn pieces(&self, rule: Prepared) -> Pieces {
        if !rule.pieces.is_empty() {
            return rule.pieces;
        }
        let text = &rule.expression.text;
        vec![(self.share.clone(), self.share.restrict(text).map_or_else(|| text.clone(), Arc::from))]
    }

    /// The samples of a rule, which are read together with those of the later rules of its group.
    async fn preloaded(&self, tenant: &ScopedTenant, rule: &Prepared, time: i64) -> Option<Arc<Preloaded>> {
        let rest = {
            let (preload, reads) = (self.preload.lock(), rule.reads(time)?);
            if let Some(samples) = preload.samples.as_ref().filter(|samples| samples.covers(reads, time)) {
                return Some(samples.clone());
            }
            // Each part of a divided group would read all clusters.
            if !self.share.is_all() || preload.failed_at.is_some_and(|at| time < at + PRELOAD_PAUSE) {
                return None;
            }
            let rest =
                preload.group.as_ref()?.rules.iter().skip_while(|one| one.expr != *rule.expression.text);
            Some(Vec::from_iter(rest.map(|one| self.prepare(tenant, &one.expr))))
                .filter(|rest| !rest.is_empty())?
        };
        let reads = Vec::from_iter(rest.iter().filter_map(|one| one.reads(time)));
        let client = &*self.ruler.dependencies.queries;
        let samples =
            Preloaded::read(client, tenant, &reads, time..=time, preload::LIMITS).await.map(Arc::new);
        let mut preload = self.preload.lock();
        preload.failed_at = samples.is_none().then_some(time);
        preload.samples.clone_from(&samples);
        samples
    }

    async fn run(
        &self,
        tenant: &ScopedTenant,
        query: InstantQuery<'_>,
    ) -> Result<Vec<InstantSample>, QueryFailure> {
        let rule = self.prepare(tenant, query.text);
        if query.time > rule.until {
            return Ok(Vec::new());
        }
        self.has_run.store(true, Relaxed);
        let expression = rule.expression.clone();
        if self.preload.lock().rules_out(&expression, query.time) {
            return Ok(Vec::new());
        }
        if let Some(preloaded) = self.preloaded(tenant, &rule, query.time).await
            && let Some(mut samples) = preloaded.evaluate(&expression, query.time, self.ruler.query_lookback)
        {
            samples.retain(|sample| self.share.contains(&sample.labels));
            return Ok(samples);
        }
        let (mut open, mut samples, mut pieces) = (self.pieces(rule), Vec::new(), Vec::new());
        let client = self.ruler.builtin_queries.get().unwrap_or(&self.ruler.dependencies.queries);
        while let Some((share, text)) = open.pop() {
            match client.query(tenant, InstantQuery { text: &text, ..query }).await {
                Ok(found) => {
                    samples.extend(found.into_iter().filter(|sample| share.contains(&sample.labels)));
                    pieces.push((share, text));
                }
                Err(failure) => {
                    let halves = share.halves().filter(|_| failure.class == ErrorClass::Unprocessable);
                    for half in halves.ok_or_else(|| failure.clone())? {
                        let text = half.restrict(query.text).ok_or_else(|| failure.clone())?;
                        open.push((Arc::new(half), text.into()));
                    }
                }
            }
        }
        // The text for all clusters is shared with other tenants.
        pieces.retain(|(share, _)| !share.is_all());
        if let Some(rule) =
            self.prepared.lock().iter_mut().find(|one| Arc::ptr_eq(&one.expression, &expression))
        {
            rule.pieces = pieces;
        }
        Ok(samples)
    }
}

#[async_trait]
impl QueryClient for PartQueries {
    async fn query(
        &self,
        tenant: &ScopedTenant,
        query: InstantQuery<'_>,
    ) -> Result<Vec<InstantSample>, QueryFailure> {
        let result = self.run(tenant, query).await;
        let is_empty = result.as_ref().is_ok_and(Vec::is_empty);
        self.preload.lock().note_result(query.text, is_empty.then_some(query.time));
        result
    }

    async fn query_range(
        &self,
        tenant: &ScopedTenant,
        text: &str,
        steps: Steps,
    ) -> Result<Vec<RangeSeries>, QueryFailure> {
        let (rule, mut series) = (self.prepare(tenant, text), Vec::new());
        if self.is_over(&rule, steps) {
            return Ok(series);
        }
        for (share, piece) in self.pieces(rule) {
            let found = self.ruler.dependencies.queries.query_range(tenant, &piece, steps).await;
            if found.as_ref().is_err_and(|failure| failure.class == ErrorClass::Unprocessable) {
                // This finds the pieces that fit, for the retry.
                let query =
                    InstantQuery { language: QueryLanguage::PromQl, text, time: steps.last, window: 0 };
                self.run(tenant, query).await?;
            }
            series.extend(found?.into_iter().filter(|(labels, _)| share.contains(labels)));
        }
        Ok(series)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl WriteSink for PartQueries {
    async fn write(&self, tenant: &ScopedTenant, request: WriteRequest) -> Result<WriteSummary, WriteError> {
        self.preload.lock().samples = None;
        self.ruler.dependencies.samples.write(tenant, request).await
    }

    async fn write_fenced(
        &self,
        tenant: &ScopedTenant,
        request: WriteRequest,
        fence: &WriteFence,
    ) -> Result<WriteSummary, WriteError> {
        self.preload.lock().samples = None;
        self.ruler.dependencies.samples.write_fenced(tenant, request, fence).await
    }
}
