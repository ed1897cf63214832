//! SQL over the signals: read-only, one session per question over one consistent view.

mod filters;
mod function;
mod interrupt;
mod logql;
mod logs;
mod rows;
mod scan;
mod tables;

use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch, StringArray};
use arrow_schema::SchemaRef;
use datafusion::{
    execution::{SessionStateBuilder, context::SQLOptions, runtime_env::RuntimeEnvBuilder},
    logical_expr::LogicalPlan,
    physical_plan::SendableRecordBatchStream,
    prelude::{SessionConfig, SessionContext},
};
use datafusion_distributed::DistributedExec;
use sextant_model::TenantId;
use sextant_promql_eval::CancelFlag;
use sextant_proto::SelectLimits;

pub(crate) use self::{
    filters::ScanFilter,
    interrupt::Watched,
    logs::{map_column, map_type},
    scan::{SeriesTableExec, View},
    tables::{TableColumns, TableKind},
};
use self::{
    function::PromqlFunction,
    interrupt::Interruptible,
    logql::LogqlFunction,
    logs::{LogColumns, LogsTable},
    tables::SeriesTable,
};
use crate::{
    dataset::Selection,
    engine::{CancelOnDrop, Querier},
    error::QueryError,
    metrics::Language,
};

/// The tables that a question can name.
pub(crate) const TABLES: [&str; 3] = ["logs", "metrics", "samples"];

/// Whether a question may read log lines, or list the tables: only then are the log blocks opened for their labels.
pub(crate) fn may_read_logs(sql: &str) -> bool {
    let sql = sql.to_ascii_lowercase();
    ["log", "information_schema", "pg_", "show", "desc"].iter().any(|word| sql.contains(word))
}

/// An answer to a SQL question.
pub struct SqlAnswer {
    /// The columns.
    pub schema: SchemaRef,
    /// The rows.
    pub batches: Vec<RecordBatch>,
}

/// A planned SQL question: its schema is known before it runs.
pub struct SqlPlan {
    context: SessionContext,
    plan: LogicalPlan,
}

/// Who may work on a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Share {
    /// This querier.
    Alone,
    /// Others too, where it is heavy.
    WithOthers,
}

impl SqlPlan {
    /// The answer's columns.
    pub fn schema(&self) -> SchemaRef {
        self.plan.schema().inner().clone()
    }

    /// Runs the plan.
    pub async fn stream(self) -> Result<SendableRecordBatchStream, QueryError> {
        let frame = self.context.execute_logical_plan(self.plan).await?;
        Ok(frame.execute_stream().await?)
    }

    /// All rows. An error of a plan that others worked on is [`QueryError::Worker`] unless it is certainly the question's.
    async fn collect(self) -> Result<Vec<RecordBatch>, QueryError> {
        let stages = self.stages().await?;
        let frame = self.context.execute_logical_plan(self.plan).await?;
        let context = Arc::new(frame.task_ctx());
        let plan = frame.create_physical_plan().await?;
        let is_shared = plan.is::<DistributedExec>();
        let batches = datafusion::physical_plan::collect(plan, context).await;
        let batches = batches.map_err(|e| if is_shared { QueryError::of_network(e) } else { e.into() })?;
        Ok(batches.into_iter().chain(stages).collect())
    }

