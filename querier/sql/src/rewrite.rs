//! Rewrites syntax that DataFusion lacks or reads differently into forms that it plans.

mod decimals;
mod json_rows;
mod lengths;
pub(crate) mod order_keys;
mod quantifiers;
pub(crate) mod repeats;
pub(crate) mod using;

use std::{collections::HashMap, ops::ControlFlow};

use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgumentClause, FunctionArguments, Ident,
    LimitClause, Query, Select, SelectItem, SetExpr, TableFactor, Value, VisitMut, VisitorMut,
};

use self::{
    quantifiers::Conditions,
    using::tables::{Schemas, add_aliases},
};
use crate::{
    arrays,
    error::PgError,
    names,
    syntax::{folded, positional, query_over, string, take, template, text_of, unqualified},
    times,
    walk::visit_mut,
};

/// Each becomes a level of an expression.
const ROW_VALUES_MAX: usize = 32;

/// PostgreSQL's names for functions, and DataFusion's.
const SYNONYMS: [(&str, &str); 3] = [("every", "bool_and"), ("sign", "signum"), ("variance", "var_samp")];

/// The aggregate functions that become others.
const AGGREGATES: [&str; 7] =
    ["every", "variance", "max_by", "min_by", "arg_max", "arg_min", "percentile_disc"];

/// Whether the subqueries of a join with `USING` get aliases. These hide the tables inside, which DataFusion lets a statement name.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Aliases {
    Added,
    AsWritten,
}

/// Returns whether anything changed.
pub(crate) fn rewrite(
    tree: &mut impl VisitMut,
    schemas: &Schemas,
    aliases: Aliases,
) -> Result<bool, PgError> {
    let mut rewriter = Rewriter {
        schemas,
        aliases,
        conditions: Conditions::default(),
        arrays: arrays::Literals::default(),
        has_changed: false,
        refused_join: None,
        outer_rows: 0,
        meanings: Vec::new(),
        is_set_operation: Vec::new(),
        joined_order: None,
    };
    match visit_mut(tree, &mut rewriter) {
        Flow::Break(error) => Err(*error),
        Flow::Continue(()) => rewriter.refused_join.map_or(Ok(rewriter.has_changed), Err),
    }
}

/// Whether a function returns a row for each element of a JSON array or object.
pub fn expands_json(function: &str) -> bool {
    !json_rows::lists_of(function).is_empty()
}

/// The error is boxed, because a visitor's stack frames grow with the size of its result.
type Flow = ControlFlow<Box<PgError>>;

/// What names without a table stand for: merged keys of joins, and the aliases of expanded JSON arrays.
type Meanings = HashMap<String, Expr>;

