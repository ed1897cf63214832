//! The `logs` table: one row per line, with labels as columns.
//!
//! Label matchers, time bounds, substrings and metadata values in a `WHERE` clause are pushed down to the scan, which
//! skips rows that cannot match. DataFusion filters the rest.

mod conditions;
mod scan;

use std::{collections::BTreeSet, fmt, sync::Arc};

use arrow_array::{
    ArrayRef, DictionaryArray, Int32Array, RecordBatch, StringArray, TimestampNanosecondArray,
};
use arrow_schema::{DataType, Field, Schema, SchemaRef, TimeUnit};
use datafusion::{
    catalog::{Session, TableProvider},
    common::Result,
    logical_expr::{Expr, TableProviderFilterPushDown, TableType},
    physical_plan::ExecutionPlan,
};
use futures::FutureExt;
use sextant_logql_engine::{Direction, LineRows, LogView, Scan};

use self::conditions::narrow;
pub(crate) use self::scan::{LogData, LogTableScan};
use super::{
    filters::{ColumnNames, ScanFilter},
    rows::batch,
    tables::{LABEL_COLUMNS_MAX, label_type},
};
use crate::{
    distribute::Sharing,
    error::QueryError,
    operator::{map_column, map_type},
};

/// Rows and bytes after which a batch ends.
pub(super) const BATCH: (usize, usize) = (8192, 2 << 20);

/// A column of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Column {
    Time,
    Line,
    Labels,
    Metadata,
    Label(String),
}

/// The columns for a tenant's label names.
#[derive(Clone, Debug)]
pub struct LogColumns {
    columns: Vec<Column>,
    /// The columns' schema.
    pub schema: SchemaRef,
}

impl LogColumns {
    /// The fixed columns, then one per label. A label named like a fixed column becomes `label_<name>`.
    pub fn new(label_names: &BTreeSet<String>) -> Self {
        let time = DataType::Timestamp(TimeUnit::Nanosecond, Some("UTC".into()));
        let fixed = [
            ("time", time, Column::Time),
            ("line", DataType::Utf8, Column::Line),
            ("labels", map_type(), Column::Labels),
            ("metadata", map_type(), Column::Metadata),
        ];
        let (mut fields, mut columns) = (Vec::new(), Vec::new());
        for (name, data_type, column) in fixed {
            fields.push(Field::new(name, data_type, false));
            columns.push(column);
        }
        for label in label_names.iter().take(LABEL_COLUMNS_MAX) {
            let mut name = label.clone();
            while fields.iter().any(|f| *f.name() == name) {
                name = format!("label_{name}");
            }
            fields.push(Field::new(name, label_type(), true));
            columns.push(Column::Label(label.clone()));
        }
        Self { columns, schema: Arc::new(Schema::new(fields)) }
    }

    /// The label names that the columns were built from. Another querier builds the same columns from them.
    pub fn label_names(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().filter_map(|column| match column {
            Column::Label(name) => Some(name.as_str()),
            _ => None,
        })
    }

    /// The projected columns and their schema.
    pub(super) fn project(&self, projection: Option<&Vec<usize>>) -> Result<(Vec<Column>, SchemaRef)> {
        let all: Vec<usize> = (0..self.columns.len()).collect();
        let projected = projection.unwrap_or(&all);
        let schema = Arc::new(self.schema.project(projected)?);
        Ok((projected.iter().map(|&i| self.columns[i].clone()).collect(), schema))
    }

    fn of(&self, name: &str) -> Option<&Column> {
        self.columns.get(self.schema.index_of(name).ok()?)
    }
}

impl ColumnNames for LogColumns {
    fn label_of(&self, column: &str) -> Option<String> {
        match self.of(column)? {
            Column::Label(label) => Some(label.clone()),
            _ => None,
        }
    }

    /// Always false. [`narrow`] handles time bounds, because they have nanosecond precision here.
    fn is_time(&self, _: &str) -> bool {
        false
    }
}

