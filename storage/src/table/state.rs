//! Retention for a table of states ([`StateKey`]): of its expired rows, each key keeps the latest, which still describes it.

use std::{collections::HashMap, pin::pin, sync::Arc};

use futures::TryStreamExt;
use sextant_tables::{Filter, Selection, StateKey, Table};

use super::{TableBlock, invalid};
use crate::Result;

const BATCH_BYTES: usize = 4 << 20;

/// A filter for the latest `expired` row of each key in `blocks`. A row that ends its key goes too, unless a block outside them
/// may hold an earlier state: those have no rows before `others_start`.
pub(crate) async fn latest_rows(
    table: Table,
    state: StateKey,
    blocks: &[TableBlock],
    expired: &Selection,
    others_start: i64,
) -> Result<Filter> {
    let columns = state.place_columns(table);
    let mut latest = HashMap::new();
    for block in blocks {
        let mut batches = pin!(block.read(&columns, expired, BATCH_BYTES));
        while let Some(batch) = batches.try_next().await? {
            for (key, place) in state.places(batch.columns()).map_err(invalid)? {
                let known = latest.entry(key).or_insert(place);
                *known = place.max(*known);
            }
        }
    }
    latest.retain(|_, (time, is_end)| !*is_end || *time >= others_start);
    let latest = Arc::new(latest);
    Ok(Filter::new(columns, move |arrays| {
        Ok(state.places(arrays)?.iter().map(|(key, place)| latest.get(key) == Some(place)).collect())
    }))
}
