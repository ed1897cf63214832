//! Which words of free text are names of things, not part of what a program says.
//!
//! `slow query on table lamp took 12ms`: the program says `table … took` of many tables. Between the same neighbours a word of the
//! program's own is always the same; where there were many different ones, what stands there is a value. Each new template brings
//! its words here, so that a name costs a few templates and not one for each thing that it is given to.

use std::ops::Range;

use hashbrown::{HashMap, HashSet};

use crate::logs::masks::Masks;

/// So many words between the same neighbours, and they are names.
const NAMES_MIN: usize = 8;
/// The most places that are watched.
const PLACES_MAX: usize = 1 << 18;

/// Stands for a value where a word's neighbours are told.
pub(super) const VALUE: u32 = 1;

/// A word of free text, with what tells the two words or values before it.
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

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct Names {
    /// The words seen at each place that has few; a place is a word's neighbours.
    seen: HashMap<u32, Vec<u32>>,
    /// Places of names.
    names: HashSet<u32>,
    /// Bits of what is before them: most words are passed over by a look here.
    before: Box<[u64; 64]>,
}

impl Default for Names {
    fn default() -> Self {
        Self { seen: HashMap::new(), names: HashSet::new(), before: Box::new([0; 64]) }
    }
}

/// A number for a word: its length and first letters.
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

/// Both neighbours before a word as one number.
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

    /// Takes note of the words of a new template.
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

/// A number for a word's neighbours: what is before it, the byte behind it, and the next word or value.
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
