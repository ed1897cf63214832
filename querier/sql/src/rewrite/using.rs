//! The merged columns of joins with `USING`. DataFusion reads them from one side, where they may be padded with NULL, and merges only two.
//! In `WHERE` and `ON`, it finds them ambiguous.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    mem::take,
    ops::ControlFlow,
};

use datafusion::{
    common::DFSchemaRef,
    logical_expr::sqlparser::{
        ast::{
            Distinct, ExcludeSelectItem, Expr, Ident, JoinConstraint, JoinOperator as Op, ObjectName,
            OrderBy, OrderByKind, Query, ReplaceSelectElement, ReplaceSelectItem, Select, SelectItem,
            SelectItemQualifiedWildcardKind, TableFactor, TableWithJoins, VisitMut, VisitorMut,
            WildcardAdditionalOptions,
        },
        tokenizer::Span,
    },
};

use super::{
    Meanings,
    order_keys::{mentions, normal, select_of},
};
use crate::{
    error::PgError,
    syntax::{folded, template},
};

/// The columns of the relations that were planned so far, by the place of their name in the statement.
pub(crate) type Schemas = HashMap<Span, DFSchemaRef>;

struct Key {
    /// The key is the first value in these tables that is not NULL.
    sources: Vec<Ident>,
    /// All tables that share it.
    tables: Vec<Ident>,
}

impl Key {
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
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), options)
                if options.to_string().is_empty() =>
            {
                table.0.last()?.as_ident().map(folded)
            }
            _ => None,
        };
        let shown = Vec::from_iter(items.iter().filter_map(table_of));
        let mut tables = self.tables.iter().filter(|table| shown.contains(&folded(table)));
        tables.next().filter(|_| tables.next().is_none())
    }
}

/// What a part of `FROM` consists of.
#[derive(Default)]
struct Joined {
    tables: Vec<Option<Ident>>,
    keys: BTreeMap<String, Key>,
    has_right_join: bool,
    has_left_join: bool,
    /// Whether a column name may occur twice in `*`.
    has_other_join: bool,
    /// Whether `USING` became `ON`, so that `*` no longer merges the keys.
    is_unmerged: bool,
    has_new_condition: bool,
}

struct Merger<'a> {
    schemas: &'a Schemas,
    /// Whether [`expand`] can stand for `*`.
    may_unmerge: bool,
}

