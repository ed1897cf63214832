//! Finds the spans that a rule selects.

use arrow_array::{Array, RecordBatch, StringArray};
use sextant_limits::{IngestRule, ResolvedMatcher};
use sextant_model::Matcher;
use sextant_tables::{ArrowError, Column, as_sql, spans, text_type, texts};

/// A name that cannot be resolved makes `drop` select nothing, and does not narrow a mask.
pub(super) fn selected(rule: &IngestRule, batch: &RecordBatch) -> Result<Vec<bool>, ArrowError> {
    let mut selected = vec![true; batch.num_rows()];
    for (resolved, written) in rule.span_matchers().zip(&rule.selector) {
        match resolved {
            Ok(resolved) => narrow(&mut selected, &resolved.matcher, &names(&resolved), batch)?,
            Err(_) if IngestRule::names_attribute(written) => {
                narrow(&mut selected, written, &literal_names(&written.name, batch), batch)?
            }
            Err(_) if rule.text.redacts() => {}
            Err(_) => selected.fill(false),
        }
    }
    Ok(selected)
}

/// Whether any span has a value for the matcher.
pub(crate) fn has_value(resolved: &ResolvedMatcher, batch: &RecordBatch) -> Result<bool, ArrowError> {
    let mut lacks = vec![true; batch.num_rows()];
    narrow(&mut lacks, &Matcher::equal("", ""), &names(resolved), batch)?;
    Ok(lacks.contains(&false))
}

/// Some tracers have attributes such as `span.type`, which rules name as they are.
fn names(resolved: &ResolvedMatcher) -> Vec<String> {
    let (mut names, written) = (resolved.names.clone(), &resolved.matcher.name);
    if written.starts_with("span.") || written.starts_with("resource.") {
        names.push(format!("attributes.{written}"));
    }
    names
}

/// The column with this name, or else the attributes of the span and of its resource.
fn literal_names(name: &str, batch: &RecordBatch) -> Vec<String> {
    let is_column = batch.column_by_name(name).is_some_and(|column| {
        name.ends_with("_id") || *column.data_type() == text_type() || column.data_type().is_integer()
    });
    if is_column {
        return vec![name.to_owned()];
    }
    ["attributes.", "resource."]
        .map(|prefix| [prefix, name.strip_prefix(prefix).unwrap_or(name)].concat())
        .into()
}

/// Tests the first of these columns in which a span has a value.
fn narrow(
    selected: &mut [bool],
    matcher: &Matcher,
    names: &[String],
    batch: &RecordBatch,
) -> Result<(), ArrowError> {
    let mut columns = Vec::<StringArray>::new();
    for column in names.iter().filter_map(|name| Column::parse(spans::table(), name)) {
        // A span gets its position only when it is stored.
        if !matches!(column, Column::Stored(index) if index >= batch.num_columns()) {
            columns.push(texts(&as_sql(&column, &column.read(batch)?)?)?);
        }
    }
    for (row, is_selected) in selected.iter_mut().enumerate().filter(|(_, is_selected)| **is_selected) {
        let mut values = columns.iter().filter(|column| column.is_valid(row)).map(|column| column.value(row));
        *is_selected = matcher.matches(values.find(|value| !value.is_empty()).unwrap_or(""));
    }
    Ok(())
}
