//! Distributes SQL scans of `logs`, in the same slices as LogQL.

use std::sync::Arc;

use datafusion::{common::Result, physical_plan::ExecutionPlan};
use datafusion_distributed::{
    DesiredTaskCountEvent, DesiredTaskCountEventResponse, ScaleUpLeafNodeEvent, ScaleUpLeafNodeEventResponse,
};
use prost::Message;
use sextant_logql_engine::{Direction, Scan, Slice};
use sextant_storage_logs::{AnyText, FieldSearch, FieldSource};

use super::{
    LogTableScan,
    logs::{LogColumns, LogData},
    series_task::MatcherText,
};
use crate::{
    distribute::{Sharing, Views, leaf_of_tasks},
    error::QueryError,
};

/// A scan of one slice.
#[derive(Clone, PartialEq, Message)]
pub struct RowsTask {
    #[prost(message, required, tag = "1")]
    views: Views,
    #[prost(uint32, tag = "2")]
    slice: u32,
    #[prost(uint32, tag = "3")]
    slices: u32,
    #[prost(uint32, tag = "4")]
    partitions: u32,
    #[prost(string, repeated, tag = "5")]
    label_names: Vec<String>,
    #[prost(uint32, repeated, tag = "6")]
    projection: Vec<u32>,
    #[prost(message, repeated, tag = "7")]
    matchers: Vec<MatcherText>,
    #[prost(sint64, tag = "8")]
    start_ns: i64,
    #[prost(sint64, tag = "9")]
    end_ns: i64,
    #[prost(message, repeated, tag = "10")]
    contains: Vec<Texts>,
    /// Alternating names and values.
    #[prost(string, repeated, tag = "11")]
    metadata: Vec<String>,
    #[prost(uint64, optional, tag = "12")]
    limit: Option<u64>,
}

/// An [`AnyText`].
#[derive(Clone, PartialEq, Message)]
struct Texts {
    #[prost(string, repeated, tag = "1")]
    texts: Vec<String>,
    #[prost(bool, tag = "2")]
    ignores_case: bool,
    #[prost(bool, tag = "3")]
    is_unwanted: bool,
}

impl RowsTask {
    /// Serializes a scan of a slice. Returns `None` for a scan of the local querier's own view.
    pub fn of(table: &LogTableScan) -> Option<Self> {
        let (LogData::Remote(views, slice), scan) = (&table.data, &table.scan) else { return None };
        let texts = |AnyText { texts, ignores_case, is_unwanted }| Texts { texts, ignores_case, is_unwanted };
        Some(Self {
            views: views.clone(),
            slice: slice.index as u32,
            slices: slice.count as u32,
            partitions: table.partitions as u32,
            label_names: table.all_columns.label_names().map(str::to_owned).collect(),
            projection: table.projection.iter().map(|&index| index as u32).collect(),
            matchers: scan.matchers.iter().map(MatcherText::of).collect(),
            start_ns: scan.range.0,
            end_ns: scan.range.1,
            contains: scan.contains.iter().cloned().map(texts).collect(),
            metadata: scan.fields.iter().flat_map(|f| [f.name().to_owned(), f.value().to_owned()]).collect(),
            limit: scan.first.map(|(limit, _)| limit as u64),
        })
    }

    /// Deserializes the scan.
    pub fn into_scan(self) -> Result<LogTableScan> {
        let matchers = self.matchers.iter().map(MatcherText::matcher).collect::<Result<_, QueryError>>()?;
        let texts = |Texts { texts, ignores_case, is_unwanted }| AnyText { texts, ignores_case, is_unwanted };
        let field = |[name, value]: &[String; 2]| FieldSearch::new(name, value, FieldSource::Metadata);
        let scan = Scan {
            contains: self.contains.into_iter().map(texts).collect(),
            fields: self.metadata.as_chunks().0.iter().filter_map(field).map(Arc::new).collect(),
            first: self.limit.map(|limit| (usize::try_from(limit).unwrap_or(usize::MAX), Direction::Forward)),
            ..Scan::new(matchers, (self.start_ns, self.end_ns))
        };
        let slice = Slice { index: self.slice as usize, count: self.slices as usize };
        LogTableScan::new(
            LogData::Remote(self.views, slice),
            scan,
            LogColumns::new(&self.label_names.into_iter().collect()),
            self.projection.into_iter().map(|index| index as usize).collect(),
            self.partitions as usize,
        )
    }
}

/// Chooses the number of queriers for a scan.
pub fn task_count(event: DesiredTaskCountEvent<'_>) -> Option<Result<DesiredTaskCountEventResponse>> {
    let scan = LogTableScan::of(&**event.plan)?;
    Some(Ok(Sharing::of(event.session_config)?.task_count(scan.is_heavy)))
}

/// Assigns each task of a stage its slice of a scan.
pub fn scale_up(event: ScaleUpLeafNodeEvent<'_>) -> Option<Result<ScaleUpLeafNodeEventResponse>> {
    let scan = LogTableScan::of(&**event.plan)?;
    let LogData::Here(view) = &scan.data else { return None };
    let views = Views::new(&Sharing::of(event.session_config)?.engine, view.versions());
    let variant = |index| -> Result<Arc<dyn ExecutionPlan>> {
        let data = LogData::Remote(views.clone(), Slice { index, count: event.task_count });
        let (columns, projection) = (scan.all_columns.clone(), scan.projection.clone());
        Ok(LogTableScan::new(data, scan.scan.clone(), columns, projection, scan.partitions)?.plan())
    };
    Some(leaf_of_tasks(&event, variant))
}
