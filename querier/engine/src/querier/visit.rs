//! Passes stored rows to a function, as one admitted query. It does not count as a read of the metrics.

use std::sync::Arc;

use arrow_array::RecordBatch;
use futures::TryStreamExt;
use sextant_compile_once::compile_once;
use sextant_model::{Labels, ScopedTenant};
use sextant_tables::{Column, Signal, Table};

use super::Querier;
use crate::{
    dataset::Selection,
    error::QueryError,
    metrics::Language,
    table::{Data, Need, Running, Scan, table_data},
};

const MILLISECOND: i64 = 1_000_000;
/// A query can be cancelled after this many rows.
const BATCH_ROWS: usize = 256;
const BATCH_BYTES: usize = 256 << 10;

/// What a visitor gets.
pub enum Visit<'a> {
    /// An attempt begins. The rows of earlier attempts will come again.
    Start,
    Series(&'a Labels),
    /// The stream, the text and the metadata.
    Line(&'a Labels, &'a str, &'a [(&'a str, &'a str)]),
    /// With the columns of the table's specification.
    Rows(&'a RecordBatch),
}

/// Returns whether it wants more rows.
type Visitor = Arc<dyn Fn(Visit<'_>) -> bool + Send + Sync>;

impl Querier {
    /// Visits the rows of a signal in no particular order. Tables ignore the matchers. Of series, it lists the first `series_max`.
    #[compile_once]
    pub async fn visit(
        &self,
        tenant: ScopedTenant,
        signal: Signal,
        selection: Selection,
        visitor: Visitor,
    ) -> Result<(), QueryError> {
        let (this, tenants) = (self.clone(), [tenant.clone()]);
        let work = async move {
            let (this, tenants, selection, visitor) = (&this, &tenants, &selection, &visitor);
            let attempt = || async move {
                visitor(Visit::Start);
                match signal {
                    Signal::Metrics => Box::pin(this.visit_series(tenants, selection, visitor)).await,
                    Signal::Logs => Box::pin(this.visit_lines(tenants, selection, visitor)).await,
                    Signal::Table(table) => {
                        Box::pin(this.visit_table(tenants, table, selection, visitor)).await
                    }
                }
            };
            this.repeated(tenants, attempt).await
        };
        self.bounded(&[tenant], Language::Sql, self.config().timeout, work).await
    }

    async fn visit_series(
        &self,
        tenants: &[ScopedTenant],
        selection: &Selection,
        visitor: &Visitor,
    ) -> Result<(), QueryError> {
        let all =
            [Selection { limits: Default::default(), matchers: selection.matchers.clone(), ..*selection }];
        let found =
            self.dataset(tenants).await?.first_series(&all, selection.limits.series_max).await?.into_parts();
        for batch in found.0.chunks(BATCH_ROWS) {
            if !batch.iter().all(|labels| visitor(Visit::Series(labels))) {
                break;
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn visit_lines(
        &self,
        tenants: &[ScopedTenant],
        selection: &Selection,
        visitor: &Visitor,
    ) -> Result<(), QueryError> {
        let view = Arc::unwrap_or_clone(self.log_view(tenants).await?);
        let view = view.with_memory(Arc::new(self.query_memory(tenants).charge()));
        let scan = sextant_logql_engine::Scan::new(selection.matchers.clone(), nanoseconds(selection));
        let units = view.scan_rows(&scan, true).await?;
        for unit in 0..units.units() {
            let Some(mut cursor) = units.open(unit).await? else { continue };
            while let Some(rows) = cursor.read(BATCH_ROWS, BATCH_BYTES)? {
                for ((stream, line), metadata) in rows.stream.iter().zip(rows.lines()).zip(rows.metadata()) {
                    if !visitor(Visit::Line(&rows.streams[*stream as usize], line, &Vec::from_iter(metadata)))
                    {
                        return Ok(());
                    }
                }
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn visit_table(
        &self,
        tenants: &[ScopedTenant],
        table: Table,
        selection: &Selection,
        visitor: &Visitor,
    ) -> Result<(), QueryError> {
        let (data, (start, end)) = (table_data(self, tenants, table, None).await?, nanoseconds(selection));
        let selection = sextant_tables::Selection { time: start..=end, keys: None, after_position: 0 };
        let scan = Arc::new(Scan {
            units: data.units(&selection)?,
            data: Data::Here(data.clone()),
            table,
            columns: (0..table.spec.schema.fields().len()).map(Column::Stored).collect(),
            is_sql: false,
            selection,
            predicates: Vec::new(),
            limit: None,
            partitions: 1,
        });
        let running = Running::new(
            scan.clone(),
            data,
            (Vec::new(), Need::NOTHING),
            BATCH_ROWS,
            self.query_memory(tenants),
        );
        let mut batches = running.read_units(&scan.units);
        while let Some(batch) = batches.try_next().await? {
            if !visitor(Visit::Rows(&batch)) {
                break;
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

fn nanoseconds(selection: &Selection) -> (i64, i64) {
    (
        selection.start.saturating_mul(MILLISECOND),
        selection.end.saturating_mul(MILLISECOND).saturating_add(MILLISECOND - 1),
    )
}
