//! Decides whether a PromQL expression has the same value at a step in every range that contains the step.

use sextant_model::METRIC_NAME;
use sextant_promql::{
    AggregateExpr, AggregateOp, AtModifier, BinaryExpr, BinaryOp, CallExpr, Cardinality, DurationExpr, Expr,
    ValueType, VectorSelector, walk,
};

/// The labels that are dropped together with the metric name.
const METADATA: [&str; 3] = [METRIC_NAME, "__type__", "__unit__"];

/// Whether a range of steps can be evaluated in parts.
pub(super) fn is_separable(expr: &Expr) -> bool {
    !any(expr, refers_to_range) && name_of(expr).is_some()
}

fn any(expr: &Expr, test: fn(&Expr) -> bool) -> bool {
    let mut found = false;
    walk(expr, |expr| {
        found |= test(expr);
        !found
    });
    found
}

fn refers_to_range(expr: &Expr) -> bool {
    let is_end = |at: Option<AtModifier>| matches!(at, Some(AtModifier::Start | AtModifier::End));
    let of_selector = |v: &VectorSelector| is_end(v.at) || v.offset_expr.iter().any(has_range);
    match expr {
        Expr::VectorSelector(v) => of_selector(v),
        Expr::MatrixSelector(m) => of_selector(&m.selector) || m.range_expr.iter().any(has_range),
        Expr::Subquery(s) => {
            is_end(s.at)
                || [&s.range_expr, &s.step_expr, &s.offset_expr].into_iter().flatten().any(has_range)
                // A short range may leave the subquery a single step, at which series are ordered differently.
                || any(&s.expr, depends_on_order)
        }
        Expr::Call(c) => matches!(c.func.name, "start" | "end" | "range"),
        _ => false,
    }
}

fn has_range(duration: &DurationExpr) -> bool {
    use DurationExpr as D;
    match duration {
        D::Range(_) => true,
        D::Number { .. } | D::Step(_) => false,
        D::Unary { expr, .. } | D::Paren(expr, _) => has_range(expr),
        D::MinOf(lhs, rhs, _) | D::MaxOf(lhs, rhs, _) | D::Binary { lhs, rhs, .. } => {
            has_range(lhs) || has_range(rhs)
        }
    }
}

fn depends_on_order(expr: &Expr) -> bool {
    match expr {
        Expr::Aggregate(a) => selects_series(a),
        Expr::Call(c) => c.func.name.starts_with("sort"),
        _ => false,
    }
}

fn selects_series(a: &AggregateExpr) -> bool {
    matches!(a.op, AggregateOp::Topk | AggregateOp::Bottomk | AggregateOp::Limitk | AggregateOp::LimitRatio)
}

/// What happens to the metric names of an expression's series at the end of the query.
#[derive(Clone, Copy, PartialEq)]
enum Name {
    Absent,
    Kept,
    Dropped,
}

impl Name {
    fn dropped(self) -> Self {
        if self == Self::Absent { self } else { Self::Dropped }
    }

    fn or(self, other: Self) -> Option<Self> {
        match (self, other) {
            (Self::Absent, name) | (name, Self::Absent) => Some(name),
            _ => (self == other).then_some(self),
        }
    }
}

/// `None` if series that keep their name meet series that drop it, as in `x > 5 or 0 * x`. A series then loses its name
/// at all steps if it does at one.
fn name_of(expr: &Expr) -> Option<Name> {
    let mut inputs = Vec::new();
    for child in expr.children() {
        inputs.push((child.value_type(), name_of(child)?));
    }
    inputs.retain(|(kind, _)| matches!(kind, ValueType::Vector | ValueType::Matrix));
    let input = inputs.first().map_or(Name::Absent, |(_, name)| *name);
    Some(match expr {
        Expr::NumberLiteral(_) | Expr::StringLiteral(_) => Name::Absent,
        Expr::VectorSelector(_) | Expr::MatrixSelector(_) => Name::Kept,
        Expr::Unary(u) if u.negative => input.dropped(),
        Expr::Unary(_) | Expr::Paren(_) | Expr::Subquery(_) => input,
        Expr::Aggregate(a) if a.op == AggregateOp::CountValues => Name::Kept,
        Expr::Aggregate(a) if a.without || selects_series(a) || has_metadata(&a.grouping) => input,
        Expr::Aggregate(_) => Name::Absent,
        Expr::Call(c) => name_of_call(c, input)?,
        Expr::Binary(b) => name_of_binary(b, input, inputs.get(1).map(|(_, name)| *name))?,
    })
}

