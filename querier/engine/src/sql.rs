//! Read-only SQL over metrics, logs and tables, with one session and one consistent view per query.

pub mod asof;
mod filters;
mod function;
mod groups;
pub mod guard;
mod history;
mod interrupt;
mod joins;
mod labels;
mod logql;
mod logs;
mod logs_task;
mod named_metrics;
mod parse;
mod pruning;
mod registered;
mod regroup;
mod rows;
mod scan;
mod series_task;
mod sort_keys;
mod sqlstate;
mod stages;
mod stand_in;
mod stream;
mod tables;
mod texts;
mod traceql;
pub(crate) mod unordered;
mod usage;

use std::{collections::BTreeSet, sync::Arc};

use arrow_array::{ArrayRef, RecordBatch, StringArray};
use arrow_schema::{Schema, SchemaRef};
use datafusion::{
    common::{
        Result,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    execution::{SessionStateBuilder, context::SQLOptions},
    logical_expr::{Expr, LogicalPlan},
    physical_plan::{
        ExecutionPlan, SendableRecordBatchStream, execute_stream, stream::RecordBatchStreamAdapter,
    },
    prelude::{SessionConfig, SessionContext},
    sql::parser::Statement,
};
use datafusion_distributed::DistributedExec;
use futures::{FutureExt, StreamExt, TryStreamExt};
use sextant_compile_once::compile_once;
use sextant_model::ScopedTenant;
use sextant_promql_eval::CancelFlag;
use sextant_tables::{Table, audit};

pub use self::{
    function::Arguments,
    labels::PlanIn,
    registered::{TableCall, TableFunction},
    rows::compacted,
    stream::{Event, Rows, SqlStream},
};
use self::{
    function::PromqlFunction,
    guard::{batches::guarded, statement::Shape},
    interrupt::Interruptible,
    labels::{LOGS, LabelNames, METRICS},
    logql::LogqlFunction,
    logs::{LogColumns, LogsTable},
    stages::{distribute_scans, merging_on_workers},
    tables::{SeriesTable, TableColumns, TableKind},
    traceql::TraceqlFunction,
};
pub(crate) use self::{
    logs::LogTableScan, logs_task::RowsTask, registered::TableFunctions, scan::SeriesTableExec,
    series_task::ScanTask,
};
pub use crate::{
    catalog::{TABLE_FUNCTIONS, tables, tables_of},
    engine::Share,
};
use crate::{
    dataset::Dataset,
    distribute::{Sharing, with_workers_for_scans},
    engine::{Engine, Nodes},
    error::{QueryError, SqlCause},
    history::RequestReader,
    session::{Budget, bounded_session, time_buckets},
    table::{audit_trail, sql_table, table_data},
    team_pool::TeamId,
};

/// Rows of a batch, unless they are too wide.
const BATCH_ROWS: usize = 8192;
/// Minimum memory per partition of a plan.
const PARTITION_BYTES: usize = 16 << 20;
/// A batch of rows of this size fits an eighth of the memory.
const ROW_BYTES: usize = 2 << 10;
/// Joins leave more room, so that they rarely fail after their first rows were sent.
const JOINED_ROW_BYTES: usize = 16 << 10;

/// The error for any statement other than a read.
pub const READS_ONLY: &str = "only reads are supported (SELECT, EXPLAIN, SHOW, DESCRIBE)";

/// The result of a SQL query.
pub struct SqlAnswer {
    /// The columns.
    pub schema: SchemaRef,
    /// The rows.
    pub batches: Vec<RecordBatch>,
}

/// A planned SQL query. Its schema is known before it runs.
pub struct SqlPlan {
    pub(crate) context: SessionContext,
    pub plan: LogicalPlan,
    adds_nulls: bool,
    /// See [`labels::outer_names`].
    outer_names: Vec<String>,
    budget: Arc<Budget>,
}

/// The tables, functions and limits for one statement.
pub struct SqlSession {
    pub context: SessionContext,
    budget: Arc<Budget>,
}

impl SqlSession {
    /// Plans the statement; anything but a read is rejected.
    #[compile_once]
    pub async fn plan(self, statement: Statement) -> Result<SqlPlan> {
        let plan = sextant_querier_sql::plan(state_of(&self.context), statement).await?;
        crate::session::plan::check(&plan, &self.budget)?;
        let reads =
            SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
        reads.verify_plan(&plan).map_err(|e| {
            SqlCause::NotARead.error(QueryError::BadRequest(format!("{READS_ONLY}: {}", e.strip_backtrace())))
        })?;
        let outer_names = labels::outer_names(&plan)?;
        let config = self.context.copied_config();
        let plan = sextant_querier_sql::keep_fractions(plan)?;
        let plan = sextant_querier_sql::repair(plan)?;
        crate::session::plan::check(&plan, &self.budget)?;
        let adds_nulls = time_buckets::adds_nulls(&plan);
        let plan = sextant_querier_sql::refine(plan, &config)?;
        Ok(SqlPlan { context: self.context, adds_nulls, outer_names, plan, budget: self.budget })
    }
}

/// The settings of one execution of a statement.
#[derive(Clone)]
pub struct Attempt {
    cancel: CancelFlag,
    share: Share,
    batch_rows: usize,
    /// Joins with more estimated rows in their hash table sort their inputs instead.
    hashed_rows_max: Option<usize>,
}

impl Default for Attempt {
    fn default() -> Self {
        Self {
            cancel: CancelFlag::default(),
            share: Share::Alone,
            batch_rows: BATCH_ROWS,
            hashed_rows_max: None,
        }
    }
}

impl SqlPlan {
    /// The schema of the result.
    pub fn schema(&self) -> SchemaRef {
        let schema = self.plan.schema().inner();
        if !self.adds_nulls {
            return schema.clone();
        }
        let fields: Vec<_> =
            schema.fields().iter().map(|field| (**field).clone().with_nullable(true)).collect();
        Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()))
    }

    /// Runs the plan.
    pub async fn stream(self) -> Result<SendableRecordBatchStream, QueryError> {
        Ok(self.execute().await?)
    }

    /// If other queriers take part, an error is [`QueryError::Worker`] unless it is certainly the query's own.
    #[compile_once]
    async fn execute(self) -> Result<SendableRecordBatchStream> {
        let stages = self.stages().await?;
        let state = state_of(&self.context);
        let plan = guarded(self.physical(&self.plan).await?, &self.budget)?;
        let (is_shared, budget) = (plan.exists(|node| Ok(node.is::<DistributedExec>()))?, self.budget);
        if let Some(sharing) = Sharing::of(state.config()).filter(|_| is_shared) {
            sharing.engine.metrics().share();
        }
        let batches = execute_stream(plan.clone(), state.task_ctx())?;
        let schema = batches.schema();
        // The closure also keeps the plan, and with it the guards' charges, until the stream ends.
        let batches = batches.map_err(move |e| {
            let _kept = &plan;
            if is_shared { budget.network_error(e).into() } else { budget.explain(e) }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            schema,
            batches.chain(futures::stream::iter(stages.map(Ok))),
        )))
    }

    async fn physical(&self, plan: &LogicalPlan) -> Result<Arc<dyn ExecutionPlan>> {
        let plan = sextant_querier_sql::physical_plan(state_of(&self.context), plan).await?;
        if plan.is::<DistributedExec>() { merging_on_workers(plan) } else { Ok(plan) }
    }

    /// Whether the session distributes scans although it must not. It turns scalar subqueries into joins, which only
    /// filters and select lists allow, and which would not fail on a second row.
    fn must_run_alone(&self) -> bool {
        let search = |node: &LogicalPlan| {
            // Other queriers do not know this operator.
            if asof::may_become_one(node) {
                return Ok(TreeNodeRecursion::Stop);
            }
            let allows_joins = matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Projection(_));
            node.apply_expressions(|root| {
                let found = root.exists(|expr| {
                    let Expr::ScalarSubquery(query) = expr else { return Ok(false) };
                    let is_one_row = query.subquery.max_rows().is_some_and(|rows| rows <= 1);
                    Ok(query.outer_ref_columns.is_empty() && !(allows_joins && is_one_row))
                })?;
                Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
            })
        };
        Sharing::of(self.context.state_ref().read().config()).is_some()
            && matches!(self.plan.apply_with_subqueries(search), Ok(TreeNodeRecursion::Stop))
    }

    /// Returns an extra `EXPLAIN` row with the distributed plan, if there is one. DataFusion explains only the local
    /// plan.
    async fn stages(&self) -> Result<Option<RecordBatch>, QueryError> {
        let LogicalPlan::Explain(explain) = &self.plan else { return Ok(None) };
        let plan = self.physical(&explain.plan).await?;
        if !plan.is::<DistributedExec>() {
            return Ok(None);
        }
        let text = datafusion_distributed::display_plan_ascii(plan.as_ref(), false);
        let columns: Vec<ArrayRef> = vec![
            Arc::new(StringArray::from(vec!["distributed_plan"])),
            Arc::new(StringArray::from(vec![text])),
        ];
        let row = RecordBatch::try_new(self.schema(), columns);
        row.map(Some).map_err(|e| QueryError::Internal(e.to_string()))
    }
}

