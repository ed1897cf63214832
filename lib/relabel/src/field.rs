//! Named fields, whether a sender has split them from the line or left them in its JSON.

use std::{borrow::Cow, collections::HashMap, fmt, ops::Range};

use serde::{
    Deserializer,
    de::{MapAccess, SeqAccess, Visitor},
};
use serde_json::value::RawValue;

/// Each level parses its text again. What is deeper, or under a longer name, is seen as text.
pub(crate) const DEPTH_MAX: usize = 16;
const PATH_BYTES_MAX: usize = 1024;

/// The fields that become the line if a sender splits a document.
pub(crate) const MESSAGE_NAMES: [&str; 5] = ["message", "msg", "_msg", "log", "body"];

/// What a record of OTLP has lost by becoming a line with metadata.
#[derive(Clone, Debug, Default)]
pub struct Hints {
    /// The text of each byte string, by its base64.
    pub texts: HashMap<String, String>,
    /// The name of each entry of a map with dots, by its name with underscores.
    pub paths: HashMap<String, String>,
}

impl Hints {
    pub(crate) fn text<'a>(&'a self, text: &'a str) -> &'a str {
        self.texts.get(text).map_or(text, String::as_str)
    }

    pub(crate) fn path<'a>(&'a self, name: &'a str) -> &'a str {
        self.paths.get(name).map_or(name, String::as_str)
    }
}

fn queryable(byte: u8) -> u8 {
    if byte.is_ascii_punctuation() || byte == b' ' { b'_' } else { byte }
}

/// Whether a query shows both under one name.
pub fn is_same_name(a: &str, b: &str) -> bool {
    a.len() == b.len() && a.bytes().map(queryable).eq(b.bytes().map(queryable))
}

/// Whether `path` is this field, at any depth and in any case, or lies within it.
pub(crate) fn is_within(path: &str, field: &str) -> bool {
    let folded = |byte: &u8| queryable(*byte).to_ascii_lowercase();
    let inner = path.match_indices('.').map(|(at, _)| at + 1).filter(|_| !is_identity(path));
    [0].into_iter().chain(inner).any(|start| {
        path.as_bytes()[start..].split_at_checked(field.len()).is_some_and(|(part, rest)| {
            matches!(rest, [] | [b'.', ..]) && part.iter().map(folded).eq(field.as_bytes().iter().map(folded))
        })
    })
}

/// A part of a name that each of its spellings has.
pub(crate) fn longest_word(name: &str) -> &str {
    name.split(|c: char| !c.is_ascii_alphanumeric()).max_by_key(|word| word.len()).unwrap_or_default()
}

/// Whether a protocol or a shipper adds the field, rather than the application.
pub(crate) fn is_context(name: &str) -> bool {
    const GROUPS: [&str; 16] = [
        "agent",
        "cloud",
        "container",
        "ecs",
        "host",
        "k8s",
        "kubernetes",
        "log",
        "observed",
        "os",
        "process",
        "resource",
        "scope",
        "service",
        "severity",
        "telemetry",
    ];
    name.split_once(['.', '_']).is_some_and(|(group, _)| GROUPS.contains(&group))
        || matches!(name, "flags" | "event_uid")
        || is_id_name(name)
}

/// Whether it is a field such as `service.name`, which a rule for `name` does not mean.
pub(crate) fn is_identity(name: &str) -> bool {
    matches!(name.rsplit(['.', '_']).next(), Some("name" | "id" | "uid")) && is_context(name)
}

/// Whether the text ends with a name for the id of a trace or a span.
fn is_id_name(text: &str) -> bool {
    const NAME_BYTES_MAX: usize = 16;
    let letters = text.bytes().rev().take(NAME_BYTES_MAX).filter(|byte| !b"._-".contains(byte));
    ["traceid", "spanid", "traceparent"].into_iter().any(|name| {
        letters.clone().take(name.len()).map(|byte| byte.to_ascii_lowercase()).eq(name.bytes().rev())
    })
}

/// Whether this part of a field's text lies within the id of a trace or a span.
pub(crate) fn is_in_id(name: &str, text: &str, part: Range<usize>) -> bool {
    /// That of W3C's `traceparent`.
    const ID_BYTES_MAX: usize = 55;
    let is_digit = |byte: &u8| byte.is_ascii_hexdigit() || *byte == b'-';
    let start = part.start - text[..part.start].bytes().rev().take(ID_BYTES_MAX).take_while(is_digit).count();
    let bytes = text[start..].bytes().take(ID_BYTES_MAX + 1).take_while(is_digit).count();
    if part.end > start + bytes || !matches!(bytes, 16 | 32 | ID_BYTES_MAX) {
        return false;
    }
    is_id_name(if start == 0 {
        name
    } else {
        text[..start].trim_end_matches(['"', '\'', '\\', ' ', ':', '='])
    })
}

