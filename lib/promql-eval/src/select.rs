//! Selectors: the leaf that reads raw samples, and the newest sample at each step.

use std::sync::Arc;

use sextant_model::{HistogramError, HistogramSample, METRIC_NAME, Matcher, ResetHint, is_stale_nan};
use sextant_promql::PosRange;

use crate::{
    bits,
    block::StepBlock,
    context::EvalContext,
    error::EvalError,
    range::{interpolate, interpolate_histograms, window::Cursor},
    step_counts::{FirstUser, Tally},
    steps::Steps,
    value::RawSeries,
};

/// A plan's request to the sample source. Each id is read once, however many operators use it.
#[derive(Clone, Debug, PartialEq)]
pub struct Select {
    /// The leaf's number within its plan: `plan.selects[id]`.
    pub id: usize,
    /// All matchers, including the one on the name.
    pub matchers: Arc<[Matcher]>,
    /// Start of the needed samples in milliseconds, inclusive.
    pub start_ms: i64,
    /// End of the needed samples in milliseconds, inclusive.
    pub end_ms: i64,
    /// Time between evaluations. Inside a subquery, the innermost subquery's step.
    pub step_ms: i64,
    /// The window of the enclosing range function. 0 for an instant selector.
    pub range_ms: i64,
    /// The directly enclosing function or aggregation. Empty if there is none or the users of the leaf differ.
    pub function: &'static str,
}

/// The reference time of a selector at a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SelectorTime {
    /// The time of the `@` modifier, which is the same for every step.
    pub at_ms: Option<i64>,
    /// The value of the `offset` modifier.
    pub offset_ms: i64,
}

impl SelectorTime {
    /// The reference time at a step.
    #[inline]
    pub fn at(&self, steps: &Steps, step: usize) -> i64 {
        self.at_ms.unwrap_or_else(|| steps.at(step)).saturating_sub(self.offset_ms)
    }

    /// Whether all steps have one reference time.
    pub fn is_fixed(&self) -> bool {
        self.at_ms.is_some()
    }
}

/// What an instant selector returns at each step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InstantOutput {
    /// The value of the newest sample.
    Value,
    /// Its timestamp in seconds: `timestamp(selector)`.
    Timestamp,
    /// Its start timestamp in seconds: `start_timestamp(selector)`.
    StartTimestamp,
    /// The value interpolated between the samples around the step: `smoothed`.
    Smoothed,
    /// As [`InstantOutput::Timestamp`], for the series of info metrics, which must be floats.
    InfoTimestamp,
}

/// The newest sample within the look-back at each step.
#[derive(Clone, Debug)]
pub struct InstantSelect {
    /// The selector as text, for [`crate::Node::describe`].
    pub text: Arc<str>,
    /// Its reference time.
    pub time: SelectorTime,
    /// How far back a sample may be (exclusive).
    pub lookback_ms: i64,
    /// What the selector returns.
    pub output: InstantOutput,
    /// The selector, for annotations.
    pub pos: PosRange,
    /// The multiplier for a selected sample in the statistics.
    pub weight: usize,
    /// The query step to which the statistics attribute a sample that is read.
    pub first_user: FirstUser,
}

/// The newest sample at a step.
#[derive(Clone, Copy)]
enum Newest<'a> {
    Float { t: i64, v: f64, start: i64 },
    Histogram(&'a HistogramSample),
}

impl InstantSelect {
    /// Selects samples with two pointers per series, one for floats and one for histograms.
    pub fn apply(&self, raw: &RawSeries, steps: Steps, ctx: &EvalContext) -> Result<StepBlock, EvalError> {
        let is_value = matches!(self.output, InstantOutput::Value | InstantOutput::Smoothed);
        ctx.check_cells(raw.len(), steps.count)?;
        let mut out = StepBlock::absent(steps, raw.labels());
        out.drop_name.extend(raw.rows.clone().map(|i| !is_value || raw.drops_name(i)));
        let ends = (0..if raw.is_empty() { 0 } else { steps.count }).map(|step| self.time.at(&steps, step));
        let windows: Vec<_> = ends.map(|end| (end.saturating_sub(self.lookback_ms), end)).collect();
        for (row, i) in raw.rows.clone().enumerate() {
            ctx.cancel.check()?;
            match self.output {
                InstantOutput::Smoothed => self.smoothed(raw, i, row, &mut out, ctx),
                InstantOutput::Value if raw.set.histograms(i).is_empty() => {
                    Self::floats(&windows, raw, i, row, &mut out)
                }
                _ => self.series(raw, i, row, &mut out)?,
            }
        }
        out.drop_empty_rows();
        if self.output != InstantOutput::InfoTimestamp {
            ctx.touch(out.held_samples(), self.weight);
            ctx.touch_steps(|| Tally::of_block(&out), self.weight, Some(&self.first_user));
        }
        if matches!(self.output, InstantOutput::Timestamp | InstantOutput::StartTimestamp) {
            // Prometheus holds a step's samples alongside the timestamps derived from them.
            let mut held = 0;
            let mut peak = 0;
            for n in Tally::of_block(&out).read {
                held += n as usize;
                peak = peak.max(held + n as usize);
            }
            ctx.hold(peak)?;
            ctx.release(peak);
        }
        Ok(out)
    }

    /// The values of a series without histograms.
    fn floats(windows: &[(i64, i64)], raw: &RawSeries, i: usize, row: usize, out: &mut StepBlock) {
        let (t, v) = raw.set.floats(i);
        let (n, w) = (out.steps.count, out.steps.words());
        let values = &mut out.values[row * n..(row + 1) * n];
        let present = &mut out.present[row * w..(row + 1) * w];
        let mut cursor = Cursor::over(t, n);
        bits::fill(values, present, |step| {
            let (start, end) = windows[step];
            let newest = cursor.advance(t, end).checked_sub(1)?;
            (t[newest] > start && !is_stale_nan(v[newest])).then(|| v[newest])
        });
    }

