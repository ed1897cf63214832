//! Derives the strings that a line must contain to pass a pipeline, so lines can be pruned before they are read.

use regex_syntax::hir::{Class, Hir, HirKind};
use sextant_logql::{LineFilterOp, LineTerm, Stage};
use sextant_storage_logs::AnyText;

/// Minimum length in bytes of a string that is worth an index lookup.
const TEXT_MIN: usize = 3;
/// Lists with more alternatives than this are not searched for.
const TEXTS_MAX: usize = 16;

/// The strings to search for before any line is read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Required {
    /// Every line that the stages keep contains one string of each list, or none if the list is unwanted.
    pub texts: Vec<AnyText>,
    /// Positions of the stages that `texts` represents exactly. They precede all stages that change the text.
    pub told: Vec<usize>,
}

impl Required {
    /// Collects the strings of `|=` and `!=`, and the literals that a `|~` regex requires. Stops at the first stage
    /// that changes the text.
    pub fn new(stages: &[Stage]) -> Self {
        let mut out = Self::default();
        for (i, stage) in stages.iter().enumerate() {
            match stage {
                Stage::LineFilter(filter) => {
                    let (mut lists, is_all) = of_filter(&filter.terms, filter.op);
                    lists.retain(is_worth_it);
                    if is_all && lists.len() == 1 {
                        out.told.push(i);
                    }
                    out.texts.extend(lists);
                }
                Stage::LineFormat(_) | Stage::Unpack | Stage::Decolorize => break,
                _ => {}
            }
        }
        out
    }

    /// Returns the stages that are not in `told`.
    pub fn rest(&self, stages: &[Stage]) -> Vec<Stage> {
        stages.iter().enumerate().filter(|(i, _)| !self.told.contains(i)).map(|(_, s)| s.clone()).collect()
    }
}

/// Returns the strings that a regex requires: every matching line contains one string of each list.
pub fn texts_of_regex(pattern: &str) -> Vec<AnyText> {
    let (lists, _) = of_filter(&[LineTerm::Text(pattern.to_owned())], LineFilterOp::Matches);
    lists.into_iter().filter(is_worth_it).collect()
}

/// Returns the strings that a filter requires, and whether they represent the filter exactly.
fn of_filter(terms: &[LineTerm], op: LineFilterOp) -> (Vec<AnyText>, bool) {
    let is_unwanted = matches!(op, LineFilterOp::NotContains | LineFilterOp::NotMatches);
    let of_term = |term: &LineTerm| -> (Vec<AnyText>, bool) {
        match (term, op) {
            (LineTerm::Text(text), LineFilterOp::Contains | LineFilterOp::NotContains) => {
                (vec![AnyText::from(text.as_str())], true)
            }
            // An IPv4 address has only one spelling, but it may be a prefix of another address.
            (LineTerm::Ip(text), LineFilterOp::Contains) if text.parse::<std::net::Ipv4Addr>().is_ok() => {
                (vec![AnyText::from(text.as_str())], false)
            }
            // The pipeline's regex parser may accept what this one rejects. Nothing is then known about the lines.
            (LineTerm::Text(text), LineFilterOp::Matches | LineFilterOp::NotMatches) => {
                regex_syntax::Parser::new().parse(text).map_or((Vec::new(), false), |hir| {
                    match texts_of(&hir) {
                        Some(texts) => (vec![texts], true),
                        None => (of_expression(&hir), false),
                    }
                })
            }
            _ => (Vec::new(), false),
        }
    };
    let (mut lists, is_all) = match terms {
        [term] => of_term(term),
        terms => {
            let each: Vec<_> = terms.iter().map(of_term).collect();
            // If only some terms ignore case, the combined list matches more lines than the filter keeps.
            let cases = each.iter().flat_map(|(lists, _)| lists).map(|any| any.ignores_case);
            let is_all = each.iter().all(|(_, is_all)| *is_all)
                && (cases.clone().all(|c| c) || !cases.clone().any(|c| c));
            (one_of(each.into_iter().map(|(lists, _)| lists)).into_iter().collect(), is_all)
        }
    };
    if is_unwanted && !is_all {
        return (Vec::new(), false);
    }
    lists.iter_mut().for_each(|any| any.is_unwanted = is_unwanted);
    (lists, is_all)
}

