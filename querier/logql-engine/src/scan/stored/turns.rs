//! Reads the candidates of a log query in turns, the first in its direction first. With long lines, reading all of a row group's
//! candidates would cost far more than the result.

use sextant_storage_logs::LogNeeds;

use super::{Spans, Stored};
use crate::{Direction, LogError};

/// Each turn has this many times the rows of the one before, so that a filter that keeps few lines takes few turns.
const GROWTH: usize = 4;

pub(super) enum Turns {
    Once(Option<Spans>),
    /// The times and rows that are left, with the next ones last, and how many the next turn takes.
    ByTime(Vec<(i64, u32)>, usize),
}

impl Turns {
    /// The next rows in an inclusive range of time. Rows with equal times are in one turn, which keeps their order.
    pub fn next(&mut self, (first, last): (i64, i64)) -> Option<Spans> {
        let (rows, count) = match self {
            Self::Once(spans) => return spans.take(),
            Self::ByTime(rows, count) => (rows, count),
        };
        rows.retain(|(t, _)| (first..=last).contains(t));
        let mut start = rows.len().saturating_sub(*count);
        let &(time, _) = rows.get(start)?;
        start -= rows[..start].iter().rev().take_while(|(t, _)| *t == time).count();
        *count = count.saturating_mul(GROWTH);
        let mut turn = Vec::from_iter(rows.drain(start..).map(|(_, row)| row));
        turn.sort_unstable();
        Some(Spans::single(turn))
    }
}

impl Stored {
    pub(super) async fn turns(
        &self,
        spans: Spans,
        limit: Option<(usize, Direction)>,
    ) -> Result<Turns, LogError> {
        let Some((limit, direction)) = limit.filter(|_| self.block.has_small_pages(self.group)) else {
            return Ok(Turns::Once(Some(spans)));
        };
        let (candidates, rows) = (self.candidates(), spans.0.into_iter().flatten());
        let spans = Spans::single(
            rows.filter(|row| candidates.is_none_or(|c| c.may_have_row(self.group, *row))).collect(),
        );
        let times =
            self.block.read(self.group, &spans.0, None, LogNeeds::default(), &self.of.view.stats.read);
        let Some(times) = times.await? else { return Ok(Turns::Once(None)) };
        let rows = spans.0.iter().flat_map(|span| times.positions(span));
        let mut rows = Vec::from_iter(rows.map(|row| (times.timestamp(row), row as u32)));
        rows.sort_unstable_by_key(|(time, _)| !direction.rank(*time));
        Ok(Turns::ByTime(rows, limit.max(1)))
    }
}
