//! Deletes log lines from the head.

use sextant_shard::{DeleteRequest, LineDeletion};

use super::LogRows;

impl LogRows {
    /// Marks the rows that a deletion matches as deleted. Reads in progress are unaffected.
    pub(crate) fn delete(&mut self, request: &DeleteRequest) {
        let range = (request.start, request.end);
        let deletions: Vec<Vec<LineDeletion<'_>>> =
            self.streams.iter().map(|s| LineDeletion::of(&request.selectors, range, &s.labels)).collect();
        for held in &mut self.held {
            let lines = held.batch.lines();
            for s in &mut held.streams {
                let deletions = &deletions[s.stream as usize];
                if !deletions.iter().any(|d| d.overlaps(s.span.0, s.span.1)) {
                    continue;
                }
                let is_meant = |row: &u32| {
                    let (t, line) = (held.batch.timestamp(*row), lines.get(*row));
                    deletions.iter().any(|d| d.has(t, line, held.batch.set(held.batch.set_of(*row))))
                };
                let gone: Vec<u32> = s.ranges().into_iter().flatten().filter(is_meant).collect();
                self.rows -= gone.len() as u64;
                s.left_out.extend(gone);
                s.left_out.sort_unstable();
            }
        }
    }
}
