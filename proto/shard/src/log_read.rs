//! Reads of a shard's recent log lines.

use std::{collections::BinaryHeap, ops::Range, sync::Arc};

use bytes::Bytes;
use sextant_model::{Labels, Matcher, ScopedTenant};

use crate::{LogBatch, LogBatchBuilder, LogBatchHeader, MalformedBatch};

/// Selects log lines from a shard's head.
#[derive(Clone, Debug)]
pub struct LogSelect {
    /// The tenant.
    pub tenant: ScopedTenant,
    /// All must match a stream's labels. An empty list selects every stream.
    pub matchers: Vec<Matcher>,
    /// First timestamp, inclusive, nanoseconds.
    pub start_ns: i64,
    /// Last timestamp, inclusive, nanoseconds.
    pub end_ns: i64,
    /// Only lines written by WAL entries after this position, which the manifest in use does not cover.
    pub after: u64,
    /// Lines that lack any of these strings may be skipped, to avoid sending them. The reader still applies its own
    /// filter.
    pub contains: Vec<String>,
    /// Whether the lines' text is needed. If not, lines may be returned empty.
    pub text: bool,
    /// Further hints for skipping lines.
    pub hints: LogHints,
}

/// Hints about lines that the reader does not need. A shard may ignore them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogHints {
    /// A needed line contains at least one string from each list, in its text or in a metadata or label value.
    pub any_of: Vec<Vec<String>>,
    /// Only this many matching lines are needed, plus any with the same timestamp as the last one. 0 means all.
    pub limit: u64,
    /// Whether `limit` keeps the newest lines rather than the oldest.
    pub newest: bool,
}

impl LogSelect {
    /// Selects all lines of the matching streams in a nanosecond range, without their text.
    pub fn new(tenant: ScopedTenant, matchers: Vec<Matcher>, (start_ns, end_ns): (i64, i64)) -> Self {
        let (contains, hints) = Default::default();
        Self { tenant, matchers, start_ns, end_ns, after: 0, contains, text: false, hints }
    }

    /// Whether a timestamp is in the range.
    #[inline]
    pub fn covers(&self, timestamp_ns: i64) -> bool {
        self.start_ns <= timestamp_ns && timestamp_ns <= self.end_ns
    }

    /// Serializes the selected lines of `parts`, in pieces of about `bytes_max` bytes.
    pub fn pieces(self, parts: &[LogPart], bytes_max: usize) -> Vec<Bytes> {
        let select = self.narrowed(parts);
        parts.iter().flat_map(|part| part.pieces(&select, bytes_max)).collect()
    }

    /// Shrinks the time range to the lines within the limit.
    pub fn narrowed(mut self, parts: &[LogPart]) -> Self {
        match self.last_wanted(parts) {
            Some(time) if self.hints.newest => self.start_ns = time,
            Some(time) => self.end_ns = time,
            None => {}
        }
        self
    }

    /// The timestamp of the last line within the limit, if the limit is reached.
    fn last_wanted(&self, parts: &[LogPart]) -> Option<i64> {
        let limit = usize::try_from(self.hints.limit).ok().filter(|limit| *limit > 0)?;
        // This function is its own inverse.
        let rank = |time: i64| if self.hints.newest { !time } else { time };
        let mut best = BinaryHeap::new();
        for i in 0..parts.len() {
            // Batches are roughly in time order, so text is rarely read after the first few.
            let part = &parts[if self.hints.newest { parts.len() - 1 - i } else { i }];
            for stream in &part.streams {
                let wants = self.filter(&part.batch, &stream.labels);
                for row in stream.rows.iter().cloned().flatten() {
                    let own = rank(part.batch.timestamp(row));
                    if (best.len() < limit || best.peek() > Some(&own)) && wants(row) {
                        best.push(own);
                    }
                    if best.len() > limit {
                        best.pop();
                    }
                }
            }
        }
        best.peek().filter(|_| best.len() == limit).map(|last| rank(*last))
    }

    /// Returns a predicate for whether a row of a stream is selected, ignoring the limit.
    fn filter<'a>(&'a self, batch: &'a LogBatch, labels: &Labels) -> impl Fn(u32) -> bool + use<'a> {
        let has = |text: &str, list: &[String]| list.iter().any(|part| text.contains(part.as_str()));
        let is_open = |list: &&Vec<String>| !labels.iter().any(|(_, value)| has(value, list));
        let open: Vec<_> = self.hints.any_of.iter().filter(is_open).collect();
        move |row| {
            self.covers(batch.timestamp(row))
                && self.contains.iter().all(|part| batch.line(row).contains(part.as_str()))
                && open.iter().all(|list| {
                    has(batch.line(row), list) || batch.metadata(row).any(|(_, value)| has(value, list))
                })
        }
    }
}

/// Lines of one batch. Some may be outside the requested range.
#[derive(Clone, Debug)]
pub struct LogPart {
    /// The batch. Shared with the head, if that is in this process.
    pub batch: Arc<LogBatch>,
    /// The streams that match, each with its rows.
    pub streams: Vec<LogPartStream>,
}

/// A stream's rows in a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogPartStream {
    /// The stream.
    pub labels: Labels,
    /// Its rows, in order.
    pub rows: Vec<Range<u32>>,
}

impl LogPartStream {
    /// Keeps only the rows for which `keep` is true.
    pub fn retain(&mut self, mut keep: impl FnMut(u32) -> bool) {
        for row in std::mem::take(&mut self.rows).into_iter().flatten().filter(|&row| keep(row)) {
            match self.rows.last_mut() {
                Some(last) if last.end == row => last.end += 1,
                _ => self.rows.push(row..row + 1),
            }
        }
    }
}

