//! Splits text into the terms of the word index. Lines and search strings are split alike, so a line that contains a string has
//! each of its terms, or one that extends it at the string's ends.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64;

use crate::masks::Masks;

/// Shorter words and ids are in most rows.
const WORD_MIN: usize = 3;
const ID_MIN: usize = 4;

/// From this length on, an id has a key for every substring of this length, so that parts of it are found too.
pub(super) const LONG_ID: usize = 16;
/// The bytes that such a key is made from.
const GRAM: usize = 8;

/// Kinds of characters.
const DIGIT: u8 = 1;
const HEX_LETTER: u8 = 2;
const LETTER: u8 = 4;
const UNDERSCORE: u8 = 8;
const NOT_ASCII: u8 = 16;
const ESCAPE: u8 = 32;

/// The ids of one length that have the same kinds of characters, or one escape sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Class {
    pub characters: u8,
    /// [`LONG_ID`] stands for all long ids, except those that are [`Self::WITHOUT_KEYS`]. An escape has its character here, in lowercase.
    pub length: u8,
}

impl Class {
    /// The length of ids for whose keys the index had no room.
    pub const WITHOUT_KEYS: u8 = LONG_ID as u8 + 1;

    /// The middle of an address. Like a long id, it has the same key within any longer text.
    pub const ADDRESS: Self = Self { characters: DIGIT, length: LONG_ID as u8 };

    /// Whether one of its ids may contain an id of another class, though it lacks that one's keys.
    pub fn may_extend(self, other: Self) -> bool {
        self.length > other.length && self.characters & other.characters == other.characters
    }
}

pub(super) enum Term {
    /// A run of letters, `_` and non-ASCII characters, unless it may be a part of a hexadecimal number.
    Word(Range<usize>),
    /// A run of ASCII letters, digits and `_` that has a digit.
    Id(Range<usize>, Class),
    /// A backslash with the character after it, because a search for a value includes its escaped forms.
    Escape(Class),
}

#[inline]
pub(super) fn each_term(text: &[u8], masks: &mut Masks, mut each: impl FnMut(Term)) {
    let is_word =
        |at: &Range<usize>| at.len() >= WORD_MIN && !text[at.clone()].iter().all(u8::is_ascii_hexdigit);
    let id = |at: Range<usize>, characters: u8| {
        let class = Class { characters, length: at.len().min(LONG_ID) as u8 };
        (at.len() >= ID_MIN && characters & DIGIT != 0).then_some(Term::Id(at, class))
    };
    masks.read(text);
    let mut start = masks.word(0);
    while start < text.len() {
        let at = start..masks.word_end(start);
        start = masks.word(at.end);
        if at.len() < WORD_MIN {
            continue;
        }
        if !masks.has_digit(at.start, at.end) {
            if is_word(&at) {
                each(Term::Word(at));
            }
            continue;
        }
        let all = characters(&text[at.clone()]);
        if all & !(DIGIT | HEX_LETTER) != 0 {
            runs(text, &at, u8::is_ascii_digit).filter(is_word).map(Term::Word).for_each(&mut each);
        }
        if all & NOT_ASCII != 0 {
            let ascii = runs(text, &at, |b| !b.is_ascii());
            ascii.filter_map(|run| id(run.clone(), characters(&text[run]))).for_each(&mut each);
        } else if let Some(id) = id(at, all) {
            each(id);
        }
    }
    for escaped in
        memchr::memchr_iter(b'\\', text).filter_map(|at| text.get(at + 1)).filter(|b| b.is_ascii_graphic())
    {
        each(Term::Escape(Class { characters: ESCAPE, length: escaped.to_ascii_lowercase() }));
    }
}

/// The parts of a range between the bytes that separate them.
fn runs(text: &[u8], at: &Range<usize>, separates: fn(&u8) -> bool) -> impl Iterator<Item = Range<usize>> {
    text[at.clone()].split(separates).scan(at.start, |start, run| {
        let at = *start..*start + run.len();
        *start = at.end + 1;
        Some(at)
    })
}

#[inline]
fn characters(text: &[u8]) -> u8 {
    const KINDS: [u8; 256] = {
        let (mut kinds, mut b) = ([NOT_ASCII; 256], 0);
        while b < 128 {
            kinds[b] = match b as u8 {
                b'0'..=b'9' => DIGIT,
                b'a'..=b'f' | b'A'..=b'F' => HEX_LETTER,
                b'_' => UNDERSCORE,
                _ => LETTER,
            };
            b += 1;
        }
        kinds
    };
    text.iter().fold(0, |all, &b| all | KINDS[usize::from(b)])
}

/// Passes on the keys of an id, which are the same in any case.
///
/// A short id has one. For each substring of [`LONG_ID`] bytes, a long one has the least hash of its grams. Neighbours mostly share
/// that, so 32 digits have four or five keys.
#[inline]
pub(super) fn each_key(id: &[u8], mut each: impl FnMut(u32)) {
    const LOWERCASE: u8 = 0x20;
    if id.len() < LONG_ID {
        let mut lower = [0; LONG_ID];
        lower[..id.len()].copy_from_slice(id);
        return each(xxh3_64(&lower.map(|b| b | LOWERCASE)) as u32);
    }
    let hash = |gram: &[u8; GRAM]| {
        u64::from_le_bytes(gram.map(|b| b | LOWERCASE)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    };
    let (mut window, mut last) = ([0; LONG_ID - GRAM + 1], None);
    for (at, gram) in id.array_windows().enumerate() {
        window[at % window.len()] = hash(gram);
        let least = window.into_iter().fold(u64::MAX, u64::min);
        if at + 1 >= window.len() && last.replace(least) != Some(least) {
            // The least of several hashes is not spread evenly.
            each(xxh3_64(&least.to_le_bytes()) as u32);
        }
    }
}
