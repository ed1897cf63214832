//! The oracle for retention: how release 0.5.0 expanded rules into disjoint selectors of stored names.
//!
//! Rows are divided into *cases* by the stored names that they have. Within a case, the rules can have several *readings*: one for each
//! end of an edge, and one for each rule that may or may not match. A row gets the longest of their periods.

use std::collections::BTreeMap;

use sextant_limits::{LimitDuration, ResolvedMatcher};
use sextant_model::{
    MatchOp, Matcher,
    place::{self, End, Part},
};
use sextant_relabel::{RESOLVED_PREFIX, check_line_name, in_shipper_object, is_level, negated};
use sextant_tables::Signal;

const CASES_MAX: usize = 256;
const SELECTORS_MAX: usize = 1000;
const ALL_SELECTORS_MAX: usize = 5000;

pub type Rule = (Vec<Matcher>, LimitDuration);
/// A rule's matchers, with `None` for one that cannot be resolved.
type ResolvedRule = (Vec<Option<ResolvedMatcher>>, LimitDuration);
/// Some rows with their period. `None` is the tenant's.
type Group = (Vec<Matcher>, Option<LimitDuration>);

#[derive(Clone, Default)]
struct Case<'a> {
    rows: Vec<Matcher>,
    /// The name that applies at each end of an edge, by [`ResolvedMatcher::names`].
    names: BTreeMap<&'a [String], [&'a String; 2]>,
}

pub struct Expansion {
    groups: Vec<Group>,
    default_ms: Option<i64>,
}

impl Expansion {
    /// `None` if there are too many selectors, in which case the release gave some rows the longest period.
    pub fn new(signal: Signal, given: &[Rule], default_ms: Option<i64>) -> Option<Self> {
        let rules = if matches!(signal, Signal::Table(_)) { given.to_vec() } else { merged(given) };
        let resolved = meaning(signal, &rules);
        let guesses = guesses(signal, &rules, default_ms);
        let excepting = (signal == Signal::Metrics).then(|| meaning(signal, &excepting_instances(&rules)));
        let mut groups = Vec::new();
        for case in cases(&resolved) {
            let mut readings = case.readings(&resolved);
            let is_possible =
                |(guess, _): &&Rule| guess.iter().all(|matcher| outcome(&case.rows, matcher) != Some(false));
            let guessed = Vec::from_iter(guesses.iter().filter(is_possible).chain(&readings[0]).cloned());
            readings.push(guessed);
            if let Some(rules) = excepting.as_ref().filter(|_| case.may_lack_namespace()) {
                readings.extend(case.readings(rules));
            }
            groups.extend(longest_of(&case.rows, readings.into_iter(), default_ms)?);
        }
        (1..ALL_SELECTORS_MAX).contains(&groups.len()).then_some(Self { groups, default_ms })
    }

    /// The period of one row, which must match exactly one selector.
    pub fn period_ms(&self, matches: impl Fn(&Matcher) -> bool) -> Option<i64> {
        let own = Vec::from_iter(self.groups.iter().filter(|(selector, _)| selector.iter().all(&matches)));
        assert_eq!(own.len(), 1, "{own:?}");
        own[0].1.map_or(self.default_ms, LimitDuration::get_ms)
    }
}

/// Rules that keep the rows which were stored without a place, if their `instance` or their text suggests that a rule means them.
fn guesses(signal: Signal, rules: &[Rule], default_ms: Option<i64>) -> Vec<Rule> {
    let Ok(namespace) = ResolvedMatcher::new(signal, &Matcher::equal(Part::Namespace.label(), "")) else {
        return Vec::new();
    };
    let unplaced = Vec::from_iter(namespace.names.iter().map(|name| Matcher::equal(name, "")));
    let mut guesses = Vec::new();
    for (selector, period) in rules.iter().filter(|(_, period)| period.outlasts(default_ms)) {
        let selectors = match signal {
            Signal::Metrics => place::by_instance(selector),
            Signal::Logs if selector.iter().any(|matcher| in_shipper_object(matcher).is_some()) => {
                let stored = |matcher: &Matcher| {
                    Some(Case::default().stored(&ResolvedMatcher::new(signal, matcher).ok()?, 0))
                };
                vec![
                    selector
                        .iter()
                        .filter_map(|matcher| in_shipper_object(matcher).or_else(|| stored(matcher)))
                        .collect(),
                ]
            }
            _ => Vec::new(),
        };
        guesses.extend(selectors.into_iter().map(|guess| ([&unplaced[..], &guess].concat(), *period)));
    }
    guesses
}

