//! Redacts one text: a line, or the value of a field.
//!
//! A secret can be found in several ways: in the text, together with the field's name, and in a member of the text's JSON. Each way
//! gives edits of the original, which are then merged, so a rule never sees its own replacement.

use std::ops::Range;

use regex::{Captures, Regex};
use sextant_model::search_regex;

use crate::{
    Hints, TextRule,
    clue::{Clues, is_obscured},
    field::{DEPTH_MAX, MESSAGE_NAMES, each_form, each_member, is_in_id, is_within, longest_word},
    text::{DEFAULT_REPLACEMENT, joins},
};

const NAME_BYTES_MAX: usize = 256;

/// The key `field` of a rule.
#[derive(Debug)]
pub(crate) struct NamedField {
    pub name: String,
    /// Finds the field in a text that is not JSON. The one group that takes part is its value.
    in_text: Regex,
}

impl NamedField {
    pub(crate) fn new(name: &str) -> Result<Self, String> {
        if name.len() > NAME_BYTES_MAX
            || !name.contains(char::is_alphanumeric)
            || name.contains(['*', '|', ',', '"', '“', '‘'])
            || name.trim_matches([' ', '.']) != name
        {
            return Err(format!("expected one name of up to {NAME_BYTES_MAX} bytes, such as password"));
        }
        let spelled = Vec::from_iter(name.split(['.', '_', '-']).map(regex::escape)).join("[._-]");
        let quoted = r#""((?:[^"\\]|\\.)*)|\\"((?:[^\\]|\\[^"])*)|'((?:[^'\\]|\\.)*)"#;
        // A list or an object with another inside is masked to the end of the line.
        let bare = r#"([\[{][^\[\]{}]*[\]}]|[\[{].*|(?i:bearer |basic )?[^\s"&]+)"#;
        let before = r"^|[^\w-]|--|\\[nrt]|\[[\d;]*m";
        let between = r#"(?:\x1b\[[\d;]*m)*\\?["'\]]?[ \t]*(?:=>|[=:])[ \t]*"#;
        let pattern = format!("(?:{before})(?i:{spelled}){between}(?:{quoted}|{bare})");
        Ok(Self { name: name.to_owned(), in_text: search_regex(&pattern)? })
    }

    pub(crate) fn is_message(&self) -> bool {
        MESSAGE_NAMES.contains(&self.name.as_str())
    }

    pub(crate) fn clues(&self) -> Clues {
        if self.is_message() {
            Clues::default()
        } else {
            Clues::of(&format!("(?i){}", longest_word(&self.name)))
        }
    }
}

/// Replacements for parts of one text.
struct Edits {
    all: Vec<(Range<usize>, String)>,
    /// How many bytes they may still add. `None` once they would have added more.
    room: Option<usize>,
}

impl Edits {
    fn push(&mut self, range: Range<usize>, text: String) {
        self.room = self.room.and_then(|room| room.checked_sub(text.len()));
        if self.room.is_some() {
            self.all.push((range, text));
        }
    }

    fn expand(&mut self, groups: &Captures<'_>, replacement: &str) -> String {
        self.room.take_if(|room| replacement.matches('$').count() * groups[0].len() > *room);
        let mut text = String::new();
        if self.room.is_some() {
            groups.expand(replacement, &mut text);
        }
        text
    }

    /// Of edits that overlap, the first replaces all that they cover.
    fn apply(mut self, text: &str) -> Option<String> {
        if self.room.is_none() {
            return Some(DEFAULT_REPLACEMENT.to_owned());
        }
        self.all.first()?;
        self.all.sort_by_key(|(range, _)| range.start);
        let (mut edited, mut end) = (String::with_capacity(text.len()), 0);
        for (range, replacement) in &self.all {
            if range.start >= end {
                edited.extend([&text[end..range.start], replacement]);
            }
            end = end.max(range.end);
        }
        Some(edited + &text[end..])
    }
}

impl TextRule {
    /// The redacted value of a field, or `None` if nothing matches. A text without a name has the empty one.
    pub fn redacted_field(&self, name: &str, value: &str, hints: &Hints) -> Option<String> {
        self.redacted_at(hints.path(name), value, hints, 0)
    }

    /// Like [`Self::redacted_field`], for a column that every row has. Only the key `field` sees its name.
    pub fn redacted_column(&self, name: &str, value: &str) -> Option<String> {
        self.redacted_field(if self.field.is_some() { name } else { "" }, value, &Hints::default())
    }