/// Whether a list is worth searching for. Short strings occur in most lines.
fn is_worth_it(any: &AnyText) -> bool {
    !any.texts.is_empty()
        && any.texts.len() <= TEXTS_MAX
        && any.texts.iter().all(|text| text.len() >= TEXT_MIN)
}

/// Combines the requirements of alternatives into one list, using each alternative's list with the longest strings.
fn one_of(cases: impl Iterator<Item = Vec<AnyText>>) -> Option<AnyText> {
    let mut all = AnyText::default();
    for lists in cases {
        let shortest = |any: &AnyText| any.texts.iter().map(String::len).min();
        let best = lists.into_iter().filter(is_worth_it).max_by_key(shortest)?;
        all.texts.extend(best.texts);
        all.ignores_case |= best.ignores_case;
    }
    if all.ignores_case {
        all.texts.iter_mut().for_each(|text| text.make_ascii_lowercase());
    }
    Some(all)
}

/// Returns the strings of a regex that is only an alternation of literals.
fn texts_of(hir: &Hir) -> Option<AnyText> {
    let mut runs = vec![Run::default()];
    add_texts(hir, &mut runs)?;
    let ignores_case = runs.iter().any(|run| run.ignores_case);
    if ignores_case && runs.iter().any(|run| run.has_letters) {
        return None;
    }
    Some(AnyText { texts: runs.into_iter().map(|run| run.text).collect(), ignores_case, is_unwanted: false })
}

/// Extends each of `runs` by each string that the regex matches.
fn add_texts(hir: &Hir, runs: &mut Vec<Run>) -> Option<()> {
    match hir.kind() {
        HirKind::Capture(group) => add_texts(&group.sub, runs),
        HirKind::Concat(parts) => parts.iter().try_for_each(|part| add_texts(part, runs)),
        HirKind::Alternation(cases) => {
            let before = std::mem::take(runs);
            for case in cases {
                let mut with = before.clone();
                add_texts(case, &mut with)?;
                runs.extend(with);
                if runs.len() > TEXTS_MAX {
                    return None;
                }
            }
            Some(())
        }
        HirKind::Empty => Some(()),
        _ => runs.iter_mut().all(|run| run.take(hir)).then_some(()),
    }
}

/// Returns the strings that every match of a regex contains.
fn of_expression(hir: &Hir) -> Vec<AnyText> {
    match hir.kind() {
        HirKind::Capture(group) => of_expression(&group.sub),
        HirKind::Repetition(r) if r.min > 0 => of_expression(&r.sub),
        HirKind::Alternation(cases) => one_of(cases.iter().map(of_expression)).into_iter().collect(),
        HirKind::Concat(parts) => {
            let (mut out, mut text) = (Vec::new(), Run::default());
            for part in parts {
                if !text.take(part) {
                    out.extend(text.finish());
                    out.extend(of_expression(part));
                }
            }
            out.extend(text.finish());
            out
        }
        _ => {
            let mut text = Run::default();
            text.take(hir);
            text.finish().into_iter().collect()
        }
    }
}

/// Consecutive literal characters in a regex.
#[derive(Clone, Default)]
struct Run {
    text: String,
    /// Whether some letters may be in either case.
    ignores_case: bool,
    /// Whether any letter is case-sensitive.
    has_letters: bool,
}

