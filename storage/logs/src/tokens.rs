//! Indexes the words, numbers and IDs in line values as 32-bit hashes with the row groups that contain them.
//!
//! Words in templates are not indexed, because there are few templates and they are searched directly.

mod class;

use hashbrown::{HashMap, HashSet};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

pub(crate) use self::class::IdClass;
use super::{
    columns::{Column, Slot},
    encode::Values,
    masks::Masks,
    sidecar::{WordList, Words, token},
};

/// Maximum size of the word list for substring search, in bytes.
const WORDS_MAX: usize = 4 << 20;
/// Longer words are indexed by their prefix.
pub(crate) const WORD_MAX: usize = 128;

/// Hashes a word, which consists of letters, digits, `_` and non-ASCII characters.
pub(crate) fn of_word(word: &[u8]) -> u32 {
    wide_hash(word) as u32
}

#[inline]
fn wide_hash(word: &[u8]) -> u64 {
    xxh3_64_with_seed(&word[..word.len().min(WORD_MAX)], 1)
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

/// Splits a string into words.
pub(crate) fn words(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|&b| !is_word_byte(b)).filter(|w| !w.is_empty())
}

/// Returns the two middle octets, with their surrounding dots, of each possible IPv4 address in `text`. They are
/// indexed as words, because a single octet occurs in every row group. Any substring that contains them yields the same
/// token.
pub(crate) fn address_middles(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let next_dot = |dot: usize| {
        let digits = text[dot + 1..].iter().take(3).take_while(|b| b.is_ascii_digit()).count();
        Some(dot + 1 + digits).filter(|&at| digits > 0 && text.get(at) == Some(&b'.'))
    };
    memchr::memchr_iter(b'.', text).filter_map(move |dot| Some(&text[dot..=next_dot(next_dot(dot)?)?]))
}

/// Replaces each run of digits in a word with `0`.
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

/// Returns the entries of a word list.
fn listed(list: &[u8]) -> impl Iterator<Item = &[u8]> {
    list.split(|&b| b == b'\n').filter(|word| !word.is_empty())
}

/// Number of recent hashes remembered to skip repeats.
const RECENT: usize = 1 << 12;

/// Collects tokens while a block is written.
#[derive(Debug)]
pub(crate) struct TokenCollector {
    /// Entries in [`token`] form.
    entries: Vec<u64>,
    /// The number of valid bits per hash.
    hash_bits: u32,
    recent: Vec<u64>,
    /// The word list, newline-terminated, and the words' hashes.
    words: Vec<u8>,
    listed: HashSet<u64>,
    list: WordList,
    classes: HashMap<IdClass, Ids>,
    masks: Masks,
    /// Whether every word in mixed case also has the hash of its lowercase form. Copied row groups may lack those.
    pub is_folded: bool,
}

/// Statistics for one ID class.
#[derive(Debug, Default)]
struct Ids {
    /// Total size of its IDs in the word list.
    bytes: usize,
    /// The last row group with unlisted IDs.
    group: Option<u32>,
}

impl TokenCollector {
    pub fn new() -> Self {
        Self {
            entries: Vec::new(),
            hash_bits: 32,
            recent: vec![u64::MAX; RECENT],
            words: Vec::new(),
            listed: HashSet::new(),
            list: WordList::All,
            classes: HashMap::new(),
            masks: Masks::default(),
            is_folded: true,
        }
    }

    /// Makes room for entries at once, because a growing buffer can use up to three times its size.
    pub fn reserve(&mut self, entries: usize) {
        self.entries.reserve(entries);
    }

    /// Bytes of the collected hashes.
    pub fn memory(&self) -> usize {
        size_of_val(&self.entries[..])
    }

    /// Records the lower half of a hash. Returns `false` if the full hash was just recorded.
    #[inline]
    fn add(&mut self, hash: u64, group: u32) -> bool {
        let both = hash ^ u64::from(group) << 32;
        let is_new = std::mem::replace(&mut self.recent[hash as usize % RECENT], both) != both;
        if is_new {
            self.entries.push(token(hash as u32, group));
        }
        is_new
    }

