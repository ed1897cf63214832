//! The merged columns of joins with `USING`. DataFusion reads them from one side, where they may be padded with NULL, and merges only two.
//! In `WHERE` and `ON`, it finds them ambiguous.

mod joins;
pub(crate) mod tables;

use std::{collections::HashSet, mem::take};

use datafusion::logical_expr::sqlparser::ast::{
    Distinct, ExcludeSelectItem, Expr, Ident, ObjectName, OrderBy, OrderByKind, Query, ReplaceSelectElement,
    ReplaceSelectItem, Select, SelectItem, SelectItemQualifiedWildcardKind, WildcardAdditionalOptions,
};

use self::{
    joins::{Joined, Key, Merger, merged, refusal},
    tables::{Schemas, columns_at, has_keys, is_part, wildcard_table},
};
use super::{
    Aliases, Meanings,
    order_keys::{mentions, normal, select_of},
};
use crate::{error::PgError, syntax::folded};

impl Key {
    /// The table from which DataFusion's `*` takes the key.
    fn in_wildcard(&self) -> Option<&Ident> {
        self.tables.iter().min_by_key(|table| folded(table))
    }

    /// Turns `table.name AS name` into `table.name`.
    fn remove_aliases(&self, name: &str, items: &mut [SelectItem]) {
        for item in items {
            if let SelectItem::ExprWithAlias { expr: Expr::CompoundIdentifier(parts), alias } = item
                && let [table, column] = &parts[..]
                && [&*alias, column].iter().all(|own| folded(own) == name)
                && self.tables.iter().any(|own| folded(own) == folded(table))
            {
                *item = SelectItem::UnnamedExpr(Expr::CompoundIdentifier(take(parts)));
            }
        }
    }

    /// The table whose own column is the only one of this name in the result.
    fn shown_by(&self, name: &str, items: &[SelectItem]) -> Option<&Ident> {
        let table_of = |item: &SelectItem| match item {
            SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => match &parts[..] {
                [table, column] if folded(column) == name => Some(folded(table)),
                _ => None,
            },
            SelectItem::QualifiedWildcard(_, options) if options.to_string().is_empty() => {
                wildcard_table(item)
            }
            _ => None,
        };
        let shown = Vec::from_iter(items.iter().filter_map(table_of));
        let mut tables = self.tables.iter().filter(|table| shown.contains(&folded(table)));
        tables.next().filter(|_| tables.next().is_none())
    }
}

/// Notes what the keys stand for. Returns whether the statement changes. In a subquery, DataFusion would take any key from the outer row.
pub(super) fn merge(
    select: &mut Select,
    is_subquery: bool,
    aliases: Aliases,
    schemas: &Schemas,
    meanings: &mut Meanings,
) -> Result<bool, PgError> {
    if !select.from.iter().any(has_keys) {
        return Ok(false);
    }
    let wildcards = select.projection.iter().filter(|item| matches!(item, SelectItem::Wildcard(_)));
    let wildcards = Vec::from_iter(wildcards.map(ToString::to_string));
    let merger = Merger {
        schemas,
        may_unmerge: wildcards.iter().all(|text| text == "*"),
        has_wildcard: !wildcards.is_empty(),
    };
    let parts = select.from.iter_mut().map(|table| merger.joins(table)).collect::<Result<Vec<_>, _>>()?;
    let is_unmerged = parts.iter().any(|part| part.is_unmerged);
    let mut has_changed = parts.iter().any(|part| part.has_new_condition);
    if let Some(condition) = &mut select.selection {
        has_changed |= merger.qualify(condition, &Vec::from_iter(&parts))?;
    }
    for part in &parts {
        for (name, key) in &part.keys {
            let mut is_padded = part.has_right_join;
            // A plain name is read from the left, but `*` may take the right.
            if key.has_left_join && merger.has_wildcard && !is_padded && !is_unmerged {
                let takes_right = key.in_wildcard() != key.sources.first();
                // `REPLACE` cannot tell columns of one name apart, and drops the qualifier.
                is_padded = (takes_right || aliases == Aliases::Added)
                    && !parts.iter().any(|part| merger.has_namesake(part, name, key));
                if !is_padded && takes_right {
                    let refusal = PgError::unsupported(format!(
                        "* over this outer join and another column named {name}"
                    ));
                    return Err(refusal.with_hint("List the columns, or use ON."));
                }
            }
            // An expression of `ORDER BY` would read that column of the result.
            let shows_padded = key.has_left_join
                && key.shown_by(name, &select.projection).is_some_and(|table| !key.sources.contains(table));
            if !(is_padded || shows_padded || key.sources.len() > 1 || is_unmerged || is_subquery) {
                continue;
            }
            let expr = merged(name, &key.sources)?;
            for item in select.projection.iter_mut().filter(|_| is_padded) {
                if let SelectItem::Wildcard(options) = item {
                    replace(options, name, expr.clone());
                }
            }
            meanings.insert(name.clone(), expr);
        }
    }
    if is_unmerged {
        for item in take(&mut select.projection) {
            let is_wildcard = matches!(item, SelectItem::Wildcard(_));
            select.projection.extend(if is_wildcard { expand(&parts, schemas)? } else { vec![item] });
        }
    }
    Ok(has_changed || !meanings.is_empty())
}

