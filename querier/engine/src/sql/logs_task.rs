//! Distributes SQL scans of `logs`, in the same slices as LogQL.

use std::sync::Arc;

use datafusion::{common::Result, physical_plan::ExecutionPlan};
use datafusion_distributed::{
    DesiredTaskCountEvent, DesiredTaskCountEventResponse, ScaleUpLeafNodeEvent, ScaleUpLeafNodeEventResponse,
};
use prost::{Message, Oneof};
use sextant_logql::{LabelFilter, LineFilter, LineFilterOp, LineTerm, Stage};
use sextant_logql_engine::{Direction, LineSelection, Slice};
use sextant_logql_eval::Buckets;
use sextant_storage_logs::AnyText;

use super::{
    LogTableScan,
    logs::{Column, LogColumns, LogData, Output, metadata_stage},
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
    #[prost(message, repeated, tag = "5")]
    columns: Vec<NamedColumn>,
    #[prost(message, repeated, tag = "6")]
    matchers: Vec<MatcherText>,
    #[prost(sint64, tag = "7")]
    start_ns: i64,
    #[prost(sint64, tag = "8")]
    end_ns: i64,
    #[prost(message, repeated, tag = "9")]
    line_filters: Vec<Terms>,
    #[prost(message, repeated, tag = "10")]
    metadata: Vec<MatcherText>,
    #[prost(message, repeated, tag = "11")]
    hints: Vec<Texts>,
    /// `None` is all rows.
    #[prost(oneof = "TaskOutput", tags = "12, 13, 14, 15, 16")]
    output: Option<TaskOutput>,
}

/// An [`Output`].
#[derive(Clone, PartialEq, Oneof)]
enum TaskOutput {
    #[prost(uint64, tag = "12")]
    Any(u64),
    #[prost(uint64, tag = "13")]
    Oldest(u64),
    #[prost(uint64, tag = "14")]
    Newest(u64),
    #[prost(message, tag = "15")]
    Counts(()),
    #[prost(message, tag = "16")]
    CountsByTime(TaskBuckets),
}

#[derive(Clone, PartialEq, Message)]
struct TaskBuckets {
    #[prost(sint64, tag = "1")]
    stride_ns: i64,
    #[prost(sint64, tag = "2")]
    origin_ns: i64,
}

#[derive(Clone, PartialEq, Message)]
struct NamedColumn {
    #[prost(string, tag = "1")]
    name: String,
    /// A position in [`column_kinds`].
    #[prost(uint32, tag = "2")]
    kind: u32,
    /// The name of the label or entry.
    #[prost(string, tag = "3")]
    key: String,
}

fn column_kinds(key: &str) -> [Column; 7] {
    use Column::*;
    [Time, Line, Labels, Metadata, Label(key.to_owned()), Entry(key.to_owned()), Count]
}

/// A [`LineFilter`].
#[derive(Clone, PartialEq, Message)]
struct Terms {
    /// A position in [`LINE_OPS`].
    #[prost(uint32, tag = "1")]
    op: u32,
    #[prost(string, repeated, tag = "2")]
    texts: Vec<String>,
}

const LINE_OPS: [LineFilterOp; 4] =
    [LineFilterOp::Contains, LineFilterOp::NotContains, LineFilterOp::Matches, LineFilterOp::NotMatches];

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

impl NamedColumn {
    fn of(name: &str, column: &Column) -> Option<Self> {
        let key = if let Column::Label(key) | Column::Entry(key) = column { key.as_str() } else { "" };
        let kind = column_kinds(key).iter().position(|kind| kind == column)? as u32;
        Some(Self { name: name.to_owned(), kind, key: key.to_owned() })
    }

    fn column(self) -> Option<(String, Column)> {
        Some((self.name, column_kinds(&self.key).into_iter().nth(self.kind as usize)?))
    }
}

impl Terms {
    fn of(filter: &LineFilter) -> Option<Self> {
        let text = |term: &LineTerm| if let LineTerm::Text(text) = term { Some(text.clone()) } else { None };
        let op = LINE_OPS.iter().position(|op| *op == filter.op)? as u32;
        Some(Self { op, texts: filter.terms.iter().map(text).collect::<Option<_>>()? })
    }

