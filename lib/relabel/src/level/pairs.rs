//! Searches a text for pairs of characters.

/// A case-insensitive matcher for up to 64 character pairs.
pub(super) struct Pairs {
    /// For each of the two positions and each byte, a bitmask of the pairs that have that byte there.
    of: [[u64; 256]; 2],
}

impl Pairs {
    pub(super) const fn new() -> Self {
        Self { of: [[0; 256]; 2] }
    }

    /// Adds a pair and assigns it to `bit`.
    pub(super) const fn add(&mut self, bit: usize, chars: [u8; 2]) {
        let mut place = 0;
        while place < 2 {
            let wanted = chars[place];
            self.of[place][wanted.to_ascii_lowercase() as usize] |= 1 << bit;
            self.of[place][wanted.to_ascii_uppercase() as usize] |= 1 << bit;
            place += 1;
        }
    }

    /// Scans the text two bytes at a time. Calls `each` with the offset of a match and the bitmask of its pairs, and
    /// stops when it returns `Some`. A trailing odd byte is ignored.
    #[inline]
    pub(super) fn search<T>(&self, text: &[u8], mut each: impl FnMut(usize, u64) -> Option<T>) -> Option<T> {
        let find = |[a, b]: &[u8; 2]| self.of[0][usize::from(*a)] & self.of[1][usize::from(*b)];
        let (steps, _) = text.as_chunks::<2>();
        // Check four pairs at once. Most do not match, so this takes one branch instead of four.
        let (groups, rest) = steps.as_chunks::<4>();
        for (n, group) in groups.iter().enumerate() {
            let found = [find(&group[0]), find(&group[1]), find(&group[2]), find(&group[3])];
            if found[0] | found[1] | found[2] | found[3] == 0 {
                continue;
            }
            for (i, bits) in found.into_iter().enumerate().filter(|(_, bits)| *bits != 0) {
                if let Some(out) = each((n * 4 + i) * 2, bits) {
                    return Some(out);
                }
            }
        }
        let behind = groups.len() * 4;
        rest.iter().enumerate().find_map(|(i, step)| match find(step) {
            0 => None,
            bits => each((behind + i) * 2, bits),
        })
    }
}
