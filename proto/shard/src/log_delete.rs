//! Matches log lines against a deletion. Selectors match stream labels and, through reserved names, the lines
//! themselves.

use sextant_model::{Labels, MatchOp, Matcher};
use sextant_relabel::{
    Condition, Hints, LABEL_PREFIX, Line, RESOLVED_PREFIX, decide_by_label, decide_by_stream, is_level,
    is_same_name, json_clue,
};

/// The matcher name that refers to a line's text.
pub const LINE_TEXT: &str = "__line__";
/// The prefix of matcher names that refer to a field of a line. The rest of the name is looked up in the stream's
/// labels, then in the line's metadata.
pub const LINE_FIELD: &str = "__field__.";

/// Up to release 0.5.0, retention added a matcher of this name to the selectors that read lines. It always holds.
const STORED_MARKER: &str = RESOLVED_PREFIX;

/// One selector of a deletion, or the condition of a retention period, specialized to one stream.
#[derive(Clone, Debug)]
pub struct LineDeletion<'a> {
    /// First and last timestamp, inclusive, in nanoseconds.
    range: (i64, i64),
    /// Matchers that must be evaluated per line.
    of_lines: Vec<&'a Matcher>,
    /// What a line must meet besides.
    rules: Condition,
    /// The stream's labels, if lines must be read.
    labels: Option<Labels>,
}

impl<'a> LineDeletion<'a> {
    /// The name as it was written, if the matcher is resolved: it then also stands for a line's level or field, as in a drop rule.
    pub fn resolved_name(matcher: &Matcher) -> Option<&str> {
        matcher.name.strip_prefix(RESOLVED_PREFIX)
    }

    /// Whether the name means something else than the label of that name.
    pub fn is_reserved(matcher: &Matcher) -> bool {
        matcher.name == LINE_TEXT
            || [LINE_FIELD, RESOLVED_PREFIX, LABEL_PREFIX]
                .iter()
                .any(|prefix| matcher.name.starts_with(prefix))
    }

    /// Whether the outcome of retention rules can differ between the lines of a stream.
    pub fn reads_lines(rules: &Condition) -> bool {
        rules.matchers().into_iter().any(|matcher| Self::resolved_name(matcher).is_some())
    }

    /// Selectors of labels. The stream of each line that meets `rules` matches at least one.
    pub fn cover(rules: &Condition) -> Vec<Vec<Matcher>> {
        let mut cover = Vec::new();
        for mut selector in rules.cover() {
            selector.retain(|matcher| !Self::is_reserved(matcher));
            if !cover.contains(&selector) {
                cover.push(selector);
            }
        }
        cover
    }

    /// What a matcher says of all lines of a stream, or `None` if that depends on the line.
    pub fn decide(matcher: &Matcher, labels: &Labels) -> Option<bool> {
        match matcher.name.strip_prefix(LINE_FIELD) {
            _ if matcher.name == LINE_TEXT => None,
            _ if matcher.name == STORED_MARKER => Some(true),
            Some(field) => labels.get(field).map(|value| matcher.matches(value)),
            None if matcher.name.starts_with(RESOLVED_PREFIX) => decide_by_stream(matcher, labels.as_bytes()),
            None => decide_by_label(matcher, labels.as_bytes())
                .or_else(|| Some(matcher.matches(labels.get(&matcher.name).unwrap_or("")))),
        }
    }

