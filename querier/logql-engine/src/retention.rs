//! Which lines have expired. Queries hide them whether or not the compactor has removed them yet.

use std::ops::Range;

use sextant_limits::TenantLimits;
use sextant_model::Labels;
use sextant_relabel::Condition;
use sextant_shard::{LineDeletion, LogBatch, LogPart};

const MILLISECOND: i64 = 1_000_000;

/// Cutoffs in nanoseconds: earlier lines have expired.
#[derive(Clone, Debug)]
pub(crate) struct Retention {
    of_all: i64,
    /// The later ones, in ascending order.
    of_some: Vec<Cutoff>,
}

#[derive(Clone, Debug)]
struct Cutoff {
    ns: i64,
    rules: Condition,
    reads_lines: bool,
}

impl Default for Retention {
    fn default() -> Self {
        Self { of_all: i64::MIN, of_some: Vec::new() }
    }
}

impl Retention {
    pub fn new(limits: &TenantLimits, now_ns: i64) -> Self {
        let cutoff = |ms: i64| now_ns.saturating_sub(ms.saturating_mul(MILLISECOND));
        let periods = limits.stream_retention();
        let of_some = periods.shorter().iter().rev().map(|(ms, rules)| Cutoff {
            ns: cutoff(*ms),
            rules: rules.clone(),
            reads_lines: LineDeletion::reads_lines(rules),
        });
        Self { of_all: periods.longest_ms().map_or(i64::MIN, cutoff), of_some: of_some.collect() }
    }

    /// The cutoff of all lines of a stream. Some may have a later one [by their fields](Self::by_fields).
    pub fn cutoff(&self, labels: &Labels) -> i64 {
        let applies =
            |cutoff: &&Cutoff| LineDeletion::for_stream(&cutoff.rules, labels) == Condition::Always(true);
        self.of_some.iter().rfind(applies).map_or(self.of_all, |cutoff| cutoff.ns)
    }

    /// The rules that may expire single lines from `start_ns` on, with the last millisecond that they expire.
    pub fn by_fields(&self, start_ns: i64) -> Vec<(&Condition, i64)> {
        let cutoffs = self.of_some.iter().filter(|cutoff| start_ns < cutoff.ns && cutoff.reads_lines);
        cutoffs.map(|cutoff| (&cutoff.rules, cutoff.ns.div_euclid(MILLISECOND) - 1)).collect()
    }

    /// Whether [`Self::remove_expired`] reads a line of these parts.
    pub fn needs_text(&self, parts: &[LogPart], start_ns: i64) -> bool {
        let groups = self.by_fields(start_ns);
        parts.iter().any(|LogPart { batch, streams }| {
            streams.iter().any(|stream| {
                due(&groups, batch, &stream.labels, &stream.rows).iter().any(LineDeletion::needs_line)
            })
        })
    }

    /// Removes the expired rows. `by_field` gets the stream and the size of each in `range` that its stream's cutoff has left.
    pub fn remove_expired(
        &self,
        parts: &mut [LogPart],
        range: (i64, i64),
        mut by_field: impl FnMut(&Labels, u64),
    ) {
        let groups = self.by_fields(range.0);
        for LogPart { batch, streams } in parts {
            for stream in streams {
                let labels = stream.labels.clone();
                let cutoff = self.cutoff(&labels);
                let deletions = due(&groups, batch, &labels, &stream.rows);
                stream.retain(|row| {
                    let t = batch.timestamp(row);
                    if t < cutoff || !deletions.iter().any(|d| d.overlaps(t, t)) {
                        return t >= cutoff;
                    }
                    let (line, metadata) = (batch.line(row), Vec::from_iter(batch.metadata(row)));
                    let is_expired = deletions.iter().any(|d| d.has(t, line, metadata.iter().copied()));
                    if is_expired && (range.0..=range.1).contains(&t) {
                        by_field(&labels, line.len() as u64);
                    }
                    !is_expired
                });
            }
        }
    }

    /// Every cutoff that a stream can have.
    pub fn cutoffs(&self) -> impl Iterator<Item = i64> {
        self.of_some.iter().map(|cutoff| cutoff.ns).chain([self.of_all])
    }

    /// Whether a line of this time has expired in some stream.
    pub fn affects(&self, timestamp_ns: i64) -> bool {
        self.cutoffs().any(|cutoff| timestamp_ns < cutoff)
    }

    /// A range without the part that has expired in every stream.
    pub fn clamp(&self, (start, end): (i64, i64)) -> (i64, i64) {
        (start.max(self.of_all), end)
    }
}

/// The deletions for which some rows of a stream are old enough. `groups` come from [`Retention::by_fields`].
fn due(
    groups: &[(&Condition, i64)],
    batch: &LogBatch,
    labels: &Labels,
    rows: &[Range<u32>],
) -> Vec<LineDeletion<'static>> {
    if groups.is_empty() {
        return Vec::new();
    }
    let oldest_ns = rows.iter().cloned().flatten().map(|row| batch.timestamp(row)).min().unwrap_or(i64::MAX);
    let old = groups.iter().filter(|(_, end_ms)| oldest_ns.div_euclid(MILLISECOND) <= *end_ms);
    old.filter_map(|&(rules, end_ms)| LineDeletion::of_rules(rules, (i64::MIN, end_ms), labels)).collect()
}
