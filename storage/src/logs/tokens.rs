//! What of a line's values can be looked up: words, numbers and ids, as 32-bit hashes with the pages they are in.
//!
//! Words of the templates need no index: there are few templates, and they are searched.

use hashbrown::HashSet;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{
    columns::{Column, Slot},
    encode::Values,
    sidecar::{WordList, Words, token},
};

/// The most bytes of words that are kept to search in them.
const WORDS_MAX: usize = 4 << 20;
/// Longer words are found by their beginning.
pub(crate) const WORD_MAX: usize = 128;

/// The hash of a word: letters, digits, `_` and characters beyond ASCII.
pub(crate) fn of_word(word: &[u8]) -> u32 {
    xxh3_64_with_seed(&word[..word.len().min(WORD_MAX)], 1) as u32
}

/// The hash of a number.
pub(crate) fn of_int(n: i64) -> u32 {
    xxh3_64_with_seed(&n.to_le_bytes(), 2) as u32
}

/// The hash of a 16-byte id.
pub(crate) fn of_id(id: &[u8]) -> u32 {
    xxh3_64_with_seed(id, 3) as u32
}

/// Whether a byte is part of a word.
#[inline]
pub(crate) fn is_word_byte(b: u8) -> bool {
    const IS_WORD: [bool; 256] = {
        let mut is_word = [false; 256];
        let mut b = 0;
        while b < 256 {
            is_word[b] = (b as u8).is_ascii_alphanumeric() || b as u8 == b'_' || b >= 0x80;
            b += 1;
        }
        is_word
    };
    IS_WORD[usize::from(b)]
}

/// The words of a text.
pub(crate) fn words(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|&b| !is_word_byte(b)).filter(|w| !w.is_empty())
}

/// Of what may be IPv4 addresses in a text, the two middle numbers with the dots around them. They count as words: each number alone is in
/// every row group. Any part of the text that has such a middle gives the same.
pub(crate) fn address_middles(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let next_dot = |dot: usize| {
        let digits = text[dot + 1..].iter().take(3).take_while(|b| b.is_ascii_digit()).count();
        Some(dot + 1 + digits).filter(|&at| digits > 0 && text.get(at) == Some(&b'.'))
    };
    (0..text.len())
        .filter(|&at| text[at] == b'.')
        .filter_map(move |dot| Some(&text[dot..=next_dot(next_dot(dot)?)?]))
}

/// A word with `0` for each run of digits.
pub(crate) fn shape_of(word: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(word.len());
    for &b in word {
        if !b.is_ascii_digit() {
            out.push(b);
        } else if out.last() != Some(&b'0') {
            out.push(b'0');
        }
    }
    out
}

/// How many hashes are remembered to pass over what just was.
const RECENT: usize = 1 << 12;

/// Collects tokens while a block is written.
#[derive(Debug)]
pub(crate) struct TokenCollector {
    /// As [`token`] gives them.
    entries: Vec<u64>,
    /// How many bits of each hash are known.
    hash_bits: u32,
    recent: Vec<u64>,
    words: HashSet<Box<[u8]>>,
    word_bytes: usize,
    list: WordList,
}

impl TokenCollector {
    pub fn new() -> Self {
        Self {
            entries: Vec::new(),
            hash_bits: 32,
            recent: vec![u64::MAX; RECENT],
            words: HashSet::new(),
            word_bytes: 0,
            list: WordList::All,
        }
    }

    fn add(&mut self, hash: u32, group: u32) {
        let entry = token(hash, group);
        let recent = &mut self.recent[hash as usize % RECENT];
        if *recent != entry {
            *recent = entry;
            self.entries.push(entry);
        }
    }

    /// Takes note of a column of row group `group`. `distinct` are positions among its texts or ids at which each different one is.
    pub fn collect(&mut self, column: &Column, distinct: &[u32], group: u32) {
        let values = column.values();
        let distinct = distinct.iter().map(|&i| values.bytes(i as usize..i as usize + 1));
        match (values, Slot::of_column(&column.name)) {
            (Values::Ids(_), _) => self.entries.extend(distinct.map(|id| token(of_id(id), group))),
            (Values::Texts(..), _) => distinct.for_each(|text| self.text(text, group)),
            (Values::Numbers(all), Some(Slot::ShortHex | Slot::Address)) => {
                all.iter().for_each(|&n| self.add(of_int(n), group))
            }
            // A number is looked for as a part of others, or in the one column of its field.
            _ => {}
        }
    }

