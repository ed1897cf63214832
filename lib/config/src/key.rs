//! Declares a configuration key, which gives a YAML path, a flag and an environment variable.

use crate::list::List;

/// The type of a key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Any string.
    Text,
    /// A string that never appears in logs, pages or `--print-config`.
    Secret,
    /// `true` or `false`. With an empty default, it is empty unless it is stated.
    Bool,
    /// A non-negative integer.
    Integer,
    /// A duration: `15s`, `2h`, `500ms`.
    Duration,
    /// A number of bytes: `64MiB`, `1GiB`, `1000000`.
    Bytes,
    /// `host:port` or `off`.
    Listen,
}

impl Kind {
    /// The name that the reference prints.
    pub fn name(self) -> &'static str {
        match self {
            Self::Text => "string",
            Self::Secret => "secret string",
            Self::Bool => "true or false",
            Self::Integer => "integer",
            Self::Duration => "duration",
            Self::Bytes => "bytes",
            Self::Listen => "host:port or off",
        }
    }
}

/// One configuration key.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// Path in the YAML file, with dots: `ingester.flush_age`.
    pub path: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// The default, as a user would write it.
    pub default: &'static str,
    /// The text of `--help` and the reference.
    pub doc: &'static str,
    pub(crate) list: Option<List>,
    pub(crate) is_yaml: bool,
    pub(crate) needs: &'static [&'static str],
    pub(crate) check: fn(&str) -> Result<(), String>,
}

impl Key {
    /// A key without constraints.
    pub const fn new(path: &'static str, kind: Kind, default: &'static str, doc: &'static str) -> Self {
        Self { path, kind, default, doc, list: None, is_yaml: false, needs: &[], check: |_| Ok(()) }
    }

    /// Makes the key a list whose items have no spaces. Its text joins them with commas.
    pub const fn list_of_words(self) -> Self {
        Self { list: Some(List::Words), ..self }
    }

    /// Makes the key a list whose items may have spaces, such as paths. Its text joins them with commas.
    pub const fn list_of_phrases(self) -> Self {
        Self { list: Some(List::Phrases), ..self }
    }

    /// Makes the key a list whose items may have commas, such as regular expressions. Its text has one on each line.
    pub const fn list_of_lines(self) -> Self {
        Self { list: Some(List::Lines), ..self }
    }

    /// Makes the key's text a YAML document. A file may then nest that document instead.
    pub const fn yaml(self) -> Self {
        Self { is_yaml: true, ..self }
    }

    /// Requires other keys to be set if this one is.
    pub const fn needs(self, needs: &'static [&'static str]) -> Self {
        Self { needs, ..self }
    }

    /// Validates the value further than its type does.
    pub const fn checked_by(self, check: fn(&str) -> Result<(), String>) -> Self {
        Self { check, ..self }
    }
}

/// The flag of a path, without its dashes: `ingester.flush-age`.
pub fn flag_name(path: &str) -> String {
    path.replace('_', "-")
}

/// The environment variable of a path: `SEXTANT_INGESTER_FLUSH_AGE`.
pub fn env_name(path: &str) -> String {
    format!("SEXTANT_{}", path.replace('.', "_").to_uppercase())
}
