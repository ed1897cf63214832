//! Aggregates the lines of a leaf into a value for each step.

mod finish;
mod wire;

use sextant_promql_eval::{EvalError, MemoryCharge, Steps};

use crate::{
    function::Function,
    grid::Grid,
    leaf::Leaf,
    samples::Sample,
    series::SeriesTable,
    state::{Greatest, Last, Moments, State, Tally, Total},
    windows::Windows,
};

pub use finish::LeafResult;
pub(crate) use wire::Input;

/// A block with up to this many cells is always allowed, as in `sextant-promql-eval`.
const SMALL_BLOCK: usize = 4096;

/// A block may have this many cells per sample of the sample limit.
const CELLS_PER_SAMPLE: usize = 2;

/// Memory is charged in steps of this many bytes.
const CHARGE_STEP: usize = 16 << 10;

/// What a leaf computes, and its limits.
#[derive(Clone, Debug)]
pub(crate) struct Work {
    pub function: Function,
    pub windows: Windows,
    /// The steps of the result, one per window.
    pub steps: Steps,
    pub max_series: usize,
    pub max_samples: usize,
}

/// Aggregates lines in any order. Accumulators of several threads or machines can be merged in any order with the same
/// result.
#[derive(Debug)]
pub struct Accumulator {
    work: Work,
    series: SeriesTable,
    states: States,
    /// Number of samples held for functions that need all of them.
    samples: usize,
    charge: MemoryCharge,
}

/// A series of an [`Accumulator`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SeriesSlot(usize);

/// The function's state by series and interval.
#[derive(Debug)]
enum States {
    Tally(Grid<Tally>),
    Total(Grid<Total>),
    Greatest(Grid<Greatest>),
    Last(Grid<Last>),
    Moments(Grid<Moments>),
    /// All samples, for functions that need them in order.
    Samples(Vec<Vec<Sample>>),
}

/// Evaluates one expression for any kind of grid, and another for samples.
macro_rules! with_states {
    ($states:expr, $grid:ident => $each:expr, $samples:ident => $other:expr) => {
        match $states {
            States::Tally($grid) => $each,
            States::Total($grid) => $each,
            States::Greatest($grid) => $each,
            States::Last($grid) => $each,
            States::Moments($grid) => $each,
            States::Samples($samples) => $other,
        }
    };
}
use with_states;

impl States {
    fn new(function: Function, intervals: usize) -> Self {
        match function {
            Function::Count | Function::Bytes => Self::Tally(Grid::new(intervals)),
            Function::Sum | Function::Average => Self::Total(Grid::new(intervals)),
            Function::Least | Function::Greatest => Self::Greatest(Grid::new(intervals)),
            Function::First | Function::Last => Self::Last(Grid::new(intervals)),
            Function::Deviation | Function::Variance => Self::Moments(Grid::new(intervals)),
            Function::Quantile(_) | Function::CounterRate => Self::Samples(Vec::new()),
        }
    }
}

impl Accumulator {
    pub(crate) fn new(work: Work) -> Self {
        let states = States::new(work.function, work.windows.intervals());
        Self { work, series: SeriesTable::default(), states, samples: 0, charge: MemoryCharge::default() }
    }

    /// Charges memory to `charge`: for each new series, on merges, and on [`Self::reserve`].
    pub fn with_memory(mut self, charge: MemoryCharge) -> Result<Self, EvalError> {
        self.charge = charge;
        self.reserve().map(|()| self)
    }

    /// Charges the memory held, plus half for tables that are copied when they grow. Runs in constant time.
    pub fn reserve(&self) -> Result<(), EvalError> {
        self.reserve_with(0)
    }

    fn reserve_with(&self, more: usize) -> Result<(), EvalError> {
        self.charge.grow_to(((self.table_memory() + more) / 2 * 3).next_multiple_of(CHARGE_STEP))
    }

    /// Nearly all of [`Self::memory`], in constant time.
    pub fn table_memory(&self) -> usize {
        let states = with_states!(
            &self.states,
            grid => grid.table_memory(),
            rows => size_of_val(&rows[..]) + self.samples * size_of::<Sample>()
        );
        self.series.memory() + states
    }

    /// Size in bytes of the result of [`Self::finish`], which has a cell for every series and step.
    pub fn result_memory(&self) -> usize {
        let row = (self.work.steps.count + self.work.steps.words()) * size_of::<f64>();
        self.series.memory() + self.series.len() * (row + size_of::<sextant_model::Labels>())
    }

    /// Finds or creates the series with these canonically encoded labels. Values may be empty. Looking up the same
    /// series as for the previous line costs one comparison.
    ///
    /// Fails if the series limit or the sample limit is exceeded.
    pub fn series(&mut self, labels: &[u8]) -> Result<SeriesSlot, EvalError> {
        self.check_samples()?;
        if let Some(number) = self.series.find(labels) {
            return Ok(SeriesSlot(number));
        }
        if self.series.len() >= self.work.max_series {
            return Err(EvalError::Limit {
                what: format!("the query reads lines of more than {} series", self.work.max_series),
                limit: "max_query_series",
                value: self.work.max_series as u64,
            });
        }
        let cells = (self.series.len() + 1).saturating_mul(self.work.steps.count);
        if cells > self.work.max_samples.saturating_mul(CELLS_PER_SAMPLE).saturating_add(SMALL_BLOCK) {
            return Err(self.too_many_samples());
        }
        with_states!(&mut self.states, grid => grid.push_row(), samples => samples.push(Vec::new()));
        self.reserve_with(self.series.growth(labels))?;
        Ok(SeriesSlot(self.series.insert(labels)))
    }

