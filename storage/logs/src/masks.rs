//! Classifies a line's bytes into bitmasks, so that the splitter can advance by words instead of bytes.

use wide::u8x16;

/// Bytes per mask block.
const BLOCK: usize = 64;
/// Bytes per SIMD vector.
const PIECE: usize = 16;

/// Masks for 64 bytes. The lowest bit is the first byte.
#[derive(Clone, Copy, Debug, Default)]
struct Block {
    /// Letters, digits, `_` and non-ASCII bytes.
    word: u64,
    digit: u64,
    /// Bytes that end a field value: quotes, spaces, backslashes, control characters and the end of the line.
    stop: u64,
    /// Word bytes, and the separators that the splitter inspects.
    next: u64,
}

/// The mask blocks of a line.
#[derive(Debug, Default)]
pub(super) struct Masks {
    blocks: Vec<Block>,
}

impl Masks {
    /// Computes the masks of a line.
    pub fn read(&mut self, line: &[u8]) {
        // In a JSON line, quotes between words are syntax, so do not stop at them.
        let quote = if line.first() == Some(&b'{') { b'/' } else { b'"' };
        let (full, rest) = line.as_chunks::<BLOCK>();
        self.blocks.clear();
        self.blocks.extend(full.iter().map(|bytes| Block::of(bytes, quote)));
        let mut last = [b' '; BLOCK];
        last[..rest.len()].copy_from_slice(rest);
        self.blocks.push(Block::of(&last, quote));
    }

    /// Returns the start of the first word at or after `at`, or an offset at or past the line's end if there is none.
    #[inline]
    pub fn word(&self, at: usize) -> usize {
        self.find(at, |b| b.word)
    }

    /// Returns the first non-word byte at or after `at`. The end of the line counts as one.
    #[inline]
    pub fn word_end(&self, at: usize) -> usize {
        self.find(at, |b| !b.word)
    }

    /// Returns the first byte at or after `at` that ends a field value. The end of the line counts as one.
    #[inline]
    pub fn stop(&self, at: usize) -> usize {
        self.find(at, |b| b.stop)
    }

    /// Returns the first byte at or after `at` that the splitter inspects, and whether it starts a word.
    #[inline]
    pub fn next(&self, at: usize) -> (usize, bool) {
        let found = self.find(at, |b| b.next);
        (found, self.blocks.get(found / BLOCK).is_some_and(|b| b.word >> (found % BLOCK) & 1 != 0))
    }

    /// Whether `from..to` contains a digit.
    #[inline]
    pub fn has_digit(&self, from: usize, to: usize) -> bool {
        self.find_until(from, to, |b| b.digit) < to
    }

    #[inline]
    fn find(&self, at: usize, bits: impl Fn(&Block) -> u64) -> usize {
        self.find_until(at, usize::MAX, bits)
    }

    /// Returns the first set bit at or after `at`. If there is none before `end`, returns an offset at or past `end` or
    /// the last block.
    #[inline]
    fn find_until(&self, at: usize, end: usize, bits: impl Fn(&Block) -> u64) -> usize {
        let mut block = at / BLOCK;
        let mut found = self.blocks.get(block).map_or(0, |b| bits(b) >> (at % BLOCK) << (at % BLOCK));
        while found == 0 {
            block += 1;
            match self.blocks.get(block) {
                Some(b) if block * BLOCK < end => found = bits(b),
                _ => return block * BLOCK,
            }
        }
        block * BLOCK + found.trailing_zeros() as usize
    }
}

impl Block {
    #[inline]
    fn of(bytes: &[u8; BLOCK], quote: u8) -> Self {
        let mut out = Self::default();
        let (pieces, _) = bytes.as_chunks::<PIECE>();
        for (i, piece) in pieces.iter().enumerate() {
            let bytes = u8x16::from(*piece);
            let is = |b: u8| bytes.simd_eq(u8x16::splat(b));
            // Matches bytes in `first..first + count`.
            let within = |bytes: u8x16, first: u8, count: u8| {
                let distance = bytes - u8x16::splat(first);
                distance.min(u8x16::splat(count - 1)).simd_eq(distance)
            };
            let digit = within(bytes, b'0', 10);
            let letter = within(bytes | u8x16::splat(0x20), b'a', 26);
            // Only the top bit of each lane counts, and non-ASCII bytes already have it set.
            let word = digit | letter | is(b'_') | bytes;
            let stop = is(b'"') | is(b'\\') | within(bytes, 0, b' ' + 1);
            let next = word | is(b'/') | is(b'\n') | is(quote);
            let bits = |flags: u8x16| u64::from(flags.to_bitmask()) << (i * PIECE);
            out.word |= bits(word);
            out.digit |= bits(digit);
            out.stop |= bits(stop);
            out.next |= bits(next);
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_say_what_every_byte_is() {
        let all: Vec<u8> = (0..=255).collect();
        for from in [0, 7, usize::from(b'{'), 200] {
            let line = &all[from..];
            let is_json = line[0] == b'{';
            let mut masks = Masks::default();
            masks.read(line);
            for (i, &b) in line.iter().enumerate() {
                let is_word = b.is_ascii_alphanumeric() || b == b'_' || b >= 0x80;
                let is_stop = matches!(b, b'"' | b'\\' | 0..=b' ');
                let is_next = is_word || matches!(b, b'/' | b'\n') || (b == b'"' && !is_json);
                assert_eq!(masks.word_end(i) == i, !is_word, "{b}");
                assert_eq!(masks.has_digit(i, i + 1), b.is_ascii_digit(), "{b}");
                assert_eq!(masks.stop(i) == i, is_stop, "{b}");
                assert_eq!(masks.next(i) == (i, is_word), is_next, "{b}");
            }
            assert_eq!((masks.word_end(line.len()), masks.stop(line.len())), (line.len(), line.len()));
            assert!(masks.next(line.len()).0 >= line.len());
        }
    }

    #[test]
    fn searches_go_on_in_the_next_blocks() {
        let line = [&[b'a'; 150][..], b" ", &[b'-'; 64], b"7"].concat();
        let mut masks = Masks::default();
        masks.read(&line);
        assert_eq!((masks.word_end(3), masks.stop(3), masks.next(150)), (150, 150, (215, true)));
        assert!(masks.has_digit(0, 216) && !masks.has_digit(0, 215));
        assert_eq!(masks.word_end(215), 216);
    }
}
