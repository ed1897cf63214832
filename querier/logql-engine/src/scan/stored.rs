//! Reads the rows of a block's row group. Rows are pruned in stages, cheapest first: by the sidecar, by field columns,
//! then by running the pipeline on selected values. Only the remaining lines are reconstructed.

mod matches;
mod sparse;
mod turns;

use std::{
    ops::Range,
    sync::{Arc, OnceLock},
};

use sextant_model::Labels;
use sextant_promql_eval::MemoryCharge;
use sextant_storage::ReadRanges;
use sextant_storage_logs::{
    Deleted, FieldCandidates, LogBlockReader, LogCandidates, LogColumns, LogNeeds, LogRows, LogSearch,
    MetadataBuf, PartialLines, Run, RunLines, StreamKinds,
};

use super::{PartialRows, PartialVisitor, TenantScan, Visitor, Wanted, rows_within};
use crate::{LogError, sieve::Sieve};

/// Lines are cached per stream. With more streams than this, all are read at once from the columns.
const KEPT_STREAMS_MAX: usize = 4;

/// With more distinct values than this, searching for one is faster than running the pipeline on each.
const VALUES_MAX: usize = 256;

/// With fewer streams in a block, reducing their labels saves less than it costs.
const KINDS_STREAMS_MIN: usize = 64;

/// If a range has a smaller share of the rows, they are found by their timestamps before any other column is tested.
const TIMES_FIRST_SHARE: f64 = 0.5;

/// The wanted runs of a row group, ready to be read.
pub(crate) struct Stored {
    pub of: Arc<TenantScan>,
    pub block: LogBlockReader,
    pub group: usize,
    pub runs: Vec<Run>,
    found: Arc<OpenBlock>,
    minutes: OnceLock<Vec<Run>>,
}

/// An open block and the candidates for its matching lines.
pub(super) struct OpenBlock {
    pub reader: LogBlockReader,
    pub memory: MemoryCharge,
    /// Whether each stream matches. Empty if none does.
    matching: Vec<bool>,
    /// See [`super::Scan::labels`].
    kinds: Option<Arc<StreamKinds>>,
    /// Candidates by required strings. `None` if the scan has no text condition.
    by_text: Option<LogCandidates>,
    /// Candidates by strings and filters. Computed when the block's first unit is read, because the limit may be
    /// reached before that.
    by_filters: OnceLock<LogCandidates>,
    by_fields: Vec<FieldCandidates>,
    /// The parts of lines that the prefilter reads.
    sieved: OnceLock<PartialLines>,
    /// The parts of lines that a metric query reads.
    partial: OnceLock<Arc<PartialLines>>,
    /// The columns to request ahead.
    columns: OnceLock<LogColumns>,
}

/// Wanted runs with their streams' labels.
type Runs<'a> = [(&'a Run, Labels)];

/// Sorted row ranges of a row group. No range crosses a run boundary.
struct Spans(Vec<Range<u32>>);

impl Spans {
    fn whole(runs: &Runs<'_>) -> Self {
        Self(runs.iter().map(|(r, _)| r.span()).collect())
    }

    /// The rows in a range of time.
    fn between(runs: &Runs<'_>, times: &LogRows, range: (i64, i64)) -> Self {
        let spans = runs.iter().filter_map(|(run, _)| times.between(run, range));
        Self(spans.filter(|span| !span.is_empty()).collect())
    }

    fn single(rows: Vec<u32>) -> Self {
        Self(rows.into_iter().map(|row| row..row + 1).collect())
    }

    /// Returns the ranges from the start of run `first` to the end of run `last`.
    fn within(&self, first: &Run, last: &Run) -> &[Range<u32>] {
        let before = |row: u32| self.0.partition_point(|span| span.start < row);
        &self.0[before(first.start)..before(last.start + last.rows)]
    }
}

