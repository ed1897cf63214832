//! Encoding and decoding functions (JSON, base64, URLs and sizes), and `default`.

use base64::{DecodeError, Engine, engine::general_purpose::STANDARD};

use super::{Args, Function, Kind, escape::url_query};
use crate::{Map, MapKind, Text, Value, literal::lossy};

/// The function whose result can be far larger than its argument.
pub(crate) const FROM_JSON: &str = "fromJson";

/// Estimates the memory needed to parse a JSON document, in bytes.
pub(crate) fn json_memory(text: &str) -> usize {
    let cost = |byte| match byte {
        b'{' => 768,
        b'[' | b',' | b':' => 128,
        _ => 2,
    };
    text.bytes().map(cost).sum()
}

/// Encoding and decoding functions.
pub(crate) static DATA: &[Function] = &[
    Function::value("default", &[Kind::Any], |args| Ok(default(args))).and_any(Kind::Any),
    Function::value(FROM_JSON, &[Kind::Text], |args| {
        Ok(serde_json::from_str(args.text(0)).map_or(Value::Nil, from_json))
    }),
    Function::text("b64enc", &[Kind::Text], |args, out| Ok(out.push_str(&STANDARD.encode(args.text(0)))?)),
    Function::text("b64dec", &[Kind::Text], |args, out| {
        let text = args.text(0).replace(['\r', '\n'], "");
        // As in sprig, the error message is returned as the result.
        Ok(out.push_str(&STANDARD.decode(&text).map_or_else(|e| no_base64(&e), |bytes| lossy(&bytes)))?)
    }),
    Function::text("urlencode", &[Kind::Text], |args, out| Ok(url_query(args.text(0), out)?)),
    Function::text("urldecode", &[Kind::Text], |args, out| Ok(out.push_str(&url_decode(args.text(0))?)?)),
    Function::value("bytes", &[Kind::Text], |args| parse_bytes(args.text(0)).map(Value::Float)),
];

/// Formats a base64 error as Go does.
fn no_base64(error: &DecodeError) -> String {
    let at = match error {
        DecodeError::InvalidByte(at, _) | DecodeError::InvalidLastSymbol { offset: at, .. } => *at,
        DecodeError::InvalidLength(length) => *length,
        DecodeError::InvalidPadding => 0,
    };
    format!("illegal base64 data at input byte {at}")
}

/// Returns the second argument, or the first if the second is missing, empty, zero or false.
fn default<'a>(args: Args<'_, 'a>) -> Value<'a> {
    let given = args.value(1);
    if given.truth() { given.clone() } else { args.value(0).clone() }
}

/// Converts JSON to a value. As in Go, all numbers become floats. The JSON parser limits the nesting depth.
fn from_json<'a>(json: serde_json::Value) -> Value<'a> {
    match json {
        serde_json::Value::Null => Value::Nil,
        serde_json::Value::Bool(b) => Value::Bool(b),
        serde_json::Value::Number(number) => Value::Float(number.as_f64().unwrap_or(0.0)),
        serde_json::Value::String(text) => Value::from(text),
        serde_json::Value::Array(items) => Value::List(items.into_iter().map(from_json).collect()),
        serde_json::Value::Object(fields) => {
            let entries =
                fields.into_iter().map(|(name, value)| (Text::Shared(name.into()), from_json(value)));
            Value::Map(Map::new(MapKind::Any, entries.collect()).into())
        }
    }
}

/// Decodes a URL query component.
pub(crate) fn url_decode(text: &str) -> Result<String, String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        rest = after;
        bytes.push(match first {
            b'+' => b' ',
            b'%' => {
                let escape = after.get(..2).filter(|digits| digits.iter().all(u8::is_ascii_hexdigit));
                let code =
                    escape.and_then(|digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok());
                rest = after.get(2..).unwrap_or_default();
                code.ok_or_else(|| {
                    let end = after.len().min(2);
                    format!("invalid URL escape \"%{}\"", lossy(after.get(..end).unwrap_or_default()))
                })?
            }
            _ => *first,
        });
    }
    Ok(lossy(&bytes))
}

/// Parses a size such as `1.5 MiB` or `3kB`. Returns the number of bytes as a float, truncated to an integer value.
fn parse_bytes(text: &str) -> Result<f64, String> {
    let end = text.find(|c: char| !(c.is_ascii_digit() || c == '.' || c == ',')).unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let number = number.replace(',', "");
    let value: f64 =
        number.parse().map_err(|_| format!("strconv.ParseFloat: parsing {number:?}: invalid syntax"))?;
    let unit = unit.trim().to_lowercase();
    let factor = match unit.strip_suffix('b').unwrap_or(&unit) {
        "" => Some(1.0),
        prefix => {
            let (letter, base) =
                prefix.strip_suffix('i').map_or((prefix, 1000f64), |letter| (letter, 1024.0));
            let power = ["k", "m", "g", "t", "p", "e"].iter().position(|known| *known == letter);
            power.and_then(|power| i32::try_from(power + 1).ok()).map(|power| base.powi(power))
        }
    };
    let bytes = value * factor.ok_or_else(|| format!("unhandled size name: {unit}"))?;
    if bytes < u64::MAX as f64 { Ok(bytes.trunc()) } else { Err(format!("too large: {text}")) }
}