/// A value in a JSON text.
pub(crate) struct Member<'a> {
    /// The keys that lead to it, joined by dots. The items of an array have the array's.
    pub path: &'a str,
    /// The decoded string, or else the JSON.
    pub value: &'a str,
    /// Its JSON's position.
    pub range: Range<usize>,
    pub depth: usize,
}

/// Visits the scalars other than null. Returns whether `json` is an object or an array; if it is cut short, its beginning is visited.
pub(crate) fn each_member(json: &str, path: &str, depth: usize, visit: &mut dyn FnMut(Member<'_>)) -> bool {
    json.trim_start().starts_with(['{', '['])
        && Walk { start: json.as_ptr().addr(), path: path.to_owned(), depth, visit }.enter(json)
}

/// Like [`each_member`], for a line. A shipper may have put the application's JSON into its message as a string.
pub(crate) fn each_field(line: &str, visit: &mut dyn FnMut(&str, &str)) -> bool {
    each_member(line, "", 0, &mut |outer| {
        if MESSAGE_NAMES.contains(&outer.path) {
            each_member(outer.value, "", outer.depth, &mut |inner| visit(inner.path, inner.value));
        }
        visit(outer.path, outer.value);
    })
}

struct Walk<'a> {
    /// The address of the whole text.
    start: usize,
    path: String,
    depth: usize,
    visit: &'a mut dyn FnMut(Member<'_>),
}

impl Walk<'_> {
    fn enter(&mut self, json: &str) -> bool {
        if self.depth >= DEPTH_MAX || self.path.len() > PATH_BYTES_MAX {
            return false;
        }
        self.depth += 1;
        let mut reader = serde_json::Deserializer::from_str(json);
        let is_valid = reader.deserialize_any(&mut *self).is_ok() && reader.end().is_ok();
        self.depth -= 1;
        is_valid
    }

    fn value(&mut self, json: &str) {
        if json == "null" || json.starts_with(['{', '[']) && self.enter(json) {
            return;
        }
        let start = json.as_ptr().addr() - self.start;
        let range = start..start + json.len();
        (self.visit)(Member { path: &self.path, value: &unquoted(json), range, depth: self.depth });
    }
}

fn unquoted(json: &str) -> Cow<'_, str> {
    match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(text) if text.contains('\\') => serde_json::from_str(json).map_or(text.into(), Cow::Owned),
        Some(text) => text.into(),
        None => json.into(),
    }
}

impl<'de> Visitor<'de> for &mut Walk<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let outer = self.path.len();
        while let Some((key, value)) = map.next_entry::<&RawValue, &RawValue>()? {
            if outer > 0 {
                self.path.push('.');
            }
            self.path.push_str(&unquoted(key.get()));
            self.value(value.get());
            self.path.truncate(outer);
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while let Some(item) = items.next_element::<&RawValue>()? {
            self.value(item.get());
        }
        Ok(())
    }
}

/// Visits a field as loggers write it, with the position of its value.
pub(crate) fn each_form(path: &str, value: &str, visit: &mut dyn FnMut(&str, Range<usize>)) {
    /// What goes before the name, between it and the value, and after the value.
    const FORMS: [(&str, &str, &str); 6] = [
        ("", "=", ""),
        ("", "=\"", "\""),
        ("\"", "\":\"", "\""),
        ("\"", "\": \"", "\""),
        ("\"", "\":", ""),
        ("\"", "\": ", ""),
    ];
    let stored = path.replace(|c: char| c.is_ascii_punctuation(), "_");
    let key = path.rsplit('.').next().filter(|_| !is_identity(path)).unwrap_or(path);
    let mut names = vec![key, path, &stored];
    names.dedup();
    // A quote must not end the value early, and an escape would move its positions.
    let quoted = value.replace(['"', '\\'], "`");
    let mut form = String::new();
    for name in names {
        for (before, between, after) in FORMS {
            form.clear();
            form.extend([before, name, between]);
            let start = form.len();
            form.extend([if after.is_empty() { value } else { &quoted }, after]);
            visit(&form, start..start + value.len());
        }
    }
}
