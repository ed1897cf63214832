//! Compiles filters of lines and labels.

use regex::Regex;
use sextant_logql::{LabelFilter, LineFilter, LineFilterOp, LineTerm, SEARCH_LABELS, line_pattern};
use sextant_model::{MatchOp, Matcher, search_regex};

use super::{Compiled, Compiler};
use crate::{
    error::{ERROR, PipelineError},
    filter::{Addresses, Condition, LineTest, LineTests, SearchTerm},
    needs::Needs,
};

impl Compiler {
    pub(super) fn condition(&mut self, filter: &LabelFilter) -> Compiled<Condition> {
        Ok(match filter {
            LabelFilter::Matches(matcher) if matcher.name == ERROR => {
                self.judge_errors();
                self.names_error = true;
                Condition::Error(matcher.clone())
            }
            LabelFilter::Matches(matcher) if SEARCH_LABELS.contains(&matcher.name.as_str()) => {
                let term = SearchTerm::of(matcher).ok_or_else(|| PipelineError::Regex {
                    pattern: matcher.value.clone(),
                    reason: format!(
                        "{} takes only = or != and at most {} bytes of text",
                        matcher.name,
                        SearchTerm::BYTES_MAX
                    ),
                })?;
                // This also keeps `looks_at` from replacing any value of the line.
                self.presence = Needs::all();
                self.reads_text |= term.line_parts().is_some();
                Condition::Search(Box::new(term))
            }
            // As in Loki, an empty regex matches every value. An empty dashboard text box produces one.
            LabelFilter::Matches(Matcher { name, op, value, .. })
                if value.is_empty() && matches!(op, MatchOp::Regex | MatchOp::NotRegex) =>
            {
                let any = Matcher::new(name, *op, ".*");
                let any =
                    any.map_err(|e| PipelineError::Regex { pattern: ".*".into(), reason: e.to_string() })?;
                Condition::Text(self.needed(name), any)
            }
            LabelFilter::Matches(matcher) => Condition::Text(self.needed(&matcher.name), matcher.clone()),
            LabelFilter::Number { name, op, value } => Condition::Number(self.needed(name), *op, *value),
            LabelFilter::Duration { name, op, nanos } => Condition::Duration(self.needed(name), *op, *nanos),
            LabelFilter::Bytes { name, op, bytes } => Condition::Bytes(self.needed(name), *op, *bytes),
            LabelFilter::Ip { name, negative, pattern } => {
                // This filter keeps every line that has an error.
                self.judge_errors();
                Condition::Ip(self.needed(name), *negative, Addresses::parse(pattern)?)
            }
            LabelFilter::And(a, b) => Condition::And(Box::new((self.condition(a)?, self.condition(b)?))),
            LabelFilter::Or(a, b) => Condition::Or(Box::new((self.condition(a)?, self.condition(b)?))),
        })
    }
}

pub(super) fn compile_regex(pattern: &str) -> Compiled<Regex> {
    search_regex(pattern).map_err(|reason| PipelineError::Regex { pattern: pattern.to_owned(), reason })
}

pub(super) fn line_tests(filter: &LineFilter) -> Compiled<LineTests> {
    use LineFilterOp as Op;
    let mut tests = Vec::new();
    for term in &filter.terms {
        match (filter.op, term) {
            (Op::Contains | Op::NotContains, LineTerm::Text(text)) => tests.push(LineTest::contains(text)),
            (Op::Contains | Op::NotContains, LineTerm::Ip(pattern)) => {
                tests.push(LineTest::Ip(Addresses::parse(pattern)?));
            }
            (Op::Matches | Op::NotMatches, LineTerm::Text(pattern)) => {
                tests.extend(LineTest::matches(pattern, compile_regex(pattern)?));
            }
            (Op::MatchesPattern | Op::NotMatchesPattern, LineTerm::Text(pattern)) => {
                tests.push(LineTest::Pattern(line_pattern::parse_filter(pattern)?));
            }
            (_, LineTerm::Ip(_)) => return Err(PipelineError::IpOperator),
        }
    }
    let negative = matches!(filter.op, Op::NotContains | Op::NotMatches | Op::NotMatchesPattern);
    Ok(LineTests::new(tests, negative))
}
