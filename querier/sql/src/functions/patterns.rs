//! Functions that match text. If a name starts with `regexp_`, the engine limits the size of its second argument.

use std::sync::{Arc, LazyLock};

use arrow_array::{
    Array, ArrayRef, BooleanArray, StringArray,
    builder::{ListBuilder, StringBuilder},
    cast::AsArray,
};
use arrow_schema::DataType;
use datafusion::{
    arrow::compute::kernels::comparison::{ilike, like},
    common::Result,
    logical_expr::ScalarUDF,
};
use regex::{Captures, Regex};

use super::{Call, function};
use crate::error::PgError;

/// A call cannot be interrupted, and each pattern may become a regular expression.
const LIKE_PATTERNS_MAX: usize = 1000;
const LIKE_PATTERN_BYTES_MAX: usize = 1024;

pub(super) fn all() -> Vec<ScalarUDF> {
    vec![
        function("like_any", DataType::Boolean, like_any),
        function("parse_ident", DataType::new_list(DataType::Utf8, true), parse_ident),
        function("regexp_extract", DataType::Utf8, regexp_extract),
        function("regexp_substring", DataType::Utf8, regexp_substring),
        replacement(),
        replacement_with_groups(),
    ]
}

/// The pattern of the previous row, which is usually that of all rows.
#[derive(Default)]
struct LastRegex(Option<Regex>);

impl LastRegex {
    fn of(&mut self, pattern: &str) -> Result<&Regex, PgError> {
        let regex =
            self.0.take().filter(|regex| regex.as_str() == pattern).map_or_else(|| Regex::new(pattern), Ok);
        Ok(self.0.insert(regex.map_err(|e| PgError::new("2201B", e.to_string()))?))
    }
}

/// Applies `f` to a text and a regular expression. NULL gives NULL.
fn map_with_regex(call: &Call, f: fn(&str, &Regex) -> Option<String>) -> Result<ArrayRef> {
    let (mut out, mut last) = (StringBuilder::new(), LastRegex::default());
    for row in call.strings(0)?.iter().zip(&call.strings(1)?) {
        match row {
            (Some(text), Some(pattern)) => out.append_option(f(text, last.of(pattern)?)),
            _ => out.append_null(),
        }
    }
    Ok(Arc::new(out.finish()))
}

/// Translates the replacement of `regexp_replace` from PostgreSQL's syntax to that of the `regex` crate.
pub(crate) fn replacement() -> ScalarUDF {
    function("regex_replacement", DataType::Utf8, |call| call.map_strings(0, |text| Some(translate(text))))
}

/// Like [`replacement`], given the pattern too. Unless the replacement has `\1` or the like, `$1` and `${name}` insert a group that exists.
pub(crate) fn replacement_with_groups() -> ScalarUDF {
    function("regexp_replacement", DataType::Utf8, |call| {
        map_with_regex(call, |text, regex| {
            Some(with_dollar_groups(text, regex).unwrap_or_else(|| translate(text)))
        })
    })
}

fn translate(replacement: &str) -> String {
    static SPECIAL: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\$|\\[0-9&\\]").expect("a valid pattern"));
    let translate = |found: &Captures<'_>| match &found[0] {
        "$" => "$$".to_owned(),
        r"\&" => "${0}".to_owned(),
        // DataFusion would join the backslash with a digit after it. No group has this name, so it adds nothing.
        r"\\" => r"\${-}".to_owned(),
        group => format!("${{{}}}", &group[1..]),
    };
    SPECIAL.replace_all(replacement, translate).into_owned()
}

fn with_dollar_groups(replacement: &str, pattern: &Regex) -> Option<String> {
    static SPECIAL: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?-u)\\[0-9&]|\$(\$|\d+|\w+|\{\w+\})?").expect("a valid pattern"));
    let exists = |group: &str| match group.parse() {
        Ok(number) => (1..pattern.captures_len()).contains(&number),
        Err(_) => pattern.capture_names().any(|name| name == Some(group)),
    };
    let (mut has_group, mut has_backslash) = (false, false);
    let translated = SPECIAL.replace_all(replacement, |found: &Captures<'_>| {
        has_backslash |= found[0].starts_with('\\');
        match found[0][1..].trim_matches(['{', '}']) {
            "$" => "$$".to_owned(),
            group if exists(group) => {
                has_group = true;
                format!("${{{group}}}")
            }
            _ => format!("${}", &found[0]),
        }
    });
    (has_group && !has_backslash).then(|| translated.into_owned())
}

/// `substring(text FROM pattern)`: the first group, or the whole match if the pattern has none.
fn regexp_substring(call: &Call) -> Result<ArrayRef> {
    map_with_regex(call, |text, regex| {
        Some(regex.captures(text)?.get(usize::from(regex.captures_len() > 1))?.as_str().to_owned())
    })
}