    /// Adds a line. `value` is ignored if lines are counted, is the text length in bytes if the leaf needs that, and is
    /// the unwrapped value otherwise. Lines outside all windows are skipped.
    #[inline]
    pub fn add(&mut self, series: SeriesSlot, timestamp_ns: i64, value: f64) {
        let Some(interval) = self.work.windows.interval(timestamp_ns) else { return };
        let (t, v) = self.work.function.oriented(timestamp_ns, value);
        with_states!(
            &mut self.states,
            grid => if let Some(state) = grid.cell(series.0, interval) { state.add(t, v) },
            samples => if self.samples <= self.work.max_samples && let Some(row) = samples.get_mut(series.0) {
                row.push((t, v));
                self.samples += 1;
            }
        );
    }

    /// Returns the elementary interval that contains a timestamp, or `None` if it is outside all windows. Lines of one
    /// interval may be added in bulk. A line with a pipeline error fails the query if it is in any interval.
    #[inline]
    pub fn interval(&self, timestamp_ns: i64) -> Option<u32> {
        self.work.windows.interval(timestamp_ns)
    }

    /// Adds lines of one interval in bulk, given their count and the sum of their values. Requires
    /// [`Leaf::takes_counts`].
    pub fn add_counts(&mut self, series: SeriesSlot, interval: u32, count: u64, sum: f64) {
        if count == 0 || interval as usize >= self.work.windows.intervals() {
            return;
        }
        match &mut self.states {
            States::Tally(grid) => {
                let v = if self.work.function == Function::Count { count as f64 } else { sum };
                grid.cell(series.0, interval).into_iter().for_each(|state| state.add(0, v));
            }
            States::Total(grid) => {
                let Some(state) = grid.cell(series.0, interval) else { return };
                state.sum.add(sum);
                state.count = state.count.saturating_add(count);
            }
            _ => debug_assert!(false, "function does not support bulk counts"),
        }
    }

    /// Merges another accumulator of the same leaf into this one.
    pub fn merge(&mut self, mut other: Accumulator) -> Result<(), EvalError> {
        if wire::header(&self.work) != wire::header(&other.work) {
            return Err(EvalError::Internal("accumulators of different leaves"));
        }
        if self.series.len() < other.series.len() {
            std::mem::swap(self, &mut other);
        }
        for from in 0..other.series.len() {
            let to = self.series(other.series.labels(from))?.0;
            self.merge_row(to, &mut other.states, from);
            self.reserve()?;
        }
        self.check_samples()
    }

    fn merge_row(&mut self, to: usize, states: &mut States, from: usize) {
        fn join<S: State>(grid: &mut Grid<S>, to: usize, other: &Grid<S>, from: usize) {
            for (interval, state) in other.cells(from) {
                grid.cell(to, interval).into_iter().for_each(|joined| joined.join(state));
            }
        }
        match (&mut self.states, states) {
            (States::Tally(a), States::Tally(b)) => join(a, to, b, from),
            (States::Total(a), States::Total(b)) => join(a, to, b, from),
            (States::Greatest(a), States::Greatest(b)) => join(a, to, b, from),
            (States::Last(a), States::Last(b)) => join(a, to, b, from),
            (States::Moments(a), States::Moments(b)) => join(a, to, b, from),
            (States::Samples(a), States::Samples(b)) => {
                if let (Some(a), Some(b)) = (a.get_mut(to), b.get_mut(from)) {
                    self.samples += b.len();
                    a.extend(std::mem::take(b));
                }
            }
            _ => {}
        }
    }

    /// Memory usage in bytes.
    pub fn memory(&self) -> usize {
        let kept = |samples: &Vec<Vec<Sample>>| {
            let samples_of =
                |row: &Vec<Sample>| size_of::<Vec<Sample>>() + row.capacity() * size_of::<Sample>();
            samples.iter().map(samples_of).sum()
        };
        self.series.memory() + with_states!(&self.states, grid => grid.memory(), samples => kept(samples))
    }

    fn check_samples(&self) -> Result<(), EvalError> {
        if self.samples > self.work.max_samples { Err(self.too_many_samples()) } else { Ok(()) }
    }

    fn too_many_samples(&self) -> EvalError {
        EvalError::Limit {
            what: "query processing would load too many samples into memory in query execution".to_owned(),
            limit: "max_samples",
            value: self.work.max_samples as u64,
        }
    }
}

impl Leaf {
    /// Creates an accumulator for the leaf's lines. Any number may run concurrently and be merged.
    pub fn accumulator(&self) -> Accumulator {
        Accumulator::new(self.work.clone())
    }
}
