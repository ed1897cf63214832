//! The scan of the `logs` table, of this querier's view or of a slice of another's.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use datafusion::{common::Result, execution::TaskContext, physical_plan::ExecutionPlan};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use sextant_logql_engine::{LineSelection, LogView, RowCursor, RowScan, Scan, Slice};
use sextant_model::Matcher;
use sextant_storage::{ReadOrder, ReadPlan, ReadStep};
use sextant_storage_logs::{FieldSearch, FieldSource, LogNeeds};
use tokio::sync::OnceCell;

use super::{BATCH, Column, LogColumns, Output, metadata_stage, outputs, to_batch};
use crate::{
    distribute::{Runner, Views},
    error::QueryError,
    operator::{Batches, Hints, Inputs, KeySet, StreamExec, StreamOperator, estimate, matcher},
};

/// Each lookup searches every block and head, so more values are found in one pass over the metadata.
const LOOKUPS_MAX: usize = 32;
/// Shorter values are rarely selective.
const ID_BYTES_MIN: usize = 16;

/// An estimate of the counts by labels and time.
const COUNTS: usize = 1000;

/// Whose lines a scan reads.
#[derive(Clone)]
pub(crate) enum LogData {
    Here(LogView),
    Remote(Views, Slice),
}

#[derive(Clone)]
pub(crate) struct LogTableScan {
    pub data: LogData,
    pub selection: LineSelection,
    pub columns: LogColumns,
    pub output: Output,
    pub partitions: usize,
    /// Whether it is worth distributing.
    pub is_heavy: bool,
    rows: Arc<OnceCell<Arc<RowScan>>>,
    /// With a step for each turn.
    reads: Arc<OnceLock<ReadPlan>>,
    pub hints: Hints,
    /// The scan with the keys of joins. Its partitions divide its units, so they must all use the same keys.
    joined: Arc<OnceLock<Arc<Self>>>,
    /// The wanted values of some metadata.
    metadata: Vec<(String, Arc<KeySet>)>,
}

impl LogTableScan {
    /// Reads nothing yet.
    pub fn new(
        data: LogData,
        selection: LineSelection,
        columns: LogColumns,
        output: Output,
        partitions: usize,
    ) -> Self {
        Self {
            data,
            selection,
            columns,
            output,
            partitions: partitions.max(1),
            is_heavy: false,
            rows: Arc::default(),
            reads: Arc::default(),
            hints: Hints::default(),
            joined: Arc::default(),
            metadata: Vec::new(),
        }
    }

    pub fn plan(self) -> Arc<dyn ExecutionPlan> {
        StreamExec::plan(Arc::new(self), Vec::new())
    }

    /// The scan that a plan is, if any.
    pub fn of(plan: &dyn ExecutionPlan) -> Option<&Self> {
        plan.downcast_ref::<StreamExec>()?.operator()
    }

    async fn view(&self, context: &TaskContext) -> Result<LogView, QueryError> {
        let config = context.session_config();
        match &self.data {
            LogData::Here(view) => Ok(view.clone()),
            LogData::Remote(views, slice) => {
                views.lines(&Runner::engine_of(config)?, *slice, crate::memory::of_session(config)).await
            }
        }
    }

    fn has(&self, column: &Column) -> bool {
        self.columns.columns.contains(column)
    }

    fn limit(&self) -> Option<usize> {
        match self.output {
            Output::Rows { limit } => limit,
            Output::First(limit, _) => Some(limit),
            Output::Counts(_) => None,
        }
    }

    /// Finds the units of [`Output::Rows`], once for all partitions.
    pub(super) async fn open(&self, context: &TaskContext) -> Result<Arc<RowScan>, QueryError> {
        let find = async {
            let (text, metadata) = (self.has(&Column::Line), self.has(&Column::Metadata));
            let shown = LogNeeds { text, metadata, ..LogNeeds::default() };
            let view = self.view(context).await?;
            Ok::<_, QueryError>(Arc::new(view.scan_selected(&self.selection, shown, self.limit()).await?))
        };
        self.rows.get_or_try_init(|| find.boxed()).await.cloned()
    }

    /// The rows of a unit, reconstructed one batch at a time.
    fn batches(
        self: Arc<Self>,
        mut cursor: Option<RowCursor>,
    ) -> impl Iterator<Item = Result<RecordBatch, QueryError>> {
        if let Some(cursor) = &mut cursor {
            self.metadata
                .iter()
                .for_each(|(name, keys)| cursor.retain_metadata(name, &|key| keys.contains(key)));
        }
        let rows_max = self.limit().map_or(BATCH.0, |limit| limit.clamp(1, BATCH.0));
        let rows = std::iter::from_fn(move || cursor.as_mut()?.read(rows_max, BATCH.1).transpose());
        rows.map(move |rows| to_batch(&rows?, &self.columns))
    }

    /// The same scan with further conditions, before it is opened.
    fn narrowed(&self, narrow: impl FnOnce(&mut LineSelection)) -> Self {
        let mut narrowed = Self { rows: Arc::default(), reads: Arc::default(), ..self.clone() };
        narrow(&mut narrowed.selection);
        narrowed
    }

    /// The scan of only the lines that have the keys of the joins above it.
    fn with_join_keys(&self) -> Self {
        let mut scan = Self { joined: Arc::default(), ..self.clone() };
        for (target, keys) in self.hints.keys() {
            match (&self.columns.columns[target.column], &target.entry) {
                (Column::Label(label), None) | (Column::Labels, Some(label)) => {
                    if let Some(matcher) = matcher(label, &keys) {
                        scan = scan.narrowed(|scan| scan.matchers.push(matcher));
                    }
                }
                (Column::Entry(name), None) | (Column::Metadata, Some(name)) => {
                    scan.metadata.push((name.clone(), keys))
                }
                _ => {}
            }
        }
        scan
    }