/// As in DuckDB: the first match or one of its groups, or else the empty string.
fn regexp_extract(call: &Call) -> Result<ArrayRef> {
    call.at_most(3)?;
    let (texts, patterns) = (call.strings(0)?, call.strings(1)?);
    let groups = if call.arguments.len() > 2 { call.floats(2)? } else { vec![0.0; call.rows].into() };
    let (mut out, mut last) = (StringBuilder::new(), LastRegex::default());
    for row in texts.iter().zip(&patterns).zip(&groups) {
        let ((Some(text), Some(pattern)), Some(group)) = row else {
            out.append_null();
            continue;
        };
        let regex = last.of(pattern)?;
        if !(0.0..regex.captures_len() as f64).contains(&group) {
            return Err(PgError::new(
                "22023",
                format!("the pattern of regexp_extract() has no group {group}"),
            )
            .into());
        }
        out.append_value(
            regex
                .captures(text)
                .and_then(|found| found.get(group as usize))
                .map_or("", |found| found.as_str()),
        );
    }
    Ok(Arc::new(out.finish()))
}

/// `text LIKE ANY (patterns)`, given also whether it is `ILIKE`, and whether it has `NOT`.
fn like_any(call: &Call) -> Result<ArrayRef> {
    let lists = call.argument(1)?;
    if !matches!(lists.data_type(), DataType::List(_) | DataType::Null) {
        return Err(
            PgError::new("42809", "LIKE with ANY or ALL needs an array, such as ARRAY['a%', 'b%']").into()
        );
    }
    let lists = arrow_cast::cast(lists, &DataType::new_list(DataType::Utf8, true))?;
    let (texts, lists) = (call.strings(0)?, lists.as_list::<i32>());
    let patterns = lists.values().as_string::<i32>();
    let longest = lists.offsets().lengths().max().unwrap_or(0);
    if longest > LIKE_PATTERNS_MAX || patterns.offsets().lengths().any(|bytes| bytes > LIKE_PATTERN_BYTES_MAX)
    {
        let message = format!(
            "LIKE with ANY or ALL exceeds the limit of {LIKE_PATTERNS_MAX} patterns of {LIKE_PATTERN_BYTES_MAX} bytes"
        );
        return Err(PgError::new("54000", message).into());
    }
    let (matches, is_negated) = (if call.flag(2) { ilike } else { like }, call.flag(3));
    let mut results = Vec::from_iter((0..call.rows).map(|row| lists.is_valid(row).then_some(false)));
    // Arrow compiles a pattern again only if it differs from the previous row's.
    for position in 0..longest {
        let has_pattern = |row| lists.is_valid(row) && position < lists.value_length(row) as usize;
        let pattern_of = |row: usize| {
            let index = lists.value_offsets()[row] as usize + position;
            (has_pattern(row) && patterns.is_valid(index)).then(|| patterns.value(index))
        };
        let found = matches(&texts, &StringArray::from_iter((0..call.rows).map(pattern_of)))?;
        for (row, found) in found.iter().enumerate() {
            let found = found.map(|is_match| is_match != is_negated);
            if has_pattern(row) && results[row] != Some(true) && found != Some(false) {
                results[row] = found;
            }
        }
    }
    Ok(Arc::new(BooleanArray::from(results)))
}

/// Splits a qualified name. If the second argument is false, other text may follow the name.
fn parse_ident(call: &Call) -> Result<ArrayRef> {
    call.at_most(2)?;
    let modes = if call.arguments.len() > 1 { call.argument(1)?.clone() } else { call.repeat(Some("true")) };
    let modes = arrow_cast::cast(&modes, &DataType::Boolean)?;
    let mut lists = ListBuilder::new(StringBuilder::new());
    for row in call.strings(0)?.iter().zip(modes.as_boolean()) {
        let (Some(name), Some(is_strict)) = row else {
            lists.append_null();
            continue;
        };
        let invalid = || PgError::new("22023", format!("string is not a valid identifier: \"{name:.100}\""));
        lists.append_value(parts_of(name, is_strict).ok_or_else(invalid)?.into_iter().map(Some));
    }
    Ok(Arc::new(lists.finish()))
}

fn parts_of(mut name: &str, is_strict: bool) -> Option<Vec<String>> {
    static PART: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"^(?:"(?:[^"]|"")+"|[A-Za-z_[:^ascii:]][[:word:]$[:^ascii:]]*)"#)
            .expect("a valid pattern")
    });
    let mut parts = Vec::new();
    loop {
        name = name.trim_ascii_start();
        let (part, rest) = name.split_at(PART.find(name)?.end());
        parts.push(match part.strip_prefix('"') {
            Some(quoted) => quoted.strip_suffix('"')?.replace("\"\"", "\""),
            None => part.to_ascii_lowercase(),
        });
        let rest = rest.trim_ascii_start();
        let Some(next) = rest.strip_prefix('.') else {
            return (rest.is_empty() || !is_strict).then_some(parts);
        };
        name = next;
    }
}
