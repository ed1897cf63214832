//! The leaf of every plan over a table. It opens its blocks only while it runs.

use std::{fmt, sync::Arc};

use arrow_schema::SchemaRef;
use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, Statistics, StatisticsArgs,
        execution_plan::{Boundedness, EmissionType},
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput},
        projection::ProjectionExec,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, TryFutureExt, TryStreamExt, stream};
use sextant_promql_eval::QueryMemory;
use sextant_tables::{Column, Selection, Table};

use super::{
    Need, Predicate, Running, Source, TableData, Unit, audit, hints::Bound, predicate::schema_of, pushdown,
    table_data,
};
use crate::{
    distribute::{Runner, Views},
    error::QueryError,
    operator::{Batches, Hints, clocked_stream, estimate},
};

/// The rows that a lookup key is taken to have.
const KEY_ROWS: usize = 32;

/// Whose view a scan reads.
#[derive(Clone)]
pub(crate) enum Data {
    Here(Arc<TableData>),
    /// That of another querier.
    Remote(Views),
}

impl Data {
    fn is_scoped(&self) -> bool {
        match self {
            Self::Here(data) => data.is_scoped(),
            Self::Remote(views) => {
                views.decoded().iter().flatten().any(|(tenant, ..)| tenant.scope().is_some())
            }
        }
    }
}

#[derive(Clone)]
pub(crate) struct Scan {
    pub data: Data,
    pub table: Table,
    pub units: Vec<Unit>,
    pub columns: Vec<Column>,
    /// Whether columns, also those of predicates, have the types that SQL shows.
    pub is_sql: bool,
    pub selection: Selection,
    pub predicates: Vec<Predicate>,
    /// How many rows the plan needs, if it is known.
    pub limit: Option<usize>,
    /// The most partitions to use.
    pub partitions: usize,
}

impl Scan {
    pub fn schema(&self) -> SchemaRef {
        schema_of(self.table, &self.columns, self.is_sql)
    }

    /// Reads some of the units, in non-empty batches.
    pub fn read(
        self: Arc<Self>,
        data: Arc<TableData>,
        units: Vec<Unit>,
        batch_rows: usize,
        memory: QueryMemory,
        hints: &Hints,
    ) -> Batches {
        match self.columns.iter().position(|column| audit::is_looked_up(self.table, column)) {
            Some(index) => audit::read(&self, index, data, units, batch_rows, memory),
            None => self.read_stored(data, units, batch_rows, memory, hints),
        }
    }

    pub(super) fn read_stored(
        self: Arc<Self>,
        data: Arc<TableData>,
        units: Vec<Unit>,
        batch_rows: usize,
        memory: QueryMemory,
        hints: &Hints,
    ) -> Batches {
        let (bound, detail) = (self.bound(hints), self.detail(hints));
        let filters = self.predicates.iter().map(|predicate| predicate.filter(self.table, self.is_sql));
        let filters = filters.chain(bound.as_ref().map(Bound::filter)).collect();
        let batch_rows = self
            .limit
            .filter(|_| self.predicates.is_empty())
            .map_or(batch_rows, |limit| limit.clamp(1, batch_rows));
        let needs =
            self.predicates.iter().map(|Predicate { expr, columns }| Need::of(self.table, columns, expr));
        let need = Need::All(needs.collect());
        let start = async move {
            let units = data.with_keys(units, &self.selection, &memory).await?;
            let running = Running::new(self, data, (filters, need), batch_rows, memory).with_detail(detail);
            Ok(match bound {
                Some(bound) => bound.read(running, units),
                None => running.read_units(&units),
            })
        };
        start.try_flatten_stream().boxed()
    }

