//! The querier: accepts PromQL and SQL queries, runs them within their limits, and returns the results.

mod lanes;
mod limits;
mod retries;
mod slow;
mod threads;
mod turn;

use std::{
    sync::{Arc, Once, OnceLock, Weak},
    time::{Duration, Instant},
};

use self::{lanes::Lanes, slow::SlowQuery};
pub(crate) use self::{
    retries::Retries,
    turn::{AbortOnDrop, CancelOnDrop, without_slot},
};
use crate::{
    config::QuerierConfig,
    dataset::{DataSource, Dataset, ReadObserver, SilentTenants},
    distribute::{Asked, Distribution, Gathered, Workers},
    error::QueryError,
    light::{LightQuestions, QuestionName},
    memory::parsing,
    metrics::{Language, QuerierMetrics},
    promql::{PromSession, QueryState},
    queue::FairQueue,
    result_cache::ResultCache,
    sight::{Nodes, Sights},
};
use datafusion::execution::DiskManager;
use sextant_compile_once::compile_once;
use sextant_limits::LimitsHandle;
use sextant_model::{Gaps, TenantId};
use sextant_promql::{Expr, ValueType};
use sextant_promql_eval::{CancelFlag, EvalContext, EvalParams, QueryKind, QueryResult, plan};
use sextant_storage::{BlockCache, ReadStatsSnapshot};

/// A PromQL query.
#[derive(Clone, Debug)]
pub struct PromQuery {
    /// The expression.
    pub query: String,
    /// Instant or range.
    pub kind: QueryKind,
    /// First evaluation time, milliseconds.
    pub start: i64,
    /// Last evaluation time, milliseconds.
    pub end: i64,
    /// Milliseconds between evaluation times.
    pub step: i64,
    /// The timeout. The configured one applies if this is absent or longer.
    pub timeout: Option<Duration>,
    /// The lookback delta in milliseconds. The configured one applies if this is absent.
    pub lookback: Option<i64>,
    /// Allows the result to omit damaged blocks and the recent data of unavailable shards. The warnings then say so.
    pub partial: bool,
}

/// The result of a PromQL query.
#[derive(Debug)]
pub struct PromAnswer {
    /// The result in columnar form.
    pub result: QueryResult,
    /// Warnings, with positions.
    pub warnings: Vec<String>,
    /// Infos, with positions.
    pub infos: Vec<String>,
    /// Query statistics.
    pub stats: QueryStats,
}

/// Query statistics: timings, and sample counts as in Prometheus.
#[derive(Clone, Debug, Default)]
pub struct QueryStats {
    /// Time spent waiting for admission.
    pub queue: Duration,
    /// Parsing, planning and loading the manifests.
    pub preparation: Duration,
    /// Reading and evaluating.
    pub inner_eval: Duration,
    /// Sorting the series of a range query's result.
    pub result_sort: Duration,
    /// Total time.
    pub total: Duration,
    /// Samples that the selectors used, counted once per step that used them.
    pub total_samples: u64,
    /// The same count per evaluation time in milliseconds. Empty unless requested.
    pub samples_per_step: Vec<(i64, u64)>,
    /// The peak number of samples in memory.
    pub peak_samples: u64,
    /// The number of blocks in the manifests, whether read or not.
    pub blocks: usize,
    /// Statistics of block reads.
    pub storage: ReadStatsSnapshot,
    /// Steps that came from the result cache.
    pub cached_steps: usize,
}

/// The querier; clones share everything.
#[derive(Clone)]
pub struct Querier {
    inner: Arc<Inner>,
    pub(crate) purpose: Purpose,
    is_lazy: bool,
    pub(crate) functions: crate::sql::TableFunctions,
}

/// Each has its own slots and queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Requests,
    /// They also have a reserve of threads and memory.
    Rules,
    /// A ruler's range queries. An evaluation waits for them, but they are too heavy for the rules' reserve.
    Backfills,
}

pub(crate) struct Inner {
    source: DataSource,
    limits: LimitsHandle,
    config: QuerierConfig,
    session: PromSession,
    queue: FairQueue,
    rule_queue: FairQueue,
    backfill_queue: FairQueue,
    light: LightQuestions,
    sights: Sights,
    silent: SilentTenants,
    results: ResultCache,
    /// Set if there are other queriers.
    distribution: Option<Arc<Distribution>>,
    metrics: QuerierMetrics,
    spill: OnceLock<Arc<DiskManager>>,
    read_observer: OnceLock<ReadObserver>,
    lanes: Lanes,
}

impl Querier {
    /// Creates a querier with its own threads, so that heavy queries do not delay writes.
    pub fn new(source: DataSource, limits: LimitsHandle, config: QuerierConfig) -> std::io::Result<Self> {
        Self::with_workers(source, limits, config, None)
    }

