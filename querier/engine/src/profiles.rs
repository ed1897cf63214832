//! Queries about profiles. Each is one DataFusion plan: a scan with conditions, and an aggregate function.

mod functions;

use arrow_array::cast::AsArray;
use datafusion::logical_expr::{Expr, lit};
use futures::TryStreamExt;
use sextant_profile_eval::{Aggregation, Aggregator, ProfileQuery};
use sextant_tables::{Column, Selection};

use self::functions::column;
pub(crate) use self::functions::{Aggregate, Matches};
use crate::{error::QueryError, table::TableSession};

/// The API derives a response from the result, which takes about this many times its memory.
const RESPONSE_FACTOR: usize = 3;
/// A partial result grows at least this much while it is decoded.
const STATE_FACTOR: usize = 3;

pub(crate) async fn aggregate_profiles(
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
    let (limits, (series, points)) = (session.engine.select_limits(&session.limits), result.size());
    if series > limits.series_max {
        return Err(QueryError::limit("series", "max_query_series", limits.series_max));
    }
    if points > limits.samples_max {
        return Err(QueryError::limit("samples", "max_query_samples", limits.samples_max));
    }
    Ok(result)
}
