//! Errors of the loader. They name a line and a key, and never a value.

use std::fmt;

use serde::de::{Expected, Unexpected};

use crate::text;

/// The Jaro-Winkler similarity above which a known key is suggested.
const SIMILAR: f64 = 0.8;

/// A position in a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// The line, from 1.
    pub line: Option<u64>,
    /// The keys and indexes that lead to it, as in `jobs[0].name`. Empty for the whole file.
    pub path: String,
}

impl Place {
    /// Formats the place as `line 3: jobs[0].name`, with `root` in place of an empty path.
    pub fn describe(&self, root: &str) -> String {
        let path = if self.path.is_empty() { root } else { &self.path };
        self.line.map_or_else(|| path.to_owned(), |line| format!("line {line}: {path}"))
    }
}

/// Why a file is rejected. The caller adds the file's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// Where it is wrong. For an unknown key, the path is that of its mapping.
    pub place: Place,
    /// What is wrong.
    pub kind: ErrorKind,
}

/// What is wrong with a file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ErrorKind {
    /// The text is not YAML, or exceeds a limit.
    #[error("{0}")]
    Syntax(String),
    /// A key that the target type does not have.
    #[error("{0}")]
    UnknownKey(UnknownKey),
    /// A value that the target type does not accept.
    #[error("{0}")]
    Invalid(String),
}

/// A key that the target type does not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownKey {
    /// The key, with `…` in place of any part that may be a misplaced value.
    pub key: String,
    /// The keys of the target type.
    pub known: &'static [&'static str],
}

impl UnknownKey {
    /// The most similar known key.
    pub fn nearest(&self) -> Option<&'static str> {
        let similarity = |known| strsim::jaro_winkler(known, &self.key);
        self.known.iter().copied().max_by(|a, b| similarity(a).total_cmp(&similarity(b)))
    }

    /// The most similar known key, if this one looks like a misspelling of it.
    pub fn suggestion(&self) -> Option<&'static str> {
        self.nearest().filter(|known| strsim::jaro_winkler(known, &self.key) > SIMILAR)
    }
}

impl From<text::Error> for Error {
    fn from(error: text::Error) -> Self {
        Self::syntax(None, error.to_string())
    }
}

impl fmt::Display for UnknownKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "unknown key {:?}", self.key)?;
        self.suggestion().map_or(Ok(()), |known| write!(f, "; did you mean {known:?}?"))
    }
}

impl Error {
    pub(super) fn syntax(line: Option<u64>, reason: impl Into<String>) -> Self {
        Self { place: Place { line, path: String::new() }, kind: ErrorKind::Syntax(reason.into()) }
    }

    /// Sets the line, unless a more precise one is known.
    pub(super) fn at(mut self, line: u64) -> Self {
        self.place.line.get_or_insert(line);
        self
    }

    /// Prepends a key or an `[index]` to the path.
    pub(crate) fn within(mut self, parent: &str) -> Self {
        let path = &self.place.path;
        let dot = if parent.is_empty() || path.is_empty() || path.starts_with('[') { "" } else { "." };
        self.place.path = format!("{parent}{dot}{path}");
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(line) = self.place.line {
            write!(f, "line {line}: ")?;
        }
        if !self.place.path.is_empty() {
            write!(f, "{}: ", self.place.path)?;
        }
        self.kind.fmt(f)
    }
}

impl std::error::Error for Error {}

/// Replaces serde's messages that quote the value.
impl serde::de::Error for Error {
    fn custom<T: fmt::Display>(reason: T) -> Self {
        Self { place: Place::default(), kind: ErrorKind::Invalid(reason.to_string()) }
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::custom(format_args!("expected {expected}"))
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::custom(format_args!("expected {expected}"))
    }

    fn unknown_variant(_: &str, known: &'static [&'static str]) -> Self {
        Self::custom(format_args!("expected one of {}", known.join(", ")))
    }

    fn unknown_field(key: &str, known: &'static [&'static str]) -> Self {
        Self {
            place: Place::default(),
            kind: ErrorKind::UnknownKey(UnknownKey { key: quotable(key), known }),
        }
    }

    fn missing_field(key: &'static str) -> Self {
        Self::custom(format_args!("{key} is missing"))
    }
}

/// Cuts a key where it stops looking like one: without a space after the colon, `password:secret` is a single key.
pub(crate) fn quotable(key: &str) -> String {
    match key.find(|c: char| !c.is_alphanumeric() && !"_-.".contains(c)) {
        Some(end) => format!("{}…", &key[..end]),
        None => key.to_owned(),
    }
}
