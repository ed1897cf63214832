//! A Bloom filter of some of a batch's n-grams, so that a search for a rare string need not read all recent lines.
//!
//! It holds only the n-grams at every fourth byte. Wherever a string occurs, its n-grams at one of the four alignments
//! are among them.
//!
//! Constraint: no cost on the write path. Building the filter costs as much as several searches, so it is built on the
//! third search.

use std::sync::{
    OnceLock,
    atomic::{AtomicU32, Ordering::Relaxed},
};

/// N-gram length in bytes.
const GRAM: usize = 6;
/// Distance between indexed n-grams, in bytes.
const STRIDE: usize = 4;
/// Input bytes per filter word. This gives four bits per n-gram, and most n-grams are duplicates.
const BYTES_PER_WORD: usize = 64;
/// Searches that scan the bytes before the filter is built.
const SEARCHES_BEFORE: u32 = 2;

/// An n-gram Bloom filter that is built on demand.
#[derive(Debug, Default)]
pub(super) struct LazyGrams {
    searches: AtomicU32,
    words: OnceLock<Box<[u64]>>,
}

impl Clone for LazyGrams {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl LazyGrams {
    /// Returns `false` if `bytes` definitely does not contain `text`. `bytes` must be the same in every call.
    pub fn may_contain(&self, bytes: &[u8], text: &[u8]) -> bool {
        let is_early = || self.words.get().is_none() && self.searches.fetch_add(1, Relaxed) < SEARCHES_BEFORE;
        if text.len() < GRAM + STRIDE - 1 || is_early() {
            return true;
        }
        let words = self.words.get_or_init(|| {
            let mut words = vec![0; bytes.len() / BYTES_PER_WORD + 1];
            places(bytes, words.len()).for_each(|(word, bits)| words[word] |= bits);
            words.into()
        });
        (0..STRIDE)
            .any(|from| places(&text[from..], words.len()).all(|(word, bits)| words[word] & bits == bits))
    }
}

/// For each indexed n-gram, its word in a filter of `words` words, and its bits in that word.
fn places(bytes: &[u8], words: usize) -> impl Iterator<Item = (usize, u64)> {
    bytes.windows(GRAM).step_by(STRIDE).map(move |gram| {
        let hash = xxhash_rust::xxh3::xxh3_64(gram);
        let bits = 1 << (hash & 63) | 1 << (hash >> 6 & 63) | 1 << (hash >> 12 & 63);
        ((((hash >> 32) * words as u64) >> 32) as usize, bits)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_is_found_and_few_other_texts() {
        let id = |i: u64| format!("{:016x}", xxhash_rust::xxh3::xxh3_64(&i.to_le_bytes()));
        let all: String = (0..500).map(|i| format!("request {} took {i}ms", id(i))).collect();
        let (bytes, grams) = (all.as_bytes(), LazyGrams::default());
        for length in 1..20 {
            assert!(bytes.windows(length).all(|part| grams.may_contain(bytes, part)), "{length}");
        }
        let by_chance = (1000..2000).filter(|i| grams.may_contain(bytes, id(*i).as_bytes())).count();
        assert!(by_chance < 40, "{by_chance}");
    }
}
