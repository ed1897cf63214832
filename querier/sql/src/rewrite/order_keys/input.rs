//! Decides whether an expression of `ORDER BY` can be computed from the rows or groups that a select list reads.

use std::{collections::HashSet, ops::ControlFlow};

use datafusion::{
    common::DFSchema,
    error::DataFusionError,
    execution::SessionState,
    logical_expr::{
        ExprSchemable,
        sqlparser::ast::{
            Expr, ExprWithAlias, GroupByExpr, Ident, Query, Select, SelectItem, Visit, Visitor,
        },
    },
};

use super::{column_name, new_name, normal};
use crate::{
    rewrite::{
        AGGREGATES, Aliases, rewrite,
        using::tables::{Schemas, factors_of, has_keys, place_of},
    },
    syntax::{folded, unqualified},
    walk::{visit, visit_expressions, visit_expressions_mut},
};

pub(super) struct Input<'a> {
    state: &'a SessionState,
    schema: DFSchema,
    aliases: HashSet<String>,
    /// The aliases that name no column of the input, or several.
    absent: HashSet<String>,
    /// The keys of `GROUP BY`, if the select list reads groups.
    groups: Option<Vec<Expr>>,
}

impl<'a> Input<'a> {
    pub(super) fn of(select: &mut Select, schemas: &Schemas, state: &'a SessionState) -> Self {
        let mut schema = DFSchema::empty();
        for factor in select.from.iter_mut().flat_map(factors_of) {
            if let Some(columns) = place_of(factor).and_then(|place| schemas.get(&place)) {
                schema.merge(columns);
            }
        }
        let aliases: HashSet<_> = select.projection.iter().filter_map(new_name).collect();
        let merges_keys = select.from.iter().any(has_keys);
        let is_absent = |name: &&String| {
            let namesakes = schema.fields_with_unqualified_name(name).len();
            namesakes == 0 || (namesakes > 1 && !merges_keys)
        };
        let absent = aliases.iter().filter(is_absent).cloned().collect();
        let mut input = Self { state, schema, aliases, absent, groups: None };
        if let GroupByExpr::Expressions(keys, _) = &select.group_by
            && (!keys.is_empty() || select.having.is_some() || input.search(&select.projection).has_aggregate)
        {
            input.groups =
                Some(keys.iter().flat_map(|key| input.grouped_by(key, &select.projection)).collect());
        }
        input
    }

    pub(super) fn supplies(&self, key: &Expr) -> bool {
        let find_absent = |part: &Expr| match part {
            Expr::Identifier(name) if self.absent.contains(&folded(name)) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        };
        let found = self.search(&without_tables(key));
        visit_expressions(key, find_absent).is_continue()
            && !(self.groups.is_some() && found.has_ungrouped_name)
            && (found.has_subquery || self.has_types_for(key))
    }

    /// The expressions that a key of `GROUP BY` stands for.
    fn grouped_by(&self, key: &Expr, items: &[SelectItem]) -> Vec<Expr> {
        let item = match key {
            Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
                return sets.iter().flatten().flat_map(|key| self.grouped_by(key, items)).collect();
            }
            Expr::Identifier(name) if self.absent.contains(&folded(name)) => {
                items.iter().find(|item| new_name(item) == Some(folded(name)))
            }
            Expr::Value(position) => {
                position.to_string().parse().ok().and_then(|n: usize| items.get(n.checked_sub(1)?))
            }
            _ => None,
        };
        match item {
            Some(SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) => {
                vec![without_tables(expr)]
            }
            _ => vec![without_tables(key)],
        }
    }

    /// In `SELECT code::int AS code … ORDER BY abs(code)`, only the alias is a number.
    fn has_types_for(&self, key: &Expr) -> bool {
        let mut expr = key.clone();
        // The statement itself reports such an error.
        let _ = rewrite(&mut expr, &Schemas::new(), Aliases::AsWritten);
        let planned =
            self.state.create_logical_expr_from_sql_expr(ExprWithAlias { expr, alias: None }, &self.schema);
        match planned.and_then(|expr| expr.to_field(&self.schema)) {
            Ok(_) => true,
            // The name may be the key of a join, or belong to an enclosing query.
            Err(error) => matches!(error.find_root(), DataFusionError::SchemaError(..)),
        }
    }

    fn search(&self, tree: &impl Visit) -> Found {
        let mut search =
            Search { input: self, open_subqueries: 0, grouped_depth: 0, found: Found::default() };
        let _ = visit(tree, &mut search);
        search.found
    }

    fn is_aggregate(&self, expr: &Expr) -> bool {
        let Expr::Function(call) = expr else { return false };
        let name = unqualified(&call.name);
        call.over.is_none()
            && (self.state.aggregate_functions().contains_key(&name) || AGGREGATES.contains(&&*name))
    }
}

fn without_tables(expr: &Expr) -> Expr {
    let mut expr = normal(expr);
    let _ = visit_expressions_mut(&mut expr, |part| {
        if let Expr::CompoundIdentifier(parts) = part
            && let Some(name) = parts.pop()
        {
            *part = Expr::Identifier(name);
        }
        if let Expr::Identifier(name) = part {
            *name = Ident::with_quote('"', &name.value);
        }
        ControlFlow::<()>::Continue(())
    });
    expr
}

#[derive(Default)]
struct Found {
    has_aggregate: bool,
    has_subquery: bool,
    /// Whether the name of an alias is outside of all aggregates and keys of groups.
    has_ungrouped_name: bool,
}

struct Search<'a> {
    input: &'a Input<'a>,
    open_subqueries: usize,
    /// The open expressions within an aggregate or the key of a group.
    grouped_depth: usize,
    found: Found,
}

impl Visitor for Search<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.open_subqueries += 1;
        self.found.has_subquery = true;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.open_subqueries -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let is_aggregate = self.open_subqueries == 0 && self.input.is_aggregate(expr);
        self.found.has_aggregate |= is_aggregate;
        if self.grouped_depth > 0 || is_aggregate || self.input.groups.iter().flatten().any(|key| key == expr)
        {
            self.grouped_depth += 1;
        } else if let Some(name) = column_name(expr) {
            self.found.has_ungrouped_name |= self.input.aliases.contains(&name);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.grouped_depth = self.grouped_depth.saturating_sub(1);
        ControlFlow::Continue(())
    }
}
