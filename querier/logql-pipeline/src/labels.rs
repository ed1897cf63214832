//! The labels of one line: stream labels, structured metadata and labels that stages create.
//!
//! Names are interned, so a lookup is a table access. Entries are stamped with stream and line counters, so nothing has
//! to be cleared between lines.

mod layout;

use std::{
    fmt::{Display, Write},
    ops::Range,
};

use sextant_model::Labels;

use self::layout::{Layout, head, length_of};
use crate::{
    error::{ERROR, ERROR_DETAILS, kind},
    index::Index,
    needs::{EXTRACTED, Needs},
    text::{Buffers, LINE_BYTES_MAX, Source, Span, TOO_LARGE, keep},
};

/// The id of a label name.
pub(crate) type LabelId = u32;

/// The id of `__error__`. The label exists only in results. Until then the error is stored separately.
pub(crate) const ERROR_ID: LabelId = 0;
/// The id of `__error_details__`.
pub(crate) const DETAILS_ID: LabelId = 1;
/// Names that every pipeline has, in id order.
pub(crate) const FIRST_NAMES: [&str; 2] = [ERROR, ERROR_DETAILS];

/// Maximum number of labels per line, excluding stream labels.
const MOST_LABELS: usize = 1000;
/// The table is reset after this many names, because lines may have arbitrary keys.
const MOST_NAMES: usize = 20_000;

/// Where a label comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Stream,
    Metadata,
    Parsed,
}

/// A line has too many or too long labels. The message says which.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct TooMuch(pub(crate) &'static str);

#[derive(Debug)]
struct Label {
    name: Box<str>,
    /// The length-prefixed name, as in the canonical encoding.
    head: Box<[u8]>,
    /// The id of `name_extracted`, set on first use.
    extracted: Option<LabelId>,
    in_result: bool,
    /// The last stream that has the label, and its value there.
    stream: u64,
    stream_value: Span,
    /// Where the label is in the stream's canonical bytes.
    stream_bytes: Range<usize>,
    /// The last line whose metadata has the label.
    metadata: u64,
    /// The last line on which the label was set or removed, and what it was set to.
    line: u64,
    value: Option<(Span, Origin)>,
}

/// All labels that a worker has seen, with their values on the current line.
#[derive(Debug)]
pub(crate) struct LineLabels {
    table: Vec<Label>,
    index: Index,
    /// The number of names that belong to the pipeline and survive a reset.
    fixed: usize,
    /// Incremented when the table is reset.
    generation: u64,
    result: Needs,
    keeps_errors: bool,
    stream: u64,
    stream_labels: Labels,
    stream_ids: Vec<LabelId>,
    line: u64,
    /// The labels set or removed on this line, without duplicates.
    touched: Vec<LabelId>,
    layout: Layout,
    error: Option<&'static str>,
    details: String,
}

impl LineLabels {
    /// `names` get the ids from 0 up. With `keeps_errors`, an error is in the result only if `result` contains its
    /// label.
    pub(crate) fn new(names: &[String], result: &Needs, keeps_errors: bool) -> Self {
        let mut labels = Self {
            table: Vec::new(),
            index: Index::new(),
            fixed: names.len(),
            generation: 1,
            result: result.clone(),
            keeps_errors,
            stream: 1,
            stream_labels: Labels::empty(),
            stream_ids: Vec::new(),
            line: 0,
            touched: Vec::new(),
            layout: Layout::default(),
            error: None,
            details: String::new(),
        };
        for name in names {
            labels.intern(name);
        }
        labels
    }

    /// Incremented whenever previously returned ids become invalid.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns the id of an interned name.
    pub(crate) fn find(&self, name: &str) -> Option<LabelId> {
        self.index.find(self.index.hash(0, name), |id| *self.label(id).name == *name)
    }

    /// Interns a name and returns its id.
    pub(crate) fn intern(&mut self, name: &str) -> LabelId {
        if let Some(id) = self.find(name) {
            return id;
        }
        let id = self.table.len() as LabelId;
        let is_error = id <= DETAILS_ID;
        let nowhere = Span { source: Source::Stream, start: 0, end: 0 };
        self.table.push(Label {
            name: name.into(),
            head: head(name),
            extracted: None,
            in_result: self.result.contains(name) || is_error && !self.keeps_errors,
            stream: 0,
            stream_value: nowhere,
            stream_bytes: 0..0,
            metadata: 0,
            line: 0,
            value: None,
        });
        self.index.insert(self.index.hash(0, name), id);
        id
    }

    /// `id` must come from this table and still be valid.
    fn label(&self, id: LabelId) -> &Label {
        &self.table[id as usize]
    }

    fn label_mut(&mut self, id: LabelId) -> &mut Label {
        &mut self.table[id as usize]
    }

