//! Substring search, optionally case-insensitive.

use std::ops::Range;

use memchr::memmem::Finder;

use crate::value::{addresses_with, hex, int, uuid};

/// A search in any case lowers this many bytes at a time, or twice its string's. A regular expression takes longer to start than this takes
/// for a line.
const WINDOW_BYTES: usize = 512;

/// A compiled search string.
#[derive(Clone, Debug)]
pub(crate) struct TextFinder {
    text: String,
    /// With `ignores_case`, it finds the string in lower case.
    finder: Box<Finder<'static>>,
    ignores_case: bool,
}

impl TextFinder {
    /// With `ignores_case`, ASCII letters match case-insensitively.
    pub fn new(text: &str, ignores_case: bool) -> Self {
        let ignores_case = ignores_case && text.bytes().any(|b| b.is_ascii_alphabetic());
        let sought = if ignores_case { text.to_ascii_lowercase() } else { text.to_owned() };
        Self { text: text.to_owned(), finder: Box::new(Finder::new(&sought).into_owned()), ignores_case }
    }

    /// Returns the offset of the first match.
    #[inline]
    pub fn find(&self, within: &[u8]) -> Option<usize> {
        if self.ignores_case { self.find_in_any_case(within) } else { self.finder.find(within) }
    }

    fn find_in_any_case(&self, within: &[u8]) -> Option<usize> {
        let (mut short, mut long, mut start) = ([0; WINDOW_BYTES], Vec::new(), 0);
        while start + self.len() <= within.len() {
            let size = WINDOW_BYTES.max(2 * self.len()).min(within.len() - start);
            let window = short.get_mut(..size).unwrap_or_else(|| {
                long.resize(size, 0);
                &mut long
            });
            window.iter_mut().zip(&within[start..]).for_each(|(lower, b)| *lower = b.to_ascii_lowercase());
            if let Some(at) = self.finder.find(window) {
                return Some(start + at);
            }
            start += size + 1 - self.len();
        }
        None
    }

    /// Length of the search string in bytes.
    pub fn len(&self) -> usize {
        self.text.len()
    }

    fn is(&self, part: Option<&[u8]>) -> bool {
        let text = self.text.as_bytes();
        part.is_some_and(
            |part| if self.ignores_case { part.eq_ignore_ascii_case(text) } else { part == text },
        )
    }
}

/// A search string, or a fragment of one, to match against values.
#[derive(Clone, Debug)]
pub(crate) struct SoughtValue {
    finder: TextFinder,
    /// Whether a value must start with it.
    is_first: bool,
    /// Whether a value must end with it.
    is_last: bool,
    /// Set if the string is a whole ID.
    pub id: Option<[u8; 16]>,
    /// Set if the string may be part of an ID. A matching ID contains one of these byte sequences.
    id_bytes: Option<[Vec<u8>; 2]>,
    /// If a value must equal these digits, their stored forms as an integer, a decimal and a short ID. If the string is
    /// an IPv4 address, the addresses that contain it.
    pub numbers: Option<Vec<i64>>,
    /// No smaller number contains these digits in any format.
    least: i64,
    digits: Option<Digits>,
}

/// A string of digits, to find in numbers without printing them.
#[derive(Clone, Copy, Debug)]
struct Digits {
    decimal: u64,
    /// Ten to the power of the length.
    modulus: u64,
    hexadecimal: u64,
    mask: u64,
}

impl Digits {
    /// Fewer digits also fit in an address, and more do not fit in the mask.
    const LENGTHS: Range<usize> = 4..16;

    fn new(text: &str) -> Option<Self> {
        // Zeros alone may be padding.
        let (decimal, _) =
            int(text.as_bytes()).filter(|(n, _)| *n > 0 && Self::LENGTHS.contains(&text.len()))?;
        Some(Self {
            decimal: decimal.cast_unsigned(),
            modulus: 10_u64.pow(text.len() as u32),
            hexadecimal: u64::from_str_radix(text, 16).ok()?,
            mask: (1 << (4 * text.len())) - 1,
        })
    }

    #[inline]
    fn are_in(self, number: u64) -> bool {
        let mut rest = number;
        // Leading zeros may be padding, as for `0012` in `0.001234`, so a shorter rest can still match.
        while rest > self.decimal {
            if rest >= self.modulus && rest % self.modulus == self.decimal {
                return true;
            }
            rest /= 10;
        }
        let mut bits = number;
        while bits > self.hexadecimal {
            if bits & self.mask == self.hexadecimal {
                return true;
            }
            bits >>= 4;
        }
        rest == self.decimal || bits == self.hexadecimal
    }
}

impl SoughtValue {
    /// Creates a matcher for the fragment `share` of `text`. A value must start with the fragment unless it starts
    /// `text`, and end with it unless it ends `text`.
    pub fn new(text: &str, share: Range<usize>, ignores_case: bool) -> Self {
        // Fragments end on part boundaries, so they are valid UTF-8.
        let part = text.get(share.clone()).unwrap_or_default();
        let is_whole = share.start > 0 && share.end < text.len() && part.bytes().all(|b| b.is_ascii_digit());
        Self {
            numbers: if is_whole { stored_numbers(part) } else { addresses_with(part.as_bytes()) },
            finder: TextFinder::new(part, ignores_case),
            id_bytes: id_bytes(part),
            least: int(part.as_bytes()).map_or(0, |(n, _)| n),
            digits: Digits::new(part),
            is_first: share.start > 0,
            is_last: share.end < text.len(),
            id: hex(part.as_bytes()).or_else(|| uuid(part.as_bytes())),
        }
    }

