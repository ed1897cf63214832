//! The scan of the `metrics` and `samples` tables, as an operator of a plan.

mod periods;
mod read;

use std::{fmt, sync::Arc};

use arrow_schema::SchemaRef;
use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, Statistics, StatisticsArgs,
        execution_plan::{Boundedness, EmissionType},
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, TryStreamExt, stream};
use sextant_model::{Labels, METRIC_NAME, MatchOp, Matcher};
use sextant_proto::SelectLimits;
use sextant_shard::LabelSlice;
use sextant_tables::Detail;
use tokio::sync::OnceCell;

use self::read::{Scan, metadata};
use super::{
    filters::ScanFilter,
    tables::{Column, TableColumns, TableKind},
};
use crate::{
    dataset::{Dataset, PART_SAMPLES, Selection},
    distribute::{Runner, Views},
    error::QueryError,
    operator::{Hints, estimate, matcher},
};

/// The data that a scan reads.
#[derive(Clone)]
pub enum View {
    /// The view of a query on this querier.
    Here(Arc<Dataset>),
    /// The view of a query on another querier.
    Remote(Views),
}

/// The scan of `metrics` or `samples`.
pub struct SeriesTableExec {
    pub(crate) view: View,
    pub(crate) columns: TableColumns,
    pub(crate) filter: ScanFilter,
    pub(crate) projection: Vec<usize>,
    pub(crate) limit: Option<usize>,
    pub(crate) limits: SelectLimits,
    /// Adjacent ranges of the series, if the scan is heavy. Partitions and tasks each read some.
    pub(crate) slices: Vec<LabelSlice>,
    pub(crate) hints: Hints,
    /// A remote view, whose limits the partitions share.
    opened: Arc<OnceCell<Arc<Dataset>>>,
    schema: SchemaRef,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl SeriesTableExec {
    /// A scan of the projected columns.
    pub fn new(
        view: View,
        columns: TableColumns,
        filter: ScanFilter,
        projection: Vec<usize>,
        limit: Option<usize>,
        limits: SelectLimits,
    ) -> Result<Self> {
        let schema = Arc::new(columns.schema.project(&projection)?);
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(schema.clone()),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Ok(Self {
            view,
            columns,
            filter,
            projection,
            limit,
            limits,
            slices: Vec::new(),
            hints: Hints::default(),
            opened: Arc::default(),
            schema,
            properties,
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }

    /// Reads only these slices, in several partitions. Without slices, one partition reads all series.
    pub fn in_slices(self, slices: Vec<LabelSlice>, partitions: usize) -> Self {
        let partitioning = Partitioning::UnknownPartitioning(if slices.is_empty() { 1 } else { partitions });
        let properties = Arc::new(PlanProperties::clone(&self.properties).with_partitioning(partitioning));
        Self { slices, properties, ..self }
    }

    fn estimated_rows(&self) -> Option<usize> {
        const SERIES_SAMPLES: usize = 100;
        let (View::Here(dataset), filter) = (&self.view, &self.filter) else { return None };
        let stored = dataset.block_samples(filter.start, filter.end);
        let samples = estimate::rows(dataset.versions(), stored, filter.matchers.len());
        Some(if self.columns.kind == TableKind::Samples { samples } else { samples / SERIES_SAMPLES })
    }

    /// The slice of each partition, or none.
    pub fn partition_slices(&self) -> Vec<LabelSlice> {
        let partitions =
            if self.slices.is_empty() { 0 } else { self.properties.partitioning.partition_count() };
        if partitions == self.slices.len() {
            self.slices.clone()
        } else {
            Self::regroup(&self.slices, partitions)
        }
    }

    /// Joins adjacent slices into `count`, of which some are empty if there are too few. No slices stand for all series.
    pub fn regroup(slices: &[LabelSlice], count: usize) -> Vec<LabelSlice> {
        let whole = [LabelSlice::default()];
        let slices = if slices.is_empty() { &whole[..] } else { slices };
        let group = |i: usize| match &slices[i * slices.len() / count..(i + 1) * slices.len() / count] {
            [first, .., last] => LabelSlice { from: first.from.clone(), to: last.to.clone() },
            [only] => only.clone(),
            [] => LabelSlice { from: Some(Labels::empty()), to: Some(Labels::empty()) },
        };
        (0..count).map(group).collect()
    }
}

impl fmt::Debug for SeriesTableExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SeriesTableExec({:?})", self.columns.kind)
    }
}

impl DisplayAs for SeriesTableExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let table = match self.columns.kind {
            TableKind::Metrics => "metrics",
            TableKind::Samples => "samples",
        };
        write!(f, "SeriesTableExec: table={table}, matchers=[")?;
        for (i, m) in self.filter.matchers.iter().enumerate() {
            write!(f, "{}{m}", if i > 0 { ", " } else { "" })?;
        }
        f.write_str("]")?;
        if self.filter.start > i64::MIN {
            write!(f, ", time>={}ms", self.filter.start)?;
        }
        if self.filter.end < i64::MAX {
            write!(f, ", time<={}ms", self.filter.end)?;
        }
        if let Some(limit) = self.limit {
            write!(f, ", limit={limit}")?;
        }
        let columns: Vec<&str> = self.schema.fields().iter().map(|f| f.name().as_str()).collect();
        write!(f, ", columns=[{}]", columns.join(", "))
    }
}

