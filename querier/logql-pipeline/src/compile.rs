//! Compiles a pipeline back to front, so each stage knows what later stages read. Stages whose output is unused are
//! removed.

mod filters;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use sextant_logql::{
    Conversion, Extraction, LabelFormat, LabelFormatValue, LabelSelection, Stage as Syntax, Unwrap,
    json_path, line_pattern,
};
use sextant_model::Matcher;
use sextant_template::logql::LineTemplate;

use self::filters::{compile_regex, line_tests};
use crate::{
    error::{ERROR, ERROR_DETAILS, PipelineError},
    format::{Assignment, Selection, Template},
    labels::{FIRST_NAMES, LabelId},
    needs::{EXTRACTED, Needs},
    parse::{
        Asked, JsonFields, JsonPaths, JsonTexts, Logfmt, LogfmtFields, PatternFields, RegexpFields, Target,
        Unpack, Wanted, is_json_label,
    },
    stage::Stage,
    unwrap::Unwrapped,
};

type Compiled<T> = Result<T, PipelineError>;

/// Tracks what the already compiled, later stages need.
pub(crate) struct Compiler {
    /// Label names, indexed by their id.
    pub(crate) names: Vec<String>,
    numbers: BTreeMap<String, LabelId>,
    /// Labels that are read.
    needs: Needs,
    /// Names that parsers check for in the stream and the metadata. A parsed label is renamed if either has its name,
    /// even if an earlier stage dropped it.
    presence: Needs,
    /// Whether a stage or the result reads `__error__`.
    errors: bool,
    /// Whether a stage reads `__error__`.
    judges_errors: bool,
    /// Whether the query refers to `__error__` anywhere.
    pub(crate) names_error: bool,
    /// Whether a stage or the caller reads the text.
    text_is_used: bool,
    /// Whether a stage reads the text.
    pub(crate) reads_text: bool,
    /// How many stages rewrite the text.
    pub(crate) rewrites: u32,
}

impl Compiler {
    /// Starts at the end of the pipeline, where the caller reads the labels in `result` and possibly the text.
    pub(crate) fn new(result: Needs, text_is_used: bool) -> Self {
        let errors = result.contains(ERROR);
        let mut compiler = Self {
            names: Vec::new(),
            numbers: BTreeMap::new(),
            names_error: errors && matches!(result, Needs::Only(_)),
            needs: result,
            presence: Needs::Only(BTreeSet::new()),
            errors,
            judges_errors: false,
            text_is_used,
            reads_text: false,
            rewrites: 0,
        };
        for name in FIRST_NAMES {
            compiler.number(name);
        }
        compiler
    }

    fn number(&mut self, name: &str) -> LabelId {
        if let Some(id) = self.numbers.get(name) {
            return *id;
        }
        let id = self.names.len() as LabelId;
        self.names.push(name.to_owned());
        self.numbers.insert(name.to_owned(), id);
        id
    }

    /// Marks a label as read and returns its id.
    fn needed(&mut self, name: &str) -> LabelId {
        if name != ERROR_DETAILS {
            self.needs.insert(name);
        }
        self.number(name)
    }

    fn judge_errors(&mut self) {
        self.errors = true;
        self.judges_errors = true;
    }

    /// The stream and metadata labels that the pipeline depends on.
    pub(crate) fn inputs(&self) -> Needs {
        let mut inputs = self.needs.clone();
        inputs.extend(&self.presence);
        inputs
    }

    fn use_text(&mut self) {
        self.text_is_used = true;
        self.reads_text = true;
    }

    fn rewrite(&mut self) -> u32 {
        self.rewrites += 1;
        self.rewrites - 1
    }

    pub(crate) fn unwrap(&mut self, unwrap: &Unwrap) -> Compiled<Unwrapped> {
        let filters = unwrap.filters.iter().map(|f| self.condition(f)).collect::<Compiled<_>>()?;
        let is_alone = matches!(unwrap.conversion, Conversion::Number) && !self.needs.contains(&unwrap.label);
        Ok(Unwrapped { label: self.needed(&unwrap.label), conversion: unwrap.conversion, filters, is_alone })
    }