/// Notes what the keys stand for. Returns whether the statement changes. In a subquery, DataFusion would take any key from the outer row.
pub(super) fn merge(
    select: &mut Select,
    is_subquery: bool,
    schemas: &Schemas,
    meanings: &mut Meanings,
) -> Result<bool, PgError> {
    let wildcards = select.projection.iter().filter(|item| matches!(item, SelectItem::Wildcard(_)));
    let wildcards = Vec::from_iter(wildcards.map(ToString::to_string));
    let merger = Merger { schemas, may_unmerge: wildcards.iter().all(|text| text == "*") };
    let parts = select.from.iter_mut().map(|table| merger.joins(table)).collect::<Result<Vec<_>, _>>()?;
    let is_unmerged = parts.iter().any(|part| part.is_unmerged);
    let mut has_changed = parts.iter().any(|part| part.has_new_condition);
    if let Some(condition) = &mut select.selection {
        has_changed |= merger.qualify(condition, &Vec::from_iter(&parts))?;
    }
    for part in &parts {
        // A plain name is read from the left, but `*` takes the table whose name sorts first.
        let is_padded =
            part.has_right_join || (part.has_left_join && !wildcards.is_empty() && !part.has_other_join);
        for (name, key) in &part.keys {
            // An expression of `ORDER BY` would read that column of the result.
            let shows_padded = part.has_left_join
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
            select.projection.extend(if is_wildcard { expand(&parts)? } else { vec![item] });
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
    if order.is_empty() {
        return;
    }
    let merger = Merger { schemas, may_unmerge: true };
    let parts = select.from.iter().filter_map(|table| merger.joins(&mut table.clone()).ok());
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

/// Replaces the names of keys, except in subqueries.
#[derive(Default)]
struct Qualifier {
    keys: Meanings,
    depth: usize,
    has_changed: bool,
}

impl VisitorMut for Qualifier {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let (0, Expr::Identifier(name)) = (self.depth, &*expr)
            && let Some(key) = self.keys.get(&folded(name))
        {
            (*expr, self.has_changed) = (key.clone(), true);
        }
        ControlFlow::Continue(())
    }
}

/// `*` as a wildcard for each table, with each key once and where DataFusion puts it.
fn expand(parts: &[Joined]) -> Result<Vec<SelectItem>, PgError> {
    let of_table = |part: &Joined, table: &Option<Ident>| {
        let (table, mut options) = (table.clone().ok_or_else(refusal)?, WildcardAdditionalOptions::default());
        let mut excluded = Vec::new();
        for (name, key) in part.keys.iter().filter(|(_, key)| key.tables.contains(&table)) {
            if key.tables.iter().min_by_key(|table| folded(table)) == Some(&table) {
                replace(&mut options, name, merged(name, &key.sources)?);
            } else {
                excluded.push(ObjectName::from(vec![Ident::with_quote('"', name)]));
            }
        }
        options.opt_exclude = (!excluded.is_empty()).then_some(ExcludeSelectItem::Multiple(excluded));
        Ok(SelectItem::QualifiedWildcard(
            SelectItemQualifiedWildcardKind::ObjectName(vec![table].into()),
            options,
        ))
    };
    parts.iter().flat_map(|part| part.tables.iter().map(move |table| of_table(part, table))).collect()
}

fn replace(options: &mut WildcardAdditionalOptions, name: &str, expr: Expr) {
    let element = ReplaceSelectElement { expr, column_name: Ident::new(name), as_keyword: true };
    options.opt_replace.get_or_insert(ReplaceSelectItem { items: Vec::new() }).items.push(Box::new(element));
}

impl Merger<'_> {
    fn joins(&self, table: &mut TableWithJoins) -> Result<Joined, PgError> {
        let mut left = self.factor(&mut table.relation)?;
        for join in &mut table.joins {
            let mut right = self.factor(&mut join.relation)?;
            let (constraint, keeps_left, keeps_right) = match &mut join.join_operator {
                Op::Join(on) | Op::Inner(on) | Op::CrossJoin(on) => (on, false, false),
                Op::Left(on) | Op::LeftOuter(on) => (on, true, false),
                Op::Right(on) | Op::RightOuter(on) => (on, false, true),
                Op::FullOuter(on) => (on, true, true),
                // A semi-join has the columns of only one side.
                Op::RightSemi(_) | Op::RightAnti(_) => {
                    left = Joined {
                        has_new_condition: left.has_new_condition
                            || left.is_unmerged
                            || right.has_new_condition,
                        ..right
                    };
                    continue;
                }
                _ => {
                    (left.has_other_join, right) = (true, Joined::default());
                    (&mut JoinConstraint::None, false, false)
                }
            };
            let is_padded = left.has_right_join || right.has_right_join;
            let names = match constraint {
                JoinConstraint::Using(names) => {
                    Vec::from_iter(names.iter().filter_map(|name| name.0.last()?.as_ident().map(folded)))
                }
                JoinConstraint::Natural => match (self.columns(&left), self.columns(&right)) {
                    (Some(own), Some(other)) => {
                        let names = Vec::from_iter(other.into_iter().filter(|name| own.contains(name)));
                        // DataFusion would plan a cross join, which pads no rows.
                        if names.is_empty() {
                            (*constraint, left.has_new_condition) =
                                (JoinConstraint::On(template("true", [])?), true);
                        }
                        names
                    }
                    _ if keeps_right || is_padded => return Err(refusal()),
                    _ => Vec::new(),
                },
                JoinConstraint::On(condition) => {
                    left.has_new_condition |= self.qualify(condition, &[&left, &right])?;
                    Vec::new()
                }
                JoinConstraint::None => Vec::new(),
            };
            let is_repeated =
                names.iter().any(|name| left.keys.contains_key(name) || right.keys.contains_key(name));
            let mut condition = Some(template("true", [])?).filter(|_| self.may_unmerge);
            for name in &names {
                let (Some(own), Some(other)) = (self.key(&mut left, name), self.key(&mut right, name)) else {
                    if keeps_right || is_padded {
                        return Err(refusal());
                    }
                    condition = None;
                    continue;
                };
                let sides = [merged(name, &own.sources)?, merged(name, &other.sources)?];
                condition = condition
                    .map(|rest| template("$1 AND $2 = $3", [rest].into_iter().chain(sides)))
                    .transpose()?;
                let tables = [own.tables, other.tables].concat();
                let sources = match (keeps_left, keeps_right) {
                    // `coalesce` has the common type.
                    _ if self.mixes_numbers(&tables, name) => [own.sources, other.sources].concat(),
                    (_, false) => own.sources,
                    (false, true) => other.sources,
                    (true, true) => [own.sources, other.sources].concat(),
                };
                left.keys.insert(name.clone(), Key { sources, tables });
            }
            match condition {
                Some(condition) if is_repeated => {
                    (*constraint, left.is_unmerged) = (JoinConstraint::On(condition), true)
                }
                None if is_repeated && is_padded => return Err(refusal()),
                _ => {}
            }
            left.has_right_join |= right.has_right_join || (keeps_right && !names.is_empty());
            left.has_left_join |= right.has_left_join || (keeps_left && !names.is_empty());
            left.has_other_join |= right.has_other_join || names.is_empty();
            left.is_unmerged |= right.is_unmerged;
            left.has_new_condition |= right.has_new_condition;
            left.tables.append(&mut right.tables);
            left.keys.append(&mut right.keys);
        }
        Ok(left)
    }

    /// Returns whether the condition names a key. One that a further table has too stays ambiguous.
    fn qualify(&self, condition: &mut Expr, parts: &[&Joined]) -> Result<bool, PgError> {
        let mut qualifier = Qualifier::default();
        for (name, key) in parts.iter().flat_map(|part| &part.keys) {
            let mut tables = parts.iter().flat_map(|part| part.tables.iter().flatten());
            if tables.all(|table| key.tables.contains(table) || !self.has_column(table, name)) {
                qualifier.keys.insert(name.clone(), merged(name, &key.sources)?);
            }
        }
        if !qualifier.keys.is_empty() {
            let _ = condition.visit(&mut qualifier);
        }
        Ok(qualifier.has_changed)
    }

    /// Whether a key is an integer in one table, and another kind of number in another.
    fn mixes_numbers(&self, tables: &[Ident], name: &str) -> bool {
        let field = |table: &Ident| self.schemas.get(&table.span)?.field_with_unqualified_name(name).ok();
        let types = Vec::from_iter(tables.iter().filter_map(field).map(|field| field.data_type()));
        types.iter().any(|own| own.is_integer())
            && types.iter().any(|own| own.is_numeric() && !own.is_integer())
    }

    fn has_column(&self, table: &Ident, name: &str) -> bool {
        self.schemas.get(&table.span).is_some_and(|schema| schema.has_column_with_unqualified_name(name))
    }

    fn factor(&self, factor: &mut TableFactor) -> Result<Joined, PgError> {
        let mut has_new_condition = false;
        if let TableFactor::NestedJoin { table_with_joins, alias } = factor {
            // Under an alias, the tables cannot be named.
            let merger = Merger { may_unmerge: self.may_unmerge && alias.is_none(), ..*self };
            match merger.joins(table_with_joins)? {
                nested if alias.is_none() => return Ok(nested),
                nested if nested.has_right_join => return Err(refusal()),
                nested => has_new_condition = nested.has_new_condition,
            }
        }
        Ok(Joined { tables: vec![name_of(factor).cloned()], has_new_condition, ..Joined::default() })
    }

    fn columns(&self, side: &Joined) -> Option<Vec<String>> {
        let mut names = Vec::new();
        for table in &side.tables {
            for field in self.schemas.get(&table.as_ref()?.span)?.fields() {
                names.extend((!names.contains(field.name())).then(|| field.name().clone()));
            }
        }
        Some(names)
    }

    /// Removes a key from one side of a join, or finds the only table that has such a column.
    fn key(&self, side: &mut Joined, name: &str) -> Option<Key> {
        let has_column = |table: &&Ident| side.tables.len() == 1 || self.has_column(table, name);
        let tables = Vec::from_iter(side.tables.iter().flatten().filter(has_column).cloned());
        side.keys
            .remove(name)
            .or_else(|| (tables.len() == 1).then(|| Key { sources: tables.clone(), tables }))
    }
}

fn refusal() -> PgError {
    PgError::unsupported("this outer join with USING or NATURAL")
        .with_hint("Give each table an alias, or use ON.")
}

pub(crate) fn name_of(factor: &TableFactor) -> Option<&Ident> {
    match factor {
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::NestedJoin { alias: Some(alias), .. }
        | TableFactor::UNNEST { alias: Some(alias), .. } => Some(&alias.name),
        TableFactor::Table { name, args: None, .. } => name.0.last()?.as_ident(),
        _ => None,
    }
}

fn merged(key: &str, tables: &[Ident]) -> Result<Expr, PgError> {
    let columns =
        tables.iter().map(|table| Expr::CompoundIdentifier(vec![table.clone(), Ident::with_quote('"', key)]));
    let list = (1..=tables.len()).map(|i| format!("${i}")).collect::<Vec<_>>().join(", ");
    template(&if tables.len() == 1 { list } else { format!("coalesce({list})") }, columns)
}
