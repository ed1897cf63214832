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

/// The evaluation times of one operator: `count` of them from the origin of its needs, each the end of a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Windows {
    step_ms: i64,
    count: usize,
    range_ms: i64,
}

/// What all users of a leaf need. The default needs every sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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
    /// Unset if the users have different ones.
    windows: Option<Windows>,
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

    /// Whether the result may depend on the samples that a rollup omitted between two that it kept, other than by their number.
    pub fn reads_between(&self, first: i64, last: i64) -> bool {
        let [origin, first, last] = [self.origin_ms, first, last].map(i128::from);
        match self.windows {
            _ if !self.is_summary => true,
            None => first + (origin - first).rem_euclid(self.period_ms.max(1).into()) < last,
            Some(Windows { step_ms, count, range_ms }) => {
                [origin, origin - i128::from(range_ms)].into_iter().any(|origin| {
                    let step = i128::from(step_ms.max(1));
                    let skipped = ((first - origin).max(0) + step - 1) / step;
                    skipped < count as i128 && origin + skipped * step < last
                })
            }
        }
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
                    K::Delta | K::CountOverTime => Self { counts: true, ..needs },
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
            windows: Some(Windows { step_ms, count: if step_ms == 0 { 1 } else { steps.count }, range_ms }),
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
            windows: self.windows.filter(|_| shift == 0 && self.windows == other.windows),
        }
    }
}

fn gcd(a: i64, b: i64) -> i64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// The value and start timestamp of a sample that stands for `count` omitted ones, in a series of only floats or only histograms. It is a staleness marker, which range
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

/// For each of the times `t`, the count of the markers before it. Empty if there are no start timestamps, and so no markers.
pub(crate) fn omitted_before(t: &[i64], marker_times: &[i64], starts: &[i64]) -> Vec<u32> {
    let (mut markers, mut count) = (marker_times.iter().zip(starts).peekable(), 0u32);
    let before = |t: &i64| {
        while let Some((_, start)) = markers.next_if(|(at, _)| *at < t) {
            count = count.wrapping_add(marked_count(*start));
        }
        count
    };
    t.iter().filter(|_| !starts.is_empty()).map(before).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omitted_samples_are_read_only_where_a_window_begins_or_ends() {
        let at = |offset_ms, steps| SampleNeeds::at(SelectorTime { at_ms: None, offset_ms }, steps, 25);
        let cut =
            |needs: SampleNeeds| (-100..200).filter(|t| needs.reads_between(*t, t + 1)).collect::<Vec<_>>();
        let (range, instant) = (Steps::range(0, 100, 50), Steps::range(7, 7, 50));
        assert_eq!(cut(at(3, range)), [-28, -3, 22, 47, 72, 97]);
        assert_eq!(cut(at(0, instant).and(at(0, instant))), [-18, 7]);
        assert_eq!(cut(at(0, range).and(at(25, range))), (-100..200).step_by(25).collect::<Vec<_>>());
        assert_eq!(cut(at(0, range).and(SampleNeeds::default())).len(), 300);
        assert!(at(0, range).reads_between(-40, -24) && !at(0, range).reads_between(-40, -25));
    }
}
