//! Inside an expression of `ORDER BY`, a name means the input column. DataFusion prefers an alias of that name.

mod input;

use std::{collections::HashSet, mem::replace, ops::ControlFlow};

use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{
        Distinct, ExcludeSelectItem, Expr, GroupByExpr, Ident, OrderBy, OrderByKind, PipeOperator, Query,
        Select, SelectItem, SetExpr, Statement, VisitorMut, WildcardAdditionalOptions,
    },
};

use self::input::Input;
use super::using::tables::{Schemas, has_keys};
use crate::{
    syntax::{folded, take, unqualified},
    walk::{visit_expressions, visit_expressions_mut, visit_mut},
};

/// Starts the alias of an item that had none.
pub(crate) const UNNAMED: &str = "__item_";

/// Removes each `ORDER BY` in which a name may mean an alias or an input column. Returns whether there was one.
pub(crate) fn remove_ambiguous(statement: &mut Statement) -> bool {
    let mut has_removed = false;
    let mut remove = |query: &mut Query| {
        if ambiguous_keys(query).is_some() {
            query.order_by = None;
            has_removed = true;
        }
    };
    let _ = visit_mut(statement, &mut Queries(&mut remove));
    has_removed
}

/// Moves the ambiguous keys that the input can supply into hidden items of the select list, where only the input is visible.
/// In the other keys, a name means the alias, as in DuckDB.
pub(crate) fn hoist(statement: &mut Statement, schemas: &Schemas, state: &SessionState) {
    let mut resolve = |query: &mut Query| {
        let Some((select, mut keys)) = ambiguous_keys(query) else { return };
        let input = Input::of(select, schemas, state);
        keys.retain(|key| input.supplies(key));
        if !keys.is_empty() {
            let shown = select.projection.len();
            let hidden = keys.into_iter().map(|key| hide(key, select)).collect();
            let exprs = shown_items(select, shown, hidden);
            query.pipe_operators.insert(0, PipeOperator::Select { exprs });
        }
    };
    let _ = visit_mut(statement, &mut Queries(&mut resolve));
}

struct Queries<'a>(&'a mut dyn FnMut(&mut Query));

impl VisitorMut for Queries<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.0(query);
        ControlFlow::Continue(())
    }
}

fn ambiguous_keys(query: &mut Query) -> Option<(&mut Select, Vec<&mut Expr>)> {
    let select = select_of(&mut query.body)?;
    let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = &mut query.order_by else { return None };
    let aliases = HashSet::from_iter(select.projection.iter().filter_map(new_name));
    let mut keys = Vec::from_iter(keys.iter_mut().map(|key| &mut key.expr));
    keys.retain(|key| {
        mentions(key, &aliases) && !matches!(normal(key), Expr::Identifier(_)) && keeps_rows(select, key)
    });
    (!keys.is_empty()).then_some((select, keys))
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

/// Without parentheses, and with one spelling of each column and function.
pub(super) fn normal(expr: &Expr) -> Expr {
    let mut expr = expr.clone();
    let _ = visit_expressions_mut(&mut expr, |part| {
        match part {
            Expr::Nested(inner) => *part = take(inner),
            Expr::Identifier(name) => *name = Ident::new(folded(name)),
            Expr::CompoundIdentifier(parts) => {
                *parts = parts.iter().map(|name| Ident::new(folded(name))).collect()
            }
            Expr::Function(call) => call.name = vec![Ident::new(unqualified(&call.name))].into(),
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

/// Adds the item, and returns its alias.
fn hide(key: &mut Expr, select: &mut Select) -> Ident {
    let alias = Ident::new(format!("__order_{}", select.projection.len()));
    let expr = replace(key, Expr::Identifier(alias.clone()));
    if let Some(Distinct::On(groups)) = &mut select.distinct {
        groups
            .iter_mut()
            .filter(|group| normal(group) == normal(&expr))
            .for_each(|group| *group = key.clone());
    }
    select.projection.push(SelectItem::ExprWithAlias { expr, alias: alias.clone() });
    alias
}

/// Selects the first `shown` items again after the sort.
fn shown_items(select: &mut Select, shown: usize, hidden: Vec<Ident>) -> Vec<SelectItem> {
    let has_wildcard = select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_)));
    if has_wildcard || !select.from.iter().any(has_keys) {
        let hidden = hidden.into_iter().map(|alias| vec![alias].into()).collect();
        let opt_exclude = Some(ExcludeSelectItem::Multiple(hidden));
        return vec![SelectItem::Wildcard(WildcardAdditionalOptions { opt_exclude, ..Default::default() })];
    }
    // A wildcard would merge the keys of the join.
    let by_name = |(position, item): (usize, &mut SelectItem)| match item {
        SelectItem::UnnamedExpr(expr) if column_name(&normal(expr)).is_none() => {
            let alias = Ident::new(format!("{UNNAMED}{position}"));
            *item = SelectItem::ExprWithAlias { expr: take(expr), alias: alias.clone() };
            SelectItem::UnnamedExpr(Expr::Identifier(alias))
        }
        SelectItem::ExprWithAlias { alias, .. } => SelectItem::UnnamedExpr(Expr::Identifier(alias.clone())),
        SelectItem::QualifiedWildcard(table, _) => {
            SelectItem::QualifiedWildcard(table.clone(), Default::default())
        }
        column => column.clone(),
    };
    select.projection[..shown].iter_mut().enumerate().map(by_name).collect()
}
