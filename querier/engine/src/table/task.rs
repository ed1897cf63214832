//! Distributes scans of tables: each task reads some of the heads and small blocks, and some row groups of large blocks.

use std::{cmp::Reverse, sync::Arc};

use datafusion::{
    common::Result, execution::TaskContext, physical_plan::ExecutionPlan, prelude::SessionConfig,
};
use datafusion_distributed::{
    DesiredTaskCountEvent, DesiredTaskCountEventResponse, DistributedExt, ScaleUpLeafNodeEvent,
    ScaleUpLeafNodeEventResponse,
};
use datafusion_proto::{
    physical_plan::{
        PhysicalExtensionCodec, from_proto::parse_physical_expr, to_proto::serialize_physical_expr,
    },
    protobuf::PhysicalExprNode,
};
use prost::Message;
use sextant_shard::{ShardId, TableScan, messages};
use sextant_tables::Column;

use super::{Data, Predicate, Scan, Source, TableData, TableScanExec, Unit, schema_of};
use crate::{
    distribute::{Sharing, Views, leaf_of_tasks},
    error::QueryError,
};

/// A block is split if it has more than one part in this many of a task's rows.
const LARGE_SHARE: u64 = 8;

/// A task's part of a scan.
#[derive(Clone, PartialEq, Message)]
pub struct TableTask {
    /// Its tenant and position are not used.
    #[prost(message, required, tag = "1")]
    scan: messages::ScanTableRequest,
    #[prost(message, required, tag = "2")]
    views: Views,
    #[prost(message, repeated, tag = "3")]
    units: Vec<TaskUnit>,
    #[prost(message, repeated, tag = "4")]
    predicates: Vec<TaskPredicate>,
    #[prost(bool, tag = "5")]
    is_sql: bool,
    #[prost(uint32, tag = "6")]
    partitions: u32,
}

#[derive(Clone, PartialEq, Message)]
struct TaskUnit {
    #[prost(uint32, tag = "1")]
    view: u32,
    /// Empty for a head.
    #[prost(string, tag = "2")]
    block: String,
    #[prost(uint32, tag = "3")]
    shard: u32,
    #[prost(uint32, tag = "4")]
    stripe: u32,
    #[prost(uint32, tag = "5")]
    stripes: u32,
}

#[derive(Clone, PartialEq, Message)]
struct TaskPredicate {
    /// DataFusion's `PhysicalExprNode`, over these columns.
    #[prost(bytes = "vec", tag = "1")]
    expr: Vec<u8>,
    #[prost(string, repeated, tag = "2")]
    columns: Vec<String>,
}

impl TableTask {
    /// Returns `None` for a scan of this querier's own view.
    pub fn of(scan: &Scan, codec: &dyn PhysicalExtensionCodec) -> Result<Option<Self>> {
        let Data::Remote(views) = &scan.data else { return Ok(None) };
        let (table, columns, selection) = (scan.table, scan.columns.clone(), scan.selection.clone());
        let (tenant, ..) = views.decoded()?.remove(0);
        let predicate = |predicate: &Predicate| {
            Ok(TaskPredicate {
                expr: serialize_physical_expr(&predicate.expr, codec)?.encode_to_vec(),
                columns: predicate.columns.iter().map(|column| column.name(table)).collect(),
            })
        };
        let unit = |&Unit { view, source, stripe: (stripe, stripes) }: &Unit| {
            let (block, shard) = match source {
                Source::Block(id) => (id.to_string(), 0),
                Source::Head(shard) => (String::new(), shard.0),
            };
            TaskUnit { view: view as u32, block, shard, stripe: stripe as u32, stripes: stripes as u32 }
        };
        Ok(Some(Self {
            scan: (&TableScan { tenant, table, after: 0, columns, selection }).into(),
            views: views.clone(),
            units: scan.units.iter().map(unit).collect(),
            predicates: scan.predicates.iter().map(predicate).collect::<Result<_>>()?,
            is_sql: scan.is_sql,
            partitions: scan.partitions as u32,
        }))
    }

