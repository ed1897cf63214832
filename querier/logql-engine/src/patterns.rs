//! Counts lines by pattern over time.
//!
//! Patterns are mined from the selected lines alone. Only a large, unfiltered one uses the templates of its blocks, which other streams may
//! have made coarser. A line has all the text of its template, so no word of another stream is returned.

mod filter;

use std::{collections::BTreeMap, ops::Range};

use hashbrown::HashMap;
use sextant_compile_once::compile_once;
use sextant_logql::{LogExpr, Stage};
use sextant_logql_pipeline::{LabelUse, Pipeline, PipelineOptions};
use sextant_model::{Labels, Matcher};
use sextant_storage::{BlockId, ReadOrder};
use sextant_storage_logs::{LinePatterns, LogNeeds, MetadataBuf};

use self::filter::Filter;
use crate::{
    LogError, LogView,
    lines::drops_lines,
    plan::Required,
    scan::{Pauses, Recent, Scan, Stored, Unit},
};

/// Reconstructing lines costs more than counting them. More are not mined, and after this many, only row groups with a new pattern are
/// checked against the filters.
const CHECKED_LINES_MAX: usize = 250_000;

/// A pattern and its line count per step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternCount {
    /// The pattern.
    pub pattern: String,
    /// Line counts by the start time of the step, in nanoseconds.
    pub counts: BTreeMap<i64, u64>,
}

/// Counts lines by pattern.
#[derive(Default)]
struct PatternCounts {
    step_ns: i64,
    numbers: HashMap<String, u32>,
    /// By pattern number.
    filters: Vec<Filter>,
    checked_lines: usize,
    /// Bytes of the patterns and filters.
    bytes: usize,
    /// Keyed by pattern number and step number.
    counts: HashMap<(u32, i64), u64>,
    /// The block that was read last, and the pattern numbers of its templates.
    block: Option<BlockId>,
    of_templates: Vec<u32>,
}

impl PatternCounts {
    fn number(&mut self, pattern: &str) -> u32 {
        let next = self.numbers.len() as u32;
        *self.numbers.entry_ref(pattern).or_insert_with(|| {
            let filter = Filter::new(pattern);
            self.bytes += pattern.len() + size_of::<Filter>() + filter.bytes();
            self.filters.push(filter);
            next
        })
    }

    fn add(&mut self, pattern: u32, timestamp_ns: i64) {
        *self.counts.entry((pattern, timestamp_ns.div_euclid(self.step_ns))).or_default() += 1;
    }

    async fn add_stored(&mut self, unit: &Stored) -> Result<(), LogError> {
        let Stored { of, block, group, runs, .. } = unit;
        if self.block.replace(block.meta().id) != Some(block.meta().id) {
            self.of_templates = block.patterns().iter().map(|pattern| self.number(pattern)).collect();
        }
        let spans: Vec<Range<u32>> = runs.iter().map(|run| run.span()).collect();
        let needs = LogNeeds { patterns: true, ..LogNeeds::default() };
        let Some(rows) = block.read(*group, &spans, None, needs, &of.view.stats.read).await? else {
            return Ok(());
        };
        let mut needs_check = self.checked_lines < CHECKED_LINES_MAX;
        for i in spans.iter().flat_map(|span| rows.positions(span)) {
            let t = rows.timestamp(i);
            if let Some(&pattern) = rows.pattern(i).and_then(|p| self.of_templates.get(p))
                && of.covers(t)
            {
                self.add(pattern, t);
                needs_check |= !self.filters[pattern as usize].is_checked;
            }
        }
        let (needs, mut line) = (LogNeeds { text: true, ..needs }, String::new());
        if needs_check
            && let Some(rows) = block.read(*group, &spans, None, needs, &of.view.stats.read).await?
        {
            for i in spans.iter().flat_map(|span| rows.positions(span)) {
                if let Some(&pattern) = rows.pattern(i).and_then(|p| self.of_templates.get(p)) {
                    rows.line(i, &mut line);
                    self.bytes += self.filters[pattern as usize].admit(&line);
                    self.checked_lines += 1;
                }
            }
        }
        Ok(())
    }

    fn mine(&mut self, patterns: &mut LinePatterns, stream: &Labels, timestamp_ns: i64, line: &str) {
        let pattern = self.number(patterns.of(stream, timestamp_ns, line));
        self.bytes += self.filters[pattern as usize].admit(line);
        self.add(pattern, timestamp_ns);
    }

    async fn mine_stored(
        &mut self,
        unit: &Stored,
        pipeline: Option<&Pipeline>,
        patterns: &mut LinePatterns,
    ) -> Result<(), LogError> {
        let needs = LogNeeds { text: true, metadata: pipeline.is_some(), ..LogNeeds::default() };
        let Some((rows, mut streams)) = unit.rows(needs).await? else {
            return Ok(());
        };
        let (mut order, mut line) = (Vec::new(), String::new());
        if let Some(mut worker) = pipeline.map(Pipeline::worker) {
            let mut metadata = MetadataBuf::default();
            for (labels, own) in &mut streams {
                worker.begin_stream(labels);
                own.retain(|&i| {
                    rows.line(i as usize, &mut line);
                    rows.metadata(i as usize, &mut metadata);
                    let pairs = Vec::from_iter(metadata.pairs());
                    worker.process(rows.timestamp(i as usize), &line, &pairs).is_some()
                });
            }
        }
        for (labels, own) in &streams {
            order.extend(own.iter().map(|&i| (rows.timestamp(i as usize), i as usize, labels)));
        }
        // The miner learns as it goes. In time order, it does not matter where other streams made the row groups end.
        order.sort_by_key(|(t, ..)| *t);
        self.checked_lines += order.len();
        for (t, i, labels) in order {
            rows.line(i, &mut line);
            self.mine(patterns, labels, t, &line);
        }
        Ok(())
    }

