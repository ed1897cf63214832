//! One attempt at a query about a table in a language other than SQL: its view, its memory account, and the plans that it runs.

use std::{
    ops::RangeInclusive,
    sync::{Arc, OnceLock},
};

use datafusion::{
    datasource::provider_as_source,
    execution::{SessionState, SessionStateBuilder},
    logical_expr::{Expr, LogicalPlanBuilder},
    physical_plan::execute_stream,
    prelude::SessionConfig,
};
use datafusion_distributed::DistributedExec;
use futures::{
    StreamExt, TryStreamExt,
    future::{BoxFuture, join_all},
};
use sextant_compile_once::compile_once;
use sextant_limits::TenantLimits;
use sextant_model::ScopedTenant;
use sextant_promql_eval::{CancelFlag, QueryMemory};
use sextant_server::params::now_ns;
use sextant_tables::{Column, Filter, Selection, Table};

use super::{
    Data, Footprint, Need, Provider, Running, Scan, TableData, Unit, distribute_table_scans, table_data,
};
use crate::{
    distribute::with_workers_for_scans,
    engine::{Engine, Share},
    error::QueryError,
    metrics::Language,
    operator::Batches,
    session::{Budget, bounded_session},
    team_pool::TeamId,
};

/// Conditions are evaluated once per distinct value in a batch, so large batches repeat less work.
const BATCH_ROWS: usize = 32 << 10;
/// Such a batch takes at most a sixteenth of the query's memory if rows have this size.
const ROW_BYTES: usize = 512;

pub(crate) struct TableSession {
    pub engine: Engine,
    pub data: Arc<TableData>,
    pub limits: TenantLimits,
    pub memory: QueryMemory,
    share: Share,
    team: Option<TeamId>,
    /// Work that runs without a plan needs none.
    state: OnceLock<SessionState>,
}

/// Runs an admitted query. It is retried with newer manifests, and without other queriers if one fails. The result
/// stays charged until the response has taken its place.
pub(crate) async fn table_query<T, F>(
    engine: &Engine,
    tenants: &[ScopedTenant],
    (table, kind): (Table, Language),
    query: impl FnOnce(TableSession) -> F + Clone + Send + Sync + 'static,
) -> Result<T, QueryError>
where
    T: Footprint + Send + 'static,
    F: Future<Output = Result<T, QueryError>> + Send,
{
    let (this, owned) = (engine.clone(), tenants.to_vec());
    let work = async move {
        let (this, tenants, query) = (&this, &owned, &query);
        let attempt = |share| async move {
            let memory = this.query_memory(tenants);
            Box::pin(query.clone()(TableSession::open(this, tenants, table, memory, share).await?)).await
        };
        let read = || async move {
            match attempt(Share::WithOthers).await {
                Err(QueryError::Worker(reason)) => this.works_alone(&reason),
                done => return done,
            }
            attempt(Share::Alone).await
        };
        let result = this.repeated(tenants, read).await?;
        Ok((this.query_memory(tenants).reserve(result.footprint())?, result))
    };
    let (charge, result) = engine.bounded(tenants, kind, engine.config().timeout, work).await?;
    sextant_server::keep_for_response(charge);
    Ok(result)
}

impl TableSession {
    pub async fn open(
        engine: &Engine,
        tenants: &[ScopedTenant],
        table: Table,
        memory: QueryMemory,
        share: Share,
    ) -> Result<Self, QueryError> {
        let data = table_data(engine, tenants, table, None).await?;
        Ok(Self::new(engine, tenants, data, memory, share))
    }

    pub fn new(
        engine: &Engine,
        tenants: &[ScopedTenant],
        data: Arc<TableData>,
        memory: QueryMemory,
        share: Share,
    ) -> Self {
        let (engine, limits) = (engine.clone(), engine.limits(tenants));
        let share = share.unless_partial(tenants);
        Self { engine, data, limits, memory, share, team: TeamId::of(tenants), state: OnceLock::new() }
    }

    /// Whether other queriers should help with work that costs as much as scanning this many rows.
    pub fn is_heavy(&self, rows: u64) -> bool {
        self.share == Share::WithOthers
            && self.engine.others().is_some_and(|others| others.is_heavy_scan(rows))
    }

