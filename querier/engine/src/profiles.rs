//! Queries about profiles. Each is one DataFusion plan: a scan with conditions, and an aggregate function.

mod functions;

use arrow_array::cast::AsArray;
use async_trait::async_trait;
use datafusion::logical_expr::{Expr, lit};
use futures::TryStreamExt;
use sextant_model::TenantId;
use sextant_profile_eval::{
    Aggregation, Aggregator, Grouping, Merged, ProfileError, ProfileQuery, ProfileReader, Series, Steps,
};
use sextant_tables::{Column, Selection, profiles};

use self::functions::column;
pub(crate) use self::functions::{Aggregate, Matches};
use crate::{
    engine::Querier,
    error::QueryError,
    metrics::Language,
    table::{Footprint, TableSession},
};

/// The API derives a response from the result, which takes about this many times its memory.
const RESPONSE_FACTOR: usize = 3;
/// A partial result grows at least this much while it is decoded.
const STATE_FACTOR: usize = 3;
/// What a node takes in a response. A merge keeps no more nodes than a response could have.
const NODE_BYTES: usize = 512;

async fn aggregate(
    session: &TableSession,
    query: &ProfileQuery,
    aggregation: &Aggregation,
) -> Result<Aggregator, QueryError> {
    session.check_range(&query.range)?;
    let (fixed, conditions, matches) = (query.fixed_columns(), query.conditions(), Matches::default());
    // Comparisons come first, because they also skip pages by their statistics.
    let mut filters = Vec::from_iter(fixed.iter().map(|&(index, value)| column(index).eq(lit(value))));
    let mut read = aggregation.columns();
    read.extend(fixed.iter().map(|(index, _)| index));
    for condition in &conditions {
        filters.push(matches.call(condition)?);
        read.extend(condition.columns());
    }
    read.sort_unstable();
    read.dedup();

    let selection = Selection { time: query.range.clone(), ..Selection::default() };
    let units = session.data.units(&selection)?;
    let (read, filter) =
        (read.into_iter().map(Column::Stored).collect(), filters.into_iter().reduce(Expr::and));
    let outputs = (Vec::new(), vec![Aggregate::call(aggregation)?]);
    let mut batches = session.run_plan((selection, units), read, filter, outputs).await?;
    let (mut result, memory) = (Aggregator::new(aggregation), session.memory.charge());
    while let Some(batch) = batches.try_next().await? {
        memory.grow(STATE_FACTOR * sextant_tables::batch_bytes(&batch))?;
        batch.column(0).as_binary::<i64>().iter().flatten().try_for_each(|state| result.add_state(state))?;
        memory.resize(RESPONSE_FACTOR * result.memory())?;
    }
    let (limits, (series, points)) = (session.querier.select_limits(&session.limits), result.size());
    if series > limits.series_max {
        return Err(QueryError::limit("series", "max_query_series", limits.series_max));
    }
    if points > limits.samples_max {
        return Err(QueryError::limit("samples", "max_query_samples", limits.samples_max));
    }
    Ok(result)
}

impl Querier {
    async fn profile_query<T: Footprint + Send + 'static>(
        &self,
        tenants: &[TenantId],
        query: ProfileQuery,
        aggregation: Aggregation,
        finish: fn(Aggregator, &TableSession) -> T,
    ) -> Result<T, ProfileError> {
        let run = move |session: TableSession| async move {
            aggregate(&session, &query, &aggregation).await.map(|result| finish(result, &session))
        };
        let done = self.table_query(tenants, (profiles::table(), Language::Profiles), run).await;
        done.map_err(|error| ProfileError { class: error.class(), message: error.to_string() })
    }
}

#[async_trait]
impl ProfileReader for Querier {
    async fn merge(
        &self,
        tenants: &[TenantId],
        query: ProfileQuery,
        with_sources: bool,
    ) -> Result<Merged, ProfileError> {
        self.profile_query(tenants, query, Aggregation::Merge { with_sources }, |result, session| {
            result.into_pruned(session.memory.limit() / NODE_BYTES)
        })
        .await
    }

    async fn series(
        &self,
        tenants: &[TenantId],
        query: ProfileQuery,
        grouping: Grouping,
    ) -> Result<Vec<Series>, ProfileError> {
        self.profile_query(tenants, query, Aggregation::Series(grouping), |result, _| result.into_series())
            .await
    }

    async fn replicas(
        &self,
        tenants: &[TenantId],
        query: ProfileQuery,
    ) -> Result<Vec<Vec<Series>>, ProfileError> {
        let grouping = Grouping { by: None, steps: Steps::EachProfile };
        self.profile_query(tenants, query, Aggregation::Series(grouping), |result, _| result.into_replicas())
            .await
    }
}
