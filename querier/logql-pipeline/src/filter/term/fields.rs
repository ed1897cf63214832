//! Finds `key=value` among labels, in JSON and in free text.
//!
//! Unlike `| json`, it sees all that the UI shows of a line: arrays, `null`, and keys as they are written.

use super::fold::{fold, folded, strip_folded};
use crate::{needs::EXTRACTED, parse::unescape};

/// Nothing after a deeper value is searched as JSON.
const DEPTH_MAX: usize = 64;
/// Keys that also stand for a label.
const ALIASES: [(&str, &str); 2] = [("level", "detected_level"), ("service", "service_name")];

/// All its texts are case-folded.
#[derive(Clone, Debug)]
pub(super) struct Field {
    pub key: String,
    /// Without quotes.
    pub value: String,
    /// The whole term. A key may have a separator itself, and a value may have quotes.
    written: String,
}

/// An open object or array.
struct Container {
    start: usize,
    path_bytes: usize,
}

/// As in the name of a label, all punctuation is alike.
fn of_name(c: char) -> char {
    if c.is_alphanumeric() { fold(c) } else { '_' }
}

/// Whether a value is `wanted`, or starts with it as a word: a pasted `user=Ann Lee` is two terms.
fn leads(value: &str, wanted: &str) -> bool {
    let rest = strip_folded(value, wanted).map(|rest| rest.strip_prefix(':').unwrap_or(rest));
    rest.is_some_and(|rest| rest.chars().next().is_none_or(char::is_whitespace))
}

/// Whether `path` ends with `key`, which starts a word there.
fn ends_with_key(path: &str, key: &str) -> bool {
    let mut chars = path.chars().rev();
    key.chars().rev().all(|c| chars.next().map(of_name) == Some(of_name(c)))
        && chars.next().is_none_or(|c| !c.is_alphanumeric() && c != '_' && c != '-')
}

/// The length of a JSON string that has lost its opening quote, up to its closing one.
fn string_bytes(rest: &str) -> Option<usize> {
    let mut at = 0;
    loop {
        at += memchr::memchr2(b'"', b'\\', rest.as_bytes().get(at..)?)?;
        if rest.as_bytes()[at] == b'"' {
            return Some(at);
        }
        at += 2;
    }
}

impl Field {
    pub fn parse(term: &str) -> Option<Self> {
        let (key, value) = term.split_once([':', '='])?;
        let key = key.strip_suffix(EXTRACTED).unwrap_or(key);
        let value = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(value);
        (!key.is_empty()).then(|| Self {
            key: key.to_owned(),
            value: value.to_owned(),
            written: term.to_owned(),
        })
    }

    pub fn is_label(&self, name: &str, value: &str) -> bool {
        // OTLP's `k8s_pod_name` is the pod.
        let of_place = || name.strip_prefix("k8s_")?.strip_suffix("_name");
        leads(value, &self.value)
            // For the index of metadata, a space outside of ASCII does not end a word.
            && strip_folded(value, &self.value).is_some_and(|rest| !rest.starts_with(|c: char| !c.is_ascii()))
            && (self.is_key(name)
                || ALIASES.contains(&(self.key.as_str(), name))
                || of_place() == Some(self.key.as_str()))
    }

    fn is_key(&self, path: &str) -> bool {
        ends_with_key(path.strip_suffix(EXTRACTED).unwrap_or(path), &self.key)
    }

    /// Whether a folded text has the field as in logfmt, or in a URL's query.
    pub fn is_in_text(&self, text: &str) -> bool {
        text.match_indices('=').any(|(at, _)| {
            let value = &text[at + 1..];
            let rest = value.strip_prefix('"').unwrap_or(value).strip_prefix(&self.value);
            rest.is_some_and(|rest| {
                rest.chars().next().is_none_or(|c| c.is_whitespace() || "\",;&)]}".contains(c))
            }) && self.is_key(&text[..at])
        })
    }

    /// Whether a JSON object has the field at any depth. An array has the values of its elements. Bad syntax is skipped.
    pub fn is_in_json(&self, line: &str) -> bool {
        let mut rest = line.trim_start();
        if !rest.starts_with('{') {
            return false;
        }
        let (mut path, mut string) = (String::new(), String::new());
        let mut open = Vec::<Container>::new();
        while let Some(first) = rest.chars().next() {
            let at = line.len() - rest.len();
            rest = &rest[first.len_utf8()..];
            let is_found = match first {
                '{' | '[' if open.len() == DEPTH_MAX => return false,
                '{' | '[' => {
                    open.push(Container { start: at, path_bytes: path.len() });
                    false
                }
                '}' | ']' => {
                    let Some(closed) = open.pop() else { return false };
                    path.truncate(closed.path_bytes);
                    self.is_container(&path, &line[closed.start..=at])
                }
                '"' => {
                    let Some(end) = string_bytes(rest) else { return false };
                    string.clear();
                    unescape(&rest[..end], &mut string);
                    rest = rest[end + 1..].trim_start();
                    if rest.starts_with(':') {
                        path.truncate(open.last().map_or(0, |parent| parent.path_bytes));
                        path.push('.');
                        path.push_str(&string);
                        continue;
                    }
                    self.is_pair(&path, &string)
                }
                _ if first == '-' || first.is_ascii_alphanumeric() => {
                    rest = rest.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "+-.".contains(c));
                    self.is_pair(&path, &line[at..line.len() - rest.len()])
                }
                _ => false,
            };
            if is_found {
                return true;
            }
        }
        false
    }

    /// Whether either reading of the term names this path, with a value that passes `test`.
    fn is_at(&self, path: &str, test: impl Fn(&str) -> bool) -> bool {
        (self.is_key(path) && test(&self.value))
            || self.written.split_once('=').is_some_and(|(key, own)| ends_with_key(path, key) && test(own))
    }

    fn is_pair(&self, path: &str, value: &str) -> bool {
        self.is_at(path, |wanted| leads(value, wanted))
    }

    /// The UI prints an array in its own way, so spaces, quotes and escapes do not count.
    fn is_container(&self, path: &str, json: &str) -> bool {
        let bare = |json: &str| {
            let mut decoded = String::new();
            unescape(json, &mut decoded);
            decoded.retain(|c| !c.is_whitespace() && c != '"');
            folded(&decoded)
        };
        self.is_at(path, |wanted| wanted.starts_with(['[', '{']) && bare(json).starts_with(&bare(wanted)))
    }
}