    /// Compiles the stage before those compiled so far. Returns `None` if it changes nothing that is read.
    pub(crate) fn stage(&mut self, stage: &Syntax) -> Compiled<Option<Stage>> {
        Ok(match stage {
            Syntax::LineFilter(filter) => {
                self.use_text();
                Some(Stage::Lines(line_tests(filter)?))
            }
            Syntax::LabelFilter(filter) => Some(Stage::Labels(self.condition(filter)?)),
            Syntax::Json(extractions) if extractions.is_empty() => {
                self.wanted(true).map(|wanted| Stage::Json(JsonFields::new(wanted)))
            }
            Syntax::Json(extractions) => self.json_paths(extractions)?,
            Syntax::Logfmt { strict, keep_empty, extractions } => {
                self.logfmt(*strict, *keep_empty, extractions)
            }
            Syntax::Regexp(pattern) => self.regexp(pattern)?,
            Syntax::Pattern(pattern) => {
                let pattern = line_pattern::parse(pattern)?;
                let names: Vec<String> = pattern.names().to_vec();
                let targets: Vec<Target> = names.iter().map(|name| self.target(name)).collect();
                self.parser(&targets, false).then(|| Stage::Pattern(PatternFields::new(pattern, targets)))
            }
            Syntax::Unpack => {
                let is_used = self.text_is_used || !self.needs.is_empty() || self.errors;
                is_used.then(|| {
                    self.use_text();
                    self.ask_for_all();
                    Stage::Unpack(Unpack::new(self.needs.clone()), self.rewrite())
                })
            }
            Syntax::LineFormat(text) => self.line_format(text)?,
            Syntax::LabelFormat(formats) => Some(self.label_format(formats)?),
            Syntax::Drop(selections) => {
                for selection in selections {
                    match selection {
                        LabelSelection::Name(name) if name == ERROR => {
                            (self.errors, self.judges_errors) = (false, false);
                        }
                        LabelSelection::Name(name) => self.needs.remove(name),
                        LabelSelection::Matches(_) => {}
                    }
                }
                Some(Stage::Drop(self.selections(selections)))
            }
            Syntax::Keep(selections) => {
                self.needs.retain(selections.iter().map(|s| selected(s).0.to_owned()).collect());
                Some(Stage::Keep(self.selections(selections)))
            }
            Syntax::Decolorize => self.text_is_used.then(|| Stage::Decolorize(self.rewrite())),
        })
    }

    /// Returns the labels that a parser must extract here, or `None` if its output is unused. A parser that `fails`
    /// must read the whole line if errors are read.
    fn wanted(&mut self, fails: bool) -> Option<Wanted> {
        let errors = fails && self.errors;
        if self.needs.is_empty() && !errors {
            return None;
        }
        self.use_text();
        self.ask_for_all();
        let names = self.needs.clone();
        let ids = match &names {
            Needs::Only(names) if !errors => Some(names.iter().map(|name| self.number(name)).collect()),
            _ => None,
        };
        Some(Wanted { names, ids })
    }

    /// Records that a parser may extract any of the needed labels.
    fn ask_for_all(&mut self) {
        self.presence.extend(&self.needs);
        if let Needs::Only(names) = &self.needs {
            names
                .iter()
                .filter_map(|n| n.strip_suffix(EXTRACTED))
                .for_each(|name| self.presence.insert(name));
        }
    }

    fn target(&mut self, name: &str) -> Target {
        let needs = self.needs.clone();
        let target = Target::new(name, &needs, |name| self.number(name));
        if target.id().is_some() {
            self.presence.insert(name);
        }
        target
    }

    /// Whether a parser is needed, given the labels it extracts and whether it can fail.
    fn parser(&mut self, targets: &[Target], fails: bool) -> bool {
        let is_used = targets.iter().any(|target| target.id().is_some()) || fails && self.errors;
        if is_used {
            self.use_text();
        }
        is_used
    }

    fn json_paths(&mut self, extractions: &[Extraction]) -> Compiled<Option<Stage>> {
        let targets: Vec<Target> = extractions.iter().map(|e| self.target(&e.label)).collect();
        let paths = extractions.iter().map(|e| json_path::parse(&e.expression));
        let paths: Vec<_> = paths.collect::<Result<_, _>>()?;
        let is_used = self.parser(&targets, true);
        Ok(is_used.then(|| Stage::JsonPaths(JsonPaths::new(targets.into_iter().zip(paths).collect()))))
    }

