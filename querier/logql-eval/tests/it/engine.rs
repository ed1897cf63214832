//! A query engine over lines in memory: pipelines, accumulators and a plan together.

use sextant_logql::{SampleExpr, testing::Entry};
use sextant_logql_eval::{Accumulator, EvalOptions, Leaf, plan};
use sextant_logql_pipeline::{Pipeline, PipelineOptions};
use sextant_model::Labels;
use sextant_promql_eval::{EvalContext, QueryResult};

/// How lines are fed into a leaf's result.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Way {
    /// One after the other into one accumulator.
    Whole,
    /// Into several accumulators in different orders, which are serialized and merged in yet another order.
    Split(u64),
}

/// Small random numbers.
pub struct Random(u64);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub fn below(&mut self, n: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) as usize % n
    }

    pub fn shuffle<X>(&mut self, items: &mut [X]) {
        for i in (1..items.len()).rev() {
            items.swap(i, self.below(i + 1));
        }
    }
}

/// Evaluates a query.
pub fn answer(
    expr: &SampleExpr,
    options: &EvalOptions,
    entries: &[Entry],
    way: Way,
) -> Result<QueryResult, String> {
    let plan = plan(expr, options).map_err(|e| e.to_string())?;
    let mut results = Vec::new();
    for leaf in plan.leaves() {
        let accumulator = match way {
            Way::Whole => fill(leaf, entries.iter())?,
            Way::Split(seed) => fill_in_parts(leaf, entries, seed)?,
        };
        results.push(accumulator.finish().map_err(|e| e.to_string())?);
    }
    plan.finish(results, &EvalContext::new(1_000_000)).map_err(|e| e.to_string())
}

fn fill<'a>(leaf: &Leaf, entries: impl Iterator<Item = &'a Entry>) -> Result<Accumulator, String> {
    let options = PipelineOptions { unwrap: leaf.unwrap.as_ref(), labels: leaf.labels.clone() };
    let compile = if leaf.needs_text { Pipeline::new } else { Pipeline::without_text };
    let pipeline = compile(&leaf.log.stages, options).map_err(|e| e.to_string())?;
    let mut accumulator = leaf.accumulator();
    let mut worker = pipeline.worker();
    for entry in entries {
        let stream = Labels::from_pairs(entry.labels.iter().map(|(n, v)| (n, v))).unwrap();
        if !leaf.log.matchers.iter().all(|m| m.matches(stream.get(&m.name).unwrap_or(""))) {
            continue;
        }
        let metadata: Vec<(&str, &str)> = entry.metadata.iter().map(|(n, v)| (&**n, &**v)).collect();
        worker.begin_stream(&stream);
        let Some(line) = worker.process(entry.timestamp_ns, &entry.line, &metadata) else { continue };
        let Some(interval) = accumulator.interval(entry.timestamp_ns) else { continue };
        if let Some(error) = pipeline.fold_error(line.labels()) {
            return Err(error.to_string());
        }
        let value = if leaf.needs_text { line.text.len() as f64 } else { line.value };
        let series = accumulator.series(line.labels()).map_err(|e| e.to_string())?;
        // Every other line the other way.
        if leaf.takes_counts() && entry.timestamp_ns / 1_000_000 % 2 == 0 {
            accumulator.add_counts(series, interval, 1, value);
        } else {
            accumulator.add(series, entry.timestamp_ns, value);
        }
    }
    Ok(accumulator)
}

fn fill_in_parts(leaf: &Leaf, entries: &[Entry], seed: u64) -> Result<Accumulator, String> {
    let mut random = Random::new(seed);
    let mut parts: Vec<Vec<&Entry>> = vec![Vec::new(); 1 + random.below(4)];
    for entry in entries {
        let part = random.below(parts.len());
        parts[part].push(entry);
    }
    let mut merged = leaf.accumulator();
    random.shuffle(&mut parts);
    for mut part in parts {
        random.shuffle(&mut part);
        let bytes = fill(leaf, part.into_iter())?.encode();
        let part = Accumulator::decode(leaf, &bytes).map_err(|e| e.to_string())?;
        merged.merge(part).map_err(|e| e.to_string())?;
    }
    Ok(merged)
}
