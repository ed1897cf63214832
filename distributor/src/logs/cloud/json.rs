//! Reads JSON one level at a time. Memory does not grow with a document's size or depth, and an odd field does not affect the others.

use std::{borrow::Cow, collections::BTreeMap, fmt};

use serde::{
    Deserializer, Serialize,
    de::{SeqAccess, Visitor},
};
use serde_json::value::RawValue;

use crate::logs::{NoString, each_member, time, value_text};

/// A value that may be missing.
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Json<'a>(pub Option<&'a RawValue>);

impl<'a> Json<'a> {
    /// Invalid JSON is a missing value.
    pub fn parse(text: &'a str) -> Self {
        Self(serde_json::from_str(text).ok())
    }

    /// Values that follow each other, with or without line breaks. An invalid one is missing, and reading resumes at the next line that
    /// starts a value.
    pub fn sequence(mut text: &'a str) -> impl Iterator<Item = Self> {
        // An unclosed value can span all later lines, and rereading them for each would take quadratic time.
        let mut rereads = 16_u32;
        std::iter::from_fn(move || {
            text = text.trim_start_matches([' ', '\t', '\r', '\n']);
            let mut values = serde_json::Deserializer::from_str(text).into_iter::<&RawValue>();
            let value = values.next()?;
            let end = match &value {
                Ok(_) => values.byte_offset(),
                Err(error) => {
                    let spanned = error.line().saturating_sub(3);
                    rereads = rereads.saturating_sub((spanned > 0).into());
                    let mut lines = text.match_indices('\n').skip(if rereads > 0 { 0 } else { spanned });
                    lines
                        .find(|(at, _)| text[at + 1..].starts_with(['{', '[']))
                        .map_or(text.len(), |(at, _)| at)
                }
            };
            text = &text[end..];
            Some(Self(value.ok()))
        })
    }

    pub fn raw(self) -> &'a str {
        self.0.map_or("", RawValue::get)
    }

    pub fn exists(self) -> bool {
        self.0.is_some()
    }

    pub fn is_object(self) -> bool {
        self.raw().starts_with('{')
    }

    pub fn is_array(self) -> bool {
        self.raw().starts_with('[')
    }

    pub fn or(self, other: Self) -> Self {
        Self(self.0.or(other.0))
    }

    /// The members with these names, in any case. Null counts as missing.
    pub fn fields<const N: usize>(self, names: [&str; N]) -> [Self; N] {
        let mut found = [Self::default(); N];
        if self.is_object() {
            let _ = each_member(self.raw(), |name, value| {
                if let Some(at) = names.iter().position(|known| known.eq_ignore_ascii_case(&name)) {
                    found[at] = Self((value.get() != "null").then_some(value));
                }
                Ok(())
            });
        }
        found
    }

    pub fn get(self, name: &str) -> Self {
        self.fields([name])[0]
    }

    /// A string's content, or any other value's JSON.
    pub fn text(self) -> Cow<'a, str> {
        self.0.and_then(|value| value_text(value).ok()).unwrap_or_default()
    }

    pub fn time_ns(self) -> Option<i64> {
        time::of_field(&self.text())
    }

    /// Visits the items of an array.
    pub fn each(self, each: impl FnMut(Self)) {
        struct Items<F>(F);
        impl<'de, F: FnMut(Json<'de>)> Visitor<'de> for Items<F> {
            type Value = ();

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an array")
            }

            fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
                while let Some(item) = items.next_element()? {
                    self.0(Json(item));
                }
                Ok(())
            }
        }
        let _ = serde_json::Deserializer::from_str(self.raw()).deserialize_any(NoString(Items(each)));
    }
}

/// An object with the members that exist.
pub(super) fn object<'a>(members: impl IntoIterator<Item = (&'a str, Json<'a>)>) -> String {
    let members: BTreeMap<_, _> = members.into_iter().filter(|(_, value)| value.exists()).collect();
    serde_json::to_string(&members).unwrap_or_default()
}
