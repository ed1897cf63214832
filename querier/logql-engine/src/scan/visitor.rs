//! Visitors consume the rows of a scan and declare which parts they need.

use std::{
    ops::Range,
    sync::{Arc, OnceLock},
};

use sextant_model::Labels;
use sextant_storage_logs::{LogBlockReader, LogCandidates, LogNeeds, LogRows, LogValues, PartialLines, Run};

use super::Stored;
use crate::{Direction, LogError, sieve::Sieve};

/// Consumes rows, stream by stream.
pub(crate) trait Visitor: Send {
    /// Returns what the visitor needs of a run's rows beside their timestamps, or `None` if it has counted them by the index.
    fn wants(&mut self, stored: &Stored, run: &Run) -> Result<Option<LogNeeds>, LogError>;

    /// The first and last timestamp that is still wanted. Other rows need not be read.
    fn range(&self) -> (i64, i64) {
        (i64::MIN, i64::MAX)
    }

    /// Whether a timestamp is within [`Self::range`].
    fn takes(&self, timestamp_ns: i64) -> bool {
        let (first, last) = self.range();
        first <= timestamp_ns && timestamp_ns <= last
    }

    /// How many lines the visitor keeps, and from which end.
    fn limit(&self) -> Option<(usize, Direction)> {
        None
    }

    /// Narrows [`Self::range`] by the rows so far.
    fn settle(&mut self) {}

    /// Whether the visitor uses timestamps to narrow down the wanted rows.
    fn counts_times(&self) -> bool {
        false
    }

    /// Reports the timestamps of all upcoming rows, unordered.
    fn times(&mut self, _timestamps_ns: Vec<i64>) {}

    /// Whether the visitor needs metadata, given the names that the metadata may contain.
    fn looks_at_metadata(&self, _may_have: &dyn Fn(&str) -> bool) -> bool {
        true
    }

    /// The prefilter that rejects rows from a few columns, if any.
    fn sieve(&self) -> Option<&Sieve> {
        None
    }

    /// Starts a stream. The rows that follow belong to it.
    fn begin(&mut self, labels: &Labels) -> Result<(), LogError>;

    /// Consumes a row.
    fn row(&mut self, timestamp_ns: i64, line: &str, metadata: &[(&str, &str)]) -> Result<(), LogError>;
}

/// A visitor that needs only some values of a line.
pub(crate) trait PartialVisitor: Visitor {
    /// Returns the parts needed from a block's lines, or `None` if whole lines are needed. Only lines in `candidates`
    /// are read. `known` caches the result for the block.
    fn partial(
        &mut self,
        block: &LogBlockReader,
        candidates: Option<&LogCandidates>,
        known: &OnceLock<Arc<PartialLines>>,
    ) -> Option<Arc<PartialLines>>;

    /// Whether the timestamps of a run are needed. `range` is the scanned range in nanoseconds, inclusive.
    fn needs_times(&self, rows: &Run, range: (i64, i64)) -> bool;

    /// Whether it suffices to count the lines that pass the scan's filters, unless their metadata is needed.
    fn takes_matches(&self) -> bool;

    /// Consumes such counts, each as a run that [needs no times](Self::needs_times).
    fn matches(&mut self, labels: &Labels, counts: &[Run]) -> Result<(), LogError>;

    /// Whether the lengths of lines can replace their text.
    fn takes_lengths(&self) -> bool;

    /// Consumes a run from [`LogBlockReader::read_lengths`].
    fn lengths(
        &mut self,
        stored: &Stored,
        labels: &Labels,
        run: &Run,
        rows: &LogRows,
    ) -> Result<(), LogError>;

    /// Whether rows of the two streams may be passed as one stream.
    fn is_alike(&mut self, one: &Labels, other: &Labels) -> bool;

    /// Whether the rows of a run may be passed as distinct column values with counts.
    fn takes_values(
        &mut self,
        labels: &Labels,
        rows: &Run,
        range: (i64, i64),
        block: &LogBlockReader,
        partial: &PartialLines,
    ) -> Result<bool, LogError>;

    /// Consumes a run as column values with counts. `spans` locates its rows in the row group.
    fn values(
        &mut self,
        labels: &Labels,
        rows: &Run,
        spans: &[Range<u32>],
        values: &LogValues,
        block: &LogBlockReader,
        partial: &PartialLines,
    ) -> Result<(), LogError>;

    /// Consumes rows of a stream of which only the wanted values were read. Returns their number.
    fn partial_rows(&mut self, part: &PartialRows<'_>) -> Result<u64, LogError>;
}

/// Rows of one stream, or of equivalent streams, in a row group.
pub(crate) struct PartialRows<'a> {
    pub rows: &'a LogRows,
    pub partial: &'a PartialLines,
    /// Candidates for lines that contain all required strings.
    pub candidates: Option<&'a LogCandidates>,
    pub labels: &'a Labels,
    /// The positions of these rows in the row group.
    pub spans: &'a [Range<u32>],
    /// Their count, time range and first stream.
    pub run: Run,
    /// The wanted time range in nanoseconds, inclusive.
    pub range: (i64, i64),
}

impl PartialRows<'_> {
    /// The rows that may be wanted.
    pub fn positions(&self) -> impl Iterator<Item = usize> + '_ {
        self.spans.iter().flat_map(|span| self.rows.positions(span)).filter(|&i| self.may_be_wanted(i))
    }

    /// Whether a row may match, judging by its template.
    #[inline]
    pub fn may_be_wanted(&self, i: usize) -> bool {
        self.candidates.is_none_or(|c| self.rows.matches(i, c) != Some(false))
    }
}
