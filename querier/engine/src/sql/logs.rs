//! The `logs` table: one row per line, with labels as columns.
//!
//! It is read by LogQL's scans. They apply the [`conditions`] that LogQL can express, and DataFusion applies the others.
//! Counts and the first rows by time are [pushed down](pushdown) too.

mod conditions;
mod outputs;
mod pushdown;
mod scan;

use std::{collections::BTreeSet, fmt, sync::Arc};

use arrow_array::{
    ArrayRef, DictionaryArray, Int32Array, Int64Array, RecordBatch, StringArray, TimestampNanosecondArray,
};
use arrow_schema::{DataType, Field, Schema, SchemaRef, TimeUnit};
use datafusion::{
    catalog::{Session, TableProvider},
    common::{DFSchema, Result},
    logical_expr::{
        Expr, TableProviderFilterPushDown, TableType, expr_rewriter::unnormalize_col,
        simplify::SimplifyContext,
    },
    optimizer::simplify_expressions::ExprSimplifier,
    physical_plan::ExecutionPlan,
};
use futures::FutureExt;
use sextant_logql_engine::{Direction, LineRows, LogView};
use sextant_logql_eval::Buckets;
use sextant_logql_pipeline::{is_json_label, json_label, json_text};
use sextant_model::is_valid_label_name;
use sextant_proto::FormatVersion;

pub(crate) use self::scan::{LogData, LogTableScan};
pub(super) use self::{conditions::metadata_stage, pushdown::push_into_scans};
use super::{
    filters::map_entry,
    rows::batch,
    tables::{LABEL_COLUMNS_MAX, compiling, label_type},
    texts::{text, uncast},
};
use crate::{
    distribute::Sharing,
    error::QueryError,
    operator::{map_column, map_type},
};

/// Rows and bytes after which a batch ends.
const BATCH: (usize, usize) = (8192, 2 << 20);

/// The functions that return a value as JSON.
const JSON_VALUES: [&str; 2] = ["json_get", "json_get_json"];

/// The columns that do not depend on the data.
const FIXED: [(&str, Column); 4] = [
    ("time", Column::Time),
    ("line", Column::Line),
    ("labels", Column::Labels),
    ("metadata", Column::Metadata),
];

/// A column of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Column {
    /// For counts, the start of a bucket.
    Time,
    Line,
    Labels,
    Metadata,
    Label(String),
    /// An entry of the metadata, or a [value in the line](json_label). Only counts have such a column.
    Entry(String),
    /// The number of lines that a row of counts stands for.
    Count,
}

impl Column {
    fn field(&self, name: &str) -> Field {
        let data_type = match self {
            Self::Time => DataType::Timestamp(TimeUnit::Nanosecond, Some("UTC".into())),
            Self::Line | Self::Entry(_) => DataType::Utf8,
            Self::Labels | Self::Metadata => map_type(),
            Self::Label(_) => label_type(),
            Self::Count => DataType::Int64,
        };
        Field::new(name, data_type, matches!(self, Self::Label(_) | Self::Entry(_)))
    }

    /// An entry of the metadata, unless its name has a meaning of its own in LogQL.
    fn entry(name: &str) -> Option<Self> {
        let is_plain = is_valid_label_name(name) && !name.starts_with("__") && !name.ends_with("_extracted");
        is_plain.then(|| Self::Entry(name.to_owned()))
    }
}

/// What a scan returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    /// The selected lines, of which any `limit` suffice.
    Rows { limit: Option<usize> },
    /// The first of them by time.
    First(usize, Direction),
    /// Their numbers by the scan's other columns.
    Counts(Option<Buckets>),
}

impl Output {
    const ROWS: Self = Self::Rows { limit: None };
}

/// The columns of a table or a scan.
#[derive(Clone, Debug)]
pub struct LogColumns {
    pub(super) columns: Vec<Column>,
    /// The columns' schema.
    pub schema: SchemaRef,
}

impl LogColumns {
    /// The fixed columns, then one per label. A label named like a fixed column becomes `label_<name>`.
    pub fn new(label_names: &BTreeSet<String>) -> Self {
        let mut named = Vec::from_iter(FIXED.map(|(name, column)| (name.to_owned(), column)));
        for label in label_names.iter().take(LABEL_COLUMNS_MAX) {
            let mut name = label.clone();
            while named.iter().any(|(taken, _)| *taken == name) {
                name = format!("label_{name}");
            }
            named.push((name, Column::Label(label.clone())));
        }
        Self::named(named)
    }