    /// Like [`Self::new`], for one of several queriers that share heavy queries.
    pub fn with_workers(
        source: DataSource,
        limits: LimitsHandle,
        config: QuerierConfig,
        workers: Option<Workers>,
    ) -> std::io::Result<Self> {
        let lanes = Lanes::start(config.threads)?;
        let session = PromSession::new(config.threads);
        let [queue, rule_queue, backfill_queue] =
            [(); 3].map(|()| FairQueue::new(config.max_concurrent).watching(&source));
        let metrics = QuerierMetrics::default();
        let distribution = workers.map(|w| Arc::new(Distribution::new(w, config.distribute_samples)));
        Ok(Self {
            purpose: Purpose::Requests,
            is_lazy: false,
            functions: Default::default(),
            inner: Arc::new(Inner {
                source,
                limits,
                config,
                session,
                queue,
                rule_queue,
                backfill_queue,
                light: LightQuestions::default(),
                sights: Sights::default(),
                silent: SilentTenants::default(),
                results: ResultCache::default(),
                distribution,
                metrics,
                spill: OnceLock::new(),
                read_observer: OnceLock::new(),
                lanes,
            }),
        })
    }

    pub(crate) fn of(inner: Arc<Inner>) -> Self {
        Self { inner, purpose: Purpose::Requests, is_lazy: false, functions: Default::default() }
    }

    /// The same querier for the ruler, whose reads do not wait behind those of clients.
    #[must_use]
    pub fn for_rules(&self) -> Self {
        Self { purpose: Purpose::Rules, ..self.clone() }
    }

    /// The same querier, in which PromQL skips the right side of a binary operator if the left one is empty and so decides the result.
    /// That saves most reads of an alert that does not fire. But unlike in Prometheus, an error of that side then goes unseen.
    #[must_use]
    pub fn lazy(self) -> Self {
        Self { is_lazy: true, ..self }
    }

    pub(crate) fn downgrade(&self) -> Weak<Inner> {
        Arc::downgrade(&self.inner)
    }

    pub(crate) fn source(&self) -> &DataSource {
        &self.inner.source
    }

    pub(crate) fn spill(&self) -> &OnceLock<Arc<DiskManager>> {
        &self.inner.spill
    }

    pub(crate) fn read_observer(&self) -> &OnceLock<ReadObserver> {
        &self.inner.read_observer
    }

    pub(crate) fn sights(&self) -> &Sights {
        &self.inner.sights
    }

    pub(crate) fn silent_tenants(&self) -> &SilentTenants {
        &self.inner.silent
    }

    pub(crate) fn result_cache(&self) -> &ResultCache {
        &self.inner.results
    }

    pub(crate) fn session(&self) -> &PromSession {
        &self.inner.session
    }

    pub(crate) fn distribution(&self) -> Option<Arc<Distribution>> {
        self.inner.distribution.clone()
    }

    /// The configuration.
    pub fn config(&self) -> &QuerierConfig {
        &self.inner.config
    }

    /// The block cache.
    pub fn cache(&self) -> &BlockCache {
        &self.inner.source.cache
    }

    /// The querier's own metrics.
    pub fn metrics(&self) -> &QuerierMetrics {
        &self.inner.metrics
    }

    /// One consistent view of the tenants' data.
    pub async fn dataset(&self, tenants: &[TenantId]) -> Result<Arc<Dataset>, QueryError> {
        let tenants = &self.readers(tenants, Nodes::With).await?;
        Ok(Arc::new(
            Dataset::open(&self.inner.source, tenants).await?.limited(self, self.query_memory(tenants)),
        ))
    }

    /// Runs a PromQL query.
    pub async fn promql(&self, tenants: &[TenantId], query: PromQuery) -> Result<PromAnswer, QueryError> {
        self.promql_counted(tenants, query, false).await
    }

    /// Runs a PromQL query. With `per_step`, samples are also counted per step.
    #[compile_once]
    pub async fn promql_counted(
        &self,
        tenants: &[TenantId],
        query: PromQuery,
        per_step: bool,
    ) -> Result<PromAnswer, QueryError> {
        let asked = Instant::now();
        let timeout = query.timeout.unwrap_or(self.inner.config.timeout).min(self.inner.config.timeout);
        let this = self.clone();
        let asking = tenants;
        let tenants = tenants.to_vec();
        let cancel = CancelFlag::default();
        let guard = CancelOnDrop(cancel.clone());
        let number = self.inner.light.number(QuestionName::of(&tenants, &query));
        let work = Box::pin(async move {
            let queue = asked.elapsed();
            let mut answer = this.promql_inner(&tenants, &query, cancel, per_step).await?;
            answer.stats.queue = queue;
            Ok(answer)
        });
        let mut answer = if self.inner.light.has(number) {
            self.bounded_here(asking, Language::PromQl, timeout, work).await
        } else {
            self.bounded(asking, Language::PromQl, timeout, work).await
        };
        drop(guard);
        let took = answer.as_ref().map_or(Duration::MAX, |a| a.stats.preparation + a.stats.inner_eval);
        self.inner.light.note(number, took);
        if let Ok(answer) = &mut answer {
            answer.stats.total = asked.elapsed();
        }
        answer
    }

