//! Which rows a step reads, and so which steps a change invalidates.

use std::ops::Range;

use sextant_promql_eval::Steps;

use super::{shared_steps, steps_within};

/// Evaluations per query. Each plans the query and asks the shards again.
const SPANS_MAX: usize = 4;

/// The timestamps that one step depends on, as inclusive ranges of milliseconds.
#[derive(Default)]
pub(super) struct Reach {
    /// Relative to the step's time.
    pub moving: Vec<(i64, i64)>,
    /// The same for every step, because of `@`.
    pub fixed: Vec<(i64, i64)>,
}

impl Reach {
    /// Whether any step depends on a timestamp in the range.
    pub fn touches(&self, steps: Steps, range: (i64, i64)) -> bool {
        self.readers(steps, range).any(|readers| !readers.is_empty())
    }

    fn readers(&self, steps: Steps, (first, last): (i64, i64)) -> impl Iterator<Item = Range<usize>> {
        let moving = self.moving.iter().map(move |&(from, to)| {
            steps_within(steps, (first.saturating_sub(to), last.saturating_sub(from)))
        });
        let fixed = self.fixed.iter().filter(move |&&(from, to)| from <= last && first <= to);
        moving.chain(fixed.map(move |_| 0..steps.count))
    }

    /// Sorted, disjoint ranges of steps that include all those that `cached` lacks or that read a changed time. There
    /// must be two steps or more, and each range has as many, because operators treat a single step like an instant query.
    pub fn spans_to_evaluate(
        &self,
        steps: Steps,
        cached: Steps,
        changed: &[(i64, i64)],
    ) -> Vec<Range<usize>> {
        let mut is_stale = vec![true; steps.count];
        is_stale[shared_steps(steps, cached)].fill(false);
        for readers in changed.iter().flat_map(|&range| self.readers(steps, range)) {
            is_stale[readers].fill(true);
        }
        let mut spans: Vec<Range<usize>> = Vec::new();
        for step in (0..steps.count).filter(|&step| is_stale[step]) {
            match spans.last_mut() {
                Some(last) if step <= last.end => last.end = last.end.max(step + 1),
                _ if step + 1 == steps.count => spans.push(step - 1..step + 1),
                _ => spans.push(step..step + 2),
            }
        }
        while spans.len() > SPANS_MAX {
            let nearest = (1..spans.len()).min_by_key(|&i| spans[i].start - spans[i - 1].end).unwrap_or(1);
            spans[nearest - 1].end = spans.remove(nearest).end;
        }
        spans
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_changed_steps_are_evaluated() {
        let reach = Reach { moving: vec![(-19, 0)], fixed: vec![(-900, -800)] };
        let steps = Steps::range(5, 995, 10);
        let table: &[((i64, i64), &[(i64, i64)], &[(usize, usize)])] = &[
            ((5, 995), &[], &[]),
            ((-95, 1095), &[(996, i64::MAX), (-799, -15)], &[]),
            ((-95, 965), &[], &[(97, 100)]),
            ((15, 985), &[], &[(0, 2), (98, 100)]),
            ((5, 995), &[(505, 505)], &[(50, 52)]),
            ((5, 995), &[(506, 516)], &[(51, 54)]),
            ((5, 995), &[(-800, -800)], &[(0, 100)]),
            ((5, 995), &[(i64::MIN, i64::MAX)], &[(0, 100)]),
            ((2005, 3005), &[], &[(0, 100)]),
            (
                (5, 995),
                &[(105, 105), (305, 305), (345, 345), (605, 605), (805, 805)],
                &[(10, 12), (30, 36), (60, 62), (80, 82)],
            ),
        ];
        for &((start, end), changed, expected) in table {
            let spans = reach.spans_to_evaluate(steps, Steps::range(start, end, 10), changed);
            assert_eq!(Vec::from_iter(spans.iter().map(|s| (s.start, s.end))), expected, "{changed:?}");
        }
    }
}
