//! A set of clusters, and the expression that gives exactly their part of a result.

use sextant_model::{Labels, MatchOp, Matcher};
use sextant_promql::{BinaryOp, Expr, parse_expr, selectors};
use sextant_rules::CLUSTER_LABEL;

/// Both lists are sorted. Series without a cluster belong to the open share.
#[derive(Clone)]
pub(super) struct Share {
    pub listed: Vec<String>,
    /// If present, the share is *open*: it has all clusters but these.
    pub excluded: Option<Vec<String>>,
}

impl Share {
    pub fn is_all(&self) -> bool {
        self.excluded.as_ref().is_some_and(Vec::is_empty)
    }

    fn names(&self) -> &[String] {
        self.excluded.as_ref().unwrap_or(&self.listed)
    }

    pub fn contains(&self, labels: &Labels) -> bool {
        let cluster = labels.get(CLUSTER_LABEL).unwrap_or_default();
        self.names().binary_search_by(|name| name.as_str().cmp(cluster)).is_ok() != self.excluded.is_some()
    }

    /// `None` for a single cluster, and for the unlisted ones.
    pub fn halves(&self) -> Option<[Self; 2]> {
        if self.listed.len() + usize::from(self.excluded.is_some()) < 2 {
            return None;
        }
        let mut first = self.clone();
        let listed = first.listed.split_off(self.listed.len() / 2);
        if let Some(excluded) = &mut first.excluded {
            excluded.extend_from_slice(&listed);
            excluded.sort();
        }
        Some([first, Self { listed, excluded: None }])
    }

    /// `None` if the result of one cluster may depend on the series of another.
    pub fn restrict(&self, text: &str) -> Option<String> {
        if self.is_all() {
            return Some(text.to_owned());
        }
        // A hyphen needs no escape, and a list without escapes is matched without a regular expression.
        let pattern = Vec::from_iter(self.names().iter().map(|name| regex::escape(name).replace(r"\-", "-")));
        let op = if self.excluded.is_some() { MatchOp::NotRegex } else { MatchOp::Regex };
        let mut expr = parse_expr(text).ok()?;
        push_down(&mut expr, &Matcher::new(CLUSTER_LABEL, op, pattern.join("|")).ok()?)
            .then(|| expr.to_string())
    }
}

/// Moves a filter on the result of an expression into its selectors. Returns whether that is equivalent.
fn push_down(expr: &mut Expr, matcher: &Matcher) -> bool {
    let label = &matcher.name;
    let is_label =
        |arg: &Expr| matches!(arg.unwrap_parens(), Expr::StringLiteral(text) if text.val == *label);
    let keeps_label = match expr {
        Expr::VectorSelector(vector) => {
            vector.matchers.push(matcher.clone());
            true
        }
        Expr::MatrixSelector(matrix) => {
            matrix.selector.matchers.push(matcher.clone());
            true
        }
        Expr::Aggregate(aggregate) => {
            aggregate.grouping.contains(label) != aggregate.without && !aggregate.param.iter().any(is_label)
        }
        // A constant only filters by the other labels.
        Expr::Binary(binary)
            if matches!(binary.op, BinaryOp::And | BinaryOp::Unless) && selectors(&binary.rhs).is_empty() =>
        {
            true
        }
        Expr::Binary(binary) => binary.matching.as_ref().is_none_or(|by| by.labels.contains(label) == by.on),
        Expr::Call(call) => match (call.func.name, &mut call.args[..]) {
            // The service graph has its clusters in other labels.
            ("label_join", [input, target, _, Expr::StringLiteral(source)]) if is_label(target) => {
                let mut matcher = matcher.clone();
                matcher.name.clone_from(&source.val);
                return push_down(input, &matcher);
            }
            ("label_join" | "label_replace", [_, target, ..]) => !is_label(target),
            (name, _) => !["absent", "absent_over_time", "scalar", "info"].contains(&name),
        },
        _ => true,
    };
    keeps_label && expr.children_mut().into_iter().all(|child| push_down(child, matcher))
}

#[cfg(test)]
mod tests {
    use sextant_proto::QueryLanguage;
    use sextant_rules::parse_file;

    use super::*;
    use crate::tests::PACK;

    #[test]
    fn every_built_in_rule_can_be_divided_but_no_expression_that_mixes_clusters() {
        let share = Share { listed: vec!["a".to_owned()], excluded: None };
        let table = sextant_sources::Table::default();
        let files = sextant_rule_pack::files(&table, &table.markers());
        let of_all_rows =
            files.iter().flat_map(|(name, text)| parse_file(name, text, QueryLanguage::PromQl).unwrap());
        for group in PACK.iter().cloned().chain(of_all_rows) {
            for rule in &group.rules {
                assert!(share.restrict(&rule.expr).is_some(), "{}", rule.name);
                assert!(!group.labels_of(rule).contains_key(CLUSTER_LABEL), "{}", rule.name);
            }
        }
        for text in [
            "sum(a)",
            "sum without (cluster) (a)",
            "a and on (pod) b",
            "a / ignoring (cluster) b",
            "a > scalar(b)",
            "absent(a)",
            r#"label_replace(a, "cluster", "x", "", "")"#,
        ] {
            assert_eq!(share.restrict(text), None, "{text}");
        }
    }
}
