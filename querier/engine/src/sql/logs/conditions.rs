//! Translates the conditions of a `WHERE` clause into matchers, time bounds and LogQL stages.
//!
//! A missing label or entry of `metadata` is NULL in SQL and `""` to a matcher. An empty value is never stored.

use std::collections::BTreeSet;

use datafusion::{
    common::ScalarValue,
    logical_expr::{BinaryExpr, Expr, Operator},
};
use sextant_logql::{LabelFilter, LineFilter, LineFilterOp, LineTerm, Stage};
use sextant_logql_engine::{LineSelection, texts_of_regex};
use sextant_logql_pipeline::{is_json_label, is_verbatim_json};
use sextant_model::{MatchOp, Matcher};
use sextant_storage_logs::{AnyText, FieldSearch, FieldSource};

use super::{Column, JSON_VALUES, LogColumns};
use crate::{
    sql::texts::{Pattern, TextTest, WRITTEN_BYTES_MAX, text, uncast},
    table::equal_to,
};

/// Each value costs a search of every block.
const JSON_VALUES_MAX: usize = 16;

/// The exact equivalent of a condition.
enum Condition {
    /// See [`range`].
    Time,
    Stream(Vec<Matcher>),
    Line(LineFilter),
    Metadata(Vec<Matcher>),
}

/// Whether a scan applies a filter exactly.
pub(super) fn is_exact(columns: &LogColumns, filter: &Expr) -> bool {
    exact(columns, filter).is_some()
}

/// The lines that pass [exact](is_exact) filters, with hints from the others. `None` if a matcher does not compile.
pub(super) fn selection(columns: &LogColumns, filters: &[Expr], others: &[Expr]) -> Option<LineSelection> {
    let (mut matchers, mut stages, mut metadata) = (Vec::new(), Vec::new(), Vec::new());
    let mut hinted = Vec::from_iter(others);
    for filter in filters {
        match exact(columns, filter)? {
            Condition::Time => {}
            Condition::Stream(own) => matchers.extend(own),
            Condition::Line(own) => stages.push(Stage::LineFilter(own)),
            Condition::Metadata(own) => {
                // The scan itself looks up a single value.
                hinted.extend(own.iter().any(|matcher| matcher.op == MatchOp::Regex).then_some(filter));
                metadata.extend(own);
            }
        }
    }
    stages.extend(metadata.into_iter().map(metadata_stage));
    let hints_of =
        |filter: &Expr| json_texts(columns, filter).into_iter().chain(regex_texts(columns, filter));
    let hints = hinted.into_iter().flat_map(hints_of).collect();
    Some(LineSelection { matchers, range: range(columns, filters), stages, hints })
}

pub(in crate::sql) fn metadata_stage(matcher: Matcher) -> Stage {
    Stage::LabelFilter(LabelFilter::Matches(matcher))
}

/// The first and last time that filters allow.
pub(super) fn range(columns: &LogColumns, filters: &[Expr]) -> (i64, i64) {
    let bounds = filters.iter().filter_map(|filter| bounds(columns, filter));
    bounds.fold((i64::MIN, i64::MAX), |(start, end), (first, last)| (start.max(first), end.min(last)))
}

fn exact(columns: &LogColumns, filter: &Expr) -> Option<Condition> {
    if bounds(columns, filter).is_some() {
        return Some(Condition::Time);
    }
    let (subject, test) = match filter {
        Expr::IsNull(value) | Expr::IsNotNull(value) => (&**value, None),
        _ => TextTest::of(filter).map(|test| (test.subject, Some(test)))?,
    };
    let matchers = |name: &str| match &test {
        Some(test) => matchers(name, test),
        None if matches!(filter, Expr::IsNull(_)) => Some(vec![Matcher::equal(name, "")]),
        None => Some(vec![is_present(name)?]),
    };
    match columns.read_by(uncast(subject))? {
        Column::Label(name) => matchers(&name).map(Condition::Stream),
        Column::Entry(name)
            if is_json_label(&name) && !test.iter().flat_map(|test| &test.any_of).all(is_verbatim) =>
        {
            None
        }
        Column::Entry(name) => matchers(&name).map(Condition::Metadata),
        Column::Line => line_filter(test.as_ref()?).map(Condition::Line),
        _ => None,
    }
}

/// Whether a pattern tests the label of a JSON value as it tests that value.
fn is_verbatim(pattern: &Pattern<'_>) -> bool {
    matches!(pattern, Pattern::Equal(value) if is_verbatim_json(value))
}

