//! Admits SQL statements.

use std::sync::Arc;

use arrow_schema::SchemaRef;
use datafusion::common::Result;
use sextant_compile_once::compile_once;
use sextant_model::ScopedTenant;

use super::Querier;
use crate::{
    error::QueryError,
    metrics::Language,
    sql::{Attempt, Rows, SqlAnswer, SqlPlan, SqlRunner, SqlStream, TableFunction},
};
use sextant_tables::size;

impl Querier {
    /// The same querier with a further table function. Its name must be among [`TABLE_FUNCTIONS`](crate::sql::TABLE_FUNCTIONS).
    #[must_use]
    pub fn with_table_function(mut self, name: &'static str, function: Arc<dyn TableFunction>) -> Self {
        Arc::make_mut(&mut self.functions).insert(name, function);
        self
    }

    /// Plans a SQL query. Anything but a read is rejected.
    #[compile_once]
    pub async fn sql_plan(&self, tenants: &[ScopedTenant], sql: &str) -> Result<SqlPlan, QueryError> {
        let (runner, owned, sql) = (self.sql_runner(), tenants.to_vec(), sql.to_owned());
        let work = async move {
            let plan = || async { Ok(runner.plan_text(&owned, &sql, None, Attempt::default()).await?) };
            runner.engine.repeated(&owned, plan).await
        };
        self.bounded(tenants, Language::Sql, self.config().timeout, work).await
    }

    /// Starts a statement whose result is streamed.
    pub fn sql_stream(&self, tenants: &[ScopedTenant], sql: &str) -> SqlStream<SchemaRef> {
        self.sql_runner().stream_at(tenants, sql, None)
    }

    /// Runs a statement and collects its result, which must fit the query's memory.
    #[compile_once]
    pub async fn sql(&self, tenants: &[ScopedTenant], sql: &str) -> Result<SqlAnswer, QueryError> {
        let mut stream = self.sql_stream(tenants, sql);
        let (schema, _) = stream.start().await?;
        let (mut batches, mut charges) = (Vec::new(), Vec::new());
        while let Some(Rows { batch, charge }) = stream.rows().await? {
            charge.resize(batch.columns().iter().map(|column| size::total(column)).sum())?;
            batches.push(batch);
            charges.push(charge);
        }
        Ok(SqlAnswer { schema, batches })
    }

    /// For a protocol that parses statements itself.
    pub fn sql_runner(&self) -> SqlRunner {
        SqlRunner { engine: self.engine.clone(), functions: self.functions.clone() }
    }
}
