//! Reads the rows of a block's row group. Rows are pruned in stages, cheapest first: by the sidecar, by field columns,
//! then by running the pipeline on selected values. Only the remaining lines are reconstructed.

mod matches;
mod open;
mod spans;
mod turns;

use std::{
    borrow::Cow,
    sync::{Arc, OnceLock},
};

use sextant_model::Labels;
use sextant_storage::ReadRanges;
use sextant_storage_logs::{
    Deleted, LogBlockReader, LogCandidates, LogColumns, LogNeeds, LogRows, MetadataBuf, PartialLines, Run,
    RunLines,
};

pub(super) use self::open::OpenBlock;
use self::spans::Spans;
use super::{PartialRows, PartialVisitor, TenantScan, Visitor, rows_within};
use crate::{LogError, sieve::Sieve};

/// Lines are cached per stream. With more streams than this, all are read at once from the columns.
const KEPT_STREAMS_MAX: usize = 4;

/// With more distinct values than this, searching for one is faster than running the pipeline on each.
const VALUES_MAX: usize = 256;

/// If a range has a smaller share of the rows, they are found by their timestamps before any other column is tested.
const TIMES_FIRST_SHARE: f64 = 0.5;

/// The wanted runs of a row group, ready to be read.
pub(crate) struct Stored {
    pub of: Arc<TenantScan>,
    pub block: LogBlockReader,
    pub group: usize,
    pub runs: Vec<Run>,
    /// Whether they are [joined](OpenBlock::joined_runs).
    is_joined: bool,
    found: Arc<OpenBlock>,
    minutes: OnceLock<Vec<Run>>,
}

impl Stored {
    /// `block` is the reader of `found`, maybe without duplicates.
    pub(super) fn new(
        of: Arc<TenantScan>,
        found: Arc<OpenBlock>,
        block: LogBlockReader,
        group: usize,
    ) -> Self {
        let range = of.scan.range;
        // Whether a row is deleted depends on its stream.
        let joined =
            (of.scan.joins_runs && block.skips_nothing()).then(|| found.joined_runs(group, range)).flatten();
        let is_joined = joined.is_some();
        let runs = joined.unwrap_or_else(|| found.runs(group, range).copied().collect());
        Self { of, block, group, runs, is_joined, found, minutes: OnceLock::new() }
    }