/// Makes a rule such as `{namespace!="prod"}` pass over the series whose `instance` suggests that namespace.
fn excepting_instances(rules: &[Rule]) -> Vec<Rule> {
    let exception = |matcher: &Matcher| {
        let guess = place::by_instance(&[negated(matcher)]).pop()?;
        guess.iter().find(|matcher| !matcher.matches_empty()).map(negated)
    };
    let mut rules = rules.to_vec();
    for (selector, _) in &mut rules {
        let excluding = selector.iter().filter(|m| m.name == Part::Namespace.label() && m.is_negative());
        let exceptions = Vec::from_iter(excluding.filter_map(exception));
        selector.extend(exceptions);
    }
    rules
}

fn meaning(signal: Signal, rules: &[Rule]) -> Vec<ResolvedRule> {
    let matchers =
        |selector: &[Matcher]| Vec::from_iter(selector.iter().map(|m| ResolvedMatcher::new(signal, m).ok()));
    rules.iter().map(|(selector, period)| (matchers(selector), *period)).collect()
}

/// Joins rules that differ only in one value, since readings multiply their number.
fn merged(given: &[Rule]) -> Vec<Rule> {
    // A level has several spellings, so rules with different values can share rows.
    let is_exact = |matcher: &Matcher| !is_level(&matcher.name) && check_line_name(&matcher.name).is_ok();
    let joined = |earlier: &[Matcher], later: &[Matcher]| {
        let mut differing = earlier.iter().zip(later).enumerate().filter(|(_, (a, b))| a != b);
        let (at, (a, b)) =
            differing.next().filter(|_| differing.next().is_none() && earlier.len() == later.len())?;
        [a, b].iter().all(|matcher| matcher.name == a.name && !matcher.is_negative()).then_some(())?;
        let values = Vec::from_iter(a.literals()?.into_iter().chain(b.literals()?).map(regex::escape));
        Some((at, Matcher::new(&a.name, MatchOp::Regex, values.join("|")).ok()?))
    };
    let mut rules = Vec::<Rule>::new();
    'given: for (selector, period) in given {
        for (earlier, earlier_period) in rules.iter_mut().rev() {
            if earlier_period != period {
                // A rule may only overtake those that share no row with it.
                if !selector
                    .iter()
                    .any(|matcher| is_exact(matcher) && outcome(earlier, matcher) == Some(false))
                {
                    break;
                }
            } else if let Some((at, matcher)) = joined(earlier, selector) {
                earlier[at] = matcher;
                continue 'given;
            }
        }
        rules.push((selector.clone(), *period));
    }
    rules
}

/// Each row belongs to exactly one. Empty if there would be too many.
fn cases(rules: &[ResolvedRule]) -> Vec<Case<'_>> {
    let mut all = vec![Case::default()];
    for resolved in rules.iter().flat_map(|(matchers, _)| matchers).flatten() {
        if resolved.names.len() > 1 && !all[0].names.contains_key(&resolved.names[..]) {
            all = all.iter().flat_map(|case| case.divided(resolved)).collect();
        }
        if all.len() > CASES_MAX {
            return Vec::new();
        }
    }
    // If not all can be resolved, those of the rows with plain labels or none go first.
    all.sort_by_key(|case| {
        case.rows.iter().filter(|m| m.is_negative() && Part::named(&m.name).is_none()).count()
    });
    all
}

impl<'a> Case<'a> {
    fn may_lack_namespace(&self) -> bool {
        Part::Namespace
            .labels_at(End::Client)
            .all(|name| outcome(&self.rows, &Matcher::equal(name, "")) != Some(false))
    }

    fn divided(&self, resolved: &'a ResolvedMatcher) -> Vec<Self> {
        let names = &resolved.names[..];
        let case = |presence: &[bool], applied| {
            let mut case = self.clone();
            for (name, is_present) in names.iter().zip(presence) {
                let mut matcher = Matcher::equal(name, "");
                if *is_present {
                    matcher.op = MatchOp::NotEqual;
                }
                case.rows.push(matcher);
            }
            case.names.insert(names, applied);
            case
        };
        let mut cases = Vec::new();
        for (at, name) in names.iter().enumerate() {
            let after_absent = |rest: &[bool]| [&vec![false; at][..], rest].concat();
            match &names[at + 1..] {
                [] => cases.push(case(&after_absent(&[]), [name; 2])),
                [other_end] if other_end.starts_with("server_") => {
                    cases.push(case(&after_absent(&[true, true]), [name, other_end]));
                    cases.push(case(&after_absent(&[true, false]), [name; 2]));
                }
                _ => cases.push(case(&after_absent(&[true]), [name; 2])),
            }
        }
        cases
    }

    fn stored(&self, resolved: &ResolvedMatcher, end: usize) -> Matcher {
        let mut matcher = resolved.matcher.clone();
        matcher
            .name
            .clone_from(self.names.get(&resolved.names[..]).map_or(&resolved.names[0], |names| names[end]));
        matcher
    }

