//! The rules `drop` and `redact` for text, which agents and distributors apply alike.

use std::sync::Arc;

use regex::Regex;
use sextant_model::{METRIC_NAME, Matcher, search_regex};

use crate::{
    Hints, check_line_name,
    clue::{Clues, is_obscured},
    field::{each_form, is_identity},
    mask::NamedField,
};

pub(crate) const DEFAULT_REPLACEMENT: &str = "[REDACTED]";

/// A `drop` or `redact` rule. Only a [`Line`](crate::Line) applies its selector.
#[derive(Clone, Debug)]
pub struct TextRule {
    pub(crate) regex: Regex,
    pub(crate) clues: Arc<Clues>,
    /// `None` for `drop`.
    pub(crate) replacement: Option<String>,
    /// The only field that it redacts.
    pub(crate) field: Option<Arc<NamedField>>,
    pub(crate) bytes_max: Option<usize>,
    /// The matchers whose names mean something for a line.
    pub(crate) selector: Vec<Matcher>,
    /// Whether there are others.
    pub(crate) is_unresolved: bool,
}

impl PartialEq for TextRule {
    fn eq(&self, other: &Self) -> bool {
        self.regex.as_str() == other.regex.as_str()
            && self.replacement == other.replacement
            && self.field.as_ref().map(|field| &field.name) == other.field.as_ref().map(|field| &field.name)
    }
}

impl TextRule {
    /// Validates the keys of a rule. An absent selector or regex is empty.
    pub fn new(
        action: &str,
        selector: &[Matcher],
        field: Option<&str>,
        regex: &str,
        replacement: Option<String>,
    ) -> Result<Self, String> {
        let regex = if field.is_some() && regex.is_empty() { "(?s).+" } else { regex };
        let replacement = match action {
            _ if selector.iter().any(|matcher| matcher.name == METRIC_NAME) => {
                Err("selector: expected labels in braces, such as {namespace=\"shop\"}")
            }
            "drop" if replacement.is_some() => Err("only `redact` takes a replacement"),
            "drop" if field.is_some() => {
                Err("only `redact` takes a field; to drop by one, name it in the selector")
            }
            "drop" if regex.is_empty() && selector.is_empty() => Err("`drop` needs a selector or a regex"),
            "drop" => Ok(None),
            "redact" if regex.is_empty() => Err("`redact` needs a regex or a field"),
            "redact" => Ok(Some(replacement.unwrap_or_else(|| DEFAULT_REPLACEMENT.to_owned()))),
            _ => Err("action: expected drop or redact"),
        }?;
        let regex = search_regex(regex).map_err(|e| format!("regex: {e}"))?;
        let field = field.map(NamedField::new).transpose().map_err(|e| format!("field: {e}"))?;
        let resolved = selector.iter().filter(|matcher| check_line_name(&matcher.name).is_ok());
        let resolved = Vec::from_iter(resolved.cloned());
        Ok(Self {
            clues: Arc::new(field.as_ref().map_or_else(|| Clues::of(regex.as_str()), NamedField::clues)),
            regex,
            replacement,
            field: field.map(Arc::new),
            bytes_max: None,
            is_unresolved: resolved.len() < selector.len(),
            selector: resolved,
        })
    }

    /// Whether it can find anything in the names and values that these bytes hold. They may be in JSON or protobuf.
    pub fn may_match(&self, bytes: &[u8]) -> bool {
        self.clues.are_in(bytes) || is_obscured(bytes)
    }

    /// The rules that can find anything in some fields. `parts` must together hold all their names and values.
    pub fn candidates<'r>(rules: &[&'r Self], parts: &[&[u8]]) -> Vec<&'r Self> {
        let has_escapes = parts.iter().any(|part| is_obscured(part));
        rules.iter().copied().filter(|rule| has_escapes || rule.clues.are_all_in(parts)).collect()
    }

    /// Whether it can find a field by its name.
    pub fn names_field(&self) -> bool {
        self.field.is_some() || self.clues.names_field && (self.redacts() || !self.clues.is_anchored)
    }

    /// Whether it drops a row because its regex matches this name together with this value.
    pub fn drops_field(&self, name: &str, value: &str) -> bool {
        let mut is_found = false;
        if !self.redacts() && self.names_field() && self.has_clue(name, value) {
            each_form(name, value, &mut |form, value| {
                is_found |= self.regex.find_iter(form).any(|found| joins(name, found, value.start));
            });
        }
        is_found
    }

    pub(crate) fn has_clue(&self, name: &str, value: &str) -> bool {
        if self.clues.names_field || self.field.is_some() {
            self.clues.are_all_in(&[value.as_bytes(), name.as_bytes()])
        } else {
            self.clues.are_all_in(&[value.as_bytes()])
        }
    }

    /// For rules that are not trusted, since each can multiply a text's length. A text that may grow beyond `bytes` is replaced as a whole.
    pub fn limit_growth(&mut self, bytes: usize) {
        self.bytes_max = Some(bytes);
    }

    /// Whether the action is `redact`.
    pub fn redacts(&self) -> bool {
        self.replacement.is_some()
    }

    /// Whether it drops a row with this text.
    pub fn drops(&self, text: &str) -> bool {
        !self.redacts() && self.regex.is_match(text)
    }

    /// The redacted text, or `None` if nothing matches.
    pub fn redacted(&self, text: &str) -> Option<String> {
        self.redacted_field("", text, &Hints::default())
    }

    /// Redacts in place, and returns whether anything matched.
    pub fn redact<T: AsRef<str> + From<String>>(&self, text: &mut T) -> bool {
        self.redacted(text.as_ref()).map(|redacted| *text = redacted.into()).is_some()
    }
}

/// Whether a match in a form of the field `name` reaches from before its value into it.
pub(crate) fn joins(name: &str, found: regex::Match<'_>, value_start: usize) -> bool {
    // A form may begin with a quote.
    found.start() < value_start && value_start < found.end() && (found.start() <= 1 || !is_identity(name))
}
