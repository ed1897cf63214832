//! Labels that a line must have to stay: where a parser would have to find one, and the text has no such name or value, no parser runs.
//!
//! `| json | path="/health"` drops every line without `path` and `/health` in it, unless the stream or the metadata has the label. Both stand
//! there as they are, but for escapes: a line with a backslash is read.

use memchr::{memchr, memmem::Finder};
use sextant_logql::Stage as Syntax;
use sextant_model::{Labels, MatchOp, Matcher};

use crate::{labels::FIRST_NAMES, needs::EXTRACTED};

/// A label without which a line is dropped.
#[derive(Clone, Debug)]
pub(crate) struct RequiredLabel {
    name: String,
    /// What a text has from which a parser makes it.
    texts: Vec<Finder<'static>>,
}

impl RequiredLabel {
    /// Those that `json` and `logfmt` have to find in the line as it came.
    pub(crate) fn of(stages: &[Syntax]) -> Vec<Self> {
        let (mut out, mut is_parsed) = (Vec::new(), false);
        for stage in stages {
            match stage {
                Syntax::Json(asked) if asked.is_empty() => is_parsed = true,
                Syntax::Logfmt { extractions, .. } if extractions.is_empty() => is_parsed = true,
                Syntax::LabelFilter(filter) if is_parsed => {
                    out.extend(filter.required().into_iter().filter_map(Self::new))
                }
                Syntax::LineFilter(_) | Syntax::LabelFilter(_) | Syntax::Drop(_) | Syntax::Keep(_) => {}
                // Labels come from elsewhere, or the text is another.
                _ => break,
            }
        }
        out
    }

    /// `None` where nothing in the text tells.
    fn new(matcher: &Matcher) -> Option<Self> {
        let name = &matcher.name;
        if matcher.matches("") || FIRST_NAMES.contains(&name.as_str()) || name.ends_with(EXTRACTED) {
            return None;
        }
        // In its place a `_` may stand for another character, or for the end of an object's name.
        let part = name.split('_').max_by_key(|part| part.len()).filter(|part| !part.is_empty());
        let value = Some(matcher.value.as_str()).filter(|_| matcher.op == MatchOp::Equal);
        let texts = value.into_iter().chain(part).map(|text| Finder::new(text).into_owned());
        Some(Self { name: name.clone(), texts: texts.collect() })
    }

    /// Whether a stream has the label.
    pub(crate) fn is_of(&self, stream: &Labels) -> bool {
        stream.get(&self.name).is_some()
    }

    /// Whether a line has no such label, where its stream has none.
    pub(crate) fn is_missing(&self, line: &str, metadata: &[(&str, &str)]) -> bool {
        self.texts.iter().any(|text| text.find(line.as_bytes()).is_none())
            && memchr(b'\\', line.as_bytes()).is_none()
            && !metadata.iter().any(|(name, _)| *name == self.name)
    }
}
