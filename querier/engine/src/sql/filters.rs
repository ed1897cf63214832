//! Pushes `WHERE` conditions down into a series scan as label matchers and time bounds.
//!
//! A missing label is NULL in SQL and `""` to a matcher, so `<>` becomes two matchers (`!=` the value and `!=` empty)
//! and `IS NULL` becomes `= ""`. Pushdown is exact: DataFusion does not apply these filters again.

use datafusion::{
    common::ScalarValue,
    logical_expr::{BinaryExpr, Expr, Operator, expr::InList},
};
use regex_syntax::escape;
use sextant_model::{METRIC_NAME, MatchOp, Matcher};

use super::texts::Pattern;

/// Matchers and time bounds of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanFilter {
    /// All must match.
    pub matchers: Vec<Matcher>,
    /// First timestamp, inclusive, milliseconds.
    pub start: i64,
    /// Last timestamp, inclusive, milliseconds.
    pub end: i64,
}

impl Default for ScanFilter {
    fn default() -> Self {
        Self { matchers: Vec::new(), start: i64::MIN, end: i64::MAX }
    }
}

/// Identifies the label columns and the time column of a table. A table without samples has no time column.
pub trait ColumnNames {
    /// The label that a column holds.
    fn label_of(&self, column: &str) -> Option<String>;
    /// Whether the column is the sample's time.
    fn is_time(&self, column: &str) -> bool;
}

/// The column and the key of `map['key']`.
pub(super) fn map_entry(expr: &Expr) -> Option<(&str, &str)> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let ("get_field", [Expr::Column(map), key]) = (call.name(), &call.args[..]) else { return None };
    Some((&map.name, key.as_literal()?.try_as_str()??))
}

/// The label that an expression reads: a label's column, or an entry of the column `labels`.
fn label(names: &dyn ColumnNames, expr: &Expr) -> Option<String> {
    match map_entry(expr) {
        // The map does not hold the metric name.
        Some(("labels", name)) if name != METRIC_NAME => Some(name.to_owned()),
        _ => names.label_of(&expr.try_as_col()?.name),
    }
}

impl ScanFilter {
    /// Pushes a filter into the scan. Returns `false` and changes nothing if it cannot be applied exactly.
    pub fn push(&mut self, names: &dyn ColumnNames, expr: &Expr) -> bool {
        let mut next = self.clone();
        let taken = next.take(names, expr);
        if taken {
            *self = next;
        }
        taken
    }

    fn take(&mut self, names: &dyn ColumnNames, expr: &Expr) -> bool {
        match expr {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
                self.take(names, left) && self.take(names, right)
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (&**left, &**right) {
                (left, Expr::Literal(v, _)) => self.compare(names, left, *op, v),
                (Expr::Literal(v, _), right) => op.swap().is_some_and(|op| self.compare(names, right, op, v)),
                _ => false,
            },
            Expr::Between(b) if !b.negated => match (&*b.low, &*b.high) {
                (Expr::Literal(low, _), Expr::Literal(high, _)) => {
                    self.compare(names, &b.expr, Operator::GtEq, low)
                        && self.compare(names, &b.expr, Operator::LtEq, high)
                }
                _ => false,
            },
            Expr::InList(InList { expr, list, negated }) => self.in_list(names, expr, list, *negated),
            Expr::IsNull(e) => self.null(names, e, MatchOp::Equal),
            Expr::IsNotNull(e) => self.null(names, e, MatchOp::NotEqual),
            Expr::Like(l) if !l.case_insensitive && l.escape_char.is_none() => {
                let (Some(label), Some(pattern)) =
                    (label(names, &l.expr), l.pattern.as_literal().and_then(text))
                else {
                    return false;
                };
                let op = if l.negated { MatchOp::NotRegex } else { MatchOp::Regex };
                self.matcher(&label, op, &like_to_regex(&pattern))
                    && self.matcher(&label, MatchOp::NotEqual, "")
            }
            _ => false,
        }
    }

    fn matcher(&mut self, label: &str, op: MatchOp, value: &str) -> bool {
        match Matcher::new(label, op, value) {
            Ok(m) => {
                self.matchers.push(m);
                true
            }
            Err(_) => false,
        }
    }

    fn null(&mut self, names: &dyn ColumnNames, expr: &Expr, op: MatchOp) -> bool {
        label(names, expr).is_some_and(|label| self.matcher(&label, op, ""))
    }

    fn in_list(&mut self, names: &dyn ColumnNames, expr: &Expr, list: &[Expr], negated: bool) -> bool {
        let Some(label) = label(names, expr) else { return false };
        let values: Option<Vec<String>> =
            list.iter().map(|e| if let Expr::Literal(v, _) = e { text(v) } else { None }).collect();
        let Some(values) = values else { return false };
        let pattern = values.iter().map(|v| escape(v)).collect::<Vec<_>>().join("|");
        let op = if negated { MatchOp::NotRegex } else { MatchOp::Regex };
        self.matcher(&label, op, &pattern) && self.matcher(&label, MatchOp::NotEqual, "")
    }

    fn compare(&mut self, names: &dyn ColumnNames, expr: &Expr, op: Operator, value: &ScalarValue) -> bool {
        if expr.try_as_col().is_some_and(|column| names.is_time(&column.name)) {
            return self.time(op, value);
        }
        let (Some(label), Some(value)) = (label(names, expr), text(value)) else { return false };
        match op {
            Operator::Eq if !value.is_empty() => self.matcher(&label, MatchOp::Equal, &value),
            Operator::NotEq => {
                self.matcher(&label, MatchOp::NotEqual, &value) && self.matcher(&label, MatchOp::NotEqual, "")
            }
            Operator::RegexMatch | Operator::RegexNotMatch => {
                let op = if op == Operator::RegexMatch { MatchOp::Regex } else { MatchOp::NotRegex };
                Pattern::of_regex(&value).is_some_and(|regex| self.matcher(&label, op, &regex.anchored()))
                    && self.matcher(&label, MatchOp::NotEqual, "")
            }
            _ => false,
        }
    }