/// Plans and runs statements.
#[derive(Clone)]
pub struct SqlRunner {
    pub(crate) engine: Engine,
    pub(crate) functions: TableFunctions,
}

/// Starts one of Sextant's own statements, as a part of a request. It cannot call a registered [`TableFunction`].
pub fn stream_within(request: &RequestReader, sql: &str) -> SqlStream<SchemaRef> {
    let RequestReader { engine, tenants, is_admitted, .. } = request;
    let runner = SqlRunner { engine: engine.clone(), functions: TableFunctions::default() };
    let timeout = (!is_admitted).then_some(engine.config().timeout);
    runner.start_sql(tenants, timeout, (Share::WithOthers, false), runner.planner(tenants, sql, None))
}

impl SqlRunner {
    pub(crate) async fn plan_text(
        &self,
        tenants: &[ScopedTenant],
        sql: &str,
        now: Option<i64>,
        attempt: Attempt,
    ) -> Result<SqlPlan> {
        let (mut statement, shape) = parse::parse(sql)?;
        if let Some(now) = now {
            parse::set_now(&mut statement, now)?;
        }
        let plan = |session: SqlSession| session.plan(statement.clone()).boxed();
        self.plan_statement(tenants, &shape, self.sql_config(), attempt, &plan).await
    }

