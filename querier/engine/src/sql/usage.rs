//! The table `usage`: a row for each tenant of the query and each signal that it has data of.

use std::{fmt, sync::Arc};

use arrow_array::{ArrayRef, Int64Array, RecordBatch, StringArray, TimestampMillisecondArray};
use arrow_schema::{ArrowError, SchemaRef};
use datafusion::{
    catalog::{Session, TableProvider},
    common::Result,
    execution::TaskContext,
    logical_expr::{Expr, TableType},
    physical_plan::ExecutionPlan,
    prelude::SessionContext,
};
use futures::{StreamExt, stream};
use sextant_model::ScopedTenant;
use sextant_storage::{SignalUsage, UsageError, tenant_usage};

use super::guard::statement::Shape;
use crate::{
    catalog::USAGE,
    engine::Engine,
    error::QueryError,
    operator::{Batches, Inputs, StreamExec, StreamOperator},
};

const CONCURRENT_TENANTS: usize = 8;

#[derive(Clone)]
struct UsageTable {
    engine: Engine,
    tenants: Vec<ScopedTenant>,
    projection: Vec<usize>,
    schema: SchemaRef,
}

/// Adds the table if the statement uses it. Returns the number of its columns.
pub(super) fn register(
    context: &SessionContext,
    shape: &Shape,
    engine: &Engine,
    tenants: &[ScopedTenant],
) -> Result<usize> {
    if !shape.reads(USAGE) {
        return Ok(0);
    }
    let schema = rows("", &[])?.schema();
    let columns = schema.fields().len();
    let (engine, tenants, projection) = (engine.clone(), tenants.to_vec(), (0..columns).collect());
    context.register_table(USAGE, Arc::new(UsageTable { engine, tenants, projection, schema }))?;
    Ok(columns)
}

fn rows(tenant: &str, usage: &[SignalUsage]) -> Result<RecordBatch, ArrowError> {
    let count = |value: fn(&SignalUsage) -> u64| -> ArrayRef {
        Arc::new(Int64Array::from_iter_values(usage.iter().map(|used| value(used) as i64)))
    };
    let time = |value: fn(&SignalUsage) -> Option<i64>| -> ArrayRef {
        Arc::new(usage.iter().map(value).collect::<TimestampMillisecondArray>().with_timezone("UTC"))
    };
    let signals = StringArray::from_iter_values(usage.iter().map(|used| used.signal.name()));
    let series: Int64Array = usage.iter().map(|used| used.active_series().map(|n| n as i64)).collect();
    RecordBatch::try_from_iter_with_nullable([
        ("tenant", Arc::new(StringArray::from(vec![tenant; usage.len()])) as ArrayRef, false),
        ("signal", Arc::new(signals), false),
        ("stored_bytes", count(|used| used.stored_bytes), false),
        ("blocks", count(|used| used.blocks), false),
        ("stored_rows", count(|used| used.stored_rows), false),
        ("unflushed_bytes", count(|used| used.unflushed.bytes), false),
        ("unflushed_rows", count(|used| used.unflushed.rows), false),
        ("total_rows", count(|used| used.stored_rows + used.unflushed.rows), false),
        ("active_series", Arc::new(series), true),
        ("oldest_time", time(|used| used.oldest), true),
        ("newest_time", time(|used| used.newest), true),
    ])
}

impl UsageTable {
    async fn batch(self: Arc<Self>, tenant: ScopedTenant) -> Result<RecordBatch, QueryError> {
        let source = self.engine.source();
        let usage = tenant_usage(&*source.shards, &source.manifests, &tenant).await.map_err(|e| match e {
            UsageError::Shard { source, .. } => QueryError::Shard(source),
            UsageError::Storage(source) => QueryError::Storage(source),
        })?;
        Ok(rows(tenant.as_str(), &usage)?.project(&self.projection)?)
    }
}

impl TableProvider for UsageTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    crate::operator::forward_scan!(UsageTable);
}

impl UsageTable {
    async fn plan_scan(
        &self,
        _: &dyn Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if self.tenants.iter().any(|tenant| tenant.scope().is_some()) {
            return Err(QueryError::Forbidden(
                "the table usage covers whole tenants, and your access has a scope".to_owned(),
            )
            .into());
        }
        let projection = projection.unwrap_or(&self.projection).clone();
        let table = Self { schema: Arc::new(self.schema.project(&projection)?), projection, ..self.clone() };
        Ok(StreamExec::plan(Arc::new(table), Vec::new()))
    }
}

impl StreamOperator for UsageTable {
    fn name(&self) -> &'static str {
        "UsageExec"
    }

    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn run(self: Arc<Self>, _: usize, _: Inputs, _: Arc<TaskContext>) -> Batches {
        let tenants = stream::iter(self.tenants.clone());
        tenants.map(move |tenant| self.clone().batch(tenant)).buffered(CONCURRENT_TENANTS).boxed()
    }
}

impl fmt::Display for UsageTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tenants={}", self.tenants.len())
    }
}

impl fmt::Debug for UsageTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