struct Rewriter<'a> {
    schemas: &'a Schemas,
    aliases: Aliases,
    conditions: Conditions,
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
                self.note(json_rows::in_from(factor, &mut meanings))?;
            }
        }
        self.note(select.selection.as_mut().map_or(Ok(false), rows_in_subqueries))?;
        self.conditions.note(select);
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
        match factor {
            TableFactor::Table { name, args: Some(call), .. } if unqualified(name) == "generate_series" => {
                self.note(series_of_times(&mut call.args))
            }
            _ => Flow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, _: &mut Expr) -> Flow {
        self.outer_rows += 1;
        Flow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> Flow {
        self.outer_rows -= 1;
        let result = expression(expr, self.meanings.last());
        self.note(result)?;
        self.note(as_in_postgres(expr))?;
        self.note(lengths::rewrite(expr))?;
        self.note(decimals::rewrite(expr))?;
        let result = self.arrays.quantified(expr);
        self.note(result)?;
        let result = quantifiers::rewrite(expr, &mut self.conditions, &mut self.arrays);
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
        Expr::Substring {
            expr: text,
            substring_from: Some(pattern),
            substring_for: None,
            shorthand: false,
            ..
        } if is_text(pattern) => {
            *expr = template("regexp_substring($1, $2)", [take(text), take(pattern)])?;
        }
        Expr::Like { pattern, escape_char, any: false, .. }
        | Expr::ILike { pattern, escape_char, any: false, .. } => {
            let escape =
                escape_char.take_if(|escape| escape.value.clone().into_string().as_deref() != Some("\\"));
            let Some(escape) = escape else { return Ok(false) };
            **pattern = template("like_escape($1, $2)", [take(pattern), Expr::Value(escape)])?;
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// The syntax that DataFusion accepts with another meaning.
fn as_in_postgres(expr: &mut Expr) -> Result<bool, PgError> {
    match expr {
        Expr::Function(Function { name, args: FunctionArguments::List(list), .. })
            if unqualified(name) == "date_part" =>
        {
            let [field, time] = &mut positional(&mut list.args)[..] else { return Ok(false) };
            let Some(sql) = text_of(field).and_then(with_fraction) else { return Ok(false) };
            *expr = template(sql, [take(field), take(time)])?;
        }
        Expr::Cast { expr: value, data_type: DataType::Interval { fields: None, .. }, .. }
            if let Some(text) = text_of(value).filter(|text| text.trim().parse::<f64>().is_ok()) =>
        {
            **value = string(times::interval_with_units(text));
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

/// Whether the syntax alone shows that a value is text.
fn is_text(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_text(inner),
        Expr::Cast { data_type, .. } => matches!(data_type, DataType::Text | DataType::Varchar(_)),
        Expr::BinaryOp { op, .. } => *op == BinaryOperator::StringConcat,
        _ => text_of(expr).is_some(),
    }
}

/// Gives the arguments of `generate_series(start, end, '1 hour')` their types. Returns whether the step is such a string.
fn series_of_times(arguments: &mut [FunctionArg]) -> Result<bool, PgError> {
    let [start, end, step] = &mut positional(arguments)[..] else { return Ok(false) };
    let Some(text) = text_of(step).filter(|text| text.trim().parse::<f64>().is_err()) else {
        return Ok(false);
    };
    **step = template("CAST($1 AS INTERVAL)", [string(times::interval_with_units(text))])?;
    let is_local = |bound: &Expr| match bound {
        Expr::Cast { data_type, .. } => data_type.to_string() == "TIMESTAMP",
        _ => false,
    };
    let sql = if is_local(start) { "CAST($1 AS TIMESTAMP)" } else { "CAST($1 AS TIMESTAMPTZ)" };
    for bound in [start, end] {
        **bound = template(sql, [take(bound)])?;
        expression(bound, None)?;
    }
    Ok(true)
}

/// Another spelling of a time or an interval that Arrow cannot read.
fn for_arrow(text: &str, data_type: &DataType) -> Option<String> {
    let time =
        || times::parse(text).filter(|_| arrow_cast::parse::string_to_datetime(&chrono::Utc, text).is_err());
    match data_type {
        DataType::Timestamp(..) => time().and_then(|_| times::normalized(text)),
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
    if name == "generate_series" && series_of_times(&mut list.args)? {
        return Ok(Some(Expr::Function(call.clone())));
    }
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
        ("date", [_], []) => "CAST($1 AS DATE)".to_owned(),
        ("date_trunc", [_, _, _], []) => "date_trunc_in_zone($1, $2, $3)".to_owned(),
        ("mod", [_, _], []) => "$1 % $2".to_owned(),
        // As in TimescaleDB and DuckDB, weeks start on Monday.
        ("time_bucket", [width, _], []) => {
            let width = width.to_string().to_ascii_lowercase();
            let day = if width.contains("mon") || width.contains("year") { 1 } else { 3 };
            format!("date_bin($1, $2, '2000-01-0{day}T00:00:00Z')")
        }
        ("time_bucket", [_, _, _], []) => "date_bin($1, $2, $3)".to_owned(),
        (_, [document], []) if let [list] = json_rows::lists_of(&name) => {
            json_rows::remove_cast(document);
            format!("unnest({list}($1))")
        }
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
