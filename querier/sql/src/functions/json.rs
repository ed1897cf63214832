//! Containment, order and elements of JSON text. Text that is not JSON contains nothing.

use std::{collections::HashMap, sync::Arc};

use arrow_array::{
    BooleanArray, StringArray,
    builder::{ListBuilder, StringBuilder},
};
use arrow_schema::DataType;
use datafusion::logical_expr::ScalarUDF;
use serde_json::{Value, value::RawValue};

use super::function;
use crate::error::PgError;

pub(crate) const ELEMENTS: &str = "json_elements";
pub(crate) const ELEMENT_TEXTS: &str = "json_element_texts";
pub(crate) const KEYS: &str = "json_entry_keys";
pub(crate) const VALUE_TEXTS: &str = "json_entry_texts";

/// Containment compares each element of an array with each of another, and a call cannot be interrupted.
const COMPARISONS_MAX: usize = 1 << 26;
/// A parsed document takes many times the memory of its text.
const DOCUMENT_BYTES_MAX: usize = 2 << 20;

pub(super) fn all() -> Vec<ScalarUDF> {
    vec![
        includes(),
        sort_key(),
        elements(ELEMENTS, |json| Some(json.to_owned())),
        elements(ELEMENT_TEXTS, unquoted),
        entries(KEYS, |key, _| Some(key)),
        entries(VALUE_TEXTS, |_, json| unquoted(json)),
    ]
}

fn unquoted(json: &str) -> Option<String> {
    serde_json::from_str(json).unwrap_or_else(|_| Some(json.to_owned()))
}

/// A list with an item for each entry of an object or a map. As in `jsonb`, shorter keys come first.
fn entries(name: &'static str, convert: fn(String, &str) -> Option<String>) -> ScalarUDF {
    function(name, DataType::new_list(DataType::Utf8, true), move |call| {
        let mut lists = ListBuilder::new(StringBuilder::new());
        for text in &call.strings(0)? {
            let object = text.and_then(|text| serde_json::from_str::<HashMap<String, &RawValue>>(text).ok());
            let mut entries = Vec::from_iter(object.unwrap_or_default());
            entries.sort_unstable_by(|(a, _), (b, _)| (a.len(), a).cmp(&(b.len(), b)));
            lists.append_value(entries.into_iter().map(|(key, value)| convert(key, value.get())));
        }
        Ok(Arc::new(lists.finish()))
    })
}

fn elements(name: &'static str, convert: fn(&str) -> Option<String>) -> ScalarUDF {
    function(name, DataType::new_list(DataType::Utf8, true), move |call| {
        let mut lists = ListBuilder::new(StringBuilder::new());
        for text in &call.strings(0)? {
            let items = text.and_then(|text| serde_json::from_str::<Vec<&RawValue>>(text).ok());
            lists.append_option(items.map(|items| items.into_iter().map(|item| convert(item.get()))));
        }
        Ok(Arc::new(lists.finish()))
    })
}

/// The operator `@>`.
pub(crate) fn includes() -> ScalarUDF {
    function("json_includes", DataType::Boolean, |call| {
        let (wholes, parts, mut left) = (call.strings(0)?, call.strings(1)?, COMPARISONS_MAX);
        let too_large = || {
            PgError::new(
                "54000",
                format!(
                    "@> exceeds the limit of {DOCUMENT_BYTES_MAX} bytes in a document or {COMPARISONS_MAX} comparisons at once"
                ),
            )
        };
        let test = |row: (Option<&str>, Option<&str>)| {
            let (Some(whole), Some(part)) = row else { return Ok(None) };
            if whole.len().max(part.len()) > DOCUMENT_BYTES_MAX {
                return Err(too_large());
            }
            let part: Value = serde_json::from_str(part)
                .map_err(|_| PgError::invalid_text(&postgres_types::Type::JSON, part))?;
            let Ok(whole) = serde_json::from_str::<Value>(whole) else { return Ok(Some(false)) };
            // Only at the top does an array contain a bare scalar.
            let is_element = whole.is_array() && !part.is_array() && !part.is_object();
            let found =
                contains(&whole, &if is_element { Value::Array(vec![part]) } else { part }, &mut left);
            if left == 0 { Err(too_large()) } else { Ok(Some(found)) }
        };
        Ok(Arc::new(wholes.iter().zip(&parts).map(test).collect::<Result<BooleanArray, _>>()?))
    })
}

fn contains(whole: &Value, part: &Value, left: &mut usize) -> bool {
    *left = left.saturating_sub(1);
    match (whole, part) {
        _ if *left == 0 => false,
        (Value::Object(whole), Value::Object(part)) => {
            part.iter().all(|(key, part)| whole.get(key).is_some_and(|whole| contains(whole, part, left)))
        }
        (Value::Array(whole), Value::Array(part)) => {
            part.iter().all(|part| whole.iter().any(|whole| contains(whole, part, left)))
        }
        (Value::Number(a), Value::Number(b)) if a.is_f64() || b.is_f64() => a.as_f64() == b.as_f64(),
        _ => whole == part,
    }
}

/// Text that sorts as null, strings, numbers, booleans, arrays and objects. The last two sort by their text.
pub(crate) fn sort_key() -> ScalarUDF {
    function("json_sort_key", DataType::Utf8, |call| {
        Ok(Arc::new(call.strings(0)?.iter().map(|json| json.map(key_of)).collect::<StringArray>()))
    })
}

fn key_of(json: &str) -> String {
    const SIGN: u64 = 1 << 63;
    match json {
        "null" => "0".to_owned(),
        "false" | "true" => format!("3{json}"),
        _ if json.starts_with(['[', '{']) => format!("4{json}"),
        _ if let Ok(number) = json.parse::<f64>() => {
            let bits = if number < 0.0 { !number.to_bits() } else { number.to_bits() | SIGN };
            // Large integers that round to one float differ by this.
            let lost = json.parse::<i128>().map_or(0, |exact| (exact - number as i128) as i64);
            format!("2{bits:016x}{:016x}", lost.cast_unsigned() ^ SIGN)
        }
        _ => format!("1{}", serde_json::from_str::<String>(json).as_deref().unwrap_or(json)),
    }
}
