//! The merged columns of outer joins with `USING`. DataFusion reads them from one side, where they may be padded with NULL.

use datafusion::logical_expr::sqlparser::ast::{
    Expr, Ident, JoinConstraint, JoinOperator as Op, ReplaceSelectElement, ReplaceSelectItem, Select,
    SelectItem, TableFactor, TableWithJoins,
};

use super::Meanings;
use crate::{
    error::PgError,
    syntax::{folded, template},
};

/// For each key, the tables whose first value that is not NULL it has.
type Keys = std::collections::BTreeMap<String, Vec<Ident>>;

/// Notes what the keys stand for. Returns whether there are any. In a subquery, DataFusion would take any key from the outer row.
pub(super) fn merge(
    select: &mut Select,
    is_subquery: bool,
    meanings: &mut Meanings,
) -> Result<bool, PgError> {
    let has_wildcard = select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_)));
    let mut keys = Keys::new();
    for table in &mut select.from {
        let (found, may_be_padded) = keys_of(table, has_wildcard)?;
        if may_be_padded {
            keys.extend(found);
        } else if is_subquery {
            for (key, tables) in found {
                meanings.insert(key.clone(), merged(&key, &tables)?);
            }
        }
    }
    for (key, tables) in &keys {
        let expr = merged(key, tables)?;
        for item in &mut select.projection {
            if let SelectItem::Wildcard(options) = item {
                let element = ReplaceSelectElement {
                    expr: expr.clone(),
                    column_name: Ident::new(key),
                    as_keyword: true,
                };
                options
                    .opt_replace
                    .get_or_insert(ReplaceSelectItem { items: Vec::new() })
                    .items
                    .push(Box::new(element));
            }
        }
        meanings.insert(key.clone(), expr);
    }
    Ok(!meanings.is_empty())
}

/// Also returns whether DataFusion may read a key from a padded side.
fn keys_of(table: &mut TableWithJoins, has_wildcard: bool) -> Result<(Keys, bool), PgError> {
    let refusal = || PgError::unsupported("this outer join with USING or NATURAL").with_hint("Use ON.");
    let (mut keys, mut is_padded, mut is_outer, mut is_all_using) = (Keys::new(), false, false, true);
    let mut first = name_of(&table.relation);
    for join in &mut table.joins {
        let (first, right) = (first.take(), name_of(&join.relation));
        let (constraint, keeps_left, keeps_right) = match &mut join.join_operator {
            Op::Join(on) | Op::Inner(on) => (on, false, false),
            Op::Left(on) | Op::LeftOuter(on) => (on, true, false),
            Op::Right(on) | Op::RightOuter(on) => (on, false, true),
            Op::FullOuter(on) => (on, true, true),
            _ => (&mut JoinConstraint::None, false, false),
        };
        let names = match constraint {
            JoinConstraint::Using(names) => {
                Vec::from_iter(names.iter().filter_map(|name| name.0.last()?.as_ident().map(folded)))
            }
            JoinConstraint::Natural if keeps_right || is_padded => return Err(refusal()),
            _ => {
                is_all_using = false;
                continue;
            }
        };
        if is_padded && names.iter().any(|name| keys.contains_key(name)) {
            let mut condition = template("true", [])?;
            for name in &names {
                let (left, right) =
                    keys.get(name).zip(right.clone()).filter(|_| !has_wildcard).ok_or_else(refusal)?;
                condition =
                    template("$1 AND $2 = $3", [condition, merged(name, left)?, merged(name, &[right])?])?;
            }
            *constraint = JoinConstraint::On(condition);
        }
        for name in names {
            let left = keys.remove(&name).or_else(|| Some(vec![first.clone()?]));
            let tables = match (left, right.clone()) {
                (left, _) if !keeps_right => left,
                (_, Some(right)) if !keeps_left => Some(vec![right]),
                (Some(left), Some(right)) => Some([left, vec![right]].concat()),
                _ => return Err(refusal()),
            };
            keys.extend(tables.map(|tables| (name, tables)));
        }
        is_padded |= keeps_right;
        is_outer |= keeps_left;
    }
    // A plain name is read from the left, but `*` takes the table whose name sorts first.
    Ok((keys, is_padded || (is_outer && has_wildcard && is_all_using)))
}

fn name_of(factor: &TableFactor) -> Option<Ident> {
    match factor {
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::NestedJoin { alias: Some(alias), .. }
        | TableFactor::UNNEST { alias: Some(alias), .. } => Some(alias.name.clone()),
        TableFactor::Table { name, args: None, .. } => name.0.last()?.as_ident().cloned(),
        _ => None,
    }
}

fn merged(key: &str, tables: &[Ident]) -> Result<Expr, PgError> {
    let columns =
        tables.iter().map(|table| Expr::CompoundIdentifier(vec![table.clone(), Ident::with_quote('"', key)]));
    let list = (1..=tables.len()).map(|i| format!("${i}")).collect::<Vec<_>>().join(", ");
    template(&if tables.len() == 1 { list } else { format!("coalesce({list})") }, columns)
}
