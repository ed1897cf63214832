//! ID classes: words with the same alphabet and length.
//!
//! Span IDs and session tokens are as numerous as lines and would fill a block's word list, which is needed to find
//! rare words quickly. The list therefore holds only the first few IDs of a class. The rest are represented by the
//! class name: its marker, repeated once per byte. The name is indexed as a word of the row groups that contain those
//! IDs. Each ID still has its own hash.

use super::WORD_MAX;

/// Alphabet markers. They occur in no word and sort before all words.
const DIGITS: u8 = b'%';
const HEX: u8 = b'#';
const CAPITALS: u8 = b'+';
const ASCII: u8 = b'*';

/// A class of ID-like words with the same alphabet and length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct IdClass {
    sign: u8,
    /// [`WORD_MAX`] also covers longer words.
    length: usize,
}

impl IdClass {
    /// Returns the class of a word, if it looks like an ID.
    pub fn of(word: &[u8]) -> Option<Self> {
        let changes = || {
            word.windows(2)
                .filter(|w| {
                    w[0].is_ascii_lowercase() != w[1].is_ascii_lowercase()
                        || w[0].is_ascii_digit() != w[1].is_ascii_digit()
                })
                .count()
        };
        let sign = match word.len() {
            5.. if fits(DIGITS, word) => DIGITS,
            6.. if fits(HEX, word) => HEX,
            // Natural words and numbered names rarely switch between lowercase, uppercase and digits.
            10.. if fits(CAPITALS, word) && changes() >= 3 => CAPITALS,
            10.. if fits(ASCII, word) && changes() >= 5 => ASCII,
            _ => return None,
        };
        Some(Self { sign, length: word.len().min(WORD_MAX) })
    }

    /// Returns the classes in a word list.
    pub fn listed(list: &[u8]) -> impl Iterator<Item = Self> {
        super::listed(list).map_while(Self::named)
    }

    /// The class that an entry of the list stands for.
    fn named(entry: &[u8]) -> Option<Self> {
        let sign = *entry.first().filter(|sign| [DIGITS, HEX, CAPITALS, ASCII].contains(sign))?;
        Some(Self { sign, length: entry.len() })
    }

    /// Returns the class's entry in the word list.
    pub fn name(self) -> Vec<u8> {
        vec![self.sign; self.length]
    }

    /// The class's quota in the word list, in bytes. It is larger for classes that can contain any word, because their
    /// unlisted IDs slow down every search.
    pub fn bytes_max(self) -> usize {
        if self.sign == ASCII { 512 << 10 } else { 64 << 10 }
    }

    /// Whether an ID of this class can contain `word`.
    pub fn may_contain(self, word: &[u8], ignores_case: bool) -> bool {
        word.len().min(WORD_MAX) <= self.length
            && (fits(self.sign, word) || ignores_case && fits(self.sign, &word.to_ascii_uppercase()))
    }

    /// Whether an ID of this class that contains `word` must equal it.
    pub fn is_as_long_as(self, word: &[u8]) -> bool {
        word.len() == self.length && self.length < WORD_MAX
    }
}

fn fits(sign: u8, word: &[u8]) -> bool {
    match sign {
        DIGITS => word.iter().all(u8::is_ascii_digit),
        HEX => word.iter().all(|b| b.is_ascii_hexdigit() || b.eq_ignore_ascii_case(&b'x')),
        CAPITALS => word.iter().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit()),
        _ => word.is_ascii(),
    }
}