    /// Puts what was noted of a row group in order.
    pub fn end_group(&mut self, group: u32) {
        let from = self.entries.iter().rposition(|entry| *entry as u32 != group).map_or(0, |i| i + 1);
        self.entries[from..].sort_unstable();
        let mut kept = from;
        for i in from..self.entries.len() {
            if i == from || self.entries[i] != self.entries[kept - 1] {
                self.entries[kept] = self.entries[i];
                kept += 1;
            }
        }
        self.entries.truncate(kept);
    }

    fn text(&mut self, text: &[u8], group: u32) {
        address_middles(text).for_each(|middle| self.add(of_word(middle), group));
        for word in words(text) {
            let hash = of_word(word);
            let before = self.entries.len();
            self.add(hash, group);
            // Long words with the same beginning have one hash.
            if self.entries.len() > before || word.len() > WORD_MAX {
                self.word(word);
            }
        }
    }

    /// Adds a word to the list.
    fn word(&mut self, word: &[u8]) {
        let shape;
        let word = match self.list {
            WordList::All => word,
            WordList::Shapes => {
                shape = shape_of(word);
                &shape[..]
            }
            WordList::Some => return,
        };
        if self.words.contains(word) {
            return;
        }
        self.word_bytes += word.len() + 1;
        self.words.insert(word.into());
        if self.word_bytes > WORDS_MAX {
            self.shorten();
        }
    }

    /// Makes the list shorter: first numbers go.
    fn shorten(&mut self) {
        let words = std::mem::take(&mut self.words);
        if self.list == WordList::All {
            self.list = WordList::Shapes;
            self.words = words.iter().map(|w| shape_of(w).into()).collect();
            self.word_bytes = self.words.iter().map(|w| w.len() + 1).sum();
        }
        if self.word_bytes > WORDS_MAX {
            self.list = WordList::Some;
            self.words.clear();
        }
    }

    /// Takes over what another table's index says; `group` gives a row group's new number, or none where its rows are written anew.
    pub fn copy(
        &mut self,
        entries: &[u64],
        hash_bits: u32,
        words: &Words,
        group: impl Fn(u32) -> Option<u32>,
    ) {
        let moved = |e: &u64| Some(e & !u64::from(u32::MAX) | u64::from(group(*e as u32)?));
        self.hash_bits = self.hash_bits.min(hash_bits);
        self.entries.extend(entries.iter().filter_map(moved));
        match words.list {
            WordList::All => {}
            WordList::Shapes if self.list == WordList::All => self.shorten(),
            WordList::Shapes => {}
            WordList::Some => self.list = WordList::Some,
        }
        words.text.split(|&b| b == b'\n').filter(|w| !w.is_empty()).for_each(|word| self.word(word));
    }

    /// The sorted entries, how many bits of their hashes are known, and the words.
    pub fn finish(mut self) -> (Vec<u64>, u32, Words) {
        // Stable: it takes the sorted runs of row groups as they are.
        self.entries.sort();
        self.entries.dedup();
        let mut words: Vec<_> = self.words.into_iter().collect();
        words.sort_unstable();
        let mut text = vec![b'\n'];
        if self.list != WordList::Some {
            for word in &words {
                text.extend_from_slice(word);
                text.push(b'\n');
            }
        }
        (self.entries, self.hash_bits, Words { list: self.list, text })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logs::columns::Columns;

    #[test]
    fn long_words_with_the_same_beginning_are_all_in_the_list() {
        let mut columns = Columns::new();
        let texts = ["a", "b"].map(|end| "x".repeat(WORD_MAX) + end);
        for (row, text) in [&texts[0], &texts[1], &texts[0]].into_iter().enumerate() {
            columns.push_text(columns.rest, row as u32, text.as_bytes());
        }
        let mut tokens = TokenCollector::new();
        tokens.collect(columns.get(columns.rest), &[0, 1], 0);
        let (entries, _, words) = tokens.finish();
        assert_eq!((entries.len(), words.text), (1, format!("\n{}\n{}\n", texts[0], texts[1]).into_bytes()));
    }
}
