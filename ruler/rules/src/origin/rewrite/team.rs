//! Lets the rules of a team's object match their recorded aggregates, which are stored with a namespace and a scope.
//!
//! These labels are removed only where the other operand cannot have them. Elsewhere they keep the series of an earlier scope apart.

use sextant_model::{SCOPE_LABEL, place::Part};
use sextant_promql::{AggregateOp, BinaryExpr, BinaryOp, Cardinality, Expr};

use super::{function, label_replace, parse};

const NAMESPACE: &str = Part::Namespace.label();

pub(in crate::origin) fn for_team(text: &str) -> Result<String, String> {
    let mut expr = parse(text)?;
    rewrite(&mut expr)?;
    Ok(expr.to_string())
}

/// Returns whether the result can have the added labels.
fn rewrite(expr: &mut Expr) -> Result<bool, String> {
    if let Expr::Binary(binary) = expr {
        return rewrite_binary(binary);
    }
    let mut has_added = false;
    for child in expr.children_mut() {
        has_added |= rewrite(child)?;
    }
    Ok(match &*expr {
        Expr::VectorSelector(_) | Expr::MatrixSelector(_) => true,
        Expr::Aggregate(aggregate) if !keeps_labels(aggregate.op) => {
            if has_added && aggregate.without && aggregate.grouping.iter().any(|name| name == NAMESPACE) {
                remove_added(expr)?;
                return Ok(false);
            }
            has_added && aggregate.without
        }
        other => has_added && !matches!(function(other), "absent" | "absent_over_time" | "scalar"),
    })
}

fn rewrite_binary(binary: &mut BinaryExpr) -> Result<bool, String> {
    let (left, right) = (rewrite(&mut binary.lhs)?, rewrite(&mut binary.rhs)?);
    let Some(matching) = &binary.matching else { return Ok(left || right) };
    if matching.on && binary.op != BinaryOp::Or {
        return Ok(match matching.card {
            Cardinality::OneToOne => false,
            Cardinality::OneToMany => right,
            Cardinality::ManyToOne | Cardinality::ManyToMany => left,
        });
    }
    // With `ignoring (namespace)`, a rule compares each namespace to a recorded total.
    let keeps_added = left && right && !matching.labels.iter().any(|name| name == NAMESPACE);
    for (operand, has_added) in [(&mut binary.lhs, left), (&mut binary.rhs, right)] {
        if has_added && !keeps_added {
            remove_added(operand)?;
        }
    }
    Ok(keeps_added)
}

pub(super) fn keeps_labels(op: AggregateOp) -> bool {
    matches!(op, AggregateOp::Topk | AggregateOp::Bottomk | AggregateOp::Limitk | AggregateOp::LimitRatio)
}

/// A series without a scope has its own namespace, which stays.
fn remove_added(expr: &mut Expr) -> Result<(), String> {
    let remove = |text: String, name| label_replace(&text, [name, "", SCOPE_LABEL, ".+"]);
    *expr = parse(&[NAMESPACE, SCOPE_LABEL].into_iter().fold(expr.to_string(), remove))?;
    Ok(())
}
