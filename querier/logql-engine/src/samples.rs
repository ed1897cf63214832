//! Metric queries: aggregates lines into windows, and windows into series.

mod ahead;
mod bytes;
mod needs;

use std::{
    fmt,
    ops::Range,
    sync::{Arc, OnceLock, Weak},
};

use sextant_compile_once::compile_once;
use sextant_logql_eval::{Accumulator, Leaf, SeriesSlot};
use sextant_logql_pipeline::{Pipeline, PipelineOptions, Worker};
use sextant_model::Labels;
use sextant_storage::{ReadOrder, ReadPlan};
use sextant_storage_logs::{
    AnyText, LogBlockReader, LogCandidates, LogNeeds, LogRows, LogValues, PartialLines, Run,
};

use self::needs::{Compiled, only_compares_text};
use crate::{
    LogError, LogView,
    alike::{Alike, Outcome, wanted_values},
    plan::{Required, keeps_all},
    scan::{PartialRows, PartialVisitor, Pauses, Queue, Scan, Stored, Unit, Visitor},
};

/// Cached pipeline results may take one part in this many of a query's memory.
const CACHE_SHARE: usize = 4;

/// The scan of a metric query's leaf, aggregated by several partitions. It can run only once.
pub struct SampleScan {
    scan: Scan,
    view: LogView,
    /// Found on execution and dropped with the last partition, so a query holds the recent lines of one leaf at a time.
    units: futures::lock::Mutex<Option<Weak<(Queue<Unit>, ReadPlan)>>>,
    compiled: Arc<Compiled>,
}

impl LogView {
    /// The scan of a metric query's leaf. Nothing is read yet.
    pub fn scan_samples(&self, leaf: &Leaf) -> Result<SampleScan, LogError> {
        self.scan_samples_with(leaf, &[])
    }

    /// Lines that do not satisfy all `hints` may be skipped.
    pub(crate) fn scan_samples_with(&self, leaf: &Leaf, hints: &[AnyText]) -> Result<SampleScan, LogError> {
        Self::compiling(self.results(), || self.sample_scan(leaf, hints))?
    }

    fn sample_scan(&self, leaf: &Leaf, hints: &[AnyText]) -> Result<SampleScan, LogError> {
        let options = PipelineOptions { unwrap: leaf.unwrap.as_ref(), labels: leaf.labels.clone() };
        let required = Required::new(&leaf.log.stages);
        let mut left = Pipeline::without_text(&required.rest(&leaf.log.stages), options.clone())?;
        let filters = left.take_filters();
        let (pipeline, rest) = if leaf.needs_text {
            (Pipeline::new(&leaf.log.stages, options)?, None)
        } else {
            let is_less = !required.told.is_empty() || !filters.is_empty();
            (Pipeline::without_text(&leaf.log.stages, options)?, is_less.then_some(left))
        };
        let scan = Scan {
            text: leaf.needs_text || pipeline.needs_text(),
            filters,
            labels: pipeline.stream_labels().filter(|_| only_compares_text(leaf)),
            joins_runs: !leaf.needs_text,
            ..Scan::of(&leaf.log, &required, hints, (leaf.from_ns.saturating_add(1), leaf.to_ns))
        };
        Ok(SampleScan {
            scan,
            view: self.clone(),
            units: Default::default(),
            compiled: Arc::new(Compiled { leaf: leaf.clone(), pipeline, rest }),
        })
    }
}

impl SampleScan {
    /// How many partitions may work on it.
    pub fn partitions(&self) -> usize {
        self.view.source.threads.max(1)
    }

    /// Finds the units and holds them until the returned guard is dropped. Otherwise the first partition finds them,
    /// and Tokio keeps the waiting partitions on its thread.
    pub async fn open(&self) -> Result<impl Send + use<>, LogError> {
        self.units().await
    }

    /// Returns `None` if other partitions have already finished all units.
    #[compile_once]
    async fn units(&self) -> Result<Option<Arc<(Queue<Unit>, ReadPlan)>>, LogError> {
        let mut known = self.units.lock().await;
        if let Some(units) = &*known {
            return Ok(units.upgrade());
        }
        let units = self.view.units(&self.scan).await?;
        let (compiled, sums) = (self.compiled.clone(), OnceLock::new());
        let reads = self.view.plan(&units, ReadOrder::Lanes(self.partitions()), move |stored, out| {
            compiled.ranges(stored, sums.get_or_init(|| compiled.leaf.accumulator()), out);
        });
        let units = Arc::new((Queue::spread(units, self.partitions()), reads));
        *known = Some(Arc::downgrade(&units));
        Ok(Some(units))
    }

