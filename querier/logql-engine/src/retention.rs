//! Which lines have expired. Queries hide them whether or not the compactor has removed them yet.

use std::ops::Range;

use sextant_limits::TenantLimits;
use sextant_model::{Labels, Matcher};
use sextant_proto::{LineDeletion, LogBatch, LogPart};

const MILLISECOND: i64 = 1_000_000;

/// Groups of selectors with their cutoffs in nanoseconds: earlier lines have expired. Each line matches exactly one selector.
#[derive(Clone, Debug)]
pub(crate) struct Retention(Vec<(Vec<Vec<Matcher>>, i64)>);

impl Default for Retention {
    fn default() -> Self {
        Self(vec![(vec![Vec::new()], i64::MIN)])
    }
}

impl Retention {
    pub fn new(limits: &TenantLimits, now_ns: i64) -> Self {
        let cutoff = |period_ms: Option<i64>| {
            period_ms.map_or(i64::MIN, |ms| now_ns.saturating_sub(ms.saturating_mul(MILLISECOND)))
        };
        let (rules, default_ms) = (limits.stream_retention(), limits.log_retention.get_ms());
        let mut all =
            Vec::from_iter(rules.periods(default_ms).map(|(selectors, ms)| (selectors.to_vec(), cutoff(ms))));
        if all.is_empty() {
            all.push((vec![Vec::new()], cutoff(default_ms)));
        }
        all.sort_by_key(|(_, cutoff)| *cutoff);
        Self(all)
    }

    /// The cutoff of all lines of a stream. Some may have a later one [by their fields](Self::by_fields).
    pub fn cutoff(&self, labels: &Labels) -> i64 {
        let may_match = |selectors: &[Vec<Matcher>]| !LineDeletion::of(selectors, (0, 0), labels).is_empty();
        self.0.iter().find(|(selectors, _)| may_match(selectors)).map_or(i64::MIN, |(_, cutoff)| *cutoff)
    }

    /// The selectors that may expire single lines from `start_ns` on, with the last millisecond that they expire.
    pub fn by_fields(&self, start_ns: i64) -> Vec<(&[Vec<Matcher>], i64)> {
        let groups = self.0[1..]
            .iter()
            .filter(|(selectors, cutoff)| start_ns < *cutoff && LineDeletion::any_resolved(selectors));
        groups.map(|(selectors, cutoff)| (&selectors[..], cutoff.div_euclid(MILLISECOND) - 1)).collect()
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
        self.0.iter().map(|(_, cutoff)| *cutoff)
    }

    /// Whether a line of this time has expired in some stream.
    pub fn affects(&self, timestamp_ns: i64) -> bool {
        self.cutoffs().any(|cutoff| timestamp_ns < cutoff)
    }

    /// A range without the part that has expired in every stream.
    pub fn clamp(&self, (start, end): (i64, i64)) -> (i64, i64) {
        (self.cutoffs().min().map_or(start, |cutoff| start.max(cutoff)), end)
    }
}

/// The deletions for which some rows of a stream are old enough. `groups` come from [`Retention::by_fields`].
fn due<'a>(
    groups: &[(&'a [Vec<Matcher>], i64)],
    batch: &LogBatch,
    labels: &Labels,
    rows: &[Range<u32>],
) -> Vec<LineDeletion<'a>> {
    if groups.is_empty() {
        return Vec::new();
    }
    let oldest_ns = rows.iter().cloned().flatten().map(|row| batch.timestamp(row)).min().unwrap_or(i64::MAX);
    let old = groups.iter().filter(|(_, end_ms)| oldest_ns.div_euclid(MILLISECOND) <= *end_ms);
    old.flat_map(|&(selectors, end_ms)| LineDeletion::of(selectors, (i64::MIN, end_ms), labels)).collect()
}
