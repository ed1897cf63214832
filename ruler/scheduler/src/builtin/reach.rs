//! Bounds how long after a tenant's last sample an expression can still have a result. Durations are milliseconds.

use std::{cell::Cell, collections::BTreeSet};

use sextant_model::{METRIC_NAME, MatchOp, Matcher};
use sextant_promql::{AggregateOp, BinaryOp, Expr, ValueType, VectorSelector, parse_expr, selectors};
use sextant_rules::{RuleGroup, RuleKind};

use crate::{Source, StoredGroup, messages::MetricNames};

const FOREVER: i64 = i64::MAX;
/// Only dashboards read longer ranges. They must not keep a tenant's rules running for a month.
pub(super) const RANGE_MAX: i64 = 86_400_000;
/// For this long after a tenant's last span or line, the backend may repeat their totals without waking it.
pub(super) const REPEATED: i64 = 16 * 60_000;

// Shards count what rules write as usage too (ADR 44). If those counts were taken for a sender, a tenant's rules would keep it awake.
/// Only their series of [`LOGS`] are inputs.
const USAGE_TOTALS: [&str; 2] = ["sextant_usage_bytes_total", "sextant_usage_rows_total"];
pub(super) const LOGS: (&str, &str) = ("signal", "logs");
/// It is no input, so it must not be all that a rule needs.
const ACTIVE_SERIES: &str = "sextant_usage_active_series";

/// What the built-in rules read.
pub(crate) struct Reach {
    lookback: i64,
    /// The matchers on metric names, ordered by value. The series of alerts and [`ACTIVE_SERIES`] are left out.
    inputs: Vec<Matcher>,
    /// The expression and the interval of each recording rule. None depends on itself.
    recordings: Vec<(Expr, i64)>,
    /// For each input, the positions of the recordings that write it.
    writers: Vec<Vec<usize>>,
    /// Of all rules.
    pub longest: i64,
}

/// Which results of an expression matter.
#[derive(Clone, Copy, PartialEq)]
enum Values {
    Any,
    /// All but 0 and NaN.
    Nonzero,
}

/// The state of one computation. Recordings build on each other, so each is visited once for each kind of [`Values`].
struct Walk<'a> {
    present: Option<&'a MetricNames>,
    recordings: Vec<[Cell<Option<i64>>; 2]>,
}

pub(super) fn name_of(selector: &VectorSelector) -> Option<&Matcher> {
    selector.matchers.iter().find(|matcher| matcher.name == METRIC_NAME && !matcher.is_negative())
}

pub(super) fn is_usage_total(name: &Matcher) -> bool {
    name.op == MatchOp::Equal && USAGE_TOTALS.contains(&name.value.as_str())
}

/// Whether the backend may repeat a metric's totals; see [`REPEATED`].
pub(super) fn is_repeated(name: &Matcher) -> bool {
    is_usage_total(name) || (name.op == MatchOp::Equal && name.value.starts_with("traces_"))
}

/// Whether a selector may match usage that includes what rules write.
fn reads_usage_of_rules(selector: &VectorSelector) -> bool {
    name_of(selector).is_some_and(|name| {
        name.value == ACTIVE_SERIES
            || (is_usage_total(name) && !selector.matchers.contains(&Matcher::equal(LOGS.0, LOGS.1)))
    })
}

/// Whether a tenant with the metrics `present` may have an input.
pub(super) fn may_have(present: Option<&MetricNames>, name: &Matcher) -> bool {
    name.op != MatchOp::Equal || present.is_none_or(|all| all.names.binary_search(&name.value).is_ok())
}

fn constant(expr: &Expr) -> Option<f64> {
    match expr.unwrap_parens() {
        Expr::NumberLiteral(number) => Some(number.val),
        Expr::Binary(ratio) if ratio.op == BinaryOp::Div => {
            Some(constant(&ratio.lhs)? / constant(&ratio.rhs)?)
        }
        _ => None,
    }
}