    fn estimated_rows(&self) -> Option<usize> {
        let Data::Here(data) = &self.data else { return None };
        if let Some(keys) = &self.selection.keys {
            return Some(keys.sorted().len() * KEY_ROWS);
        }
        let range = self.selection.time.clone().into_inner();
        let rows = |&unit: &Unit| Some(estimate::within(data.block(unit)?, data.rows(unit), range));
        let conditions =
            self.predicates.iter().filter(|test| test.columns != [Column::Stored(self.table.time)]);
        Some(estimate::rows(data.versions(), self.units.iter().filter_map(rows).sum(), conditions.count()))
    }

    /// The units of each partition. A lookup would only repeat its index reads in several.
    fn dealt(&self, data: &TableData) -> Vec<Vec<Unit>> {
        let is_lookup = self.selection.keys.as_ref().is_some_and(|keys| keys.sorted().len() == 1);
        data.deal(&self.units, if is_lookup { 1 } else { self.partitions })
    }
}

pub(crate) struct TableScanExec {
    pub scan: Arc<Scan>,
    pub hints: Hints,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl TableScanExec {
    pub fn new(mut scan: Scan) -> Self {
        // The tasks of a distributed scan must agree on their partitions.
        if let Data::Here(data) = &scan.data {
            scan.partitions = scan.dealt(data).len();
        }
        scan.partitions = scan.partitions.max(1);
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(scan.schema()),
            Partitioning::UnknownPartitioning(scan.partitions),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Self {
            scan: Arc::new(scan),
            hints: Hints::default(),
            properties,
            metrics: ExecutionPlanMetricsSet::new(),
        }
    }
}

impl fmt::Debug for TableScanExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as(DisplayFormatType::Default, f)
    }
}

impl DisplayAs for TableScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Scan { table, units, columns, selection, predicates, partitions, .. } = &*self.scan;
        let columns: Vec<_> = columns.iter().map(|column| column.name(*table)).collect();
        let predicates: Vec<_> = predicates.iter().map(Predicate::to_string).collect();
        let heads = units.iter().filter(|unit| matches!(unit.source, Source::Head(_))).count();
        write!(
            f,
            "TableScanExec: {table:?}, columns=[{}], predicates=[{}], ",
            columns.join(", "),
            predicates.join(", ")
        )?;
        selection.keys.iter().try_for_each(|keys| write!(f, "keys={}, ", keys.sorted().len()))?;
        // Blocks also hold the rows outside a scope.
        if !self.scan.data.is_scoped() {
            write!(f, "blocks={}, ", units.len() - heads)?;
        }
        write!(f, "heads={heads}, partitions={partitions}")
    }
}

impl ExecutionPlan for TableScanExec {
    fn name(&self) -> &str {
        "TableScanExec"
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (scan, hints) = (self.scan.clone(), self.hints.clone());
        let batches = async move {
            let config = context.session_config();
            let data = match &scan.data {
                Data::Here(data) => data.clone(),
                Data::Remote(views) => {
                    let (tenants, versions): (Vec<_>, Vec<_>) =
                        views.decoded()?.into_iter().map(|(tenant, version, _)| (tenant, version)).unzip();
                    table_data(&Runner::engine_of(config)?, &tenants, scan.table, Some(&versions)).await?
                }
            };
            let units = scan.dealt(&data).into_iter().nth(partition).unwrap_or_default();
            Ok::<_, QueryError>(Arc::new(scan.with_join_keys(&hints)?).read(
                data,
                units,
                config.batch_size(),
                crate::memory::of_session(config),
                &hints,
            ))
        };
        let counters = BaselineMetrics::new(&self.metrics, partition);
        let batches =
            clocked_stream(counters.elapsed_compute().clone(), stream::once(batches).try_flatten().boxed());
        let batches = batches.map_ok(move |batch| batch.record_output(&counters)).err_into();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }

    fn try_swapping_with_projection(
        &self,
        projection: &ProjectionExec,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        pushdown::lookups(&self.scan, projection)
    }

    fn statistics_from_inputs(
        &self,
        _: &[Arc<Statistics>],
        args: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        Ok(estimate::statistics(self, args, self.scan.estimated_rows()))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }
}
