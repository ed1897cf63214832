//! The names of a table's columns and attributes, as SQL and TraceQL spell them.

use sextant_model::{MatchOp, Matcher};
use sextant_relabel::check_spelling;
use sextant_tables::{Column, Filter, Table, spans, sql_type};

/// TraceQL's names for columns.
const INTRINSICS: [(&str, &str); 10] = [
    ("span:name", "name"),
    ("span:kind", "kind"),
    ("span:status", "status"),
    ("span:statusMessage", "status_message"),
    ("statusMessage", "status_message"),
    ("span:id", "span_id"),
    ("span:parentID", "parent_span_id"),
    ("trace:id", "trace_id"),
    ("instrumentation:name", "scope_name"),
    ("instrumentation:version", "scope_version"),
];
/// The prefixes of attributes, with the columns that hold them.
const SCOPES: [(&str, &[&str]); 6] = [
    ("span.", &["attributes"]),
    ("attributes.", &["attributes"]),
    ("resource.", &["resource"]),
    ("instrumentation.", &["scope_attributes"]),
    ("scope_attributes.", &["scope_attributes"]),
    (".", UNSCOPED),
];
const UNSCOPED: &[&str] = &["attributes", "resource"];
/// TraceQL's names for what is not one text of one span.
const OTHER_PREFIXES: [&str; 10] = [
    "event.",
    "events.",
    "link.",
    "links.",
    "parent.",
    "event:",
    "link:",
    "span:",
    "trace:",
    "instrumentation:",
];
const OTHER_NAMES: [&str; 8] = [
    "duration",
    "traceDuration",
    "rootName",
    "rootServiceName",
    "childCount",
    "nestedSetLeft",
    "nestedSetRight",
    "nestedSetParent",
];

/// The name of a span's attribute without the prefix that says where it is.
pub(crate) fn attribute_key(name: &str) -> &str {
    SCOPES.iter().find_map(|(prefix, _)| name.strip_prefix(prefix)).unwrap_or(name)
}

/// The stored names that `name` stands for, in order. There is at least one.
pub(super) fn columns(table: Table, name: &str) -> Result<Vec<String>, String> {
    if table != spans::table() {
        Filter::deletion(table, &[vec![Matcher::equal(name, "")]], 0..=0).map_err(|e| e.to_string())?;
        return Ok(vec![name.to_owned()]);
    }
    let name = INTRINSICS.iter().find(|(spelled, _)| *spelled == name).map_or(name, |(_, column)| column);
    let column = Column::parse(table, name);
    if column.as_ref().is_some_and(|column| !sql_type(table, column).is_nested()) {
        return Ok(vec![name.to_owned()]);
    }
    let is_in_column = name
        .split_once('.')
        .is_some_and(|(first, _)| matches!(first, "name" | "kind" | "trace_id" | "span_id"));
    if column.is_some()
        || is_in_column
        || OTHER_NAMES.contains(&name)
        || OTHER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    {
        return Err(format!(
            "{name:?} cannot be resolved: it is not a plain column of spans; for an attribute of that name, write \"span.{name}\""
        ));
    }
    check_spelling(name)?;
    let columns =
        SCOPES.iter().find(|(prefix, _)| name.starts_with(prefix)).map_or(UNSCOPED, |(_, columns)| columns);
    Ok(columns.iter().map(|column| format!("{column}.{}", attribute_key(name))).collect())
}

/// Fails if stored rows must not be deleted by this name. A mistyped column would be an attribute that all rows lack.
pub(crate) fn check_deletable(table: Table, matcher: &Matcher) -> Result<(), String> {
    let name = &matcher.name;
    if columns(table, name)?.len() > 1 && !name.contains('.') && matcher.matches_empty() {
        return Err(format!(
            "{name:?} is not a column of spans; to select the spans that lack an attribute of that name too, write \".{name}\""
        ));
    }
    Ok(())
}

/// Makes a matcher of a span's kind or status accept the stored value for `ERROR`, `Error` and `STATUS_CODE_ERROR`.
pub(super) fn with_stored_values(table: Table, column: &str, matcher: &Matcher) -> Result<Matcher, String> {
    let (prefix, values): (_, &[&str]) = match column {
        "kind" if table == spans::table() => ("SPAN_KIND_", &spans::KINDS),
        "status" if table == spans::table() => ("STATUS_CODE_", &spans::STATUSES),
        _ => return Ok(matcher.clone()),
    };
    let names = |value: &str| matcher.matches(value) != matcher.is_negative();
    let named = Vec::from_iter(values.iter().copied().filter(|value| {
        let upper = value.to_uppercase();
        names(value)
            || names(&upper)
            || names(&[&upper[..1], &value[1..]].concat())
            || names(&[prefix, &upper].concat())
    }));
    if named.is_empty() && !matcher.value.is_empty() {
        return Err(format!(
            "{matcher} cannot be resolved: the {column} of a span is one of {}",
            values.join(", ")
        ));
    }
    if named.iter().all(|value| names(value)) {
        return Ok(matcher.clone());
    }
    let op = if matcher.is_negative() { MatchOp::NotRegex } else { MatchOp::Regex };
    Matcher::new(&matcher.name, op, named.join("|")).map_err(|e| e.to_string())
}
