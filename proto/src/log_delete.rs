//! Matches log lines against a deletion. Selectors match stream labels and, through reserved names, the lines
//! themselves.

use sextant_model::{Labels, MatchOp, Matcher};
use sextant_relabel::{Hints, Line, RESOLVED_PREFIX, decide_by_stream, is_level, is_same_name, json_clue};

/// The matcher name that refers to a line's text.
pub const LINE_TEXT: &str = "__line__";
/// The prefix of matcher names that refer to a field of a line. The rest of the name is looked up in the stream's
/// labels, then in the line's metadata.
pub const LINE_FIELD: &str = "__field__.";

/// One selector of a deletion, specialized to one stream.
#[derive(Clone, Debug)]
pub struct LineDeletion<'a> {
    /// First and last timestamp, inclusive, in nanoseconds.
    range: (i64, i64),
    /// Matchers that must be evaluated per line.
    of_lines: Vec<&'a Matcher>,
    /// The stream's labels, if there are such matchers.
    labels: Option<Labels>,
}

impl<'a> LineDeletion<'a> {
    /// The name as it was written, if the matcher is resolved: it then also stands for a line's level or field, as in a drop rule.
    pub fn resolved_name(matcher: &Matcher) -> Option<&str> {
        matcher.name.strip_prefix(RESOLVED_PREFIX)
    }

    /// Whether any matcher is resolved.
    pub fn any_resolved(selectors: &[Vec<Matcher>]) -> bool {
        selectors.iter().flatten().any(|matcher| Self::resolved_name(matcher).is_some())
    }

    /// Makes release 0.4.0 ignore the selectors with a resolved matcher. It would take the name for a label that every stream lacks.
    pub fn guarded(selectors: &[Vec<Matcher>]) -> Vec<Vec<Matcher>> {
        let mut all = selectors.to_vec();
        for selector in &mut all {
            if Self::any_resolved(std::slice::from_ref(selector)) {
                selector.push(Matcher::equal(RESOLVED_PREFIX, "true"));
            }
        }
        all
    }

    /// The matchers that need only a stream's labels, of a selector without line filters.
    pub fn of_streams(selector: &[Matcher]) -> Vec<Matcher> {
        selector.iter().filter(|matcher| Self::resolved_name(matcher).is_none()).cloned().collect()
    }

    /// Lists of texts. A line's JSON changes the outcome of a resolved matcher only if it contains a text of each list.
    pub fn clues(matcher: &Matcher) -> Option<Vec<Vec<String>>> {
        let mut lists = vec![json_clue(Self::resolved_name(matcher)?)?.to_vec()];
        // Other characters have several escapes.
        let longest_word = |value: &str| {
            let words = value.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
            words.max_by_key(|word| word.len()).map(str::to_owned)
        };
        if let Some(values) = matcher.literals()
            && let Some(words) = values.into_iter().map(longest_word).collect::<Option<Vec<_>>>()
        {
            lists.push(words);
        }
        // An encoder may escape even a letter.
        for texts in &mut lists {
            texts.push(r"\u00".to_owned());
        }
        Some(lists)
    }

    /// Whether a resolved matcher reads the label or the metadata of this name.
    pub fn reads_name(matcher: &Matcher, stored: &str) -> bool {
        Self::resolved_name(matcher).is_some_and(|name| is_same_name(name, stored))
    }

    /// The matchers that the stream's labels do not decide.
    pub fn line_matchers(&self) -> &[&'a Matcher] {
        &self.of_lines
    }

