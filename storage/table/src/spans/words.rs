//! Collects the words of a row group's values, so that a search finds an id without the name of its attribute.

use std::fmt::Write;

use hashbrown::HashMap;
use sextant_tables::attributes::{self, Value};

use super::{GROUP_ROWS, PageSet};
use crate::index::Term;

/// This keeps the table within 9 MiB. A row group with more words is searched without the index.
const WORDS_MAX: usize = 7 * GROUP_ROWS - 1;
/// A search that ignores case takes these for `s` and `k`.
const FOLDED_TO_ASCII: [char; 2] = ['\u{17f}', '\u{212a}'];

#[derive(Default)]
pub(super) struct Words {
    terms: HashMap<Term, PageSet>,
    /// The pages that have words which `terms` lacks.
    incomplete: PageSet,
    digits: String,
}

impl Words {
    pub fn text(&mut self, text: &str, pages: PageSet) {
        if !text.is_ascii() && text.contains(FOLDED_TO_ASCII) {
            self.incomplete |= pages;
        }
        let words = text.as_bytes().split(|b| !b.is_ascii_alphanumeric() && *b != b'_');
        for term in words.filter_map(Term::word) {
            if self.terms.len() >= WORDS_MAX {
                self.incomplete = PageSet::MAX;
                return;
            }
            *self.terms.entry(term).or_default() |= pages;
        }
    }

    /// Adds the values of a set of attributes, as TraceQL's `.*` reads them.
    pub fn set(&mut self, set: &[u8], pages: PageSet) {
        for (_, value) in attributes::iter(set) {
            match value.elements() {
                Some(elements) => elements.for_each(|element| self.value(element, pages)),
                None => self.value(value, pages),
            }
        }
    }

    fn value(&mut self, value: Value<'_>, pages: PageSet) {
        let Value::Int(number) = value else { return self.text(&value.text(), pages) };
        let mut digits = std::mem::take(&mut self.digits);
        digits.clear();
        // Writing to a string does not fail.
        let _ = write!(digits, "{number}");
        self.text(&digits, pages);
        self.digits = digits;
    }

    /// The words and markers of the complete pages among `all`.
    pub fn finish(self, all: PageSet) -> impl Iterator<Item = (Term, PageSet)> {
        let complete = all & !self.incomplete;
        let words = self.terms.into_iter().map(move |(term, pages)| (term, pages & complete));
        words.chain(Term::word_markers().map(move |marker| (marker, complete)))
    }
}