    /// Runs one partition, aggregating lines until no unit is left. Merging the accumulators of all partitions gives
    /// the leaf's result.
    #[compile_once]
    pub async fn add_up(&self) -> Result<Accumulator, LogError> {
        self.add_up_to(usize::MAX).await
    }

    /// Like [`Self::add_up`], but stops after the unit with which [`Accumulator::table_memory`] reaches `bytes_max`. Another call
    /// continues, if the guard of [`Self::open`] is still held.
    #[compile_once]
    pub async fn add_up_to(&self, bytes_max: usize) -> Result<Accumulator, LogError> {
        let Compiled { leaf, pipeline, rest } = &*self.compiled;
        let sums = leaf.accumulator().with_memory(self.view.charge())?;
        let Some(units) = self.units().await? else { return Ok(sums) };
        let mut adding = Adding {
            shared: &self.compiled,
            pipeline,
            leaf,
            worker: pipeline.worker(),
            rest: rest.as_ref().map(Pipeline::worker),
            is_told: false,
            sums,
            alike: Alike::default(),
            one_series: None,
        };
        let (mut pauses, cache) = (Pauses::new(), self.view.charge());
        let cache_max = cache.memory().limit() / CACHE_SHARE / self.partitions();
        let (units, reads) = &*units;
        for (step, unit) in units.take() {
            reads.step(step).run(unit.visit_partial(&mut adding)).await?;
            adding.sums.reserve()?;
            if adding.sums.table_memory() >= bytes_max {
                break;
            }
            if adding.alike.memory() > cache_max || cache.grow_to(adding.alike.memory()).is_err() {
                adding.alike = Alike::default();
            }
            pauses.when_due().await;
        }
        Ok(adding.sums)
    }
}

impl fmt::Display for SampleScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let by_columns = !self.compiled.leaf.needs_text && wanted_values(&self.compiled.pipeline).is_some();
        write!(f, "{}, from_columns={by_columns}", self.scan)
    }
}

struct Adding<'a> {
    shared: &'a Compiled,
    pipeline: &'a Pipeline,
    leaf: &'a Leaf,
    worker: Worker<'a>,
    /// Runs [`Compiled::rest`].
    rest: Option<Worker<'a>>,
    /// Whether the search has already applied the line filters to the partial rows.
    is_told: bool,
    sums: Accumulator,
    alike: Alike<Outcome>,
    /// The series of all lines of the current stream, if it depends only on the stream.
    one_series: Option<SeriesSlot>,
}

/// Returns the worker for partially read lines.
fn partial_worker<'a, 'p>(
    all: &'a mut Worker<'p>,
    rest: &'a mut Option<Worker<'p>>,
    is_told: bool,
) -> &'a mut Worker<'p> {
    match rest {
        Some(rest) if is_told => rest,
        _ => all,
    }
}

impl Visitor for Adding<'_> {
    fn wants(&mut self, stored: &Stored, run: &Run) -> Result<Option<LogNeeds>, LogError> {
        let labels = stored.labels(run)?;
        let metadata = self.alike.stream(&labels, self.pipeline).metadata;
        if let Some(counted) = self.shared.counted(stored, run, &self.sums).filter(|_| !metadata) {
            let rows = counted.iter().map(|part| u64::from(part.rows)).sum();
            stored.of.count_stored(rows, counted.iter().map(|part| part.bytes).sum(), rows);
            return self.add_runs(&labels, counted).map(|()| None);
        }
        let text = self.leaf.needs_text || self.pipeline.needs_text();
        Ok(Some(LogNeeds { text, metadata, ..LogNeeds::default() }))
    }

    fn looks_at_metadata(&self, may_have: &dyn Fn(&str) -> bool) -> bool {
        self.pipeline.looks_at_any(may_have)
    }

    fn begin(&mut self, labels: &Labels) -> Result<(), LogError> {
        self.one_series = None;
        if keeps_all(&self.leaf.log.stages) && self.leaf.unwrap.is_none() && !self.needs_more(labels) {
            self.one_series = self.series_of(labels, 0)?;
        }
        if self.one_series.is_none() {
            self.worker.begin_stream(labels);
        }
        Ok(())
    }

    fn row(&mut self, timestamp_ns: i64, line: &str, metadata: &[(&str, &str)]) -> Result<(), LogError> {
        let Some(interval) = self.sums.interval(timestamp_ns) else { return Ok(()) };
        if let Some(series) = self.one_series {
            match self.leaf.takes_counts() {
                true => self.sums.add_counts(series, interval, 1, 1.0),
                false => self.sums.add(series, timestamp_ns, 1.0),
            }
            return Ok(());
        }
        let Some(done) = self.worker.process(timestamp_ns, line, metadata) else { return Ok(()) };
        if done.error().is_some()
            && let Some(error) = self.pipeline.fold_error(done.labels())
        {
            return Err(error.into());
        }
        let value = if self.leaf.needs_text { done.text.len() as f64 } else { done.value };
        let series = self.sums.series(done.labels())?;
        self.sums.add(series, timestamp_ns, value);
        Ok(())
    }
}

