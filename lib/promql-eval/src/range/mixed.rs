//! Evaluates a range function one series at a time. Float series use the kernels of [`super::float_kernels`]. Series
//! with histograms are evaluated window by window.

use sextant_model::{HistogramSample, Labels, METRIC_NAME, SeriesSet, is_stale_nan};

use super::{
    RangeFunction, RangeKind, counters, extended, float_kernels,
    histogram_rate::{self, Known, KnownWindow},
    histogram_sums, ordered,
    rate::Edges,
    regression,
    window::{Bounds, bounds_of},
};
use crate::{
    block::{Cell, StepBlock},
    cancel::Pace,
    context::EvalContext,
    error::EvalError,
    kahan,
    rollup::{marked_count, omitted_before, window_count},
    step_counts::Tally,
    steps::Steps,
    value::{Scalars, histogram_cost},
};

/// The float samples of one series or window. `st` is empty if no sample has a start timestamp.
#[derive(Clone, Copy, Debug)]
pub struct Floats<'a> {
    pub t: &'a [i64],
    pub v: &'a [f64],
    pub st: &'a [i64],
}

impl<'a> Floats<'a> {
    pub fn slice(&self, lo: usize, hi: usize) -> Floats<'a> {
        let st = if self.st.is_empty() { &[] } else { &self.st[lo..hi] };
        Floats { t: &self.t[lo..hi], v: &self.v[lo..hi], st }
    }

    /// The start timestamp of a sample, or 0 if it has none.
    pub fn start(&self, i: usize) -> i64 {
        self.st.get(i).copied().unwrap_or(0)
    }
}

/// The histograms of one series or of one window.
pub type Histograms<'a> = [&'a HistogramSample];

/// Work units per 16 bytes of a histogram that is added or compared.
const UNITS_PER_HISTOGRAM_SAMPLE: usize = 8;

/// Work units for comparing two histograms.
const UNITS_PER_COMPARISON: usize = 64;

/// With more samples per step, comparing timestamps with the previous series' costs more than finding the windows again.
const SEEN_PER_STEP_MAX: usize = 32;

/// The position of a window.
#[derive(Clone, Copy, Debug)]
pub struct At {
    /// The window's start, exclusive.
    pub start: i64,
    /// The window's end, inclusive.
    pub end: i64,
    /// The evaluation time.
    pub ts: i64,
    /// The step's number.
    pub step: usize,
    /// The window's histograms that a rollup omitted.
    pub omitted: usize,
}

/// One evaluation of a range function.
pub struct Run<'a> {
    pub op: &'a RangeFunction,
    pub args: &'a [Scalars],
    pub steps: Steps,
    pub ctx: &'a EvalContext,
    pub pace: Pace<'a>,
    /// The peak number of samples held, as Prometheus counts it: the earlier results plus either a window of the
    /// current series, or its last window and its results.
    pub peak: usize,
    /// The sample count of the results so far.
    pub produced: usize,
    /// The total number of samples in all windows.
    pub touched: usize,
    /// The same count per step, if requested.
    pub tally: Option<Tally>,
}

/// Buffers reused between series. Series of one target share their timestamps, so `bounds` and `edges` are recomputed
/// only if the timestamps differ from the previous series'.
#[derive(Default)]
pub struct Buffers {
    pub bounds: Bounds,
    pub edges: Edges,
    pub kernel: float_kernels::Scratch,
    /// For each float, the samples before it that a rollup omitted. Empty if there are none.
    pub omitted: Vec<u32>,
    pub extents: Vec<(i64, i64)>,
    seen_omitted: Vec<u32>,
    seen_t: Vec<i64>,
    /// The length of the longest window in `bounds`, and the total length.
    longest: usize,
    touched: usize,
    h_bounds: Bounds,
    h_known: Known,
    /// Prefix sums of the histograms' costs.
    h_costs: Vec<usize>,
    t: Vec<i64>,
    v: Vec<f64>,
    st: Vec<i64>,
}

impl<'a> Run<'a> {
    pub fn new(op: &'a RangeFunction, args: &'a [Scalars], steps: Steps, ctx: &'a EvalContext) -> Self {
        let tally = ctx.counts_steps().then(|| Tally::new(steps.count));
        let pace = ctx.cancel.pace();
        Self { op, args, steps, ctx, pace, peak: 0, produced: 0, touched: 0, tally }
    }