/// A stream's size in a shard's head, within a time range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogStreamStats {
    /// The stream.
    pub labels: Labels,
    /// The number of lines.
    pub rows: u64,
    /// The total size of their text, in bytes.
    pub bytes: u64,
}

impl LogPart {
    /// Serializes the rows that `select` accepts, in pieces of about `bytes_max` bytes.
    pub fn pieces(&self, select: &LogSelect, bytes_max: usize) -> Vec<Bytes> {
        let header = LogBatchHeader { tenant: "", write_id: 0, now_ms: 0, max_streams: 0 };
        let (mut out, mut builder) = (Vec::new(), LogBatchBuilder::default());
        let mut sets: Vec<Option<u32>> = vec![None; self.batch.set_count() as usize + 1];
        for stream in &self.streams {
            let (wants, mut is_named) = (select.filter(&self.batch, &stream.labels), false);
            for row in stream.rows.iter().cloned().flatten().filter(|r| wants(*r)) {
                if builder.bytes() > bytes_max {
                    out.push(builder.finish(&header));
                    sets.fill(None);
                    is_named = false;
                }
                if !std::mem::replace(&mut is_named, true) {
                    builder.stream(stream.labels.as_bytes());
                }
                let set = self.batch.set_of(row);
                let set = match sets[set as usize] {
                    _ if set == 0 => None,
                    Some(known) => Some(known),
                    None => {
                        let own = builder.set(self.batch.set(set));
                        sets[set as usize] = Some(own);
                        Some(own)
                    }
                };
                builder.row(
                    self.batch.timestamp(row),
                    if select.text { self.batch.line(row) } else { "" },
                    set,
                );
            }
        }
        if builder.rows() > 0 {
            out.push(builder.finish(&header));
        }
        out
    }

    /// Parses a serialized piece.
    pub fn of_piece(piece: Bytes) -> Result<Self, MalformedBatch> {
        let batch = LogBatch::parse(piece)?;
        let mut streams = Vec::with_capacity(batch.stream_count());
        for i in 0..batch.stream_count() {
            let labels = Labels::from_canonical_bytes(&batch.labels(i));
            let labels = labels.map_err(|_| MalformedBatch("labels are not canonical"))?;
            streams.push(LogPartStream { labels, rows: vec![batch.rows_of(i)] });
        }
        Ok(Self { batch: Arc::new(batch), streams })
    }
}

#[cfg(test)]
mod tests {
    use sextant_model::TenantId;

    use super::*;

    /// `line 0` to `line 99` at these times; the even ones have metadata.
    fn part() -> LogPart {
        let mut b = LogBatchBuilder::default();
        let set = b.set([("a", "even")]);
        b.stream(Labels::from_pairs([("app", "x")]).unwrap().as_bytes());
        (0..100).for_each(|i| b.row(i, &format!("line {i}"), (i % 2 == 0).then_some(set)));
        LogPart::of_piece(b.finish(&LogBatchHeader { tenant: "t", write_id: 0, now_ms: 0, max_streams: 0 }))
            .unwrap()
    }

    fn select() -> LogSelect {
        LogSelect {
            contains: vec!["8".to_owned()],
            text: true,
            ..LogSelect::new(TenantId::anonymous().unrestricted(), vec![], (10, 89))
        }
    }

    #[test]
    fn hints_leave_lines_out() {
        for (any_of, limit, newest, expected) in [
            (vec![], 4, false, vec![18, 28]),
            // Both lines at the time of the third.
            (vec![], 3, true, vec![88, 89]),
            (vec![vec!["1", "2"]], 0, false, vec![18, 28, 81, 82]),
            (vec![vec!["1", "2"], vec!["even"]], 1000, true, vec![18, 28, 82]),
            (vec![vec!["x"], vec!["3"]], 1, true, vec![83]),
            (vec![vec!["app"]], 0, true, vec![]),
        ] {
            let any_of =
                any_of.into_iter().map(|list| list.into_iter().map(str::to_owned).collect()).collect();
            let select = LogSelect { hints: LogHints { any_of, limit, newest }, ..select() };
            let batches = select.pieces(&[part(), part()], 1 << 20).into_iter().flat_map(LogBatch::parse);
            let times: Vec<i64> =
                batches.flat_map(|b| (0..b.rows()).map(move |row| b.timestamp(row))).collect();
            assert_eq!(times, expected.repeat(2));
        }
    }

    #[test]
    fn what_travels_is_what_was_asked_for() {
        let (part, mut select) = (part(), select());
        let rows = |pieces: Vec<Bytes>| {
            let parts = pieces.into_iter().map(|p| LogPart::of_piece(p).unwrap());
            let row = |p: &LogPart, i| {
                (p.batch.timestamp(i), p.batch.lines().get(i).to_owned(), p.batch.metadata(i).count())
            };
            parts
                .flat_map(|p| (0..p.batch.rows()).map(|i| row(&p, i)).collect::<Vec<_>>())
                .collect::<Vec<_>>()
        };
        let all = rows(part.pieces(&select, 1 << 20));
        assert_eq!(all.len(), 7 + 10);
        assert_eq!(all[0], (18, "line 18".to_owned(), 1));
        let pieces = part.pieces(&select, 100);
        assert!(pieces.len() > 2);
        assert_eq!(rows(pieces), all);
        select.text = false;
        assert!(rows(part.pieces(&select, 1 << 20)).iter().all(|(_, line, _)| line.is_empty()));
    }
}
