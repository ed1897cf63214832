//! Log queries: the newest or the oldest lines that a pipeline keeps.
//!
//! Units are processed in time order, several at a time. Once the limit is reached, units and rows that sort after the
//! last kept line are skipped.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
};

use sextant_compile_once::compile_once;
use sextant_logql::{LineFilterOp, LineTerm, LogExpr, Stage};
use sextant_logql_pipeline::{LabelUse, Pipeline, PipelineOptions, Worker};
use sextant_model::Labels;
use sextant_promql_eval::MemoryCharge;
use sextant_storage::{ReadOrder, ReadPlan};
use sextant_storage_logs::{AnyText, LogNeeds, Run};

use crate::{
    LogError, LogView,
    plan::Required,
    scan::{Pauses, Queue, Scan, Stored, Unit, Visitor, known_bound},
    sieve::Sieve,
};

/// Found lines are charged in steps of this many bytes.
const CHARGE_STEP: usize = 16 << 10;
/// Lines beyond the limit are not trimmed until they take this many bytes: sorting costs time.
const TRIM_BYTES: usize = 128 << 10;
/// Bits of [`FoundLine::written`] for the position within a unit, and for a recent unit's position within its slice.
const POSITION_BITS: u32 = 24;
/// Marks the number of a recent unit, which follows all stored ones.
const RECENT: u64 = 1 << (63 - POSITION_BITS);

/// The order in which lines are searched and returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// The oldest first.
    Forward,
    /// The newest first.
    Backward,
}

impl Direction {
    /// A key by which timestamps sort in this direction.
    pub(crate) fn rank(self, timestamp_ns: i64) -> i64 {
        match self {
            Self::Forward => timestamp_ns,
            Self::Backward => !timestamp_ns,
        }
    }
}

/// The parameters of a log query, other than its expression.
#[derive(Clone, Copy, Debug)]
pub struct LinesOptions {
    /// Start time in nanoseconds, inclusive.
    pub start_ns: i64,
    /// End time in nanoseconds, exclusive.
    pub end_ns: i64,
    /// Maximum number of lines.
    pub limit: usize,
    /// The order of the lines.
    pub direction: Direction,
    /// Minimum time between returned lines across all streams, in nanoseconds. 0 returns all lines.
    pub interval_ns: i64,
    /// Whether to separate labels by origin: stream, structured metadata or parsed.
    pub categorize: bool,
}

/// A line in the result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundLine {
    /// Nanoseconds.
    pub timestamp_ns: i64,
    /// Write order, which breaks ties between equal timestamps: the unit in the upper bits, the position within it in
    /// the lower. It also orders the lines of different slices.
    pub written: u64,
    /// The text after the pipeline has run.
    pub text: String,
    /// The labels that lines are grouped by: all labels, or only the stream's with [`LinesOptions::categorize`].
    pub labels: Labels,
    /// Structured metadata, with [`LinesOptions::categorize`].
    pub metadata: Vec<(String, String)>,
    /// Labels that stages extracted, with [`LinesOptions::categorize`].
    pub parsed: Vec<(String, String)>,
}

impl FoundLine {
    /// Approximate bytes held.
    pub fn memory(&self) -> usize {
        let pairs = self
            .metadata
            .iter()
            .chain(&self.parsed)
            .map(|pair| size_of_val(pair) + pair.0.len() + pair.1.len());
        size_of::<Self>() + self.text.len() + self.labels.as_bytes().len() + pairs.sum::<usize>()
    }
}

/// The result of a log query: streams, each with its lines in the requested order.
#[derive(Clone, Debug, Default)]
pub struct FoundLines {
    /// Sorted by labels.
    pub streams: Vec<(Labels, Vec<FoundLine>)>,
    /// Total number of lines.
    pub count: usize,
}

/// The scan of a log query, shared by several partitions. It can run only once.
pub struct LineScan {
    scan: Scan,
    view: LogView,
    /// How many units are expected to suffice.
    expected: usize,
    /// The reads of those units, and of the others.
    reads: [ReadPlan; 2],
    /// Each unit with its first timestamp in the query direction, which is the sort key, and its position in write
    /// order.
    units: Queue<(i64, u64, Unit)>,
    pipeline: Pipeline,
    sieve: Option<Sieve>,
    /// The pipeline drops no line, so timestamps alone determine which lines are returned.
    keeps_all: bool,
    kept: Kept,
    /// Covers the pipeline and the lines that partitions have returned.
    memory: MemoryCharge,
}

impl LogView {
    /// Finds the units that may hold the lines of a log query. [`LinePages`] applies the interval between lines.
    #[compile_once]
    pub async fn scan_lines(&self, expr: &LogExpr, options: &LinesOptions) -> Result<LineScan, LogError> {
        self.line_scan(expr, &[], options, LabelUse::All).await
    }