impl ExecutionPlan for SeriesTableExec {
    fn name(&self) -> &str {
        "SeriesTableExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let baseline = BaselineMetrics::new(&self.metrics, partition);
        let series_read = MetricBuilder::new(&self.metrics).counter("series_read", partition);
        let (view, remote, hints) = (self.view.clone(), self.opened.clone(), self.hints.clone());
        let slice = self.partition_slices().into_iter().nth(partition);
        let (mut filter, kind, schema, limits) =
            (self.filter.clone(), self.columns.kind, self.schema.clone(), self.limits);
        let columns: Vec<Column> = self.projection.iter().map(|&i| self.columns.columns[i].clone()).collect();
        let limit = self.limit.unwrap_or(usize::MAX);
        let memory = crate::memory::of_session(context.session_config());
        let batch_rows = context.session_config().batch_size().min(limit).max(1);
        let opened = async move {
            filter.matchers.extend(join_matchers(&hints, &columns));
            let is_slice = slice.is_some();
            let dataset = match view {
                View::Here(dataset) => dataset,
                View::Remote(views) => {
                    let engine = Runner::engine_of(context.session_config())?;
                    let open = async { views.series(&engine, memory).await.map(Arc::new) };
                    remote.get_or_try_init(|| open).await?.clone()
                }
            };
            let dataset = match slice {
                Some(slice) => Arc::new(dataset.sliced(slice)),
                None => dataset,
            };
            let metadata = Arc::new(metadata(&dataset, &columns).await?);
            let is_time = |(column, _): &(usize, _)| columns[*column] == Column::Time;
            let scan = Scan {
                is_listing: !is_slice && kind.is_listing(&columns),
                is_slice,
                is_distinct: hints.detail() != Detail::Rows && columns.iter().all(Column::is_of_series),
                bound: hints.bound().filter(is_time).map(|(_, bound)| bound),
                unseen: None,
                dataset,
                filter,
                columns,
                kind,
                schema,
                limits,
                metadata,
                batch_rows,
                part_samples: limit.clamp(PART_SAMPLES / 16, PART_SAMPLES),
                series_read,
                has_limit: limit < usize::MAX,
            };
            scan.start().await
        };
        let batches = stream::once(opened).try_flatten().boxed();
        let limited = stream::try_unfold((batches, limit), |(mut batches, left)| async move {
            let next = if left == 0 { None } else { batches.try_next().await? };
            Ok(next.map(|batch| {
                let rows = batch.num_rows().min(left);
                (batch.slice(0, rows), (batches, left - rows))
            }))
        });
        let counted = limited.inspect_ok(move |batch| baseline.record_output(batch.num_rows()));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema.clone(), counted)))
    }

    fn statistics_from_inputs(
        &self,
        _: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        Ok(estimate::statistics(self, args, self.estimated_rows()))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}

/// Selects the series that have the keys of the joins above the scan.
fn join_matchers(hints: &Hints, columns: &[Column]) -> Vec<Matcher> {
    let matchers = hints.keys().into_iter().filter_map(|(target, keys)| {
        match (&columns[target.column], &target.entry) {
            (Column::Name, None) => matcher(METRIC_NAME, &keys),
            (Column::Label(label), None) | (Column::Labels, Some(label)) => matcher(label, &keys),
            _ => None,
        }
    });
    matchers.collect()
}

impl ScanFilter {
    /// The selection to read, for some metrics or for all.
    pub(crate) fn selection(
        &self,
        names: Option<Matcher>,
        limits: SelectLimits,
    ) -> Result<Selection, QueryError> {
        let mut matchers = self.matchers.clone();
        matchers.extend(names);
        if matchers.iter().all(Matcher::matches_empty) {
            let any = Matcher::new(METRIC_NAME, MatchOp::NotEqual, "")
                .map_err(|e| QueryError::BadRequest(e.to_string()))?;
            matchers.push(any);
        }
        Ok(Selection { matchers, start: self.start, end: self.end, limits })
    }
}