    /// Sets the stream labels for the following lines.
    pub(crate) fn begin_stream(&mut self, labels: &Labels, buffers: &mut Buffers) {
        self.stream += 1;
        self.stream_ids.clear();
        buffers.stream.clear();
        let mut at = 0;
        for (name, value) in labels {
            let id = self.intern(name);
            let start = buffers.stream.len();
            buffers.stream.push_str(value);
            let stream = self.stream;
            let label = self.label_mut(id);
            label.stream = stream;
            label.stream_value = Span { source: Source::Stream, start, end: buffers.stream.len() };
            let end = at + length_of(name) + length_of(value);
            label.stream_bytes = at..end;
            at = end;
            self.stream_ids.push(id);
        }
        self.stream_labels = labels.clone();
        self.project_stream();
    }

    /// Starts the next line: it has the stream's labels and no error.
    pub(crate) fn begin_line(&mut self, buffers: &mut Buffers) {
        if self.table.len() > self.fixed + MOST_NAMES {
            self.generation += 1;
            self.table.truncate(self.fixed);
            self.index.clear();
            for id in 0..self.fixed {
                let hash = self.index.hash(0, &self.table[id].name);
                self.index.insert(hash, id as LabelId);
                self.table[id].extracted = None;
            }
            let labels = std::mem::take(&mut self.stream_labels);
            self.begin_stream(&labels, buffers);
        }
        self.line += 1;
        self.touched.clear();
        self.error = None;
    }

    /// The current stream's labels, whatever the stages did to them.
    pub(crate) fn of_stream(&self) -> &Labels {
        &self.stream_labels
    }

    /// The value of a label.
    pub(crate) fn value(&self, id: LabelId) -> Option<Span> {
        let label = self.label(id);
        if label.line == self.line {
            label.value.map(|(span, _)| span)
        } else {
            (label.stream == self.stream).then_some(label.stream_value)
        }
    }

    /// Where a label of the result comes from.
    pub(crate) fn origin(&self, name: &str) -> Origin {
        let changed = self.find(name).map(|id| self.label(id)).filter(|l| l.line == self.line);
        changed.and_then(|label| label.value).map_or(Origin::Stream, |(_, origin)| origin)
    }

    /// Sets a label, overwriting any value.
    pub(crate) fn set(&mut self, id: LabelId, value: Span, origin: Origin) {
        self.change(id, Some((value, origin)));
    }

    pub(crate) fn remove(&mut self, id: LabelId) {
        if self.value(id).is_some() {
            self.change(id, None);
        }
    }

    fn change(&mut self, id: LabelId, value: Option<(Span, Origin)>) {
        let line = self.line;
        let label = self.label_mut(id);
        label.value = value;
        if label.line != line {
            label.line = line;
            self.touched.push(id);
        }
    }

    /// Whether a parsed label with this name must be renamed because the stream or the metadata has it. The error names
    /// are always taken, so a line cannot fake an error.
    pub(crate) fn is_taken(&self, id: LabelId) -> bool {
        let label = self.label(id);
        label.stream == self.stream || label.metadata == self.line || id <= DETAILS_ID
    }

    fn extracted(&mut self, id: LabelId) -> LabelId {
        if let Some(extracted) = self.label(id).extracted {
            return extracted;
        }
        let extracted = self.intern(&format!("{}{EXTRACTED}", self.label(id).name));
        self.label_mut(id).extracted = Some(extracted);
        extracted
    }

    /// Adds a structured metadata pair. If the stream has the name, the value is stored as `name_extracted`.
    pub(crate) fn add_metadata(&mut self, id: LabelId, value: Span) {
        if self.label(id).metadata == self.line {
            return;
        }
        let taken = self.is_taken(id);
        let line = self.line;
        self.label_mut(id).metadata = line;
        let id = if taken { self.extracted(id) } else { id };
        self.set(id, value, Origin::Metadata);
    }

    /// Adds a parsed value and returns whether it created a label. If the name is [taken](Self::is_taken), the value is
    /// stored as `name_extracted` and overrides any stream or metadata label of that name. Among parsed values, the
    /// first wins.
    pub(crate) fn extract(&mut self, id: LabelId, is_taken: bool, value: Span) -> Result<bool, TooMuch> {
        let id = if is_taken { self.extracted(id) } else { id };
        if self.is_parsed(id) {
            return Ok(false);
        }
        if self.touched.len() >= MOST_LABELS {
            return Err(TooMuch("line has too many labels"));
        }
        self.set(id, value, Origin::Parsed);
        Ok(true)
    }

