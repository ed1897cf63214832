//! Derives from a regex what every match contains, so that most data is ruled out much faster than the regex could.
//!
//! A clue lies wholly within a field's name or value, and JSON does not escape it, unless as `\u`. So it can be searched for in an encoded
//! request, before any field is split or joined.

use std::{cmp::Reverse, sync::LazyLock};

use memchr::memmem::Finder;
use regex::bytes::Regex;
use regex_syntax::hir::{Class, Hir, HirKind};

/// These bound the size of a compiled clue.
const WORD_CHARS_MAX: usize = 12;
const ALTERNATIVES_MAX: usize = 32;
const NEIGHBOURS_MAX: usize = 3;
/// A letter in any case: `k` and `s` have a third form.
const CASES_MAX: usize = 3;
/// The hexadecimal digits in both cases, and two separators. Long runs of a larger alphabet are usual in text.
const RARE_ALPHABET_MAX: u32 = 24;
/// The rarity of one given character, where one of a rare alphabet has 4, and one of any other 1.
const CHAR_RARITY: usize = 16;

/// A bit for each ASCII character. That of DEL also stands for all beyond.
type Alphabet = u128;

const fn alphabet_of(chars: &[u8]) -> Alphabet {
    match chars {
        [] => 0,
        [first, rest @ ..] => 1 << (if first.is_ascii() { *first } else { 127 }) | alphabet_of(rest),
    }
}

const LETTERS: Alphabet = ((1 << 26) - 1) << b'a' | ((1 << 26) - 1) << b'A';
const ESCAPED: Alphabet = alphabet_of(b"\"\\/&<>'\x7f") | ((1 << b' ') - 1);
const SEPARATORS: Alphabet = alphabet_of(b"=:\"");
/// What [`crate::field::each_form`] adds to a name and a value, or replaces in them.
const ADDED: Alphabet = SEPARATORS | alphabet_of(b" ._`");

/// What the syntax of a regex tells.
#[derive(Debug, Default)]
pub(crate) struct Clues {
    /// Whether it spells out a letter, and can match what separates a name from a value.
    pub names_field: bool,
    pub spells_letter: bool,
    pub has_anchor: bool,
    /// Whether every match is at the start or the end of the text.
    pub is_anchored: bool,
    /// A match contains one of them. Empty if nothing is known.
    searches: Vec<Search>,
    /// A match also contains all of these. Many spans have the `client` of `client_secret`, but not its other word.
    neighbours: Vec<Finder<'static>>,
}

#[derive(Debug)]
enum Search {
    Word(Box<Finder<'static>>),
    Words(Regex),
    Run { is_member: Box<[bool; 256]>, bytes: usize },
}

/// Alternatives, with the rarity of the most usual one.
#[derive(Default)]
struct Candidate {
    words: Vec<Hir>,
    runs: Vec<(Alphabet, usize)>,
    rarity: usize,
    /// Other words of the literal that the only alternative is from.
    neighbours: Vec<Vec<u8>>,
}

impl Clues {
    /// `pattern` has the syntax of the crate `regex`.
    pub(crate) fn of(pattern: &str) -> Self {
        let Ok(hir) = regex_syntax::parse(pattern) else { return Self::default() };
        let names_field = alphabet(&hir) & SEPARATORS != 0 && spells_letter(&hir);
        let best = candidate(&hir, if names_field { ESCAPED | ADDED } else { ESCAPED });
        let properties = hir.properties();
        Self {
            names_field,
            spells_letter: spells_letter(&hir),
            has_anchor: properties.look_set().contains_anchor(),
            is_anchored: properties.look_set_prefix().union(properties.look_set_suffix()).contains_anchor(),
            neighbours: best.neighbours.iter().map(|word| Finder::new(word).into_owned()).collect(),
            searches: best.compile().unwrap_or_default(),
        }
    }

    /// Rules out more than [`Self::are_in`], but the parts must together hold both the name and the value of a field.
    pub(crate) fn are_all_in(&self, parts: &[&[u8]]) -> bool {
        parts.iter().any(|part| self.are_in(part))
            && self.neighbours.iter().all(|word| parts.iter().any(|part| word.find(part).is_some()))
    }

