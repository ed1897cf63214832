//! Follows the keys through the joins of `FROM`, and rewrites their conditions.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use datafusion::logical_expr::sqlparser::ast::{
    Expr, Ident, JoinConstraint, JoinOperator as Op, Query, TableFactor, TableWithJoins, VisitorMut,
};

use super::tables::{Schemas, columns_at, is_part, listed_keys, name_of, place_of};
use crate::{
    error::PgError,
    rewrite::Meanings,
    syntax::{folded, template},
    walk::visit_mut,
};

pub(super) struct Key {
    /// The key is the first value in these tables that is not NULL.
    pub sources: Vec<Ident>,
    /// All tables that share it.
    pub tables: Vec<Ident>,
    pub has_left_join: bool,
}

/// What a part of `FROM` consists of.
#[derive(Default)]
pub(super) struct Joined {
    /// A subquery without an alias counts as the tables that it reads.
    pub tables: Vec<Option<Ident>>,
    pub keys: BTreeMap<String, Key>,
    pub has_right_join: bool,
    /// Whether `USING` became `ON`, so that `*` no longer merges the keys.
    pub is_unmerged: bool,
    pub has_new_condition: bool,
}

pub(super) struct Merger<'a> {
    pub schemas: &'a Schemas,
    /// Whether a wildcard for each table can stand for `*`.
    pub may_unmerge: bool,
    pub has_wildcard: bool,
}

impl Merger<'_> {
    pub fn joins(&self, table: &mut TableWithJoins) -> Result<Joined, PgError> {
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
                    right = Joined::default();
                    (&mut JoinConstraint::None, false, false)
                }
            };
            let is_padded = left.has_right_join || right.has_right_join;
            let pads_unnamed = keeps_left && (left.tables.contains(&None) || right.tables.contains(&None));
            let names = match constraint {
                JoinConstraint::Using(_) => listed_keys(constraint),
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
                    _ if keeps_right || is_padded || pads_unnamed => return Err(refusal()),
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
            let mut condition = self.may_unmerge.then(|| template("true", [])).transpose()?;
            for name in &names {
                let (Some(own), Some(other)) = (self.key(&mut left, name), self.key(&mut right, name)) else {
                    if keeps_right || is_padded || (pads_unnamed && self.has_wildcard) {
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
                let has_left_join = keeps_left || own.has_left_join || other.has_left_join;
                left.keys.insert(name.clone(), Key { sources, tables, has_left_join });
            }
            match condition {
                Some(condition) if is_repeated => {
                    (*constraint, left.is_unmerged) = (JoinConstraint::On(condition), true)
                }
                None if is_repeated && is_padded => return Err(refusal()),
                _ => {}
            }
            left.has_right_join |= right.has_right_join || (keeps_right && !names.is_empty());
            left.is_unmerged |= right.is_unmerged;
            left.has_new_condition |= right.has_new_condition;
            left.tables.append(&mut right.tables);
            left.keys.append(&mut right.keys);
        }
        Ok(left)
    }

    /// Returns whether the condition names a key. One that a further table has too stays ambiguous.
    pub fn qualify(&self, condition: &mut Expr, parts: &[&Joined]) -> Result<bool, PgError> {
        let mut qualifier = Qualifier::default();
        for (name, key) in parts.iter().flat_map(|part| &part.keys) {
            if !parts.iter().any(|part| self.has_namesake(part, name, key)) {
                qualifier.keys.insert(name.clone(), merged(name, &key.sources)?);
            }
        }
        if !qualifier.keys.is_empty() {
            let _ = visit_mut(condition, &mut qualifier);
        }
        Ok(qualifier.has_changed)
    }

    /// Whether a table that does not share the key has a column of its name.
    pub fn has_namesake(&self, part: &Joined, name: &str, key: &Key) -> bool {
        part.tables.iter().flatten().any(|table| !key.tables.contains(table) && self.has_column(table, name))
    }

    /// Whether a key is an integer in one table, and another kind of number in another.
    fn mixes_numbers(&self, tables: &[Ident], name: &str) -> bool {
        let field = |table: &Ident| self.schemas.get(&table.span)?.field_with_unqualified_name(name).ok();
        let types = Vec::from_iter(tables.iter().filter_map(field).map(|field| field.data_type()));
        types.iter().any(|own| own.is_integer())
            && types.iter().any(|own| own.is_numeric() && !own.is_integer())
    }

    fn has_column(&self, table: &Ident, name: &str) -> bool {
        let Some(schema) = self.schemas.get(&table.span) else { return false };
        schema.iter().any(|(own, field)| {
            field.name() == name
                && (own.map_or("", |own| own.table()) == table.value || !is_part(&table.value, schema))
        })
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
        let tables = match (name_of(factor), place_of(factor)) {
            (None, Some(place)) if self.schemas.contains_key(&place) => {
                let inner = columns_at(place, self.schemas).into_iter().map(|(table, _)| Some(table));
                Vec::from_iter(BTreeSet::from_iter(inner))
            }
            (name, _) => vec![name.cloned()],
        };
        Ok(Joined { tables, has_new_condition, ..Joined::default() })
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
        side.keys.remove(name).or_else(|| {
            (tables.len() == 1).then(|| Key { sources: tables.clone(), tables, has_left_join: false })
        })
    }
}

pub(super) fn refusal() -> PgError {
    PgError::unsupported("this outer join with USING or NATURAL")
        .with_hint("Give each table an alias, or use ON.")
}

pub(super) fn merged(key: &str, tables: &[Ident]) -> Result<Expr, PgError> {
    let columns =
        tables.iter().map(|table| Expr::CompoundIdentifier(vec![table.clone(), Ident::with_quote('"', key)]));
    let list = (1..=tables.len()).map(|i| format!("${i}")).collect::<Vec<_>>().join(", ");
    template(&if tables.len() == 1 { list } else { format!("coalesce({list})") }, columns)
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