    /// Like `extract`, for a value requested by name. It overrides values from earlier stages.
    pub(crate) fn replace(&mut self, id: LabelId, is_taken: bool, value: Span) {
        let id = if is_taken { self.extracted(id) } else { id };
        self.set(id, value, Origin::Parsed);
    }

    /// Whether a stage created the label.
    pub(crate) fn is_parsed(&self, id: LabelId) -> bool {
        let label = self.label(id);
        label.line == self.line && matches!(label.value, Some((_, Origin::Parsed)))
    }

    /// Whether no parser can change this label any more.
    pub(crate) fn is_settled(&self, id: LabelId) -> bool {
        self.is_parsed(id) || self.is_taken(id) && !self.label(id).name.ends_with(EXTRACTED)
    }

    /// Removes the labels for which `stays` is false.
    pub(crate) fn retain(&mut self, mut stays: impl FnMut(LabelId, Span) -> bool) {
        for i in 0..self.stream_ids.len() {
            let id = self.stream_ids[i];
            let label = self.label(id);
            if label.line != self.line && !stays(id, label.stream_value) {
                self.change(id, None);
            }
        }
        for i in 0..self.touched.len() {
            let id = self.touched[i];
            let label = self.label_mut(id);
            if label.value.is_some_and(|(value, _)| !stays(id, value)) {
                label.value = None;
            }
        }
    }

    /// Replaces the parsed labels by an error if they are too large to copy: many can refer to the same text. None is longer than
    /// `longest`.
    #[inline]
    pub(crate) fn limit_bytes(&mut self, longest: usize) {
        if self.touched.len() * longest <= LINE_BYTES_MAX {
            return;
        }
        let parsed: Vec<LabelId> = self.touched.iter().copied().filter(|id| self.is_parsed(*id)).collect();
        if parsed.iter().filter_map(|id| self.value(*id)).map(|v| v.end - v.start).sum::<usize>()
            > LINE_BYTES_MAX
        {
            parsed.into_iter().for_each(|id| self.remove(id));
            self.fail(kind::LIMIT, &TOO_LARGE);
        }
    }

    /// Calls `each` for every label, sorted by name.
    pub(crate) fn for_each(&self, each: &mut dyn FnMut(&str, Span)) {
        let mut all: Vec<LabelId> = self.stream_ids.iter().chain(&self.touched).copied().collect();
        all.sort_unstable_by(|a, b| self.label(*a).name.cmp(&self.label(*b).name));
        all.dedup();
        for id in all {
            if let Some(value) = self.value(id) {
                each(&self.label(id).name, value);
            }
        }
    }

    /// The kind and details of this line's error.
    pub(crate) fn error(&self) -> Option<(&'static str, &str)> {
        self.error.map(|error| (error, self.details.as_str()))
    }

    /// Sets the line's error, replacing an earlier one.
    pub(crate) fn fail(&mut self, error: &'static str, details: &dyn Display) {
        self.error = Some(error);
        self.details.clear();
        // Writing to a string does not fail.
        let _ = write!(self.details, "{details}");
    }

    /// Sets the error only if the line has none. An earlier error is more informative than an unparsable value.
    pub(crate) fn fail_to_read(&mut self, error: &'static str, details: &dyn Display) {
        if self.error.is_none() {
            self.fail(error, details);
        }
    }

    pub(crate) fn forget_error(&mut self) {
        self.error = None;
    }

    pub(crate) fn forget_details(&mut self) {
        self.details.clear();
    }

    /// Turns the error into regular labels.
    pub(crate) fn label_error(&mut self, scratch: &mut String) {
        let Some(error) = self.error else { return };
        self.set(ERROR_ID, keep(scratch, error), Origin::Parsed);
        if !self.details.is_empty() {
            let details = keep(scratch, &self.details);
            self.set(DETAILS_ID, details, Origin::Parsed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_begin_anew_when_there_are_too_many() {
        let fixed: Vec<String> = FIRST_NAMES.iter().map(|n| (*n).to_owned()).collect();
        let (mut labels, mut buffers) = (LineLabels::new(&fixed, &Needs::all(), false), Buffers::default());
        let stream = Labels::from_pairs([("app", "x"), ("b", "y")]).unwrap();
        labels.begin_stream(&stream, &mut buffers);
        for i in 0..=MOST_NAMES {
            labels.intern(&format!("n{i}"));
        }
        let generation = labels.generation();
        labels.begin_line(&mut buffers);
        assert!(labels.generation() > generation && labels.find("n5").is_none());
        let mut seen = Vec::new();
        labels.for_each(&mut |name, value| seen.push((name.to_owned(), value.end)));
        assert_eq!(seen, [("app".to_owned(), 1), ("b".to_owned(), 2)]);
        assert_eq!(labels.find(ERROR), Some(ERROR_ID));
    }
}
