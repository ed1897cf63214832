//! Finds secret values in configuration files: YAML, properties, INI, TOML, HCL, XML, shell scripts and `name value` directives.
//!
//! It does not parse them, because a file may be a template or invalid. In doubt, a value extends further.

use std::ops::Range;

use crate::sensitive::{is_secret_field, is_secret_key, is_secret_variable};

/// Of a setting that names the next `value`.
const NAME_BYTES_MAX: usize = 256;
const QUOTES: [char; 2] = ['"', '\''];
const BLANKS: [char; 2] = [' ', '\t'];
/// Secret directives of Redis, OpenLDAP, keepalived and Fluentd, besides names such as `password`.
const DIRECTIVES: &[&str] = &["auth_pass", "bindpw", "masterauth", "requirepass", "rootpw", "shared_key"];

struct Setting<'a> {
    key: &'a str,
    form: Form,
    /// The text from the value on.
    rest: &'a str,
}

#[derive(Clone, Copy, PartialEq)]
enum Form {
    /// `key: value` or `key = value` at the start of a line. Lines that are indented beyond this column continue it.
    Line(usize),
    /// The same within a line.
    Inline,
    /// `key value`.
    Directive,
    /// `<key>value</key>`.
    Element,
}

/// The secret values of a file, in order.
pub(crate) fn secret_values(text: &str) -> Vec<Range<usize>> {
    let (mut found, mut rest, mut is_value_secret) = (Vec::new(), text, false);
    while let Some(start) = rest.find(|c: char| c.is_ascii_alphabetic()) {
        let (before, from_key) = text.split_at(text.len() - rest.len() + start);
        let (key, after) = from_key.split_at(from_key.find(|c| !is_in_key(c)).unwrap_or(from_key.len()));
        rest = after;
        let Some(setting) = Setting::read(before, key, after) else { continue };
        if key == "name" || key == "key" {
            is_value_secret = is_secret_variable(setting.word());
        } else if (key == "value" && std::mem::take(&mut is_value_secret) || setting.has_secret_key())
            && let Some(value) = setting.value()
        {
            let start = text.len() - setting.rest.len();
            found.push(start..start + value.len());
            rest = setting.rest.strip_prefix(value).unwrap_or_default();
        }
    }
    found
}

fn is_in_key(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_-.".contains(c)
}

impl<'a> Setting<'a> {
    fn read(before: &str, key: &'a str, after: &'a str) -> Option<Self> {
        if let Some(rest) = after.strip_prefix('>') {
            let is_opening = before.trim_end_matches(|c| c == ':' || is_in_key(c)).ends_with('<');
            return is_opening.then(|| Self { key, form: Form::Element, rest: rest.trim_start() });
        }
        let is_quoted = before.ends_with(QUOTES) && after.starts_with(QUOTES);
        let (before, after) = match is_quoted {
            true => (before.strip_suffix(QUOTES)?, after.strip_prefix(QUOTES)?),
            false => (before, after),
        };
        let lead = before.trim_end_matches([' ', '\t', '\u{feff}', '-', '_', '#', ';']);
        let column = (lead.is_empty() || lead.ends_with(['\n', '\r'])).then(|| before.len() - lead.len());
        let spaced = after.trim_start_matches(BLANKS).trim_start_matches(']').trim_start_matches(BLANKS);
        let Some((separator, rest)) =
            ["=>", ":=", "=", ":"].into_iter().find_map(|s| Some((s, spaced.strip_prefix(s)?)))
        else {
            let is_directive = column.is_some() && after.starts_with(BLANKS);
            return is_directive.then_some(Self { key, form: Form::Directive, rest: spaced });
        };
        // A colon is also part of addresses and of prose, and `==` and `=~` compare.
        let is_setting = match (separator, column) {
            (":", _) if is_quoted => true,
            (":", Some(column)) => column == 0 || rest.starts_with(char::is_whitespace),
            (":", None) => lead.ends_with(['{', ',', '[']) && rest.starts_with(BLANKS),
            _ => !rest.starts_with(['=', '~']),
        };
        let form = column.map_or(Form::Inline, Form::Line);
        is_setting.then(|| Self { key, form, rest: rest.trim_start_matches(BLANKS) })
    }

