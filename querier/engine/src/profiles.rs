//! Queries about profiles: a scan with conditions, and an aggregation. A heavy one is a DataFusion plan that other queriers share.

mod functions;

use std::sync::Arc;

use arrow_array::cast::AsArray;
use datafusion::logical_expr::{Expr, lit};
use futures::{FutureExt, TryStreamExt};
use sextant_profile_eval::{Aggregation, Aggregator, Condition, ProfileQuery};
use sextant_promql_eval::MemoryCharge;
use sextant_storage::names;
use sextant_tables::{Column, Detail, Filter, Selection};

use self::functions::column;
pub(crate) use self::functions::{Aggregate, Matches};
use crate::{
    error::QueryError,
    table::{Need, Running, TableSession, Unit},
};

/// The API derives a response from series, which takes about this many times their memory. A flame graph reserves its own.
const RESPONSE_FACTOR: usize = 3;
/// A partial result grows at least this much while it is decoded.
const STATE_FACTOR: usize = 3;
/// The share of the query's memory for the trees of blocks that are kept as they are.
const TREES_SHARE: usize = 4;

struct Charged(Aggregator, MemoryCharge);

impl Charged {
    fn charge(&self, aggregation: &Aggregation) -> Result<(), QueryError> {
        let factor = if matches!(aggregation, Aggregation::Series(_)) { RESPONSE_FACTOR } else { 1 };
        Ok(self.1.resize(factor * self.0.memory())?)
    }
}

pub(crate) async fn aggregate_profiles(
    session: &TableSession,
    query: &ProfileQuery,
    aggregation: &Aggregation,
) -> Result<Aggregator, QueryError> {
    session.check_range(&query.range)?;
    let selection = Selection { time: query.range.clone(), ..Selection::default() };
    let units = session.data.units(&selection)?;
    let (scan, detail) = scan(session, query, aggregation, selection.clone())?;
    // Adding up summaries or the rows of trees costs less than sending the results.
    let needs_rows = |unit: &&Unit| match (detail, session.data.block(**unit)) {
        (Detail::Trees, block) => block.is_some_and(|block| !block.objects.contains_key(names::STACKS)),
        _ => !scan.is_summarized(),
    };
    let is_shared =
        session.is_heavy(units.iter().filter(needs_rows).map(|&unit| session.data.rows(unit)).sum());
    let Charged(result, _memory) = if is_shared {
        with_plan(session, query, aggregation, (selection, units)).boxed().await?
    } else {
        with_scan(session, scan, aggregation, units).boxed().await?
    };
    let (limits, (series, points)) = (session.engine.select_limits(&session.limits), result.size());
    if series > limits.series_max {
        return Err(QueryError::limit("series", "max_query_series", limits.series_max));
    }
    if points > limits.samples_max {
        return Err(QueryError::limit("samples", "max_query_samples", limits.samples_max));
    }
    Ok(result)
}

fn scan(
    session: &TableSession,
    query: &ProfileQuery,
    aggregation: &Aggregation,
    selection: Selection,
) -> Result<(Arc<Running>, Detail), QueryError> {
    let (conditions, stored) =
        (query.conditions(), |indexes: Vec<usize>| Vec::from_iter(indexes.into_iter().map(Column::Stored)));
    let detail = aggregation.detail(&conditions);
    let filter = |condition: Condition| {
        let (columns, test) = (stored(condition.columns()), condition.compile());
        let test = test.ok_or_else(|| QueryError::BadRequest("invalid profile query".to_owned()))?;
        Ok(Filter::new(columns, move |arrays| Ok(test(arrays)?.into_parts().0)))
    };
    let filters = conditions.into_iter().map(filter).collect::<Result<_, QueryError>>()?;
    let need = Need::All(
        query.fixed_columns().into_iter().map(|(index, value)| Need::Text(index, value.to_owned())).collect(),
    );
    let scan = session.running(selection, stored(aggregation.columns()), (filters, need), None);
    Ok((scan.with_detail(detail), detail))
}

async fn with_scan(
    session: &TableSession,
    scan: Arc<Running>,
    aggregation: &Aggregation,
    units: Vec<Unit>,
) -> Result<Charged, QueryError> {
    let tree_bytes_max = session.memory.limit() / TREES_SHARE / session.threads();
    let new = || Charged(Aggregator::new(aggregation, tree_bytes_max), session.memory.charge());
    let part = |units: Vec<Unit>| {
        let (mut batches, mut own, aggregation) =
            (scan.clone().read_units(&units), new(), aggregation.clone());
        async move {
            while let Some(batch) = batches.try_next().await? {
                own.0.add_batch(batch.columns())?;
                own.charge(&aggregation)?;
            }
            Ok(own)
        }
        .boxed()
    };
    let parts = session.data.deal(&units, session.threads()).into_iter().map(part).collect();
    let mut parts = session.in_parallel(parts).await?;
    let mut result = parts.pop().unwrap_or_else(new);
    for Charged(part, memory) in parts {
        result.0.absorb(part)?;
        drop(memory);
        result.charge(aggregation)?;
    }
    Ok(result)
}

async fn with_plan(
    session: &TableSession,
    query: &ProfileQuery,
    aggregation: &Aggregation,
    scan: (Selection, Vec<Unit>),
) -> Result<Charged, QueryError> {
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

    let (read, filter) =
        (read.into_iter().map(Column::Stored).collect(), filters.into_iter().reduce(Expr::and));
    let outputs = (Vec::new(), vec![Aggregate::call(aggregation)?]);
    let mut batches = session.run_plan(scan, read, filter, outputs).await?;
    let mut result = Charged(Aggregator::new(aggregation, 0), session.memory.charge());
    while let Some(batch) = batches.try_next().await? {
        result.1.grow(STATE_FACTOR * sextant_tables::batch_bytes(&batch))?;
        batch
            .column(0)
            .as_binary::<i64>()
            .iter()
            .flatten()
            .try_for_each(|state| result.0.add_state(state))?;
        result.charge(aggregation)?;
    }
    Ok(result)
}
