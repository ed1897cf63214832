//! Parsers: stages that extract labels from a line's text.

mod alike;
mod captures;
mod escape;
mod json;
mod json_paths;
mod json_text;
mod keys;
mod logfmt;
mod unpack;

use std::fmt;

pub(crate) use self::{
    alike::alike_objects,
    captures::{PatternFields, RegexpFields},
    escape::unescape,
    json::JsonFields,
    json_paths::JsonPaths,
    json_text::{JsonTexts, find as find_json},
    logfmt::{Asked, Logfmt, LogfmtFields},
    unpack::Unpack,
};
pub use json_text::{is_json_label, is_verbatim_json, json_label, json_text};
pub use keys::label_of_key;
pub(crate) use keys::{Cursor, Keys, Naming};

use crate::{
    error::kind,
    labels::{LabelId, LineLabels, TooMuch},
    needs::{EXTRACTED, Needs},
    text::{Source, Span},
};

/// The input of a parser.
pub(crate) struct Input<'a> {
    /// The line's current text.
    pub(crate) text: &'a str,
    /// The buffer that holds the text.
    pub(crate) source: Source,
    pub(crate) scratch: &'a mut String,
    pub(crate) labels: &'a mut LineLabels,
}

impl Input<'_> {
    fn part(&self, start: usize, end: usize) -> Span {
        Span { source: self.source, start, end }
    }

    /// Returns a quoted value as a span of the text, or of the scratch buffer if it has escapes.
    fn unquoted(&mut self, start: usize, end: usize, escaped: bool) -> Span {
        // A line that has filled the scratch memory gets an error after the stage.
        if !escaped || self.scratch.len() > crate::text::LINE_BYTES_MAX {
            return self.part(start, end);
        }
        let from = self.scratch.len();
        escape::unescape(self.text.get(start..end).unwrap_or_default(), self.scratch);
        Span { source: Source::Scratch, start: from, end: self.scratch.len() }
    }

    /// Records why a parser stopped. `error` is the parser's error kind.
    fn fail(&mut self, error: &'static str, fail: Fail) {
        let error = if matches!(fail, Fail::TooMuch(_)) { kind::LIMIT } else { error };
        self.labels.fail(error, &fail);
    }
}

/// Why a parser stops in the middle of a line.
#[derive(Clone, Copy, Debug)]
enum Fail {
    /// Something else was expected at this byte.
    Malformed(usize, &'static str),
    /// The line exceeds a limit.
    TooMuch(TooMuch),
}

impl fmt::Display for Fail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(at, expected) => write!(f, "expected {expected} at byte {at}"),
            Self::TooMuch(error) => error.fmt(f),
        }
    }
}

impl From<TooMuch> for Fail {
    fn from(error: TooMuch) -> Self {
        Self::TooMuch(error)
    }
}

/// The labels that are needed from a parser.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    pub(crate) names: Needs,
    /// The ids of `names`. `None` if they are unknown, or if the whole line must be parsed because errors are read.
    pub(crate) ids: Option<Vec<LabelId>>,
}

impl Wanted {
    /// The number of labels still to be extracted. The parser can stop after finding this many.
    fn open(&self, labels: &LineLabels) -> usize {
        match &self.ids {
            Some(ids) => ids.iter().filter(|id| !labels.is_settled(**id)).count(),
            None => usize::MAX,
        }
    }
}

/// A label that a parser extracts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    /// Valid only if `plain` or `extracted` is set.
    id: LabelId,
    /// Whether the label is needed under its own name.
    plain: bool,
    /// Whether it is needed as `name_extracted`, which it becomes if the stream or the metadata has the name.
    extracted: bool,
}

impl Target {
    /// An unused label.
    const NOTHING: Self = Self { id: 0, plain: false, extracted: false };

    /// `number` maps a name to its id.
    pub(crate) fn new(name: &str, wanted: &Needs, number: impl FnOnce(&str) -> LabelId) -> Self {
        let plain = wanted.contains(name);
        let extracted = wanted.contains(&format!("{name}{EXTRACTED}"));
        let id = if plain || extracted { number(name) } else { 0 };
        Self { id, plain, extracted }
    }

    pub(crate) fn id(self) -> Option<LabelId> {
        (self.plain || self.extracted).then_some(self.id)
    }

    /// Sets the label, overriding values from earlier stages.
    fn replace(self, value: Span, labels: &mut LineLabels) {
        let is_taken = labels.is_taken(self.id);
        if if is_taken { self.extracted } else { self.plain } {
            labels.replace(self.id, is_taken, value);
        }
    }

    /// Sets the label and returns whether that created a needed label.
    fn put(self, value: Span, labels: &mut LineLabels) -> Result<bool, TooMuch> {
        let is_taken = labels.is_taken(self.id);
        let is_wanted = if is_taken { self.extracted } else { self.plain };
        if is_wanted { labels.extract(self.id, is_taken, value) } else { Ok(false) }
    }
}
