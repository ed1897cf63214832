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

/// The stages of a query, ready to run.
#[derive(Debug)]
pub struct Pipeline {
    /// Filters of the text that come before everything else: a line that they drop costs nothing more.
    pub(crate) first: Vec<LineTests>,
    /// Labels without which a line is dropped, where its text may tell that they are not there.
    pub(crate) required: Vec<RequiredLabel>,
    pub(crate) stages: Vec<Stage>,
    pub(crate) unwrap: Option<Unwrapped>,
    /// Names of labels that stages know, by their numbers.
    pub(crate) names: Vec<String>,
    /// Labels that the caller looks at.
    pub(crate) result: Needs,
    /// Labels of the stream and the metadata that anybody looks at.
    pub(crate) inputs: Needs,
    pub(crate) rewrites: u32,
    reads_text: bool,
    keeps_errors: bool,
}

/// What a pipeline is for.
#[derive(Clone, Debug)]
pub struct PipelineOptions<'a> {
    /// What becomes a line's value. None: each line is 1.
    pub unwrap: Option<&'a Unwrap>,
    /// Which labels of the result the caller looks at.
    pub labels: LabelUse,
}

/// Which labels of a result anybody looks at. Others are not made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LabelUse {
    /// All of them.
    All,
    /// Those of `sum by (a, b)`.
    Only(Vec<String>),
    /// All but those of `sum without (a, b)`.
    Except(Vec<String>),
}

impl Pipeline {
    /// Compiles stages in the order of the query. Every regular expression, pattern, path, address and
    /// template is checked, also those of stages that turn out to be of no use.
    pub fn new(stages: &[Syntax], options: PipelineOptions<'_>) -> Result<Self, PipelineError> {
        Self::compile(stages, options, true)
    }

    /// The same for a caller that does not look at the text of results (`count_over_time`): stages that only
    /// format it are left out.
    pub fn without_text(stages: &[Syntax], options: PipelineOptions<'_>) -> Result<Self, PipelineError> {
        Self::compile(stages, options, false)
    }

    fn compile(stages: &[Syntax], options: PipelineOptions<'_>, text: bool) -> Result<Self, PipelineError> {
        let result = Needs::of(&options.labels);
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
        compiled.reverse();
        Ok(Self {
            first,
            required: RequiredLabel::of(stages),
            stages: compiled,
            unwrap,
            keeps_errors: compiler.names_error && options.labels != LabelUse::All,
            result,
            inputs: compiler.inputs(),
            rewrites: compiler.rewrites,
            names: compiler.names,
            reads_text: compiler.reads_text,
        })
    }

    /// Whether a stage looks at the line's text. The caller adds its own need: the text of results, or its
    /// length.
    pub fn needs_text(&self) -> bool {
        self.reads_text
    }

    /// Whether structured metadata can change what comes out for lines of a stream. `stream_has` says which
    /// labels the stream has: these go before the metadata's.
    pub fn needs_metadata(&self, stream_has: &dyn Fn(&str) -> bool) -> bool {
        match &self.inputs {
            Needs::Except(_) => true,
            Needs::Only(names) => names.iter().any(|name| !stream_has(name) || name.ends_with(EXTRACTED)),
        }
    }

    /// Whether structured metadata can change what comes out, where `may_have` says which names it may have.
    pub fn looks_at_any(&self, may_have: &dyn Fn(&str) -> bool) -> bool {
        match &self.inputs {
            Needs::Except(_) => true,
            Needs::Only(names) => names.iter().any(|name| name.ends_with(EXTRACTED) || may_have(name)),
        }
    }

    /// Whether lines with errors count like others: the query aggregates, and it filters or groups by
    /// `__error__` itself.
    pub fn keeps_errors(&self) -> bool {
        self.keeps_errors
    }

    /// Why a metric query has no answer that got lines with these labels, as
    /// [`Processed::labels`](crate::Processed::labels) gives them; `None` where they have no error, or where
    /// errors are [kept](Self::keeps_errors).
    pub fn fold_error(&self, labels: &[u8]) -> Option<PipelineError> {
        if self.keeps_errors { None } else { error_of(labels) }
    }

    /// What runs the pipeline on one thread.
    pub fn worker(&self) -> Worker<'_> {
        Worker::new(self)
    }
}
