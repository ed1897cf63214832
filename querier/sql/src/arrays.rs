//! PostgreSQL's array literals, such as `'{a,b}'`, and `ARRAY(SELECT …)`.

use datafusion::logical_expr::sqlparser::ast::{
    Array, BinaryOperator, Expr, Function, FunctionArgumentClause, FunctionArguments, OrderByKind, Query,
    SelectItem,
};

use crate::{
    error::PgError,
    syntax::{null, query_over, string, take, template, text_of},
};

/// A quarter of the nodes that a plan may have.
const ITEMS_MAX: usize = 50_000;

/// Expands the array literals of one statement.
#[derive(Default)]
pub struct Literals {
    expanded_items: usize,
}

impl Literals {
    /// The elements of a string literal like `{a,b}`.
    pub fn items(&mut self, expr: &Expr) -> Result<Option<Vec<Expr>>, PgError> {
        let Some(text) = text_of(expr).filter(|text| text.trim_start().starts_with('{')) else {
            return Ok(None);
        };
        self.expanded_items += text.matches(',').count() + 1;
        if self.expanded_items > ITEMS_MAX {
            return Err(PgError::new(
                "54001",
                format!("the statement is too complex: it exceeds the limit of {ITEMS_MAX} array elements"),
            ));
        }
        Ok(parse(text).map(|items| items.into_iter().map(|item| item.map_or_else(null, string)).collect()))
    }

    /// `ANY` and `ALL` over an array literal. In an `IN` list, its elements get the type of the left side. Returns whether there is one.
    pub fn quantified(&mut self, expr: &mut Expr) -> Result<bool, PgError> {
        let negated = matches!(expr, Expr::AllOp { .. });
        let (Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right }) = expr
        else {
            return Ok(false);
        };
        if let Expr::Nested(inner) = &mut **right
            && !matches!(**inner, Expr::Subquery(_))
        {
            **right = take(inner);
        }
        let is_membership = *compare_op == if negated { BinaryOperator::NotEq } else { BinaryOperator::Eq };
        match self.items(right)? {
            Some(list) if is_membership && !list.is_empty() => {
                *expr = Expr::InList { expr: Box::new(take(left)), list, negated };
            }
            Some(items) => **right = array(items),
            None => return Ok(false),
        }
        Ok(true)
    }
}

pub fn array(elem: Vec<Expr>) -> Expr {
    Expr::Array(Array { elem, named: true })
}

/// `ARRAY(SELECT …)` as an aggregate over the subquery.
pub fn of_rows(rows: &Query) -> Result<Expr, PgError> {
    let mut aggregate = template("array_agg(item)", [])?;
    if let Some(order_by) = &rows.order_by {
        let is_item = |key: &Expr| {
            let select = rows.body.as_select().and_then(|select| select.projection.first());
            key.to_string() == "1" || matches!(select, Some(SelectItem::UnnamedExpr(item)) if item == key)
        };
        let mut key = match &order_by.kind {
            OrderByKind::Expressions(keys) if keys.len() == 1 && is_item(&keys[0].expr) => keys[0].clone(),
            _ => {
                return Err(PgError::unsupported("ARRAY(SELECT …) ordered by another column")
                    .with_hint("Use array_agg(… ORDER BY …)."));
            }
        };
        key.expr = Expr::Identifier("item".into());
        if let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = &mut aggregate {
            list.clauses.push(FunctionArgumentClause::OrderBy(vec![key]));
        }
    }
    query_over("SELECT coalesce($1, ARRAY[]) FROM (SELECT 1) AS items(item)", [aggregate], rows)
        .map(Expr::Subquery)
}

/// Parses a one-dimensional array in text format. Returns `None` if it is invalid.
fn parse(text: &str) -> Option<Vec<Option<String>>> {
    let inner = text.trim().strip_prefix('{')?.strip_suffix('}')?;
    let mut items = Vec::new();
    if inner.trim().is_empty() {
        return Some(items);
    }
    let mut chars = inner.chars();
    let (mut item, mut quoted, mut in_quotes) = (String::new(), false, false);
    loop {
        match chars.next() {
            Some('\\') => item.push(chars.next()?),
            Some('"') => {
                in_quotes = !in_quotes;
                quoted = true;
            }
            Some('{' | '}') if !in_quotes => return None,
            Some(c) if in_quotes || c != ',' => item.push(c),
            end => {
                if in_quotes {
                    return None;
                }
                let text = if quoted { std::mem::take(&mut item) } else { item.trim().to_owned() };
                items.push((quoted || !text.eq_ignore_ascii_case("null")).then_some(text));
                item.clear();
                quoted = false;
                if end.is_none() {
                    return Some(items);
                }
            }
        }
    }
}
