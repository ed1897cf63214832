//! Reports the metrics that a statement picks after a scan of all samples, as with `name = 'a' OR name = 'b'`, `CASE` or a join.
//!
//! Such a scan counts as no read (ADR 45), so every string of the statement is taken for a pattern of names.

use std::collections::BTreeSet;

use datafusion::{
    common::tree_node::{TreeNode, TreeNodeRecursion::Continue},
    datasource::source_as_provider,
    logical_expr::{Expr, LogicalPlan, Operator},
};
use sextant_model::{METRIC_NAME, MatchOp, Matcher};

use super::{filters::like_to_regex, tables::SeriesTable};

/// These keep the regular expression of a selector small.
const STRING_BYTES_MAX: usize = 1024;
const PATTERNS_PER_SELECTOR: usize = 50;

pub(super) fn note(plan: &LogicalPlan) {
    let mut scans = Vec::new();
    // No visitor here fails.
    let _ = plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Ok(provider) = source_as_provider(&scan.source)
            && let Some(table) = provider.downcast_ref::<SeriesTable>()
        {
            scans.extend(table.unfiltered(&scan.filters));
        }
        Ok(Continue)
    });
    let Some((dataset, mut selection)) = scans.pop() else { return };
    for (_, other) in scans {
        selection.start = selection.start.min(other.start);
        selection.end = selection.end.max(other.end);
    }
    let (mut likes, mut searches) = (BTreeSet::new(), BTreeSet::new());
    let mut visit = |expr: &Expr| {
        likes.extend(string(expr).map(like_to_regex));
        searches.extend(searched(expr).map(|regex| format!(".*(?:{regex}).*")));
        Ok(Continue)
    };
    let _ = plan.apply_with_subqueries(|node| node.apply_expressions(|expr| expr.apply(&mut visit)));
    let likes = Vec::from_iter(likes);
    for pattern in likes.chunks(PATTERNS_PER_SELECTOR).map(|some| some.join("|")).chain(searches) {
        if let Ok(matcher) = Matcher::new(METRIC_NAME, MatchOp::Regex, format!("(?i:{pattern})")) {
            selection.matchers = vec![matcher];
            dataset.note_read(&selection);
        }
    }
}

/// A literal that could be a part of a name.
fn string(expr: &Expr) -> Option<&str> {
    let text = expr.as_literal()?.try_as_str()??;
    (text.len() <= STRING_BYTES_MAX && text.contains(char::is_alphanumeric)).then_some(text)
}

/// What an operator or a function searches for in the column `name`.
fn searched(expr: &Expr) -> Option<&str> {
    let (subject, pattern) = match expr {
        Expr::BinaryExpr(binary) if matches!(binary.op, Operator::RegexMatch | Operator::RegexIMatch) => {
            (&*binary.left, &*binary.right)
        }
        Expr::ScalarFunction(call) => (call.args.first()?, call.args.get(1)?),
        _ => return None,
    };
    string(pattern).filter(|_| subject.column_refs().iter().any(|column| column.name == "name"))
}