    fn add_recent(&mut self, unit: &Recent, pipeline: Option<&Pipeline>, patterns: &mut LinePatterns) {
        let (batch, mut worker) = (&unit.part.batch, pipeline.map(Pipeline::worker));
        for stream in &unit.part.streams {
            if let Some(worker) = &mut worker {
                worker.begin_stream(&unit.of.labels(&stream.labels));
            }
            for row in stream.rows.iter().cloned().flatten() {
                let t = batch.timestamp(row);
                let is_kept = unit.of.covers(t)
                    && worker.as_mut().is_none_or(|worker| {
                        let pairs = Vec::from_iter(batch.metadata(row));
                        worker.process(t, batch.line(row), &pairs).is_some()
                    });
                if is_kept {
                    self.mine(patterns, &stream.labels, t, batch.line(row));
                }
            }
        }
    }

    /// Returns the `limit` patterns with the most lines.
    fn most(self, limit: usize) -> Vec<PatternCount> {
        let mut steps = vec![(0, Vec::new()); self.numbers.len()];
        // Widening may have made patterns equal.
        let mut numbers = HashMap::new();
        let number = |(i, filter): (usize, Filter)| *numbers.entry(filter.text()).or_insert(i);
        let merged: Vec<usize> = self.filters.into_iter().enumerate().map(number).collect();
        for ((pattern, step), count) in self.counts {
            let (total, counts) = &mut steps[merged[pattern as usize]];
            *total += count;
            counts.push((step.saturating_mul(self.step_ns), count));
        }
        let all = numbers.into_iter().map(|(pattern, number)| (&steps[number], pattern));
        let mut all: Vec<_> = all.filter(|((total, _), _)| *total > 0).collect();
        all.sort_unstable_by(|((a, _), one), ((b, _), other)| b.cmp(a).then_with(|| one.cmp(other)));
        let most = all.into_iter().take(limit);
        most.map(|((_, steps), pattern)| {
            let mut counts = BTreeMap::new();
            steps.iter().for_each(|(step, count)| *counts.entry(*step).or_default() += count);
            PatternCount { pattern, counts }
        })
        .collect()
    }
}

impl LogView {
    /// Returns the patterns of a selector's lines, most frequent first.
    #[compile_once]
    pub async fn patterns(
        &self,
        matchers: &[Matcher],
        range: (i64, i64),
        step_ns: i64,
        limit: usize,
    ) -> Result<Vec<PatternCount>, LogError> {
        self.count_patterns(Scan::new(matchers.to_vec(), range), None, step_ns, limit).await
    }

    /// Like [`Self::patterns`], for the stored text of the lines that a query's filters keep.
    #[compile_once]
    pub async fn filtered_patterns(
        &self,
        expr: &LogExpr,
        range: (i64, i64),
        step_ns: i64,
        limit: usize,
    ) -> Result<Vec<PatternCount>, LogError> {
        let stages: &[Stage] = if drops_lines(expr) { &expr.stages } else { &[] };
        let (options, memory) = (PipelineOptions { unwrap: None, labels: LabelUse::All }, self.charge());
        let pipeline = Self::compiling(&memory, || Pipeline::new(stages, options.clone()))??;
        let scan = Scan::of(expr, &Required::new(&expr.stages), &[], range);
        self.count_patterns(scan, (!stages.is_empty()).then_some(&pipeline), step_ns, limit).await
    }

    async fn count_patterns(
        &self,
        scan: Scan,
        pipeline: Option<&Pipeline>,
        step_ns: i64,
        limit: usize,
    ) -> Result<Vec<PatternCount>, LogError> {
        let mut counts = PatternCounts { step_ns: step_ns.max(1), ..PatternCounts::default() };
        let (mut miner, mut pauses) = (LinePatterns::default(), Pauses::new());
        let units = self.units(&scan).await?;
        let reads = self.plan(&units, ReadOrder::Lanes(1), Stored::line_ranges);
        for (step, unit) in units.into_iter().enumerate() {
            match &unit {
                Unit::Stored(unit) => {
                    let add = async {
                        let stored = unit.open_distinct().await?;
                        let is_small = unit.rows_of_tenant().max(counts.checked_lines) <= CHECKED_LINES_MAX;
                        match is_small || pipeline.is_some() {
                            true => counts.mine_stored(&stored, pipeline, &mut miner).await,
                            false => counts.add_stored(&stored).await,
                        }
                    };
                    reads.step(step).run(add).await?;
                }
                Unit::Recent(unit) => counts.add_recent(unit, pipeline, &mut miner),
            }
            // The tables are copied when they grow, and for the result.
            self.results().grow_to(
                counts.bytes + 3 * (counts.numbers.allocation_size() + counts.counts.allocation_size()),
            )?;
            pauses.when_due().await;
        }
        Ok(counts.most(limit))
    }
}