    /// With [`LabelUse::Apart`], the found lines have their stream's labels and their metadata as they are stored. Every line that the
    /// stages keep must satisfy the `hints`.
    pub(crate) async fn line_scan(
        &self,
        expr: &LogExpr,
        hints: &[AnyText],
        options: &LinesOptions,
        labels: LabelUse,
    ) -> Result<LineScan, LogError> {
        let all = PipelineOptions { unwrap: None, labels: labels.clone() };
        let memory = self.charge();
        let pipeline = Self::compiling(&memory, || Pipeline::new(&expr.stages, all.clone()))??;
        let required = Required::new(&expr.stages);
        let rest = required.rest(&expr.stages);
        let scan = Scan {
            filters: Self::compiling(&memory, || Pipeline::new(&rest, all))??.take_filters(),
            first: (!rest.iter().any(may_drop)).then_some((options.limit, options.direction)),
            ..Scan::of(expr, &required, hints, (options.start_ns, options.end_ns.saturating_sub(1)))
        };
        let is_empty = options.limit == 0 || options.end_ns <= options.start_ns;
        let units = if is_empty { Vec::new() } else { self.units(&scan).await? };
        let is_forward = options.direction == Direction::Forward;
        let first = |(from, to): (i64, i64)| if is_forward { from } else { to };
        let mut recent = RECENT + ((self.slice.index as u64) << POSITION_BITS);
        let mut age = |unit: &Unit| match unit {
            Unit::Stored(unit) if let Some(number) = unit.number => number,
            _ => {
                recent += 1;
                recent
            }
        };
        let mut units: Vec<_> =
            units.into_iter().map(|unit| (first(unit.span()), age(&unit), unit)).collect();
        units.sort_by_key(|(t, ..)| options.direction.rank(*t));
        let (keeps_all, kept, mut expected) = (!drops_lines(expr), Kept::new(*options), units.len());
        if keeps_all {
            // From the first recent unit on, the scan itself soon finds a bound.
            let stored = units.iter().map_while(|(first, _, unit)| match unit {
                Unit::Stored(unit) => Some((*first, unit)),
                Unit::Recent(_) => None,
            });
            if units.len() > 1
                && let Some(bound) = known_bound(stored, options.limit, options.direction)
            {
                kept.bound.store(bound, Relaxed);
            }
            let likely = &units[..units_for(&units, options).unwrap_or(expected)];
            expected = likely.partition_point(|(first, ..)| kept.counts(*first));
        }
        let reads = [&units[..expected], &units[expected..]].map(|units| {
            self.plan(units.iter().map(|(.., unit)| unit), ReadOrder::UntilLimit, Stored::line_ranges)
        });
        Ok(LineScan {
            scan,
            view: self.clone(),
            expected,
            reads,
            units: Queue::in_order(units, self.source.threads.min(expected)),
            pipeline,
            sieve: Self::compiling(&memory, || Sieve::new(&expr.stages, &labels))?,
            keeps_all,
            kept,
            memory,
        })
    }
}

/// How many sorted units probably hold twice the lines of the limit. Those of different places cover the same time, so their rates add up.
fn units_for(units: &[(i64, u64, Unit)], options: &LinesOptions) -> Option<usize> {
    let (.., Unit::Stored(_)) = units.first()? else { return None };
    let (mut rows_per_ns, mut last_rank) = (0.0, i64::MAX);
    for (count, (first, _, unit)) in units.iter().enumerate() {
        if options.direction.rank(*first) > last_rank {
            return Some(count);
        }
        if let Unit::Stored(unit) = unit {
            let (from, to) = (unit.span.0.max(options.start_ns), unit.span.1.min(options.end_ns));
            rows_per_ns += unit.rows() as f64 / (from.abs_diff(to) as f64 + 1.0);
            let first_rank = options.direction.rank(from).min(options.direction.rank(to));
            last_rank = first_rank.saturating_add((2.0 * options.limit as f64 / rows_per_ns) as i64);
        }
    }
    None
}

/// Whether a query's pipeline may drop lines. If not, it reads little more than its limit.
pub fn drops_lines(expr: &LogExpr) -> bool {
    expr.stages.iter().any(may_drop)
}

/// Whether a stage may drop a line. Grafana's query builder starts with `|= ""`, which drops none.
fn may_drop(stage: &Stage) -> bool {
    match stage {
        Stage::LineFilter(filter) => {
            filter.op != LineFilterOp::Contains || filter.terms != [LineTerm::Text(String::new())]
        }
        _ => matches!(stage, Stage::LabelFilter(_)),
    }
}

impl LineScan {
    /// The number of partitions worth running.
    pub fn partitions(&self) -> usize {
        if self.view.shows_units(&self.scan) { self.units.partitions } else { self.view.threads().max(1) }
    }

