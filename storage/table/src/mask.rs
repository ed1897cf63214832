//! A set of the rows of one page.

use arrow_array::UInt32Array;
use arrow_buffer::{BooleanBuffer, ToByteSlice, bit_iterator::BitIndexIterator};
use wide::i16x16;

use super::write::PAGE_ROWS;

/// Comparing all keys with up to this many is faster than looking each up.
const COMPARED_MAX: usize = 6;

pub(super) struct Mask {
    /// Little-endian.
    words: [u64; PAGE_ROWS / 64],
    page_rows: usize,
    pub count: usize,
}

impl Mask {
    pub fn all(page_rows: usize) -> Self {
        let word =
            |word: usize| (!u64::MAX.unbounded_shl(page_rows.saturating_sub(64 * word) as u32)).to_le();
        Self { words: std::array::from_fn(word), page_rows, count: page_rows }
    }

    pub fn rows(&self) -> BitIndexIterator<'_> {
        BitIndexIterator::new(self.words[..].to_byte_slice(), 0, self.page_rows)
    }

    /// A hash of its rows.
    pub fn number(&self) -> u128 {
        xxhash_rust::xxh3::xxh3_128(self.words[..].to_byte_slice())
    }

    /// The rows, or `None` for all.
    pub fn indexes(&self) -> Option<UInt32Array> {
        (self.count < self.page_rows).then(|| {
            let mut indexes = Vec::with_capacity(self.count);
            indexes.extend(self.rows().map(|row| row as u32));
            indexes.into()
        })
    }

    /// Keeps those of its [`Self::indexes`] that have `passed`.
    pub fn retain(&mut self, indexes: Option<&UInt32Array>, passed: &BooleanBuffer) {
        self.count = passed.count_set_bits();
        self.words.fill(0);
        match indexes {
            Some(indexes) => {
                for row in passed.set_indices().map(|index| indexes.value(index) as usize) {
                    self.words[row / 64] |= (1_u64 << (row % 64)).to_le();
                }
            }
            None => {
                for (word, bits) in self.words.iter_mut().zip(passed.bit_chunks().iter_padded()) {
                    *word = bits.to_le();
                }
            }
        }
    }

    /// Keeps the rows whose key has `passed`.
    pub fn retain_keys(&mut self, keys: &[u16], passed: &[bool]) {
        let rarer = passed.iter().filter(|has_passed| **has_passed).count() <= passed.len() / 2;
        let few =
            Vec::from_iter((0..passed.len()).filter(|&key| passed[key] == rarer).take(COMPARED_MAX + 1));
        self.count = 0;
        for (word, keys) in self.words.iter_mut().zip(keys.chunks(64)).filter(|(word, _)| **word != 0) {
            let bits = match keys.try_into() {
                Ok(keys) if few.len() <= COMPARED_MAX => {
                    let equal = few.iter().fold(0, |bits, &key| bits | rows_with(keys, key as i16));
                    if rarer { equal } else { !equal }
                }
                _ => keys.iter().rfold(0, |bits, &key| bits << 1 | u64::from(passed[usize::from(key)])),
            };
            *word &= u64::to_le(bits);
            self.count += word.count_ones() as usize;
        }
    }
}

#[inline]
fn rows_with(keys: &[u16; 64], key: i16) -> u64 {
    keys.as_chunks::<16>().0.iter().rfold(0, |bits, lane| {
        let equal = i16x16::from_array(lane.map(u16::cast_signed)).simd_eq(i16x16::splat(key));
        bits << 16 | u64::from(equal.to_bitmask() as u16)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_narrow_pages_of_any_length() {
        for (rows, passing) in [(1, 1), (63, 0), (64, 2), (1000, 10), (4095, 18), (4096, 20)] {
            let keys = Vec::from_iter((0..rows).map(|row| (row * 7 % 20) as u16));
            let mut mask = Mask::all(rows);
            for divisor in [3, 11] {
                let passed = mask.rows().map(|row| row % divisor != 1).collect();
                mask.retain(mask.indexes().as_ref(), &passed);
                mask.retain_keys(&keys, &Vec::from_iter((0..20).map(|key| key < passing)));
            }
            let expected =
                Vec::from_iter((0..rows).filter(|&row| row % 3 != 1 && row % 11 != 1 && keys[row] < passing));
            assert_eq!((mask.count, Vec::from_iter(mask.rows())), (expected.len(), expected));
        }
    }
}