    pub(super) fn named(named: Vec<(String, Column)>) -> Self {
        let schema = Schema::new(Vec::from_iter(named.iter().map(|(name, column)| column.field(name))));
        Self { columns: named.into_iter().map(|(_, column)| column).collect(), schema: Arc::new(schema) }
    }

    /// Whether the table has a column of this name, whatever the labels are.
    pub(super) fn is_fixed(name: &str) -> bool {
        FIXED.iter().any(|(own, _)| *own == name)
    }

    /// The projected columns.
    pub(super) fn project(&self, projection: Option<&Vec<usize>>) -> Result<Self> {
        let Some(projection) = projection else { return Ok(self.clone()) };
        let schema = Arc::new(self.schema.project(projection)?);
        Ok(Self { columns: projection.iter().map(|&i| self.columns[i].clone()).collect(), schema })
    }

    /// Adds a column unless it exists, and returns its position.
    fn add(&mut self, column: Column) -> usize {
        if let Some(position) = self.columns.iter().position(|own| *own == column) {
            return position;
        }
        let name = match &column {
            Column::Label(name) => format!("$labels.{name}"),
            Column::Entry(name) if is_json_label(name) => format!("${name}"),
            Column::Entry(name) => format!("$metadata.{name}"),
            _ => "$count".to_owned(),
        };
        let fields = self.schema.fields().iter().cloned().chain([Arc::new(column.field(&name))]);
        self.schema = Arc::new(Schema::new(Vec::from_iter(fields)));
        self.columns.push(column);
        self.columns.len() - 1
    }

    fn has_entries(&self) -> bool {
        self.columns.iter().any(|column| matches!(column, Column::Entry(_)))
    }

    fn of(&self, name: &str) -> Option<&Column> {
        self.columns.get(self.schema.index_of(name).ok()?)
    }

    /// The keys of each step, if an expression is the line or follows constant keys from it. The last step is one of `functions`.
    fn json_steps<'a>(&self, expr: &'a Expr, functions: &[&str]) -> Option<Vec<Vec<&'a str>>> {
        match uncast(expr) {
            Expr::ScalarFunction(call) if functions.contains(&call.name()) => {
                let (json, keys) = call.args.split_first()?;
                let mut steps = self.json_steps(json, &JSON_VALUES)?;
                steps.push(keys.iter().map(text).collect::<Option<_>>()?);
                Some(steps)
            }
            other => (self.of(&other.try_as_col()?.name)? == &Column::Line).then(Vec::new),
        }
    }

    /// What an expression is, if it is a column, an entry of one of the maps or the text of a value in the line.
    fn read_by(&self, expr: &Expr) -> Option<Column> {
        if let Expr::ScalarFunction(_) = expr
            && let Some(steps) = self.json_steps(expr, &["json_as_text"])
        {
            return json_label(&steps).map(Column::Entry);
        }
        let Some((map, name)) = map_entry(expr) else { return self.of(&expr.try_as_col()?.name).cloned() };
        match self.of(map)? {
            Column::Labels => Some(Column::Label(name.to_owned())),
            Column::Metadata => Column::entry(name),
            _ => None,
        }
    }
}

/// The table over one view of the tenants' lines.
#[derive(Clone)]
pub struct LogsTable {
    view: Arc<LogView>,
    columns: LogColumns,
    output: Output,
}

impl LogsTable {
    /// A table over a view.
    pub fn new(view: Arc<LogView>, columns: LogColumns) -> Self {
        Self { view, columns, output: Output::ROWS }
    }

