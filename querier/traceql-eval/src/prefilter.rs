//! Rules out a regular expression by a text that all its matches contain, which is far faster to search for.

use memchr::memmem::Finder;

use crate::{
    Spans,
    expr::Expr,
    inputs::{Slot, View},
};

/// A dictionary with more entries per row is not searched as a whole. A few rows may come with that of their row group.
const ENTRIES_PER_ROW_MAX: usize = 8;

/// A text that one of some columns must contain. Attributes hold their strings verbatim, also within arrays.
#[derive(Debug)]
pub(crate) struct Prefilter {
    slots: Vec<Slot>,
    text: Box<Finder<'static>>,
}

impl Prefilter {
    pub(crate) fn of(condition: &Expr) -> Option<Self> {
        let Expr::Matches(operands, false) = condition else { return None };
        let slots = match operands.0 {
            Expr::Text(slot) | Expr::Attribute(slot) => vec![slot],
            Expr::Either(span, resource) => vec![span, resource],
            _ => return None,
        };
        Some(Self { slots, text: Box::new(Finder::new(&required_text(operands.1.as_str())?).into_owned()) })
    }

    /// Whether any span may match.
    pub(crate) fn allows_any(&self, spans: &Spans) -> bool {
        self.slots.iter().any(|&slot| {
            let (offsets, bytes) = match &spans.views[slot] {
                View::Texts(_, values) => (values.value_offsets(), values.value_data()),
                View::Bytes(_, values) => (values.value_offsets(), values.value_data()),
                _ => return true,
            };
            let used = offsets[0] as usize..offsets[offsets.len() - 1] as usize;
            offsets.len() > ENTRIES_PER_ROW_MAX * spans.rows || self.text.find(&bytes[used]).is_some()
        })
    }

    pub(crate) fn allows(&self, spans: &Spans, row: usize) -> bool {
        let views = self.slots.iter().map(|&slot| &spans.views[slot]);
        let mut values =
            views.filter_map(|view| view.bytes(row).or_else(|| view.text(row).map(str::as_bytes)));
        values.any(|value| self.text.find(value).is_some())
    }
}

/// The longest text between the wildcards of a pattern that has no other operators.
fn required_text(pattern: &str) -> Option<String> {
    let (mut texts, mut chars) = (vec![String::new()], pattern.chars().peekable());
    while let Some(c) = chars.next() {
        match c {
            '.' => {
                chars.next_if(|repeat| matches!(repeat, '*' | '+'));
                texts.push(String::new());
            }
            '\\' => texts.last_mut()?.push(chars.next().filter(char::is_ascii_punctuation)?),
            _ if "+*?()|[]{}^$".contains(c) => return None,
            _ => texts.last_mut()?.push(c),
        }
    }
    texts.into_iter().max_by_key(String::len).filter(|text| !text.is_empty())
}

#[cfg(test)]
pub(crate) mod tests {
    use sextant_model::{MatchOp, Matcher};

    use super::*;

    pub(crate) fn all_of(pieces: &[&str], length: usize) -> Vec<String> {
        let longer = |all: Vec<String>, _| {
            all.iter().flat_map(|a| pieces.iter().map(move |b| format!("{a}{b}"))).collect()
        };
        (0..length).fold(vec![String::new()], longer)
    }

    #[test]
    fn every_match_contains_the_required_text() {
        assert_eq!(required_text(r".*id.+10\.0.*").as_deref(), Some("10.0"));
        let values = all_of(&["", "a", "A", "é", ".", "<"], 3);
        for pattern in all_of(&["a", "é", ".", ".*", "*", "?", "|", "\\", "<", r"\w", "{0}", "(?i)"], 3) {
            if let Some(text) = required_text(&pattern)
                && let Ok(matcher) = Matcher::new("", MatchOp::Regex, &pattern)
            {
                assert!(
                    values.iter().all(|value| value.contains(&text) || !matcher.matches(value)),
                    "{pattern}"
                );
            }
        }
    }
}