    /// Checks the number of scalar arguments.
    pub fn check_args(&self) -> Result<(), EvalError> {
        if self.op.kind == RangeKind::DoubleExponentialSmoothing && self.args.len() != 2 {
            return Err(EvalError::Internal("double_exponential_smoothing takes two numbers"));
        }
        let takes_one = matches!(self.op.kind, RangeKind::QuantileOverTime | RangeKind::PredictLinear);
        if takes_one && self.args.len() != 1 {
            return Err(EvalError::Internal("range function is missing its scalar argument"));
        }
        Ok(())
    }

    /// The n-th scalar argument at a step.
    pub fn arg(&self, n: usize, step: usize) -> f64 {
        self.args.get(n).and_then(|a| a.values.get(step)).copied().unwrap_or(f64::NAN)
    }

    pub fn at(&self, step: usize) -> At {
        let (start, end) = self.op.window.at(&self.steps, step);
        At { start, end, ts: self.steps.at(step), step, omitted: 0 }
    }

    /// Fills a row of `out` from series `i` of `set`.
    pub fn series(
        &mut self,
        set: &SeriesSet,
        i: usize,
        b: &mut Buffers,
        row: usize,
        out: &mut StepBlock,
    ) -> Result<(), EvalError> {
        let (t, v) = set.floats(i);
        let st = if self.op.use_start_timestamps { set.starts(i) } else { &[] };
        let st = if st.iter().any(|&s| s != 0) { st } else { &[] };
        if b.extents.is_empty() {
            b.extents = self.op.window.extents(&self.steps);
        }
        let mut floats = Floats { t, v, st };
        let (mut ft, mut fv, mut fst) =
            (std::mem::take(&mut b.t), std::mem::take(&mut b.v), std::mem::take(&mut b.st));
        std::mem::swap(&mut b.omitted, &mut b.seen_omitted);
        b.omitted.clear();
        if has_stale(v) {
            without_stale(floats, set.starts(i), &mut ft, &mut fv, &mut fst, &mut b.omitted);
            floats = Floats { t: &ft, v: &fv, st: &fst };
        }
        // `!=` would pass `memcmp` the dangling pointers of empty vectors, which is very slow with AVX-512.
        if b.omitted.iter().ne(&b.seen_omitted) {
            b.edges.clear();
        }
        if b.seen_t.is_empty() || b.seen_t != floats.t || b.bounds.len() != self.steps.count {
            self.pace.spend(floats.t.len() + self.steps.count)?;
            bounds_of(floats.t, &b.extents, &mut b.bounds);
            let windows = b.bounds.iter().map(|(lo, hi)| hi - lo);
            b.longest = windows.clone().fold(0, u32::max) as usize;
            b.touched = windows.map(|length| length as usize).sum();
            b.edges.clear();
            b.seen_t.clear();
            if floats.t.len() <= SEEN_PER_STEP_MAX * self.steps.count {
                b.seen_t.extend_from_slice(floats.t);
            }
        }
        let h: Vec<&HistogramSample> = set.histograms(i).iter().filter(|h| !is_stale_nan(h.h.sum)).collect();
        let result = if h.is_empty() {
            self.touched += b.touched;
            self.pace.spend(floats.t.len() + self.steps.count)?;
            if let Some(tally) = &mut self.tally {
                tally.add_windows(&b.bounds, |lo, hi| u64::from(hi - lo));
            }
            let last = b.bounds.last().map_or(0, |(lo, hi)| (hi - lo) as usize);
            let done = float_kernels::series(self, floats, b, &set.labels[i], row, out);
            self.account(b.longest, last, out.held_in_row(row));
            done
        } else {
            self.series_with_histograms(floats, &h, (t, set.starts(i)), b, &set.labels[i], row, out)
        };
        (b.t, b.v, b.st) = (ft, fv, fst);
        result
    }

