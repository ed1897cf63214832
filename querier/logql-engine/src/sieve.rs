//! Evaluates a log query's label filters on a few columns, so only the lines that pass are reconstructed.
//!
//! `| json | status >= 500` runs once per distinct status. Lines that pass then go through the full pipeline, which
//! decides.

use std::sync::{Mutex, PoisonError};

use sextant_logql::Stage;
use sextant_logql_pipeline::{LabelUse, Pipeline, PipelineOptions};
use sextant_storage_logs::{LogBlockReader, PartialLines, WantedValues};

use crate::{
    alike::{Alike, wanted, wanted_values},
    scan::PartialRows,
};

/// A column-based prefilter for the label filters of a log query.
pub(crate) struct Sieve {
    pipeline: Pipeline,
    values: WantedValues,
    /// A pool of caches that record whether lines pass. A partition takes one for each row group.
    known: Mutex<Vec<Alike<bool>>>,
}

impl Sieve {
    /// With fewer rows, reconstructing them is faster than scanning a block's templates.
    pub const ROWS_MIN: usize = 64;

    /// Builds a prefilter for the label filters that can be evaluated on columns. Returns `None` if there are none.
    pub fn new(stages: &[Stage], labels: &LabelUse) -> Option<Self> {
        // The scan applies line filters.
        let stages = stages.iter().filter(|stage| !matches!(stage, Stage::LineFilter(_)));
        let needs_line = |s: &Stage| {
            matches!(s, Stage::LineFormat(_) | Stage::Regexp(_) | Stage::Pattern(_) | Stage::Unpack)
        };
        let stages: Vec<Stage> = stages.take_while(|stage| !needs_line(stage)).cloned().collect();
        let last = stages.iter().rposition(|stage| matches!(stage, Stage::LabelFilter(_)))?;
        let labels =
            if let LabelUse::Apart { .. } = labels { labels.clone() } else { LabelUse::Only(Vec::new()) };
        let options = PipelineOptions { unwrap: None, labels };
        let mut pipeline = Pipeline::without_text(&stages[..=last], options).ok()?;
        pipeline.enter_all_objects();
        wanted_values(&pipeline).map(|values| Self { pipeline, values, known: Mutex::default() })
    }

    /// Returns the parts of a block's lines that the prefilter reads.
    pub fn partial(&self, block: &LogBlockReader) -> PartialLines {
        block.partial_lines(&self.values, |line, metadata| {
            wanted(&self.pipeline, &self.values, line, metadata)
        })
    }

    /// Appends the rows of a row group that may pass to `out`.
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