    /// The start of the value, without its quote.
    fn word(&self) -> &'a str {
        let value = self.rest.strip_prefix(QUOTES).unwrap_or(self.rest);
        let (value, _) = value.split_at(value.floor_char_boundary(NAME_BYTES_MAX));
        value.split(|c: char| c.is_whitespace() || "\"'<,;".contains(c)).next().unwrap_or_default()
    }

    fn has_secret_key(&self) -> bool {
        match self.form {
            Form::Directive => is_secret_field(self.key) || DIRECTIVES.contains(&self.key),
            _ => is_secret_key(self.key, self.word()),
        }
    }

    /// `None` if the value is empty, a structure, or a reference to the secret.
    fn value(&self) -> Option<&'a str> {
        let rest = self.rest;
        if is_harmless(self.word()) || is_structure(rest) {
            return None;
        }
        let until = |ends: &[char]| rest.find(ends).unwrap_or(rest.len());
        let len = match (self.form, quoted_len(rest)) {
            (Form::Element, _) if rest.starts_with('<') && !rest.starts_with("<![CDATA[") => 0,
            (Form::Element, _) => rest.find("</").unwrap_or(rest.len()),
            (Form::Line(column), quoted) => continued_len(rest, quoted.unwrap_or(0), column),
            (_, Some(len)) => len,
            (Form::Inline, None) => until(&['\r', '\n', ',', ';', '&', '}']),
            // Several words are prose.
            (Form::Directive, None) => {
                let line = rest.split(['\r', '\n', '#']).next().unwrap_or_default().trim_end();
                if line.contains(BLANKS) { 0 } else { until(&['\r', '\n', ' ', '\t']) }
            }
        };
        let value = rest.get(..len)?.trim_end();
        (!value.trim_matches(QUOTES).is_empty()).then_some(value)
    }
}

/// Whether the first word of a value is a constant, a path, a variable, a command or a template.
fn is_harmless(word: &str) -> bool {
    let is_variable = |name: &str| name.bytes().all(|b| matches!(b, b'A'..=b'Z' | b'0'..=b'9' | b'_'));
    let is_path =
        word.starts_with('/') && word.chars().all(|c| matches!(c, 'a'..='z' | '/' | '.' | '_' | '-'));
    let braced = word.strip_prefix("${").and_then(|name| name.strip_suffix('}'));
    matches!(word, "true" | "false" | "null" | "~" | "none" | "yes" | "no" | "on" | "off")
        || is_path
        || ["$(", "{{", "`", "$__env{", "$__file{"].iter().any(|start| word.starts_with(start))
        || word.strip_prefix('$').is_some_and(is_variable)
        || braced.is_some_and(|name| name.chars().all(is_in_key))
}

/// Whether a value is a map, whose keys decide.
fn is_structure(rest: &str) -> bool {
    let is_key = |text: &str, separators: &[char]| {
        let key = text.trim_start_matches([' ', '\t', '\r', '\n', '-', '"', '\'']);
        key.trim_start_matches(is_in_key).trim_start_matches([' ', '"', '\'']).starts_with(separators)
    };
    match rest.strip_prefix('{') {
        Some(inner) => inner.starts_with(['}', '\r', '\n']) || is_key(inner, &[':', '=']),
        None => rest.starts_with(['\r', '\n']) && is_key(rest, &[':', '#']),
    }
}

/// The length of the quoted string that starts `rest`, if it ends.
fn quoted_len(rest: &str) -> Option<usize> {
    let quote = ["\"\"\"", "'''", "\"", "'"].into_iter().find(|quote| rest.starts_with(quote))?;
    let mut after = rest.strip_prefix(quote)?;
    loop {
        let (inner, next) = after.split_once(quote)?;
        let is_escaped = (inner.len() - inner.trim_end_matches('\\').len()) % 2 == 1;
        after = match next.strip_prefix(quote) {
            _ if is_escaped => next,
            Some(doubled) => doubled,
            None => return Some(rest.len() - next.len()),
        };
    }
}

/// The length to the end of the line at `from`, and of the lines that continue it.
fn continued_len(rest: &str, from: usize, column: usize) -> usize {
    let (mut len, mut goes_on) = (from, true);
    for line in rest.get(from..).unwrap_or_default().split_inclusive('\n') {
        let text = line.trim_start();
        if !goes_on && !text.is_empty() && line.len() - text.len() <= column {
            break;
        }
        (len, goes_on) = (len + line.len(), text.trim_end().ends_with('\\'));
    }
    len
}