    /// Returns one for each selector that the stream's labels do not rule out. `range_ms` is inclusive, in
    /// milliseconds.
    pub fn of(selectors: &'a [Vec<Matcher>], range_ms: (i64, i64), labels: &Labels) -> Vec<Self> {
        let start = range_ms.0.saturating_mul(1_000_000);
        let end = range_ms.1.saturating_mul(1_000_000).saturating_add(999_999);
        let of_selector = |selector: &'a Vec<Matcher>| {
            let mut of_lines = Vec::new();
            for m in selector {
                let is_met = match m.name.strip_prefix(LINE_FIELD) {
                    _ if m.name == LINE_TEXT => None,
                    _ if m.name == RESOLVED_PREFIX => Some(true),
                    Some(field) => labels.get(field).map(|value| m.matches(value)),
                    None if m.name.starts_with(RESOLVED_PREFIX) => decide_by_stream(m, labels.as_bytes()),
                    None => Some(m.matches(labels.get(&m.name).unwrap_or(""))),
                };
                match is_met {
                    Some(false) => return None,
                    Some(true) => {}
                    None => of_lines.push(m),
                }
            }
            let labels = (!of_lines.is_empty()).then(|| labels.clone());
            Some(Self { range: (start, end), of_lines, labels })
        };
        selectors.iter().filter_map(of_selector).collect()
    }

    /// Whether any line in a time range can match.
    pub fn overlaps(&self, first_ns: i64, last_ns: i64) -> bool {
        self.range.0 <= last_ns && first_ns <= self.range.1
    }

    /// Whether all lines in a time range match.
    pub fn covers(&self, first_ns: i64, last_ns: i64) -> bool {
        self.of_lines.is_empty() && self.range.0 <= first_ns && last_ns <= self.range.1
    }

    /// Whether matching requires reading each line.
    pub fn needs_line(&self) -> bool {
        !self.of_lines.is_empty()
    }

    /// Whether a line of the stream matches.
    pub fn has<'l>(
        &self,
        timestamp_ns: i64,
        line: &str,
        metadata: impl Iterator<Item = (&'l str, &'l str)> + Clone,
    ) -> bool {
        // Most lines lack a value altogether, and need not be parsed for it.
        let lacks_value = |m: &Matcher| {
            matches!(m.op, MatchOp::Equal | MatchOp::NotEqual)
                && !Self::resolved_name(m).is_some_and(is_level)
                && !line.contains(m.value.as_str())
                && !line.contains('\\')
                && metadata.clone().all(|(_, value)| value != m.value)
        };
        let is_met = |m: &&Matcher| match m.name.strip_prefix(LINE_FIELD) {
            Some(field) => {
                let value = metadata.clone().find(|(name, _)| *name == field);
                m.matches(value.map_or("", |(_, value)| value))
            }
            None if m.name == LINE_TEXT => m.matches(line),
            None if lacks_value(m) => m.is_negative(),
            None => self.labels.as_ref().is_some_and(|labels| {
                Line::new(labels.as_bytes(), line, &Vec::from_iter(metadata.clone()), &Hints::default())
                    .matches(m)
            }),
        };
        self.overlaps(timestamp_ns, timestamp_ns) && self.of_lines.iter().all(is_met)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_0_4_finds_no_stream_for_a_guarded_selector() {
        let labels = Labels::from_pairs([("app", "a")]).unwrap();
        let unaudited = Matcher::new("__row__.audit", MatchOp::NotEqual, "y").unwrap();
        let guarded = LineDeletion::guarded(&[vec![unaudited]]);
        // It takes each of these names for a label.
        assert!(!guarded[0].iter().all(|m| m.matches(labels.get(&m.name).unwrap_or(""))));
        let deletion = LineDeletion::of(&guarded, (0, 0), &labels).remove(0);
        let lines = ["{}", r#"{"audit":"y"}"#, r#"{"audit":"\u0079"}"#];
        assert_eq!(lines.map(|line| deletion.has(0, line, std::iter::empty())), [true, false, false]);
    }

    #[test]
    fn streams_and_lines_decide() {
        let m = |name: &str, op, value: &str| Matcher::new(name, op, value).unwrap();
        let labels = Labels::from_pairs([("app", "a"), ("env", "dev")]).unwrap();
        let text = m(LINE_TEXT, MatchOp::Regex, "(?s:.*secret.*)");
        let user = m(&format!("{LINE_FIELD}user"), MatchOp::Equal, "u1");
        let env = m(&format!("{LINE_FIELD}env"), MatchOp::Equal, "dev");
        let metadata = [("user", "u1")];
        let row = |selectors: &[Vec<Matcher>], t, line: &str| {
            let all = LineDeletion::of(selectors, (1, 2), &labels);
            all.iter().any(|d| d.has(t, line, metadata.iter().copied()))
        };
        let app = || m("app", MatchOp::Equal, "a");
        assert!(row(&[vec![app()]], 1_000_000, "x") && row(&[vec![app()]], 2_999_999, "x"));
        assert!(!row(&[vec![app()]], 999_999, "x") && !row(&[vec![app()]], 3_000_000, "x"));
        assert!(
            row(&[vec![app(), text.clone()]], 1_000_000, "a\nsecret")
                && !row(&[vec![app(), text]], 1_000_000, "x")
        );
        assert!(row(&[vec![app(), user.clone(), env.clone()]], 1_000_000, ""));
        // A stream's selector does not see metadata.
        assert!(!row(&[vec![m("user", MatchOp::Equal, "u1")]], 1_000_000, ""));
        let resolved = [vec![Matcher::equal("__row__.user", "u1"), Matcher::equal("__row__.a_b", "1")]];
        assert!(row(&resolved, 1_000_000, r#"{"a": {"b": 1}}"#) && !row(&resolved, 1_000_000, r#"{"b": 1}"#));
        let stream = [vec![app(), env]];
        let whole = LineDeletion::of(&stream, (1, 2), &labels).remove(0);
        assert!(whole.covers(1_000_000, 2_000_000) && !whole.covers(0, 2_000_000) && !whole.needs_line());
        let user = [vec![user]];
        let open = LineDeletion::of(&user, (1, 2), &labels).remove(0);
        assert!(!open.covers(1_000_000, 1_000_000) && open.overlaps(0, 1_000_000) && open.needs_line());
    }
}