    /// A matcher for each wanted value of some metadata, if those are a few ids that the index can find.
    fn lookups(&self) -> Option<Vec<Matcher>> {
        let (name, ids) = self.metadata.iter().min_by_key(|(_, ids)| ids.len())?;
        let is_id = |id: &String| {
            id.len() >= ID_BYTES_MIN && FieldSearch::new(name, id, FieldSource::Metadata).is_some()
        };
        let are_few = ids.len() <= LOOKUPS_MAX && Column::entry(name).is_some() && ids.iter().all(is_id);
        are_few.then(|| ids.iter().map(|id| Matcher::equal(name, id)).collect())
    }

    /// A scan in one partition of the lines with one id.
    fn lookup(&self, id: Matcher) -> Arc<Self> {
        Arc::new(Self { partitions: 1, ..self.narrowed(|lines| lines.stages.push(metadata_stage(id))) })
    }

    fn start(self: Arc<Self>, partition: usize, context: Arc<TaskContext>) -> Batches {
        let batches = async move {
            let rows = match self.output {
                Output::Rows { .. } => {
                    let rows = self.open(&context).await?;
                    return Ok::<_, QueryError>(self.read(rows, partition));
                }
                // These run their own tasks.
                _ if partition > 0 => stream::empty().boxed(),
                Output::First(limit, direction) => {
                    let view = self.view(&context).await?;
                    outputs::first(&view, &self.selection, limit, direction).boxed().await?
                }
                Output::Counts(buckets) => {
                    let view = self.view(&context).await?;
                    outputs::counts(&view, &self.selection, &self.columns.columns, buckets).boxed().await?
                }
            };
            Ok(rows.map(move |rows| to_batch(&rows?, &self.columns)).boxed())
        };
        stream::once(batches).try_flatten().boxed()
    }

    fn read(self: Arc<Self>, rows: Arc<RowScan>, partition: usize) -> Batches {
        let bound = self.hints.bound().filter(|(column, _)| self.columns.columns[*column] == Column::Time);
        let (all, mut order) = (rows.clone(), Vec::from_iter(0..rows.units()));
        if let Some((_, bound)) = &bound {
            order.sort_by_cached_key(|&unit| bound.rank(rows.span(unit)));
        }
        // A limit above a filter is not pushed down, so any scan may end early.
        let reads =
            self.reads.get_or_init(|| rows.plan(order.iter().copied(), ReadOrder::UntilLimit)).clone();
        let units = (partition..rows.units()).step_by(self.partitions).filter_map(move |turn| {
            let (step, unit) = (reads.step(turn), order[turn]);
            bound.as_ref().is_none_or(|(_, bound)| bound.admits(all.span(unit))).then_some((step, unit))
        });
        let read = move |(step, unit): (ReadStep, usize)| {
            let (this, rows) = (self.clone(), rows.clone());
            async move {
                // Reading from memory never waits, so yield to other tasks here.
                tokio::task::yield_now().await;
                let cursor = step.run(rows.open(unit)).await?;
                Ok::<_, QueryError>(stream::iter(this.batches(cursor)))
            }
        };
        // The limit operator above stops polling, so later units are never read.
        stream::iter(units).then(read).try_flatten().boxed()
    }
}

impl fmt::Display for LogTableScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> =
            self.columns.schema.fields().iter().map(|field| field.name().as_str()).collect();
        let scan = Scan { text: self.has(&Column::Line), ..self.selection.scan() };
        write!(f, "{scan}, filters={}, columns=[{}]", self.selection.stages.len(), names.join(", "))?;
        match self.output {
            Output::First(_, direction) => write!(f, ", first={direction:?}")?,
            Output::Counts(Some(buckets)) => write!(f, ", bucket_ns={}", buckets.stride_ns)?,
            _ => {}
        }
        let units = self.rows.get().and_then(|rows| rows.shown_units());
        units.map_or(Ok(()), |units| write!(f, ", units={units}"))?;
        self.limit().map_or(Ok(()), |limit| write!(f, ", limit={limit}"))
    }
}

impl StreamOperator for LogTableScan {
    fn name(&self) -> &'static str {
        "LogTableExec"
    }

    fn schema(&self) -> SchemaRef {
        self.columns.schema.clone()
    }

    fn partitions(&self) -> usize {
        self.partitions
    }

    fn rows(&self) -> Option<usize> {
        let (LogData::Here(view), scan) = (&self.data, &self.selection) else { return None };
        let stored = view.all_blocks().map(|block| estimate::within(block, block.samples, scan.range)).sum();
        let rows = estimate::rows(view.versions(), stored, scan.matchers.len() + scan.stages.len());
        let most = if matches!(self.output, Output::Counts(_)) && !self.columns.has_entries() {
            Some(COUNTS)
        } else {
            self.limit()
        };
        Some(most.map_or(rows, |most| rows.min(most)))
    }

    fn run(self: Arc<Self>, partition: usize, _: Inputs, context: Arc<TaskContext>) -> Batches {
        // A join has its keys only when it first polls.
        let batches = async move {
            let scan = self.joined.get_or_init(|| Arc::new(self.with_join_keys())).clone();
            let Some(lookups) = scan.lookups() else { return scan.start(partition, context) };
            let own = lookups.into_iter().skip(partition).step_by(self.partitions);
            stream::iter(own).flat_map(move |id| scan.lookup(id).start(0, context.clone())).boxed()
        };
        batches.flatten_stream().boxed()
    }
}
