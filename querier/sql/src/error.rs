//! Errors with a SQLSTATE code and, if known, a position in the statement.

use datafusion::{error::DataFusionError, logical_expr::sqlparser::parser::ParserError};
use pgwire::{
    error::{ErrorInfo, PgWireError},
    messages::response::{ErrorResponse, NoticeResponse},
};
use postgres_types::Type;

use crate::types;

/// An error for a client.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message} ({code})")]
pub struct PgError {
    /// The SQLSTATE.
    pub code: &'static str,
    pub message: String,
    pub hint: Option<String>,
    /// The position in the statement, in characters from 1.
    pub position: Option<usize>,
    /// Whether the error ends the session.
    pub fatal: bool,
}

impl PgError {
    /// An error that leaves the session usable.
    pub fn new(code: &'static str, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), hint: None, position: None, fatal: false }
    }

    /// An error that ends the session.
    pub fn fatal(code: &'static str, message: impl Into<String>) -> Self {
        Self { fatal: true, ..Self::new(code, message) }
    }

    /// Adds a hint.
    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// An unsupported feature.
    pub fn unsupported(what: impl std::fmt::Display) -> Self {
        Self::new("0A000", format!("{what} is not supported"))
    }

    /// A statement that would write.
    pub fn read_only(command: &str) -> Self {
        Self::new("25006", format!("cannot execute {command} in a read-only transaction"))
            .with_hint("SQL is read-only. Send data with remote write, OTLP or the agent.")
    }

    /// A string that is not a valid value of a type.
    pub fn invalid_text(ty: &Type, text: &str) -> Self {
        Self::new("22P02", format!("invalid input syntax for type {}: \"{text:.100}\"", types::sql_name(ty)))
    }

    /// The message that reports this error.
    pub fn response(&self) -> ErrorResponse {
        self.info(if self.fatal { "FATAL" } else { "ERROR" }).into()
    }

    /// The message that reports this as a warning.
    pub fn warning(&self) -> NoticeResponse {
        self.info("WARNING").into()
    }

    fn info(&self, severity: &str) -> ErrorInfo {
        let mut info =
            ErrorInfo::new(severity.to_owned(), self.code.to_owned(), self.message.replace('\0', ""));
        info.severity_nonlocalized = Some(severity.to_owned());
        info.hint = self.hint.clone();
        info.position = self.position.map(|position| position.to_string());
        info
    }

    /// Converts a parser error.
    pub fn syntax(error: &ParserError, sql: &str) -> Self {
        match error {
            ParserError::RecursionLimitExceeded => Self::new("54001", "the statement is nested too deeply"),
            ParserError::TokenizerError(text) | ParserError::ParserError(text) => {
                let (message, position) = split_position(text, sql);
                Self { position, ..Self::new("42601", format!("syntax error: {message}")) }
            }
        }
    }
}

impl From<PgWireError> for PgError {
    fn from(error: PgWireError) -> Self {
        Self::fatal("08P01", error.to_string())
    }
}

impl From<PgError> for DataFusionError {
    fn from(error: PgError) -> Self {
        Self::External(Box::new(error))
    }
}

/// Splits " at Line: 1, Column: 8" from a parser message.
fn split_position(text: &str, sql: &str) -> (String, Option<usize>) {
    let Some((message, place)) = text.rsplit_once(" at Line: ") else { return (text.to_owned(), None) };
    let mut numbers = place.split(", Column: ").map(|n| n.trim().parse::<usize>().ok());
    let position = match (numbers.next().flatten(), numbers.next().flatten()) {
        (Some(line), Some(column)) => offset_of(sql, line, column),
        _ => None,
    };
    (message.trim_end().to_owned(), position)
}

/// Converts a line and column to a character position. All count from 1.
pub fn offset_of(sql: &str, line: usize, column: usize) -> Option<usize> {
    let before: usize = sql.lines().take(line.checked_sub(1)?).map(|l| l.chars().count() + 1).sum();
    Some(before + column).filter(|p| *p >= 1 && *p <= sql.chars().count() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_count_characters() {
        let sql = "select\n  é, frm";
        assert_eq!(offset_of(sql, 2, 6), Some(13));
        let e = ParserError::ParserError("Expected: x, found: frm at Line: 2, Column: 6".into());
        let e = PgError::syntax(&e, sql);
        assert_eq!((e.code, e.position), ("42601", Some(13)));
        assert_eq!(e.message, "syntax error: Expected: x, found: frm");
    }
}
