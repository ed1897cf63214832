//! DataFusion identifies an expression by a name that it derives, and rejects a statement in which such names collide.

use std::{collections::HashSet, ops::ControlFlow};

use datafusion::logical_expr::sqlparser::ast::{
    Expr, Ident, ObjectNamePart, Select, SelectItem, SetExpr, Statement, TableFactor, VisitorMut,
};

use crate::{
    functions::scalars::TYPED,
    syntax::{folded, string, take, template},
    walk::{visit_expressions_mut, visit_mut},
};

const NAME_CHARS_MAX: usize = 200;

/// Names each computed or repeated item of a select list by its text.
pub(crate) fn of_items(statement: &mut Statement) {
    let _ = visit_mut(statement, &mut Items);
}

struct Items;

impl VisitorMut for Items {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let mut seen = HashSet::new();
        for (position, item) in (1..).zip(&mut select.projection) {
            let SelectItem::UnnamedExpr(expr) = item else { continue };
            let mut name = format!("{:.NAME_CHARS_MAX$}", expr.to_string());
            if !seen.insert(name.clone()) {
                name = format!("{name}_{position}");
            } else if is_column(expr) {
                continue;
            }
            *item = SelectItem::ExprWithAlias { expr: take(expr), alias: Ident::with_quote('"', name) };
        }
        ControlFlow::Continue(())
    }
}

/// Set operations find columns by their names alone, so `a.x` collides with `b.x`. Returns whether one was renamed.
pub(crate) fn of_operands(body: &mut SetExpr) -> bool {
    let SetExpr::SetOperation { left, right, .. } = body else { return false };
    let mut has_renamed = false;
    for operand in [left, right] {
        has_renamed |= of_operands(operand);
        let SetExpr::Select(select) = &mut **operand else { continue };
        let mut seen = HashSet::new();
        for (position, item) in (1..).zip(&mut select.projection) {
            if let SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) = item
                && let Some(name) = parts.last().and_then(|name| seen.replace(folded(name)))
            {
                let alias = Ident::with_quote('"', format!("{name}_{position}"));
                *item = SelectItem::ExprWithAlias { expr: Expr::CompoundIdentifier(parts.clone()), alias };
                has_renamed = true;
            }
        }
    }
    has_renamed
}

/// DataFusion looks up a table function as it is spelled, even with its quotes.
pub(crate) fn fold_function_name(relation: &mut TableFactor) {
    if let TableFactor::Table { name, args: Some(_), .. } = relation
        && let [ObjectNamePart::Identifier(name)] = &mut name.0[..]
    {
        *name = Ident::with_span(name.span, folded(name));
    }
}

fn is_column(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_column(inner),
        _ => matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_)),
    }
}

/// A cast has the name of its operand, so `sum(x)` collides with `sum(x::int)`. Returns whether there is one.
pub(crate) fn of_casts(statement: &mut Statement) -> bool {
    let mut has_casts = false;
    let _ = visit_expressions_mut(statement, |expr| {
        if let Expr::Cast { data_type, expr: operand, .. } = expr
            // Marking each cast of a chain would double its depth.
            && !matches!(&**operand, Expr::Cast { .. })
            && !matches!(&**operand, Expr::Function(call) if call.name.to_string() == TYPED)
            && let Ok(marked) = template(&format!("{TYPED}($2, $1)"), [string(data_type.to_string()), expr.clone()])
        {
            (*expr, has_casts) = (marked, true);
        }
        ControlFlow::<()>::Continue(())
    });
    has_casts
}