impl PartialVisitor for Adding<'_> {
    fn partial(
        &mut self,
        block: &LogBlockReader,
        candidates: Option<&LogCandidates>,
        known: &OnceLock<Arc<PartialLines>>,
    ) -> Option<Arc<PartialLines>> {
        self.is_told = self.shared.rest_for(candidates).is_some();
        let partial = self.shared.partial(block, candidates, known)?;
        self.alike.begin_group(block.meta().id);
        Some(partial)
    }

    fn needs_times(&self, rows: &Run, range: (i64, i64)) -> bool {
        self.one_interval(rows, range).is_none()
    }

    fn takes_matches(&self) -> bool {
        self.shared.only_counts_matches()
    }

    fn matches(&mut self, labels: &Labels, counts: &[Run]) -> Result<(), LogError> {
        self.add_runs(labels, counts)
    }

    fn takes_lengths(&self) -> bool {
        self.leaf.needs_text && self.shared.only_counts()
    }

    fn lengths(
        &mut self,
        stored: &Stored,
        labels: &Labels,
        run: &Run,
        rows: &LogRows,
    ) -> Result<(), LogError> {
        self.add_lengths(stored, labels, run, rows)
    }

    fn is_alike(&mut self, one: &Labels, other: &Labels) -> bool {
        let [one, other] = [one, other].map(|labels| self.alike.stream(labels, self.pipeline));
        (one.number, one.has_number) == (other.number, other.has_number)
    }

    fn takes_values(
        &mut self,
        labels: &Labels,
        rows: &Run,
        range: (i64, i64),
        block: &LogBlockReader,
        partial: &PartialLines,
    ) -> Result<bool, LogError> {
        let Some(told) = partial.told_by_column().filter(|_| self.one_interval(rows, range).is_some()) else {
            return Ok(false);
        };
        let kind = self.alike.stream(labels, self.pipeline).number;
        if let Some(&known) = self.alike.drops_others.get(&kind) {
            return Ok(known);
        }
        let worker = partial_worker(&mut self.worker, &mut self.rest, self.is_told);
        worker.begin_stream(labels);
        let Alike { line, metadata, text, .. } = &mut self.alike;
        // These lines may not exist, so their errors are ignored and they create no series.
        let drops = told.others.iter().all(|&template| {
            block.template_line(template, partial, text, line, metadata);
            let pairs: Vec<(&str, &str)> = metadata.pairs().collect();
            worker.process(rows.min_ns, line, &pairs).is_none()
        });
        self.alike.drops_others.insert(kind, drops);
        Ok(drops)
    }

    fn values(
        &mut self,
        labels: &Labels,
        rows: &Run,
        spans: &[Range<u32>],
        values: &LogValues,
        block: &LogBlockReader,
        partial: &PartialLines,
    ) -> Result<(), LogError> {
        let (Some(told), Some(interval)) = (partial.told_by_column(), self.sums.interval(rows.min_ns)) else {
            return Ok(());
        };
        self.alike.kind = self.alike.stream(labels, self.pipeline).number;
        let mut is_begun = false;
        for (key, count) in values.counts(spans) {
            self.alike.text.clear();
            values.text(key, &mut self.alike.text);
            let outcome = match self.alike.by_text(told.template) {
                Some(known) => known,
                None => {
                    if !std::mem::replace(&mut is_begun, true) {
                        partial_worker(&mut self.worker, &mut self.rest, self.is_told).begin_stream(labels);
                    }
                    let outcome = self.outcome_of_template(rows.min_ns, block, partial, told.template)?;
                    self.alike.remember_text(outcome);
                    outcome
                }
            };
            if let Outcome::Added(series, value) = outcome {
                self.sums.add_counts(series, interval, u64::from(count), value * f64::from(count));
            }
        }
        Ok(())
    }

    fn partial_rows(&mut self, part: &PartialRows<'_>) -> Result<u64, LogError> {
        let (rows, partial, run) = (part.rows, part.partial, &part.run);
        let kind = self.alike.stream(part.labels, self.pipeline);
        self.alike.kind = kind.number;
        let mut is_begun = false;
        let interval = self.one_interval(run, part.range);
        let mut count = 0;
        let number = |i: usize| rows.number(i, partial).filter(|_| !kind.has_number);
        if let Some(interval) = interval.filter(|_| !rows.has_gaps() && rows.is_told_by_templates()) {
            return self.count_rows(part, interval, &mut is_begun, &number);
        }
        // A `for` loop would enter the nested iterators again for each row.
        part.positions().try_for_each(|i| {
            let mut timestamp_ns = run.min_ns;
            if interval.is_none() {
                timestamp_ns = rows.timestamp(i);
                let is_in = part.range.0 <= timestamp_ns && timestamp_ns <= part.range.1;
                if !is_in || self.sums.interval(timestamp_ns).is_none() {
                    return Ok(());
                }
            }
            count += 1;
            self.add_row(part, i, interval, timestamp_ns, &mut is_begun, &number)
        })?;
        Ok(count)
    }
}

