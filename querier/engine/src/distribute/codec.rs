//! Serializes our operators for `datafusion-distributed`.

use std::sync::Arc;

use datafusion::{common::Result, execution::TaskContext, physical_plan::ExecutionPlan};
use datafusion_proto::physical_plan::{PhysicalExtensionCodec, PhysicalProtoConverterExtension};
use prost::{Message, Oneof};

use super::{
    fragment::{FragmentExec, Task},
    history::HistoryTask,
    lines::LeafTask,
    rows::RowsTask,
    scan::ScanTask,
    search::SearchTask,
    table::TableTask,
    task::FragmentTask,
    traces::TracesTask,
};
use crate::{
    error::QueryError,
    sql::{LogTableScan, SeriesTableExec, unordered::UnorderedExec},
    table::TableScanExec,
};

/// A serialized Sextant operator.
#[derive(Clone, PartialEq, Message)]
struct Operator {
    #[prost(oneof = "Kind", tags = "1, 3, 4, 5, 6, 7, 8, 9, 10")]
    kind: Option<Kind>,
}

/// Tag 2 is reserved.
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
    #[prost(message, tag = "6")]
    Rows(RowsTask),
    #[prost(message, tag = "7")]
    Search(SearchTask),
    #[prost(message, tag = "8")]
    History(HistoryTask),
    #[prost(message, tag = "9")]
    Traces(TracesTask),
    #[prost(message, tag = "10")]
    Unordered(()),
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
            Some(Kind::Fragment(task)) => Ok(Arc::new(FragmentExec::new(Task::Series(task)))),
            Some(Kind::Lines(task)) => Ok(Arc::new(FragmentExec::new(Task::Lines(task)))),
            Some(Kind::Scan(task)) => Ok(Arc::new(task.into_scan()?)),
            Some(Kind::Table(task)) => Ok(Arc::new(task.into_scan(context)?)),
            Some(Kind::Rows(task)) => Ok(task.into_scan()?.plan()),
            Some(Kind::Search(task)) => Ok(Arc::new(FragmentExec::new(Task::Search(task)))),
            Some(Kind::Traces(task)) => Ok(Arc::new(FragmentExec::new(Task::Traces(task)))),
            Some(Kind::History(task)) => Ok(Arc::new(FragmentExec::new(Task::History(task)))),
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
        let table =
            node.downcast_ref::<TableScanExec>().map(|exec| TableTask::of(&exec.scan)).transpose()?.flatten();
        let scan = node.downcast_ref::<SeriesTableExec>().and_then(ScanTask::of);
        let rows = LogTableScan::of(&*node).and_then(RowsTask::of);
        let kind = match node.downcast_ref::<FragmentExec>().map(|fragment| fragment.task().clone()) {
            Some(Task::Series(task)) => Kind::Fragment(task),
            Some(Task::Lines(task)) => Kind::Lines(task),
            Some(Task::Search(task)) => Kind::Search(task),
            Some(Task::Traces(task)) => Kind::Traces(task),
            Some(Task::History(task)) => Kind::History(task),
            None if node.is::<UnorderedExec>() => Kind::Unordered(()),
            None => match scan.map(Kind::Scan).or(table.map(Kind::Table)).or(rows.map(Kind::Rows)) {
                Some(kind) => kind,
                None => {
                    return Err(
                        QueryError::Worker(format!("cannot serialize plan node {}", node.name())).into()
                    );
                }
            },
        };
        out.extend(Operator { kind: Some(kind) }.encode_to_vec());
        Ok(())
    }
}
