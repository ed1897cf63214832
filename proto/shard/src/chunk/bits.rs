//! Fixed-width bit packing of up to 64 small integers.
//!
//! Constraint: a packed run is read with one unaligned 64-bit load per number, so every buffer of packed runs ends with
//! [`PADDING`] zero bytes and no width exceeds [`WIDTH_MAX`].

/// Number of zero bytes after the last packed run of a buffer.
pub(super) const PADDING: usize = 8;

/// The widest number that always fits in a 64-bit load from its first byte.
pub(super) const WIDTH_MAX: u32 = 57;

/// Bits needed for a number.
pub(super) fn width_of(n: u64) -> u32 {
    64 - n.leading_zeros()
}

/// Bytes of `n` packed numbers.
pub(super) fn packed_len(n: usize, width: u32) -> usize {
    (n * width as usize).div_ceil(8)
}

/// Appends numbers of `width` bits each.
pub(super) fn pack(out: &mut Vec<u8>, numbers: impl Iterator<Item = u64>, width: u32) {
    debug_assert!(width <= WIDTH_MAX);
    let (mut word, mut used) = (0u64, 0u32);
    for n in numbers {
        word |= n << used;
        used += width;
        if used >= 64 {
            out.extend_from_slice(&word.to_le_bytes());
            used -= 64;
            // If the number ends exactly on the word boundary, shifting by `width` gives zero.
            word = n.checked_shr(width - used).unwrap_or(0);
        }
    }
    out.extend_from_slice(&word.to_le_bytes()[..used.div_ceil(8) as usize]);
}

/// The first `n` packed numbers. Out-of-bounds reads yield zeros.
#[inline]
pub(super) fn unpack(bytes: &[u8], n: usize, width: u32) -> impl Iterator<Item = u64> {
    let mask = (1u64 << width) - 1;
    (0..n).map(move |i| {
        let bit = i * width as usize;
        let word = bytes.get(bit / 8..bit / 8 + 8).and_then(<[u8]>::first_chunk);
        (word.map_or(0, |word| u64::from_le_bytes(*word)) >> (bit & 7)) & mask
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_width_comes_back() {
        for width in 0..=WIDTH_MAX {
            let mask = (1u64 << width) - 1;
            for n in [0usize, 1, 2, 7, 8, 59, 63, 64] {
                let numbers: Vec<u64> =
                    (0..n as u64).map(|i| (i + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) & mask).collect();
                let mut bytes = Vec::new();
                pack(&mut bytes, numbers.iter().copied(), width);
                assert_eq!(bytes.len(), packed_len(n, width));
                bytes.extend_from_slice(&[0; PADDING]);
                let back: Vec<u64> = unpack(&bytes, n, width).collect();
                assert_eq!(back, numbers, "width {width}");
            }
        }
    }
}
