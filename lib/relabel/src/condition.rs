//! Conditions on a row, in which the first of several rules decides. Retention hides and deletes the rows that meet one.
//!
//! A condition does not know rows. Whoever evaluates it says what each matcher means for a series, a line or a table's row.

use std::{collections::HashSet, ops::Not, sync::Arc};

use sextant_model::{Labels, MatchOp, Matcher};

/// Each selector of a cover takes a request, so beyond this many, further parts of a conjunction do not narrow it.
const COVER_PRODUCT_MAX: usize = 64;

/// A condition on the stored names of a row. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Condition {
    Always(bool),
    Matches(Arc<Matcher>),
    All(Arc<[Condition]>),
    /// The outcome of the first rule whose condition holds, or else `otherwise`.
    First {
        rules: Arc<[(Condition, bool)]>,
        otherwise: bool,
    },
}

/// The matcher that accepts exactly the values that this one rejects.
pub fn negated(matcher: &Matcher) -> Matcher {
    let mut negated = matcher.clone();
    negated.op = match matcher.op {
        MatchOp::Equal => MatchOp::NotEqual,
        MatchOp::NotEqual => MatchOp::Equal,
        MatchOp::Regex => MatchOp::NotRegex,
        MatchOp::NotRegex => MatchOp::Regex,
    };
    negated
}

impl From<Matcher> for Condition {
    fn from(matcher: Matcher) -> Self {
        Self::Matches(Arc::new(matcher))
    }
}

impl Not for Condition {
    type Output = Self;

    fn not(self) -> Self {
        match self {
            Self::Matches(matcher) => negated(&matcher).into(),
            other => Self::first([(other, false)], true),
        }
    }
}

impl Condition {
    /// Holds if all parts do.
    pub fn all(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut open = Vec::<Self>::new();
        for part in parts {
            match part {
                Self::Always(false) => return part,
                Self::Always(true) => {}
                // A grace period joins many policies, and JSON is only read to a limited depth.
                Self::All(inner) => {
                    let new = Vec::from_iter(inner.iter().filter(|part| !open.contains(*part)).cloned());
                    open.extend(new);
                }
                _ if open.contains(&part) => {}
                _ => open.push(part),
            }
        }
        match open.len() {
            0 => Self::Always(true),
            1 => open.remove(0),
            _ => Self::All(open.into()),
        }
    }

    /// Holds if any part does.
    pub fn any(parts: impl IntoIterator<Item = Self>) -> Self {
        Self::first(parts.into_iter().map(|part| (part, true)), false)
    }

    /// [`Self::First`], without the rules that cannot change its outcome.
    pub fn first(rules: impl IntoIterator<Item = (Self, bool)>, mut otherwise: bool) -> Self {
        let mut open = Vec::new();
        for (condition, outcome) in rules {
            match condition {
                Self::Always(false) => {}
                Self::Always(true) => {
                    otherwise = outcome;
                    break;
                }
                _ => open.push((condition, outcome)),
            }
        }
        while open.last().is_some_and(|(_, outcome)| *outcome == otherwise) {
            open.pop();
        }
        match open.len() {
            0 => Self::Always(otherwise),
            1 if !otherwise => open.remove(0).0,
            _ => Self::First { rules: open.into(), otherwise },
        }
    }

    /// Whether a row meets it. `matches` tests a matcher on that row.
    pub fn holds(&self, matches: &mut dyn FnMut(&Matcher) -> bool) -> bool {
        match self {
            Self::Always(outcome) => *outcome,
            Self::Matches(matcher) => matches(matcher),
            Self::All(parts) => parts.iter().all(|part| part.holds(matches)),
            Self::First { rules, otherwise } => {
                let first = rules.iter().find(|(condition, _)| condition.holds(matches));
                first.map_or(*otherwise, |(_, outcome)| *outcome)
            }
        }
    }

    /// Whether a series meets it.
    pub fn holds_for(&self, labels: &Labels) -> bool {
        self.holds(&mut |matcher| matcher.matches(labels.get(&matcher.name).unwrap_or("")))
    }

    /// If a row meets it, a selector that matches this row, and only rows that meet it. It has the tests that decided.
    pub fn selector_of(&self, matches: &mut dyn FnMut(&Matcher) -> bool) -> Option<Vec<Matcher>> {
        let mut selector = Vec::new();
        let holds = self.holds(&mut |matcher| {
            let is_met = matches(matcher);
            selector.push(if is_met { matcher.clone() } else { negated(matcher) });
            is_met
        });
        holds.then_some(selector)
    }

    /// Replaces the matchers for which `replacement` returns a condition. What that decides is folded into [`Self::Always`].
    #[must_use]
    pub fn replacing(&self, replacement: &mut dyn FnMut(&Matcher) -> Option<Self>) -> Self {
        match self {
            Self::Always(_) => self.clone(),
            Self::Matches(matcher) => replacement(matcher).unwrap_or_else(|| self.clone()),
            Self::All(parts) => Self::all(parts.iter().map(|part| part.replacing(replacement))),
            Self::First { rules, otherwise } => {
                let rules =
                    rules.iter().map(|(condition, outcome)| (condition.replacing(replacement), *outcome));
                Self::first(rules, *otherwise)
            }
        }
    }

