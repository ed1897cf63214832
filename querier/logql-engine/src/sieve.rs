//! Tells from a few columns which lines the label filters of a log query keep, so that only these are put together.
//!
//! `| json | status >= 500` runs once for each status. The lines that stay go through the whole pipeline afterwards, which has the last word.

use std::sync::{Mutex, PoisonError};

use sextant_logql::Stage;
use sextant_logql_pipeline::{LabelUse, Pipeline, PipelineOptions};
use sextant_storage::{LogBlockReader, PartialLines};

use crate::{
    alike::{Alike, wanted},
    scan::PartialRows,
};

/// See the module's documentation.
pub(crate) struct Sieve {
    pipeline: Pipeline,
    /// Whether lines stay, as far as that is known; a partition takes one of these for a row group.
    known: Mutex<Vec<Alike<bool>>>,
}

impl Sieve {
    /// Fewer rows are put together sooner than a block's templates are looked through.
    pub const ROWS_MIN: usize = 64;

    /// For as many label filters as columns can answer; `None` where that is none.
    pub fn new(stages: &[Stage]) -> Option<Self> {
        // Filters of the text are the scan's.
        let stages = stages.iter().filter(|stage| !matches!(stage, Stage::LineFilter(_)));
        let needs_line = |s: &Stage| {
            matches!(s, Stage::LineFormat(_) | Stage::Regexp(_) | Stage::Pattern(_) | Stage::Unpack)
        };
        let stages: Vec<Stage> = stages.take_while(|stage| !needs_line(stage)).cloned().collect();
        let last = stages.iter().rposition(|stage| matches!(stage, Stage::LabelFilter(_)))?;
        let options = PipelineOptions { unwrap: None, labels: LabelUse::Only(Vec::new()) };
        let mut pipeline = Pipeline::without_text(&stages[..=last], options).ok()?;
        pipeline.enter_all_objects();
        pipeline.looks_at(&[]).map(|_| Self { pipeline, known: Mutex::default() })
    }

    /// What it looks at of a block's lines.
    pub fn partial(&self, block: &LogBlockReader) -> PartialLines {
        block.partial_lines(|line, metadata| wanted(&self.pipeline, line, metadata))
    }

    /// Appends those rows of a row group that may stay.
    pub fn keep<'a>(
        &self,
        block: &LogBlockReader,
        parts: impl Iterator<Item = PartialRows<'a>>,
        out: &mut Vec<u32>,
    ) {
        let known = || self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut alike, mut worker) = (known().pop().unwrap_or_default(), self.pipeline.worker());
        alike.begin_group(block.meta().id);
        for part in parts {
            let (rows, partial) = (part.rows, part.partial);
            alike.kind = alike.stream(part.labels, &self.pipeline).number;
            worker.begin_stream(part.labels);
            for i in part.positions() {
                let key = alike.key(rows, i, partial);
                let stays = alike.find(key, rows, i, partial).unwrap_or_else(|| {
                    rows.partial_line(i, partial, &mut alike.line, &mut alike.metadata);
                    let pairs: Vec<(&str, &str)> = alike.metadata.pairs().collect();
                    let stays = worker.process(part.run.min_ns, &alike.line, &pairs).is_some();
                    alike.remember(key, stays);
                    stays
                });
                if stays {
                    out.push(i as u32);
                }
            }
        }
        known().push(alike);
    }
}
