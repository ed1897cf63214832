//! Rewrites syntax that DataFusion lacks or reads differently into forms that it plans.

pub(crate) mod order_keys;
pub(crate) mod using;

use std::{collections::HashMap, ops::ControlFlow};

use datafusion::{
    logical_expr::sqlparser::ast::{
        BinaryOperator, DataType, Expr, Function, FunctionArgumentClause, FunctionArguments, Ident,
        LimitClause, Query, Select, SelectItem, SetExpr, Statement, TableAlias, TableAliasColumnDef,
        TableFactor, Value, VisitorMut,
    },
    sql::{parser, sqlparser::tokenizer::Span},
};

use self::using::tables::{Schemas, add_aliases, place_of};
use crate::{
    arrays,
    error::PgError,
    functions::json::{ELEMENT_TEXTS, ELEMENTS},
    names,
    planning::tree_of,
    syntax::{folded, positional, query_over, string, take, template, text_of, unqualified},
    times,
    walk::{visit_expressions, visit_mut},
};

/// Each becomes a level of an expression.
const ROW_VALUES_MAX: usize = 32;

/// PostgreSQL's names for functions, and DataFusion's.
const SYNONYMS: [(&str, &str); 3] = [("every", "bool_and"), ("sign", "signum"), ("variance", "var_samp")];

/// Whether the subqueries of a join with `USING` get aliases. These hide the tables inside, which DataFusion lets a statement name.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Aliases {
    Added,
    AsWritten,
}

/// Returns whether anything changed.
pub(crate) fn rewrite(
    statement: &mut Statement,
    schemas: &Schemas,
    aliases: Aliases,
) -> Result<bool, PgError> {
    let mut rewriter = Rewriter {
        schemas,
        aliases,
        arrays: arrays::Literals::default(),
        has_changed: false,
        refused_join: None,
        outer_rows: 0,
        meanings: Vec::new(),
        is_set_operation: Vec::new(),
        joined_order: None,
    };
    match visit_mut(statement, &mut rewriter) {
        Flow::Break(error) => Err(*error),
        Flow::Continue(()) => rewriter.refused_join.map_or(Ok(rewriter.has_changed), Err),
    }
}

/// Whether a statement needs a session in which `now()` and `timestamptz` have a zone.
pub fn converts_time_zones(statement: &mut parser::Statement) -> bool {
    let search = |expr: &Expr| match expr {
        Expr::AtTimeZone { .. } => ControlFlow::Break(()),
        Expr::Function(call) if unqualified(&call.name) == "timezone" => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    tree_of(statement).is_some_and(|tree| visit_expressions(&*tree, search).is_break())
}

/// Whether a function returns a row for each element of a JSON array.
pub fn expands_json(function: &str) -> bool {
    json_list(function).is_some()
}

fn json_list(function: &str) -> Option<String> {
    match function {
        "json_array_elements" | "jsonb_array_elements" => Some(format!("{ELEMENTS}($1)")),
        "json_array_elements_text" | "jsonb_array_elements_text" => Some(format!("{ELEMENT_TEXTS}($1)")),
        _ => None,
    }
}

/// The error is boxed, because a visitor's stack frames grow with the size of its result.
type Flow = ControlFlow<Box<PgError>>;

/// What names without a table stand for: merged keys of joins, and the aliases of expanded JSON arrays.
type Meanings = HashMap<String, Expr>;

struct Rewriter<'a> {
    schemas: &'a Schemas,
    aliases: Aliases,
    arrays: arrays::Literals,
    has_changed: bool,
    /// The rest is rewritten nevertheless, so that a draft of the plan reaches the join's tables.
    refused_join: Option<PgError>,
    /// The open expressions and `LATERAL` subqueries, in which a query can read an enclosing one.
    outer_rows: usize,
    /// For each open query.
    meanings: Vec<Meanings>,
    is_set_operation: Vec<bool>,
    /// The order of the first `string_agg` that has one.
    joined_order: Option<Vec<FunctionArgumentClause>>,
}

