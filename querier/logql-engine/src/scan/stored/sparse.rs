//! Drops the runs without a candidate row before anything is done for each run. With many streams, that costs more than their rows.

use std::borrow::Cow;

use sextant_storage_logs::{LogCandidates, Run};

use super::Stored;
use crate::LogError;

/// With fewer runs in a row group, handling all costs less than finding their rows twice.
const RUNS_MIN: usize = 512;

pub(super) fn are_many(runs: &[Run]) -> bool {
    runs.len() >= RUNS_MIN
}

/// The runs that have any of some ascending rows.
fn having(mut runs: &[Run], rows: &[u32]) -> Vec<Run> {
    let mut found = Vec::new();
    for row in rows {
        runs = &runs[runs.partition_point(|run| run.span().end <= *row)..];
        if let Some((run, rest)) = runs.split_first().filter(|(run, _)| run.start <= *row) {
            found.push(*run);
            runs = rest;
        }
    }
    found
}

/// At least those runs of a row group that have a candidate of a search.
pub(super) fn with_text<'a>(runs: &'a [Run], group: usize, found: Option<&LogCandidates>) -> Cow<'a, [Run]> {
    let rows = found.filter(|_| are_many(runs)).and_then(|found| found.few_rows(group, runs.len() / 4));
    rows.map_or(Cow::Borrowed(runs), |rows| having(runs, &rows).into())
}

impl Stored {
    /// At least those of its runs that have the values of all fields.
    pub(super) async fn runs_with_fields(&self) -> Result<Cow<'_, [Run]>, LogError> {
        let mut runs = Cow::Borrowed(&self.runs[..]);
        for field in &self.found.by_fields {
            if !are_many(&runs) {
                break;
            }
            let (spans, stats) = (Vec::from_iter(runs.iter().map(Run::span)), &self.of.view.stats.read);
            if let Some(rows) = self.block.rows_with_field(self.group, &spans, field, stats).await? {
                runs = having(&runs, &rows).into();
            }
        }
        Ok(runs)
    }
}