    /// Its matchers, each once.
    pub fn matchers(&self) -> Vec<&Matcher> {
        let (mut seen, mut matchers, mut rest) = (HashSet::new(), Vec::new(), vec![self]);
        while let Some(condition) = rest.pop() {
            match condition {
                Self::Matches(matcher) if seen.insert(matcher) => matchers.push(&**matcher),
                Self::Matches(_) | Self::Always(_) => {}
                Self::All(parts) => rest.extend(parts.iter().rev()),
                Self::First { rules, .. } => rest.extend(rules.iter().rev().map(|(condition, _)| condition)),
            }
        }
        matchers
    }

    /// Selectors that narrow a search: each row that meets the condition matches at least one. Other rows may match too, so never
    /// delete by them.
    pub fn cover(&self) -> Vec<Vec<Matcher>> {
        match self {
            Self::Always(false) => Vec::new(),
            Self::Always(true) => vec![Vec::new()],
            Self::Matches(matcher) => vec![vec![Matcher::clone(matcher)]],
            Self::All(parts) => parts.iter().map(Self::cover).fold(vec![Vec::new()], |left, right| {
                if left.len() * right.len() > COVER_PRODUCT_MAX {
                    return left;
                }
                left.iter().flat_map(|a| right.iter().map(move |b| [&a[..], &b[..]].concat())).collect()
            }),
            Self::First { rules, otherwise } => {
                let (mut cover, mut passed) = (Vec::new(), Vec::new());
                for (condition, outcome) in rules.iter().chain(&[(Self::Always(true), *otherwise)]) {
                    if *outcome {
                        for own in condition.cover() {
                            let selector = [&passed[..], &own[..]].concat();
                            if !cover.contains(&selector) {
                                cover.push(selector);
                            }
                        }
                    }
                    if let Self::Matches(matcher) = condition {
                        passed.push(negated(matcher));
                    }
                }
                if cover.iter().any(Vec::is_empty) { vec![Vec::new()] } else { cover }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use sextant_testkit::Mutator;

    use super::*;

    const NAMES: [&str; 4] = ["a", "b", "c", "d"];

    /// Built without the constructors, so nothing is folded.
    fn draw(random: &mut Mutator<'_>, depth: usize) -> Condition {
        let count = random.below(4);
        match random.below(if depth == 0 { 4 } else { 10 }) {
            0 => Condition::Always(random.below(2) == 0),
            1 | 2 => Matcher::equal(*random.pick(&NAMES), "1").into(),
            3 => negated(&Matcher::equal(*random.pick(&NAMES), "1")).into(),
            4 | 5 => Condition::All((0..count).map(|_| draw(random, depth - 1)).collect()),
            _ => Condition::First {
                rules: (0..count).map(|_| (draw(random, depth - 1), random.below(2) == 0)).collect(),
                otherwise: random.below(2) == 0,
            },
        }
    }

    #[test]
    fn what_is_derived_from_a_condition_agrees_with_it() {
        let row = |bits: usize| {
            let present = NAMES.iter().enumerate().filter(|(at, _)| bits >> at & 1 == 1);
            Labels::from_pairs(present.map(|(_, name)| (*name, "1"))).unwrap()
        };
        let rows = Vec::from_iter((0..16).map(row));
        let test = |row: &Labels, matcher: &Matcher| matcher.matches(row.get(&matcher.name).unwrap_or(""));
        let selects = |selector: &[Matcher], row: &Labels| selector.iter().all(|matcher| test(row, matcher));
        for seed in 0..300 {
            let condition = draw(&mut Mutator::new(seed, &[]), 3);
            let (cover, opposite) = (condition.cover(), !condition.clone());
            for row in &rows {
                let holds = condition.holds_for(row);
                assert_eq!(opposite.holds_for(row), !holds, "{condition:?} {row}");
                assert!(!holds || cover.iter().any(|selector| selects(selector, row)), "{condition:?} {row}");
                let known = |matcher: &Matcher| Condition::Always(test(row, matcher));
                let partly = condition.replacing(&mut |m| (m.name.as_str() < "c").then(|| known(m)));
                assert_eq!(partly.holds_for(row), holds, "{condition:?} {row}");
                assert_eq!(partly.replacing(&mut |m| Some(known(m))), Condition::Always(holds));
                let selector = condition.selector_of(&mut |matcher| test(row, matcher));
                assert_eq!(selector.as_ref().is_some_and(|selector| selects(selector, row)), holds);
                if let Some(selector) = selector {
                    assert!(
                        rows.iter().all(|other| !selects(&selector, other) || condition.holds_for(other))
                    );
                }
            }
        }
    }
}