    pub(crate) fn are_in(&self, text: &[u8]) -> bool {
        self.searches.is_empty()
            || self.searches.iter().any(|search| match search {
                Search::Word(word) => word.find(text).is_some(),
                Search::Words(words) => words.is_match(text),
                Search::Run { is_member, bytes } => has_run(text, is_member, *bytes),
            })
    }
}

/// Whether JSON's escapes may hide a clue in the text.
pub(crate) fn is_obscured(text: &[u8]) -> bool {
    static ESCAPE: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(r"\u"));
    ESCAPE.find_iter(text).any(|at| {
        let code =
            text.get(at + 2..at + 6).and_then(|hex| u8::from_str_radix(str::from_utf8(hex).ok()?, 16).ok());
        code.is_some_and(|code| alphabet_of(&[code]) & ESCAPED == 0)
    })
}

/// Reads each window from its end, and so skips most of the text.
fn has_run(mut text: &[u8], is_member: &[bool; 256], bytes: usize) -> bool {
    while let Some(window) = text.get(..bytes) {
        match window.iter().rposition(|byte| !is_member[usize::from(*byte)]) {
            Some(at) => text = &text[at + 1..],
            None => return true,
        }
    }
    false
}

impl Candidate {
    fn compile(self) -> Option<Vec<Search>> {
        let mut searches = Vec::new();
        if !self.words.is_empty() {
            let words = Hir::alternation(self.words);
            searches.push(match words.kind() {
                HirKind::Literal(word) => Search::Word(Box::new(Finder::new(&word.0).into_owned())),
                _ => Search::Words(Regex::new(&words.to_string()).ok()?),
            });
        }
        for (alphabet, bytes) in self.runs {
            let is_member = Box::new(std::array::from_fn(|byte| alphabet & alphabet_of(&[byte as u8]) != 0));
            searches.push(Search::Run { is_member, bytes });
        }
        Some(searches)
    }

    fn improve(&mut self, other: Self) {
        if other.rarity > self.rarity && other.words.len() + other.runs.len() <= ALTERNATIVES_MAX {
            *self = other;
        }
    }
}

/// The rarest clue without `unusable` characters. The parser has limited the depth.
fn candidate(hir: &Hir, unusable: Alphabet) -> Candidate {
    let mut best = Candidate::default();
    let own = alphabet(hir);
    if let Some(bytes) = hir.properties().minimum_len().filter(|_| own & unusable == 0) {
        let rarity =
            bytes.min(4 * WORD_CHARS_MAX - 1) * if own.count_ones() <= RARE_ALPHABET_MAX { 4 } else { 1 };
        best.improve(Candidate { runs: vec![(own, bytes)], rarity, ..Candidate::default() });
    }
    match hir.kind() {
        HirKind::Capture(group) => best.improve(candidate(&group.sub, unusable)),
        HirKind::Repetition(repeated) if repeated.min > 0 => best.improve(candidate(&repeated.sub, unusable)),
        HirKind::Alternation(branches) => {
            let mut all = Candidate { rarity: usize::MAX, ..Candidate::default() };
            for branch in branches {
                let one = candidate(branch, unusable);
                all.words.extend(one.words);
                all.runs.extend(one.runs);
                all.rarity = all.rarity.min(one.rarity);
            }
            best.improve(all);
        }
        HirKind::Literal(literal) => {
            let words =
                literal.0.split(|byte| alphabet_of(&[*byte]) & unusable != 0).filter(|word| !word.is_empty());
            let mut words = Vec::from_iter(words.map(|word| &word[..word.len().min(WORD_CHARS_MAX)]));
            words.sort_by_key(|word| Reverse(word.len()));
            if let [longest, others @ ..] = &words[..] {
                let neighbours = others.iter().take(NEIGHBOURS_MAX).map(|word| word.to_vec()).collect();
                best.improve(Candidate { neighbours, ..of_word(Hir::literal(*longest), longest.len()) });
            }
        }
        HirKind::Concat(parts) => {
            for word in parts.split(|part| !is_letter(part) || alphabet(part) & LETTERS == 0) {
                let word = &word[..word.len().min(WORD_CHARS_MAX)];
                best.improve(of_word(Hir::concat(word.to_vec()), word.len()));
            }
            for part in parts {
                best.improve(candidate(part, unusable));
            }
        }
        _ => {}
    }
    best
}