    /// Checks the length of a range. The part that lies in the future does not count, so that a search may be open-ended.
    pub fn check_range(&self, range: &RangeInclusive<i64>) -> Result<(), QueryError> {
        let seconds = (*range.end()).min(now_ns()).saturating_sub(*range.start()) / 1_000_000_000;
        match self.limits.max_query_range.get_ms().map(|ms| ms / 1000) {
            Some(longest) if seconds > longest => Err(QueryError::Limit(format!(
                "query range of {seconds} s exceeds limit max_query_range ({longest} s); raise it with the limits key max_query_range"
            ))),
            _ => Ok(()),
        }
    }

    /// Plans and runs `SELECT groups, aggregates FROM table WHERE filter GROUP BY groups`, which reads `columns`.
    #[compile_once]
    pub async fn run_plan(
        &self,
        (selection, units): (Selection, Vec<Unit>),
        columns: Vec<Column>,
        filter: Option<Expr>,
        (groups, aggregates): (Vec<Expr>, Vec<Expr>),
    ) -> Result<Batches, QueryError> {
        let provider = Provider::stored(self.data.clone(), columns, selection, units);
        let mut plan =
            LogicalPlanBuilder::scan(self.data.table.name(), provider_as_source(Arc::new(provider)), None)?;
        if let Some(filter) = filter {
            plan = plan.filter(filter)?;
        }
        let aggregates =
            aggregates.into_iter().enumerate().map(|(index, aggregate)| aggregate.alias(index.to_string()));
        let state = self.state()?;
        let plan = state.create_physical_plan(&plan.aggregate(groups, aggregates)?.build()?).await?;
        let is_shared = plan.is::<DistributedExec>();
        is_shared.then(|| self.engine.metrics().share());
        let batches = execute_stream(plan, state.task_ctx())?;
        Ok(batches.map_err(move |e| if is_shared { QueryError::of_network(e) } else { e.into() }).boxed())
    }

    /// A scan without a plan, which would cost more than a small query.
    pub fn running(
        &self,
        selection: Selection,
        columns: Vec<Column>,
        filters: (Vec<Filter>, Need),
        limit: Option<usize>,
    ) -> Arc<Running> {
        let scan = Scan {
            data: Data::Here(self.data.clone()),
            table: self.data.table,
            units: Vec::new(),
            columns,
            is_sql: false,
            selection,
            predicates: Vec::new(),
            limit,
            partitions: self.threads(),
        };
        Running::new(Arc::new(scan), self.data.clone(), filters, self.batch_rows(), self.memory.clone())
    }

    pub fn threads(&self) -> usize {
        self.engine.config().threads.max(1)
    }

    /// Runs parts of the query side by side, and returns their results in order.
    pub async fn in_parallel<T: Send + 'static>(
        &self,
        mut parts: Vec<BoxFuture<'static, Result<T, QueryError>>>,
    ) -> Result<Vec<T>, QueryError> {
        if parts.len() == 1 {
            return Ok(vec![parts.remove(0).await?]);
        }
        let mut running = Vec::new();
        for part in parts {
            running.push(self.engine.spawned(part));
        }
        // Waiting for all frees their memory before a caller tries again.
        join_all(running).await.into_iter().collect()
    }

    pub fn batch_rows(&self) -> usize {
        (self.memory.limit() / 16 / ROW_BYTES).clamp(256, BATCH_ROWS)
    }

    fn state(&self) -> Result<&SessionState, QueryError> {
        if let Some(state) = self.state.get() {
            return Ok(state);
        }
        // Partial aggregates are small, so merging them in one place is cheaper than a shuffle.
        let config = SessionConfig::new()
            .with_target_partitions(self.engine.partitions_for(self.share, self.engine.config().threads))
            .with_batch_size(self.batch_rows())
            .with_create_default_catalog_and_schema(false)
            .with_round_robin_repartition(false)
            .with_repartition_aggregations(false)
            .set_usize("datafusion.optimizer.max_passes", 1);
        let budget = Arc::new(Budget::new(self.memory.clone(), CancelFlag::default(), 1));
        let mut builder = SessionStateBuilder::new().with_config(config);
        if self.share == Share::WithOthers {
            builder =
                with_workers_for_scans(&self.engine, builder, &budget, self.team, distribute_table_scans)?;
        }
        let state = bounded_session(&self.engine, builder, &budget, self.team)?;
        Ok(self.state.get_or_init(|| state))
    }
}