    fn series_with_histograms(
        &mut self,
        floats: Floats<'_>,
        h: &Histograms<'_>,
        (marker_times, starts): (&[i64], &[i64]),
        b: &mut Buffers,
        labels: &Labels,
        row: usize,
        out: &mut StepBlock,
    ) -> Result<(), EvalError> {
        let name = labels.get(METRIC_NAME).unwrap_or("");
        let is_late =
            self.op.kind.is_counter() && !self.op.window.is_extended() && super::rate::is_late(labels);
        let times: Vec<i64> = h.iter().map(|h| h.t).collect();
        bounds_of(&times, &b.extents, &mut b.h_bounds);
        let omitted = omitted_before(&times, marker_times, starts);
        if let Some(tally) = &mut self.tally {
            tally.add_windows(&b.bounds, |lo, hi| u64::from(hi - lo));
            tally.add_windows(&b.h_bounds, |lo, hi| {
                h[lo as usize..hi as usize].iter().map(|h| histogram_cost(&h.h) as u64).sum()
            });
        }
        let counter = self.op.kind.is_counter() && !self.op.window.is_extended();
        if counter {
            self.pace.spend(h.len() * UNITS_PER_COMPARISON)?;
            b.h_known.look_at(self.op, h);
        }
        b.h_costs.clear();
        b.h_costs.push(0);
        let mut costs = 0;
        b.h_costs.extend(h.iter().map(|h| {
            costs += histogram_cost(&h.h);
            costs
        }));
        let (mut longest, mut last) = (0, 0);
        for step in 0..self.steps.count {
            let (lo, hi) = b.bounds[step];
            let (hlo, hhi) = b.h_bounds[step];
            last = 0;
            if lo == hi && hlo == hhi {
                continue;
            }
            let f = floats.slice(lo as usize, hi as usize);
            let window = &h[hlo as usize..hhi as usize];
            let cost = f.t.len() + b.h_costs[hhi as usize] - b.h_costs[hlo as usize];
            longest = longest.max(cost);
            last = cost;
            self.touched += cost;
            self.pace.spend(f.t.len() + cost * UNITS_PER_HISTOGRAM_SAMPLE)?;
            let known =
                if counter { b.h_known.window(hlo as usize, hhi as usize) } else { Default::default() };
            let all = if hlo < hhi { window_count(&omitted, hlo as usize, hhi as usize) } else { 0 };
            let mut at = At { omitted: all - window.len(), ..self.at(step) };
            if is_late && let Some(last) = window.last() {
                at.end = last.t;
            }
            if let Some(cell) = self.window(f, window, known, at, name)? {
                out.set(row, step, cell);
            }
        }
        self.account(longest, last, out.held_in_row(row));
        Ok(())
    }

    /// Accounts for the samples that one series held: its longest window, its last window and its results.
    fn account(&mut self, longest: usize, last: usize, results: usize) {
        self.peak = self.peak.max(self.produced + longest.max(last + results));
        self.produced += results;
    }

