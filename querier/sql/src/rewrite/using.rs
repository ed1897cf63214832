//! The merged columns of joins with `USING`. DataFusion reads them from one side, where they may be padded with NULL, and merges only two.

use std::{
    collections::{BTreeMap, HashMap},
    mem::take,
};

use datafusion::{
    common::DFSchemaRef,
    logical_expr::sqlparser::{
        ast::{
            ExcludeSelectItem, Expr, Ident, JoinConstraint, JoinOperator as Op, ObjectName,
            ReplaceSelectElement, ReplaceSelectItem, Select, SelectItem, SelectItemQualifiedWildcardKind,
            TableFactor, TableWithJoins, WildcardAdditionalOptions,
        },
        tokenizer::Span,
    },
};

use super::Meanings;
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
}

struct Merger<'a> {
    schemas: &'a Schemas,
    /// Whether [`expand`] can stand for `*`.
    may_unmerge: bool,
}

/// Notes what the keys stand for. Returns whether there are any. In a subquery, DataFusion would take any key from the outer row.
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
    for part in &parts {
        // A plain name is read from the left, but `*` takes the table whose name sorts first.
        let is_padded =
            part.has_right_join || (part.has_left_join && !wildcards.is_empty() && !part.has_other_join);
        for (name, key) in part.keys.iter().filter(|_| is_padded || is_unmerged || is_subquery) {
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
    Ok(!meanings.is_empty())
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
                        Vec::from_iter(other.into_iter().filter(|name| own.contains(name)))
                    }
                    _ if keeps_right || is_padded => return Err(refusal()),
                    _ => Vec::new(),
                },
                _ => Vec::new(),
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
                let sources = match (keeps_left, keeps_right) {
                    (_, false) => own.sources,
                    (false, true) => other.sources,
                    (true, true) => [own.sources, other.sources].concat(),
                };
                left.keys.insert(name.clone(), Key { sources, tables: [own.tables, other.tables].concat() });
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
            left.tables.append(&mut right.tables);
            left.keys.append(&mut right.keys);
        }
        Ok(left)
    }

    fn factor(&self, factor: &mut TableFactor) -> Result<Joined, PgError> {
        if let TableFactor::NestedJoin { table_with_joins, alias } = factor {
            // Under an alias, the tables cannot be named.
            let merger = Merger { may_unmerge: self.may_unmerge && alias.is_none(), ..*self };
            match merger.joins(table_with_joins)? {
                nested if alias.is_none() => return Ok(nested),
                nested if nested.has_right_join => return Err(refusal()),
                _ => {}
            }
        }
        Ok(Joined { tables: vec![name_of(factor).cloned()], ..Joined::default() })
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
        let has_column = |table: &&Ident| {
            side.tables.len() == 1
                || self
                    .schemas
                    .get(&table.span)
                    .is_some_and(|schema| schema.has_column_with_unqualified_name(name))
        };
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