fn bounds(columns: &LogColumns, filter: &Expr) -> Option<(i64, i64)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter else { return None };
    let (time, op, value) =
        if left.as_literal().is_some() { (right, op.swap()?, left) } else { (left, *op, right) };
    let (Column::Time, &ScalarValue::TimestampNanosecond(Some(ns), _)) =
        (columns.read_by(time)?, value.as_literal()?)
    else {
        return None;
    };
    match op {
        Operator::Eq => Some((ns, ns)),
        Operator::Gt => Some((ns.checked_add(1)?, i64::MAX)),
        Operator::GtEq => Some((ns, i64::MAX)),
        Operator::Lt => Some((i64::MIN, ns.checked_sub(1)?)),
        Operator::LtEq => Some((i64::MIN, ns)),
        _ => None,
    }
}

fn is_present(name: &str) -> Option<Matcher> {
    Matcher::new(name, MatchOp::NotEqual, "").ok()
}

fn matchers(name: &str, test: &TextTest<'_>) -> Option<Vec<Matcher>> {
    let (equal, regex) = if test.is_negated {
        (MatchOp::NotEqual, MatchOp::NotRegex)
    } else {
        (MatchOp::Equal, MatchOp::Regex)
    };
    let matcher = match &test.any_of[..] {
        [Pattern::Equal(value)] => Matcher::new(name, equal, *value),
        all => Matcher::new(name, regex, Vec::from_iter(all.iter().map(Pattern::anchored)).join("|")),
    };
    let matcher = matcher.ok()?;
    Some(if matcher.matches_empty() { vec![matcher, is_present(name)?] } else { vec![matcher] })
}

fn line_filter(test: &TextTest<'_>) -> Option<LineFilter> {
    /// Each term is compiled and run by itself.
    const TERMS_MAX: usize = 64;
    let part =
        |pattern: &Pattern<'_>| if let Pattern::Contains(part) = pattern { Some(part.clone()) } else { None };
    let ((op, negated), texts) = match test.any_of.iter().map(part).collect::<Option<Vec<_>>>() {
        Some(parts) => ((LineFilterOp::Contains, LineFilterOp::NotContains), parts),
        None => (
            (LineFilterOp::Matches, LineFilterOp::NotMatches),
            test.any_of.iter().map(Pattern::regex).collect(),
        ),
    };
    if texts.len() > TERMS_MAX || texts.iter().any(|text| text.len() > WRITTEN_BYTES_MAX) {
        return None;
    }
    let terms = texts.into_iter().map(LineTerm::Text).collect();
    Some(LineFilter { op: if test.is_negated { negated } else { op }, terms })
}

/// The strings that a regex without an equivalent requires of a line.
fn regex_texts(columns: &LogColumns, filter: &Expr) -> Vec<AnyText> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter else { return Vec::new() };
    match (columns.read_by(uncast(left)), op, text(right)) {
        (Some(Column::Line), Operator::RegexMatch, Some(regex)) => texts_of_regex(regex),
        (Some(Column::Line), Operator::RegexIMatch, Some(regex)) => texts_of_regex(&format!("(?i){regex}")),
        _ => Vec::new(),
    }
}

/// Whether an expression is a line, or the JSON text of a value in it.
fn is_json_of_line(columns: &LogColumns, expr: &Expr) -> bool {
    match uncast(expr) {
        Expr::ScalarFunction(call) if JSON_VALUES.contains(&call.name()) => {
            call.args.first().is_some_and(|json| is_json_of_line(columns, json))
        }
        other => columns.read_by(other) == Some(Column::Line),
    }
}

/// If a filter allows only some strings for a JSON value, a line has one of these: a string, or the start of an escape in it.
fn json_texts(columns: &LogColumns, filter: &Expr) -> Option<AnyText> {
    let is_value = |expr: &Expr| {
        let Expr::ScalarFunction(call) = uncast(expr) else { return false };
        ["json_as_text", "json_get_str"].contains(&call.name())
            && call.args.first().is_some_and(|json| is_json_of_line(columns, json))
    };
    let mut texts = BTreeSet::new();
    for value in equal_to(filter, &is_value).filter(|values| (1..=JSON_VALUES_MAX).contains(&values.len()))? {
        texts.extend(FieldSearch::new("", value, FieldSource::Text)?.texts().iter().cloned());
    }
    Some(AnyText { texts: texts.into_iter().collect(), ..AnyText::default() })
}