impl OpenBlock {
    /// Searches the block's index. `memory` is the charge for the open block.
    pub async fn new(
        (mut block, memory): (LogBlockReader, MemoryCharge),
        of: &TenantScan,
    ) -> Result<Self, LogError> {
        let (scan, stats, retention) = (&of.scan, &of.view.stats.read, &of.of_tenant.retention);
        let matchers = if block.is_selected() { &[] } else { &scan.matchers[..] };
        let mut matching: Vec<bool> = match matchers.is_empty() && of.of_tenant.tenant.scope().is_none() {
            true => vec![true; block.streams().len()],
            false => block.streams().iter().map(|s| of.of_tenant.selects(matchers, &s.labels)).collect(),
        };
        if !matching.contains(&true) {
            matching.clear();
        } else if retention.affects(scan.range.0.max(block.meta().min_t.saturating_mul(1_000_000))) {
            block = block.without_expired(|labels| retention.cutoff(labels));
            for (rules, end_ms) in
                retention.by_fields(scan.range.0.max(block.meta().min_t.saturating_mul(1_000_000)))
            {
                block = block.without_matching(rules, end_ms, &matching, stats).await?;
            }
        }
        let has_lookups = !scan.contains.is_empty() || !scan.fields.is_empty();
        if has_lookups && !matching.is_empty() {
            block = block.for_streams(&matching, scan.range);
        }
        let (mut by_fields, mut texts) = (Vec::new(), Vec::new());
        let mut lookups = Vec::new();
        for field in if matching.is_empty() { &[] } else { &scan.fields[..] } {
            let mut streams = block.streams().iter().zip(&matching);
            if !streams.any(|(s, is_read)| *is_read && s.labels.get(field.name()) == Some(field.value())) {
                lookups.push(block.field_candidates(field, stats));
            }
        }
        for found in futures::future::try_join_all(lookups).await? {
            match found.as_text(&block) {
                Some(text) => texts.push(text),
                None => by_fields.push(found),
            }
        }
        let by_text = match texts.is_empty() {
            true if matching.is_empty() || (scan.contains.is_empty() && scan.filters.is_empty()) => None,
            true => Some(block.candidates(&of.search, stats).await?),
            false => {
                Some(block.candidates(&LogSearch::new([scan.contains.clone(), texts].concat()), stats).await?)
            }
        };
        // A search for an id rules out most blocks, whose streams are then never looked at.
        let is_read = || by_text.as_ref().is_none_or(|found| found.pages() > 0);
        let names = scan.labels.as_ref().filter(|_| matching.len() >= KINDS_STREAMS_MIN && is_read());
        let kinds = names.map(|names| block.stream_kinds(names));
        memory.grow(kinds.as_ref().map_or(0, |kinds| kinds.memory()))?;
        let (by_filters, sieved, partial, columns) = Default::default();
        Ok(Self {
            reader: block,
            memory,
            matching,
            kinds,
            by_text,
            by_filters,
            by_fields,
            sieved,
            partial,
            columns,
        })
    }

    /// The runs of a row group that may have wanted lines in a range.
    pub fn runs(&self, group: usize, (start, end): (i64, i64)) -> Vec<Run> {
        // Most row groups have no candidates, so their runs are skipped.
        let may_have = self.by_text.iter().all(|c| c.has_group(group))
            && self.by_fields.iter().all(|c| c.has_group(group));
        if !may_have || self.matching.is_empty() {
            return Vec::new();
        }
        let wanted = |r: &&Run| self.matching[r.stream as usize] && r.min_ns <= end && r.max_ns >= start;
        let is_left = |r: &&Run| self.reader.deleted(r) != Deleted::All;
        let all = sparse::with_text(&self.reader.groups()[group].runs, group, self.by_text.as_ref());
        let runs: Vec<Run> = all.iter().filter(wanted).filter(is_left).copied().collect();
        if self.by_text.iter().all(|c| c.has_any(group, &runs)) { runs } else { Vec::new() }
    }
}

impl Stored {
    pub(super) fn new(of: Arc<TenantScan>, found: Arc<OpenBlock>, group: usize) -> Self {
        Self {
            block: found.reader.clone(),
            group,
            runs: found.runs(group, of.scan.range),
            of,
            found,
            minutes: OnceLock::new(),
        }
    }

