//! How long each row of a signal is kept, in the form that queries and the compactor evaluate.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::{Arc, Mutex, PoisonError},
};

use sextant_model::Matcher;
use sextant_relabel::Condition;
use sextant_tables::Signal;

use super::{
    Rule,
    reading::{ResolvedRule, readings},
};
use crate::LimitDuration;

/// Resolving compiles regular expressions. Tenants share the default rules, and compactors ask again at each visit.
const REMEMBERED_MAX: usize = 16;

/// A signal, its rules and the tenant's period.
type Input = (Signal, Vec<Rule>, Option<i64>);

/// The period of every row of a signal. Periods are in milliseconds, and `None` is forever. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Retention {
    shorter: Arc<[(i64, Condition)]>,
    longest_ms: Option<i64>,
}

impl Retention {
    /// Resolves the names of ordered rules. `default_ms` is the tenant's period.
    pub fn new<'a>(
        signal: Signal,
        rules: impl IntoIterator<Item = (&'a [Matcher], LimitDuration)>,
        default_ms: Option<i64>,
    ) -> Self {
        static RECENT: Mutex<VecDeque<(Input, Retention)>> = Mutex::new(VecDeque::new());
        let rules = Vec::from_iter(rules.into_iter().map(|(selector, period)| (selector.to_vec(), period)));
        if rules.len() <= 1 {
            return Self::resolve(signal, &rules, default_ms);
        }
        let recent = || RECENT.lock().unwrap_or_else(PoisonError::into_inner);
        let input = (signal, rules, default_ms);
        if let Some((_, known)) = recent().iter().find(|(known, _)| *known == input) {
            return known.clone();
        }
        let resolved = Self::resolve(signal, &input.1, default_ms);
        let mut recent = recent();
        recent.push_front((input, resolved.clone()));
        recent.truncate(REMEMBERED_MAX);
        resolved
    }

    /// One period for all rows.
    pub fn uniform(period_ms: Option<i64>) -> Self {
        Self { longest_ms: period_ms, ..Self::default() }
    }

    fn resolve(signal: Signal, rules: &[Rule], default_ms: Option<i64>) -> Self {
        let readings = readings(signal, rules, default_ms);
        let periods = rules.iter().map(|(_, period)| period.get_ms()).chain([default_ms]);
        Self::of_periods(periods.collect(), |ms| {
            Condition::all(readings.iter().map(|rules| expired_after(ms, rules, default_ms)))
        })
    }

    /// Keeps each row for the longer of its two periods.
    #[must_use]
    pub fn or_longer(&self, other: &Self) -> Self {
        let periods = self.periods().chain(other.periods());
        Self::of_periods(periods.collect(), |ms| Condition::all([self.within(ms), other.within(ms)]))
    }

    fn of_periods(periods: BTreeSet<Option<i64>>, within: impl Fn(i64) -> Condition) -> Self {
        let longest_ms = periods.iter().try_fold(0, |longest: i64, period| Some(longest.max((*period)?)));
        let ending = periods.into_iter().filter(|period| *period != longest_ms).flatten();
        let mut shorter = Vec::from_iter(ending.map(|ms| (ms, within(ms))));
        shorter.retain(|(_, condition)| *condition != Condition::Always(false));
        shorter.dedup_by(|(_, later), (_, earlier)| later == earlier);
        Self { shorter: shorter.into(), longest_ms }
    }

    /// The period after which every row has expired.
    pub fn longest_ms(&self) -> Option<i64> {
        self.longest_ms
    }

    /// The periods that end before [`Self::longest_ms`], in ascending order, each with the rows that are [within](Self::within) it.
    pub fn shorter(&self) -> &[(i64, Condition)] {
        &self.shorter
    }

    /// Every period that a row can have, in ascending order.
    pub fn periods(&self) -> impl Iterator<Item = Option<i64>> {
        self.shorter.iter().map(|(ms, _)| Some(*ms)).chain([self.longest_ms])
    }

    /// The rows whose period is at most `ms`.
    pub fn within(&self, ms: i64) -> Condition {
        if self.longest_ms.is_some_and(|longest| longest <= ms) {
            return Condition::Always(true);
        }
        let last = self.shorter.iter().rfind(|(period, _)| *period <= ms);
        last.map_or(Condition::Always(false), |(_, condition)| condition.clone())
    }

    /// The period of one row. `matches` tests a matcher on that row.
    pub fn period_ms(&self, mut matches: impl FnMut(&Matcher) -> bool) -> Option<i64> {
        let first = self.shorter.iter().find(|(_, condition)| condition.holds(&mut matches));
        first.map_or(self.longest_ms, |(ms, _)| Some(*ms))
    }

    /// The rows that a first rule with this selector can expire early.
    pub fn expired_by(signal: Signal, selector: &[Matcher]) -> Condition {
        let readings = readings(signal, &[(selector.to_vec(), LimitDuration::OFF)], None);
        Condition::all(readings.into_iter().flatten().map(|rule| rule.surely_means))
    }

    /// The rows that it can keep longer. They include those.
    pub fn kept_by(signal: Signal, selector: &[Matcher]) -> Condition {
        let readings = readings(signal, &[(selector.to_vec(), LimitDuration::OFF)], Some(1));
        Condition::any(readings.into_iter().flatten().map(|rule| rule.may_mean))
    }
}

/// The rows that one reading keeps for at most `ms`. A longer rule keeps what it may mean, and any other expires what it surely means.
fn expired_after(ms: i64, rules: &[ResolvedRule], default_ms: Option<i64>) -> Condition {
    let has_ended = |period_ms: Option<i64>| period_ms.is_some_and(|period_ms| period_ms <= ms);
    let outcomes = rules.iter().map(|rule| {
        if has_ended(rule.period_ms) {
            (rule.surely_means.clone(), true)
        } else {
            (rule.may_mean.clone(), false)
        }
    });
    Condition::first(outcomes, has_ended(default_ms))
}
