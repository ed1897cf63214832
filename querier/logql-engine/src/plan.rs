//! What a pipeline says of the lines that it can keep, before any is read.

use regex_syntax::hir::{Class, Hir, HirKind};
use sextant_logql::{LineFilterOp, LineTerm, Stage};
use sextant_storage::AnyText;

/// Bytes of a text that is worth looking for in an index.
const TEXT_MIN: usize = 3;
/// More texts of which a line must have one are not looked for.
const TEXTS_MAX: usize = 16;

/// What is looked for before any line is read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Required {
    /// What every line has that the stages keep, one text of each list, or has not.
    pub texts: Vec<AnyText>,
    /// The stages, by position, that keep the very lines with some of these. They come before all that change the text.
    pub told: Vec<usize>,
}

impl Required {
    /// Texts of `|=` and `!=`, and what an expression of `|~` cannot match without. Stages after one that changes the text say nothing of it.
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

    /// The stages without those that are told.
    pub fn rest(&self, stages: &[Stage]) -> Vec<Stage> {
        stages.iter().enumerate().filter(|(i, _)| !self.told.contains(i)).map(|(_, s)| s.clone()).collect()
    }
}

/// What every line has in which a regular expression finds a match: one text of each list.
pub fn texts_of_regex(pattern: &str) -> Vec<AnyText> {
    let (lists, _) = of_filter(&[LineTerm::Text(pattern.to_owned())], LineFilterOp::Matches);
    lists.into_iter().filter(is_worth_it).collect()
}

/// What a filter says of the lines that it keeps, and whether that is all it does.
fn of_filter(terms: &[LineTerm], op: LineFilterOp) -> (Vec<AnyText>, bool) {
    let is_unwanted = matches!(op, LineFilterOp::NotContains | LineFilterOp::NotMatches);
    let of_term = |term: &LineTerm| -> (Vec<AnyText>, bool) {
        match (term, op) {
            (LineTerm::Text(text), LineFilterOp::Contains | LineFilterOp::NotContains) => {
                (vec![AnyText::from(text.as_str())], true)
            }
            // There is one way to write such an address; it may be the beginning of another.
            (LineTerm::Ip(text), LineFilterOp::Contains) if text.parse::<std::net::Ipv4Addr>().is_ok() => {
                (vec![AnyText::from(text.as_str())], false)
            }
            // What this parser does not know, the other one may: then nothing is known of the lines.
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
            // Where one ignores case and another does not, more lines have them than the filter keeps.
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

/// Shorter texts are in most lines.
fn is_worth_it(any: &AnyText) -> bool {
    !any.texts.is_empty()
        && any.texts.len() <= TEXTS_MAX
        && any.texts.iter().all(|text| text.len() >= TEXT_MIN)
}

/// What a line has where one of several cases holds, each with its own lists: for each case the list with the longest texts.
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

/// The texts that an expression is nothing but a choice of.
fn texts_of(hir: &Hir) -> Option<AnyText> {
    let mut runs = vec![Run::default()];
    add_texts(hir, &mut runs)?;
    let ignores_case = runs.iter().any(|run| run.ignores_case);
    if ignores_case && runs.iter().any(|run| run.has_letters) {
        return None;
    }
    Some(AnyText { texts: runs.into_iter().map(|run| run.text).collect(), ignores_case, is_unwanted: false })
}

/// Appends each text that an expression matches to each of some others.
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

/// What a match of an expression must have.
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

/// Letters that follow each other in an expression.
#[derive(Clone, Default)]
struct Run {
    text: String,
    /// Whether some letters may be in either case.
    ignores_case: bool,
    /// Whether there are letters in one case only.
    has_letters: bool,
}

impl Run {
    /// Whether a part is a text or one letter in both cases; then it is added.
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
                // An s and a k have a third case; a search knows of it.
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

/// Whether the stages keep every line as it is.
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
