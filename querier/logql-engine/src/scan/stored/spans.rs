//! Sets of a row group's rows.

use std::ops::Range;

use sextant_storage_logs::{LogRows, Run};

/// Ascending ranges of rows. Adjacent ones are joined, so that many short runs cost as little as one.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Spans(pub Vec<Range<u32>>);

impl FromIterator<Range<u32>> for Spans {
    fn from_iter<I: IntoIterator<Item = Range<u32>>>(spans: I) -> Self {
        let mut all: Vec<Range<u32>> = Vec::new();
        for span in spans.into_iter().filter(|span| !span.is_empty()) {
            match all.last_mut() {
                Some(last) if last.end == span.start => last.end = span.end,
                _ => all.push(span),
            }
        }
        Self(all)
    }
}

impl Spans {
    pub fn whole(runs: &[Run]) -> Self {
        runs.iter().map(Run::span).collect()
    }

    /// The rows in a range of time.
    pub fn between(runs: &[Run], times: &LogRows, range: (i64, i64)) -> Self {
        let overlapping = runs.iter().filter(|run| run.overlaps(range));
        overlapping.filter_map(|run| times.between(run, range)).collect()
    }

    pub fn single(rows: Vec<u32>) -> Self {
        rows.into_iter().map(|row| row..row + 1).collect()
    }

    /// Its rows from the start of the first run to the end of the last.
    pub fn within(&self, runs: &[Run]) -> Vec<Range<u32>> {
        let Some((first, last)) = runs.first().zip(runs.last()) else { return Vec::new() };
        let (start, end) = (first.start, last.span().end);
        let later = &self.0[self.0.partition_point(|span| span.end <= start)..];
        later
            .iter()
            .take_while(|span| span.start < end)
            .map(|span| span.start.max(start)..span.end.min(end))
            .collect()
    }

    /// Those of its rows that were read, each with its run. They must all be in `runs`.
    pub fn positions<'a>(
        &'a self,
        rows: &'a LogRows,
        mut runs: &'a [Run],
    ) -> impl Iterator<Item = (&'a Run, usize)> {
        self.0.iter().flat_map(|span| rows.positions(span)).filter_map(move |i| {
            while runs.first()?.span().end as usize <= i {
                runs = &runs[1..];
            }
            Some((runs.first()?, i))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_rows_are_joined_and_cut_at_runs() {
        let spans = Spans::single(vec![1, 2, 3, 7, 8, 20]);
        assert_eq!(spans.0, [1..4, 7..9, 20..21]);
        let run = |start, rows| Run { stream: 0, start, rows, bytes: 0, min_ns: 0, max_ns: 0 };
        assert_eq!(spans.within(&[run(2, 3), run(6, 2)]), [2..4, 7..8]);
        assert!(spans.within(&[run(4, 3)]).is_empty());
    }
}
