//! The stages of a pipeline, ready to run.

use crate::{
    error::kind,
    filter::{Condition, LineTests},
    format::{Assignment, Selection, Template, drop_labels, keep_labels, strip_colors},
    labels::LineLabels,
    parse::{Input, JsonFields, JsonPaths, JsonTexts, Logfmt, PatternFields, RegexpFields, Unpack},
    text::{Buffers, Line, Span, TOO_LARGE},
};

/// A compiled stage. Each worker has its own copy, because stages cache keys and threads would otherwise share a
/// regex's scratch memory.
#[derive(Clone, Debug)]
pub(crate) enum Stage {
    Lines(LineTests),
    Json(JsonFields),
    JsonPaths(JsonPaths),
    JsonTexts(JsonTexts),
    Logfmt(Logfmt),
    Regexp(RegexpFields),
    Pattern(PatternFields),
    /// Holds the index of its rewrite buffer.
    Unpack(Unpack, u32),
    Labels(Condition),
    /// Holds the index of its rewrite buffer.
    LineFormat(Template, u32),
    LabelFormat(Vec<Assignment>),
    Drop(Vec<Selection>),
    Keep(Vec<Selection>),
    /// Holds the index of its rewrite buffer.
    Decolorize(u32),
}

impl Stage {
    /// Runs the stage and returns whether the line is kept.
    pub(crate) fn run(
        &mut self,
        line: &mut Line<'_>,
        labels: &mut LineLabels,
        buffers: &mut Buffers,
    ) -> bool {
        match self {
            Self::Lines(tests) => return tests.keeps(line.current(&buffers.rewritten)),
            Self::Labels(condition) => return condition.holds(line, labels, buffers),
            Self::Json(parser) => parser.run(&mut input(line, labels, buffers)),
            Self::JsonPaths(parser) => parser.run(&mut input(line, labels, buffers)),
            Self::JsonTexts(parser) => parser.run(&mut input(line, labels, buffers)),
            Self::Logfmt(parser) => parser.run(&mut input(line, labels, buffers)),
            Self::Regexp(parser) => parser.run(&mut input(line, labels, buffers)),
            Self::Pattern(parser) => parser.run(&mut input(line, labels, buffers)),
            Self::Unpack(parser, number) => {
                if let Some(entry) = parser.run(&mut input(line, labels, buffers)) {
                    replace(*number, entry, line, buffers);
                }
            }
            Self::LineFormat(template, number) => template.rewrite(*number, line, labels, buffers),
            Self::LabelFormat(assignments) => {
                Assignment::run_all(assignments, line, labels, buffers);
            }
            Self::Drop(selections) => drop_labels(selections, line, labels, buffers),
            Self::Keep(selections) => keep_labels(selections, line, labels, buffers),
            Self::Decolorize(number) => {
                buffers.spare.clear();
                if strip_colors(line.current(&buffers.rewritten), &mut buffers.spare) {
                    buffers.rewrite(*number, line);
                }
            }
        }
        if buffers.is_full() {
            labels.fail(kind::LIMIT, &TOO_LARGE);
        }
        true
    }
}

fn input<'a, 'l: 'a>(line: &Line<'l>, labels: &'a mut LineLabels, buffers: &'a mut Buffers) -> Input<'a> {
    let Buffers { scratch, rewritten, .. } = buffers;
    Input { text: line.current(rewritten), source: line.text, scratch, labels }
}

/// Replaces the line's text with a span of the line or of the scratch buffer.
fn replace(number: u32, part: Span, line: &mut Line<'_>, buffers: &mut Buffers) {
    let mut text = std::mem::take(&mut buffers.spare);
    text.clear();
    text.push_str(buffers.get(line, part));
    buffers.spare = text;
    buffers.rewrite(number, line);
}
