//! The scans of SQL: rows, the first rows by time, and counts.
//!
//! They run the same code as LogQL's, but keep a stream's labels apart from a line's metadata.

use sextant_compile_once::compile_once;
use sextant_logql::{LogExpr, Stage};
use sextant_logql_eval::{Buckets, Leaf};
use sextant_logql_pipeline::{LabelUse, Pipeline, PipelineOptions};
use sextant_model::Matcher;
use sextant_promql_eval::EvalError;
use sextant_storage_logs::{AnyText, LogNeeds};

use crate::{
    Direction, LineScan, LinesOptions, LogError, LogView, RowScan, SampleScan, Scan, plan::Required,
    rows::RowFilter,
};

/// The lines that a scan returns.
#[derive(Clone, Debug)]
pub struct LineSelection {
    /// Stream matchers.
    pub matchers: Vec<Matcher>,
    /// First and last time, inclusive, nanoseconds.
    pub range: (i64, i64),
    /// Line filters, followed by label filters. Those see only a line's metadata and [JSON values](sextant_logql_pipeline::json_label).
    pub stages: Vec<Stage>,
    /// Lines that do not satisfy all of these may be skipped. A stage or the caller filters them out.
    pub hints: Vec<AnyText>,
}

impl LineSelection {
    /// What the indexes are searched for.
    pub fn scan(&self) -> Scan {
        Scan::of(&self.expr(), &Required::new(&self.stages), &self.hints, self.range)
    }

    fn expr(&self) -> LogExpr {
        LogExpr { matchers: self.matchers.clone(), stages: self.stages.clone() }
    }
}

fn no_labels() -> LabelUse {
    LabelUse::Apart { stream: Vec::new(), metadata: Vec::new() }
}

impl LogView {
    /// Finds the units that may hold the selected rows. `shown` says what is returned of a row. The caller reads at
    /// most `limit` rows, and does not care which.
    #[compile_once]
    pub async fn scan_selected(
        &self,
        selection: &LineSelection,
        shown: LogNeeds,
        limit: Option<usize>,
    ) -> Result<RowScan, LogError> {
        let (mut scan, stages) = (Scan { text: shown.text, ..selection.scan() }, &selection.stages);
        if stages.is_empty() {
            scan.first = limit.map(|limit| (limit, Direction::Forward));
            return self.row_scan(&scan, shown.metadata, None).await;
        }
        let memory = self.charge();
        let compile = |stages: &[Stage]| -> Result<Pipeline, LogError> {
            let options = PipelineOptions { unwrap: None, labels: no_labels() };
            Ok(Self::compiling(&memory, || Pipeline::without_text(stages, options))??)
        };
        let pipeline = compile(stages)?;
        scan.filters = compile(&Required::new(stages).rest(stages))?.take_filters();
        scan.text |= pipeline.needs_text();
        let metadata = shown.metadata || pipeline.needs_metadata(&|_| false);
        self.row_scan(&scan, metadata, Some(RowFilter { pipeline, shown, _memory: memory })).await
    }

    /// Finds the units that may hold the first selected lines, for [`LineRows::push_found`](crate::LineRows::push_found).
    #[compile_once]
    pub async fn scan_first(
        &self,
        selection: &LineSelection,
        limit: usize,
        direction: Direction,
    ) -> Result<LineScan, LogError> {
        let (start_ns, end_ns) = (selection.range.0, selection.range.1.saturating_add(1));
        let options = LinesOptions { start_ns, end_ns, limit, direction, interval_ns: 0, categorize: false };
        self.line_scan(&selection.expr(), &selection.hints, &options, no_labels()).await
    }

    /// Counts the selected lines by some stream labels, some metadata and time, for
    /// [`LineRows::push_count`](crate::LineRows::push_count). The buckets must [fit](Buckets::fit). Nothing is read yet.
    pub fn scan_counts(
        &self,
        selection: &LineSelection,
        stream: Vec<String>,
        metadata: Vec<String>,
        buckets: Option<Buckets>,
    ) -> Result<SampleScan, LogError> {
        let leaf =
            Leaf::counts(selection.expr(), LabelUse::Apart { stream, metadata }, selection.range, buckets);
        self.scan_samples_with(
            &leaf.ok_or(EvalError::Internal("too many buckets of time"))?,
            &selection.hints,
        )
    }
}
