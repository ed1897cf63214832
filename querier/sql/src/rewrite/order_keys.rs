//! Inside an expression of `ORDER BY`, a name means the input column. DataFusion prefers an alias of that name.

use std::{collections::HashSet, mem::replace, ops::ControlFlow};

use datafusion::logical_expr::sqlparser::ast::{
    Distinct, ExcludeSelectItem, Expr, GroupByExpr, Ident, OrderBy, OrderByKind, PipeOperator, Query, Select,
    SelectItem, SetExpr, Statement, VisitorMut, WildcardAdditionalOptions,
};

use crate::{
    syntax::{folded, take},
    walk::{visit_expressions, visit_expressions_mut, visit_mut},
};

/// Moves one key that mentions an alias into a hidden item of its select list, where only the input is visible.
/// It passes over the first `skipped` such keys. Returns whether there was another.
pub(crate) fn hoist(statement: &mut Statement, skipped: usize) -> bool {
    visit_mut(statement, &mut Hoister { skipped }).is_break()
}

struct Hoister {
    skipped: usize,
}

impl VisitorMut for Hoister {
    type Break = ();

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let (Some(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
            (select_of(&mut query.body), &mut query.order_by)
        else {
            return ControlFlow::Continue(());
        };
        let aliases = HashSet::from_iter(select.projection.iter().filter_map(new_name));
        for key in keys.iter_mut().map(|key| &mut key.expr) {
            if !mentions(key, &aliases)
                || matches!(normal(key), Expr::Identifier(_))
                || !keeps_rows(select, key)
            {
                continue;
            }
            if self.skipped == 0 {
                query.pipe_operators.insert(0, hide(key, select));
                return ControlFlow::Break(());
            }
            self.skipped -= 1;
        }
        ControlFlow::Continue(())
    }
}

pub(super) fn select_of(body: &mut SetExpr) -> Option<&mut Select> {
    match body {
        SetExpr::Select(select) => Some(select),
        SetExpr::Query(inner) if inner.order_by.is_none() && inner.limit_clause.is_none() => {
            select_of(&mut inner.body)
        }
        _ => None,
    }
}

fn column_name(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Identifier(name) => Some(folded(name)),
        Expr::CompoundIdentifier(parts) => parts.last().map(folded),
        _ => None,
    }
}

fn new_name(item: &SelectItem) -> Option<String> {
    let SelectItem::ExprWithAlias { expr, alias } = item else { return None };
    Some(folded(alias)).filter(|name| column_name(expr).as_ref() != Some(name))
}

pub(super) fn mentions(key: &Expr, aliases: &HashSet<String>) -> bool {
    let search = |part: &Expr| match column_name(part) {
        Some(name) if aliases.contains(&name) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    visit_expressions(key, search).is_break()
}

/// Without parentheses, and with one spelling of each column.
pub(super) fn normal(expr: &Expr) -> Expr {
    let mut expr = expr.clone();
    let _ = visit_expressions_mut(&mut expr, |part| {
        match part {
            Expr::Nested(inner) => *part = take(inner),
            Expr::Identifier(name) => *name = Ident::new(folded(name)),
            _ => {}
        }
        ControlFlow::<()>::Continue(())
    });
    expr
}

/// Whether the key as a further item would make no further distinct rows or groups.
fn keeps_rows(select: &Select, key: &Expr) -> bool {
    let is_key = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => normal(expr) == normal(key),
        _ => false,
    };
    let items_decide =
        select.distinct == Some(Distinct::Distinct) || matches!(select.group_by, GroupByExpr::All(_));
    !items_decide || select.projection.iter().any(is_key)
}

/// Adds the item, and returns the step that removes it after the sort.
fn hide(key: &mut Expr, select: &mut Select) -> PipeOperator {
    let alias = Ident::new(format!("__order_{}", select.projection.len()));
    let expr = replace(key, Expr::Identifier(alias.clone()));
    if let Some(Distinct::On(groups)) = &mut select.distinct {
        groups
            .iter_mut()
            .filter(|group| normal(group) == normal(&expr))
            .for_each(|group| *group = key.clone());
    }
    select.projection.push(SelectItem::ExprWithAlias { expr, alias: alias.clone() });
    let opt_exclude = Some(ExcludeSelectItem::Multiple(vec![vec![alias].into()]));
    PipeOperator::Select {
        exprs: vec![SelectItem::Wildcard(WildcardAdditionalOptions { opt_exclude, ..Default::default() })],
    }
}
