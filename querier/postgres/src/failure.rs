//! Finds the SQLSTATE and the position of an error of DataFusion.

use datafusion::{common::SchemaError, error::DataFusionError};
use sextant_querier_engine::QueryError;

use crate::error::{PgError, offset_of};

/// Converts an error from planning or execution.
pub fn from_datafusion(error: DataFusionError, sql: &str) -> PgError {
    match error {
        DataFusionError::Diagnostic(diagnostic, inner) => {
            let position =
                diagnostic.span.and_then(|s| offset_of(sql, s.start.line as usize, s.start.column as usize));
            let mut error = from_datafusion(*inner, sql);
            error.position = error.position.or(position);
            error
        }
        DataFusionError::Context(_, inner) => from_datafusion(*inner, sql),
        DataFusionError::Collection(mut errors) if !errors.is_empty() => {
            from_datafusion(errors.swap_remove(0), sql)
        }
        DataFusionError::SQL(error, _) => PgError::syntax(&error, sql),
        DataFusionError::SchemaError(error, _) => {
            let code = match &*error {
                SchemaError::FieldNotFound { .. } => "42703",
                SchemaError::AmbiguousReference { .. } => "42702",
                _ => "42701",
            };
            let message = match &*error {
                SchemaError::FieldNotFound { field, .. } => {
                    format!("column \"{}\" does not exist", field.flat_name().replace('"', ""))
                }
                SchemaError::AmbiguousReference { field } => {
                    format!("column reference \"{}\" is ambiguous", field.name())
                }
                other => other.to_string(),
            };
            let position = match &*error {
                SchemaError::FieldNotFound { field, .. } => field.spans.first(),
                SchemaError::AmbiguousReference { field } => field.spans.first(),
                _ => None,
            }
            .and_then(|s| offset_of(sql, s.start.line as usize, s.start.column as usize));
            PgError { position, ..PgError::new(code, message) }
        }
        DataFusionError::NotImplemented(text) => PgError::new("0A000", text),
        DataFusionError::ResourcesExhausted(text) => PgError::new("53200", text),
        DataFusionError::ArrowError(error, _) => from_arrow(&error),
        DataFusionError::Plan(text) => {
            match (code_from_library_text(&text).unwrap_or("42000"), text.split('\'').nth(1)) {
                ("42P01", Some(name)) => {
                    let name = name.rsplit('.').next().unwrap_or(name);
                    PgError::new("42P01", format!("relation \"{name}\" does not exist"))
                }
                (code, _) => PgError::new(code, text),
            }
        }
        DataFusionError::External(inner) if !inner.is::<QueryError>() => {
            match inner.downcast::<DataFusionError>() {
                Ok(inner) => from_datafusion(*inner, sql),
                Err(other) => PgError::new("XX000", other.to_string()),
            }
        }
        other => match other.find_root() {
            DataFusionError::ResourcesExhausted(text) => PgError::new("53200", text),
            DataFusionError::ArrowError(error, _) => from_arrow(error),
            DataFusionError::Plan(text) | DataFusionError::Execution(text)
                if let Some(code) = code_from_library_text(text) =>
            {
                PgError::new(code, other.strip_backtrace())
            }
            _ => QueryError::from(other).into(),
        },
    }
}

fn from_arrow(error: &arrow_schema::ArrowError) -> PgError {
    use arrow_schema::ArrowError as A;
    let code = match error {
        A::DivideByZero => "22012",
        A::CastError(_) | A::ParseError(_) => "22P02",
        A::ArithmeticOverflow(_) => "22003",
        A::InvalidArgumentError(_) => "22023",
        _ => "XX000",
    };
    let message = match error {
        A::DivideByZero => "division by zero".to_owned(),
        other => other.to_string(),
    };
    PgError::new(code, message)
}

/// DataFusion has no types for these errors. Only the fixed ends of a message count, because the rest may quote the statement.
fn code_from_library_text(text: &str) -> Option<&'static str> {
    const STARTS: [(&str, &str); 7] = [
        ("table '", "42P01"),
        ("table function '", "42883"),
        ("Invalid function '", "42883"),
        ("Column in ", "42803"),
        ("Cannot coerce", "42804"),
        ("Cannot cast", "22P02"),
        ("Error parsing timestamp", "22P02"),
    ];
    let by_start = STARTS.iter().find(|(start, _)| text.starts_with(start)).map(|(_, code)| *code);
    let is_signature = |line: &str| line.starts_with('\t') && line.ends_with(')');
    let candidates = text.rsplit_once("type casts.\n\tCandidate functions:\n");
    by_start.or(candidates.filter(|(_, list)| list.lines().all(is_signature)).map(|_| "42883"))
}
