//! Serializes our operators for `datafusion-distributed`.

use std::sync::Arc;

use datafusion::{common::Result, execution::TaskContext, physical_plan::ExecutionPlan};
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use prost::{Message, Oneof};

use crate::{
    distribute::{FragmentExec, Task},
    error::QueryError,
    history::HistoryTask,
    logs::{LeafTask, SearchTask},
    promql::FragmentTask,
    sql::{LogTableScan, RowsTask, ScanTask, SeriesTableExec, unordered::UnorderedExec},
    table::{TableScanExec, TableTask},
    traces::TracesTask,
};

/// A serialized Sextant operator.
#[derive(Clone, PartialEq, Message)]
struct Operator {
    #[prost(oneof = "Kind", tags = "1, 3, 4, 5, 7, 8, 9, 10, 11")]
    kind: Option<Kind>,
}

/// Tags 2 and 6 are reserved.
#[derive(Clone, PartialEq, Oneof)]
enum Kind {
    #[prost(message, tag = "1")]
    Fragment(FragmentTask),
    #[prost(message, tag = "3")]
    Lines(LeafTask),
    #[prost(message, tag = "4")]
    Table(TableTask),
    #[prost(message, tag = "5")]
    Scan(ScanTask),
    #[prost(message, tag = "7")]
    Search(SearchTask),
    #[prost(message, tag = "8")]
    History(HistoryTask),
    #[prost(message, tag = "9")]
    Traces(TracesTask),
    #[prost(message, tag = "10")]
    Unordered(()),
    #[prost(message, tag = "11")]
    Rows(RowsTask),
}

/// The codec for the operators that queriers send each other.
#[derive(Debug)]
pub struct OperatorCodec;

impl PhysicalExtensionCodec for OperatorCodec {
    fn try_decode(
        &self,
        bytes: &[u8],
        inputs: &[Arc<dyn ExecutionPlan>],
        context: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let operator = Operator::decode(bytes).map_err(|e| QueryError::Worker(e.to_string()))?;
        match operator.kind {
            Some(Kind::Fragment(task)) => Ok(fragment(task)),
            Some(Kind::Lines(task)) => Ok(fragment(task)),
            Some(Kind::Scan(task)) => Ok(Arc::new(task.into_scan()?)),
            Some(Kind::Table(task)) => Ok(Arc::new(task.into_scan(context, self)?)),
            Some(Kind::Rows(task)) => Ok(task.into_scan()?.plan()),
            Some(Kind::Search(task)) => Ok(fragment(task)),
            Some(Kind::Traces(task)) => Ok(fragment(task)),
            Some(Kind::History(task)) => Ok(fragment(task)),
            Some(Kind::Unordered(())) => UnorderedExec::above_only(inputs.to_vec()),
            None => {
                Err(QueryError::Worker("unknown operator: the queriers run different releases".into()).into())
            }
        }
    }

    fn try_encode(
        &self,
        node: Arc<dyn ExecutionPlan>,
        out: &mut Vec<u8>,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<()> {
        let table = node
            .downcast_ref::<TableScanExec>()
            .map(|exec| TableTask::of(&exec.scan, self))
            .transpose()?
            .flatten();
        let scan = node.downcast_ref::<SeriesTableExec>().and_then(ScanTask::of);
        let rows = LogTableScan::of(&*node).and_then(RowsTask::of);
        let fragment = node.downcast_ref::<FragmentExec>().and_then(kind_of_fragment);
        let unordered = node.is::<UnorderedExec>().then_some(Kind::Unordered(()));
        let kind = fragment
            .or(unordered)
            .or(scan.map(Kind::Scan))
            .or(table.map(Kind::Table))
            .or(rows.map(Kind::Rows));
        let kind =
            kind.ok_or_else(|| QueryError::Worker(format!("cannot serialize plan node {}", node.name())))?;
        out.extend(Operator { kind: Some(kind) }.encode_to_vec());
        Ok(())
    }
}

fn fragment(task: impl Task) -> Arc<dyn ExecutionPlan> {
    Arc::new(FragmentExec::new(Arc::new(task)))
}

fn kind_of_fragment(exec: &FragmentExec) -> Option<Kind> {
    let series = exec.task().cloned().map(Kind::Fragment);
    series
        .or_else(|| exec.task().cloned().map(Kind::Lines))
        .or_else(|| exec.task().cloned().map(Kind::Search))
        .or_else(|| exec.task().cloned().map(Kind::Traces))
        .or_else(|| exec.task().cloned().map(Kind::History))
}
