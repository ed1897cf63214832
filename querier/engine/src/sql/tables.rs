//! The tables `metrics` (one row per series) and `samples` (one row per sample), with labels as columns.
//!
//! The fixed columns come first, then one per label name of the tenant, sorted by name. A label named like a fixed
//! column becomes `label_<name>`. Labels beyond [`LABEL_COLUMNS_MAX`] appear only in the `labels` map, which always has
//! all labels.

use std::{collections::BTreeMap, fmt, sync::Arc};

use arrow_schema::{DataType, Field, Fields, Schema, SchemaRef};
use datafusion::{
    catalog::{Session, TableProvider},
    common::Result,
    logical_expr::{Expr, TableProviderFilterPushDown, TableType},
    physical_plan::ExecutionPlan,
};
use sextant_model::METRIC_NAME;
use sextant_proto::SelectLimits;

use super::{
    filters::{ColumnNames, ScanFilter},
    scan::{SeriesTableExec, View},
};
use crate::{
    dataset::Dataset,
    distribute::Sharing,
    error::QueryError,
    memory::parsing,
    operator::{map_entry_fields, time_type},
    session::Budget,
};

/// At most this many label names become columns.
pub const LABEL_COLUMNS_MAX: usize = 500;

/// The most partitions of a heavy scan on each querier. Each looks up its series in every block and shard.
const PARTITIONS_MAX: usize = 8;

/// Which of the two tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableKind {
    /// One row per series.
    Metrics,
    /// One row per sample.
    Samples,
}

/// A column of either table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Column {
    /// The metric's name.
    Name,
    /// The sample's time.
    Time,
    /// The sample's float value; NULL for a histogram.
    Value,
    /// The sample's histogram; NULL for a float.
    Histogram,
    /// When the counter started. NULL if unknown.
    StartTime,
    /// All labels but the name.
    Labels,
    /// The family's type.
    Type,
    /// The family's unit.
    Unit,
    /// The family's help text.
    Help,
    /// Time of the series' first sample.
    FirstTime,
    /// Time of the series' last sample.
    LastTime,
    /// The number of samples in the series.
    SampleCount,
    /// The value of a label. NULL if the series lacks it.
    Label(String),
}

/// The columns of a table for a set of label names.
#[derive(Clone, Debug)]
pub struct TableColumns {
    /// The table.
    pub kind: TableKind,
    /// The columns in order.
    pub columns: Vec<Column>,
    /// The columns' schema.
    pub schema: SchemaRef,
    by_name: BTreeMap<String, usize>,
}

/// The type of label and name columns.
pub fn label_type() -> DataType {
    DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8))
}

/// The fields of a bucket of the column `histogram`.
pub fn bucket_fields() -> Fields {
    Fields::from(vec![
        Field::new("lower", DataType::Float64, false),
        Field::new("upper", DataType::Float64, false),
        Field::new("count", DataType::Float64, false),
    ])
}

/// The fields of the column `histogram`.
pub fn histogram_fields() -> Fields {
    let bucket = Arc::new(Field::new("item", DataType::Struct(bucket_fields()), false));
    Fields::from(vec![
        Field::new("count", DataType::Float64, false),
        Field::new("sum", DataType::Float64, false),
        Field::new("schema", DataType::Int32, false),
        Field::new("zero_threshold", DataType::Float64, false),
        Field::new("zero_count", DataType::Float64, false),
        Field::new("buckets", DataType::List(bucket), false),
    ])
}

impl TableKind {
    /// Whether indexes have all that a scan of these columns needs. They cannot tell whether a series has any row of `samples`.
    pub(super) fn is_listing<'a>(self, columns: impl IntoIterator<Item = &'a Column>) -> bool {
        self == Self::Metrics && columns.into_iter().all(Column::is_of_series)
    }
}

impl Column {
    /// Whether it does not depend on samples.
    pub(super) fn is_of_series(&self) -> bool {
        matches!(self, Self::Name | Self::Labels | Self::Label(_) | Self::Type | Self::Unit | Self::Help)
    }

    fn data_type(&self) -> DataType {
        match self {
            Self::Name | Self::Type | Self::Unit | Self::Help | Self::Label(_) => label_type(),
            Self::Time | Self::StartTime | Self::FirstTime | Self::LastTime => time_type(),
            Self::Value => DataType::Float64,
            Self::Histogram => DataType::Struct(histogram_fields()),
            Self::SampleCount => DataType::UInt64,
            Self::Labels => DataType::Map(
                Arc::new(Field::new("entries", DataType::Struct(map_entry_fields()), false)),
                false,
            ),
        }
    }

    fn nullable(&self) -> bool {
        !matches!(self, Self::Time | Self::FirstTime | Self::LastTime | Self::SampleCount | Self::Labels)
    }
}

impl TableColumns {
    /// The columns for a tenant's label names.
    pub fn new(kind: TableKind, label_names: &[String]) -> Self {
        let mut named: Vec<(String, Column)> = match kind {
            TableKind::Samples => vec![
                ("name".into(), Column::Name),
                ("time".into(), Column::Time),
                ("value".into(), Column::Value),
                ("histogram".into(), Column::Histogram),
                ("start_time".into(), Column::StartTime),
                ("labels".into(), Column::Labels),
            ],
            TableKind::Metrics => vec![
                ("name".into(), Column::Name),
                ("type".into(), Column::Type),
                ("unit".into(), Column::Unit),
                ("help".into(), Column::Help),
                ("first_time".into(), Column::FirstTime),
                ("last_time".into(), Column::LastTime),
                ("sample_count".into(), Column::SampleCount),
                ("labels".into(), Column::Labels),
            ],
        };
        let labels = label_names.iter().filter(|n| *n != METRIC_NAME).take(LABEL_COLUMNS_MAX);
        let mut taken: std::collections::BTreeSet<String> = named.iter().map(|(n, _)| n.clone()).collect();
        for label in labels {
            let mut column = label.clone();
            while !taken.insert(column.clone()) {
                column = format!("label_{column}");
            }
            named.push((column, Column::Label(label.clone())));
        }
        let fields: Vec<Field> =
            named.iter().map(|(n, c)| Field::new(n, c.data_type(), c.nullable())).collect();
        let by_name = named.iter().enumerate().map(|(i, (n, _))| (n.clone(), i)).collect();
        let columns = named.into_iter().map(|(_, c)| c).collect();
        Self { kind, columns, schema: Arc::new(Schema::new(fields)), by_name }
    }