    /// For `EXPLAIN` a row more where several queriers would work: DataFusion explains what one does.
    async fn stages(&self) -> Result<Option<RecordBatch>, QueryError> {
        let LogicalPlan::Explain(explain) = &self.plan else { return Ok(None) };
        let plan = self.context.state().create_physical_plan(&explain.plan).await?;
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

impl Querier {
    /// Plans a SQL question; anything but a read is refused.
    pub async fn sql_plan(&self, tenants: &[TenantId], sql: &str) -> Result<SqlPlan, QueryError> {
        self.sql_plan_until(tenants, sql, CancelFlag::default(), Share::Alone).await
    }

    async fn sql_plan_until(
        &self,
        tenants: &[TenantId],
        sql: &str,
        cancel: CancelFlag,
        share: Share,
    ) -> Result<SqlPlan, QueryError> {
        crate::postgres::refuse_deep(sql)?;
        let context = self.sql_session(tenants, sql, self.sql_config(), cancel, share).await?;
        let plan = context.state().create_logical_plan(sql).await?;
        read_only(&plan)?;
        Ok(SqlPlan { context, plan })
    }

    /// Answers a SQL question.
    pub async fn sql(&self, tenants: &[TenantId], sql: &str) -> Result<SqlAnswer, QueryError> {
        let asking = tenants;
        let (this, tenants, sql) = (self.clone(), tenants.to_vec(), sql.to_owned());
        let cancel = CancelFlag::default();
        let _guard = CancelOnDrop(cancel.clone());
        let work = async move {
            let attempt = async |share| {
                let plan = this.sql_plan_until(&tenants, &sql, cancel.clone(), share).await?;
                Ok(SqlAnswer { schema: plan.schema(), batches: plan.collect().await? })
            };
            let read = || async {
                match Box::pin(attempt(Share::WithOthers)).await {
                    Err(QueryError::Worker(reason)) => {
                        this.works_alone(&reason);
                        Box::pin(attempt(Share::Alone)).await
                    }
                    done => done,
                }
            };
            this.repeated(&tenants, read).await
        };
        self.bounded(asking, Language::Sql, self.config().timeout, work).await
    }

    /// How SQL is planned and run.
    pub(crate) fn sql_config(&self) -> SessionConfig {
        SessionConfig::new()
            .with_target_partitions(self.config().threads)
            .with_information_schema(true)
            .with_default_catalog_and_schema("sextant", "public")
            .set_bool("datafusion.sql_parser.enable_ident_normalization", true)
    }

    /// A session with the tables and functions that a question may name, over one view of the tenants' data. `cancel` ends what runs
    /// in it.
    pub(crate) async fn sql_session(
        &self,
        tenants: &[TenantId],
        sql: &str,
        config: SessionConfig,
        cancel: CancelFlag,
        share: Share,
    ) -> Result<SessionContext, QueryError> {
        let dataset = self.dataset(tenants).await?;
        let tenant_limits = self.limits(tenants);
        let limits = self.select_limits(&tenant_limits);
        let memory = match tenant_limits.max_query_memory_bytes as usize {
            0 => self.config().sql_memory_bytes,
            most => most.min(self.config().sql_memory_bytes),
        };
        let everything = Selection {
            matchers: Vec::new(),
            start: i64::MIN,
            end: i64::MAX,
            limits: SelectLimits::default(),
        };
        let labels = dataset.label_values(&everything, None).await?;
        let runtime = RuntimeEnvBuilder::new().with_memory_limit(memory, 0.9).build_arc()?;
        let mut builder = SessionStateBuilder::new()
            .with_config(config)
            .with_runtime_env(runtime)
            .with_default_features()
            .with_physical_optimizer_rule(Arc::new(Interruptible(cancel.clone())));
        if share == Share::WithOthers {
            builder = self.with_workers_for_scans(builder)?;
        }
        let state = builder.build();
        let context = SessionContext::new_with_state(state);
        for (name, kind) in [("metrics", TableKind::Metrics), ("samples", TableKind::Samples)] {
            let columns = TableColumns::new(kind, &labels);
            context.register_table(name, Arc::new(SeriesTable::new(dataset.clone(), columns, limits)))?;
        }
        let columns = TableColumns::new(TableKind::Samples, &labels);
        let promql = PromqlFunction::new(self.clone(), tenants.to_vec(), columns, cancel.clone());
        context.register_udtf("promql", Arc::new(promql));
        if !may_read_logs(sql) {
            return Ok(context);
        }
        let view = self.log_view(tenants).await?;
        let labels = view.label_names().await?;
        context.register_table("logs", Arc::new(LogsTable::new(view, LogColumns::new(&labels))))?;
        let logql = LogqlFunction::new(self.clone(), tenants.to_vec(), labels, cancel);
        context.register_udtf("logql", Arc::new(logql));
        Ok(context)
    }
}

/// Refuses whatever is not a read.
pub(crate) fn read_only(plan: &LogicalPlan) -> Result<(), QueryError> {
    SQLOptions::new()
        .with_allow_ddl(false)
        .with_allow_dml(false)
        .with_allow_statements(false)
        .verify_plan(plan)
        .map_err(|e| {
            QueryError::BadRequest(format!(
                "only reads are answered (SELECT, EXPLAIN, SHOW, DESCRIBE): {}",
                e.strip_backtrace()
            ))
        })
}