    /// The time range that a scan with these filters reads.
    pub fn range(&self, filters: &[Expr]) -> (i64, i64) {
        conditions::range(&self.columns, filters)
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
        let schema = Arc::new(DFSchema::try_from(self.schema())?);
        let simplifier = ExprSimplifier::new(SimplifyContext::builder().with_schema(schema).build());
        // The optimizer also simplifies the filters that a scan has taken, maybe into one that it cannot apply. It offers that one again.
        let is_final =
            |filter: Expr| simplifier.simplify(filter.clone()).is_ok_and(|simple| simple == filter);
        let support = |&filter: &&Expr| match conditions::is_exact(&self.columns, filter)
            && is_final(unnormalize_col(filter.clone()))
        {
            true => TableProviderFilterPushDown::Exact,
            false => TableProviderFilterPushDown::Inexact,
        };
        Ok(filters.iter().map(support).collect())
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
        let (exact, others): (Vec<Expr>, Vec<Expr>) =
            filters.iter().cloned().partition(|filter| conditions::is_exact(&self.columns, filter));
        let selection = compiling(session, || conditions::selection(&self.columns, &exact, &others))?;
        let columns = self.columns.project(projection)?;
        let is_filtered = !selection.stages.is_empty() || !selection.hints.is_empty();
        // With a filter, the rows of a limit may be anywhere.
        let limit = limit.filter(|_| !is_filtered);
        let output = if self.output == Output::ROWS { Output::Rows { limit } } else { self.output };
        let config = session.config();
        let view = (*self.view).clone().with_memory(Arc::new(crate::memory::of_session(config).charge()));
        // Earlier releases lack this task, and a refusal cannot be made up for once rows have gone to the client.
        let sharing = Sharing::of(config).filter(|_| view.manifests().format() >= FormatVersion::V5);
        let heavy_lines = sharing.and_then(|Sharing { peers, .. }| match output {
            Output::Rows { limit: Some(_) } => None,
            Output::First(..) if !is_filtered => None,
            // The index has these counts.
            Output::Counts(_) if !is_filtered && !columns.has_entries() => Some(peers.samples_min),
            _ => Some(peers.lines_min()),
        });
        let is_heavy = match heavy_lines {
            Some(least) => view
                .has_stored_lines(&selection.matchers, selection.range, least)
                .boxed()
                .await
                .map_err(QueryError::from)?,
            None => false,
        };
        let threads = view.threads();
        let mut table = LogTableScan::new(LogData::Here(view), selection, columns, output, 1);
        table.is_heavy = is_heavy;
        let most = match output {
            // The tasks of a heavy scan find their own units, and a plan with one partition is not distributed.
            _ if is_heavy => threads.max(2),
            Output::ROWS => table.open(&session.task_ctx()).await?.partitions(),
            _ => 1,
        };
        table.partitions = config.target_partitions().min(most);
        Ok(table.plan())
    }
}

/// Collects items into batches of rows.
pub(super) fn in_batches<T>(
    mut items: impl Iterator<Item = T>,
    add: impl Fn(&mut LineRows, T),
) -> impl Iterator<Item = LineRows> {
    std::iter::from_fn(move || {
        let mut rows = LineRows::default();
        while rows.stream.len() < BATCH.0
            && rows.bytes() < BATCH.1
            && let Some(item) = items.next()
        {
            add(&mut rows, item);
        }
        (!rows.stream.is_empty()).then_some(rows)
    })
}

/// Converts lines to a record batch.
pub(super) fn to_batch(rows: &LineRows, columns: &LogColumns) -> Result<RecordBatch, QueryError> {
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
            Column::Entry(name) => {
                let values =
                    rows.metadata().map(|mut pairs| Some(pairs.find(|(own, _)| *own == name.as_str())?.1));
                let is_json = is_json_label(name);
                Arc::new(StringArray::from_iter(
                    values.map(|value| if is_json { value.map(json_text) } else { value }),
                ))
            }
            Column::Count => Arc::new(Int64Array::from_iter_values(rows.counts.iter().copied())),
            Column::Label(name) => {
                let values: Vec<Option<&str>> = rows.streams.iter().map(|s| s.get(name)).collect();
                let keys = rows.stream.iter().map(|&s| values[s as usize].map(|_| s as i32));
                let values = StringArray::from_iter_values(values.iter().map(|v| v.unwrap_or("")));
                Arc::new(DictionaryArray::new(Int32Array::from_iter(keys), Arc::new(values)))
            }
        })
    };
    let arrays = columns.columns.iter().map(column).collect::<Result<Vec<_>, _>>()?;
    batch(&columns.schema, arrays, rows.stream.len())
}
