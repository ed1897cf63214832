//! `ANY` and `ALL` over arrays. DataFusion's `ANY` ignores NULL elements, and neither works with `LIKE`.

use std::collections::HashSet;

use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator as Op, Expr, Function, FunctionArguments, JoinConstraint, Select,
};

use super::using::tables::constraints_of;
use crate::{
    arrays::{self, Literals},
    error::PgError,
    syntax::{becomes_list, positional, take, template, unqualified},
};

/// The addresses of the `ANY`s in `WHERE` and `ON` for which unknown has the effect of false. They keep DataFusion's cheaper form.
#[derive(Default)]
pub(super) struct Conditions(HashSet<*const Expr>);

impl Conditions {
    pub(super) fn note(&mut self, select: &Select) {
        let mut pending = Vec::from_iter(&select.selection);
        for constraint in select.from.iter().flat_map(constraints_of) {
            if let JoinConstraint::On(condition) = constraint {
                pending.push(condition);
            }
        }
        while let Some(test) = pending.pop() {
            match test {
                Expr::BinaryOp { left, op: Op::And | Op::Or, right } => pending.extend([&**left, &**right]),
                Expr::Nested(inner) => pending.push(inner),
                Expr::AnyOp { .. } => drop(self.0.insert(test)),
                _ => {}
            }
        }
    }
}

/// Returns whether the expression has changed.
pub(super) fn rewrite(
    expr: &mut Expr,
    conditions: &mut Conditions,
    literals: &mut Literals,
) -> Result<bool, PgError> {
    let is_condition = conditions.0.remove(&(&raw const *expr));
    let ignores_case = matches!(expr, Expr::ILike { .. });
    *expr = match expr {
        Expr::AnyOp { compare_op: Op::Eq, left, right, .. } if becomes_list(left, right) => return Ok(false),
        Expr::AnyOp { left, compare_op, right, .. }
            if !is_condition && !matches!(**right, Expr::Subquery(_)) =>
        {
            let Some(opposite) = opposite(compare_op) else { return Ok(false) };
            template(&format!("NOT ($1 {opposite} ALL ($2))"), [take(left), take(right)])?
        }
        Expr::Like { negated, any, expr: text, pattern, escape_char: None }
        | Expr::ILike { negated, any, expr: text, pattern, escape_char: None } => {
            let Some(patterns) = (if *any { Some(take(pattern)) } else { take_operand_of_all(pattern) })
            else {
                return Ok(false);
            };
            let patterns = match (literals.items(&patterns)?, patterns) {
                (Some(items), _) => arrays::array(items),
                (None, Expr::Subquery(rows)) => arrays::of_rows(&rows)?,
                (None, list) => list,
            };
            let sql = match any {
                true => format!("like_any($1, $2, {ignores_case}, {negated})"),
                false => format!("NOT like_any($1, $2, {ignores_case}, {})", !*negated),
            };
            template(&sql, [take(text), patterns])?
        }
        _ => return Ok(false),
    };
    Ok(true)
}

/// After `LIKE`, the parser takes `ALL (…)` for a call.
fn take_operand_of_all(pattern: &mut Expr) -> Option<Expr> {
    match pattern {
        Expr::Function(Function { name, args: FunctionArguments::List(list), .. })
            if unqualified(name) == "all" && list.args.len() == 1 =>
        {
            positional(&mut list.args).pop().map(take)
        }
        _ => None,
    }
}

fn opposite(op: &Op) -> Option<Op> {
    Some(match op {
        Op::Eq => Op::NotEq,
        Op::NotEq => Op::Eq,
        Op::Lt => Op::GtEq,
        Op::LtEq => Op::Gt,
        Op::Gt => Op::LtEq,
        Op::GtEq => Op::Lt,
        _ => return None,
    })
}