impl Reach {
    /// The groups must read all that any tenant's built-in rules do, and for at least as long.
    pub fn new(groups: &[RuleGroup], lookback: i64, default_interval: i64) -> Self {
        let rules = groups.iter().flat_map(|group| {
            let interval = group.interval.unwrap_or(default_interval);
            group.rules.iter().filter_map(move |rule| Some((rule, parse_expr(&rule.expr).ok()?, interval)))
        });
        let rules = Vec::from_iter(rules);
        let names = rules.iter().flat_map(|(_, expr, _)| selectors(expr)).filter_map(name_of);
        let names = names.filter(|name| !name.value.starts_with("ALERTS") && name.value != ACTIVE_SERIES);
        let mut inputs = Vec::from_iter(names.cloned());
        inputs.sort_by(|a, b| a.value.cmp(&b.value));
        inputs.dedup();
        let recordings = rules.iter().filter(|(rule, ..)| rule.kind == RuleKind::Recording);
        let writers = Vec::from_iter(inputs.iter().map(|input| {
            let named = recordings.clone().enumerate().filter(|(_, (rule, ..))| input.matches(&rule.name));
            named.map(|(position, _)| position).collect()
        }));
        let recordings = recordings.map(|(_, expr, interval)| (expr.clone(), *interval)).collect();
        let reach = Self { lookback, inputs, recordings, writers, longest: 0 };
        let walk = reach.walk(None);
        let each = rules.iter().map(|(_, expr, _)| reach.of_expr(expr, Values::Any, &walk));
        let longest = each.filter(|one| *one < FOREVER).max().unwrap_or(0);
        Self { longest, ..reach }
    }

    /// The metrics that a tenant with these groups is silent without. They leave out what only its built-in rules write.
    pub fn inputs(&self, groups: &[StoredGroup]) -> Vec<&Matcher> {
        let [builtin, others] = [true, false].map(|is_builtin| {
            let groups = groups.iter().filter(|stored| (stored.source == Source::Builtin) == is_builtin);
            BTreeSet::from_iter(groups.flat_map(|stored| &stored.group.rules).map(|rule| &rule.name))
        });
        let own = &builtin - &others;
        self.inputs.iter().filter(|name| !own.contains(&name.value)).collect()
    }

    /// Negative if the expression needs a metric that is not `present`.
    pub fn of(&self, expr: &Expr, present: Option<&MetricNames>) -> i64 {
        self.of_expr(expr, Values::Any, &self.walk(present))
    }