    /// Runs a PromQL query inside a query that is already admitted.
    pub(crate) async fn promql_inner(
        &self,
        tenants: &[TenantId],
        query: &PromQuery,
        cancel: CancelFlag,
        per_step: bool,
    ) -> Result<PromAnswer, QueryError> {
        self.promql_part(tenants, query, cancel, per_step, Some(&Once::new())).await
    }

    /// Like [`Self::promql_inner`]. Without `noted`, the caller reports the reads.
    pub(crate) async fn promql_part(
        &self,
        tenants: &[TenantId],
        query: &PromQuery,
        cancel: CancelFlag,
        per_step: bool,
        noted: Option<&Once>,
    ) -> Result<PromAnswer, QueryError> {
        let allowed = (query.partial && Gaps::of(tenants).is_none()).then(|| Gaps::allow(tenants));
        let tenants = allowed.as_deref().unwrap_or(tenants);
        let read = || async {
            let attempt = Attempt { tenants, query, cancel: &cancel, per_step, noted };
            match Box::pin(self.attempt(&attempt, true)).await {
                // Another querier is down, hangs, or runs a different release. Retry locally.
                Err(QueryError::Worker(reason)) => {
                    self.works_alone(&reason);
                    Box::pin(self.attempt(&attempt, false)).await
                }
                done => done,
            }
        };
        self.repeated(tenants, read).await
    }

    /// Records that a query is retried without other queriers.
    pub(crate) fn works_alone(&self, reason: &str) {
        tracing::warn!(reason, "distributed query failed, retrying locally");
        self.metrics().unshare();
        self.distribution().iter().for_each(|d| d.reconnect());
    }

    /// Runs one attempt on the current manifests. With `share`, it may be distributed.
    async fn attempt(&self, attempt: &Attempt<'_>, share: bool) -> Result<PromAnswer, QueryError> {
        let begun = Instant::now();
        let query = attempt.query;
        let Prepared { plan, state, params } = self.plan(attempt).await?;
        let _log = SlowQuery::watch(self, attempt.tenants, query, &plan, &state, begun);
        let gathered = if share {
            let asked = Asked { query, params: &params, limits: state.limits, per_step: attempt.per_step };
            self.gathered(&plan, &state, &asked).await?
        } else {
            Gathered::new()
        };
        let preparation = begun.elapsed();
        let session = &self.inner.session;
        let result = if gathered.is_empty() {
            session.run(&plan, &state).await?
        } else {
            session.run_shared(self, &plan, &state, &gathered).await?
        };
        let context = &state.context;
        let by_step = context.touched_samples_per_step();
        let peak = if gathered.is_empty() { context.peak_of(&plan) } else { context.peak_samples() };
        let (mut blocks, mut storage) = (state.dataset.block_count(), state.dataset.stats.snapshot());
        // The reads of a shared index would tell whether a label value exists outside the scope.
        if state.dataset.tenants().any(|tenant| tenant.scope().is_some()) {
            let read = std::mem::take(&mut storage);
            (blocks, storage.series, storage.samples) = (0, read.series, read.samples);
        }
        let stats = QueryStats {
            preparation,
            inner_eval: begun.elapsed().saturating_sub(preparation + context.sort_time()),
            result_sort: context.sort_time(),
            total_samples: context.touched_samples() as u64,
            samples_per_step: by_step
                .into_iter()
                .enumerate()
                .map(|(i, n)| (query.start.saturating_add(query.step.saturating_mul(i as i64)), n))
                .collect(),
            peak_samples: peak as u64,
            blocks,
            storage,
            ..QueryStats::default()
        };
        let annotations = &context.annotations;
        let mut warnings = annotations.warnings(&query.query);
        warnings.extend(Gaps::warnings_of(attempt.tenants));
        let mut infos = annotations.infos(&query.query);
        infos.extend(state.dataset.downsampling_info(&plan.selects));
        Ok(PromAnswer { result, warnings, infos, stats })
    }

