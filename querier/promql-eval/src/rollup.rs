//! What the operators of a plan need from each leaf, so that a source can tell whether a rollup gives the same result.
//!
//! A rollup keeps the first, last, smallest and largest sample of each time bucket, and those around staleness markers and counter
//! resets. Functions that also need the number of samples get it from *count markers* among the samples.

use std::collections::HashMap;

use sextant_model::stale_nan;

use crate::{
    node::{Node, Operator},
    range::RangeKind,
    select::{InstantOutput, SelectorTime},
    steps::Steps,
};

/// A function of a window's ends is within half a percent if samples are at most the window divided by this apart.
const WINDOW_SPACINGS: i64 = 256;

/// What all users of a leaf need. The default needs every sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SampleNeeds {
    /// Windows begin and end, and instant selectors are evaluated, only at `origin_ms` plus multiples of `period_ms`.
    pub origin_ms: i64,
    /// 0 if there is only one such time.
    pub period_ms: i64,
    /// Whether the samples that a rollup keeps determine the result, given their number.
    pub is_summary: bool,
    /// Whether the number of samples in a window matters.
    pub counts: bool,
    /// Whether every decrease matters.
    pub resets: bool,
    /// Whether the samples are the query's result.
    pub is_listing: bool,
    /// How far apart estimates of missing samples may be. 0 if there must be one for each.
    pub spacing_ms: i64,
}

impl SampleNeeds {
    /// The needs of each leaf of a plan, by ID.
    pub fn of_leaves(root: &Node) -> HashMap<usize, Self> {
        let (mut leaves, mut open) = (HashMap::new(), vec![(root, Self::default())]);
        while let Some((node, needs)) = open.pop() {
            if let Some(select) = node.as_select() {
                leaves.entry(select.id).and_modify(|known| *known = needs.and(*known)).or_insert(needs);
            }
            let own = if matches!(node.operator, Operator::Totals(_)) { needs } else { Self::of(node) };
            open.extend(node.children.iter().map(|child| (&**child, own)));
        }
        leaves
    }

    /// Whether buckets of this width, ending at its multiples, give the same result as the raw samples.
    pub fn is_met_by(&self, bucket_ms: i64) -> bool {
        self.is_summary && self.origin_ms % bucket_ms == 0 && self.period_ms % bucket_ms == 0
    }

    fn of(node: &Node) -> Self {
        use RangeKind as K;
        match &node.operator {
            Operator::InstantSelect(op) if op.output != InstantOutput::Smoothed => {
                Self::at(op.time, node.steps, 0)
            }
            Operator::RangeFunction(op) if op.kind == K::Raw => Self { is_listing: true, ..Self::default() },
            Operator::RangeFunction(op) if !op.window.is_extended() => {
                let needs = Self::at(op.window.time, node.steps, op.window.range_ms);
                match op.kind {
                    K::Rate | K::Increase => Self { counts: true, resets: true, ..needs },
                    K::Delta => Self { counts: true, ..needs },
                    K::CountOverTime => Self { counts: true, spacing_ms: 0, ..needs },
                    K::Resets => Self { resets: true, ..needs },
                    K::MinOverTime | K::MaxOverTime | K::PresentOverTime => needs,
                    K::FirstOverTime | K::LastOverTime | K::TsOfFirstOverTime | K::TsOfLastOverTime => needs,
                    _ => Self::default(),
                }
            }
            _ => Self::default(),
        }
    }

    fn at(time: SelectorTime, steps: Steps, range_ms: i64) -> Self {
        let step_ms = if steps.count > 1 && !time.is_fixed() { steps.step_ms } else { 0 };
        Self {
            origin_ms: time.at(&steps, 0),
            period_ms: gcd(step_ms, range_ms),
            is_summary: true,
            spacing_ms: range_ms / WINDOW_SPACINGS,
            ..Self::default()
        }
    }

    fn and(self, other: Self) -> Self {
        let shift = i64::try_from(self.origin_ms.abs_diff(other.origin_ms)).unwrap_or(1);
        Self {
            origin_ms: self.origin_ms,
            period_ms: gcd(gcd(self.period_ms, other.period_ms), shift),
            is_summary: self.is_summary && other.is_summary,
            counts: self.counts || other.counts,
            resets: self.resets || other.resets,
            is_listing: self.is_listing && other.is_listing,
            spacing_ms: self.spacing_ms.min(other.spacing_ms),
        }
    }
}

fn gcd(a: i64, b: i64) -> i64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// The value and start timestamp of a sample that stands for `count` omitted floats. It is a staleness marker, which range
/// functions skip, with a start that no clock gives. Every window that holds it must hold the samples on both sides.
pub fn count_marker(count: u32) -> (f64, i64) {
    (stale_nan(), i64::MIN + i64::from(count))
}

/// The count of a staleness marker with this start timestamp; 0 for an ordinary one.
pub(crate) fn marked_count(start: i64) -> u32 {
    u32::try_from(start.abs_diff(i64::MIN)).unwrap_or(0)
}

/// The number of samples in the non-empty window `lo..hi`. `omitted` is empty, or has the count of markers before each sample.
#[inline]
pub(crate) fn window_count(omitted: &[u32], lo: usize, hi: usize) -> usize {
    hi - lo + omitted.get(hi - 1).map_or(0, |last| last.wrapping_sub(omitted[lo]) as usize)
}