    /// The labels of a run's stream, as the query sees them.
    #[inline]
    pub fn labels(&self, run: &Run) -> Result<Cow<'_, Labels>, LogError> {
        Ok(self.of.labels(match &self.found.kinds {
            Some(kinds) => kinds.labels(run.stream),
            None => self.block.labels(run.stream)?,
        }))
    }

    /// Whether all rows of a run are in the range, and pass the text conditions.
    pub fn is_whole(&self, run: &Run) -> bool {
        self.found.by_text.is_none()
            && self.of.covers(run.min_ns)
            && self.of.covers(run.max_ns)
            && self.block.deleted(run) == Deleted::Nothing
    }

    /// A run's minutes that overlap the range, if the index has them and no row is skipped for another reason than its time.
    pub fn minutes(&self, run: &Run) -> Option<&[Run]> {
        if self.is_joined || self.found.by_text.is_some() || self.block.deleted(run) != Deleted::Nothing {
            return None;
        }
        let (all, (start, end)) =
            (self.minutes.get_or_init(|| self.block.minutes(self.group)), self.of.scan.range);
        let before = |row: u32| all.partition_point(|minute| minute.start < row);
        let own = all.get(before(run.start)..before(run.span().end)).filter(|own| !own.is_empty())?;
        own.get(
            own.partition_point(|minute| minute.max_ns < start)
                ..own.partition_point(|minute| minute.min_ns <= end),
        )
    }

    /// Adds the bytes for reading the timestamps of some runs.
    pub fn time_ranges(&self, runs: &[Run], out: &mut ReadRanges) {
        self.block.ranges(self.group, runs, &LogColumns::default(), out);
    }

    /// Adds the bytes for reading whole lines.
    pub fn line_ranges(&self, out: &mut ReadRanges) {
        // A repeated search reads all columns, to cache the lines.
        if !out.trusts_cache() && self.caches_lines() {
            return self.block.whole_ranges(self.group, &self.runs, out);
        }
        self.partial_ranges(&self.runs, |_| None, out);
    }

    fn caches_lines(&self) -> bool {
        self.runs.len() <= KEPT_STREAMS_MAX
            && self.runs.iter().map(|run| run.rows).sum::<u32>() <= RunLines::ROWS_MAX
            && self.found.by_fields.is_empty()
    }

    /// Adds the bytes for reading some runs. `partial` is as in [`PartialVisitor::partial`].
    pub fn partial_ranges(
        &self,
        runs: &[Run],
        partial: impl FnOnce(&OnceLock<Arc<PartialLines>>) -> Option<Arc<PartialLines>>,
        out: &mut ReadRanges,
    ) {
        let (found, candidates) = (&self.found, self.candidates());
        if candidates.is_none_or(|c| c.has_any(self.group, runs)) {
            let columns =
                || self.block.columns(partial(&found.partial).as_deref(), candidates, &found.by_fields);
            self.block.ranges(self.group, runs, found.columns.get_or_init(columns), out);
        }
    }

    /// The decoded columns, and for each stream the rows that may be wanted.
    pub async fn rows(
        &self,
        needs: LogNeeds,
    ) -> Result<Option<(LogRows, Vec<(Labels, Vec<u32>)>)>, LogError> {
        let (spans, candidates) = (self.narrowed(&self.runs, self.of.scan.range).await?, self.candidates());
        let Some(rows) =
            self.block.read(self.group, &spans.0, candidates, needs, &self.of.view.stats.read).await?
        else {
            return Ok(None);
        };
        let (mut streams, mut last) = (Vec::<(Labels, Vec<u32>)>::new(), None);
        for (run, i) in spans.positions(&rows, &self.runs) {
            if !self.of.covers(rows.timestamp(i))
                || candidates.is_some_and(|c| rows.matches(i, c) == Some(false))
            {
                continue;
            }
            match streams.last_mut().filter(|_| last == Some(run.start)) {
                Some((_, own)) => own.push(i as u32),
                None => streams.push((self.labels(run)?.into_owned(), vec![i as u32])),
            }
            last = Some(run.start);
        }
        Ok(Some((rows, streams)))
    }

    pub(super) async fn visit(&self, visitor: &mut impl Visitor) -> Result<(), LogError> {
        // Determine the wanted runs first, then fetch them in one read.
        let (mut wanted, needs) = self.wanted(visitor)?;
        if needs.text && self.caches_lines() {
            for run in std::mem::take(&mut wanted) {
                match self.block.lines_of(self.group, &run, &self.of.view.stats.read).await? {
                    Some(lines) => self.kept_lines(&lines, &*self.labels(&run)?, visitor)?,
                    None => wanted.push(run),
                }
            }
        }
        self.lines(&wanted, needs, visitor).await
    }

    pub(super) async fn visit_partial(&self, visitor: &mut impl PartialVisitor) -> Result<(), LogError> {
        let (wanted, needs) = self.wanted(visitor)?;
        if wanted.is_empty() {
            return Ok(());
        }
        let (candidates, range, stats) = (self.candidates(), self.of.scan.range, &self.of.view.stats);
        if visitor.takes_lengths() && !needs.metadata {
            let spans = Spans::whole(&wanted).0;
            let Some(rows) = self.block.read_lengths(self.group, &spans, &stats.read).await? else {
                return Ok(());
            };
            let _memory = self.found.memory.memory().reserve(rows.code_bytes())?;
            return wanted.iter().try_for_each(|run| visitor.lengths(self, &*self.labels(run)?, run, &rows));
        }
        if !needs.metadata && self.count_matches(&wanted, visitor).await? {
            return Ok(());
        }
        let partial = if needs.text || needs.metadata {
            visitor.partial(&self.block, candidates, &self.found.partial)
        } else {
            None
        };
        let Some(partial) = partial else { return self.lines(&wanted, needs, visitor).await };
        let alike = self.alike_runs(&wanted, visitor)?;
        if candidates.is_none() && self.by_values(&wanted, &alike, &partial, visitor).await? {
            return Ok(());
        }
        let has_times = wanted.iter().any(|run| visitor.needs_times(run, range));
        let spans = self.narrowed(&wanted, range).await?;
        let rows =
            self.block.read_partial(self.group, &spans.0, candidates, &partial, has_times, &stats.read);
        let Some(rows) = rows.await? else { return Ok(()) };
        let _memory = self.found.memory.memory().reserve(rows.code_bytes())?;
        for AlikeRuns { runs, all: run, labels } in alike {
            let (labels, spans) = (&*labels, &spans.within(runs)[..]);
            let part = PartialRows { rows: &rows, partial: &partial, candidates, labels, spans, run, range };
            self.of.count_stored(visitor.partial_rows(&part)?, run.bytes, 0);
        }
        Ok(())
    }

    pub fn candidates(&self) -> Option<&LogCandidates> {
        let (by_text, filters) = (self.found.by_text.as_ref()?, &self.of.scan.filters);
        Some(match filters.is_empty() {
            true => by_text,
            false => self.found.by_filters.get_or_init(|| self.block.filtered(by_text, filters)),
        })
    }

    /// Returns the runs that a visitor wants rows of, and the columns it needs.
    fn wanted(&self, visitor: &mut impl Visitor) -> Result<(Vec<Run>, LogNeeds), LogError> {
        let (mut wanted, mut needs) = (Vec::new(), LogNeeds::default());
        if self.candidates().is_some_and(|c| !c.has_any(self.group, &self.runs)) {
            return Ok((wanted, needs));
        }
        let (first, last) = visitor.range();
        for run in self.runs.iter().filter(|run| run.overlaps((first, last))) {
            if let Some(own) = visitor.wants(self, run)? {
                needs.text |= own.text;
                needs.metadata |= own.metadata;
                wanted.push(*run);
            }
        }
        Ok((wanted, needs))
    }

    /// The part of the scan's range that a visitor still takes.
    fn range_of(&self, visitor: &impl Visitor) -> (i64, i64) {
        let (scanned, taken) = (self.of.scan.range, visitor.range());
        (scanned.0.max(taken.0), scanned.1.min(taken.1))
    }

    /// Reads the timestamps of some runs. Returns `None` if no row is left.
    async fn times(&self, wanted: &[Run]) -> Result<Option<LogRows>, LogError> {
        let (spans, stats) = (Spans::whole(wanted), &self.of.view.stats.read);
        Ok(self.block.read(self.group, &spans.0, None, LogNeeds::default(), stats).await?)
    }

    /// Returns the rows of `wanted` that may be in a range and have the values of all fields.
    async fn narrowed(&self, wanted: &[Run], range: (i64, i64)) -> Result<Spans, LogError> {
        let mut spans = Spans::whole(wanted);
        let all: f64 = wanted.iter().map(|run| f64::from(run.rows)).sum();
        if !self.is_joined
            && wanted.iter().map(|run| rows_within(run, range)).sum::<f64>() < all * TIMES_FIRST_SHARE
        {
            let Some(times) = self.times(wanted).await? else { return Ok(Spans::default()) };
            spans = Spans::between(wanted, &times, range);
        }
        for field in &self.found.by_fields {
            if let Some(rows) =
                self.block.rows_with_field(self.group, &spans.0, field, &self.of.view.stats.read).await?
            {
                spans = Spans::single(rows);
            }
        }
        Ok(spans)
    }

    /// Returns the rows of `spans` that pass the prefilter.
    async fn sieved(&self, wanted: &[Run], spans: Spans, sieve: &Sieve) -> Result<Spans, LogError> {
        if spans.0.iter().map(|span| span.len()).sum::<usize>() < Sieve::ROWS_MIN {
            return Ok(spans);
        }
        let partial = self.found.sieved.get_or_init(|| sieve.partial(&self.block));
        let (candidates, range, mut kept) = (self.candidates(), self.of.scan.range, Vec::new());
        let rows = self.block.read_partial(
            self.group,
            &spans.0,
            candidates,
            partial,
            false,
            &self.of.view.stats.read,
        );
        if let Some(rows) = &rows.await? {
            let mut with_rows = Vec::from_iter(spans.positions(rows, wanted).map(|(run, _)| run));
            with_rows.dedup_by_key(|run| run.start);
            let parts = with_rows
                .into_iter()
                .map(|run| Ok((run, self.labels(run)?, spans.within(std::slice::from_ref(run)))));
            let parts: Vec<_> = parts.collect::<Result<_, LogError>>()?;
            let parts = parts.iter().map(|(run, labels, spans)| PartialRows {
                rows,
                partial,
                candidates,
                labels,
                spans,
                run: **run,
                range,
            });
            sieve.keep(&self.block, parts, &mut kept);
        }
        Ok(Spans::single(kept))
    }

    /// Tells a visitor the times of `wanted`, and reads the lines that it still takes. Row groups of different places cover the same
    /// time, so each has only a few of the last lines.
    async fn within_limit(
        &self,
        wanted: &[Run],
        visitor: &mut impl Visitor,
    ) -> Result<Option<(LogRows, Spans)>, LogError> {
        let Some(mut rows) = self.times(wanted).await? else { return Ok(None) };
        let spans = Spans::between(wanted, &rows, self.range_of(visitor));
        visitor
            .times(spans.0.iter().flat_map(|span| rows.positions(span)).map(|i| rows.timestamp(i)).collect());
        let spans = Spans::between(wanted, &rows, self.range_of(visitor));
        self.block.add_lines(self.group, &spans.0, &mut rows, &self.of.view.stats.read).await?;
        Ok(Some((rows, spans)))
    }

    /// Reads the rows of `spans` that may match.
    async fn matching(
        &self,
        wanted: &[Run],
        mut spans: Spans,
        needs: LogNeeds,
        visitor: &mut impl Visitor,
    ) -> Result<Option<(LogRows, Spans)>, LogError> {
        if let Some(sieve) = visitor.sieve() {
            spans = self.sieved(wanted, spans, sieve).await?;
        }
        let rows = self.block.read(self.group, &spans.0, self.candidates(), needs, &self.of.view.stats.read);
        Ok(rows.await?.map(|rows| (rows, spans)))
    }

    /// Passes the distinct values of one column and their counts to a visitor, if that is sufficient. Returns whether
    /// it was.
    async fn by_values(
        &self,
        wanted: &[Run],
        alike: &[AlikeRuns<'_>],
        partial: &PartialLines,
        visitor: &mut impl PartialVisitor,
    ) -> Result<bool, LogError> {
        let Some(told) = partial.told_by_column() else { return Ok(false) };
        for AlikeRuns { all, labels, .. } in alike {
            if !visitor.takes_values(labels, all, self.of.scan.range, &self.block, partial)? {
                return Ok(false);
            }
        }
        let spans = Spans::whole(wanted);
        let values = self.block.read_values(self.group, &spans.0, told, &self.of.view.stats.read).await?;
        let values = values.filter(|v| self.found.by_fields.is_empty() || v.distinct_max() <= VALUES_MAX);
        let Some(values) = values else { return Ok(false) };
        for AlikeRuns { runs, all, labels } in alike {
            visitor.values(labels, all, &spans.within(runs), &values, &self.block, partial)?;
            self.of.count_stored(u64::from(all.rows), all.bytes, 0);
        }
        Ok(true)
    }

    /// Passes the wanted rows to a visitor, one by one.
    async fn lines(
        &self,
        wanted: &[Run],
        needs: LogNeeds,
        visitor: &mut impl Visitor,
    ) -> Result<(), LogError> {
        if visitor.counts_times() {
            let read = self.within_limit(wanted, visitor).await?;
            return self.pass(wanted, read, needs, visitor);
        }
        let spans = self.narrowed(wanted, self.range_of(visitor)).await?;
        let mut turns = self.turns(spans, visitor.limit()).await?;
        while let Some(spans) = turns.next(self.range_of(visitor)) {
            let read = self.matching(wanted, spans, needs, visitor).await?;
            self.pass(wanted, read, needs, visitor)?;
            visitor.settle();
        }
        Ok(())
    }

    fn pass(
        &self,
        wanted: &[Run],
        read: Option<(LogRows, Spans)>,
        needs: LogNeeds,
        visitor: &mut impl Visitor,
    ) -> Result<(), LogError> {
        let (Some((rows, spans)), candidates) = (read, self.candidates()) else { return Ok(()) };
        let _memory = self.found.memory.memory().reserve(rows.code_bytes())?;
        let (mut line, mut metadata) = (String::new(), MetadataBuf::default());
        let (mut lines, mut bytes, mut begun) = (0u64, 0u64, None);
        // A `for` loop would enter the nested iterators again for each row.
        spans.positions(&rows, wanted).try_for_each(|(run, i)| {
            let t = rows.timestamp(i);
            let is_in = self.of.covers(t) && visitor.takes(t);
            if !is_in || candidates.is_some_and(|c| rows.matches(i, c) == Some(false)) {
                return Ok(());
            }
            if begun.replace(run.start) != Some(run.start) {
                visitor.begin(&*self.labels(run)?)?;
            }
            if needs.text {
                rows.line(i, &mut line);
            }
            (lines, bytes) = (lines + 1, bytes + line.len() as u64);
            if !needs.metadata {
                return visitor.row(t, &line, &[]);
            }
            rows.metadata(i, &mut metadata);
            visitor.row(t, &line, &metadata.pairs().collect::<Vec<_>>())
        })?;
        self.of.count_stored(lines, bytes, 0);
        Ok(())
    }

    /// Passes a stream's cached lines to a visitor, skipping those that cannot match.
    fn kept_lines(
        &self,
        lines: &RunLines,
        labels: &Labels,
        visitor: &mut impl Visitor,
    ) -> Result<(), LogError> {
        let times = lines.timestamps_ns();
        if visitor.counts_times() {
            visitor.times(times.iter().copied().filter(|t| self.of.covers(*t)).collect());
        }
        let rows = match self.candidates().and_then(LogCandidates::text) {
            Some(text) => lines.rows_with(text),
            None => (0..times.len()).collect(),
        };
        let (mut count, mut bytes) = (0u64, 0u64);
        visitor.begin(labels)?;
        for i in rows {
            if !self.of.covers(times[i]) || !visitor.takes(times[i]) {
                continue;
            }
            (count, bytes) = (count + 1, bytes + lines.line(i).len() as u64);
            let metadata: Vec<(&str, &str)> = lines.metadata(i).collect();
            visitor.row(times[i], lines.line(i), &metadata)?;
        }
        self.of.count_stored(count, bytes, 0);
        Ok(())
    }

    /// Groups consecutive runs whose streams are equivalent for a visitor. Runs that need no timestamps are not merged into one that does.
    fn alike_runs<'a>(
        &'a self,
        wanted: &'a [Run],
        visitor: &mut impl PartialVisitor,
    ) -> Result<Vec<AlikeRuns<'a>>, LogError> {
        let mut out: Vec<AlikeRuns<'a>> = Vec::new();
        for (i, run) in wanted.iter().enumerate() {
            let labels = self.labels(run)?;
            if let Some(last) = out.last_mut()
                && visitor.is_alike(&last.labels, &labels)
            {
                let mut both = last.all;
                both.extend(run);
                let needs_times = |run: &Run| visitor.needs_times(run, self.of.scan.range);
                if !needs_times(&both) || needs_times(&last.all) || needs_times(run) {
                    (last.runs, last.all) = (&wanted[i - last.runs.len()..=i], both);
                    continue;
                }
            }
            out.push(AlikeRuns { runs: &wanted[i..=i], all: *run, labels });
        }
        Ok(out)
    }
}

struct AlikeRuns<'a> {
    runs: &'a [Run],
    /// Their count and time range.
    all: Run,
    /// Those of the first.
    labels: Cow<'a, Labels>,
}
