//! Counts recurring strings in bounded memory.

use hashbrown::HashMap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The counts are reset at this many distinct strings.
const TEXTS_MAX: usize = 1 << 14;

/// Recent occurrence counts, keyed by string hash.
#[derive(Debug, Default)]
pub(super) struct Sightings(HashMap<u64, usize>);

impl Sightings {
    /// Counts an occurrence of `text` in the namespace `sort` and returns its new count.
    pub fn add(&mut self, text: &[u8], sort: u64) -> usize {
        if self.0.len() >= TEXTS_MAX {
            self.0.clear();
        }
        let count = self.0.entry(xxh3_64_with_seed(text, sort)).or_default();
        *count += 1;
        *count
    }

    /// The number of distinct strings since the last reset.
    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.0.len()
    }
}
