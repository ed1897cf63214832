//! HPACK's Huffman code (RFC 7541, appendix B). It is canonical, so the lengths of the codes define it.

#[rustfmt::skip]
const LENGTHS: [u8; 256] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28,
    6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10,
    13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6,
    15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28,
    20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24,
    22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
    26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27,
    20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
];

/// The number of codes of each length, and the symbols in the order of their codes.
static CODE: ([u32; 31], [u8; 256]) = {
    let (mut counts, mut symbols, mut next, mut length) = ([0; 31], [0; 256], 0, 0);
    while length < counts.len() {
        let mut symbol = 0;
        while symbol < LENGTHS.len() {
            if LENGTHS[symbol] as usize == length {
                symbols[next] = symbol as u8;
                counts[length] += 1;
                next += 1;
            }
            symbol += 1;
        }
        length += 1;
    }
    (counts, symbols)
};

/// Decodes as much as fits into `text`. Padding is not checked.
pub(super) fn decode<'a>(coded: &[u8], text: &'a mut [u8]) -> &'a [u8] {
    let (counts, symbols) = &CODE;
    // `rank` is the position of the bits so far among the prefixes of their length, after `shorter` complete codes.
    let (mut written, mut length, mut rank, mut shorter) = (0, 0, 0, 0);
    for bit in coded.iter().flat_map(|byte| (0..8).rev().map(move |shift| byte >> shift & 1)) {
        length += 1;
        rank = rank * 2 + u32::from(bit);
        let (Some(&count), Some(slot)) = (counts.get(length), text.get_mut(written)) else { break };
        if rank < count {
            *slot = symbols[(shorter + rank) as usize];
            (written, length, rank, shorter) = (written + 1, 0, 0, 0);
        } else {
            (rank, shorter) = (rank - count, shorter + count);
        }
    }
    &text[..written]
}