    fn stage(self) -> Option<Stage> {
        let terms = self.texts.into_iter().map(LineTerm::Text).collect();
        Some(Stage::LineFilter(LineFilter { op: *LINE_OPS.get(self.op as usize)?, terms }))
    }
}

impl TaskOutput {
    fn of(output: Output) -> Option<Self> {
        Some(match output {
            Output::Rows { limit } => Self::Any(limit? as u64),
            Output::First(limit, Direction::Forward) => Self::Oldest(limit as u64),
            Output::First(limit, Direction::Backward) => Self::Newest(limit as u64),
            Output::Counts(None) => Self::Counts(()),
            Output::Counts(Some(Buckets { stride_ns, origin_ns })) => {
                Self::CountsByTime(TaskBuckets { stride_ns, origin_ns })
            }
        })
    }

    fn output(self) -> Output {
        match self {
            Self::Any(limit) => Output::Rows { limit: Some(limit as usize) },
            Self::Oldest(limit) => Output::First(limit as usize, Direction::Forward),
            Self::Newest(limit) => Output::First(limit as usize, Direction::Backward),
            Self::Counts(()) => Output::Counts(None),
            Self::CountsByTime(TaskBuckets { stride_ns, origin_ns }) => {
                Output::Counts(Some(Buckets { stride_ns, origin_ns }))
            }
        }
    }
}

impl RowsTask {
    /// Serializes a scan of a slice. Returns `None` for a scan of the local querier's own view.
    pub fn of(table: &LogTableScan) -> Option<Self> {
        let (LogData::Remote(views, slice), lines) = (&table.data, &table.selection) else { return None };
        let (mut line_filters, mut metadata) = (Vec::new(), Vec::new());
        for stage in &lines.stages {
            match stage {
                Stage::LineFilter(filter) => line_filters.push(Terms::of(filter)?),
                Stage::LabelFilter(LabelFilter::Matches(matcher)) => metadata.push(MatcherText::of(matcher)),
                _ => return None,
            }
        }
        let columns = table.columns.schema.fields().iter().zip(&table.columns.columns);
        let texts = |AnyText { texts, ignores_case, is_unwanted }| Texts { texts, ignores_case, is_unwanted };
        Some(Self {
            views: views.clone(),
            slice: slice.index as u32,
            slices: slice.count as u32,
            partitions: table.partitions as u32,
            columns: columns
                .map(|(field, column)| NamedColumn::of(field.name(), column))
                .collect::<Option<_>>()?,
            matchers: lines.matchers.iter().map(MatcherText::of).collect(),
            start_ns: lines.range.0,
            end_ns: lines.range.1,
            line_filters,
            metadata,
            hints: lines.hints.iter().cloned().map(texts).collect(),
            output: TaskOutput::of(table.output),
        })
    }

    /// Deserializes the scan.
    pub fn into_scan(self) -> Result<LogTableScan> {
        let unknown =
            || QueryError::Worker("unknown column or filter: the queriers run different releases".to_owned());
        let matchers = |all: &[MatcherText]| {
            all.iter().map(MatcherText::matcher).collect::<Result<Vec<_>, QueryError>>()
        };
        let mut stages = self
            .line_filters
            .into_iter()
            .map(Terms::stage)
            .collect::<Option<Vec<_>>>()
            .ok_or_else(unknown)?;
        stages.extend(matchers(&self.metadata)?.into_iter().map(metadata_stage));
        let texts = |Texts { texts, ignores_case, is_unwanted }| AnyText { texts, ignores_case, is_unwanted };
        let selection = LineSelection {
            matchers: matchers(&self.matchers)?,
            range: (self.start_ns, self.end_ns),
            stages,
            hints: self.hints.into_iter().map(texts).collect(),
        };
        let columns =
            self.columns.into_iter().map(NamedColumn::column).collect::<Option<_>>().ok_or_else(unknown)?;
        let slice = Slice { index: self.slice as usize, count: self.slices as usize };
        Ok(LogTableScan::new(
            LogData::Remote(self.views, slice),
            selection,
            LogColumns::named(columns),
            self.output.map_or(Output::Rows { limit: None }, TaskOutput::output),
            self.partitions as usize,
        ))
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
        let (selection, columns) = (scan.selection.clone(), scan.columns.clone());
        Ok(LogTableScan::new(data, selection, columns, scan.output, scan.partitions).plan())
    };
    Some(leaf_of_tasks(&event, variant))
}
