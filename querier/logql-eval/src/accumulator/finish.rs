//! Computes a value for each window from the interval states.

use sextant_model::Labels;
use sextant_promql_eval::{EvalError, Row, StepBlock};

use super::{Accumulator, States, Work};
use crate::{
    function::Function,
    grid::Grid,
    samples::{counter_rates, in_order, quantiles},
    slide::Slide,
    state::State,
};

/// The value of a leaf for each series and step.
#[derive(Clone, Debug)]
pub struct LeafResult(pub StepBlock);

/// A buffer for the values of one series.
struct Values {
    values: Vec<f64>,
    present: Vec<u64>,
}

impl Values {
    fn set(&mut self, step: usize, value: f64) {
        if let (Some(cell), Some(word)) = (self.values.get_mut(step), self.present.get_mut(step / 64)) {
            *cell = value;
            *word |= 1 << (step % 64);
        }
    }
}

impl Accumulator {
    /// The result of [`Leaf::counts`](crate::Leaf::counts): a series, the start of a bucket and the number of lines, unless
    /// that is 0. The memory stays charged until the iterator is dropped.
    pub fn into_counts(self) -> impl Iterator<Item = (Labels, i64, u64)> + Send {
        let Self { work, series, states, charge, .. } = self;
        series.into_labels().into_iter().enumerate().flat_map(move |(row, labels)| {
            let _held = &charge;
            let States::Tally(grid) = &states else { return Vec::new() };
            let cells = grid.cells(row);
            cells.map(|(at, tally)| (labels.clone(), work.windows.bucket_start(at), tally.0 as u64)).collect()
        })
    }

    /// Computes the result after all lines have been added.
    pub fn finish(self) -> Result<LeafResult, EvalError> {
        self.check_samples()?;
        let Self { work, series, states, .. } = self;
        let order = series.order();
        let labels = series.into_labels();
        let mut block = StepBlock::with_capacity(work.steps, order.len());
        let mut row = Values { values: Vec::new(), present: Vec::new() };
        let rows = |fill: &mut dyn FnMut(usize, &mut Values)| {
            for i in order {
                row.values.clear();
                row.values.resize(work.steps.count, 0.0);
                row.present.clear();
                row.present.resize(work.steps.words(), 0);
                fill(i, &mut row);
                let values = Row { values: &row.values, present: &row.present, histograms: &[] };
                if row.present.iter().any(|word| *word != 0) {
                    labels.get(i).into_iter().for_each(|labels| block.push(labels.clone(), false, values));
                }
            }
        };
        match (states, work.function) {
            (States::Tally(grid), _) => rows(&mut windows(&work, &grid, |state| state.0)),
            (States::Total(grid), Function::Average) => {
                rows(&mut windows(&work, &grid, |state| state.sum.value() / state.count as f64));
            }
            (States::Total(grid), _) => rows(&mut windows(&work, &grid, |state| state.sum.value())),
            (States::Greatest(grid), Function::Least) => {
                rows(&mut windows(&work, &grid, |state| -state.value))
            }
            (States::Greatest(grid), _) => rows(&mut windows(&work, &grid, |state| state.value)),
            (States::Last(grid), _) => rows(&mut windows(&work, &grid, |state| state.value)),
            (States::Moments(grid), Function::Deviation) => {
                rows(&mut windows(&work, &grid, |state| state.variance().sqrt()));
            }
            (States::Moments(grid), _) => rows(&mut windows(&work, &grid, |state| state.variance())),
            (States::Samples(mut samples), function) => rows(&mut |i, row| {
                let samples = in_order(samples.get_mut(i).map(std::mem::take).unwrap_or_default());
                let found = |step, value| row.set(step, value);
                match function {
                    Function::Quantile(q) => quantiles(q, &samples, &work.windows, found),
                    _ => counter_rates(&samples, &work.windows, found),
                }
            }),
        }
        Ok(LeafResult(block))
    }
}

/// Fills a row by sliding over the states of its intervals.
fn windows<'a, S: State + 'a>(
    work: &Work,
    grid: &'a Grid<S>,
    value: impl Fn(&S) -> f64 + 'a,
) -> impl FnMut(usize, &mut Values) + 'a {
    let runs: Vec<_> = (0..work.steps.count).map(|step| work.windows.run(step)).collect();
    let mut states = vec![S::default(); work.windows.intervals()];
    let mut slide = Slide::new();
    move |i, row| {
        states.fill(S::default());
        for (interval, state) in grid.cells(i) {
            states.get_mut(interval as usize).into_iter().for_each(|cell| *cell = *state);
        }
        slide.clear();
        for (step, run) in runs.iter().enumerate() {
            let state = slide.window(&states, run.clone());
            if state.any() {
                row.set(step, value(&state));
            }
        }
    }
}