/// A lone name in `ORDER BY` or `DISTINCT ON` means the column of the result, which may be one side's instead of the merged key.
pub(super) fn order_by_result(query: &mut Query, schemas: &Schemas) {
    let Some(select) = select_of(&mut query.body) else { return };
    let mut order = match &mut select.distinct {
        Some(Distinct::On(groups)) => Vec::from_iter(groups),
        _ => Vec::new(),
    };
    let has_groups = !order.is_empty();
    if let Some(OrderBy { kind: OrderByKind::Expressions(items), .. }) = &mut query.order_by {
        order.extend(items.iter_mut().map(|item| &mut item.expr));
    }
    if order.is_empty() || !select.from.iter().any(has_keys) {
        return;
    }
    let merger = Merger { schemas, may_unmerge: true, has_wildcard: false };
    let mut from = select.from.clone();
    let parts = from.iter_mut().filter_map(|table| merger.joins(table).ok());
    for (name, key) in parts.flat_map(|part| part.keys) {
        let is_lone = |expr: &Expr| matches!(normal(expr), Expr::Identifier(own) if own.value == name);
        let names = HashSet::from([name.clone()]);
        if has_groups || order.iter().any(|expr| !is_lone(expr) && mentions(expr, &names)) {
            // As an alias, the name would hide the key in expressions too.
            key.remove_aliases(&name, &mut select.projection);
        }
        let Some(table) = key.shown_by(&name, &select.projection) else { continue };
        for expr in order.iter_mut().filter(|expr| is_lone(expr)) {
            **expr = Expr::CompoundIdentifier(vec![table.clone(), Ident::with_quote('"', &name)]);
        }
    }
}

/// `*` as a wildcard for each table, with each key once and where DataFusion puts it.
fn expand(parts: &[Joined], schemas: &Schemas) -> Result<Vec<SelectItem>, PgError> {
    let (mut items, mut listed) = (Vec::new(), HashSet::new());
    for part in parts {
        for table in &part.tables {
            let table = table.as_ref().ok_or_else(refusal)?;
            if !schemas.get(&table.span).is_some_and(|schema| is_part(&table.value, schema)) {
                items.push(wildcard(part, table)?);
            } else if listed.insert(table.span) {
                for (table, name) in columns_at(table.span, schemas) {
                    items.extend(column(part, table, name)?);
                }
            }
        }
    }
    Ok(items)
}

fn wildcard(part: &Joined, table: &Ident) -> Result<SelectItem, PgError> {
    let (mut options, mut excluded) = (WildcardAdditionalOptions::default(), Vec::new());
    for (name, key) in part.keys.iter().filter(|(_, key)| key.tables.contains(table)) {
        if key.in_wildcard() == Some(table) {
            replace(&mut options, name, merged(name, &key.sources)?);
        } else {
            excluded.push(ObjectName::from(vec![Ident::with_quote('"', name)]));
        }
    }
    options.opt_exclude = (!excluded.is_empty()).then_some(ExcludeSelectItem::Multiple(excluded));
    Ok(SelectItem::QualifiedWildcard(
        SelectItemQualifiedWildcardKind::ObjectName(vec![table.clone()].into()),
        options,
    ))
}

/// What `*` shows for a column.
fn column(part: &Joined, table: Ident, name: &str) -> Result<Option<SelectItem>, PgError> {
    let own = Ident::with_quote('"', name);
    Ok(Some(match part.keys.get(name).filter(|key| key.tables.contains(&table)) {
        Some(key) if key.in_wildcard() != Some(&table) => return Ok(None),
        Some(key) => SelectItem::ExprWithAlias { expr: merged(name, &key.sources)?, alias: own },
        None if table.value.is_empty() => SelectItem::UnnamedExpr(Expr::Identifier(own)),
        None => SelectItem::UnnamedExpr(Expr::CompoundIdentifier(vec![table, own])),
    }))
}

fn replace(options: &mut WildcardAdditionalOptions, name: &str, expr: Expr) {
    let element = ReplaceSelectElement { expr, column_name: Ident::new(name), as_keyword: true };
    options.opt_replace.get_or_insert(ReplaceSelectItem { items: Vec::new() }).items.push(Box::new(element));
}