impl VisitorMut for Rewriter<'_> {
    type Break = Box<PgError>;

    fn pre_visit_query(&mut self, query: &mut Query) -> Flow {
        self.meanings.push(Meanings::new());
        self.is_set_operation.push(matches!(*query.body, SetExpr::SetOperation { .. }));
        self.has_changed |= names::of_operands(&mut query.body);
        if let Some(select) = order_keys::select_of(&mut query.body) {
            self.add_aliases(select);
        }
        using::order_by_result(query, self.schemas);
        self.note(fetch_as_limit(query))
    }

    fn post_visit_query(&mut self, _: &mut Query) -> Flow {
        self.meanings.pop();
        self.is_set_operation.pop();
        Flow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> Flow {
        let mut meanings = Meanings::new();
        self.add_aliases(select);
        match using::merge(select, self.outer_rows > 0, self.aliases, self.schemas, &mut meanings) {
            Ok(has_changed) => self.has_changed |= has_changed,
            Err(refusal) => self.refused_join = Some(refusal),
        }
        for table in &mut select.from {
            for factor in
                [&mut table.relation].into_iter().chain(table.joins.iter_mut().map(|join| &mut join.relation))
            {
                self.note(json_in_from(factor, &mut meanings))?;
            }
        }
        self.note(select.selection.as_mut().map_or(Ok(false), rows_in_subqueries))?;
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(Expr::Identifier(name)) = item
                && meanings.contains_key(&folded(name))
            {
                *item =
                    SelectItem::ExprWithAlias { expr: Expr::Identifier(name.clone()), alias: name.clone() };
            }
        }
        if let Some(open) = self.meanings.last_mut() {
            *open = meanings;
        }
        Flow::Continue(())
    }

    /// In `ORDER BY`, the columns of the result come first.
    fn post_visit_select(&mut self, select: &mut Select) -> Flow {
        let Some(meanings) = self.meanings.last_mut() else { return Flow::Continue(()) };
        if self.is_set_operation.last() == Some(&true) {
            meanings.clear();
        }
        for item in &select.projection {
            match item {
                SelectItem::ExprWithAlias { alias, .. } => drop(meanings.remove(&folded(alias))),
                SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options)
                    if options.opt_replace.is_some() =>
                {
                    meanings.clear()
                }
                _ => {}
            }
        }
        Flow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> Flow {
        self.outer_rows += usize::from(matches!(factor, TableFactor::Derived { lateral: true, .. }));
        Flow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> Flow {
        self.outer_rows -= usize::from(matches!(factor, TableFactor::Derived { lateral: true, .. }));
        Flow::Continue(())
    }

    fn pre_visit_expr(&mut self, _: &mut Expr) -> Flow {
        self.outer_rows += 1;
        Flow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> Flow {
        self.outer_rows -= 1;
        let result = expression(expr, self.meanings.last());
        self.note(result)?;
        let result = self.arrays.quantified(expr);
        self.note(result)?;
        let result = in_another_order(expr, &mut self.joined_order);
        self.note(result)
    }
}

impl Rewriter<'_> {
    fn add_aliases(&mut self, select: &mut Select) {
        self.has_changed |=
            self.aliases == Aliases::Added && add_aliases(select, self.outer_rows > 0, self.schemas);
    }

    fn note(&mut self, result: Result<bool, PgError>) -> Flow {
        self.has_changed |= matches!(result, Ok(true));
        result.err().map_or(Flow::Continue(()), |error| Flow::Break(Box::new(error)))
    }
}

fn expression(expr: &mut Expr, meanings: Option<&Meanings>) -> Result<bool, PgError> {
    match expr {
        Expr::Identifier(name) if let Some(meaning) = meanings.and_then(|all| all.get(&folded(name))) => {
            *expr = meaning.clone()
        }
        Expr::Function(call) => match function(call)? {
            Some(replacement) => *expr = replacement,
            None => return Ok(false),
        },
        Expr::Interval(interval)
            if interval.leading_field.is_none()
                && let Some(text) = text_of(&interval.value)
                && text.contains(':') =>
        {
            *interval.value = string(times::interval_with_units(text));
        }
        Expr::Cast { expr: value, data_type, .. }
            if let Some(text) = text_of(value).and_then(|text| for_arrow(text, data_type)) =>
        {
            **value = string(text);
        }
        Expr::TypedString(typed)
            if let Some(text) =
                typed.value.clone().into_string().and_then(|text| for_arrow(&text, &typed.data_type)) =>
        {
            typed.value = Value::SingleQuotedString(text).into();
        }
        Expr::Extract { field, expr: time, .. } if let Some(sql) = with_fraction(&field.to_string()) => {
            *expr = template(sql, [string(""), take(time)])?;
        }
        // An offset keeps DataFusion's meaning, because PostgreSQL inverts its sign.
        Expr::AtTimeZone { timestamp, time_zone }
            if text_of(time_zone).is_none_or(|name| times::named_zone(name).is_some()) =>
        {
            *expr = template("timezone($1, $2)", [take(time_zone), take(timestamp)])?;
        }
        Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. } => {
            let escape =
                escape_char.take_if(|escape| escape.value.clone().into_string().as_deref() != Some("\\"));
            let Some(escape) = escape else { return Ok(false) };
            **pattern = template("like_escape($1, $2)", [take(pattern), Expr::Value(escape)])?;
        }
        // DataFusion would read the pattern as an unanchored regular expression.
        Expr::SimilarTo { negated, expr: text, pattern, escape_char } => {
            let sql = format!("$1 {} similar_to_escape($2, $3)", if *negated { "!~" } else { "~" });
            let escape = escape_char.take().map_or_else(|| string("\\"), Expr::Value);
            *expr = template(&sql, [take(text), take(pattern), escape])?;
        }
        Expr::BinaryOp { op: op @ BinaryOperator::BitwiseXor, .. } => *op = BinaryOperator::PGExp,
        _ => return Ok(false),
    }
    Ok(true)
}