    /// Whether a line matches a matcher that its stream does not [decide](Self::decide).
    pub fn matches_line<'l>(
        matcher: &Matcher,
        labels: &Labels,
        line: &str,
        mut metadata: impl Iterator<Item = (&'l str, &'l str)> + Clone,
    ) -> bool {
        if matcher.name == LINE_TEXT {
            return matcher.matches(line);
        }
        if let Some(field) = matcher.name.strip_prefix(LINE_FIELD) {
            return matcher.matches(metadata.find(|(name, _)| *name == field).map_or("", |(_, value)| value));
        }
        // Most lines lack a value altogether, and need not be parsed for it.
        let lacks_value = matches!(matcher.op, MatchOp::Equal | MatchOp::NotEqual)
            && !Self::resolved_name(matcher).is_some_and(is_level)
            && !line.contains(matcher.value.as_str())
            && !line.contains('\\')
            && metadata.clone().all(|(_, value)| value != matcher.value);
        if lacks_value {
            return matcher.is_negative();
        }
        Line::new(labels.as_bytes(), line, &Vec::from_iter(metadata), &Hints::default()).matches(matcher)
    }

    /// What is left of retention rules for the lines of one stream.
    pub fn for_stream(rules: &Condition, labels: &Labels) -> Condition {
        rules.replacing(&mut |matcher| Self::decide(matcher, labels).map(Condition::Always))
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

    /// Returns one for each selector that the stream's labels do not rule out. `range_ms` is inclusive, in
    /// milliseconds.
    pub fn of(selectors: &'a [Vec<Matcher>], range_ms: (i64, i64), labels: &Labels) -> Vec<Self> {
        let of_selector = |selector: &'a Vec<Matcher>| {
            let mut of_lines = Vec::new();
            for m in selector {
                match Self::decide(m, labels) {
                    Some(false) => return None,
                    Some(true) => {}
                    None => of_lines.push(m),
                }
            }
            let labels = (!of_lines.is_empty()).then(|| labels.clone());
            Some(Self { range: range_ns(range_ms), of_lines, rules: Condition::Always(true), labels })
        };
        selectors.iter().filter_map(of_selector).collect()
    }

    /// Like [`Self::of`], for the lines that meet retention rules.
    pub fn of_rules(rules: &Condition, range_ms: (i64, i64), labels: &Labels) -> Option<Self> {
        let rules = Self::for_stream(rules, labels);
        let labels = match rules {
            Condition::Always(false) => return None,
            Condition::Always(true) => None,
            _ => Some(labels.clone()),
        };
        Some(Self { range: range_ns(range_ms), of_lines: Vec::new(), rules, labels })
    }

    /// Whether any line in a time range can match.
    pub fn overlaps(&self, first_ns: i64, last_ns: i64) -> bool {
        self.range.0 <= last_ns && first_ns <= self.range.1
    }

    /// Whether all lines in a time range match.
    pub fn covers(&self, first_ns: i64, last_ns: i64) -> bool {
        !self.needs_line() && self.range.0 <= first_ns && last_ns <= self.range.1
    }

    /// Whether matching requires reading each line.
    pub fn needs_line(&self) -> bool {
        self.labels.is_some()
    }

    /// Whether a line of the stream matches.
    pub fn has<'l>(
        &self,
        timestamp_ns: i64,
        line: &str,
        metadata: impl Iterator<Item = (&'l str, &'l str)> + Clone,
    ) -> bool {
        if !self.overlaps(timestamp_ns, timestamp_ns) {
            return false;
        }
        let Some(labels) = &self.labels else { return true };
        let mut matches = |matcher: &Matcher| Self::matches_line(matcher, labels, line, metadata.clone());
        self.of_lines.iter().all(|matcher| matches(matcher)) && self.rules.holds(&mut matches)
    }
}

fn range_ns((start_ms, end_ms): (i64, i64)) -> (i64, i64) {
    (start_ms.saturating_mul(1_000_000), end_ms.saturating_mul(1_000_000).saturating_add(999_999))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_selector_with_the_marker_keeps_its_meaning() {
        let labels = Labels::from_pairs([("app", "a")]).unwrap();
        let unaudited = Matcher::new("__row__.audit", MatchOp::NotEqual, "y").unwrap();
        let stored = [vec![unaudited, Matcher::equal("__row__.", "true")]];
        let deletion = LineDeletion::of(&stored, (0, 0), &labels).remove(0);
        let lines = ["{}", r#"{"audit":"y"}"#, r#"{"audit":"\u0079"}"#];
        assert_eq!(lines.map(|line| deletion.has(0, line, std::iter::empty())), [true, false, false]);
    }

    #[test]
    fn rules_read_lines_only_if_the_stream_leaves_them_open() {
        let [kept, short] = [("__row__.audit", "y"), ("__label__.env_name", "dev")]
            .map(|(name, value)| Condition::from(Matcher::equal(name, value)));
        let rules = Condition::first([(kept, false), (short, true)], false);
        let of = |pairs: [(&str, &str); 2]| {
            LineDeletion::of_rules(&rules, (0, 0), &Labels::from_pairs(pairs).unwrap())
        };
        assert!(of([("app", "a"), ("env_name", "prod")]).is_none());
        assert!(of([("audit", "y"), ("env_name", "dev")]).is_none());
        assert!(of([("audit", "n"), ("env.name", "dev")]).unwrap().covers(0, 0));
        let open = of([("app", "a"), ("env_name", "dev")]).unwrap();
        assert!(open.needs_line());
        assert_eq!(
            ["{}", r#"{"audit":"y"}"#].map(|line| open.has(0, line, std::iter::empty())),
            [true, false]
        );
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