    /// Runs one partition and returns its lines, sorted by (time, [`FoundLine::written`]) in the query direction. The
    /// result is the first lines across all partitions. The lines and one copy of them stay charged until the scan is
    /// dropped.
    #[compile_once]
    pub async fn search(&self) -> Result<Vec<FoundLine>, LogError> {
        let found = Found { memory: self.view.charge(), ..Found::default() };
        let mut search =
            Search { of: self, worker: self.pipeline.worker(), stream: Labels::empty(), next: 0, found };
        let mut pauses = Pauses::new();
        for (step, (first, age, unit)) in self.units.take() {
            // Units are sorted, so if one is beyond the bound, all later ones are.
            if !self.kept.counts(*first) {
                break;
            }
            search.next = age << POSITION_BITS;
            let step = match step.checked_sub(self.expected) {
                None => self.reads[0].step(step),
                Some(later) => self.reads[1].step(later),
            };
            step.run(unit.visit(&mut search)).await?;
            search.settle();
            pauses.when_due().await;
        }
        let mut found = search.found;
        found.trim(&self.kept);
        drop(found.memory);
        self.memory.grow(2 * found.bytes)?;
        Ok(found.lines)
    }
}

impl fmt::Display for LineScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (by_columns, limit) = (self.sieve.is_some(), self.kept.options.limit);
        write!(f, "{}, from_columns={by_columns}, limit={limit}", self.scan)?;
        if self.view.shows_units(&self.scan) { write!(f, ", units={}", self.units.len()) } else { Ok(()) }
    }
}

/// Tracks the best lines found so far. Shared by all units.
struct Kept {
    options: LinesOptions,
    /// No line beyond this timestamp is within the limit.
    bound: AtomicI64,
    /// Timestamps of the lines within the limit, unordered.
    times: Mutex<Vec<i64>>,
}

impl Kept {
    fn new(options: LinesOptions) -> Self {
        let bound = match options.direction {
            Direction::Forward => i64::MAX,
            Direction::Backward => i64::MIN,
        };
        Self { options, bound: AtomicI64::new(bound), times: Mutex::default() }
    }

    /// The first and last timestamp that may be within the limit.
    fn range(&self) -> (i64, i64) {
        let bound = self.bound.load(Relaxed);
        match self.options.direction {
            Direction::Forward => (i64::MIN, bound),
            Direction::Backward => (bound, i64::MAX),
        }
    }

    fn counts(&self, t: i64) -> bool {
        let (first, last) = self.range();
        first <= t && t <= last
    }

    /// Records the timestamps of matching lines and tightens the bound. Each line must be reported only once.
    fn narrow(&self, mut new: Vec<i64>) {
        new.retain(|t| self.counts(*t));
        if new.is_empty() {
            return;
        }
        let mut times = self.times.lock().unwrap_or_else(PoisonError::into_inner);
        times.append(&mut new);
        let Some(nth) = self.options.limit.checked_sub(1).filter(|n| *n < times.len()) else { return };
        let (_, last, _) = match self.options.direction {
            Direction::Forward => times.select_nth_unstable(nth),
            Direction::Backward => times.select_nth_unstable_by(nth, |a, b| b.cmp(a)),
        };
        self.bound.store(*last, Relaxed);
        times.truncate(nth + 1);
    }

    /// Sorts lines and drops those beyond the limit.
    fn trim(&self, lines: &mut Vec<FoundLine>) {
        match self.options.direction {
            Direction::Forward => lines.sort_unstable_by_key(|l| (l.timestamp_ns, l.written)),
            Direction::Backward => {
                lines.sort_unstable_by_key(|l| std::cmp::Reverse((l.timestamp_ns, l.written)));
            }
        }
        lines.truncate(self.options.limit.min(lines.partition_point(|l| self.counts(l.timestamp_ns))));
    }
}

/// The lines that a partition has found.
#[derive(Default)]
struct Found {
    lines: Vec<FoundLine>,
    /// Timestamps of lines that have not been reported to [`Kept`] yet.
    times: Vec<i64>,
    /// Size of the lines, currently and after the last trim.
    bytes: usize,
    trimmed_bytes: usize,
    memory: MemoryCharge,
}

impl Found {
    fn trim(&mut self, kept: &Kept) {
        kept.narrow(std::mem::take(&mut self.times));
        kept.trim(&mut self.lines);
        self.bytes = self.lines.iter().map(FoundLine::memory).sum();
        self.trimmed_bytes = self.bytes;
    }
}

/// The state of one partition.
struct Search<'a> {
    of: &'a LineScan,
    worker: Worker<'a>,
    stream: Labels,
    /// The [`FoundLine::written`] of the next line.
    next: u64,
    found: Found,
}

