//! Keeps expressions away from the unsound rules of DataFusion's simplifier, which cannot be disabled one by one.

use datafusion::logical_expr::{BinaryExpr, Case, Expr, Operator as Op, lit};

use crate::{
    functions::scalars::protected_regex,
    semantics::{text_of, wrap},
};

pub(crate) fn protect(expr: &mut Expr) {
    match expr {
        Expr::BinaryExpr(BinaryExpr {
            op: Op::RegexMatch | Op::RegexIMatch | Op::RegexNotMatch | Op::RegexNotIMatch,
            right,
            ..
        }) => pattern(right),
        Expr::ScalarFunction(call) if call.name() == "regexp_like" => {
            call.args.iter_mut().skip(1).take(1).for_each(pattern)
        }
        // It intersects and subtracts two lists as if neither they nor the value could be NULL or variable.
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Op::And | Op::Or), right })
            if let (Some(a), Some(b)) = (listed(left), listed(right))
                && a.0 == b.0
                && (*op == Op::And || a.1 || b.1) =>
        {
            let same = [true, false].map(|value| (Box::new(lit(value)), Box::new(lit(value))));
            **right = Expr::Case(Case::new(Some(std::mem::take(right)), same.into(), None));
        }
        _ => {}
    }
}

/// If a condition may become `IN (…)`, its value, and whether it is negated.
fn listed(condition: &Expr) -> Option<(&Expr, bool)> {
    match condition {
        Expr::InList(list) => Some((&list.expr, list.negated)),
        Expr::Not(inner) => listed(inner).map(|(value, is_negated)| (value, !is_negated)),
        Expr::BinaryExpr(BinaryExpr { op: Op::Or, right, .. }) => match &**right {
            Expr::BinaryExpr(BinaryExpr { left, op: Op::Eq, .. }) => Some((left, false)),
            other => listed(other),
        },
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Op::RegexMatch | Op::RegexNotMatch), right }) => {
            text_of(right)?.starts_with("^(").then_some((left, *op == Op::RegexNotMatch))
        }
        _ => None,
    }
}

fn pattern(pattern: &mut Expr) {
    match text_of(pattern).map(regex) {
        Some(Some(protected)) => *pattern = lit(protected),
        None if !pattern.any_column_refs() => wrap(pattern, &protected_regex()),
        _ => {}
    }
}

/// An equivalent pattern, if this one would match NULL, or become a `LIKE` with an unescaped backslash.
pub(crate) fn regex(pattern: &str) -> Option<String> {
    let may_match_backslash = [r"\\", r"\x", r"\u", r"\U"].iter().any(|escape| pattern.contains(escape));
    (may_match_backslash || pattern == ".*").then(|| format!("({pattern})"))
}
