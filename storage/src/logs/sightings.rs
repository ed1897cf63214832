//! Tells what comes again from what comes once, in bounded memory.

use hashbrown::HashMap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// With so many texts the counts begin anew.
const TEXTS_MAX: usize = 1 << 14;

/// By the hash of a text, how often it came of late.
#[derive(Debug, Default)]
pub(super) struct Sightings(HashMap<u64, usize>);

impl Sightings {
    /// Counts a text of some sort, and gives its count.
    pub fn add(&mut self, text: &[u8], sort: u64) -> usize {
        if self.0.len() >= TEXTS_MAX {
            self.0.clear();
        }
        let count = self.0.entry(xxh3_64_with_seed(text, sort)).or_default();
        *count += 1;
        *count
    }
}
