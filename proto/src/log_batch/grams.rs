//! A Bloom filter of some of a batch's n-grams, so that a search for a rare text need not read all recent lines.
//!
//! Only the n-grams at every fourth byte are in it. Wherever a text stands, its n-grams at one of the four alignments are among these.
//!
//! Constraint: writers pay nothing. The filter takes as long to make as several searches, so it is made at the third.

use std::sync::{
    OnceLock,
    atomic::{AtomicU32, Ordering::Relaxed},
};

/// Bytes of an n-gram.
const GRAM: usize = 6;
/// Bytes from one to the next.
const STRIDE: usize = 4;
/// So many bytes have one word of the filter: four bits for each n-gram, and most of these repeat others.
const BYTES_PER_WORD: usize = 64;
/// So many searches read the bytes themselves.
const SEARCHES_BEFORE: u32 = 2;

/// See the module's documentation.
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
    /// `false` where `bytes`, which are the same at each call, do not contain a text.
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

/// For each n-gram that counts, one of so many words and its bits there.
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
