//! Distributes SQL scans, with one task per slice of the series. Operators above a scan are DataFusion's own and use
//! its codec. The `datafusion-distributed` planner chooses the stage boundaries.

use std::sync::Arc;

use datafusion::{common::Result, physical_plan::ExecutionPlan};
use datafusion_distributed::{
    DesiredTaskCountEvent, DesiredTaskCountEventResponse, ScaleUpLeafNodeEvent, ScaleUpLeafNodeEventResponse,
};
use prost::Message;
use sextant_model::{Labels, MatchOp, Matcher};
use sextant_proto::SelectLimits;
use sextant_shard::LabelSlice;

use super::{
    SeriesTableExec,
    filters::ScanFilter,
    scan::View,
    tables::{TableColumns, TableKind},
};
use crate::{
    distribute::{Sharing, Views, leaf_of_tasks},
    error::QueryError,
};

/// A task's part of a scan.
#[derive(Clone, PartialEq, Message)]
pub struct ScanTask {
    #[prost(message, required, tag = "1")]
    views: Views,
    /// One for each partition; none if the task reads all series.
    #[prost(message, repeated, tag = "2")]
    slices: Vec<Bounds>,
    #[prost(bool, tag = "5")]
    is_samples: bool,
    #[prost(string, repeated, tag = "6")]
    label_names: Vec<String>,
    #[prost(uint64, repeated, tag = "7")]
    projection: Vec<u64>,
    #[prost(message, repeated, tag = "8")]
    matchers: Vec<MatcherText>,
    #[prost(sint64, tag = "9")]
    start: i64,
    #[prost(sint64, tag = "10")]
    end: i64,
    #[prost(uint64, optional, tag = "11")]
    limit: Option<u64>,
    #[prost(uint64, tag = "12")]
    series_max: u64,
    #[prost(uint64, tag = "13")]
    samples_max: u64,
}

/// Canonical bytes of the labels at which a slice starts and ends. Absent if unbounded.
#[derive(Clone, PartialEq, Message)]
struct Bounds {
    #[prost(bytes = "vec", optional, tag = "1")]
    from: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "2")]
    to: Option<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct MatcherText {
    #[prost(string, tag = "1")]
    name: String,
    /// `=`, `!=`, `=~`, `!~`: 0 to 3.
    #[prost(uint32, tag = "2")]
    op: u32,
    #[prost(string, tag = "3")]
    value: String,
}

const OPS: [MatchOp; 4] = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];

fn invalid(what: &str) -> QueryError {
    QueryError::Worker(format!("invalid {what} in scan task"))
}

impl MatcherText {
    pub fn of(matcher: &Matcher) -> Self {
        let op = OPS.iter().position(|op| *op == matcher.op).unwrap_or(0) as u32;
        Self { name: matcher.name.to_string(), op, value: matcher.value.to_string() }
    }

    pub fn matcher(&self) -> Result<Matcher, QueryError> {
        let op = OPS.get(self.op as usize).copied().ok_or_else(|| invalid("matcher"))?;
        Matcher::new(&self.name, op, &self.value).map_err(|_| invalid("matcher"))
    }
}

impl ScanTask {
    /// Serializes a task's scan. Returns `None` for a scan of the local querier's own view.
    pub fn of(scan: &SeriesTableExec) -> Option<Self> {
        let View::Remote(views) = &scan.view else { return None };
        let bytes = |l: &Option<Labels>| l.as_ref().map(|l| l.as_bytes().to_vec());
        let bounds = |slice: &LabelSlice| Bounds { from: bytes(&slice.from), to: bytes(&slice.to) };
        Some(Self {
            views: views.clone(),
            slices: scan.partition_slices().iter().map(bounds).collect(),
            is_samples: scan.columns.kind == TableKind::Samples,
            label_names: scan.columns.label_names().map(str::to_owned).collect(),
            projection: scan.projection.iter().map(|&i| i as u64).collect(),
            matchers: scan.filter.matchers.iter().map(MatcherText::of).collect(),
            start: scan.filter.start,
            end: scan.filter.end,
            limit: scan.limit.map(|n| n as u64),
            series_max: scan.limits.series_max as u64,
            samples_max: scan.limits.samples_max as u64,
        })
    }

    /// Deserializes the scan.
    pub fn into_scan(self) -> Result<SeriesTableExec> {
        let labels = |bytes: Option<Vec<u8>>| {
            let labels = bytes.map(|b| Labels::from_canonical_bytes(&b)).transpose();
            labels.map_err(|_| invalid("slice"))
        };
        let slice = |Bounds { from, to }| Ok(LabelSlice { from: labels(from)?, to: labels(to)? });
        let slices = self.slices.into_iter().map(slice).collect::<Result<Vec<_>, QueryError>>()?;
        let kind = if self.is_samples { TableKind::Samples } else { TableKind::Metrics };
        let filter = ScanFilter {
            matchers: self.matchers.iter().map(MatcherText::matcher).collect::<Result<_, _>>()?,
            start: self.start,
            end: self.end,
        };
        let (size, partitions) = (|n: u64| usize::try_from(n).unwrap_or(usize::MAX), slices.len());
        let scan = SeriesTableExec::new(
            View::Remote(self.views),
            TableColumns::new(kind, &self.label_names),
            filter,
            self.projection.into_iter().map(size).collect(),
            self.limit.map(size),
            SelectLimits { series_max: size(self.series_max), samples_max: size(self.samples_max) },
        )?;
        Ok(scan.in_slices(slices, partitions))
    }
}

/// Chooses the number of queriers for a scan.
pub fn task_count(event: DesiredTaskCountEvent<'_>) -> Option<Result<DesiredTaskCountEventResponse>> {
    let scan = event.plan.downcast_ref::<SeriesTableExec>()?;
    Some(Ok(Sharing::of(event.session_config)?.task_count(!scan.slices.is_empty())))
}

/// Assigns each task of a stage its slices of a scan.
pub fn scale_up(event: ScaleUpLeafNodeEvent<'_>) -> Option<Result<ScaleUpLeafNodeEventResponse>> {
    let scan = event.plan.downcast_ref::<SeriesTableExec>()?;
    let View::Here(dataset) = &scan.view else { return None };
    let views = Views::new(&Sharing::of(event.session_config)?.engine, dataset.versions());
    let partitions = scan.properties().partitioning.partition_count();
    let slices = match (&scan.slices[..], event.task_count) {
        ([], 1) => Vec::new(),
        (slices, tasks) => SeriesTableExec::regroup(slices, tasks * partitions),
    };
    let variant = |task: usize| -> Result<Arc<dyn ExecutionPlan>> {
        let (view, columns) = (View::Remote(views.clone()), scan.columns.clone());
        let (filter, projection) = (scan.filter.clone(), scan.projection.clone());
        let own = slices.iter().skip(task * partitions).take(partitions).cloned().collect();
        let exec = SeriesTableExec::new(view, columns, filter, projection, scan.limit, scan.limits)?;
        Ok(Arc::new(exec.in_slices(own, partitions)))
    };
    Some(leaf_of_tasks(&event, variant))
}