    /// Starts a statement. If `now` is given, `now()` is that time in Unix milliseconds.
    pub(crate) fn stream_at(
        &self,
        tenants: &[ScopedTenant],
        sql: &str,
        now: Option<i64>,
    ) -> SqlStream<SchemaRef> {
        self.run_sql(
            tenants,
            self.engine.config().timeout,
            Share::WithOthers,
            self.planner(tenants, sql, now),
        )
    }

    fn planner(&self, tenants: &[ScopedTenant], sql: &str, now: Option<i64>) -> stream::Planner<SchemaRef> {
        let request = Arc::new((self.clone(), tenants.to_vec(), sql.to_owned()));
        let planner = move |attempt| {
            let request = request.clone();
            FutureExt::boxed(async move {
                let (runner, tenants, sql) = &*request;
                let plan = runner.plan_text(tenants, sql, now, attempt).await?;
                let schema = plan.schema();
                Ok((plan, schema))
            })
        };
        Box::new(planner)
    }

    /// The session configuration for SQL.
    pub fn sql_config(&self) -> SessionConfig {
        SessionConfig::new()
            .with_target_partitions(self.engine.config().threads)
            .with_information_schema(true)
            .with_default_catalog_and_schema("sextant", "public")
            .set_bool("datafusion.sql_parser.enable_ident_normalization", true)
            // Otherwise `now()` and `timestamptz` would have no zone.
            .set_str("datafusion.execution.time_zone", "UTC")
    }