impl Run {
    /// Appends `part` if it is a literal or one letter in both cases. Returns whether it was appended.
    fn take(&mut self, part: &Hir) -> bool {
        match part.kind() {
            HirKind::Literal(literal) => match std::str::from_utf8(&literal.0) {
                Ok(text) => {
                    self.has_letters |= text.bytes().any(|b| b.is_ascii_alphabetic());
                    self.text.push_str(text);
                }
                Err(_) => return false,
            },
            HirKind::Class(Class::Unicode(class)) => {
                let letters: Vec<char> = class.iter().flat_map(|r| r.start()..=r.end()).take(4).collect();
                // `s` and `k` have a third case variant, which the search handles.
                let Some(&[upper, lower]) = letters.get(..2) else { return false };
                let is_other = |c: &char| matches!((lower, *c), ('s', '\u{17f}') | ('k', '\u{212a}'));
                if !lower.is_ascii_lowercase()
                    || upper != lower.to_ascii_uppercase()
                    || !letters[2..].iter().all(is_other)
                {
                    return false;
                }
                self.text.push(lower);
                self.ignores_case = true;
            }
            _ => return false,
        }
        true
    }

    fn finish(&mut self) -> Option<AnyText> {
        let Self { mut text, ignores_case, .. } = std::mem::take(self);
        if ignores_case {
            text.make_ascii_lowercase();
        }
        (!text.is_empty()).then(|| AnyText { texts: vec![text], ignores_case, is_unwanted: false })
    }
}

/// Whether the stages keep every line unchanged.
pub(crate) fn keeps_all(stages: &[Stage]) -> bool {
    stages.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_line_must_have_is_known() {
        // With the stages that are told by it.
        let table = [
            (r#"|= "xyz" != "y" | json |= "zxy" |= "z""#, "xyz, zxy", "0 3"),
            (
                r#"|~ "card ending [0-9]{4} (declined|expired)+ at""#,
                "card ending , declined|expired,  at",
                "",
            ),
            (r#"|~ "(?i)x" |= "a" or "b" | line_format "q" |= "quiet""#, "", ""),
            (r#"|~ "a*b?cde""#, "cde", ""),
            (r#"|= "warn" or "error""#, "warn|error", "0"),
            (r#"|= "warn" or ip("10.0.0.1")"#, "warn|10.0.0.1", ""),
            (r#"|= ip("10.0.0.0/8") != ip("10.0.0.1")"#, "", ""),
            (r#"|= "warn" or "no""#, "", ""),
            (r#"|~ "error|fail.*" or "[Ww]arn""#, "i:error|fail|warn", ""),
            (r#"|~ "(?i)Task 5 (Failed|stopped)""#, "i:task 5 failed|task 5 stopped", "0"),
            (r#"|~ "err(or|no)|[Ww]arn""#, "i:err|warn", ""),
            (r#"|~ "err(or|no)""#, "error|errno", "0"),
            (r#"|~ "^error""#, "error", ""),
            (r#"|~ "(?i)ärger""#, "i:rger", ""),
            (r#"|~ "error|f.*""#, "", ""),
            (r#"!~ "error" != "warn" or "info""#, "!error, !warn|info", "0 1"),
            (r#"!~ "error.*5" !~ "(?i)warn""#, "!i:warn", "1"),
        ];
        for (query, expected, told) in table {
            let log = sextant_logql::parse_log_expr(&format!("{{a=\"b\"}} {query}")).unwrap();
            let shown = |any: &AnyText| {
                let signs = [(any.is_unwanted, "!"), (any.ignores_case, "i:")];
                let signs: String = signs.iter().filter(|(is, _)| *is).map(|(_, sign)| *sign).collect();
                signs + &any.texts.join("|")
            };
            let required = Required::new(&log.stages);
            let texts: Vec<String> = required.texts.iter().map(shown).collect();
            let stages: Vec<String> = required.told.iter().map(usize::to_string).collect();
            assert_eq!(
                (texts.join(", "), stages.join(" ")),
                (expected.to_owned(), told.to_owned()),
                "{query}"
            );
        }
    }
}