    fn readings(&self, rules: &[ResolvedRule]) -> Vec<Vec<Rule>> {
        let mut readings = Vec::new();
        for end in 0..2 {
            let (mut certain, mut doubtful) = (Vec::new(), Vec::new());
            for (matchers, period) in rules {
                let known =
                    Vec::from_iter(matchers.iter().flatten().map(|matcher| self.stored(matcher, end)));
                if known.len() == matchers.len() {
                    certain.push((known, *period));
                } else {
                    doubtful.push((certain.len(), (known, *period)));
                }
            }
            for (at, rule) in doubtful {
                readings.push([&certain[..at], &[rule], &certain[at..]].concat());
            }
            readings.push(certain);
        }
        readings
    }
}

fn longer(
    a: Option<LimitDuration>,
    b: Option<LimitDuration>,
    default_ms: Option<i64>,
) -> Option<LimitDuration> {
    let length = |period: Option<LimitDuration>| period.unwrap_or_else(|| LimitDuration::from_ms(default_ms));
    if length(b).outlasts(length(a).get_ms()) { b } else { a }
}

/// Divides rows by the longest period that a reading gives them. `None` if that takes too many selectors.
fn longest_of(
    rows: &[Matcher],
    mut readings: impl Iterator<Item = Vec<Rule>>,
    default_ms: Option<i64>,
) -> Option<Vec<Group>> {
    let mut seen = vec![readings.next()?];
    let mut groups = by_first_match(rows, &seen[0])?;
    for reading in readings {
        if seen.contains(&reading) {
            continue;
        }
        for (selector, known) in std::mem::take(&mut groups) {
            let mut parts = by_first_match(&selector, &reading)?;
            for (_, period) in &mut parts {
                *period = longer(known, *period, default_ms);
            }
            if parts.iter().all(|(_, period)| *period == known) {
                groups.push((selector, known));
            } else {
                groups.extend(parts);
            }
            if groups.len() > SELECTORS_MAX {
                return None;
            }
        }
        seen.push(reading);
    }
    Some(groups)
}

fn by_first_match(rows: &[Matcher], rules: &[Rule]) -> Option<Vec<Group>> {
    let (mut groups, mut unmatched) = (Vec::new(), vec![rows.to_vec()]);
    for (rule, period) in rules {
        groups.extend(
            take_matching(&mut unmatched, rule)?.into_iter().map(|selector| (selector, Some(*period))),
        );
    }
    groups.extend(unmatched.into_iter().map(|selector| (selector, None)));
    Some(groups)
}

/// Narrows `selectors` to the rows that do not match `rule`, and returns selectors for those that do.
fn take_matching(selectors: &mut Vec<Vec<Matcher>>, rule: &[Matcher]) -> Option<Vec<Vec<Matcher>>> {
    let mut matching = Vec::new();
    for mut selector in std::mem::take(selectors) {
        if rule.iter().any(|matcher| outcome(&selector, matcher) == Some(false)) {
            selectors.push(selector);
            continue;
        }
        for matcher in rule {
            if outcome(&selector, matcher) != Some(true) {
                selectors.push(narrowed(selector.clone(), negated(matcher)));
                selector = narrowed(selector, matcher.clone());
            }
        }
        matching.push(selector);
    }
    (selectors.len() <= SELECTORS_MAX).then_some(matching)
}

/// What `matcher` says of every row that matches `selector`, if that is evident.
fn outcome(selector: &[Matcher], matcher: &Matcher) -> Option<bool> {
    let is_regex = |matcher: &Matcher| matches!(matcher.op, MatchOp::Regex | MatchOp::NotRegex);
    selector.iter().filter(|known| known.name == matcher.name).find_map(|known| {
        let is_related = known.value == matcher.value && is_regex(known) == is_regex(matcher);
        if is_related {
            Some(known.op == matcher.op)
        } else if matcher.name.strip_prefix(RESOLVED_PREFIX).is_some_and(is_level) {
            // One line matches several spellings of its level.
            None
        } else if known.op == MatchOp::Equal {
            Some(matcher.matches(&known.value))
        } else if matcher.op == MatchOp::Equal {
            (!known.matches(&matcher.value)).then_some(false)
        } else {
            let values = known.literals().filter(|_| !known.is_negative())?;
            let first = matcher.matches(values.first()?);
            values.iter().all(|value| matcher.matches(value) == first).then_some(first)
        }
    })
}

/// Adds a matcher, and drops those that it implies.
fn narrowed(mut selector: Vec<Matcher>, matcher: Matcher) -> Vec<Matcher> {
    selector.retain(|known| outcome(std::slice::from_ref(&matcher), known) != Some(true));
    selector.push(matcher);
    selector
}