    /// A session over one view of the tenants' data. It has only the tables that the statement names. If it reads the
    /// catalog, the others are there without data.
    async fn sql_session(
        &self,
        tenants: &[ScopedTenant],
        shape: &Shape,
        config: SessionConfig,
        attempt: Attempt,
        labels: &LabelNames,
    ) -> Result<SqlSession> {
        if let Some(clause) = shape.unsupported {
            return datafusion::common::not_impl_err!("{clause} is not supported");
        }
        let Attempt { cancel, share, mut batch_rows, hashed_rows_max } = attempt;
        let memory = self.engine.query_memory(tenants);
        let budget = Arc::new(Budget::new(memory.clone(), cancel.clone(), shape.size.calls));
        let row_bytes = if shape.joined > 1 { JOINED_ROW_BYTES } else { ROW_BYTES };
        batch_rows = batch_rows.min((memory.limit() / 8 / row_bytes).max(256));
        let stored = Vec::from_iter(Table::all().into_iter().map(Table::name));
        let has_scans = shape.names_any(&["logs", "metrics", "samples"]) || shape.names_any(&stored);
        let share_scans = if has_scans { share } else { Share::Alone };
        let partitions = self
            .engine
            .partitions_for(share_scans, config.target_partitions())
            .min(memory.limit() / PARTITION_BYTES)
            .max(1);
        let mut builder = SessionStateBuilder::new()
            .with_config(config.with_batch_size(batch_rows).with_target_partitions(partitions))
            .with_default_features()
            .with_physical_optimizer_rule(Arc::new(Interruptible(cancel.clone())));
        builder = joins::set_up(builder, &budget, hashed_rows_max);
        if share_scans == Share::WithOthers {
            builder = with_workers_for_scans(
                &self.engine,
                builder,
                &budget,
                TeamId::of(tenants),
                distribute_scans,
            )?;
        }
        let context = SessionContext::new_with_state(bounded_session(
            &self.engine,
            builder,
            &budget,
            TeamId::of(tenants),
        )?);
        let mut columns = shape.columns;
        let tenants_of = |tables: &[&str]| if shape.names_any(tables) { tenants } else { &[] };
        if labels::TABLES[METRICS].iter().any(|table| shape.reads(table)) {
            let tenants = tenants_of(labels::TABLES[METRICS]);
            columns += self.register_metrics(&context, tenants, &labels[METRICS], &budget).await?;
        }
        if labels::TABLES[LOGS].iter().any(|table| shape.reads(table)) {
            columns +=
                self.register_logs(&context, tenants_of(labels::TABLES[LOGS]), &labels[LOGS], cancel).await?;
        }
        for table in Table::all().into_iter().filter(|table| shape.reads(table.name())) {
            columns += table.spec.schema.fields().len();
            let data = table_data(&self.engine, tenants_of(&[table.name()]), table, None).await?;
            context.register_table(table.name(), sql_table(data)?)?;
        }
        if shape.reads(audit::NAME)
            && let Some(trail) = audit_trail(&self.engine, tenants, shape.names_any(&[audit::NAME])).await?
        {
            columns += trail.schema().fields().len();
            context.register_table(audit::NAME, trail)?;
        }
        let charge = Arc::new(memory.charge());
        let reader = || RequestReader {
            engine: self.engine.clone(),
            tenants: tenants.to_vec(),
            memory: charge.clone(),
            is_admitted: true,
        };
        columns += history::register(&context, shape, &self.functions, reader)?;
        columns += usage::register(&context, shape, &self.engine, tenants)?;
        if shape.reads("traceql") {
            context.register_udtf(
                "traceql",
                Arc::new(TraceqlFunction { engine: self.engine.clone(), tenants: tenants.to_vec(), share }),
            );
        }
        // Every relation has a schema of its own, and that of a join repeats those of its inputs.
        budget.charge_plan(shape.size.nodes + columns * shape.size.relations * (2 + shape.joined / 2) / 8)?;
        Ok(SqlSession { context, budget })
    }

    /// Returns the number of label columns.
    async fn register_metrics(
        &self,
        context: &SessionContext,
        tenants: &[ScopedTenant],
        labels: &BTreeSet<String>,
        budget: &Budget,
    ) -> Result<usize, QueryError> {
        let dataset =
            Dataset::open(self.engine.source(), &self.engine.readers(tenants, Nodes::With).await?).await?;
        let labels = Vec::from_iter(labels.iter().cloned());
        let dataset = Arc::new(dataset.limited(self.engine.policy(), budget.memory.clone()));
        let limits = self.engine.select_limits(&self.engine.limits(tenants));
        for (name, kind) in [("metrics", TableKind::Metrics), ("samples", TableKind::Samples)] {
            let columns = TableColumns::new(kind, &labels);
            context.register_table(name, Arc::new(SeriesTable::new(dataset.clone(), columns, limits)))?;
        }
        let columns = TableColumns::new(TableKind::Samples, &labels);
        let promql =
            PromqlFunction::new(self.engine.clone(), tenants.to_vec(), columns, budget.cancel.clone());
        context.register_udtf("promql", Arc::new(promql));
        Ok(labels.len().min(tables::LABEL_COLUMNS_MAX))
    }

    /// Returns the number of label columns.
    async fn register_logs(
        &self,
        context: &SessionContext,
        tenants: &[ScopedTenant],
        labels: &BTreeSet<String>,
        cancel: CancelFlag,
    ) -> Result<usize, QueryError> {
        let view = self.engine.log_view(tenants).await?;
        let columns = labels.len().min(tables::LABEL_COLUMNS_MAX);
        context.register_table("logs", Arc::new(LogsTable::new(view, LogColumns::new(labels))))?;
        let logql = LogqlFunction::new(self.engine.clone(), tenants.to_vec(), labels.clone(), cancel);
        context.register_udtf("logql", Arc::new(logql));
        Ok(columns)
    }
}

/// The state for a statement, whose `now()` is this process's time instead of the system clock's.
fn state_of(context: &SessionContext) -> datafusion::execution::SessionState {
    let mut state = context.state();
    state.execution_props_mut().query_execution_start_time = Some(sextant_model::clock::now().into());
    state
}
