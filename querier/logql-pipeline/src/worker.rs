//! Runs a pipeline on one thread, line by line.

use sextant_model::{LabelIter, Labels, LabelsBuilder};

use crate::{
    error::kind,
    filter::LineTests,
    labels::{LineLabels, Origin},
    needs::Needs,
    parse::{Cursor, Keys, Naming},
    pipeline::{Pipeline, STREAM_PREFIX},
    required::RequiredLabel,
    stage::Stage,
    text::{Buffers, Line, Source, Span},
    unwrap::Unwrapped,
};

/// A pipeline and its per-thread state.
#[derive(Debug)]
pub struct Worker<'p> {
    pipeline: &'p Pipeline,
    first: Vec<LineTests>,
    /// The required labels that the current stream lacks.
    required: Vec<&'p RequiredLabel>,
    stages: Vec<Stage>,
    unwrap: Option<Unwrapped>,
    /// Names of the structured metadata.
    metadata: Keys,
    labels: LineLabels,
    buffers: Buffers,
}

/// The result of processing a line.
#[derive(Clone, Copy, Debug)]
pub struct Processed<'w> {
    /// The text after formatting stages.
    pub text: &'w str,
    /// The unwrapped value, or 1.
    pub value: f64,
    bytes: &'w [u8],
    is_changed: bool,
    labels: &'w LineLabels,
}

impl<'p> Worker<'p> {
    pub(crate) fn new(pipeline: &'p Pipeline) -> Self {
        let rewritten = vec![String::new(); pipeline.rewrites as usize];
        Self {
            pipeline,
            first: pipeline.first.clone(),
            required: Vec::new(),
            stages: pipeline.stages.clone(),
            unwrap: pipeline.unwrap.clone(),
            metadata: Keys::new(pipeline.inputs.clone(), Naming::Verbatim),
            labels: LineLabels::new(&pipeline.names, &pipeline.result, pipeline.keeps_errors()),
            buffers: Buffers { rewritten, ..Buffers::default() },
        }
    }

    /// Sets the stream for the following lines. Call it before the first line and whenever the stream changes.
    pub fn begin_stream(&mut self, labels: &Labels) {
        let shown = self.pipeline.apart.as_ref().map(|names| prefixed(labels, names));
        let labels = shown.as_ref().unwrap_or(labels);
        self.labels.begin_stream(labels, &mut self.buffers);
        self.required.clear();
        self.required.extend(self.pipeline.required.iter().filter(|label| !label.is_of(labels)));
    }

    /// Runs the stages on a line of the current stream and its structured metadata. Returns `None` if a stage drops the
    /// line.
    pub fn process<'w>(
        &'w mut self,
        timestamp_ns: i64,
        line: &'w str,
        metadata: &'w [(&'w str, &'w str)],
    ) -> Option<Processed<'w>> {
        if !self.first.iter().all(|tests| tests.keeps(line)) {
            return None;
        }
        if self.required.iter().any(|label| label.is_missing(line, metadata)) {
            return None;
        }
        let mut line = Line { original: line, metadata, timestamp_ns, text: Source::Line };
        self.buffers.begin_line();
        self.labels.begin_line(&mut self.buffers);
        if !metadata.is_empty() && !self.pipeline.inputs.is_empty() {
            self.take_metadata(metadata);
        }
        for stage in &mut self.stages {
            if !stage.run(&mut line, &mut self.labels, &mut self.buffers) {
                return None;
            }
        }
        let value = match &self.unwrap {
            Some(unwrap) => unwrap.run(&line, &mut self.labels, &self.buffers)?,
            None => 1.0,
        };
        self.labels.limit_bytes(line.original.len() + self.buffers.generated());
        self.labels.label_error(&mut self.buffers.scratch);
        let is_changed = self.labels.encode(&line, &self.buffers);
        let bytes = if is_changed { self.labels.encoded() } else { self.labels.stream_bytes() };
        let text = line.current(&self.buffers.rewritten);
        Some(Processed { text, value, bytes, is_changed, labels: &self.labels })
    }

    fn take_metadata(&mut self, metadata: &[(&str, &str)]) {
        // SQL has no errors per line, so the limits on the other names must not apply.
        if let (true, Needs::Only(names)) = (self.pipeline.is_apart(), &self.pipeline.inputs) {
            for name in names {
                if let Some(i) = metadata.iter().position(|(own, _)| *own == name.as_str()) {
                    let value =
                        Span { source: Source::Metadata(i as u32), start: 0, end: metadata[i].1.len() };
                    let id = self.labels.intern(name);
                    self.labels.add_metadata(id, value);
                }
            }
            return;
        }
        self.metadata.begin(&self.labels);
        let mut cursor = Cursor::start();
        for (i, (name, value)) in metadata.iter().enumerate() {
            match self.metadata.next(&mut cursor, name, false, &mut self.labels) {
                Ok(key) => {
                    if let Some(id) = self.metadata.target(key).id() {
                        let value = Span { source: Source::Metadata(i as u32), start: 0, end: value.len() };
                        self.labels.add_metadata(id, value);
                    }
                }
                Err(error) => return self.labels.fail(kind::LIMIT, &error),
            }
        }
    }
}

/// The labels with these names, each after [`STREAM_PREFIX`].
fn prefixed(labels: &Labels, names: &[String]) -> Labels {
    let mut shown = LabelsBuilder::default();
    for name in names {
        if let Some(value) = labels.get(name) {
            shown.set(&format!("{STREAM_PREFIX}{name}"), value);
        }
    }
    shown.build()
}

impl<'w> Processed<'w> {
    /// The result's labels, sorted, in the canonical encoding of [`Labels`]. Values may be empty if the query requested
    /// labels that the line lacks. Contains only the labels that the caller declared ([`LabelUse`](crate::LabelUse))
    /// and errors. Equal labels have equal bytes.
    pub fn labels(&self) -> &'w [u8] {
        self.bytes
    }

    /// Whether the labels differ from the stream's. All lines of a stream that return `false` have the same label
    /// bytes.
    pub fn labels_changed(&self) -> bool {
        self.is_changed
    }

    /// The stream labels, sorted by name.
    pub fn stream(&self) -> impl Iterator<Item = (&'w str, &'w str)> {
        self.from(Origin::Stream)
    }

    /// The structured metadata labels, sorted by name.
    pub fn structured_metadata(&self) -> impl Iterator<Item = (&'w str, &'w str)> {
        self.from(Origin::Metadata)
    }

    /// The labels that stages created, including errors, sorted by name.
    pub fn parsed(&self) -> impl Iterator<Item = (&'w str, &'w str)> {
        self.from(Origin::Parsed)
    }

    fn from(&self, origin: Origin) -> impl Iterator<Item = (&'w str, &'w str)> {
        let labels = self.labels;
        LabelIter::over(self.bytes).filter(move |(name, _)| labels.origin(name) == origin)
    }

    /// The line's `__error__` and `__error_details__`, which are also among the labels.
    pub fn error(&self) -> Option<(&'w str, &'w str)> {
        self.labels.error()
    }
}
