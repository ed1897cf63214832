//! Adds up lines or their bytes for a leaf without stages, which need not see their text.

use sextant_model::Labels;
use sextant_storage_logs::{LogRows, Run};

use super::Adding;
use crate::{LogError, scan::Stored};

impl Adding<'_> {
    /// Adds runs of one stream, each of which lies in one interval.
    pub(super) fn add_runs(&mut self, labels: &Labels, runs: &[Run]) -> Result<(), LogError> {
        let Some(first) = runs.first() else { return Ok(()) };
        let Some(series) = self.series_of(labels, first.min_ns)? else { return Ok(()) };
        for run in runs {
            let sum = if self.leaf.needs_text { run.bytes } else { u64::from(run.rows) };
            if let Some(interval) = self.sums.interval(run.min_ns) {
                self.sums.add_counts(series, interval, u64::from(run.rows), sum as f64);
            }
        }
        Ok(())
    }

    pub(super) fn add_lengths(
        &mut self,
        stored: &Stored,
        labels: &Labels,
        run: &Run,
        rows: &LogRows,
    ) -> Result<(), LogError> {
        let wanted = rows.positions(&run.span()).filter_map(|i| {
            let t = Some(rows.timestamp(i)).filter(|t| stored.of.covers(*t))?;
            Some((self.sums.interval(t)?, i))
        });
        let wanted = Vec::from_iter(wanted);
        if wanted.is_empty() {
            return Ok(());
        }
        let Some(series) = self.series_of(labels, run.min_ns)? else { return Ok(()) };
        let mut parts = Vec::from_iter(wanted.chunk_by(|a, b| a.0 == b.0));
        // The index has the size of the whole run, so its largest part is what the others leave.
        parts.sort_unstable_by_key(|part| part.len());
        let (mut lines, mut total, mut scratch) = (0, 0, String::new());
        for part in parts {
            lines += part.len() as u64;
            let bytes = match lines == u64::from(run.rows) {
                true => run.bytes.saturating_sub(total),
                false => part.iter().map(|(_, i)| rows.line_length(*i, &mut scratch) as u64).sum(),
            };
            total += bytes;
            self.sums.add_counts(series, part[0].0, part.len() as u64, bytes as f64);
        }
        stored.of.count_stored(lines, total, 0);
        Ok(())
    }
}
