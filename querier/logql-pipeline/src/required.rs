//! Skips parsing if a line must have a parsed label but its text lacks that name or value.
//!
//! `| json | path="/health"` drops every line that lacks `path` or `/health`, unless the stream or the metadata has the
//! label. Both appear verbatim unless they are escaped, so a line with a backslash is always parsed.

use memchr::{memchr, memmem::Finder};
use sextant_logql::{SEARCH_LABELS, Stage as Syntax};
use sextant_model::{Labels, MatchOp, Matcher};

use crate::{labels::FIRST_NAMES, needs::EXTRACTED};

/// A label without which a line is dropped.
#[derive(Clone, Debug)]
pub(crate) struct RequiredLabel {
    name: String,
    /// Strings that a line must contain for a parser to extract the label.
    texts: Vec<Finder<'static>>,
}

impl RequiredLabel {
    /// Returns the labels that `json` and `logfmt` must find in the unmodified line.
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
                // This stage creates labels another way or changes the text.
                _ => break,
            }
        }
        out
    }

    /// Returns `None` if the text cannot rule the label out.
    fn new(matcher: &Matcher) -> Option<Self> {
        let name = &matcher.name;
        let is_reserved = FIRST_NAMES.contains(&name.as_str()) || SEARCH_LABELS.contains(&name.as_str());
        if matcher.matches("") || is_reserved || name.ends_with(EXTRACTED) {
            return None;
        }
        // A `_` in the name may replace another character or separate nested keys.
        let part = name.split('_').max_by_key(|part| part.len()).filter(|part| !part.is_empty());
        let value = (matcher.op == MatchOp::Equal).then_some(matcher.value.as_str());
        let texts = value.into_iter().chain(part).map(|text| Finder::new(text).into_owned());
        Some(Self { name: name.clone(), texts: texts.collect() })
    }

    /// Whether a stream has the label.
    pub(crate) fn is_of(&self, stream: &Labels) -> bool {
        stream.get(&self.name).is_some()
    }

    /// Whether a line certainly lacks the label, given that its stream does.
    pub(crate) fn is_missing(&self, line: &str, metadata: &[(&str, &str)]) -> bool {
        self.texts.iter().any(|text| text.find(line.as_bytes()).is_none())
            && memchr(b'\\', line.as_bytes()).is_none()
            && !metadata.iter().any(|(name, _)| *name == self.name)
    }
}
