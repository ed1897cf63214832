//! Detects words in free text that are names of things rather than part of the fixed message.
//!
//! In `slow query on table lamp took 12ms`, the program logs `table … took` for many tables. A fixed word is always the
//! same between the same neighbours, so a position that has seen many different words holds a value. Each new
//! template's words are recorded here, so a name costs a few templates rather than one per distinct value.

use std::ops::Range;

use hashbrown::{HashMap, HashSet};

use crate::masks::Masks;

/// A position holds names once this many distinct words were seen there.
const NAMES_MIN: usize = 8;
/// Maximum number of tracked positions.
const PLACES_MAX: usize = 1 << 18;

/// Stands in for a value when hashing a word's neighbours.
pub(super) const VALUE: u32 = 1;

/// A word of free text, with a hash of the two preceding words or values.
#[derive(Clone, Copy, Debug)]
pub(super) struct Word {
    pub before: u32,
    pub start: u32,
    pub end: u32,
}

impl Word {
    fn range(self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}

/// Learns which positions in free text hold names.
#[derive(Debug)]
pub(super) struct Names {
    /// The words seen at each position that is below the threshold. A position is identified by its neighbours.
    seen: HashMap<u32, Vec<u32>>,
    /// Positions that hold names.
    names: HashSet<u32>,
    /// A bit filter on the preceding words of those positions. Rejects most words cheaply.
    before: Box<[u64; 64]>,
}

impl Default for Names {
    fn default() -> Self {
        Self { seen: HashMap::new(), names: HashSet::new(), before: Box::new([0; 64]) }
    }
}

/// Hashes a word by its length and first bytes.
#[inline]
pub(super) fn number_of(line: &[u8], word: Range<usize>) -> u32 {
    let len = word.len().min(8);
    let letters = match line.get(word.start..word.start + 8) {
        Some(&[a, b, c, d, e, f, g, h]) => {
            u64::from_le_bytes([a, b, c, d, e, f, g, h]) & (u64::MAX >> (64 - 8 * len.max(1)))
        }
        _ => line[word.start..word.start + len].iter().rev().fold(0, |n, &b| n << 8 | u64::from(b)),
    };
    mix(letters ^ (word.len() as u64) << 56)
}

#[inline]
fn mix(n: u64) -> u32 {
    ((n ^ n >> 29).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32 | 2
}

/// Combines the hashes of the two preceding neighbours.
#[inline]
pub(super) fn both(first: u32, second: u32) -> u32 {
    mix(u64::from(first) << 32 | u64::from(second))
}

impl Names {
    /// Whether a word is a name.
    #[inline]
    pub fn has(&self, line: &[u8], masks: &Masks, word: Word) -> bool {
        let bit = word.before >> 20;
        self.before[(bit >> 6) as usize] & 1 << (bit & 63) != 0
            && self.names.contains(&place(line, masks, word))
    }

    /// Records the words of a new template.
    pub fn learn(&mut self, line: &[u8], masks: &Masks, words: &[Word]) {
        for &word in words {
            let place = place(line, masks, word);
            if self.names.contains(&place) || self.seen.len() >= PLACES_MAX {
                continue;
            }
            let seen = self.seen.entry(place).or_default();
            let own = number_of(line, word.range());
            if seen.contains(&own) {
                continue;
            }
            seen.push(own);
            if seen.len() >= NAMES_MIN {
                self.seen.remove(&place);
                self.names.insert(place);
                let bit = word.before >> 20;
                self.before[(bit >> 6) as usize] |= 1 << (bit & 63);
            }
        }
    }
}

/// Hashes a word's position: what precedes it, the following byte, and the next word or value.
fn place(line: &[u8], masks: &Masks, word: Word) -> u32 {
    let end = word.end as usize;
    let start = masks.word(end);
    let next_end = masks.word_end(start);
    let next = if start >= line.len() {
        0
    } else if masks.has_digit(start, next_end) {
        VALUE
    } else {
        number_of(line, start..next_end)
    };
    let between = u32::from(line.get(end).copied().unwrap_or(0));
    both(word.before ^ between, next)
}
