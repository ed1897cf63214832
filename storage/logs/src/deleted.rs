//! Rows of a block that reads skip: deleted, expired and duplicate ones.

use std::{
    ops::Range,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use sextant_model::Labels;
use sextant_shard::LineDeletion;
use sextant_storage::Result;

use super::{
    duplicates::Duplicate,
    read::{LogBlockReader, LogRows, MetadataBuf},
    sidecar::Run,
};

/// How much of a set of rows is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deleted {
    /// No rows.
    Nothing,
    /// Possibly some rows. Each must be checked.
    Some,
    /// All rows.
    All,
}

/// The rows to skip in one run.
pub(super) struct Cut<'a> {
    rows: Range<u32>,
    pub deletions: Vec<LineDeletion<'a>>,
    cutoff_ns: i64,
    duplicates: &'a [Duplicate],
    /// They are set if all rows are read, and none is deleted or expired.
    pub unmatched: Vec<&'a AtomicBool>,
}

impl LogBlockReader {
    /// Returns a reader that treats rows before their stream's cutoff, in nanoseconds, as deleted.
    pub fn without_expired(&self, cutoff_ns: impl Fn(&Labels) -> i64) -> Result<Self> {
        Ok(Self { cutoffs_ns: self.streams()?.into_iter().map(cutoff_ns).collect(), ..self.clone() })
    }

    /// Returns a reader that treats the given rows as deleted. Valid only for their row group.
    pub fn without_duplicates(&self, mut duplicates: Vec<Duplicate>) -> Self {
        duplicates.sort_unstable();
        duplicates.dedup();
        Self { duplicates: duplicates.into(), ..self.clone() }
    }

    /// The rows of a run that were given to [`Self::without_duplicates`].
    pub fn duplicates_in(&self, run: &Run) -> &[Duplicate] {
        let before = |row: u32| self.duplicates.partition_point(|d| d.row < row);
        &self.duplicates[before(run.start)..before(run.span().end)]
    }

    /// Whether no tombstone, retention or duplicate applies.
    #[inline]
    pub fn skips_nothing(&self) -> bool {
        self.tombstones.is_empty()
            && self.expiries.is_empty()
            && self.cutoffs_ns.is_empty()
            && self.duplicates.is_empty()
    }

    fn cut(&self, run: &Run) -> Option<Cut<'_>> {
        // A reader with tombstones has decoded its labels.
        let all = self.tombstones.iter().filter_map(|t| Some((t, self.labels(run.stream).ok()?)));
        let by_rules = all
            .clone()
            .filter_map(|(t, labels)| LineDeletion::of_rules(t.rules.as_ref()?, (t.start, t.end), labels));
        let all = all
            .flat_map(|(t, labels)| LineDeletion::of(&t.selectors, (t.start, t.end), labels))
            .chain(by_rules);
        let all = all.chain(self.expiries.iter().filter_map(|expiry| expiry.deletion(run)));
        let deletions: Vec<_> = all.filter(|d| d.overlaps(run.min_ns, run.max_ns)).collect();
        let cutoff_ns = self.cutoffs_ns.get(run.stream as usize).copied().unwrap_or(i64::MIN);
        let duplicates = self.duplicates_in(run);
        let is_cut = !deletions.is_empty() || run.min_ns < cutoff_ns || !duplicates.is_empty();
        is_cut.then_some(Cut { rows: run.span(), deletions, cutoff_ns, duplicates, unmatched: Vec::new() })
    }

    /// How much of a run is deleted. [`Self::read`] skips those rows.
    #[inline]
    pub fn deleted(&self, run: &Run) -> Deleted {
        if self.skips_nothing() { Deleted::Nothing } else { self.deleted_by_cuts(run) }
    }

    fn deleted_by_cuts(&self, run: &Run) -> Deleted {
        match self.cut(run) {
            None => Deleted::Nothing,
            Some(cut) if run.max_ns < cut.cutoff_ns || cut.duplicates.len() == run.rows as usize => {
                Deleted::All
            }
            Some(cut) if cut.deletions.iter().any(|d| d.covers(run.min_ns, run.max_ns)) => Deleted::All,
            Some(_) => Deleted::Some,
        }
    }

    /// Whether any row may be deleted.
    pub fn has_deletions(&self) -> bool {
        self.groups().iter().flat_map(|g| &g.runs).any(|run| self.deleted(run) != Deleted::Nothing)
    }

    /// Returns the cuts that affect the given rows of a row group.
    pub(super) fn cuts(&self, group: usize, rows: &[Range<u32>]) -> Vec<Cut<'_>> {
        if self.skips_nothing() {
            return Vec::new();
        }
        let runs = self.groups().get(group).into_iter().flat_map(|g| &g.runs);
        let is_read = |cut: &Cut<'_>| rows.iter().any(|r| r.start < cut.rows.end && cut.rows.start < r.end);
        let mut cuts = Vec::new();
        for (number, run) in runs.enumerate() {
            let Some(mut cut) = self.cut(run).filter(is_read) else { continue };
            let has_run = |read: &Range<u32>| read.start <= run.start && run.span().end <= read.end;
            if !self.expiries.is_empty() && rows.iter().any(has_run) {
                cut.unmatched
                    .extend(self.expiries.iter().filter_map(|expiry| expiry.flag(group, number, run)));
            }
            cuts.push(cut);
        }
        cuts
    }
}

impl LogRows {
    /// Removes the rows that the cuts skip.
    pub(super) fn cut(&mut self, cuts: &[Cut<'_>]) {
        let (mut line, mut metadata) = (String::new(), MetadataBuf::default());
        let mut gone = Vec::new();
        for Cut { rows, deletions, cutoff_ns, duplicates, unmatched } in cuts {
            gone.extend(duplicates.iter().map(|d| d.row as usize));
            let mut kept = 0;
            for i in self.positions(rows) {
                let t = self.timestamp(i);
                if deletions.iter().any(|d| d.needs_line() && d.overlaps(t, t)) {
                    self.line(i, &mut line);
                    self.metadata(i, &mut metadata);
                }
                if t < *cutoff_ns || deletions.iter().any(|d| d.has(t, &line, metadata.pairs())) {
                    gone.push(i);
                } else {
                    kept += 1;
                }
            }
            if kept == rows.len() {
                unmatched.iter().for_each(|flag| flag.store(true, Relaxed));
            }
        }
        self.leave_out(&gone);
    }
}
