//! Counts the rows that a retention rule would expire, with the filter that would delete them.

use std::collections::BTreeMap;

use arrow_array::{Array, RecordBatch, cast::AsArray, types::TimestampNanosecondType};
use futures::{StreamExt, TryStreamExt};
use sextant_model::ScopedTenant;
use sextant_relabel::Condition;
use sextant_storage::HeadError;
use sextant_storage_table::RowRules;
use sextant_tables::{Column, Filter, Selection, Table, texts};

use super::{Measured, TableSession, table_query};
use crate::{engine::Engine, error::QueryError, metrics::Language};

const BATCH_BYTES: usize = 1 << 20;
/// The memory of one namespace's counts, apart from its names.
const PLACE_BYTES: usize = 128;

pub(crate) type Counts = BTreeMap<[String; 2], [u64; 2]>;

/// Runs as an admitted query.
pub(crate) async fn count_expiring(
    engine: &Engine,
    tenant: &ScopedTenant,
    table: Table,
    rules: &Condition,
    start_ms: i64,
    cutoff_ms: i64,
) -> Result<Counts, QueryError> {
    let matching = RowRules::new(table, rules, i64::MIN..=i64::MAX)?.matching();
    let [start, cutoff] = [start_ms, cutoff_ms].map(|ms| ms.saturating_mul(1_000_000));
    let query = move |session| count(session, vec![matching], start, cutoff);
    Ok(table_query(engine, std::slice::from_ref(tenant), (table, Language::Sql), query).await?.0)
}

async fn count(
    session: TableSession,
    filters: Vec<Filter>,
    start: i64,
    cutoff: i64,
) -> Result<Measured<Counts>, QueryError> {
    let (view, selection) =
        session.data.view(0, &Selection { time: start..=i64::MAX, ..Selection::default() });
    let mut columns = vec![Column::Stored(view.table.time)];
    columns.extend(view.table.scope_columns().into_iter().flatten().map(Column::Stored));
    let (mut counts, charge) = (Counts::new(), session.memory.charge());
    let mut add = |batch: RecordBatch| -> Result<(), QueryError> {
        let names = batch.columns()[1..].iter().map(|column| texts(column)).collect::<Result<Vec<_>, _>>()?;
        for (row, time) in
            batch.column(0).as_primitive::<TimestampNanosecondType>().values().iter().enumerate()
        {
            let place = [0, 1].map(|at: usize| {
                names.get(at).filter(|names| names.is_valid(row)).map_or("", |names| names.value(row))
            });
            let rows = counts.entry(place.map(str::to_owned)).or_default();
            if rows[0] == 0 {
                charge.grow(PLACE_BYTES + place[0].len() + place[1].len())?;
            }
            *rows = [rows[0] + 1, rows[1] + u64::from(*time < cutoff)];
        }
        Ok(())
    };
    let mut views = vec![view.clone()];
    for shard in view.shards()? {
        let mut head = view
            .head(shard, &columns, &selection, &filters, None)
            .await
            .map_err(HeadError::widen::<QueryError>)?;
        head.batches.try_for_each(|batch| add(batch?))?;
        views.extend(head.flushed);
    }
    for view in &views {
        for block in Vec::from_iter(view.blocks(&selection)) {
            let mut batches = view
                .open(block)
                .await?
                .uncached()
                .filtered(filters.clone())
                .read(&columns, &selection, BATCH_BYTES)
                .boxed();
            while let Some(batch) = batches.try_next().await? {
                add(batch)?;
                tokio::task::yield_now().await;
            }
        }
    }
    Ok(Measured(counts, charge.bytes()))
}