/// Another spelling of a time or an interval that Arrow cannot read.
fn for_arrow(text: &str, data_type: &DataType) -> Option<String> {
    let time =
        || times::parse(text).filter(|_| arrow_cast::parse::string_to_datetime(&chrono::Utc, text).is_err());
    match data_type {
        DataType::Timestamp(..) => Some(time()?.to_rfc3339()),
        DataType::Date => Some(time()?.date_naive().to_string()),
        DataType::Interval { .. } if text.contains(':') => Some(times::interval_with_units(text)),
        _ => None,
    }
}

/// DataFusion sorts the input of `string_agg`, so that only one order is possible. Each `array_agg` can sort its own values.
fn in_another_order(
    expr: &mut Expr,
    first: &mut Option<Vec<FunctionArgumentClause>>,
) -> Result<bool, PgError> {
    let Expr::Function(call) = expr else { return Ok(false) };
    let (FunctionArguments::List(list), None) = (&mut call.args, &call.over) else { return Ok(false) };
    if unqualified(&call.name) != "string_agg"
        || list.clauses.is_empty()
        || *first.get_or_insert_with(|| list.clauses.clone()) == list.clauses
    {
        return Ok(false);
    }
    let [value, delimiter] = &mut positional(&mut list.args)[..] else { return Ok(false) };
    let filter = call.filter.take().map_or_else(|| template("true", []), |filter| Ok(*filter))?;
    call.filter = Some(Box::new(template("$1 IS NOT NULL AND $2", [value.clone(), filter])?));
    let delimiter = take(delimiter);
    list.args.pop();
    call.name = vec![Ident::new("array_agg")].into();
    *expr = template("array_to_string($1, $2)", [take(expr), delimiter])?;
    Ok(true)
}

/// DataFusion's `date_part` drops the fractions of these fields.
fn with_fraction(field: &str) -> Option<&'static str> {
    match field.to_ascii_lowercase().trim_matches('\'').trim_end_matches('s') {
        "second" => Some("CAST(date_part('microsecond', $2) AS DOUBLE) / 1000000"),
        "millisecond" => Some("CAST(date_part('microsecond', $2) AS DOUBLE) / 1000"),
        _ => None,
    }
}

fn function(call: &mut Function) -> Result<Option<Expr>, PgError> {
    let name = unqualified(&call.name);
    if let Some((_, own)) = SYNONYMS.iter().find(|(theirs, _)| *theirs == name) {
        return Ok(Some(Expr::Function(Function { name: vec![Ident::new(*own)].into(), ..call.clone() })));
    }
    if let ("array", FunctionArguments::Subquery(rows)) = (name.as_str(), &call.args) {
        return arrays::of_rows(rows).map(Some);
    }
    let (FunctionArguments::List(list), None) = (&mut call.args, &call.over) else { return Ok(None) };
    let count = list.args.len();
    let mut arguments = positional(&mut list.args);
    if arguments.len() < count || list.duplicate_treatment.is_some() || !list.clauses.is_empty() {
        return Ok(None);
    }
    let filter = || call.filter.as_deref().cloned().map_or_else(|| template("true", []), Ok);
    let sql = match (name.as_str(), &mut arguments[..], &call.within_group[..]) {
        ("max_by" | "min_by" | "arg_max" | "arg_min", [value, key], []) => {
            let order = if name.contains("max") { "DESC" } else { "ASC" };
            let sql = format!(
                "first_value($1 ORDER BY ($2) {order}) FILTER (WHERE $3 IS NOT NULL AND $4 IS NOT NULL AND $5)"
            );
            return template(&sql, [value.clone(), key.clone(), take(value), take(key), filter()?]).map(Some);
        }
        ("percentile_disc", [fraction], [key]) => {
            let is_descending = key.options.asc == Some(false);
            let sql = format!("percentile_of(array_agg($1) FILTER (WHERE $2), $3, {is_descending})");
            return template(&sql, [key.expr.clone(), filter()?, take(fraction)]).map(Some);
        }
        _ if call.filter.is_some() => return Ok(None),
        ("date_part", [field, _], []) if let Some(sql) = text_of(field).and_then(with_fraction) => {
            sql.to_owned()
        }
        ("mod", [_, _], []) => "$1 % $2".to_owned(),
        // As in TimescaleDB and DuckDB, weeks start on Monday.
        ("time_bucket", [width, _], []) => {
            let width = width.to_string().to_ascii_lowercase();
            let day = if width.contains("mon") || width.contains("year") { 1 } else { 3 };
            format!("date_bin($1, $2, '2000-01-0{day}T00:00:00Z')")
        }
        ("time_bucket", [_, _, _], []) => "date_bin($1, $2, $3)".to_owned(),
        (_, [_], []) if let Some(list) = json_list(&name) => format!("unnest({list})"),
        _ => return Ok(None),
    };
    template(&sql, arguments.into_iter().map(take)).map(Some)
}