/// The table over one view of the tenants' lines.
pub struct LogsTable {
    view: Arc<LogView>,
    columns: LogColumns,
}

impl LogsTable {
    /// A table over a view.
    pub fn new(view: Arc<LogView>, columns: LogColumns) -> Self {
        Self { view, columns }
    }

    /// The time range that a scan with these filters reads.
    pub fn range(&self, filters: &[Expr]) -> (i64, i64) {
        let mut scan = Scan::new(Vec::new(), (i64::MIN, i64::MAX));
        filters.iter().for_each(|filter| narrow(&mut scan, &self.columns, filter));
        scan.range
    }
}

impl fmt::Debug for LogsTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogsTable")
    }
}

impl TableProvider for LogsTable {
    fn schema(&self) -> SchemaRef {
        self.columns.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    crate::operator::forward_scan!(LogsTable);

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }
}

impl LogsTable {
    async fn plan_scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let (mut of_labels, mut scan) = (ScanFilter::default(), Scan::new(Vec::new(), (i64::MIN, i64::MAX)));
        for filter in filters {
            of_labels.push(&self.columns, filter);
            narrow(&mut scan, &self.columns, filter);
        }
        scan.matchers.extend(of_labels.matchers);
        // Filters are applied again above the scan, so it cannot know how many rows pass.
        let limit = limit.filter(|_| filters.is_empty());
        scan.first = limit.map(|limit| (limit, Direction::Forward));
        let config = session.config();
        let view = (*self.view).clone().with_memory(Arc::new(crate::memory::of_session(config).charge()));
        let is_heavy = match Sharing::of(config).filter(|_| limit.is_none()) {
            Some(Sharing { peers, .. }) => view
                .has_stored_lines(&scan.matchers, scan.range, peers.lines_min())
                .boxed()
                .await
                .map_err(QueryError::from)?,
            None => false,
        };
        let projection = projection.cloned().unwrap_or_else(|| (0..self.columns.columns.len()).collect());
        let threads = view.threads();
        let mut table = LogTableScan::new(LogData::Here(view), scan, self.columns.clone(), projection, 1)?;
        table.is_heavy = is_heavy;
        // The tasks of a heavy scan find their own units.
        let most =
            if is_heavy { threads.max(2) } else { table.open(&session.task_ctx()).await?.partitions() };
        table.partitions = if limit.is_some() { 1 } else { config.target_partitions().min(most) };
        Ok(table.plan())
    }
}

/// Converts lines to a record batch.
pub(super) fn to_batch(
    rows: &LineRows,
    columns: &[Column],
    schema: &SchemaRef,
) -> Result<RecordBatch, QueryError> {
    let labels = || rows.stream.iter().map(|&s| rows.streams[s as usize].iter());
    let column = |column: &Column| -> Result<ArrayRef, QueryError> {
        Ok(match column {
            Column::Time => {
                let times = TimestampNanosecondArray::from_iter_values(rows.timestamp_ns.iter().copied());
                Arc::new(times.with_timezone("UTC"))
            }
            Column::Line => Arc::new(StringArray::from_iter_values(rows.lines())),
            Column::Labels => map_column(labels())?,
            Column::Metadata => map_column(rows.metadata())?,
            Column::Label(name) => {
                let values: Vec<Option<&str>> = rows.streams.iter().map(|s| s.get(name)).collect();
                let keys = rows.stream.iter().map(|&s| values[s as usize].map(|_| s as i32));
                let values = StringArray::from_iter_values(values.iter().map(|v| v.unwrap_or("")));
                Arc::new(DictionaryArray::new(Int32Array::from_iter(keys), Arc::new(values)))
            }
        })
    };
    let arrays = columns.iter().map(column).collect::<Result<Vec<_>, _>>()?;
    batch(schema, arrays, rows.stream.len())
}