    async fn plan(&self, attempt: &Attempt<'_>) -> Result<Prepared, QueryError> {
        let &Attempt { tenants, query, cancel, per_step, noted } = attempt;
        let parsed = self.query_memory(tenants).charge();
        let expr: Expr = parsing(&parsed, query.query.len(), || sextant_promql::parse_expr(&query.query))?
            .map_err(|e| QueryError::BadRequest(format!("invalid parameter \"query\": {e}")))?;
        if query.kind == QueryKind::Range
            && !matches!(expr.value_type(), ValueType::Scalar | ValueType::Vector)
        {
            return Err(QueryError::BadRequest(format!(
                "invalid parameter \"query\": invalid expression type \"{}\" for range query, must be Scalar or instant Vector",
                expr.value_type().documented()
            )));
        }
        let limits = self.limits(tenants);
        if let (Some(longest), QueryKind::Range) = (limits.max_query_range.get_ms(), query.kind)
            && query.end.saturating_sub(query.start) > longest
        {
            return Err(QueryError::Limit(format!(
                "query range of {} s exceeds limit max_query_range ({} s); raise it with the limits key max_query_range",
                query.end.saturating_sub(query.start) / 1000,
                longest / 1000
            )));
        }
        let config = &self.inner.config;
        let select_limits = self.select_limits(&limits);
        let params = EvalParams {
            kind: query.kind,
            start_ms: query.start,
            end_ms: query.end,
            step_ms: query.step,
            lookback_ms: query.lookback.unwrap_or(config.lookback.as_millis() as i64),
            max_samples: select_limits.samples_max,
            // The limit is on the steps between the first and the last point, as in Prometheus.
            max_steps: config.max_steps + 1,
            ..EvalParams::instant(query.start)
        };
        let plan = parsing(&parsed, 0, || plan(&expr, &params))??;
        noted.inspect(|once| once.call_once(|| self.note_selectors(tenants, &plan.selector_ranges)));
        // Without a selector, the query needs no manifest and so no object store.
        let read = if plan.selects.is_empty() { &[] } else { tenants };
        let nodes = Nodes::for_selects(&plan.selects);
        let read = &self.readers(read, nodes).await?;
        let dataset = Dataset::open(&self.inner.source, read).await?.limited(self, parsed.memory().clone());
        let dataset = Arc::new(dataset);
        let mut context = EvalContext::new(select_limits.samples_max).with_cancel(cancel.clone());
        if per_step {
            context = context.with_step_counts(params.steps());
        }
        let mut state = QueryState::new(dataset, context, select_limits, &plan.root);
        state.is_lazy = self.is_lazy;
        let state = Arc::new(state);
        let plan_bytes = parsed.bytes();
        drop(parsed);
        state.held.grow(plan_bytes)?;
        Ok(Prepared { plan, state, params })
    }

    /// Returns the plan of a PromQL query as text. With `run`, executes it and adds the rows and bytes of each
    /// operator.
    #[compile_once]
    pub async fn explain(
        &self,
        tenants: &[TenantId],
        query: PromQuery,
        run: bool,
    ) -> Result<String, QueryError> {
        let this = self.clone();
        let asking = tenants;
        let tenants = tenants.to_vec();
        let cancel = CancelFlag::default();
        let _guard = CancelOnDrop(cancel.clone());
        let work = async move {
            let attempt =
                Attempt { tenants: &tenants, query: &query, cancel: &cancel, per_step: false, noted: None };
            this.repeated(&tenants, || Box::pin(this.explain_attempt(&attempt, run))).await
        };
        self.bounded(asking, Language::PromQl, self.inner.config.timeout, work).await
    }

    async fn explain_attempt(&self, attempt: &Attempt<'_>, run: bool) -> Result<String, QueryError> {
        let Prepared { plan, state, params } = self.plan(attempt).await?;
        let asked = Asked { query: attempt.query, params: &params, limits: state.limits, per_step: false };
        let gathered = Box::pin(self.gathered(&plan, &state, &asked)).await?;
        let session = &self.inner.session;
        match (gathered.is_empty(), run) {
            (false, _) => Box::pin(session.explain_shared(self, &plan, &state, &gathered, run)).await,
            (true, true) => Ok(session.explain(&plan, &state).await? + &state.dataset.describe_rollups()),
            (true, false) => Ok(session.describe(&plan, &state)),
        }
    }
}

/// The inputs of one attempt to run a query.
struct Attempt<'a> {
    tenants: &'a [TenantId],
    query: &'a PromQuery,
    cancel: &'a CancelFlag,
    per_step: bool,
    /// Keeps a retry from reporting its reads again.
    noted: Option<&'a Once>,
}

/// A query that is ready to run.
struct Prepared {
    plan: sextant_promql_eval::Plan,
    state: Arc<QueryState>,
    params: EvalParams,
}