impl Visitor for Search<'_> {
    fn wants(&mut self, _: &Stored, _: &Run) -> Result<Option<LogNeeds>, LogError> {
        Ok(Some(LogNeeds { text: true, metadata: true, ..LogNeeds::default() }))
    }

    fn range(&self) -> (i64, i64) {
        self.of.kept.range()
    }

    fn limit(&self) -> Option<(usize, Direction)> {
        Some((self.of.kept.options.limit, self.of.kept.options.direction))
    }

    fn settle(&mut self) {
        self.of.kept.narrow(std::mem::take(&mut self.found.times));
    }

    fn counts_times(&self) -> bool {
        self.of.keeps_all
    }

    fn times(&mut self, timestamps_ns: Vec<i64>) {
        self.of.kept.narrow(timestamps_ns);
    }

    fn sieve(&self) -> Option<&Sieve> {
        self.of.sieve.as_ref()
    }

    fn begin(&mut self, labels: &Labels) -> Result<(), LogError> {
        self.stream = labels.clone();
        self.worker.begin_stream(labels);
        Ok(())
    }

    fn row(&mut self, timestamp_ns: i64, line: &str, metadata: &[(&str, &str)]) -> Result<(), LogError> {
        if !self.of.kept.counts(timestamp_ns) {
            return Ok(());
        }
        self.next += 1;
        let Some(done) = self.worker.process(timestamp_ns, line, metadata) else { return Ok(()) };
        let own = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let categorize = self.of.kept.options.categorize;
        let is_apart = self.of.pipeline.is_apart();
        let labels = if categorize {
            let mut labels = sextant_model::LabelsBuilder::default();
            done.stream().for_each(|(name, value)| {
                labels.set(name, value);
            });
            labels.build()
        } else if done.labels_changed() && !is_apart {
            Labels::from_trusted_bytes(done.labels())
        } else {
            self.stream.clone()
        };
        let line = FoundLine {
            timestamp_ns,
            written: self.next,
            text: done.text.to_owned(),
            labels,
            metadata: match (is_apart, categorize) {
                (true, _) => metadata.iter().copied().map(own).collect(),
                (false, true) => done.structured_metadata().map(own).collect(),
                (false, false) => Vec::new(),
            },
            parsed: if categorize { done.parsed().map(own).collect() } else { Vec::new() },
        };
        let found = &mut self.found;
        found.bytes += line.memory();
        found.memory.grow_to(found.bytes.next_multiple_of(CHARGE_STEP))?;
        found.lines.push(line);
        if !self.of.keeps_all {
            found.times.push(timestamp_ns);
        }
        // The lines of a single unit must not use more memory than the result.
        if found.lines.len() > self.of.kept.options.limit
            && found.bytes > TRIM_BYTES.max(2 * found.trimmed_bytes)
        {
            found.trim(&self.of.kept);
        }
        Ok(())
    }
}

/// Builds the result of a log query from successive scans. One scan is enough unless the query has an interval. Then
/// each scan starts one interval after the last accepted line, so the lines in between use no memory.
pub struct LinePages {
    /// Options for the remaining lines.
    left: Option<LinesOptions>,
    streams: BTreeMap<Labels, Vec<FoundLine>>,
    bytes: usize,
}

impl LinePages {
    /// Creates an empty result.
    pub fn new(options: LinesOptions) -> Self {
        Self { left: Some(options), streams: BTreeMap::new(), bytes: 0 }
    }

    /// Approximate bytes of the lines so far.
    pub fn memory(&self) -> usize {
        self.bytes
    }

    /// Returns the options for the next scan, or `None` if the result is complete.
    pub fn wanted(&self) -> Option<LinesOptions> {
        self.left
    }

    /// Adds the output of a scan: its first lines up to the limit, in order.
    pub fn add(&mut self, lines: Vec<FoundLine>) {
        let Some(mut left) = self.left else { return };
        let may_be_more = lines.len() == left.limit;
        for line in lines {
            let t = line.timestamp_ns;
            if left.limit == 0 || !(left.start_ns..left.end_ns).contains(&t) {
                continue;
            }
            match left.direction {
                Direction::Forward => left.start_ns = t.saturating_add(left.interval_ns),
                Direction::Backward => left.end_ns = (t + 1).saturating_sub(left.interval_ns),
            }
            left.limit -= 1;
            self.bytes += line.memory();
            self.streams.entry(line.labels.clone()).or_default().push(line);
        }
        self.left = Some(left).filter(|left| may_be_more && left.limit > 0);
    }

    /// Returns the lines grouped by labels.
    pub fn finish(self) -> FoundLines {
        let count = self.streams.values().map(Vec::len).sum();
        FoundLines { streams: self.streams.into_iter().collect(), count }
    }
}