    /// The label names that the columns were built from. Another querier builds the same columns from them.
    pub fn label_names(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().filter_map(|c| match c {
            Column::Label(name) => Some(name.as_str()),
            _ => None,
        })
    }
}

impl ColumnNames for TableColumns {
    fn label_of(&self, column: &str) -> Option<String> {
        match &self.columns[*self.by_name.get(column)?] {
            Column::Name => Some(METRIC_NAME.to_owned()),
            Column::Label(l) => Some(l.clone()),
            _ => None,
        }
    }

    fn is_time(&self, column: &str) -> bool {
        self.by_name.get(column).is_some_and(|&i| self.columns[i] == Column::Time)
    }
}

/// One of the two tables over one query's view of the data.
pub struct SeriesTable {
    dataset: Arc<Dataset>,
    columns: TableColumns,
    limits: SelectLimits,
}

impl SeriesTable {
    /// A table over a dataset.
    pub fn new(dataset: Arc<Dataset>, columns: TableColumns, limits: SelectLimits) -> Self {
        Self { dataset, columns, limits }
    }

    /// The time range that a scan with these filters reads.
    pub fn range(&self, filters: &[Expr]) -> (i64, i64) {
        let mut filter = ScanFilter::default();
        filters.iter().for_each(|condition| _ = filter.push(&TimeOnly(&self.columns), condition));
        (filter.start, filter.end)
    }
}

/// Compiles the exact filters of a scan, and charges their regular expressions. Each was accepted by itself and is not
/// applied again, so `None` means that they exceed the budget together.
pub(super) fn compiling<T>(session: &dyn Session, compile: impl FnOnce() -> Option<T>) -> Result<T> {
    let budget = session.config().get_extension::<Budget>();
    let compiled = parsing(budget.as_ref().map_or(&Default::default(), |budget| &budget.tables), 0, compile)?;
    let reason = "the query's regular expressions together exceed a quarter of max_query_memory_bytes";
    compiled.ok_or_else(|| crate::error::SqlCause::OutOfMemory.error(QueryError::Limit(reason.to_owned())))
}

/// Hides the label columns, so that no regular expression is compiled.
struct TimeOnly<'a>(&'a TableColumns);

impl ColumnNames for TimeOnly<'_> {
    fn label_of(&self, _: &str) -> Option<String> {
        None
    }

    fn is_time(&self, column: &str) -> bool {
        self.0.is_time(column)
    }
}

impl fmt::Debug for SeriesTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SeriesTable({:?})", self.columns.kind)
    }
}

impl TableProvider for SeriesTable {
    fn schema(&self) -> SchemaRef {
        self.columns.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    crate::operator::forward_scan!(SeriesTable);

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(filters
            .iter()
            .map(|f| match ScanFilter::default().push(&self.columns, f) {
                true => TableProviderFilterPushDown::Exact,
                false => TableProviderFilterPushDown::Unsupported,
            })
            .collect())
    }
}

impl SeriesTable {
    /// The dataset and the selection of a scan of samples, if its filters exclude no value of any label.
    pub(super) fn unfiltered(&self, filters: &[Expr]) -> Option<(Arc<Dataset>, crate::dataset::Selection)> {
        let mut filter = ScanFilter::default();
        let is_unfiltered = self.columns.kind == TableKind::Samples
            && filters
                .iter()
                .all(|f| matches!(f, Expr::IsNotNull(_)) || filter.push(&TimeOnly(&self.columns), f));
        is_unfiltered.then_some((self.dataset.clone(), filter.selection(None, self.limits).ok()?))
    }

    async fn plan_scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut filter = ScanFilter::default();
        compiling(session, || filters.iter().all(|f| filter.push(&self.columns, f)).then_some(()))?;
        let projection: Vec<usize> =
            projection.cloned().unwrap_or_else(|| (0..self.columns.columns.len()).collect());
        let partitions = session.config().target_partitions().min(PARTITIONS_MAX);
        let selection = filter.selection(None, self.limits)?;
        if self.columns.kind == TableKind::Samples
            || filter.matchers.iter().any(|m| m.name == sextant_model::METRIC_NAME)
        {
            self.dataset.note_read(&selection);
        }
        // A scan with a limit, or of labels alone, finishes before other queriers would start.
        let is_listing = self.columns.kind.is_listing(projection.iter().map(|&i| &self.columns.columns[i]));
        let slices = match Sharing::of(session.config())
            .filter(|_| limit.is_none() && !is_listing && partitions > 1)
        {
            Some(Sharing { peers, .. }) => {
                let count = peers.slices() * partitions;
                peers.series_slices(&self.dataset, &selection, count).await?
            }
            None => None,
        };
        let (view, columns) = (View::Here(self.dataset.clone()), self.columns.clone());
        let scan = SeriesTableExec::new(view, columns, filter, projection, limit, self.limits)?;
        Ok(Arc::new(scan.in_slices(slices.unwrap_or_default(), partitions)))
    }
}