    /// Indexes a column of row group `group`. `distinct` holds one position for each distinct string or ID.
    pub fn collect(&mut self, column: &Column, distinct: &[u32], group: u32) {
        let values = column.values();
        let distinct = distinct.iter().map(|&i| values.bytes(i as usize..i as usize + 1));
        match (values, Slot::of_column(&column.name)) {
            (Values::Ids(_), _) => self.entries.extend(distinct.map(|id| token(of_id(id), group))),
            (Values::Texts(..), _) => distinct.for_each(|text| self.text(text, group)),
            (Values::Numbers(all), Some(Slot::ShortHex | Slot::Address)) => {
                all.iter().for_each(|&n| _ = self.add(of_int(n).into(), group))
            }
            // Other numbers are not indexed: they are searched as substrings, or in their field's column.
            _ => {}
        }
    }

    /// Sorts and deduplicates the entries of a row group.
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
        address_middles(text).for_each(|middle| _ = self.add(wide_hash(middle), group));
        self.masks.read(text);
        let mut start = self.masks.word(0);
        while start < text.len() {
            let end = self.masks.word_end(start);
            let word = &text[start..end];
            // Long words with the same prefix share a hash.
            if self.add(wide_hash(word), group) || word.len() >= WORD_MAX {
                self.word_or_class(word, &[group]);
                self.fold(word, group);
            }
            start = self.masks.word(end);
        }
    }

    /// Indexes a word in mixed case in lowercase too, so that two lookups find a word in any case.
    fn fold(&mut self, word: &[u8], group: u32) {
        let word = &word[..word.len().min(WORD_MAX)];
        if word.iter().any(u8::is_ascii_uppercase) && word.iter().any(u8::is_ascii_lowercase) {
            let lower = &mut [0; WORD_MAX][..word.len()];
            lower.copy_from_slice(word);
            lower.make_ascii_lowercase();
            // `add` would make the lowercase word itself seem listed already.
            self.entries.push(token(of_word(lower), group));
        }
    }

    /// Adds a word that `groups` may contain to the list. For an ID whose class has used up its quota, adds the class
    /// instead.
    fn word_or_class(&mut self, word: &[u8], groups: &[u32]) {
        if self.listed.contains(&xxh3_64(word)) {
            return;
        }
        let Some(class) = IdClass::of(word) else { return self.word(word) };
        let ids = self.classes.entry(class).or_default();
        if ids.bytes < class.bytes_max() {
            ids.bytes += word.len();
            self.word(word);
        } else if std::mem::replace(&mut ids.group, groups.last().copied()) != groups.last().copied() {
            let name = class.name();
            self.entries.extend(groups.iter().map(|&group| token(of_word(&name), group)));
            self.word(&name);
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
        if self.listed.insert(xxh3_64(word)) {
            self.words.extend_from_slice(word);
            self.words.push(b'\n');
        }
        if self.words.len() > WORDS_MAX {
            self.shorten();
        }
    }

    /// Shrinks the list: first by replacing numbers with `0`, then by dropping it.
    fn shorten(&mut self) {
        self.list = if self.list == WordList::All { WordList::Shapes } else { WordList::Some };
        self.listed.clear();
        listed(&std::mem::take(&mut self.words)).for_each(|word| self.word(word));
    }

    /// Imports another table's index. `groups` holds each row group's new index, or `None` if its rows are rewritten.
    pub fn copy(&mut self, entries: &[u64], hash_bits: u32, words: &Words, groups: &[Option<u32>]) {
        let moved = |e: &u64| Some(e & !u64::from(u32::MAX) | u64::from((*groups.get(*e as u32 as usize)?)?));
        self.hash_bits = self.hash_bits.min(hash_bits);
        self.entries.extend(entries.iter().filter_map(moved));
        match words.list {
            WordList::All => {}
            WordList::Shapes if self.list == WordList::All => self.shorten(),
            WordList::Shapes => {}
            WordList::Some => self.list = WordList::Some,
        }
        let groups: Vec<u32> = groups.iter().flatten().copied().collect();
        for word in listed(&words.text) {
            // A shape is shorter than its words.
            if words.list == WordList::All { self.word_or_class(word, &groups) } else { self.word(word) }
        }
    }

    /// Returns the sorted entries, the number of valid hash bits, and the word list.
    pub fn finish(mut self) -> (Vec<u64>, u32, Words) {
        self.entries.sort_unstable();
        self.entries.dedup();
        let mut words: Vec<_> = listed(&self.words).collect();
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
    use crate::columns::Columns;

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