impl Adding<'_> {
    /// Returns the interval that contains all rows of a run, if there is one and the leaf needs only counts. Timestamps
    /// are then not read.
    fn one_interval(&self, run: &Run, range: (i64, i64)) -> Option<u32> {
        let is_whole = range.0 <= run.min_ns && run.max_ns <= range.1;
        let first = self.sums.interval(run.min_ns).filter(|_| is_whole && self.leaf.takes_counts())?;
        (self.sums.interval(run.max_ns) == Some(first)).then_some(first)
    }

    /// Adds rows of one interval. The pipeline reads no value of most templates, so their lines are only counted.
    fn count_rows(
        &mut self,
        part: &PartialRows<'_>,
        interval: u32,
        is_begun: &mut bool,
        number: &impl Fn(usize) -> Option<f64>,
    ) -> Result<u64, LogError> {
        let (mut counts, mut single) =
            (std::mem::take(&mut self.alike.counts), std::mem::take(&mut self.alike.single));
        counts.resize(part.partial.templates(), 0);
        let (mut total, mut seen) = (0, Vec::new());
        for (first, templates) in part.spans.iter().flat_map(|span| part.rows.patterns_of(span)) {
            total += templates.len() as u64;
            // The next template is unpredictable, so a branch per row would dominate the cost.
            single.resize(templates.len() + 1, 0);
            let mut singles = 0;
            for (i, &template) in (first as u32..).zip(templates) {
                let is_one = part.partial.is_one(template);
                single[singles] = i;
                singles += usize::from(!is_one);
                if let Some(count) = counts.get_mut(template as usize) {
                    if *count == 0 {
                        seen.push((template, i));
                    }
                    *count += 1;
                }
            }
            for &i in single[..singles].iter().filter(|&&i| part.may_be_wanted(i as usize)) {
                self.add_row(part, i as usize, Some(interval), part.run.min_ns, is_begun, number)?;
            }
        }
        for (template, i) in seen {
            let count = std::mem::take(&mut counts[template as usize]);
            if part.partial.is_one(template)
                && part.may_be_wanted(i as usize)
                && let Outcome::Added(series, value) =
                    self.outcome_of(part, i as usize, part.run.min_ns, is_begun, number)?
            {
                self.sums.add_counts(series, interval, u64::from(count), value * f64::from(count));
            }
        }
        (self.alike.counts, self.alike.single) = (counts, single);
        Ok(total)
    }

    /// Adds a row of which only the wanted values were read.
    #[inline]
    fn add_row(
        &mut self,
        part: &PartialRows<'_>,
        i: usize,
        interval: Option<u32>,
        timestamp_ns: i64,
        is_begun: &mut bool,
        number: &impl Fn(usize) -> Option<f64>,
    ) -> Result<(), LogError> {
        let (series, value) = match self.outcome_of(part, i, timestamp_ns, is_begun, number)? {
            Outcome::Dropped => return Ok(()),
            Outcome::Added(series, value) => (series, value),
            Outcome::Number(series) => (series, number(i).unwrap_or(0.0)),
        };
        match interval {
            Some(interval) => self.sums.add_counts(series, interval, 1, value),
            None => self.sums.add(series, timestamp_ns, value),
        }
        Ok(())
    }

    /// Returns the outcome for a row, running the pipeline on a cache miss.
    #[inline]
    fn outcome_of(
        &mut self,
        part: &PartialRows<'_>,
        i: usize,
        timestamp_ns: i64,
        is_begun: &mut bool,
        number: &impl Fn(usize) -> Option<f64>,
    ) -> Result<Outcome, LogError> {
        let (rows, partial) = (part.rows, part.partial);
        let key = self.alike.key(rows, i, partial);
        if let Some(known) = self.alike.find(key, rows, i, partial) {
            return Ok(known);
        }
        if !std::mem::replace(is_begun, true) {
            partial_worker(&mut self.worker, &mut self.rest, self.is_told).begin_stream(part.labels);
        }
        let outcome = self.outcome(timestamp_ns, rows, i, partial)?;
        match (outcome, number(i)) {
            // The lines differ only in the number. If it is the sample value once, it always is.
            (Outcome::Added(series, value), Some(n)) if value == n && n != 0.0 => {
                self.alike.remember(key, Outcome::Number(series));
            }
            // A number in a line may be malformed, as `007` is in JSON, so another may pass.
            (Outcome::Dropped, Some(_)) if rows.number_in_metadata(i).is_some() => {
                self.alike.remember(key, outcome);
            }
            (_, Some(_)) => {}
            (Outcome::Added(..), None) if rows.number(i, partial).is_some() => {}
            _ => self.alike.remember(key, outcome),
        }
        Ok(outcome)
    }

    /// Whether the query reads the text or metadata of a stream's lines.
    fn needs_more(&self, labels: &Labels) -> bool {
        self.leaf.needs_text
            || self.pipeline.needs_text()
            || self.pipeline.needs_metadata(&|name| labels.get(name).is_some())
    }

    /// Returns the series of a stream's lines that pass the scan's filters, if it depends only on the stream, or `None` if the lines are dropped.
    fn series_of(&mut self, labels: &Labels, timestamp_ns: i64) -> Result<Option<SeriesSlot>, LogError> {
        if let Some(known) = self.alike.stream(labels, self.pipeline).series {
            return Ok(known);
        }
        let worker = partial_worker(&mut self.worker, &mut self.rest, true);
        worker.begin_stream(labels);
        let series = match worker.process(timestamp_ns, "", &[]) {
            Some(line) => Some(self.sums.series(line.labels())?),
            None => None,
        };
        self.alike.set_series(labels, series);
        Ok(series)
    }

    /// Runs the pipeline on a template filled in with the only value that the pipeline reads.
    fn outcome_of_template(
        &mut self,
        timestamp_ns: i64,
        block: &LogBlockReader,
        partial: &PartialLines,
        template: usize,
    ) -> Result<Outcome, LogError> {
        let Alike { line, metadata, text, .. } = &mut self.alike;
        block.template_line(template, partial, text, line, metadata);
        self.processed(timestamp_ns)
    }

    /// Runs the pipeline on the parts of a line that it reads.
    fn outcome(
        &mut self,
        timestamp_ns: i64,
        rows: &LogRows,
        i: usize,
        partial: &PartialLines,
    ) -> Result<Outcome, LogError> {
        let Alike { line, metadata, .. } = &mut self.alike;
        rows.partial_line(i, partial, line, metadata);
        self.processed(timestamp_ns)
    }

    /// Runs the pipeline on the reconstructed line.
    fn processed(&mut self, timestamp_ns: i64) -> Result<Outcome, LogError> {
        let Alike { line, metadata, .. } = &mut self.alike;
        let pairs: Vec<(&str, &str)> = metadata.pairs().collect();
        let worker = partial_worker(&mut self.worker, &mut self.rest, self.is_told);
        let Some(done) = worker.process(timestamp_ns, line, &pairs) else { return Ok(Outcome::Dropped) };
        if done.error().is_some()
            && let Some(error) = self.pipeline.fold_error(done.labels())
        {
            return Err(error.into());
        }
        Ok(Outcome::Added(self.sums.series(done.labels())?, done.value))
    }
}