    /// Evaluates the function directly on one non-empty window. `known` describes `h` and is needed only for counters.
    pub fn window(
        &self,
        f: Floats<'_>,
        h: &Histograms<'_>,
        known: KnownWindow<'_>,
        at: At,
        name: &str,
    ) -> Result<Option<Cell>, EvalError> {
        use RangeKind as K;
        let (op, notes) = (self.op, &self.ctx.annotations);
        let mixed = !f.t.is_empty() && !h.is_empty();
        // A float-only function adds an annotation if it ignores histograms, and has no result without floats.
        let floats_only = |least: usize| {
            if f.t.is_empty() {
                return false;
            }
            if !h.is_empty() {
                notes.histogram_ignored_in_range(name, op.pos);
            }
            f.t.len() >= least
        };
        let float = |v: f64| Ok(Some(Cell::Float(v)));
        match op.kind {
            K::Raw => Ok(None),
            K::Rate | K::Increase | K::Delta | K::SumOverTime | K::AvgOverTime if mixed => {
                notes.mixed_floats_histograms(name, op.pos);
                Ok(None)
            }
            K::Rate | K::Increase | K::Delta if op.window.is_extended() => {
                if h.is_empty() {
                    return Ok(extended::floats(op, f, at).map(Cell::Float));
                }
                Ok(extended::histograms(op, h, at, name, notes))
            }
            K::Rate | K::Increase | K::Delta => {
                if h.is_empty() {
                    return Ok(super::rate::window(op, f, at, name, notes).map(Cell::Float));
                }
                Ok(histogram_rate::extrapolated(op, h, known, at, name, notes))
            }
            K::Irate | K::Idelta => Ok(histogram_rate::last_two(op, f, h, name, notes)),
            K::Resets => Ok(counters::resets(op, f, h, at).map(Cell::Float)),
            K::Changes => Ok(counters::changes(op, f, h, at).map(Cell::Float)),
            K::SumOverTime | K::AvgOverTime if !h.is_empty() => {
                Ok(histogram_sums::over_time(op, h, name, notes))
            }
            K::SumOverTime => {
                let mut sum = kahan::Kahan::default();
                f.v.iter().for_each(|&v| sum.add(v));
                float(sum.value())
            }
            K::AvgOverTime => float(kahan::mean(f.v)),
            K::CountOverTime => float((f.t.len() + h.len() + at.omitted) as f64),
            K::PresentOverTime => float(1.0),
            K::FirstOverTime => Ok(first(f, h)),
            K::LastOverTime => Ok(last(f, h)),
            K::TsOfFirstOverTime => {
                let t = f.t.first().into_iter().chain(h.first().map(|h| &h.t)).min();
                Ok(t.map(|&t| Cell::Float(t as f64 / 1000.0)))
            }
            K::TsOfLastOverTime => {
                let t = f.t.last().into_iter().chain(h.last().map(|h| &h.t)).max();
                Ok(t.map(|&t| Cell::Float(t as f64 / 1000.0)))
            }
            K::MinOverTime | K::MaxOverTime | K::TsOfMinOverTime | K::TsOfMaxOverTime => {
                if !floats_only(1) {
                    return Ok(None);
                }
                float(ordered::extreme(op.kind, f))
            }
            K::StddevOverTime | K::StdvarOverTime => {
                if !floats_only(1) {
                    return Ok(None);
                }
                let variance = kahan::variance(f.v);
                float(if op.kind == K::StddevOverTime { variance.sqrt() } else { variance })
            }
            K::MadOverTime => {
                if !floats_only(1) {
                    return Ok(None);
                }
                float(ordered::mad(f.v))
            }
            K::QuantileOverTime => {
                if f.t.is_empty() {
                    return Ok(None);
                }
                floats_only(1);
                float(crate::quantile::quantile(self.arg(0, at.step), &mut f.v.to_vec()))
            }
            K::Deriv => {
                if !floats_only(2) {
                    return Ok(None);
                }
                float(regression::linear(f, f.t[0]).slope)
            }
            K::PredictLinear => {
                if !floats_only(2) {
                    return Ok(None);
                }
                float(regression::linear(f, at.ts).at(self.arg(0, at.step)))
            }
            K::DoubleExponentialSmoothing => {
                let (sf, tf) = (self.arg(0, at.step), self.arg(1, at.step));
                regression::check_factors(sf, tf)?;
                if !floats_only(2) {
                    return Ok(None);
                }
                float(regression::double_exponential(f.v, sf, tf))
            }
        }
    }
}

fn has_stale(values: &[f64]) -> bool {
    // Counting is vectorised, and searching is not.
    values.iter().filter(|v| v.is_nan()).count() > 0 && values.iter().any(|&v| is_stale_nan(v))
}

/// Drops staleness markers, and adds up the count markers among them. `starts` are the start timestamps, even if they are unused.
fn without_stale(
    f: Floats<'_>,
    starts: &[i64],
    t: &mut Vec<i64>,
    v: &mut Vec<f64>,
    st: &mut Vec<i64>,
    omitted: &mut Vec<u32>,
) {
    t.clear();
    v.clear();
    st.clear();
    let (mut from, mut count) = (0, 0u32);
    for values in f.v.split(|&v| is_stale_nan(v)) {
        let marker = from + values.len();
        t.extend_from_slice(&f.t[from..marker]);
        v.extend_from_slice(values);
        st.extend_from_slice(f.st.get(from..marker).unwrap_or_default());
        omitted.resize(t.len(), count);
        count = count.wrapping_add(starts.get(marker).map_or(0, |start| marked_count(*start)));
        from = marker + 1;
    }
    if st.iter().all(|&start| start == 0) {
        st.clear();
    }
    if count == 0 {
        omitted.clear();
    }
}

fn first(f: Floats<'_>, h: &Histograms<'_>) -> Option<Cell> {
    match (f.t.first(), h.first()) {
        (Some(&t), Some(h)) if t >= h.t => Some(histogram_cell(h)),
        (Some(_), _) => Some(Cell::Float(f.v[0])),
        (None, h) => h.map(|h| histogram_cell(h)),
    }
}

fn last(f: Floats<'_>, h: &Histograms<'_>) -> Option<Cell> {
    match (f.t.last(), h.last()) {
        (Some(&t), Some(h)) if t <= h.t => Some(histogram_cell(h)),
        (Some(_), _) => f.v.last().map(|&v| Cell::Float(v)),
        (None, h) => h.map(|h| histogram_cell(h)),
    }
}

fn histogram_cell(h: &HistogramSample) -> Cell {
    Cell::Histogram(std::sync::Arc::new(h.h.clone()))
}
