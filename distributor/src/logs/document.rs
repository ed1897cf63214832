//! Flattens JSON documents into fields. Nested names are joined with `.`, and non-string values are kept verbatim.

use std::{borrow::Cow, fmt};

use serde::{
    Deserializer,
    de::{Error, MapAccess, Visitor},
};
use serde_json::{Result, value::RawValue};

use super::{
    Pair,
    intake::PAIRS_MAX,
    options::Options,
    text::{JsonText, NoString, decolorize},
};

/// Objects nested deeper, or under a longer name, stay JSON, so that a short document cannot expand into huge names.
const DEPTH_MAX: usize = 8;
const NAME_BYTES_MAX: usize = 128;

/// The maximum depth at which options apply inside an object that stays JSON.
pub(crate) const EDIT_DEPTH_MAX: usize = 16;

/// Calls `each` with the members of an object.
pub(crate) fn each_member<'a>(
    json: &'a str,
    each: impl FnMut(Cow<'a, str>, &'a RawValue) -> Result<()>,
) -> Result<()> {
    struct Members<F>(F);
    impl<'de, F: FnMut(Cow<'de, str>, &'de RawValue) -> Result<()>> Visitor<'de> for Members<F> {
        type Value = ();

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> std::result::Result<(), A::Error> {
            while let Some((JsonText(key), value)) = map.next_entry()? {
                self.0(key, value).map_err(A::Error::custom)?;
            }
            Ok(())
        }
    }
    let mut text = serde_json::Deserializer::from_str(json);
    text.deserialize_any(NoString(Members(each)))?;
    text.end()
}

/// The decoded text of a string, or the raw JSON of any other value.
pub(crate) fn value_text(value: &RawValue) -> Result<Cow<'_, str>> {
    let json = value.get();
    match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(text) if text.contains('\\') => serde_json::from_str(json).map(|JsonText(text)| text),
        text => Ok(text.unwrap_or(json).into()),
    }
}

/// Appends the fields of a document that are not null.
pub(crate) fn read_fields<'a>(json: &'a str, options: &Options, out: &mut Vec<Pair<'a>>) -> Result<()> {
    read_nested(json, "", 0, options, out)
}

fn read_nested<'a>(
    json: &'a str,
    outer: &str,
    depth: usize,
    options: &Options,
    out: &mut Vec<Pair<'a>>,
) -> Result<()> {
    each_member(json, |key, value| {
        // One field over the limit is enough to detect that there are too many.
        if value.get() == "null" || out.len() > PAIRS_MAX {
            return Ok(());
        }
        let name = if outer.is_empty() { key } else { Cow::Owned([outer, ".", &key].concat()) };
        let text = if !value.get().starts_with('{') {
            value_text(value)?
        } else if depth < DEPTH_MAX && name.len() <= NAME_BYTES_MAX && !options.keeps_whole(&name) {
            return read_nested(value.get(), &name, depth + 1, options, out);
        } else {
            edited(value.get(), &name, options)?
        };
        out.push((name, text));
        Ok(())
    })
}

/// Applies the options to an object that is stored as JSON. Returns it verbatim if they change nothing.
pub(crate) fn edited<'a>(json: &'a str, name: &str, options: &Options) -> Result<Cow<'a, str>> {
    let mut out = String::new();
    let is_changed = options.has_edits() && write_edited(json, &mut name.to_owned(), 0, options, &mut out)?;
    Ok(if is_changed { out.into() } else { json.into() })
}

/// Returns whether a field was dropped or changed.
fn write_edited(
    json: &str,
    name: &mut String,
    depth: usize,
    options: &Options,
    out: &mut String,
) -> Result<bool> {
    let (outer, mut separator, mut is_changed) = (name.len(), "", false);
    out.push('{');
    each_member(json, |key, value| {
        name.truncate(outer);
        name.extend([if outer > 0 { "." } else { "" }, &key]);
        if options.drops(name) {
            is_changed = true;
            return Ok(());
        }
        out.extend([separator, &serde_json::to_string(&key)?, ":"]);
        separator = ",";
        match value.get().as_bytes().first() {
            Some(b'{') if depth < EDIT_DEPTH_MAX => {
                is_changed |= write_edited(value.get(), name, depth + 1, options, out)?;
            }
            Some(b'"') if options.decolorized.matches(name) => {
                let mut text = value_text(value)?;
                let len = text.len();
                decolorize(&mut text);
                is_changed |= text.len() < len;
                out.push_str(&serde_json::to_string(&text)?);
            }
            _ => out.push_str(value.get()),
        }
        Ok(())
    })?;
    out.push('}');
    Ok(is_changed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_objects_are_flat() {
        let json = r#" {"a":"x\ny","n":1.50,"t":true,"z":null,"l":[1, {"b":2}],
            "o":{"p":{"q":"r"},"e":{}},"k.l/m":"s"} "#;
        let mut out = Vec::new();
        read_fields(json, &Options::default(), &mut out).unwrap();
        let fields: Vec<(&str, &str)> = out.iter().map(|(n, v)| (&**n, &**v)).collect();
        assert_eq!(
            fields,
            [
                ("a", "x\ny"),
                ("n", "1.50"),
                ("t", "true"),
                ("l", r#"[1, {"b":2}]"#),
                ("o.p.q", "r"),
                ("k.l/m", "s")
            ]
        );
        for bad in ["", "1", "[]", "{", r#"{"a":}"#, r#"{"a":1} x"#, r#"{1:2}"#] {
            assert!(read_fields(bad, &Options::default(), &mut Vec::new()).is_err(), "{bad}");
        }
        let deep = format!("{}1{}", r#"{"a":"#.repeat(100_000), "}".repeat(100_000));
        out.clear();
        read_fields(&deep, &Options::default(), &mut out).unwrap();
        assert_eq!((out.len(), &*out[0].0), (1, "a.a.a.a.a.a.a.a.a"));
    }
}