    fn walk<'a>(&self, present: Option<&'a MetricNames>) -> Walk<'a> {
        Walk { present, recordings: vec![Default::default(); self.recordings.len()] }
    }

    fn of_recording(&self, position: usize, values: Values, walk: &Walk<'_>) -> i64 {
        let known = &walk.recordings[position][values as usize];
        let reach = known.get().unwrap_or_else(|| self.of_expr(&self.recordings[position].0, values, walk));
        known.set(Some(reach));
        reach
    }

    fn of_expr(&self, expr: &Expr, values: Values, walk: &Walk<'_>) -> i64 {
        let has_series = |expr: &&Expr| matches!(expr.value_type(), ValueType::Vector | ValueType::Matrix);
        let operands = |values| {
            expr.children().into_iter().filter(has_series).map(move |one| self.of_expr(one, values, walk))
        };
        let reach = match expr {
            _ if !has_series(&expr) => None,
            Expr::VectorSelector(vector) => self.of_selector(vector, None, values, walk),
            Expr::MatrixSelector(matrix) if matrix.range_expr.is_none() => {
                let range = if matrix.range_ms > RANGE_MAX { 0 } else { matrix.range_ms };
                self.of_selector(&matrix.selector, Some(range), values, walk)
            }
            Expr::Binary(binary) => {
                match (binary.op, constant(&binary.rhs).filter(|_| !binary.return_bool)) {
                    (BinaryOp::Unless, _) => operands(values).next(),
                    (BinaryOp::Or, _) => operands(values).max(),
                    (BinaryOp::Gt, Some(0.0..)) | (BinaryOp::Ge, Some(f64::MIN_POSITIVE..)) => {
                        operands(Values::Nonzero).next()
                    }
                    (BinaryOp::Mul, Some(_)) => operands(values).next(),
                    _ if binary.matching.iter().any(|by| by.fill_lhs.is_some()) => {
                        operands(Values::Any).max()
                    }
                    (op, _) if binary.matching.iter().any(|by| by.fill_rhs.is_some()) => {
                        operands(if op == BinaryOp::Mul { values } else { Values::Any }).next()
                    }
                    (BinaryOp::And, _) => {
                        let others = operands(Values::Any).skip(1);
                        operands(values).take(1).chain(others).min()
                    }
                    _ => operands(Values::Any).min(),
                }
            }
            Expr::Call(call) => match call.func.name {
                "absent" | "absent_over_time" => None,
                "rate" | "increase" | "label_join" | "label_replace" | "histogram_quantile" => {
                    operands(values).max()
                }
                _ => operands(Values::Any).max(),
            },
            Expr::Aggregate(aggregate) if aggregate.op != AggregateOp::Sum => operands(Values::Any).max(),
            Expr::Aggregate(_) | Expr::Paren(_) | Expr::Unary(_) => operands(values).max(),
            _ => None,
        };
        reach.unwrap_or(FOREVER)
    }

    /// With a `range`, `values` are those of its rate.
    fn of_selector(
        &self,
        selector: &VectorSelector,
        range: Option<i64>,
        values: Values,
        walk: &Walk<'_>,
    ) -> Option<i64> {
        // An anchored range has no result without a sample of its own.
        let VectorSelector { offset_expr: None, at: None, smoothed: false, offset_ms, .. } = selector else {
            return None;
        };
        let name = name_of(selector)?;
        let input = self.inputs.binary_search_by(|input| input.value.cmp(&name.value)).ok()?;
        if self.inputs[input] != *name || reads_usage_of_rules(selector) {
            return None;
        }
        let last_sent = match may_have(walk.present, name) {
            false => -self.longest,
            true if is_repeated(name) && (range.is_none() || values == Values::Any) => REPEATED,
            true => 0,
        };
        let recordings = self.writers[input].iter().map(|&position| (position, self.recordings[position].1));
        let recorded = recordings.map(|(position, interval)| match range {
            Some(range) => self.of_recording(position, Values::Any, walk).saturating_add(range),
            // The next evaluation ends the series, and may be late.
            None => self.of_recording(position, values, walk).saturating_add(self.lookback.min(3 * interval)),
        });
        let reach = recorded.fold(last_sent + range.unwrap_or(self.lookback), i64::max);
        Some(reach.saturating_add(*offset_ms.max(&0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::PACK;

    fn of(reach: &Reach, text: &str) -> i64 {
        reach.of(&parse_expr(text).unwrap(), None)
    }

    #[test]
    fn every_built_in_rule_ends_within_seven_hours_but_none_that_needs_no_sample() {
        let reach = Reach::new(&PACK, 300_000, 60_000);
        for rule in PACK.iter().flat_map(|group| &group.rules) {
            assert!(of(&reach, &rule.expr) < 7 * 3_600_000, "{}", rule.name);
        }
        for text in ["absent(up)", "up or vector(1)", "scalar(up)", "hour()", "up @ 5", "unknown", "ALERTS"] {
            assert_eq!(of(&reach, text), FOREVER, "{text}");
        }
        for written_because_of_rules in [ACTIVE_SERIES, USAGE_TOTALS[0], USAGE_TOTALS[1]] {
            assert_eq!(of(&reach, written_because_of_rules), FOREVER);
        }
    }

    /// Otherwise each check of a silent tenant would compile a regular expression, in the ruler and in an ingester.
    #[test]
    fn built_in_rules_list_the_names_of_their_metrics() {
        for name in Reach::new(&PACK, 300_000, 60_000).inputs {
            assert!(name.literals().is_some(), "{}", name.value);
        }
    }

    #[test]
    fn repeated_totals_prolong_only_what_a_zero_can_satisfy() {
        let reach = Reach::new(&PACK, 300_000, 60_000);
        for (text, expected) in [
            ("sum(rate(X[45s])) * 2 >= 3 / 45", 45_000),
            ("rate(X[45s])", REPEATED + 45_000),
            ("rate(X[45s]) >= 0", REPEATED + 45_000),
            ("rate(X[45s]) > bool 0", REPEATED + 45_000),
            ("count(rate(X[45s])) > 0", REPEATED + 45_000),
            ("rate(X[45s]) + 1 > 0", REPEATED + 45_000),
            ("max_over_time(X[45s]) > 0", REPEATED + 45_000),
            ("increase(X[45s] anchored) * on (a) group_left () fill_right (1) up > 0", 45_000),
            ("rate(X[45s]) + fill_right (0) up > 0", REPEATED + 45_000),
            ("X > 0", REPEATED + 300_000),
        ] {
            assert_eq!(of(&reach, &text.replace('X', "traces_spanmetrics_calls_total")), expected, "{text}");
        }
    }
}