    /// Whether a value matches.
    pub fn is_in(&self, value: &str) -> bool {
        let (value, length) = (value.as_bytes(), self.finder.len());
        match (self.is_first, self.is_last) {
            (false, false) => self.finder.find(value).is_some(),
            (true, false) => self.finder.is(value.get(..length)),
            (false, true) => self.finder.is(value.len().checked_sub(length).map(|from| &value[from..])),
            (true, true) => self.finder.is(Some(value)),
        }
    }

    /// Whether it may be part of a stored number, in any format.
    #[inline]
    pub fn may_be_in_number(&self, stored: i64) -> bool {
        match self.digits {
            Some(digits) => digits.are_in(stored.cast_unsigned()),
            None => stored >= self.least,
        }
    }

    /// Whether it may be part of any of the IDs.
    pub fn may_be_in_ids(&self, ids: &[[u8; 16]]) -> bool {
        let has = |bytes: &Vec<u8>| memchr::memmem::find(ids.as_flattened(), bytes).is_some();
        self.id_bytes.as_ref().is_some_and(|both| both.iter().any(has))
    }

    /// Whether it may occur in any of the concatenated strings.
    pub fn may_be_in(&self, texts: &str) -> bool {
        self.finder.find(texts.as_bytes()).is_some()
    }
}

/// Returns the whole bytes that hex digits encode, starting from the first digit and from the second.
fn id_bytes(text: &str) -> Option<[Vec<u8>; 2]> {
    let digits: Vec<u32> =
        text.chars().filter(|c| *c != '-').map(|c| c.to_digit(16)).collect::<Option<_>>()?;
    Some([0, 1].map(|from| {
        digits
            .get(from..)
            .unwrap_or_default()
            .as_chunks::<2>()
            .0
            .iter()
            .map(|two| (two[0] << 4 | two[1]) as u8)
            .collect()
    }))
}

/// Returns the forms in which numeric columns may store these digits.
fn stored_numbers(digits: &str) -> Option<Vec<i64>> {
    let number: i64 = digits.parse().ok()?;
    Some(vec![number, number.checked_mul(1_000_000)?, i64::from_str_radix(digits, 16).ok()?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_of_a_printed_number_is_in_the_number() {
        let has = |part: &str, n| SoughtValue::new(part, 0..part.len(), false).may_be_in_number(n);
        for n in (0..37).map(|power| 3_i64.pow(power)).chain([0, 7000, 0x1234_5678_9012]) {
            let decimal = format!("{}.{:06}", n / 1_000_000, n % 1_000_000);
            for text in [format!("{n:018}"), format!("{n:015x}"), decimal] {
                let mut parts =
                    (0..text.len()).flat_map(|from| (from + 1..=text.len()).map(move |to| from..to));
                assert!(parts.all(|part| has(&text[part], n)), "{text}");
            }
        }
        assert!(!has("81212786", 81_212_787) && !has("2127", 81_213_786));
    }

    #[test]
    fn a_string_in_any_case_is_found_at_every_offset() {
        let long = "Ab".repeat(WINDOW_BYTES) + "É";
        for text in ["x", "TimeOut É", &long[long.len() - WINDOW_BYTES / 2..], &long] {
            let finder = TextFinder::new(text, true);
            for before in (0..3).chain(WINDOW_BYTES / 2 - 3..2 * WINDOW_BYTES + 9) {
                let line = "aB".repeat(before)[before..].to_owned() + &text.to_ascii_uppercase();
                assert_eq!(finder.find(line.as_bytes()), Some(before), "{text} after {before}");
                assert_eq!(finder.find(&line.as_bytes()[..line.len() - 1]), None);
            }
        }
    }

    #[test]
    fn every_part_of_an_id_is_in_its_bytes() {
        let text = "0af76519-16cd-43dd-8448-eb211c80319c";
        let has = |part: &str| {
            SoughtValue::new(part, 0..part.len(), false).may_be_in_ids(&[uuid(text.as_bytes()).unwrap()])
        };
        assert!((0..36).all(|from| (from + 1..=36).all(|to| has(&text[from..to]))));
        assert!(!has("eb311c") && !has("zebra"));
    }

    #[test]
    fn a_share_is_at_the_values_end_where_the_text_goes_on() {
        let text = "Card ends ";
        let has = |share: Range<usize>, ignores_case, value| {
            SoughtValue::new(text, share, ignores_case).is_in(value)
        };
        assert!(has(0..4, false, "my Card") && !has(0..4, false, "my Cards") && !has(0..4, false, "my card"));
        assert!(has(5..10, false, "ends now") && !has(5..10, false, "it ends now"));
        assert!(has(5..9, false, "ends") && !has(5..9, false, "ends ") && !has(5..9, false, "end"));
        let numbers = |text: &str| SoughtValue::new(text, 1..text.len() - 1, false).numbers;
        assert_eq!(numbers(" 0500 "), Some(vec![500, 500_000_000, 0x500]));
        assert!(numbers(" 5x ").is_none() && numbers(&"9".repeat(20)).is_none());
        assert!(has(0..4, true, "my cARD") && has(5..9, true, "ENDS") && has(0..10, true, "a CARD ENDS b"));
    }
}
