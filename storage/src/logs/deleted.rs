//! Rows of a block that reads skip: deleted, expired and duplicate ones.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use sextant_compile_once::compile_once;
use sextant_model::{Labels, Matcher};
use sextant_proto::LineDeletion;

use super::{
    duplicates::Duplicate,
    read::{LogBlockReader, LogNeeds, LogRows, MetadataBuf},
    search::{AnyText, LogSearch},
    sidecar::Run,
};
use crate::{ReadStats, Result, Tombstone, TombstoneId};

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
}

impl LogBlockReader {
    /// Returns a reader that treats rows before their stream's cutoff, in nanoseconds, as deleted.
    pub fn without_expired(&self, cutoff_ns: impl Fn(&Labels) -> i64) -> Self {
        Self { cutoffs_ns: self.streams().iter().map(|s| cutoff_ns(&s.labels)).collect(), ..self.clone() }
    }

    /// Returns a reader that treats the lines up to `end_ms` that match a retention rule's selectors as deleted.
    #[compile_once]
    pub async fn without_matching(
        &self,
        selectors: &[Vec<Matcher>],
        end_ms: i64,
        stats: &ReadStats,
    ) -> Result<Self> {
        let selectors = self.narrowed(selectors, stats).await?;
        let (id, shards) = (TombstoneId(0_u128.into()), Default::default());
        let mut reader = self.clone();
        reader.tombstones.push(Arc::new(Tombstone {
            id,
            selectors,
            start: i64::MIN,
            end: end_ms,
            shards,
            version: 0,
        }));
        Ok(reader)
    }

    /// The first timestamp of a line that matches a retention rule's selectors, or else `i64::MAX`.
    pub(crate) async fn oldest_match_ms(&self, selectors: &[Vec<Matcher>], stats: &ReadStats) -> Result<i64> {
        let selectors = self.narrowed(selectors, stats).await?;
        let of_streams = self.by_stream(&selectors);
        let (mut line, mut metadata, mut oldest_ns) = (String::new(), MetadataBuf::default(), i64::MAX);
        for (number, group) in self.groups().iter().enumerate() {
            let mut open = Vec::new();
            for run in &group.runs {
                let deletions = &of_streams[run.stream as usize];
                if !deletions.iter().all(LineDeletion::needs_line) {
                    oldest_ns = oldest_ns.min(run.min_ns);
                } else if !deletions.is_empty() && run.min_ns < oldest_ns {
                    open.push(run);
                }
            }
            let spans = Vec::from_iter(open.iter().map(|run| run.span()));
            let needs = LogNeeds { text: true, metadata: true, patterns: false };
            let Some(rows) = self.read(number, &spans, None, needs, stats).await? else { continue };
            for run in open {
                for i in rows.positions(&run.span()) {
                    rows.line(i, &mut line);
                    rows.metadata(i, &mut metadata);
                    let t = rows.timestamp(i);
                    if of_streams[run.stream as usize].iter().any(|d| d.has(t, &line, metadata.pairs())) {
                        oldest_ns = oldest_ns.min(t);
                    }
                }
            }
        }
        Ok(if oldest_ns == i64::MAX { oldest_ns } else { oldest_ns.div_euclid(1_000_000) })
    }

    fn by_stream<'a>(&self, selectors: &'a [Vec<Matcher>]) -> Vec<Vec<LineDeletion<'a>>> {
        self.streams().iter().map(|s| LineDeletion::of(selectors, (i64::MIN, i64::MAX), &s.labels)).collect()
    }

    /// Makes a name that no line of the block has as a field stand for the label alone, so that no line is read for it.
    async fn narrowed(&self, selectors: &[Vec<Matcher>], stats: &ReadStats) -> Result<Vec<Vec<Matcher>>> {
        let mut narrowed = selectors.to_vec();
        let names = BTreeSet::from_iter(selectors.iter().flatten().filter_map(LineDeletion::resolved_name));
        for name in names {
            let Some(clue) = LineDeletion::clue(name) else { continue };
            let search = LogSearch::new([AnyText { texts: clue.into(), ..AnyText::default() }]);
            let is_label = self.streams().iter().all(|stream| stream.labels.get(name).is_some());
            let is_metadata =
                self.opened.templates.iter().any(|t| t.more || t.metadata.iter().any(|(own, _)| own == name));
            if is_label || !is_metadata && self.candidates(&search, stats).await?.pages() == 0 {
                for matcher in narrowed.iter_mut().flatten() {
                    if LineDeletion::resolved_name(matcher) == Some(name) {
                        name.clone_into(&mut matcher.name);
                    }
                }
            }
        }
        Ok(narrowed)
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

    fn skips_nothing(&self) -> bool {
        self.tombstones.is_empty() && self.cutoffs_ns.is_empty() && self.duplicates.is_empty()
    }

    fn cut(&self, run: &Run) -> Option<Cut<'_>> {
        let stream = self.opened.streams.get(run.stream as usize)?;
        let all = self.tombstones.iter();
        let all = all.flat_map(|t| LineDeletion::of(&t.selectors, (t.start, t.end), &stream.labels));
        let deletions: Vec<_> = all.filter(|d| d.overlaps(run.min_ns, run.max_ns)).collect();
        let cutoff_ns = self.cutoffs_ns.get(run.stream as usize).copied().unwrap_or(i64::MIN);
        let duplicates = self.duplicates_in(run);
        let is_cut = !deletions.is_empty() || run.min_ns < cutoff_ns || !duplicates.is_empty();
        is_cut.then_some(Cut { rows: run.span(), deletions, cutoff_ns, duplicates })
    }

    /// How much of a run is deleted. [`Self::read`] skips those rows.
    pub fn deleted(&self, run: &Run) -> Deleted {
        if self.skips_nothing() {
            return Deleted::Nothing;
        }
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
        runs.filter_map(|run| self.cut(run)).filter(is_read).collect()
    }
}

impl LogRows {
    /// Removes the rows that the cuts skip.
    pub(super) fn cut(&mut self, cuts: &[Cut<'_>]) {
        let (mut line, mut metadata) = (String::new(), MetadataBuf::default());
        let mut gone = Vec::new();
        for Cut { rows, deletions, cutoff_ns, duplicates } in cuts {
            gone.extend(duplicates.iter().map(|d| d.row as usize));
            let needs_line = deletions.iter().any(LineDeletion::needs_line);
            for i in self.positions(rows) {
                if needs_line {
                    self.line(i, &mut line);
                    self.metadata(i, &mut metadata);
                }
                let t = self.timestamp(i);
                if t < *cutoff_ns || deletions.iter().any(|d| d.has(t, &line, metadata.pairs())) {
                    gone.push(i);
                }
            }
        }
        self.leave_out(&gone);
    }
}
