//! Log patterns: the text that many lines share, with `<_>` for the variable parts.

use hashbrown::HashMap;
use sextant_model::Labels;

use super::{
    split::{Guard, Splitter},
    template::{Piece, parse},
};

/// The placeholder for a value.
const VALUE: &str = "<_>";

/// Renders a template as a pattern. Adjacent values become one placeholder.
pub(crate) fn pattern_of(pieces: &[Piece]) -> String {
    let mut out = String::new();
    for piece in pieces {
        match piece {
            Piece::Text(text) => out.push_str(text),
            Piece::Value { .. } | Piece::Clock(_) if out.ends_with(VALUE) => {}
            Piece::Value { .. } | Piece::Clock(_) => out.push_str(VALUE),
        }
    }
    out
}

/// Extracts patterns from lines that are not yet in a block.
#[derive(Debug)]
pub struct LinePatterns {
    splitter: Splitter,
    guards: HashMap<Labels, Guard>,
    texts: Vec<String>,
}

impl Default for LinePatterns {
    fn default() -> Self {
        Self { splitter: Splitter::new(), guards: HashMap::new(), texts: Vec::new() }
    }
}

impl LinePatterns {
    /// Returns the pattern of a line.
    pub fn of(&mut self, stream: &Labels, timestamp_ns: i64, line: &str) -> &str {
        let guard = self.guards.entry(stream.clone()).or_default();
        let template = self.splitter.split(timestamp_ns, line, &[], guard).template as usize;
        if template >= self.texts.len() {
            let texts = self.splitter.templates.texts_from(self.texts.len(), &|id| usize::from(id));
            let pattern =
                |text: &super::template::TemplateText| pattern_of(&parse(&text.line).unwrap_or_default());
            self.texts.extend(texts.iter().map(pattern));
        }
        self.texts.get(template).map_or("", String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_one_kind_have_one_pattern() {
        let mut patterns = LinePatterns::default();
        let first = patterns.of(&Labels::empty(), 0, "GET /a/1 took 12ms for user 7").to_owned();
        assert_eq!(first, "GET <_> took <_>ms for user <_>");
        assert_eq!(patterns.of(&Labels::empty(), 0, "GET /b/2 took 5ms for user 9"), first);
        assert_eq!(patterns.of(&Labels::empty(), 0, "10.0.0.1 x"), "<_> x");
    }
}
