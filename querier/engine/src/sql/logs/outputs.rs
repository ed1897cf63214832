//! Runs LogQL's scans for the first rows and for counts.
//!
//! Such a scan runs only once, but DataFusion may execute a plan again. So each execution starts its own, with its own tasks.

use std::sync::Arc;

use datafusion::common::runtime::SpawnedTask;
use futures::{
    StreamExt, TryStreamExt,
    future::try_join_all,
    stream::{self, BoxStream},
};
use sextant_logql_engine::{Direction, LineRows, LineSelection, LogError, LogView};
use sextant_logql_eval::Buckets;

use super::{Column, in_batches};
use crate::error::QueryError;

/// A task passes on its counts when they take this many bytes. The aggregation above it can spill, and it cannot.
const COUNTS_BYTES_MAX: usize = 4 << 20;

pub(super) type Rows = BoxStream<'static, Result<LineRows, QueryError>>;

async fn spawned<T: Send + 'static>(
    work: impl Future<Output = Result<T, LogError>> + Send + 'static,
) -> Result<T, QueryError> {
    Ok(SpawnedTask::spawn(work).join_unwind().await.map_err(|_| QueryError::Cancelled)??)
}

/// The first selected rows by time.
pub(super) async fn first(
    view: &LogView,
    selection: &LineSelection,
    limit: usize,
    direction: Direction,
) -> Result<Rows, QueryError> {
    let scan = Arc::new(view.scan_first(selection, limit, direction).await?);
    let mut searches = Vec::new();
    for _ in 0..scan.partitions() {
        let scan = scan.clone();
        searches.push(spawned(async move { scan.search().await }));
    }
    let mut lines = Vec::from_iter(try_join_all(searches).await?.into_iter().flatten());
    lines.sort_by_key(|line| (line.timestamp_ns, line.written));
    if direction == Direction::Backward {
        lines.reverse();
    }
    lines.truncate(limit);
    let rows = in_batches(lines.into_iter(), move |rows, line| {
        // The lines are charged to the scan.
        let _held = &scan;
        rows.push_found(&line);
    });
    Ok(stream::iter(rows.map(Ok)).boxed())
}

/// The numbers of selected lines by the labels and entries among `columns`. Several rows may have the same keys.
pub(super) async fn counts(
    view: &LogView,
    selection: &LineSelection,
    columns: &[Column],
    buckets: Option<Buckets>,
) -> Result<Rows, QueryError> {
    let (mut labels, mut metadata) = (Vec::new(), Vec::new());
    for column in columns {
        match column {
            Column::Label(name) => labels.push(name.clone()),
            Column::Entry(name) => metadata.push(name.clone()),
            _ => {}
        }
    }
    let scan = Arc::new(view.scan_counts(selection, labels, metadata, buckets)?);
    let units = scan.open().await?;
    let task = |_| {
        let sums = stream::try_unfold(Some(scan.clone()), |scan| async move {
            let Some(scan) = scan else { return Ok::<_, QueryError>(None) };
            let own = scan.clone();
            let sums = spawned(async move { own.add_up_to(COUNTS_BYTES_MAX).await }).await?;
            let unfinished = (sums.table_memory() >= COUNTS_BYTES_MAX).then_some(scan);
            Ok(Some((sums, unfinished)))
        });
        sums.boxed()
    };
    let rows = stream::select_all((0..scan.partitions()).map(task)).map_ok(move |sums| {
        let _held = &units;
        let rows = in_batches(sums.into_counts(), |rows, (series, time, count)| {
            rows.push_count(&series, time, count)
        });
        stream::iter(rows.map(Ok::<_, QueryError>))
    });
    Ok(rows.try_flatten().boxed())
}
