//! A pipeline, compiled for one query and shared by its threads.

use sextant_logql::{Stage as Syntax, Unwrap};

use crate::{
    compile::Compiler,
    error::{PipelineError, error_of},
    filter::LineTests,
    needs::{EXTRACTED, Needs},
    required::RequiredLabel,
    stage::Stage,
    unwrap::Unwrapped,
    worker::Worker,
};

/// Marks the stream's labels in a result of [`LabelUse::Apart`]. No metadata has such a name.
pub const STREAM_PREFIX: &str = "stream.";

/// The stages of a query, ready to run.
#[derive(Debug)]
pub struct Pipeline {
    /// Leading line filters. A line that they drop costs nothing more.
    pub(crate) first: Vec<LineTests>,
    /// Labels that a line must have, and whose absence can be detected from its raw text.
    pub(crate) required: Vec<RequiredLabel>,
    pub(crate) stages: Vec<Stage>,
    pub(crate) unwrap: Option<Unwrapped>,
    /// The label names that stages use, indexed by id.
    pub(crate) names: Vec<String>,
    /// Labels that the caller reads.
    pub(crate) result: Needs,
    /// Stream and metadata labels that a stage or the caller reads.
    pub(crate) inputs: Needs,
    /// The stream labels of [`LabelUse::Apart`].
    pub(crate) apart: Option<Vec<String>>,
    pub(crate) rewrites: u32,
    reads_text: bool,
    keeps_errors: bool,
}

/// Options for compiling a pipeline.
#[derive(Clone, Debug)]
pub struct PipelineOptions<'a> {
    /// How to extract a line's value. With `None`, every line has the value 1.
    pub unwrap: Option<&'a Unwrap>,
    /// The result labels that the caller reads.
    pub labels: LabelUse,
}

/// The result labels that are read. Others are not extracted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LabelUse {
    /// All of them.
    All,
    /// Only these, as in `sum by (a, b)`.
    Only(Vec<String>),
    /// All but these, as in `sum without (a, b)`.
    Except(Vec<String>),
    /// For SQL, where a label and metadata of the same name are different columns. Stages see only the metadata,
    /// and the values that [`json_label`](crate::json_label) names.
    Apart {
        /// The stream labels in the result, where their names follow [`STREAM_PREFIX`].
        stream: Vec<String>,
        /// The metadata in the result.
        metadata: Vec<String>,
    },
}

impl Pipeline {
    /// Compiles stages given in query order. Validates every regex, pattern, path, address and template, including
    /// those of stages that are optimized away.
    pub fn new(stages: &[Syntax], options: PipelineOptions<'_>) -> Result<Self, PipelineError> {
        Self::compile(stages, options, true)
    }

    /// Like [`Pipeline::new`], for a caller that does not read the resulting text (`count_over_time`). Stages that only
    /// format the text are removed.
    pub fn without_text(stages: &[Syntax], options: PipelineOptions<'_>) -> Result<Self, PipelineError> {
        Self::compile(stages, options, false)
    }

    fn compile(stages: &[Syntax], options: PipelineOptions<'_>, text: bool) -> Result<Self, PipelineError> {
        let mut result = Needs::of(&options.labels);
        let mut compiler = Compiler::new(result.clone(), text);
        let unwrap = options.unwrap.map(|unwrap| compiler.unwrap(unwrap)).transpose()?;
        let mut compiled = Vec::with_capacity(stages.len());
        for stage in stages.iter().rev() {
            compiled.extend(compiler.stage(stage)?);
        }
        let mut first = Vec::new();
        while let Some(Stage::Lines(tests)) = compiled.pop_if(|stage| matches!(stage, Stage::Lines(_))) {
            first.push(tests);
        }
        let apart = match &options.labels {
            LabelUse::Apart { stream, .. } => Some(stream.clone()),
            _ => None,
        };
        compiled.extend(apart.as_ref().and_then(|_| compiler.json_texts()));
        compiled.reverse();
        for name in apart.iter().flatten() {
            result.insert(&format!("{STREAM_PREFIX}{name}"));
        }
        Ok(Self {
            first,
            required: RequiredLabel::of(stages),
            stages: compiled,
            unwrap,
            keeps_errors: compiler.names_error && options.labels != LabelUse::All,
            result,
            inputs: compiler.inputs(),
            apart,
            rewrites: compiler.rewrites,
            names: compiler.names,
            reads_text: compiler.reads_text,
        })
    }

    /// Whether any stage reads the line's text. The caller may also need the resulting text or its length.
    pub fn needs_text(&self) -> bool {
        self.reads_text
    }

    /// Whether it was compiled for [`LabelUse::Apart`].
    pub fn is_apart(&self) -> bool {
        self.apart.is_some()
    }

    /// Whether structured metadata can affect the result for a stream's lines. `stream_has` tests for stream labels,
    /// which take precedence over metadata.
    pub fn needs_metadata(&self, stream_has: &dyn Fn(&str) -> bool) -> bool {
        match &self.inputs {
            Needs::Except(_) => true,
            Needs::Only(names) => {
                names.iter().any(|name| !stream_has(name) || self.needs_metadata_despite_label(name))
            }
        }
    }

    /// The labels of a stream that can affect the result, or `None` if they cannot be listed.
    pub fn stream_labels(&self) -> Option<Vec<String>> {
        let names = self.metadata_names()?.into_keys().map(str::to_owned);
        Some(names.chain(self.apart.iter().flatten().cloned()).collect())
    }

    /// Whether an input may come from the metadata although the stream has a label of its name.
    pub(crate) fn needs_metadata_despite_label(&self, name: &str) -> bool {
        self.is_apart() || name.ends_with(EXTRACTED)
    }

    /// Whether structured metadata can affect the result, given the names that it `may_have`.
    pub fn looks_at_any(&self, may_have: &dyn Fn(&str) -> bool) -> bool {
        match &self.inputs {
            Needs::Except(_) => true,
            Needs::Only(names) => names.iter().any(|name| name.ends_with(EXTRACTED) || may_have(name)),
        }
    }

    /// Whether lines with errors are treated like other lines. This is the case if the query aggregates and explicitly
    /// filters or groups by `__error__`.
    pub fn keeps_errors(&self) -> bool {
        self.keeps_errors
    }

    /// Returns the error that fails a metric query on lines with these labels, as returned by
    /// [`Processed::labels`](crate::Processed::labels). `None` if they have no error or errors are
    /// [kept](Self::keeps_errors).
    pub fn fold_error(&self, labels: &[u8]) -> Option<PipelineError> {
        if self.keeps_errors { None } else { error_of(labels) }
    }

    /// Creates a worker that runs the pipeline on one thread.
    pub fn worker(&self) -> Worker<'_> {
        Worker::new(self)
    }
}
