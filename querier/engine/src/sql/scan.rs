//! The scan of the `metrics` and `samples` tables. Reads series metric by metric and turns them into rows.
//!
//! It holds the labels of one metric, the samples of one part and one batch of rows.

use std::{fmt, sync::Arc};

use arrow_array::{ArrayRef, DictionaryArray, Int32Array, RecordBatch, StringArray, UInt64Array};
use arrow_schema::SchemaRef;
use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, Statistics, StatisticsArgs,
        execution_plan::{Boundedness, EmissionType},
        metrics::{BaselineMetrics, Count, ExecutionPlanMetricsSet, MetricBuilder, MetricsSet},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use sextant_model::{Labels, METRIC_NAME, MatchOp, Matcher, SeriesBuf, SeriesSet, is_stale_nan};
use sextant_proto::SelectLimits;
use sextant_shard::{LabelSlice, MetadataEntry};
use tokio::sync::OnceCell;

use super::{
    filters::ScanFilter,
    rows::{BATCH_BYTES, SampleBatches, batch, series_column, time_array},
    tables::{Column, TableColumns, TableKind},
};
use crate::{
    dataset::{Dataset, PART_SAMPLES, SelectParts, Selection, set_bytes},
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
            let metadata = metadata(&dataset, &columns).await?;
            let part_samples = limit.clamp(PART_SAMPLES / 16, PART_SAMPLES);
            let scan = Scan {
                dataset,
                filter,
                columns,
                kind,
                schema,
                limits,
                metadata,
                batch_rows,
                part_samples,
                series_read,
                has_limit: limit < usize::MAX,
            };
            if is_slice { Arc::new(scan).metric(None).await } else { Arc::new(scan).metrics().await }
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

struct Scan {
    dataset: Arc<Dataset>,
    filter: ScanFilter,
    columns: Vec<Column>,
    kind: TableKind,
    schema: SchemaRef,
    limits: SelectLimits,
    metadata: FamilyMetadata,
    batch_rows: usize,
    part_samples: usize,
    series_read: Count,
    has_limit: bool,
}

type FamilyMetadata = std::collections::HashMap<String, MetadataEntry>;

impl ScanFilter {
    /// The selection to read, for one metric or for all.
    pub(crate) fn selection(
        &self,
        name: Option<&str>,
        limits: SelectLimits,
    ) -> Result<Selection, QueryError> {
        let mut matchers = self.matchers.clone();
        if let Some(name) = name {
            matchers.push(Matcher::equal(METRIC_NAME, name));
        }
        if matchers.iter().all(Matcher::matches_empty) {
            let any = Matcher::new(METRIC_NAME, MatchOp::NotEqual, "")
                .map_err(|e| QueryError::BadRequest(e.to_string()))?;
            matchers.push(any);
        }
        Ok(Selection { matchers, start: self.start, end: self.end, limits })
    }
}

type Batches = BoxStream<'static, Result<RecordBatch, QueryError>>;

async fn metadata(dataset: &Dataset, columns: &[Column]) -> Result<FamilyMetadata, QueryError> {
    let mut by_name = FamilyMetadata::new();
    if columns.iter().any(|c| matches!(c, Column::Type | Column::Unit | Column::Help)) {
        for entry in dataset.metadata().await? {
            by_name.entry(entry.name.clone()).or_insert(entry);
        }
    }
    Ok(by_name)
}

impl Scan {
    /// Reads one metric at a time, so that a `LIMIT` ends the scan early.
    async fn metrics(self: Arc<Self>) -> Result<Batches, QueryError> {
        let ScanFilter { matchers, start, end } = self.filter.clone();
        let names = match matchers.iter().find(|m| m.name == METRIC_NAME && m.op == MatchOp::Equal) {
            Some(named) => vec![named.value.to_string()],
            None => {
                let selection = Selection { matchers, start, end, limits: self.limits };
                self.dataset.label_values(&selection, Some(METRIC_NAME)).await?
            }
        };
        /// Transferring this much takes about as long as the round trips for one metric.
        const METRIC_BYTES: u64 = 8 << 20;
        let further = if self.has_limit { 0 } else { names.len().saturating_sub(1) as u64 };
        let step = self.dataset.whole_blocks(start, end, further * METRIC_BYTES);
        let batches = stream::iter(names).then(move |name| self.clone().metric(Some(name))).try_flatten();
        Ok(step.stream(batches.boxed()).boxed())
    }

    /// The rows of one metric, or of all, part by part.
    async fn metric(self: Arc<Self>, name: Option<String>) -> Result<Batches, QueryError> {
        let selection = self.filter.selection(name.as_deref(), self.limits)?;
        let tenants = self.dataset.parts_by_tenant(&selection, self.part_samples, 1).await?;
        let has_limit = self.has_limit;
        let parts = tenants
            .into_iter()
            .map(move |parts| Arc::new(if has_limit { parts.until_limit() } else { parts }))
            .flat_map(|parts| (0..parts.len()).map(move |i| (parts.clone(), i)));
        Ok(stream::iter(parts).then(move |(parts, i)| self.clone().part(parts, i)).try_flatten().boxed())
    }

    async fn part(self: Arc<Self>, parts: Arc<SelectParts>, i: usize) -> Result<Batches, QueryError> {
        let set = Arc::new(without_markers(parts.read(i).await?));
        self.series_read.add(set.len());
        let samples = set_bytes(&set);
        let charge = self.dataset.memory().reserve(samples)?;
        let batch_bytes = BATCH_BYTES.min(self.dataset.memory().limit() / 64);
        let batches = match self.kind {
            TableKind::Samples => stream::iter(SampleBatches::new(
                set,
                &self.columns,
                &self.schema,
                self.batch_rows,
                batch_bytes,
            ))
            .boxed(),
            TableKind::Metrics => {
                let widest = set.labels.iter().map(|labels| labels.as_bytes().len()).max().unwrap_or(0);
                let rows =
                    (batch_bytes / (2 * widest + 8 * self.columns.len() + 1)).clamp(1, self.batch_rows);
                let metrics = set.labels.chunk_by(|a, b| a.metric_name() == b.metric_name());
                let lengths: Vec<usize> =
                    metrics.flat_map(|metric| metric.chunks(rows)).map(<[Labels]>::len).collect();
                let mut end = 0;
                let next = move |length| {
                    end += length;
                    self.series_rows(&set.slice(end - length..end))
                };
                stream::iter(lengths).map(next).boxed()
            }
        };
        let charged = move |batch: Result<RecordBatch, QueryError>| {
            charge.resize(samples + batch.as_ref().map_or(0, RecordBatch::get_array_memory_size))?;
            batch
        };
        Ok(batches.map(charged).boxed())
    }

    /// A row for each series of `set`, which are all of one metric.
    fn series_rows(&self, set: &SeriesSet) -> Result<RecordBatch, QueryError> {
        let family =
            set.labels.first().and_then(|labels| family_metadata(labels.metric_name(), &self.metadata));
        let times = |i: usize| {
            let floats = set.floats(i).0;
            let hists = set.histograms(i);
            let first =
                floats.first().copied().into_iter().chain(hists.first().map(|h| h.t)).min().unwrap_or(0);
            let last = floats.last().copied().into_iter().chain(hists.last().map(|h| h.t)).max().unwrap_or(0);
            (first, last, (floats.len() + hists.len()) as u64)
        };
        let series: Vec<usize> = (0..set.len()).collect();
        let constant = |text: Option<&str>| -> ArrayRef {
            let keys = Int32Array::from(vec![text.map(|_| 0); set.len()]);
            Arc::new(DictionaryArray::new(keys, Arc::new(StringArray::from(vec![text.unwrap_or("")]))))
        };
        let arrays = self
            .columns
            .iter()
            .map(|c| -> Result<ArrayRef, QueryError> {
                Ok(match c {
                    Column::Type => constant(family.map(|m| m.metadata.metric_type.as_str())),
                    Column::Unit => constant(family.map(|m| m.metadata.unit.as_str())),
                    Column::Help => constant(family.map(|m| m.metadata.help.as_str())),
                    Column::FirstTime => time_array(series.iter().map(|&i| times(i).0)),
                    Column::LastTime => time_array(series.iter().map(|&i| times(i).1)),
                    Column::SampleCount => {
                        Arc::new(UInt64Array::from_iter_values(series.iter().map(|&i| times(i).2)))
                    }
                    other => series_column(set, other, &series, &vec![1; set.len()])?,
                })
            })
            .collect::<Result<Vec<_>, _>>()?;
        batch(&self.schema, arrays, set.len())
    }
}

/// A staleness marker only says that a series has ended. As in PromQL's range functions, it is no sample.
fn without_markers(set: SeriesSet) -> SeriesSet {
    if !set.v.iter().any(|&v| is_stale_nan(v)) && !set.h.iter().any(|sample| sample.h.is_stale()) {
        return set;
    }
    let mut kept = SeriesSet::new();
    for (i, labels) in set.labels.iter().enumerate() {
        let (mut series, (times, values)) = (SeriesBuf::default(), set.floats(i));
        for at in (0..times.len()).filter(|&at| !is_stale_nan(values[at])) {
            series.t.push(times[at]);
            series.v.push(values[at]);
            series.start.extend(set.starts(i).get(at));
        }
        series.h.extend(set.histograms(i).iter().filter(|sample| !sample.h.is_stale()).cloned());
        if !series.is_empty() {
            kept.append(labels.clone(), &mut series);
        }
    }
    kept
}

/// The metadata of a metric, looked up by its own name and then by its family's.
fn family_metadata<'a>(name: &str, metadata: &'a FamilyMetadata) -> Option<&'a MetadataEntry> {
    metadata.get(name).or_else(|| {
        ["_total", "_bucket", "_count", "_sum", "_created", "_info"]
            .iter()
            .find_map(|suffix| metadata.get(name.strip_suffix(suffix)?))
    })
}