    fn series(&self, raw: &RawSeries, i: usize, row: usize, out: &mut StepBlock) -> Result<(), EvalError> {
        let ((t, v), starts, h) = (raw.set.floats(i), raw.set.starts(i), raw.set.histograms(i));
        let (mut next_f, mut next_h) = (0, 0);
        // One histogram is often the newest at several steps: it is copied once.
        let mut shared: Option<(i64, Arc<sextant_model::Histogram>)> = None;
        for step in 0..out.steps.count {
            let at = self.time.at(&out.steps, step);
            while next_f < t.len() && t[next_f] <= at {
                next_f += 1;
            }
            while next_h < h.len() && h[next_h].t <= at {
                next_h += 1;
            }
            let start = |f: usize| starts.get(f).copied().unwrap_or(0);
            let newest = match (next_f.checked_sub(1), next_h.checked_sub(1)) {
                (None, None) => continue,
                (Some(f), Some(k)) if h[k].t > t[f] => Newest::Histogram(&h[k]),
                (Some(f), _) => Newest::Float { t: t[f], v: v[f], start: start(f) },
                (None, Some(k)) => Newest::Histogram(&h[k]),
            };
            let (sample_t, value, start) = match newest {
                Newest::Float { t, v, start } => (t, v, start),
                Newest::Histogram(h) => (h.t, h.h.sum, h.start),
            };
            if sample_t <= at.saturating_sub(self.lookback_ms) || is_stale_nan(value) {
                continue;
            }
            match (self.output, newest) {
                (InstantOutput::Value | InstantOutput::Smoothed, Newest::Float { v, .. }) => {
                    out.set_float(row, step, v);
                }
                (InstantOutput::Value | InstantOutput::Smoothed, Newest::Histogram(h)) => {
                    let copy = match &shared {
                        Some((t, copy)) if *t == h.t => copy.clone(),
                        _ => Arc::new(h.h.clone()),
                    };
                    shared = Some((h.t, copy.clone()));
                    out.set_histogram(row, step, copy);
                }
                (InstantOutput::InfoTimestamp, Newest::Histogram(_)) => {
                    return Err(EvalError::execution(format!(
                        "this should be an info metric, with float samples: {}",
                        raw.set.labels[i].pairs()
                    )));
                }
                (InstantOutput::StartTimestamp, _) => out.set_float(row, step, start as f64 / 1000.0),
                (InstantOutput::Timestamp | InstantOutput::InfoTimestamp, _) => {
                    out.set_float(row, step, sample_t as f64 / 1000.0);
                }
            }
        }
        Ok(())
    }

    /// Interpolates between the samples around each step, or uses the previous sample if none follows.
    fn smoothed(&self, raw: &RawSeries, i: usize, row: usize, out: &mut StepBlock, ctx: &EvalContext) {
        let (t, v) = raw.set.floats(i);
        let floats: Vec<(i64, f64)> =
            t.iter().copied().zip(v.iter().copied()).filter(|(_, v)| !is_stale_nan(*v)).collect();
        let h: Vec<&HistogramSample> =
            raw.set.histograms(i).iter().filter(|h| !is_stale_nan(h.h.sum)).collect();
        let name = raw.set.labels[i].get(METRIC_NAME).unwrap_or("");
        for step in 0..out.steps.count {
            let at = self.time.at(&out.steps, step);
            let (from, to) = (at.saturating_sub(self.lookback_ms), at.saturating_add(self.lookback_ms));
            let inside = |t: i64| t > from && t <= to;
            let (fa, fb) = (floats.partition_point(|p| p.0 <= at), floats.partition_point(|p| p.0 < at));
            let f_before = fa.checked_sub(1).map(|k| floats[k]).filter(|p| inside(p.0));
            let f_after = floats.get(fb).copied().filter(|p| inside(p.0));
            let (ha, hb) = (h.partition_point(|h| h.t <= at), h.partition_point(|h| h.t < at));
            let h_before = ha.checked_sub(1).map(|k| h[k]).filter(|h| inside(h.t));
            let h_after = h.get(hb).copied().filter(|h| inside(h.t));
            let any_float = f_before.is_some() || f_after.is_some();
            let any_histogram = h_before.is_some() || h_after.is_some();
            if any_float && any_histogram {
                ctx.annotations.mixed_floats_histograms(name, self.pos);
                continue;
            }
            match (f_before, f_after) {
                (Some(a), Some(b)) if a.0 < at => out.set_float(row, step, interpolate(a, b, at, false)),
                (Some(a), _) => out.set_float(row, step, a.1),
                (None, _) => {}
            }
            let Some(a) = h_before else { continue };
            let result = match h_after {
                Some(b) if a.t < at && a.h.uses_custom_buckets() != b.h.uses_custom_buckets() => {
                    Err(HistogramError::IncompatibleSchema)
                }
                Some(b) if a.t < at => {
                    let is_counter = b.h.reset_hint != ResetHint::Gauge;
                    let note = |what| ctx.annotations.mismatched_custom_buckets(what, self.pos);
                    interpolate_histograms((a.t, &a.h), (b.t, &b.h), at, is_counter, note)
                }
                _ => Ok(a.h.clone()),
            };
            match result {
                Ok(h) => out.set_histogram(row, step, Arc::new(h)),
                Err(HistogramError::IncompatibleSchema) => {
                    ctx.annotations.mixed_exponential_custom(name, self.pos);
                }
                Err(_) => {}
            }
        }
    }
}
