//! Counts the lines that a word index finds, without reading them.

use sextant_storage_logs::{Deleted, Run};

use super::Stored;
use crate::{LogError, scan::PartialVisitor};

/// The rows of a shorter run are looked up, since counting a range passes over the bitmap from its start.
const LOOKED_UP_ROWS_MAX: u32 = 32;

impl Stored {
    /// Passes the numbers of matching lines to a visitor, if that is sufficient. Returns whether it was.
    pub(super) async fn count_matches(
        &self,
        wanted: &[Run],
        visitor: &mut impl PartialVisitor,
    ) -> Result<bool, LogError> {
        let is_enough = self.block.has_word_index(self.group)
            && visitor.takes_matches()
            && wanted.iter().all(|run| self.block.deleted(run) == Deleted::Nothing);
        let Some(candidates) = self.candidates().filter(|c| is_enough && c.tell_all()) else {
            return Ok(false);
        };
        let (range, stats) = (self.of.scan.range, &self.of.view.stats.read);
        let spans = self.narrowed(wanted, range).await?;
        let found = self.block.matching_rows(self.group, &spans.0, candidates, stats).await?;
        let count = |run: &Run| match run.rows < LOOKED_UP_ROWS_MAX {
            true => run.span().filter(|row| found.contains(*row)).count() as u64,
            false => found.range_cardinality(run.span()),
        };
        let counted = wanted.iter().map(|run| (run, count(run)));
        let counted = Vec::from_iter(counted.filter(|(_, rows)| *rows > 0));
        let divided = counted.iter().filter(|(run, _)| visitor.needs_times(run, range));
        let divided = Vec::from_iter(divided.map(|(run, _)| **run));
        let times = self.times(&divided).await?;
        for (run, rows) in counted {
            let counts = match &times {
                Some(times) if visitor.needs_times(run, range) => {
                    let times = found.range(run.span()).map(|row| times.timestamp(row as usize));
                    let times = times.filter(|t| self.of.covers(*t));
                    times.map(|t| Run { rows: 1, min_ns: t, max_ns: t, ..*run }).collect()
                }
                _ => vec![Run { rows: rows as u32, ..*run }],
            };
            visitor.matches(&*self.labels(run)?, &counts)?;
            self.of.count_stored(rows, run.bytes, 0);
        }
        Ok(true)
    }
}
