//! Classes of ids: words of one alphabet and one length.
//!
//! Span ids and session tokens are as many as lines, and would fill a block's list of words, without which no rare word is found at
//! once. So the list has the first few of a class, and for the others the class: its sign, once for each byte. That counts as a word of
//! the row groups that have them. Each id still has its own hash.

use super::WORD_MAX;

/// Signs of alphabets. They are in no word, and before all words in order.
const DIGITS: u8 = b'%';
const HEX: u8 = b'#';
const CAPITALS: u8 = b'+';
const ASCII: u8 = b'*';

/// See the module's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct IdClass {
    sign: u8,
    /// [`WORD_MAX`] stands for longer ones too.
    length: usize,
}

impl IdClass {
    /// That of a word, where it looks like an id.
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
            // Words of a language, and names with a number, change seldom between small letters, capitals and digits.
            10.. if fits(CAPITALS, word) && changes() >= 3 => CAPITALS,
            10.. if fits(ASCII, word) && changes() >= 5 => ASCII,
            _ => return None,
        };
        Some(Self { sign, length: word.len().min(WORD_MAX) })
    }

    /// Those in a list of words.
    pub fn listed(list: &[u8]) -> impl Iterator<Item = Self> {
        super::listed(list).map_while(Self::named)
    }

    /// The class that an entry of the list stands for.
    fn named(entry: &[u8]) -> Option<Self> {
        let sign = *entry.first().filter(|sign| [DIGITS, HEX, CAPITALS, ASCII].contains(sign))?;
        Some(Self { sign, length: entry.len() })
    }

    /// Its entry in the list.
    pub fn name(self) -> Vec<u8> {
        vec![self.sign; self.length]
    }

    /// So many bytes of its ids are in the list. More of those that can have any word in them: the others cost every search a look.
    pub fn bytes_max(self) -> usize {
        if self.sign == ASCII { 512 << 10 } else { 64 << 10 }
    }

    /// Whether an id can have a word in it.
    pub fn may_contain(self, word: &[u8], ignores_case: bool) -> bool {
        word.len().min(WORD_MAX) <= self.length
            && (fits(self.sign, word) || ignores_case && fits(self.sign, &word.to_ascii_uppercase()))
    }

    /// Whether an id with a word in it is that word.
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