/// Rewrites `(a, b) IN (SELECT …)` to `EXISTS` among the conditions of `WHERE`, where unknown has the effect of false.
fn rows_in_subqueries(condition: &mut Expr) -> Result<bool, PgError> {
    let (mut pending, mut has_changed) = (vec![condition], false);
    while let Some(test) = pending.pop() {
        if let Expr::InSubquery { expr, subquery, negated: false } = test
            && let Expr::Tuple(values) = &mut **expr
        {
            if values.len() > ROW_VALUES_MAX {
                return Err(PgError::new(
                    "54001",
                    format!("a row before IN exceeds the limit of {ROW_VALUES_MAX} values"),
                ));
            }
            let names = Vec::from_iter((1..=values.len()).map(|i| format!("__value_{i}")));
            let equalities = Vec::from_iter((1..).zip(&names).map(|(i, name)| format!("{name} = (${i})")));
            let sql = format!(
                "SELECT 1 FROM (SELECT 1) AS __row({}) WHERE {}",
                names.join(", "),
                equalities.join(" AND ")
            );
            let subquery = query_over(&sql, std::mem::take(values), subquery)?;
            (*test, has_changed) = (Expr::Exists { subquery, negated: false }, true);
        } else if let Expr::BinaryOp { left, op: BinaryOperator::And | BinaryOperator::Or, right } = test {
            pending.extend([&mut **left, &mut **right]);
        } else if let Expr::Nested(inner) = test {
            pending.push(inner);
        }
    }
    Ok(has_changed)
}

fn json_in_from(factor: &mut TableFactor, meanings: &mut Meanings) -> Result<bool, PgError> {
    let place = place_of(factor).unwrap_or_else(Span::empty);
    let (name, arguments, alias) = match factor {
        TableFactor::Table { name, args: Some(args), alias, with_ordinality: false, .. } => {
            (unqualified(name), &mut args.args, alias)
        }
        TableFactor::Function { name, args, alias, with_ordinality: false, .. } => {
            (unqualified(name), args, alias)
        }
        _ => return Ok(false),
    };
    let (Some(list), [document]) = (json_list(&name), &mut positional(arguments)[..]) else {
        return Ok(false);
    };
    let mut alias = alias.take().unwrap_or_else(|| TableAlias {
        explicit: true,
        name: Ident::with_span(place, name),
        columns: Vec::new(),
        at: None,
    });
    if alias.columns.is_empty() {
        meanings
            .insert(folded(&alias.name), Expr::CompoundIdentifier(vec![alias.name.clone(), "value".into()]));
        alias.columns.push(TableAliasColumnDef::from_name("value"));
    }
    let array_exprs = vec![template(&list, [take(document)])?];
    *factor = TableFactor::UNNEST {
        alias: Some(alias),
        array_exprs,
        with_offset: false,
        with_offset_alias: None,
        with_ordinality: false,
    };
    Ok(true)
}

/// Rewrites `FETCH FIRST n ROWS ONLY` to `LIMIT n`.
fn fetch_as_limit(query: &mut Query) -> Result<bool, PgError> {
    let Some(fetch) = query.fetch.take_if(|fetch| !fetch.with_ties && !fetch.percent) else {
        return Ok(false);
    };
    let unlimited = LimitClause::LimitOffset { limit: None, offset: None, limit_by: Vec::new() };
    let LimitClause::LimitOffset { limit: limit @ None, .. } = query.limit_clause.get_or_insert(unlimited)
    else {
        return Err(PgError::new("42601", "multiple LIMIT clauses not allowed"));
    };
    *limit = Some(fetch.quantity.map_or_else(|| template("1", []), Ok)?);
    Ok(true)
}
