//! The scan of the `metrics` and `samples` tables. Reads the series of a few metrics at a time, and turns them into rows.
//!
//! It holds the labels of those metrics, the samples of one part and one batch of rows. It reads no samples for a list of series,
//! and only indexes for the distinct values of a label.

use std::{collections::VecDeque, fmt, sync::Arc};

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
    future::OptionFuture,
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
    dataset::{Dataset, PART_SAMPLES, SelectParts, Selection, TENANT_LABEL, set_bytes},
    distribute::{Runner, Views},
    error::QueryError,
    operator::{Hints, estimate, matcher},
};

/// The most metrics that are read together, and the factor by which their number grows while they are small.
const METRICS_MAX: usize = 1024;
const METRICS_GROWTH: usize = 8;
/// This many listed series count like a part of samples.
const PART_SERIES: usize = 16 << 10;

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
                is_listing: !is_slice && kind.is_listing(&columns),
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
            let scan = Arc::new(scan);
            match scan.only_label().filter(|_| scan.is_listing && hints.is_distinct()) {
                Some(label) => scan.values(label).await,
                None if is_slice => Ok(scan.series(None).await?.0),
                None => scan.metrics().await,
            }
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
    /// Whether it needs only the labels of each series.
    is_listing: bool,
}

type FamilyMetadata = std::collections::HashMap<String, MetadataEntry>;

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
    fn only_label(&self) -> Option<&str> {
        match &self.columns[..] {
            [Column::Name] => Some(METRIC_NAME),
            // A tenant is listed even if it has no matching series.
            [Column::Label(label)] if label != TENANT_LABEL => Some(label),
            _ => None,
        }
    }

    /// A row for each value of a label, and a NULL if some series lacks it.
    async fn values(&self, label: &str) -> Result<Batches, QueryError> {
        let (with, without) = (
            self.filter.selection(None, self.limits)?,
            self.filter.selection(Some(Matcher::equal(label, "")), self.limits)?,
        );
        let (values, lacking) = futures::try_join!(
            self.dataset.first_label_values(std::slice::from_ref(&with), Some(label), usize::MAX),
            self.dataset.first_label_values(std::slice::from_ref(&without), Some(METRIC_NAME), 1)
        )?;
        let ((values, charge), has_null) = (values.into_parts(), !lacking.into_parts().0.is_empty());
        let mut keys = (0..values.len() as i32).map(Some).chain(has_null.then_some(None));
        let (values, schema, rows) = (StringArray::from(values), self.schema.clone(), self.batch_rows);
        let batches = std::iter::from_fn(move || {
            let (own, _held) = (Vec::from_iter(keys.by_ref().take(rows)), &charge);
            let first = own.first()?.unwrap_or(0);
            let texts = Arc::new(values.slice(first as usize, own.iter().flatten().count()));
            let keys = Int32Array::from_iter(own.iter().map(|key| key.map(|key| key - first)));
            Some(batch(&schema, vec![Arc::new(DictionaryArray::new(keys, texts))], own.len()))
        });
        Ok(stream::iter(batches).boxed())
    }

    /// Begins with one metric, so that a `LIMIT` ends the scan early.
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
        let further =
            if self.has_limit || self.is_listing { 0 } else { names.len().saturating_sub(1) as u64 };
        let step = self.dataset.whole_blocks(start, end, further * METRIC_BYTES);
        let batches =
            stream::try_unfold((self, VecDeque::from(names), 1), |(scan, mut names, count)| async move {
                if names.is_empty() {
                    return Ok::<_, QueryError>(None);
                }
                let (batches, count) = scan.first_metrics(&mut names, count).await?;
                Ok(Some((batches, (scan, names, count))))
            });
        Ok(step.stream(batches.try_flatten().boxed()).boxed())
    }

    /// Takes up to `count` names. Returns the rows of those metrics, and how many to take next.
    async fn first_metrics(
        self: &Arc<Self>,
        names: &mut VecDeque<String>,
        count: usize,
    ) -> Result<(Batches, usize), QueryError> {
        let mut count = count.min(names.len());
        loop {
            let named = match count {
                1 => Some(Matcher::equal(METRIC_NAME, &names[0])),
                _ => matcher(METRIC_NAME, &names.range(..count).cloned().collect()),
            };
            let found = OptionFuture::from(named.map(|named| self.series(Some(named)))).await.transpose();
            match found.map_err(QueryError::with_limit_keys) {
                Ok(Some((batches, parts))) => {
                    names.drain(..count);
                    return Ok((
                        batches,
                        if parts > 1 {
                            count.div_ceil(parts)
                        } else {
                            METRICS_MAX.min(count * METRICS_GROWTH)
                        },
                    ));
                }
                // The limits are for one metric.
                Ok(None) | Err(QueryError::Limit(_)) if count > 1 => count = count.div_ceil(METRICS_GROWTH),
                Ok(None) => return Err(QueryError::Internal("a metric has no matcher".to_owned())),
                Err(error) => return Err(error),
            }
        }
    }

    /// The rows of some metrics or of all, and the number of their parts.
    async fn series(self: &Arc<Self>, names: Option<Matcher>) -> Result<(Batches, usize), QueryError> {
        let are_several = names.as_ref().is_some_and(|names| names.op != MatchOp::Equal);
        let selection = self.filter.selection(names, self.limits)?;
        if self.is_listing {
            let (labels, charge) = self.dataset.first_series(&[selection], usize::MAX).await?.into_parts();
            let (parts, offsets) = (labels.len().div_ceil(PART_SERIES), vec![0; labels.len() + 1]);
            let rows = self.clone().rows(SeriesSet { labels, offsets, ..SeriesSet::default() })?;
            return Ok((rows.inspect(move |_| _ = &charge).boxed(), parts));
        }
        let tenants = self.dataset.parts_by_tenant(&selection, self.part_samples, 1).await?;
        if are_several && tenants.iter().any(|parts| parts.is_near_limits) {
            return Err(QueryError::Limit("these metrics must be read in smaller groups".to_owned()));
        }
        let (scan, has_limit, count) =
            (self.clone(), self.has_limit, tenants.iter().map(SelectParts::len).sum());
        let parts = tenants
            .into_iter()
            .map(move |parts| Arc::new(if has_limit { parts.until_limit() } else { parts }))
            .flat_map(|parts| (0..parts.len()).map(move |i| (parts.clone(), i)));
        Ok((
            stream::iter(parts).then(move |(parts, i)| scan.clone().part(parts, i)).try_flatten().boxed(),
            count,
        ))
    }

    async fn part(self: Arc<Self>, parts: Arc<SelectParts>, i: usize) -> Result<Batches, QueryError> {
        let set = parts.read(i).await?;
        let set = if self.kind == TableKind::Samples { without_markers(set) } else { set };
        self.rows(set)
    }

    fn rows(self: Arc<Self>, set: SeriesSet) -> Result<Batches, QueryError> {
        let set = Arc::new(set);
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
                let metrics = set
                    .labels
                    .chunk_by(|a, b| self.metadata.is_empty() || a.metric_name() == b.metric_name());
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

    /// A row for each series of `set`, which all have the same metadata.
    fn series_rows(&self, set: &SeriesSet) -> Result<RecordBatch, QueryError> {
        let family =
            set.labels.first().and_then(|labels| family_metadata(labels.metric_name(), &self.metadata));
        // A series that has only staleness markers gets their times.
        let times = |i: usize| {
            let ((times, values), histograms) = (set.floats(i), set.histograms(i));
            let floats = times.iter().zip(values).map(|(t, v)| (is_stale_nan(*v), *t));
            let all = floats.chain(histograms.iter().map(|sample| (sample.h.is_stale(), sample.t)));
            let (first, last) = (all.clone().min(), all.clone().map(|(is_marker, t)| (!is_marker, t)).max());
            let count = all.filter(|(is_marker, _)| !is_marker).count();
            (first.unwrap_or_default().1, last.unwrap_or_default().1, count as u64)
        };
        let times = Vec::from_iter((0..set.len()).map(times));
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
                    Column::FirstTime => time_array(times.iter().map(|own| own.0)),
                    Column::LastTime => time_array(times.iter().map(|own| own.1)),
                    Column::SampleCount => {
                        Arc::new(UInt64Array::from_iter_values(times.iter().map(|own| own.2)))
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