fn of_word(word: Hir, chars: usize) -> Candidate {
    Candidate { words: vec![word], rarity: chars * CHAR_RARITY, ..Candidate::default() }
}

/// Whether it is a class such as `[Pp]`.
fn is_letter(hir: &Hir) -> bool {
    let HirKind::Class(Class::Unicode(class)) = hir.kind() else { return false };
    class.ranges().len() <= CASES_MAX
        && class.iter().all(|range| range.start() == range.end() && range.start().is_alphabetic())
}

fn spells_letter(hir: &Hir) -> bool {
    match hir.kind() {
        HirKind::Literal(literal) => alphabet(hir) & LETTERS != 0 || !literal.0.is_ascii(),
        kind => is_letter(hir) || kind.subs().iter().any(spells_letter),
    }
}

/// The characters that a match can have.
fn alphabet(hir: &Hir) -> Alphabet {
    let between =
        |first: u32, last: u32| Alphabet::MAX << first.min(127) & Alphabet::MAX >> (127 - last.min(127));
    match hir.kind() {
        HirKind::Literal(literal) => literal.0.iter().fold(0, |all, byte| all | alphabet_of(&[*byte])),
        HirKind::Class(Class::Unicode(class)) => {
            class.iter().fold(0, |all, range| all | between(range.start().into(), range.end().into()))
        }
        HirKind::Class(Class::Bytes(class)) => {
            class.iter().fold(0, |all, range| all | between(range.start().into(), range.end().into()))
        }
        kind => kind.subs().iter().fold(0, |all, part| all | alphabet(part)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use sextant_model::search_regex;

    use super::*;
    use crate::field::each_form;

    #[test]
    fn whatever_matches_has_a_clue_in_its_json() {
        let parts = [
            "",
            "ab",
            "(?i:Ks)",
            r"\d{2}",
            "a?",
            "(b|1+)",
            "=",
            r#""?: ?"?"#,
            r"\S+",
            "[a_.]{2}",
            "/",
            r"\b",
            "(é|ab)",
            "ab=12",
        ];
        let pieces = ["", "ab", "k\u{17f}", "12", "a.a", "/", "\"", "é", "b=1"];
        for n in (0..parts.len().pow(3)).step_by(5) {
            let pattern = [0, 1, 2].map(|at| parts[n / parts.len().pow(at) % parts.len()]).concat();
            let regex = search_regex(&pattern).unwrap();
            let clues = Clues::of(regex.as_str());
            for m in (n % 4..pieces.len().pow(3)).step_by(4) {
                let [name, first, second] =
                    [0, 1, 2].map(|at| pieces[m / pieces.len().pow(at) % pieces.len()]);
                let value = [first, second].concat();
                let mut matches = regex.is_match(&value);
                if clues.names_field {
                    each_form(name, &value, &mut |form, _| matches |= regex.is_match(form));
                }
                let sent = format!("{}\n{}", json!(name), json!(value)).replace('/', r"\/");
                assert!(!matches || clues.are_all_in(&[sent.as_bytes()]), "{pattern} {sent}");
            }
        }
    }

    #[test]
    fn usual_masks_rule_out_a_usual_line() {
        let line = r#"{"ts":"2024-05-01T12:00:00.123Z","level":"info","msg":"request served","path":"/orders/123456"}"#;
        for pattern in [
            r#"(password"?\s*[=:]\s*"?)[^"\s,]+"#,
            r"(?i)(secret|token|api_key)=\S+",
            r"(?i)bearer\s+\S+",
            r"\b[0-9a-f]{32}\b",
            r"\b(?:\d[ -]?){13,16}\b",
            r"\d{3}-\d{2}-\d{4}",
            r"[\w.+-]+@[\w.-]+\.\w+",
            r"\d+\.\d+\.\d+\.\d+",
            "AKIA[0-9A-Z]{16}",
            r"request_token=\S+",
        ] {
            assert!(
                !Clues::of(search_regex(pattern).unwrap().as_str()).are_all_in(&[line.as_bytes()]),
                "{pattern}"
            );
        }
    }
}