    pub fn labels(&self, run: &Run) -> Labels {
        self.of.labels(match &self.found.kinds {
            Some(kinds) => kinds.labels(run.stream),
            None => &self.block.streams()[run.stream as usize].labels,
        })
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
        if self.found.by_text.is_some() || self.block.deleted(run) != Deleted::Nothing {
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
            && !(self.found.by_text.is_some() && sparse::are_many(&self.block.groups()[self.group].runs))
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
        let wanted: Vec<_> = self.runs.iter().map(|run| (run, self.labels(run))).collect();
        let (spans, candidates) = (self.narrowed(&wanted, self.of.scan.range).await?, self.candidates());
        let Some(rows) =
            self.block.read(self.group, &spans.0, candidates, needs, &self.of.view.stats.read).await?
        else {
            return Ok(None);
        };
        let is_wanted = |i: &usize| {
            self.of.covers(rows.timestamp(*i))
                && candidates.is_none_or(|c| rows.matches(*i, c) != Some(false))
        };
        let streams = wanted.into_iter().map(|(run, labels)| {
            let all = spans.within(run, run).iter().flat_map(|span| rows.positions(span));
            (labels, all.filter(is_wanted).map(|i| i as u32).collect())
        });
        let streams = streams.collect();
        Ok(Some((rows, streams)))
    }

    pub(super) async fn visit(&self, visitor: &mut impl Visitor) -> Result<(), LogError> {
        // Determine the wanted runs first, then fetch them in one read.
        let runs = self.runs_with_fields().await?;
        let (mut wanted, needs) = self.wanted(&runs, visitor)?;
        if needs.text && self.caches_lines() {
            let mut left = Vec::new();
            for (run, labels) in wanted {
                match self.block.lines_of(self.group, run, &self.of.view.stats.read).await? {
                    Some(lines) => self.kept_lines(&lines, &labels, visitor)?,
                    None => left.push((run, labels)),
                }
            }
            wanted = left;
        }
        self.lines(&wanted, needs, visitor).await
    }

    pub(super) async fn visit_partial(&self, visitor: &mut impl PartialVisitor) -> Result<(), LogError> {
        let runs = self.runs_with_fields().await?;
        let (wanted, needs) = self.wanted(&runs, visitor)?;
        let (candidates, range, stats) = (self.candidates(), self.of.scan.range, &self.of.view.stats);
        if visitor.takes_lengths() && !needs.metadata {
            let spans = Spans::whole(&wanted).0;
            let Some(rows) = self.block.read_lengths(self.group, &spans, &stats.read).await? else {
                return Ok(());
            };
            let _memory = self.found.memory.memory().reserve(rows.code_bytes())?;
            return wanted.iter().try_for_each(|(run, labels)| visitor.lengths(self, labels, run, &rows));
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
        let alike = alike_runs(&wanted, range, visitor);
        if candidates.is_none() && self.by_values(&wanted, &alike, &partial, visitor).await? {
            return Ok(());
        }
        let has_times = wanted.iter().any(|(run, _)| visitor.needs_times(run, range));
        let spans = self.narrowed(&wanted, range).await?;
        let rows =
            self.block.read_partial(self.group, &spans.0, candidates, &partial, has_times, &stats.read);
        let Some(rows) = rows.await? else { return Ok(()) };
        let _memory = self.found.memory.memory().reserve(rows.code_bytes())?;
        for (of, run) in alike {
            let ((first, labels), (last, _)) = (&wanted[of.start], &wanted[of.end - 1]);
            let spans = spans.within(first, last);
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

    /// Returns the runs that a visitor wants rows of, with their streams' labels, and the columns it needs.
    fn wanted<'a>(
        &self,
        runs: &'a [Run],
        visitor: &mut impl Visitor,
    ) -> Result<(Vec<(&'a Run, Labels)>, LogNeeds), LogError> {
        let (mut wanted, mut needs) = (Vec::new(), LogNeeds::default());
        if self.candidates().is_some_and(|c| !c.has_any(self.group, runs)) {
            return Ok((wanted, needs));
        }
        let (first, last) = visitor.range();
        for run in runs.iter().filter(|run| run.min_ns <= last && first <= run.max_ns) {
            let labels = self.labels(run);
            let whole = self.is_whole(run);
            match visitor.wants(&labels, run, whole)? {
                Wanted::Nothing => self.of.count_stored(u64::from(run.rows), run.bytes, u64::from(run.rows)),
                Wanted::Rows(n) if !n.metadata && visitor.minutes(self, &labels, run)? => {}
                Wanted::Rows(n) => {
                    needs.text |= n.text;
                    needs.metadata |= n.metadata;
                    wanted.push((run, labels));
                }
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
    async fn times(&self, wanted: &Runs<'_>) -> Result<Option<LogRows>, LogError> {
        let (spans, stats) = (Spans::whole(wanted), &self.of.view.stats.read);
        Ok(self.block.read(self.group, &spans.0, None, LogNeeds::default(), stats).await?)
    }

    /// Returns the rows of `wanted` that may be in a range and have the values of all fields.
    async fn narrowed(&self, wanted: &Runs<'_>, range: (i64, i64)) -> Result<Spans, LogError> {
        let mut spans = Spans::whole(wanted);
        let all: f64 = wanted.iter().map(|(run, _)| f64::from(run.rows)).sum();
        if wanted.iter().map(|(run, _)| rows_within(run, range)).sum::<f64>() < all * TIMES_FIRST_SHARE {
            let Some(times) = self.times(wanted).await? else { return Ok(Spans(Vec::new())) };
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
    async fn sieved(&self, wanted: &Runs<'_>, spans: Spans, sieve: &Sieve) -> Result<Spans, LogError> {
        if spans.0.iter().map(Range::len).sum::<usize>() < Sieve::ROWS_MIN {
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
            let parts = wanted.iter().map(|(run, labels)| PartialRows {
                rows,
                partial,
                candidates,
                labels,
                spans: spans.within(run, run),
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
        wanted: &Runs<'_>,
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
        wanted: &Runs<'_>,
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
        wanted: &Runs<'_>,
        alike: &[(Range<usize>, Run)],
        partial: &PartialLines,
        visitor: &mut impl PartialVisitor,
    ) -> Result<bool, LogError> {
        let Some(told) = partial.told_by_column() else { return Ok(false) };
        for (of, run) in alike {
            if !visitor.takes_values(&wanted[of.start].1, run, self.of.scan.range, &self.block, partial)? {
                return Ok(false);
            }
        }
        let spans = Spans::whole(wanted).0;
        let values = self.block.read_values(self.group, &spans, told, &self.of.view.stats.read).await?;
        let values = values.filter(|v| self.found.by_fields.is_empty() || v.distinct_max() <= VALUES_MAX);
        let Some(values) = values else { return Ok(false) };
        for (of, run) in alike {
            visitor.values(&wanted[of.start].1, run, &spans[of.clone()], &values, &self.block, partial)?;
            self.of.count_stored(u64::from(run.rows), run.bytes, 0);
        }
        Ok(true)
    }

    /// Passes the wanted rows to a visitor, one by one.
    async fn lines(
        &self,
        wanted: &Runs<'_>,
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
        wanted: &Runs<'_>,
        read: Option<(LogRows, Spans)>,
        needs: LogNeeds,
        visitor: &mut impl Visitor,
    ) -> Result<(), LogError> {
        let (Some((rows, spans)), candidates) = (read, self.candidates()) else { return Ok(()) };
        let _memory = self.found.memory.memory().reserve(rows.code_bytes())?;
        let (mut line, mut metadata) = (String::new(), MetadataBuf::default());
        let (mut lines, mut bytes) = (0u64, 0u64);
        for (run, labels) in wanted {
            let mut is_begun = false;
            for i in spans.within(run, run).iter().flat_map(|span| rows.positions(span)) {
                let t = rows.timestamp(i);
                let is_in = self.of.covers(t) && visitor.takes(t);
                if !is_in || candidates.is_some_and(|c| rows.matches(i, c) == Some(false)) {
                    continue;
                }
                if !std::mem::replace(&mut is_begun, true) {
                    visitor.begin(labels)?;
                }
                if needs.text {
                    rows.line(i, &mut line);
                }
                (lines, bytes) = (lines + 1, bytes + line.len() as u64);
                if needs.metadata {
                    rows.metadata(i, &mut metadata);
                    visitor.row(t, &line, &metadata.pairs().collect::<Vec<_>>())?;
                } else {
                    visitor.row(t, &line, &[])?;
                }
            }
        }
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
}

/// Merges adjacent runs whose streams are equivalent for a visitor. Returns the indexes of each group and its combined
/// run. Runs that need no timestamps are not merged into one that does.
fn alike_runs(
    wanted: &Runs<'_>,
    range: (i64, i64),
    visitor: &mut impl PartialVisitor,
) -> Vec<(Range<usize>, Run)> {
    let mut out: Vec<(Range<usize>, Run)> = Vec::new();
    for (i, (run, labels)) in wanted.iter().enumerate() {
        if let Some((of, all)) = out.last_mut()
            && visitor.is_alike(&wanted[of.start].1, labels)
        {
            let mut both = *all;
            both.rows += run.rows;
            both.bytes += run.bytes;
            (both.min_ns, both.max_ns) = (both.min_ns.min(run.min_ns), both.max_ns.max(run.max_ns));
            let needs_times = |run: &Run| visitor.needs_times(run, range);
            if !needs_times(&both) || needs_times(all) || needs_times(run) {
                (of.end, *all) = (i + 1, both);
                continue;
            }
        }
        out.push((i..i + 1, **run));
    }
    out
}