    pub(crate) fn redacted_line(&self, line: &str, hints: &Hints) -> Option<String> {
        let is_plain = || !each_member(hints.text(line), "", 0, &mut |_| {});
        let message = self.field.as_ref().filter(|field| field.is_message() && is_plain());
        self.redacted_at(message.map_or("", |field| &field.name), line, hints, 0)
    }

    fn redacted_at(&self, name: &str, value: &str, hints: &Hints, depth: usize) -> Option<String> {
        let decoded = hints.texts.get(value).and_then(|text| self.edited(name, text, hints, depth));
        decoded.or_else(|| self.edited(name, value, hints, depth))
    }

    fn edited(&self, name: &str, text: &str, hints: &Hints, depth: usize) -> Option<String> {
        let replacement = self.replacement.as_deref()?;
        if !self.has_clue(name, text) && hints.texts.is_empty() && !is_obscured(text.as_bytes()) {
            return None;
        }
        let room = Some(self.bytes_max.unwrap_or(usize::MAX).saturating_sub(text.len()));
        let mut edits = Edits { all: Vec::new(), room };
        match &self.field {
            Some(field) if is_within(name, &field.name) => {
                self.edit_text(name, text, 0, replacement, &mut edits)
            }
            Some(field) => {
                if !self.edit_members(name, text, hints, depth, &mut edits) {
                    edits.all.clear();
                    for groups in field.in_text.captures_iter(text) {
                        for value in groups.iter().skip(1).flatten() {
                            self.edit_text(name, value.as_str(), value.start(), replacement, &mut edits);
                        }
                    }
                }
            }
            None => {
                self.edit_text(name, text, 0, replacement, &mut edits);
                // Otherwise a member shows the regex nothing that the text has not.
                if self.clues.names_field
                    || self.clues.has_anchor
                    || text.contains('\\')
                    || !hints.texts.is_empty()
                {
                    self.edit_members(name, text, hints, depth, &mut edits);
                }
                if self.clues.names_field && !name.is_empty() && !text.is_empty() {
                    self.edit_forms(name, text, replacement, &mut edits);
                }
            }
        }
        edits.apply(text)
    }

    /// `text` begins at `offset` of what is edited.
    fn edit_text(&self, name: &str, text: &str, offset: usize, replacement: &str, edits: &mut Edits) {
        for found in self.regex.find_iter(text) {
            if self.field.is_none() && is_in_id(name, text, found.range()) {
                continue;
            }
            let groups =
                replacement.contains('$').then(|| self.regex.captures_at(text, found.start())).flatten();
            let new =
                groups.map_or_else(|| replacement.to_owned(), |groups| edits.expand(&groups, replacement));
            edits.push(offset + found.start()..offset + found.end(), new);
        }
    }

    /// Skips the members that `edits`, which must be in order, already change, unless escapes may have misled those. Returns whether the text is JSON.
    fn edit_members(&self, name: &str, text: &str, hints: &Hints, depth: usize, edits: &mut Edits) -> bool {
        let known = edits.all.len();
        depth < DEPTH_MAX
            && each_member(text, name, depth, &mut |member| {
                let earlier = &edits.all[..known];
                let next = earlier.get(earlier.partition_point(|(range, _)| range.end <= member.range.start));
                let touching =
                    next.map(|(range, _)| range.clone()).filter(|range| range.start < member.range.end);
                let has_escape = text[member.range.clone()].contains('\\');
                match touching {
                    Some(_) if !has_escape => {}
                    // A match that began at the key has taken an escaped quote for the value's end.
                    Some(range) if range.start <= member.range.start => {
                        if text[range.clone()].ends_with('\\') && range.end < member.range.end {
                            edits.push(range.start..member.range.end - 1, String::new());
                        }
                    }
                    _ => {
                        if let Some(new) = self.redacted_at(member.path, member.value, hints, member.depth) {
                            edits.push(member.range, serde_json::Value::from(new).to_string());
                        }
                    }
                }
            })
    }

    /// A name cannot change, so what the replacement repeats of it is left out.
    fn edit_forms(&self, name: &str, text: &str, replacement: &str, edits: &mut Edits) {
        each_form(name, text, &mut |form, value| {
            let found = self.regex.find_iter(form).find(|found| joins(name, *found, value.start));
            let Some(found) = found else { return };
            let Some(groups) = self.regex.captures_at(form, found.start()) else { return };
            let end = found.end().min(value.end);
            let whole = edits.expand(&groups, replacement);
            let new = whole.strip_prefix(&form[found.start()..value.start]).unwrap_or(&whole);
            let new = new.strip_suffix(&form[end..found.end()]).unwrap_or(new);
            edits.push(0..end - value.start, new.to_owned());
        });
    }
}
