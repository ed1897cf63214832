//! Bounds how long after a tenant's last sample an expression can still have a result. Durations are milliseconds.

use std::collections::{BTreeMap, BTreeSet};

use sextant_model::{METRIC_NAME, MatchOp, Matcher, quote::quote};
use sextant_promql::{BinaryOp, Expr, ValueType, VectorSelector, parse_expr, selectors};
use sextant_rules::RuleKind;

use super::PACK;
use crate::{Source, StoredGroup};

const FOREVER: i64 = i64::MAX;
/// Only dashboards read longer ranges. They must not keep a tenant's rules running for a month.
const RANGE_MAX: i64 = 86_400_000;

/// What the built-in rules read.
pub(crate) struct Reach {
    lookback: i64,
    /// The matchers on metric names, except for the series of alerts.
    inputs: Vec<Matcher>,
    /// The reach of the rules that record each name.
    recorded: BTreeMap<&'static str, i64>,
    /// Of all rules.
    pub longest: i64,
}

fn name_of(selector: &VectorSelector) -> Option<&Matcher> {
    selector.matchers.iter().find(|matcher| matcher.name == METRIC_NAME && !matcher.is_negative())
}

impl Reach {
    pub fn new(lookback: i64) -> Self {
        let rules = PACK.iter().flat_map(|group| &group.rules);
        let rules = Vec::from_iter(rules.filter_map(|rule| Some((rule, parse_expr(&rule.expr).ok()?))));
        let names = rules.iter().flat_map(|(_, expr)| selectors(expr)).filter_map(name_of);
        let mut inputs = Vec::from_iter(names.filter(|name| !name.value.starts_with("ALERTS")).cloned());
        inputs.sort_by(|a, b| a.value.cmp(&b.value));
        inputs.dedup();
        let recording = || rules.iter().filter(|(rule, _)| rule.kind == RuleKind::Recording);
        let recorded = recording().map(|(rule, _)| (rule.name.as_str(), FOREVER)).collect();
        let mut reach = Self { lookback, inputs, recorded, longest: 0 };
        // Each pass settles the rules that read only settled ones.
        loop {
            let mut recorded = BTreeMap::new();
            for (rule, expr) in recording() {
                let longest = recorded.entry(rule.name.as_str()).or_insert(0);
                *longest = reach.of_expr(expr).max(*longest);
            }
            if std::mem::replace(&mut reach.recorded, recorded) == reach.recorded {
                break;
            }
        }
        let each = rules.iter().map(|(_, expr)| reach.of_expr(expr));
        Self { longest: each.filter(|one| *one < FOREVER).max().unwrap_or(0), ..reach }
    }

    /// The selectors that a tenant with these groups is silent without. They leave out what only its built-in rules write.
    pub fn selectors(&self, groups: &[StoredGroup]) -> [String; 2] {
        let [builtin, others] = [true, false].map(|is_builtin| {
            let groups = groups.iter().filter(|stored| (stored.source == Source::Builtin) == is_builtin);
            BTreeSet::from_iter(groups.flat_map(|stored| &stored.group.rules).map(|rule| &rule.name))
        });
        let own = &builtin - &others;
        // A list of plain names needs no regular expression.
        [MatchOp::Equal, MatchOp::Regex].map(|op| {
            let names = self.inputs.iter().filter(|name| name.op == op && !own.contains(&name.value));
            let pattern = Vec::from_iter(names.map(|name| name.value.as_str())).join("|");
            format!("{{{METRIC_NAME}=~{}}}", quote(&pattern))
        })
    }

    pub fn of(&self, text: &str) -> i64 {
        parse_expr(text).map_or(FOREVER, |expr| self.of_expr(&expr))
    }

    fn of_expr(&self, expr: &Expr) -> i64 {
        let has_series = |expr: &&Expr| matches!(expr.value_type(), ValueType::Vector | ValueType::Matrix);
        let operands = || expr.children().into_iter().filter(has_series).map(|child| self.of_expr(child));
        let reach = match expr {
            _ if !has_series(&expr) => None,
            Expr::VectorSelector(vector) => self.of_selector(vector, self.lookback),
            Expr::MatrixSelector(matrix) if matrix.range_expr.is_none() => self
                .of_selector(&matrix.selector, if matrix.range_ms > RANGE_MAX { 0 } else { matrix.range_ms }),
            Expr::Binary(binary) => match binary.op {
                BinaryOp::Unless => operands().next(),
                BinaryOp::Or => operands().max(),
                _ if binary.matching.iter().any(|by| by.fill_lhs.or(by.fill_rhs).is_some()) => {
                    operands().max()
                }
                _ => operands().min(),
            },
            Expr::Call(call) if call.func.name.starts_with("absent") => None,
            Expr::Call(_) | Expr::Aggregate(_) | Expr::Paren(_) | Expr::Unary(_) => operands().max(),
            _ => None,
        };
        reach.unwrap_or(FOREVER)
    }

    fn of_selector(&self, selector: &VectorSelector, window: i64) -> Option<i64> {
        let VectorSelector {
            offset_expr: None, at: None, anchored: false, smoothed: false, offset_ms, ..
        } = selector
        else {
            return None;
        };
        let name = name_of(selector).filter(|name| self.inputs.contains(name))?;
        let written =
            self.recorded.iter().filter(|(recorded, _)| name.matches(recorded)).map(|(_, reach)| *reach);
        Some(written.max().unwrap_or(0).saturating_add(window).saturating_add(*offset_ms.max(&0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_built_in_rule_ends_within_seven_hours_but_none_that_needs_no_sample() {
        let reach = Reach::new(300_000);
        for rule in PACK.iter().flat_map(|group| &group.rules) {
            assert!(reach.of(&rule.expr) < 7 * 3_600_000, "{}", rule.name);
        }
        for text in ["absent(up)", "up or vector(1)", "scalar(up)", "hour()", "up @ 5", "unknown", "ALERTS"] {
            assert_eq!(reach.of(text), FOREVER, "{text}");
        }
    }
}
