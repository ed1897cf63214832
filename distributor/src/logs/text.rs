//! String helpers. Stored text is valid UTF-8 without U+0000, which some databases that read the blocks reject.

use std::borrow::Cow;

use serde::de;
pub(crate) use sextant_otlp::text::{JsonText, decoded};

/// Replaces U+0000 with U+FFFD.
#[inline]
pub(crate) fn without_nul(text: &str) -> Cow<'_, str> {
    if memchr::memchr(0, text.as_bytes()).is_some() {
        return text.replace('\0', "\u{fffd}").into();
    }
    text.into()
}

/// Truncates a string to at most `bytes_max` bytes, at a character boundary.
pub(crate) fn beginning(text: &str, bytes_max: usize) -> &str {
    if text.len() <= bytes_max {
        return text;
    }
    let end = (0..=bytes_max).rev().find(|&i| text.is_char_boundary(i)).unwrap_or(0);
    &text[..end]
}

/// Whether a name is valid in queries: letters, digits and underscores, not starting with a digit.
pub(crate) fn is_queryable(name: &str) -> bool {
    name.bytes().next().is_some_and(|b| !b.is_ascii_digit())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
}

/// Makes a name valid in queries by replacing each invalid character with `_`.
pub(crate) fn queryable(name: &str) -> String {
    let mut out = String::with_capacity(name.len() + 1);
    if name.bytes().next().is_none_or(|b| b.is_ascii_digit()) {
        out.push('_');
    }
    out.extend(name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }));
    out
}

/// Removes ANSI control sequences, such as colours.
pub(crate) fn decolorize(text: &mut Cow<'_, str>) {
    let Some((first, rest)) = text.split_once("\x1b[") else { return };
    let plain = rest.split("\x1b[").map(|sequence| {
        let end = sequence.trim_start_matches(|c| (' '..='?').contains(&c));
        end.strip_prefix(|c| ('@'..='~').contains(&c)).unwrap_or(end)
    });
    *text = Cow::Owned([first].into_iter().chain(plain).collect());
}

/// Wraps the visitor of an object or array. For a string, serde's own error would quote all of it, at several times its size.
pub(crate) struct NoString<V>(pub V);

impl<'de, V: de::Visitor<'de>> de::Visitor<'de> for NoString<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.expecting(f)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<V::Value, E> {
        self.0.visit_str(beginning(text, 64))
    }

    fn visit_unit<E: de::Error>(self) -> Result<V::Value, E> {
        self.0.visit_unit()
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, elements: A) -> Result<V::Value, A::Error> {
        self.0.visit_seq(elements)
    }

    fn visit_map<A: de::MapAccess<'de>>(self, members: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(members)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_texts() {
        for (name, expected) in [
            ("", "_"),
            ("a_B9", "a_B9"),
            ("service.name", "service_name"),
            ("9x", "_9x"),
            ("a/b-c:d", "a_b_c_d"),
            ("ü", "_"),
        ] {
            assert_eq!(queryable(name), expected);
        }
        assert_eq!(beginning("aüb", 2), "a");
        assert_eq!(without_nul("a\0b"), "a\u{fffd}b");
        assert_eq!(decoded(b"a\xffb"), "a\u{fffd}b");
        let json: JsonText<'_> = serde_json::from_str(r#""a\ud800\u00fcb""#).unwrap();
        assert_eq!(json.0, "a\u{fffd}üb");
        assert!(serde_json::from_str::<JsonText<'_>>("[1]").is_err());
    }
}
