//! Brings the ways of writing a list to one form: items joined by commas, or by line breaks if they are patterns.
//!
//! An item may be a secret, so an error gives only its number.

use crate::yaml::{Document, Node, Value};

/// Programs that write YAML break a long value at the first space beyond this column.
const WRAP_COLUMN: usize = 80;

/// What separates the items of a list in a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum List {
    /// Commas, semicolons or white space.
    Words,
    /// Commas or line breaks.
    Phrases,
    /// Line breaks.
    Lines,
}

impl List {
    /// Joins the items of a YAML list.
    pub fn join(self, items: &[Node]) -> Result<String, String> {
        let mut texts = Vec::new();
        for (number, item) in (1..).zip(items) {
            match item.string().map(str::trim) {
                None => return Err(format!("item {number} is a list or a mapping; put it in quotes")),
                Some("") => return Err(format!("item {number} is empty; remove it or put it in quotes")),
                Some(text) if self == Self::Phrases && has_bare_comma(text) => {
                    return Err(format!("item {number} has a comma, which this key cannot hold in an item"));
                }
                Some(text) => texts.push(text),
            }
        }
        Ok(match self {
            Self::Lines => texts.iter().flat_map(|text| [*text, "\n"]).collect(),
            _ => texts.join(","),
        })
    }

    /// Rewrites a string, which may spell a YAML list, as in a flag or after a needless `|`.
    pub fn normalise(self, text: &str) -> Result<String, String> {
        let trimmed = text.trim();
        let is_spelled = trimmed.starts_with("- ") || trimmed.starts_with('[') && trimmed.ends_with(']');
        let text = match is_spelled.then(|| Document::parse(text).map(|document| document.root.value)) {
            Some(Ok(Value::List(items))) => match self.join(&items) {
                // A pattern may resemble a list.
                Err(_) if self == Self::Lines => text.to_owned(),
                joined => joined?,
            },
            _ => text.to_owned(),
        };
        let commas = |is_separator: fn(char) -> bool| {
            Vec::from_iter(text.split(is_separator).map(str::trim).filter(|item| !item.is_empty())).join(",")
        };
        Ok(match self {
            Self::Words => commas(|c| c == ',' || c == ';' || c.is_whitespace()),
            // No directory's name ends in a space.
            Self::Phrases if text.starts_with('/') => commas(|c| c == '\n').replace(" /", ",/"),
            Self::Phrases => commas(|c| c == '\n'),
            Self::Lines => text,
        })
    }

    /// Whether the file has an item on each line, which YAML has joined with spaces.
    pub fn is_folded(self, scalar: &Node, source: &str) -> bool {
        let text = scalar.text.as_str();
        let Some((first_word, _)) = text.split_once(' ').filter(|_| self != Self::Words) else {
            return false;
        };
        // After `>`, the text starts on the next line.
        let lines = source.lines().skip(scalar.line.saturating_sub(1) as usize).take(2).map(str::trim_end);
        lines.take_while(|line| !line.contains(text.trim_end()) && line.len() < WRAP_COLUMN).any(|line| {
            let ends = line.match_indices(first_word).map(|(at, _)| &line[at..]);
            ends.filter_map(|end| text.strip_prefix(end)?.strip_prefix(' '))
                .any(|rest| self == Self::Lines || !line.ends_with(',') && !rest.starts_with(','))
        })
    }
}

/// Commas in brackets belong to their item, as in `pods=[a,b]` and `*.{log,txt}`.
fn has_bare_comma(item: &str) -> bool {
    let mut depth = 0;
    item.chars().any(|c| {
        depth += i32::from(matches!(c, '[' | '{')) - i32::from(matches!(c, ']' | '}'));
        c == ',' && depth <= 0
    })
}
