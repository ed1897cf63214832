//! Derives scan conditions from a `WHERE` clause. Pushdown is inexact: DataFusion filters again.

use std::{collections::BTreeSet, sync::Arc};

use arrow_schema::{DataType, TimeUnit};
use datafusion::{
    common::ScalarValue,
    logical_expr::{BinaryExpr, Expr, Operator},
};
use sextant_logql_engine::{Scan, texts_of_regex};
use sextant_storage_logs::{AnyText, FieldSearch, FieldSource};

use super::{Column, LogColumns};
use crate::{sql::filters::map_entry, table::equal_to};

/// Each value costs a search of every block.
const JSON_VALUES_MAX: usize = 16;

/// Pushes a filter's conditions on time, line text, JSON values and metadata into the scan.
pub(super) fn narrow(scan: &mut Scan, columns: &LogColumns, filter: &Expr) {
    let is_line = |e: &Expr| column(columns, e) == Some(&Column::Line);
    scan.contains.extend(json_texts(columns, filter));
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            narrow(scan, columns, left);
            narrow(scan, columns, right);
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            compare(scan, columns, left, *op, right);
            op.swap().into_iter().for_each(|op| compare(scan, columns, right, op, left));
        }
        Expr::Between(b) if !b.negated => {
            compare(scan, columns, &b.expr, Operator::GtEq, &b.low);
            compare(scan, columns, &b.expr, Operator::LtEq, &b.high);
        }
        Expr::Like(l) if !l.negated && l.escape_char.is_none() && is_line(&l.expr) => {
            let pattern = text(&l.pattern).filter(|pattern| !pattern.contains('\\')).unwrap_or("");
            for part in pattern.split(['%', '_']).filter(|part| !part.is_empty()) {
                match l.case_insensitive {
                    true => {
                        scan.contains.extend(texts_of_regex(&format!("(?i){}", regex_syntax::escape(part))))
                    }
                    false => scan.contains.push(part.into()),
                }
            }
        }
        Expr::ScalarFunction(call) => {
            if let ("contains" | "starts_with" | "ends_with", [of, part]) = (call.name(), &call.args[..])
                && is_line(of)
            {
                scan.contains.extend(text(part).map(AnyText::from));
            }
        }
        _ => {}
    }
}

fn compare(scan: &mut Scan, columns: &LogColumns, left: &Expr, op: Operator, right: &Expr) {
    if let (Some(Column::Time), Expr::Literal(time, _)) = (column(columns, left), right) {
        bound(&mut scan.range, op, time);
    }
    let Some(value) = text(right) else { return };
    match (column(columns, left), map_entry(left), op) {
        (Some(Column::Line), _, Operator::Eq) => scan.contains.push(value.into()),
        (Some(Column::Line), _, Operator::RegexMatch) => scan.contains.extend(texts_of_regex(value)),
        (Some(Column::Line), _, Operator::RegexIMatch) => {
            scan.contains.extend(texts_of_regex(&format!("(?i){value}")))
        }
        (_, Some((map, name)), Operator::Eq) if columns.of(map) == Some(&Column::Metadata) => {
            scan.fields.extend(FieldSearch::new(name, value, FieldSource::Metadata).map(Arc::new));
        }
        _ => {}
    }
}

/// Whether an expression is a line, or the JSON text of a value in it.
fn is_json_of_line(columns: &LogColumns, expr: &Expr) -> bool {
    match uncast(expr) {
        Expr::ScalarFunction(call) if ["json_get", "json_get_json"].contains(&call.name()) => {
            call.args.first().is_some_and(|json| is_json_of_line(columns, json))
        }
        other => column(columns, other) == Some(&Column::Line),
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

fn uncast(expr: &Expr) -> &Expr {
    match expr {
        Expr::Cast(cast) if cast.field.data_type().is_string() => uncast(&cast.expr),
        other => other,
    }
}

fn column<'a>(columns: &'a LogColumns, expr: &Expr) -> Option<&'a Column> {
    columns.of(&expr.try_as_col()?.name)
}

fn text(expr: &Expr) -> Option<&str> {
    expr.as_literal()?.try_as_str()?
}

/// Narrows a range of nanoseconds. It may remain wider than the condition.
fn bound(range: &mut (i64, i64), op: Operator, value: &ScalarValue) {
    let nanoseconds = DataType::Timestamp(TimeUnit::Nanosecond, None);
    let Ok(ScalarValue::TimestampNanosecond(Some(ns), _)) = value.cast_to(&nanoseconds) else { return };
    if matches!(op, Operator::Eq | Operator::Gt | Operator::GtEq) {
        range.0 = range.0.max(ns);
    }
    if matches!(op, Operator::Eq | Operator::Lt | Operator::LtEq) {
        range.1 = range.1.min(ns);
    }
}
