//! Quotes a log line for a person. A long line arrives as an excerpt, which may lack its start or its end.

use serde_json::{Deserializer, Map, Value};

use crate::words::{QUOTE_CHARS_MAX, quote};

/// The keys of a structured line's message, and of its error. Of each list, the first with a text counts.
pub const MESSAGE_FIELDS: &[&str] = &["msg", "message", "Message", "@m", "@mt", "event", "body"];
pub const ERROR_FIELDS: &[&str] =
    &["error", "err", "error.message", "exception.message", "exception", "Exception", "@x"];

/// Of JSON, it has only the message and the error. It ends in a whole word.
pub fn quote_line(line: &str) -> String {
    let text = without_json(line.trim()).unwrap_or_else(|| line.to_owned());
    let quoted = quote(&text);
    if text.trim().chars().count() > QUOTE_CHARS_MAX {
        whole_words(quoted.trim_end_matches('…'))
    } else {
        quoted
    }
}

fn without_json(line: &str) -> Option<String> {
    let mut texts = Vec::new();
    if !line.starts_with('{') {
        // An excerpt may begin inside a string.
        let (start, rest) = line.split_once("\",\"").or(line.split_once("\", \""))?;
        if start.contains('{') || !rest.contains("\":") {
            return None;
        }
        texts.extend(start.contains(' ').then(|| start.to_owned()));
    }
    texts.extend(
        [MESSAGE_FIELDS, ERROR_FIELDS].iter().filter_map(|keys| keys.iter().find_map(|key| field(line, key))),
    );
    texts.dedup();
    if !texts.is_empty() {
        return Some(texts.join(": "));
    }
    let fields: Map<String, Value> = serde_json::from_str(line).ok()?;
    Some(Vec::from_iter(fields.iter().map(|(key, value)| format!("{key}={value}"))).join(" "))
}

fn field(line: &str, key: &str) -> Option<String> {
    let value = line.split_once(&format!("\"{key}\":"))?.1.trim_start();
    if value.starts_with('{') && key != "message" {
        return field(value, "message");
    }
    let text = |json: &str| Deserializer::from_str(json).into_iter::<String>().next()?.ok();
    text(value).or_else(|| text(&format!("{}\"", whole_words(value)))).filter(|text| !text.is_empty())
}

fn whole_words(cut: &str) -> String {
    format!("{}…", cut.rsplit_once(' ').map_or(cut, |(words, _)| words))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quote_has_the_message_and_the_error_in_whole_words() {
        let late = format!(r#"{{"headers":"{}","@m":"no order"}}"#, "x".repeat(400));
        for (line, expected) in [
            (
                r#"{"level":"error","msg":"no \"order\"","status":500,"error":"pool exhausted"}"#,
                r#"no "order": pool exhausted"#,
            ),
            (
                r#"{"msg": "failed", "err": {"type": "E", "message": "no connection af"#,
                "failed: no connection…",
            ),
            (&late, "no order"),
            (r#"KeyError: 'sku'", "message": "no price"}"#, "KeyError: 'sku': no price"),
            (r#"{"code":5,"error":true}"#, "code=5 error=true"),
            (r#"failed for ["a","b"]"#, r#"failed for ["a","b"]"#),
            (&"écrits\n".repeat(50), &(["écrits"; 42].join(" ") + "…")),
        ] {
            assert_eq!(quote_line(line), expected);
        }
    }
}
