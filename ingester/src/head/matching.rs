//! Evaluates label matchers through postings.
//!
//! A matcher that does not match the empty value selects the union of its matching terms. One that does (`a=""`,
//! `a!="x"`, `a=~"x|"`) selects all series except those that have the label with a non-matching value.
//!
//! Matchers with literal values are evaluated first. If few series remain, checking their labels is cheaper than
//! scanning all values of a later matcher's label.

use roaring::RoaringBitmap;
use sextant_model::{Matcher, Scope};

use super::{
    bits::text,
    postings::{Postings, TermId},
    series::{SeriesRef, SeriesTable},
};

/// Terms scanned per step. A reader releases the lock between steps, so that writers can proceed.
const STEP: usize = 4096;

/// Collects a matcher's terms incrementally.
pub(crate) struct TermScan<'m> {
    matcher: &'m Matcher,
    /// Whether the terms are excluded from the result instead of included.
    subtract: bool,
    terms: Vec<TermId>,
    next: usize,
}

impl<'m> TermScan<'m> {
    pub(crate) fn new(matcher: &'m Matcher) -> Self {
        Self { matcher, subtract: matcher.matches_empty(), terms: Vec::new(), next: 0 }
    }

    /// The matcher's literal values: those to include for `=` and `=~`, and those to exclude for `!=` and `!~`.
    fn literals(&self) -> Option<Vec<&'m str>> {
        self.matcher.literals().filter(|_| self.matcher.is_negative() == self.subtract)
    }

    /// Whether the matcher is cheap and selective.
    pub(crate) fn names_values(&self) -> bool {
        !self.subtract && self.literals().is_some()
    }

    /// Whether checking `series` series individually is cheaper than scanning the label's values.
    pub(crate) fn prefers_series(&self, postings: &Postings, series: u64) -> bool {
        self.literals().is_none() && series <= postings.terms(&self.matcher.name).len() as u64
    }

    /// Whether a series' labels match.
    pub(crate) fn matches(&self, table: &SeriesTable, series: SeriesRef) -> bool {
        matches(self.matcher, table, series)
    }

    /// Runs one step and returns whether the scan is complete. Terms added after the first step may be missed, so the
    /// result is valid only for series that existed before it.
    pub(crate) fn step(&mut self, postings: &Postings, table: &SeriesTable) -> bool {
        let m = self.matcher;
        if let Some(literals) = self.literals() {
            let found = literals.iter().filter(|l| !l.is_empty());
            self.terms = found.filter_map(|l| postings.find(table, &m.name, l)).collect();
            return true;
        }
        let all = postings.terms(&m.name);
        let end = (self.next + STEP).min(all.len());
        let hit = |&&t: &&TermId| m.matches(postings.value(table, t)) != self.subtract;
        self.terms.extend(all[self.next..end].iter().filter(hit));
        self.next = end;
        end == all.len()
    }
}

fn matches(matcher: &Matcher, table: &SeriesTable, series: SeriesRef) -> bool {
    let value = value_of(table.label_bytes(series), matcher.name.as_bytes());
    matcher.matches(std::str::from_utf8(value).unwrap_or_default())
}

/// Whether a series' labels match all matchers.
pub(crate) fn matches_all(matchers: &[Matcher], table: &SeriesTable, series: SeriesRef) -> bool {
    matchers.iter().all(|m| matches(m, table, series))
}

pub(crate) fn is_inside(scope: &Scope, table: &SeriesTable, series: SeriesRef) -> bool {
    scope.shows_series(|name| std::str::from_utf8(value_of(table.label_bytes(series), name.as_bytes())).ok())
}

/// A label's value in canonical label bytes, or empty if it is absent. One query checks thousands of series, so nothing
/// else is validated or copied.
pub(super) fn value_of<'a>(mut labels: &'a [u8], wanted: &[u8]) -> &'a [u8] {
    while let (Some(name), Some(value)) = (text(&mut labels), text(&mut labels)) {
        if name == wanted {
            return value;
        }
    }
    &[]
}

/// The series that all scans select, out of `among` if given, and otherwise out of the first `count`.
pub(crate) fn combine(
    scans: &[TermScan<'_>],
    among: Option<RoaringBitmap>,
    postings: &Postings,
    count: u32,
) -> RoaringBitmap {
    let mut result = among;
    let mut keep: Vec<_> = scans.iter().filter(|s| !s.subtract).collect();
    keep.sort_by_key(|s| s.terms.len());
    for scan in keep {
        match (&mut result, &scan.terms[..]) {
            (Some(r), [term]) => postings.intersect_into(*term, r),
            (Some(r), _) => *r &= postings.union(&scan.terms),
            (None, _) => result = Some(postings.union(&scan.terms)),
        }
        if result.as_ref().is_some_and(RoaringBitmap::is_empty) {
            return RoaringBitmap::new();
        }
    }
    let mut result = result.unwrap_or_else(|| {
        let mut all = RoaringBitmap::new();
        all.insert_range(0..count);
        all
    });
    for scan in scans.iter().filter(|s| s.subtract && !s.terms.is_empty()) {
        result -= postings.union(&scan.terms);
    }
    result.remove_range(count..);
    result
}