    fn time(&mut self, op: Operator, value: &ScalarValue) -> bool {
        // Round down and note whether the literal was exact: `time > 1.5 ms` is `time >= 2 ms`.
        let Some((floor, whole)) = millis(value) else { return false };
        match op {
            Operator::Eq if whole => {
                self.start = self.start.max(floor);
                self.end = self.end.min(floor);
            }
            Operator::Gt => self.start = self.start.max(floor.saturating_add(1)),
            Operator::GtEq => {
                self.start = self.start.max(if whole { floor } else { floor.saturating_add(1) })
            }
            Operator::Lt => self.end = self.end.min(if whole { floor.saturating_sub(1) } else { floor }),
            Operator::LtEq => self.end = self.end.min(floor),
            _ => return false,
        }
        true
    }
}

fn text(value: &ScalarValue) -> Option<String> {
    match value {
        ScalarValue::Utf8(Some(s)) | ScalarValue::LargeUtf8(Some(s)) | ScalarValue::Utf8View(Some(s)) => {
            Some(s.clone())
        }
        ScalarValue::Dictionary(_, v) => text(v),
        _ => None,
    }
}

fn millis(value: &ScalarValue) -> Option<(i64, bool)> {
    Some(match value {
        ScalarValue::TimestampSecond(Some(v), _) => (v.checked_mul(1000)?, true),
        ScalarValue::TimestampMillisecond(Some(v), _) => (*v, true),
        ScalarValue::TimestampMicrosecond(Some(v), _) => (v.div_euclid(1000), v.rem_euclid(1000) == 0),
        ScalarValue::TimestampNanosecond(Some(v), _) => {
            (v.div_euclid(1_000_000), v.rem_euclid(1_000_000) == 0)
        }
        _ => return None,
    })
}

pub(super) fn like_to_regex(pattern: &str) -> String {
    let mut out = String::new();
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        match c {
            '%' => out.push_str("(?s:.*)"),
            '_' => out.push_str("(?s:.)"),
            '\\' => out.push_str(&escape(&chars.next().unwrap_or('\\').to_string())),
            c => out.push_str(&escape(&c.to_string())),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use datafusion::{
        logical_expr::binary_expr,
        prelude::{col, lit},
    };

    use super::*;

    struct Names;

    impl ColumnNames for Names {
        fn label_of(&self, column: &str) -> Option<String> {
            match column {
                "name" => Some("__name__".into()),
                "pod" => Some("pod".into()),
                _ => None,
            }
        }

        fn is_time(&self, column: &str) -> bool {
            column == "time"
        }
    }

    fn push(e: Expr) -> Option<ScanFilter> {
        let mut f = ScanFilter::default();
        f.push(&Names, &e).then_some(f)
    }

    #[test]
    fn labels_and_times_reach_the_scan() {
        let ms = |v| lit(ScalarValue::TimestampMillisecond(Some(v), Some("UTC".into())));
        let f =
            push(col("name").eq(lit("up")).and(col("time").gt(ms(5))).and(col("time").lt_eq(ms(9)))).unwrap();
        assert_eq!((f.start, f.end, f.matchers[0].to_string().as_str()), (6, 9, "__name__=\"up\""));
        let f = push(col("pod").not_eq(lit("a"))).unwrap();
        assert!(!f.matchers.iter().all(|m| m.matches("")) && f.matchers.iter().all(|m| m.matches("b")));
        let f = push(col("pod").in_list(vec![lit("a.b"), lit("c")], false)).unwrap();
        assert!(f.matchers.iter().all(|m| m.matches("a.b")) && !f.matchers.iter().all(|m| m.matches("axb")));
        let f = push(col("pod").like(lit("a_%"))).unwrap();
        assert!(f.matchers.iter().all(|m| m.matches("abc")) && !f.matchers.iter().all(|m| m.matches("a")));
        assert!(push(col("pod").is_null()).unwrap().matchers[0].matches(""));
        assert!(push(col("value").gt(lit(1.0))).is_none());
        assert!(push(col("pod").eq(col("name"))).is_none());
        let ns = lit(ScalarValue::TimestampNanosecond(Some(1_500_000), None));
        assert_eq!(push(col("time").gt_eq(ns.clone())).unwrap().start, 2);
        assert_eq!(push(col("time").lt(ns)).unwrap().end, 1);
    }

    #[test]
    fn a_regex_keeps_the_meaning_that_it_has_in_sql() {
        let keeps = |op, regex: &str, value: &str| {
            let filter = push(binary_expr(col("pod"), op, lit(regex)))?;
            Some(filter.matchers.iter().all(|m| m.matches(value)))
        };
        let names = format!("^({}é)$", "pod-1|".repeat(1000));
        for (regex, value, is_match) in [
            (r"^\w$", "é", true),
            (r"\d", "a٤b", true),
            (r"\W", "é", false),
            ("^[a-c&&b]$", "a", false),
            ("x.y", "x\ny", false),
            (names.as_str(), "é", true),
        ] {
            assert_eq!(keeps(Operator::RegexMatch, regex, value), Some(is_match), "{regex}");
            assert_eq!(keeps(Operator::RegexNotMatch, regex, value), Some(!is_match), "{regex}");
        }
        assert_eq!(keeps(Operator::RegexMatch, r"\brger", "ärger"), None);
    }
}