fn has_metadata(labels: &[String]) -> bool {
    labels.iter().any(|label| METADATA.contains(&label.as_str()))
}

fn name_of_call(call: &CallExpr, input: Name) -> Option<Name> {
    // The label that `label_replace`, `label_join` and `histogram_quantiles` set.
    let label = match call.args.get(1).map(Expr::unwrap_parens) {
        Some(Expr::StringLiteral(s)) => s.val.as_str(),
        _ => "",
    };
    Some(match call.func.name {
        "label_join" if label == METRIC_NAME => Name::Kept,
        name if name.starts_with("sort") => input,
        // `label_replace` keeps the name only of the series that match.
        "label_replace" if label == METRIC_NAME && input == Name::Kept => input,
        _ if METADATA.contains(&label) => return None,
        "label_replace" | "label_join" | "first_over_time" | "last_over_time" => input,
        "info" => input.or(Name::Kept)?,
        "vector" | "absent" | "absent_over_time" => Name::Absent,
        _ => input.dropped(),
    })
}

/// `second` is `None` unless both operands are vectors.
fn name_of_binary(b: &BinaryExpr, first: Name, second: Option<Name>) -> Option<Name> {
    let is_filter = b.op.is_comparison() && !b.return_bool;
    let is_trim = matches!(b.op, BinaryOp::TrimUpper | BinaryOp::TrimLower);
    let Some(second) = second else {
        return if is_trim { None } else { Some(if is_filter { first } else { first.dropped() }) };
    };
    let matching = b.matching.clone().unwrap_or_default();
    let fills = matching.fill_lhs.or(matching.fill_rhs).is_some();
    match b.op {
        BinaryOp::And | BinaryOp::Unless => Some(first),
        BinaryOp::Or => first.or(second),
        _ if is_trim || has_metadata(&matching.include) => None,
        _ if b.return_bool => Some(Name::Dropped),
        _ if !is_filter => Some(Name::Absent),
        _ if fills => first.or(second),
        _ => Some(if matching.card == Cardinality::OneToMany { second } else { first }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_that_depend_on_the_range_are_found() {
        let separable = |text| is_separable(&sextant_promql::parse_expr(text).unwrap());
        for text in [
            "topk(3, sum by (a) (rate(x[step() * 4] offset -5m))) / time() + step()",
            "max_over_time(rate(x[5m] @ 100)[1h:1m])",
            "x or vector(0)",
            "sum(x) or sum(rate(y[5m])) or x > 1",
            "rate(x[5m]) or irate(x[5m]) or x / y",
            "x and rate(x[5m])",
            "sort(x)",
        ] {
            assert!(separable(text), "{text}");
        }
        for text in [
            "x and topk(3, x @ end())",
            "rate(x[5m] @ start())",
            "last_over_time(x[5m:] @ end())",
            "time() - start()",
            "x * range()",
            "rate(x[min_of(range(), 1h)])",
            "x offset (range() / 2)",
            "max_over_time(limitk(1, x)[1m:1m])",
            "sum by (__name__) (x > 5 or 0 * x)",
            "scalar(x or rate(x[5m])) + 1",
            "label_replace(-x, '__name__', 'y', 'a', 'b')",
        ] {
            assert!(!separable(text), "{text}");
        }
    }
}
