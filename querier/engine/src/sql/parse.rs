//! Parses the statement of an HTTP or Flight request, within the limits of [`super::guard`].

use std::ops::ControlFlow;

use datafusion::{
    common::Result,
    logical_expr::sqlparser::{
        ast::Expr,
        dialect::{GenericDialect, PostgreSqlDialect},
        parser::{Parser, ParserError},
        tokenizer::{Token, TokenWithSpan, Tokenizer},
    },
    sql::parser::{DFParserBuilder, Statement},
};
use sextant_querier_sql::walk::visit_expressions_mut;

use super::{
    READS_ONLY,
    guard::{metered::Metered, statement::Shape, text},
};
use crate::error::{QueryError, SqlCause};

/// The one statement of `sql`.
pub(super) fn parse(sql: &str) -> Result<(Statement, Shape)> {
    text::check_size(sql, &GenericDialect)?;
    let mut tokens =
        Tokenizer::new(&GenericDialect, sql).tokenize_with_location().map_err(ParserError::from)?;
    // These protocols have no parameters, so `?` is the JSON operator.
    for token in tokens.iter_mut().filter(|t| matches!(&t.token, Token::Placeholder(name) if name == "?")) {
        token.token = Token::Question;
    }
    split_path_operators(&mut tokens);
    text::check_tokens(&tokens)?;
    super::asof::mark(&mut tokens)?;
    let mut dialect = Metered::new(&GenericDialect, tokens.len());
    if tokens.iter().any(|t| is_json_operator(&t.token) || t.token == Token::Caret) {
        // The generic dialect would read `a->>'b' = 'c'` as `a->>('b' = 'c')`, and `2 * 3 ^ 2` as `(2 * 3) ^ 2`.
        dialect = dialect.with_precedence(&PostgreSqlDialect {});
    }
    let mut statements = DFParserBuilder::new(tokens).with_dialect(&dialect).build()?.parse_statements()?;
    let (Some(statement), true) = (statements.pop_front(), statements.is_empty()) else {
        return Err(QueryError::BadRequest("a request must have exactly one SQL statement".to_owned()).into());
    };
    let explained = match &statement {
        Statement::Explain(explain) => &*explain.statement,
        other => other,
    };
    let Statement::Statement(tree) = explained else {
        return Err(SqlCause::NotARead.error(QueryError::BadRequest(READS_ONLY.to_owned())));
    };
    let shape = Shape::of(tree)?;
    Ok((statement, shape))
}

/// Replaces `now()` and `current_timestamp` by a time in Unix milliseconds, also in the arguments of table functions.
pub(super) fn set_now(statement: &mut Statement, now: i64) -> Result<()> {
    let Statement::Statement(tree) = statement else { return Ok(()) };
    let text = format!("to_timestamp_nanos({})", now.saturating_mul(1_000_000));
    let time = Parser::new(&GenericDialect).try_with_sql(&text)?.parse_expr()?;
    let _ = visit_expressions_mut(&mut **tree, |expr| {
        if let Expr::Function(call) = expr
            && ["now", "current_timestamp"].contains(&&*call.name.to_string().to_ascii_lowercase())
        {
            *expr = time.clone();
        }
        ControlFlow::<()>::Continue(())
    });
    Ok(())
}

/// The generic dialect allows `#` in names, so it reads Metabase's `labels#>> …` as `labels# >> …`.
fn split_path_operators(tokens: &mut [TokenWithSpan]) {
    for index in 1..tokens.len() {
        let operator = match tokens[index].token {
            Token::Gt => Token::HashArrow,
            Token::ShiftRight => Token::HashLongArrow,
            _ => continue,
        };
        if let Token::Word(word) = &tokens[index - 1].token
            && let Some(name) = word.value.strip_suffix('#').filter(|_| word.quote_style.is_none())
        {
            tokens[index - 1].token = Token::make_word(name, None);
            tokens[index].token = operator;
        }
    }
}

fn is_json_operator(token: &Token) -> bool {
    matches!(
        token,
        Token::Arrow | Token::LongArrow | Token::HashArrow | Token::HashLongArrow | Token::Question
    )
}