    pub fn into_scan(
        self,
        context: &TaskContext,
        codec: &dyn PhysicalExtensionCodec,
    ) -> Result<TableScanExec> {
        let invalid =
            |reason: &dyn std::fmt::Display| QueryError::Worker(format!("invalid scan task: {reason}"));
        // The tenants and their scopes are those of the views.
        let TableScan { table, columns, selection, .. } =
            TableScan::received(self.scan, None).map_err(|e| invalid(&e))?;
        let predicate = |predicate: TaskPredicate| {
            let columns =
                predicate.columns.iter().map(|name| Column::parse(table, name).ok_or_else(|| invalid(name)));
            let columns = columns.collect::<Result<Vec<_>, _>>()?;
            let node = PhysicalExprNode::decode(&predicate.expr[..]).map_err(|e| invalid(&e))?;
            let schema = schema_of(table, &columns, self.is_sql);
            Ok(Predicate { expr: parse_physical_expr(&node, context, &schema, codec)?, columns })
        };
        let tenants = self.views.decoded()?.len();
        let unit = |TaskUnit { view, block, shard, stripe, stripes }| {
            let source = match block.is_empty() {
                true => Source::Head(ShardId(shard)),
                false => Source::Block(block.parse().map_err(|e| invalid(&e))?),
            };
            let unit = Unit { view: view as usize, source, stripe: (stripe as usize, stripes as usize) };
            if unit.view < tenants { Ok(unit) } else { Err(invalid(&"unknown tenant")) }
        };
        Ok(TableScanExec::new(Scan {
            data: Data::Remote(self.views),
            table,
            units: self.units.into_iter().map(unit).collect::<Result<_, QueryError>>()?,
            columns,
            is_sql: self.is_sql,
            selection,
            predicates: self.predicates.into_iter().map(predicate).collect::<Result<_>>()?,
            limit: None,
            partitions: self.partitions as usize,
        }))
    }
}

/// The view and the stored rows of a scan, if it is worth distributing.
fn heavy<'a>(sharing: &Sharing, scan: &'a Scan) -> Option<(&'a Arc<TableData>, u64)> {
    let Data::Here(data) = &scan.data else { return None };
    let rows: u64 = scan.units.iter().map(|&unit| data.rows(unit)).sum();
    // A lookup or a scan with a limit finishes before other queriers would start.
    let is_short = scan.limit.is_some() || scan.selection.keys.is_some();
    (!is_short && sharing.peers.is_heavy_scan(rows)).then_some((data, rows))
}

/// Gives every querier a part of each block that would otherwise keep one of them busy for longer than the others.
pub(crate) fn split_large_blocks(sharing: &Sharing, scan: &mut Scan) {
    let Some((data, rows)) = heavy(sharing, scan) else { return };
    let tasks = sharing.peers.slices();
    let split = |&unit: &Unit| {
        let stripes = if data.rows(unit) * LARGE_SHARE * tasks as u64 > rows { tasks } else { 1 };
        (0..stripes).map(move |stripe| Unit { stripe: (stripe, stripes), ..unit })
    };
    scan.units = scan.units.iter().flat_map(split).collect();
}

/// Lets a session distribute its scans of tables.
pub(crate) fn distribute_table_scans(config: SessionConfig) -> SessionConfig {
    config
        .with_distributed_desired_task_count_handler(task_count)
        .with_distributed_scale_up_leaf_node_handler(scale_up)
}

/// Chooses the number of queriers for a scan.
fn task_count(event: DesiredTaskCountEvent<'_>) -> Option<Result<DesiredTaskCountEventResponse>> {
    let scan = &event.plan.downcast_ref::<TableScanExec>()?.scan;
    let sharing = Sharing::of(event.session_config)?;
    Some(Ok(sharing.task_count(heavy(&sharing, scan).is_some())))
}

/// Deals the units to the tasks of a stage. A unit's task follows from its id, so that it finds the block cached, unless
/// that task has its share of rows already.
fn scale_up(event: ScaleUpLeafNodeEvent<'_>) -> Option<Result<ScaleUpLeafNodeEventResponse>> {
    let scan = &event.plan.downcast_ref::<TableScanExec>()?.scan;
    let Data::Here(data) = &scan.data else { return None };
    let (count, mut units) = (event.task_count, scan.units.clone());
    units.sort_by_key(|&unit| Reverse((unit.stripe.1, data.rows(unit))));
    let share = units.iter().map(|&unit| data.rows(unit)).sum::<u64>() / count as u64;
    let mut tasks = vec![(0, Vec::new()); count];
    for unit in units {
        let usual = match unit.source {
            Source::Block(id) => (id.0.random() as usize % count + unit.stripe.0) % count,
            Source::Head(shard) => shard.0 as usize % count,
        };
        let rows = data.rows(unit);
        let has_room = |task: &usize| rows == 0 || unit.stripe.1 > 1 || tasks[*task].0 <= share;
        let task = (usual..count).chain(0..usual).find(has_room).unwrap_or(usual);
        tasks[task].0 += rows;
        tasks[task].1.push(unit);
    }
    let views = Views::new(&Sharing::of(event.session_config)?.engine, data.versions());
    let variant = |task: usize| -> Result<Arc<dyn ExecutionPlan>> {
        let (data, units) = (Data::Remote(views.clone()), tasks[task].1.clone());
        Ok(Arc::new(TableScanExec::new(Scan { data, units, ..Scan::clone(scan) })))
    };
    Some(leaf_of_tasks(&event, variant))
}
