//! `| __any__="17"` and `| __term__="order=17"`: searches in a whole line, which ignore case.
//!
//! They read the line, its metadata and its stream as stored, so an index can apply them whichever stages come before.

mod fields;
mod fold;

use std::cmp::Reverse;

use sextant_logql::{SEARCH_LABELS, TERM_LABEL};
use sextant_model::{Labels, MatchOp, Matcher};

use self::{
    fields::Field,
    fold::{folded, strip_folded},
};
use crate::{format::strip_colors, parse::unescape};

/// Each part costs a search in every line, and in the index of every block.
const PARTS_MAX: usize = 4;

/// A filter on one of [`SEARCH_LABELS`].
#[derive(Clone, Debug)]
pub struct SearchTerm {
    /// Case-folded, like all that derives from it.
    text: String,
    is_excluded: bool,
    /// Set if the text is `key=value` or `key:value`.
    field: Option<Field>,
    /// `None` if only labels and metadata are searched.
    line_parts: Option<Vec<String>>,
}

impl SearchTerm {
    /// This bounds the work per byte of a line.
    pub(crate) const BYTES_MAX: usize = 4096;

    /// Returns `None` unless the matcher compares a search label with a text of up to 4,096 bytes.
    pub fn of(matcher: &Matcher) -> Option<Self> {
        let is_text = matches!(matcher.op, MatchOp::Equal | MatchOp::NotEqual)
            && matcher.value.len() <= Self::BYTES_MAX;
        if !is_text || !SEARCH_LABELS.contains(&matcher.name.as_str()) {
            return None;
        }
        let mut term = Self {
            text: folded(&matcher.value),
            is_excluded: matcher.is_negative(),
            field: None,
            line_parts: None,
        };
        if matcher.name == TERM_LABEL {
            term.field = Field::parse(&term.text);
            let of_key =
                term.field.iter().flat_map(|field| field.key.split(|c: char| !c.is_ascii_alphanumeric()));
            let mut parts = Vec::from_iter(
                term.value_parts().chain(of_key).filter(|part| !part.is_empty()).map(str::to_owned),
            );
            // The value's longest part stays, since that is what tells lines apart.
            parts.sort_by_key(|part| (part != term.value_part(), Reverse(part.len())));
            parts.truncate(PARTS_MAX);
            term.line_parts = Some(parts);
        }
        Some(term)
    }

    /// The field's value, or else the whole text.
    pub fn value(&self) -> &str {
        self.field.as_ref().map_or(&self.text, |field| &field.value)
    }

    /// The parts of the value that no logger escapes.
    fn value_parts(&self) -> impl Iterator<Item = &str> {
        // In `a:b.c=1`, the dot may join nested keys.
        let (key, value) = self.value().split_once('=').unwrap_or(("", self.value()));
        key.split(|c: char| !c.is_ascii_alphanumeric())
            .chain(value.split(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '_' | '-' | '.')))
    }

    /// ASCII text that every match has in some case, in its line, its metadata or a label. It may be empty.
    pub fn value_part(&self) -> &str {
        self.value_parts().max_by_key(|part| part.len()).unwrap_or_default()
    }

    /// ASCII texts that a line has in some case, if it matches by its text. `None` if no line does.
    pub fn line_parts(&self) -> Option<&[String]> {
        self.line_parts.as_deref()
    }

    /// Whether a label or metadata makes its line match.
    pub fn matches_label(&self, name: &str, value: &str) -> bool {
        let is_text = |value: &str| strip_folded(value, &self.text) == Some("");
        !name.starts_with("__")
            && (is_text(value)
                || (value.len() > self.text.len() && value.split('\n').any(is_text))
                || self.field.as_ref().is_some_and(|field| field.is_label(name, value)))
    }

    pub(crate) fn keeps(&self, stream: &Labels, metadata: &[(&str, &str)], line: &str) -> bool {
        let forms = self.forms(line);
        let matches = forms.iter().any(|form| form.contains(&self.text))
            || self.field.as_ref().is_some_and(|field| {
                forms.iter().any(|form| field.is_in_text(form))
                    || (!forms.is_empty() && field.is_in_json(line))
            })
            || metadata.iter().any(|(name, value)| self.matches_label(name, value))
            || stream.iter().any(|(name, value)| self.matches_label(name, value));
        match self.is_excluded {
            true => !matches || forms.iter().any(|form| self.is_flag_in(form)),
            false => matches,
        }
    }

    /// The folded line as it is stored, and as it is shown if that differs. Empty if its text cannot match.
    fn forms(&self, line: &str) -> Vec<String> {
        let Some(parts) = &self.line_parts else { return Vec::new() };
        let stored = folded(line);
        if !parts.iter().all(|part| stored.contains(part.as_str())) {
            return Vec::new();
        }
        if memchr::memchr2(b'\\', 0x1b, line.as_bytes()).is_none() {
            return vec![stored];
        }
        let (mut decoded, mut plain) = (String::new(), String::new());
        unescape(line, &mut decoded);
        let has_colors = strip_colors(&decoded, &mut plain);
        vec![stored, folded(if has_colors { &plain } else { &decoded })]
    }

    /// Whether a word of the line starts with `-` and the text. Whoever pastes `ls -la` wants that line.
    fn is_flag_in(&self, form: &str) -> bool {
        form.match_indices('-').any(|(at, _)| {
            form[at + 1..].starts_with(&self.text)
                && !form[..at].ends_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
        })
    }
}
