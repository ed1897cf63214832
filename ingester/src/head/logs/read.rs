//! Reads recent log lines, skipping rows that are also in an earlier generation.

use std::sync::Arc;

use hashbrown::{HashMap, HashSet};
use sextant_model::{Labels, Matcher};
use sextant_shard::{LogPart, LogPartStream, LogSelect, LogStreamStats};

use super::{Held, HeldStream, LogRows, known::content};
use crate::head::TenantHead;

/// Marks the rows that are also in an earlier generation, by batch index and row. Empty for a batch without duplicates.
#[derive(Default)]
struct Duplicates(Vec<Vec<bool>>);

impl Duplicates {
    /// A stream's rows in a batch, without the duplicates.
    fn distinct(&self, batch: usize, stream: &HeldStream, labels: &Labels) -> LogPartStream {
        let mut found = LogPartStream { labels: labels.clone(), rows: stream.ranges() };
        if let Some(is_duplicate) = self.0.get(batch).filter(|rows| !rows.is_empty()) {
            found.retain(|row| !is_duplicate[row as usize]);
        }
        found
    }
}

/// Reads each generation, oldest first.
fn each_generation(
    heads: &[Arc<TenantHead>],
    select: &LogSelect,
    mut read: impl FnMut(&LogRows, &[bool], &Duplicates),
) {
    // The time range of each stream in the earlier generations.
    let mut earlier: Vec<(&TenantHead, HashMap<Labels, (i64, i64)>)> = Vec::new();
    for head in heads {
        let rows = head.logs.read();
        let (matching, mut duplicates) = (rows.matching(select), Duplicates::default());
        if !matching.contains(&true) {
            continue;
        }
        if heads.len() > 1 {
            let spans = rows.spans(select, &matching);
            for (other, other_spans) in &earlier {
                let overlaps = spans.iter().filter_map(|(labels, own)| {
                    let (first, last) =
                        other_spans.get(labels).map(|other| (own.0.max(other.0), own.1.min(other.1)))?;
                    (first <= last).then_some((labels, (first, last)))
                });
                rows.find_duplicates(&other.logs.read(), &overlaps.collect(), &mut duplicates);
            }
            earlier.push((head, spans));
        }
        read(&rows, &matching, &duplicates);
    }
}

impl LogRows {
    /// For each stream, whether all matchers accept it and it is in the caller's scope.
    fn matching(&self, select: &LogSelect) -> Vec<bool> {
        let accepts = |m: &Matcher, labels: &Labels| m.matches(labels.get(&m.name).unwrap_or(""));
        let is_selected = |labels: &Labels| {
            select.matchers.iter().all(|m| accepts(m, labels))
                && select.tenant.scope().is_none_or(|scope| scope.contains_labels(|name| labels.get(name)))
        };
        self.streams.iter().map(|s| is_selected(&s.labels)).collect()
    }

    /// The time range of each matching stream, within the selected one.
    fn spans(&self, select: &LogSelect, matching: &[bool]) -> HashMap<Labels, (i64, i64)> {
        let mut spans = vec![(i64::MAX, i64::MIN); self.streams.len()];
        for s in self.held.iter().flat_map(|held| selected(held, select, matching)) {
            let span = &mut spans[s.stream as usize];
            *span = (span.0.min(s.span.0.max(select.start_ns)), span.1.max(s.span.1.min(select.end_ns)));
        }
        let found = self.streams.iter().zip(spans).filter(|(_, (first, last))| first <= last);
        found.map(|(stream, span)| (stream.labels.clone(), span)).collect()
    }

    /// For each stream in `ranges`, its parts of batches that overlap its time range.
    fn parts_within(
        &self,
        ranges: &HashMap<&Labels, (i64, i64)>,
    ) -> HashMap<&Labels, Vec<(usize, &HeldStream)>> {
        let ranges: Vec<_> = self.streams.iter().map(|s| ranges.get(&s.labels)).collect();
        let mut parts: HashMap<_, Vec<_>> = HashMap::new();
        for (batch, held) in self.held.iter().enumerate() {
            for s in &held.streams {
                if ranges[s.stream as usize].is_some_and(|range| s.span.0 <= range.1 && range.0 <= s.span.1) {
                    parts.entry(&self.streams[s.stream as usize].labels).or_default().push((batch, s));
                }
            }
        }
        parts
    }