    /// The stage that extracts the values of JSON that SQL reads, if any.
    pub(crate) fn json_texts(&mut self) -> Option<Stage> {
        let Needs::Only(names) = &self.needs else { return None };
        let names = Vec::from_iter(names.iter().filter(|name| is_json_label(name)).cloned());
        names.first()?;
        self.use_text();
        names.iter().for_each(|name| self.needs.remove(name));
        Some(Stage::JsonTexts(JsonTexts::new(names.iter().map(|name| (self.number(name), &**name)))))
    }

    fn logfmt(&mut self, strict: bool, keep_empty: bool, extractions: &[Extraction]) -> Option<Stage> {
        if extractions.is_empty() {
            let wanted = self.wanted(strict)?;
            return Some(Stage::Logfmt(Logfmt::all(strict, keep_empty, wanted)));
        }
        let targets: Vec<Target> = extractions.iter().map(|e| self.target(&e.label)).collect();
        self.parser(&targets, strict).then(|| {
            let asked = |(target, e): (Target, &Extraction)| Asked {
                name: e.label.clone(),
                target,
                key: e.expression.clone(),
                of_key: self.needed(&e.expression),
                is_found: false,
            };
            let fields = LogfmtFields::Keys(targets.into_iter().zip(extractions).map(asked).collect());
            Stage::Logfmt(Logfmt { strict, keep_empty, fields })
        })
    }

    fn regexp(&mut self, pattern: &str) -> Compiled<Option<Stage>> {
        let regex = compile_regex(pattern)?;
        let names = regex.capture_names().enumerate().filter_map(|(i, name)| name.map(|name| (i, name)));
        let groups: Vec<(usize, Target)> = names.map(|(i, name)| (i, self.target(name))).collect();
        if groups.is_empty() {
            return Err(PipelineError::NoCapture);
        }
        let targets: Vec<Target> = groups.iter().map(|(_, target)| *target).collect();
        Ok(self.parser(&targets, false).then(|| Stage::Regexp(RegexpFields::new(regex, groups))))
    }

    fn template(&mut self, name: &str, text: &str) -> Compiled<Template> {
        let template = Arc::new(LineTemplate::parse(name, text).map_err(PipelineError::Template)?);
        Ok(Template { template, fields: Vec::new() })
    }

    /// Records the inputs of a template whose output is used.
    fn use_template(&mut self, template: &mut Template) {
        let parsed = Arc::clone(&template.template);
        match parsed.fields() {
            Some(names) => {
                if names.iter().any(|name| FIRST_NAMES.contains(&name.as_str())) {
                    self.judge_errors();
                }
                template.fields = names.iter().map(|name| (name.clone(), self.needed(name))).collect();
            }
            None => self.needs = Needs::all(),
        }
        if parsed.reads_text() {
            self.use_text();
        }
    }

    fn line_format(&mut self, text: &str) -> Compiled<Option<Stage>> {
        let mut template = self.template("line", text)?;
        if !self.text_is_used && !self.judges_errors {
            return Ok(None);
        }
        self.use_template(&mut template);
        Ok(Some(Stage::LineFormat(template, self.rewrite())))
    }

    fn label_format(&mut self, formats: &[LabelFormat]) -> Compiled<Stage> {
        let mut assignments = Vec::new();
        for format in formats.iter().rev() {
            let is_used = self.needs.contains(&format.label) || self.judges_errors;
            let label = self.number(&format.label);
            match &format.value {
                LabelFormatValue::Rename(from) => {
                    if is_used {
                        self.needs.insert(from);
                    }
                    assignments.push(Assignment::Rename(label, self.number(from)));
                }
                LabelFormatValue::Template(text) => {
                    let mut template = self.template("label", text)?;
                    if is_used {
                        self.use_template(&mut template);
                        assignments.push(Assignment::Set(label, template));
                    }
                }
            }
        }
        assignments.reverse();
        Ok(Stage::LabelFormat(assignments))
    }

    fn selections(&mut self, selections: &[LabelSelection]) -> Vec<Selection> {
        let selection = |s: &LabelSelection| {
            let (name, matcher) = selected(s);
            Selection { label: self.number(name), matcher: matcher.cloned() }
        };
        selections.iter().map(selection).collect()
    }
}

fn selected(selection: &LabelSelection) -> (&str, Option<&Matcher>) {
    match selection {
        LabelSelection::Name(name) => (name, None),
        LabelSelection::Matches(matcher) => (&matcher.name, Some(matcher)),
    }
}
