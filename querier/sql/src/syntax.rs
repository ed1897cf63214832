//! Builds and inspects SQL syntax trees.

use std::ops::ControlFlow;

use datafusion::logical_expr::sqlparser::{
    ast::{
        Expr, FunctionArg, FunctionArgExpr, Ident, ObjectName, Query, SetExpr, TableFactor, Value, VisitMut,
    },
    dialect::PostgreSqlDialect,
    parser::{Parser, ParserError},
};

use super::{
    error::PgError,
    walk::{visit_expressions, visit_expressions_mut},
};

/// Parses an expression that is part of this crate, and moves `arguments` into `$1`, `$2`, ….
pub fn template(sql: &str, arguments: impl IntoIterator<Item = Expr>) -> Result<Expr, PgError> {
    filled(sql, arguments, |parser| parser.parse_expr())
}

/// Like [`template`], for a query.
pub fn query(sql: &str, arguments: impl IntoIterator<Item = Expr>) -> Result<Box<Query>, PgError> {
    filled(sql, arguments, |parser| parser.parse_query())
}

/// Like [`query`], for one that reads `FROM (SELECT 1)`, which `rows` replace.
pub fn query_over(
    sql: &str,
    arguments: impl IntoIterator<Item = Expr>,
    rows: &Query,
) -> Result<Box<Query>, PgError> {
    let mut query = query(sql, arguments)?;
    if let SetExpr::Select(select) = &mut *query.body
        && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
    {
        **subquery = rows.clone();
    }
    Ok(query)
}

fn filled<T: VisitMut>(
    sql: &str,
    arguments: impl IntoIterator<Item = Expr>,
    parse: impl FnOnce(&mut Parser<'_>) -> Result<T, ParserError>,
) -> Result<T, PgError> {
    let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(sql);
    let mut tree = parser.and_then(|mut parser| parse(&mut parser)).map_err(|e| PgError::syntax(&e, ""))?;
    let mut arguments: Vec<_> = arguments.into_iter().collect();
    let _ = visit_expressions_mut(&mut tree, |expr| {
        // An inserted argument can be a parameter itself, so parentheses around it must not match.
        if !matches!(expr, Expr::Nested(_))
            && let Some(argument) = placeholder(expr).and_then(|i| arguments.get_mut(i))
        {
            *expr = take(argument);
        }
        ControlFlow::<()>::Continue(())
    });
    Ok(tree)
}

pub fn null() -> Expr {
    Expr::value(Value::Null)
}

pub fn string(text: impl Into<String>) -> Expr {
    Expr::value(Value::SingleQuotedString(text.into()))
}

/// Moves an expression out of its tree.
pub fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, null())
}

/// The content of a string literal.
pub fn text_of(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(value) => match &value.value {
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => Some(text),
            _ => None,
        },
        Expr::Nested(inner) => text_of(inner),
        _ => None,
    }
}

/// Whether DataFusion makes an `IN` list of `value = ANY (array)`, which is right for NULLs and is pushed down.
#[doc(hidden)]
pub fn becomes_list(value: &Expr, array: &Expr) -> bool {
    let search = |part: &Expr| match part {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Subquery(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    visit_expressions(value, search).is_break() && visit_expressions(array, search).is_continue()
}

/// The index of a parameter, from 0. PostgreSQL allows 65,535.
pub fn placeholder(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Value(value) if let Value::Placeholder(name) = &value.value => {
            usize::from(name.strip_prefix('$')?.parse::<u16>().ok()?).checked_sub(1)
        }
        Expr::Nested(inner) => placeholder(inner),
        _ => None,
    }
}

/// A name in lowercase, unless it is quoted.
pub fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}

/// A name without its schema, in lowercase.
pub fn unqualified(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map_or_else(String::new, |name| name.value.to_lowercase())
}

/// The positional arguments of a call.
pub fn positional(arguments: &mut [FunctionArg]) -> Vec<&mut Expr> {
    arguments
        .iter_mut()
        .filter_map(|argument| match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
            _ => None,
        })
        .collect()
}