    /// Time, batch and row number of the rows of some parts.
    fn times<'a>(&'a self, parts: &'a [(usize, &HeldStream)]) -> impl Iterator<Item = (i64, usize, u32)> {
        parts.iter().flat_map(move |&(batch, s)| {
            s.ranges()
                .into_iter()
                .flatten()
                .map(move |row| (self.held[batch].batch.timestamp(row), batch, row))
        })
    }

    /// Marks the rows that are also in `earlier`, within the ranges in which streams overlap. Only rows with equal
    /// timestamps are hashed.
    fn find_duplicates(&self, earlier: &Self, overlaps: &HashMap<&Labels, (i64, i64)>, out: &mut Duplicates) {
        if overlaps.is_empty() {
            return;
        }
        out.0.resize(self.held.len(), Vec::new());
        let others = earlier.parts_within(overlaps);
        for (labels, own) in self.parts_within(overlaps) {
            let Some(other) = others.get(labels) else { continue };
            let mut times: Vec<i64> = self.times(&own).map(|(t, ..)| t).collect();
            times.sort_unstable();
            let (mut shared, mut hashes) = (vec![false; times.len()], HashSet::new());
            let position = |t: i64| times.partition_point(|other| *other < t);
            for (t, batch, row) in earlier.times(other).filter(|(t, ..)| times.binary_search(t).is_ok()) {
                shared[position(t)] = true;
                hashes.insert(content(&earlier.held[batch].batch, row));
            }
            for (_, number, row) in self.times(&own).filter(|(t, ..)| shared[position(*t)]) {
                let batch = &self.held[number].batch;
                if hashes.contains(&content(batch, row)) {
                    out.0[number].resize(batch.rows() as usize, false);
                    out.0[number][row as usize] = true;
                }
            }
        }
    }

    /// The batches with lines of matching streams. `heads` are a tenant's generations, oldest first.
    pub(crate) fn lines(heads: &[Arc<TenantHead>], select: &LogSelect) -> Vec<LogPart> {
        let mut out = Vec::new();
        each_generation(heads, select, |rows, matching, duplicates| {
            for (batch, held) in rows.held.iter().enumerate() {
                let distinct =
                    |s: &HeldStream| duplicates.distinct(batch, s, &rows.streams[s.stream as usize].labels);
                let streams: Vec<_> = selected(held, select, matching).map(distinct).collect();
                if !streams.is_empty() {
                    out.push(LogPart { batch: held.batch.clone(), streams });
                }
            }
        });
        out
    }

    /// Row and byte counts of the matching streams in the range, per generation.
    pub(crate) fn stats(heads: &[Arc<TenantHead>], select: &LogSelect) -> Vec<LogStreamStats> {
        let mut out = Vec::new();
        each_generation(heads, select, |rows, matching, duplicates| {
            let mut counts = vec![(0u64, 0u64); rows.streams.len()];
            for (batch, held) in rows.held.iter().enumerate() {
                for s in selected(held, select, matching) {
                    let mut found = duplicates.distinct(batch, s, &rows.streams[s.stream as usize].labels);
                    if !select.covers(s.span.0) || !select.covers(s.span.1) {
                        found.retain(|row| select.covers(held.batch.timestamp(row)));
                    }
                    for range in found.rows {
                        let count = &mut counts[s.stream as usize];
                        *count =
                            (count.0 + range.len() as u64, count.1 + held.batch.text_of(&range).len() as u64);
                    }
                }
            }
            for (stream, (rows, bytes)) in rows.streams.iter().zip(counts).filter(|(_, (rows, _))| *rows > 0)
            {
                out.push(LogStreamStats { labels: stream.labels.clone(), rows, bytes });
            }
        });
        out
    }
}

/// The matching streams of a batch that overlap the selected range.
fn selected<'a>(
    held: &'a Held,
    select: &LogSelect,
    matching: &[bool],
) -> impl Iterator<Item = &'a HeldStream> {
    held.streams
        .iter()
        .filter(|s| matching[s.stream as usize] && s.span.0 <= select.end_ns && s.span.1 >= select.start_ns)
}

#[cfg(test)]
mod tests {
    use sextant_model::{ScopedTenant, TenantId};
    use sextant_shard::{LogBatch, LogBatchBuilder, LogBatchHeader};

    use super::*;
    use crate::head::logs::SealedLines;

    fn generation(rows: &[(i64, &str)]) -> Arc<TenantHead> {
        let mut batch = LogBatchBuilder::default();
        batch.stream(b"\x07cluster\x02eu");
        rows.iter().for_each(|(t, line)| batch.row(*t, line, None));
        let batch = batch.finish(&LogBatchHeader { tenant: "t", write_id: 0, now_ms: 0, max_streams: 0 });
        let head = TenantHead::new(TenantId::anonymous(), sextant_tables::Signal::Logs, 0);
        head.logs.write().apply(
            LogBatch::parse(batch).unwrap(),
            &Default::default(),
            &SealedLines::default(),
            0,
        );
        Arc::new(head)
    }

    #[test]
    fn a_scope_hides_streams() {
        let heads = [generation(&[(1, "a")])];
        for (tenant, found) in [("t{eu/}", 1), ("t{us/}", 0), ("t{eu/*}", 0)] {
            let select = LogSelect::new(ScopedTenant::from_qualified(tenant).unwrap(), Vec::new(), (0, 9));
            assert_eq!(LogRows::lines(&heads, &select).len(), found, "{tenant}");
            assert_eq!(LogRows::stats(&heads, &select).len(), found, "{tenant}");
        }
    }

    #[test]
    fn a_row_in_several_generations_is_read_from_the_first() {
        let heads =
            [&[(1, "a"), (2, "b")][..], &[(2, "c"), (2, "b"), (3, "a")], &[(3, "a"), (1, "a"), (1, "d")]]
                .map(generation);
        let select = LogSelect::new(TenantId::anonymous().unrestricted(), Vec::new(), (0, 9));
        let text = |part: &LogPart| {
            part.streams[0].rows.iter().cloned().flatten().map(|row| part.batch.line(row)).collect::<String>()
        };
        assert_eq!(LogRows::lines(&heads, &select).iter().map(text).collect::<Vec<_>>(), ["ab", "ca", "d"]);
        assert_eq!(LogRows::stats(&heads, &select).iter().map(|s| s.rows).collect::<Vec<_>>(), [2, 2, 1]);
    }
}
