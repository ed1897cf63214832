//! Finds and decodes the lines of a UTF-8 or UTF-16 text.

use std::borrow::Cow;

use encoding_rs::{UTF_16BE, UTF_16LE};

/// A file is UTF-16 if it starts with a byte-order mark.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Encoding {
    #[default]
    Utf8,
    Utf16Le,
    Utf16Be,
}

impl Encoding {
    pub fn of(head: &[u8]) -> Self {
        match encoding_rs::Encoding::for_bom(head) {
            Some((encoding, _)) if encoding == UTF_16LE => Self::Utf16Le,
            Some((encoding, _)) if encoding == UTF_16BE => Self::Utf16Be,
            _ => Self::Utf8,
        }
    }

    pub fn newline(self) -> &'static [u8] {
        match self {
            Self::Utf8 => b"\n",
            Self::Utf16Le => b"\n\0",
            Self::Utf16Be => b"\0\n",
        }
    }

    /// Rounds a length up to whole code units.
    pub fn align(self, len: usize) -> usize {
        len.next_multiple_of(self.newline().len())
    }

    /// How many bytes before a line are not text: NULs, and the byte-order mark that some writers repeat when they append.
    #[inline]
    pub fn padding(self, text: &[u8]) -> usize {
        let zeros = text.iter().take_while(|b| **b == 0).count();
        let (zeros, mark): (_, &[u8]) = match self {
            Self::Utf8 => (zeros, "\u{feff}".as_bytes()),
            Self::Utf16Le => (zeros & !1, b"\xff\xfe"),
            Self::Utf16Be => (zeros & !1, b"\xfe\xff"),
        };
        zeros + if text[zeros..].starts_with(mark) { mark.len() } else { 0 }
    }

    /// The length of the first line, if it is complete.
    #[inline]
    pub fn line_len(self, text: &[u8]) -> Option<usize> {
        match self.newline() {
            [byte] => memchr::memchr(*byte, text),
            newline => text.as_chunks::<2>().0.iter().position(|unit| unit == newline).map(|units| units * 2),
        }
    }

    /// A length near the end of a long text that splits no character.
    pub fn cut(self, text: &[u8]) -> usize {
        let starts_character = |at: &usize| match self {
            Self::Utf8 => text[*at] & 0xc0 != 0x80,
            Self::Utf16Le => at.is_multiple_of(2) && text[at + 1] & 0xfc != 0xdc,
            Self::Utf16Be => at.is_multiple_of(2) && text[*at] & 0xfc != 0xdc,
        };
        (1..text.len().saturating_sub(1)).rev().take(4).find(starts_character).unwrap_or(text.len() & !1)
    }

    /// UTF-8 stays as it is, even if invalid: a character may continue in the next partial line.
    #[inline]
    pub fn decode(self, line: &[u8]) -> Cow<'_, [u8]> {
        let encoding = match self {
            Self::Utf8 => return line.into(),
            Self::Utf16Le => UTF_16LE,
            Self::Utf16Be => UTF_16BE,
        };
        // Half a code unit is no text.
        encoding.decode_without_bom_handling(&line[..line.len() & !1]).0.into_owned().into_bytes().into()
    }
}

/// Whether text has no use for a byte. Terminal codes and field separators have one.
fn is_control(byte: u8) -> bool {
    matches!(byte, 0 | 2..=6 | 0x0e..=0x1a)
}

/// Whether the start of a file has many control bytes and few lines. A run of NULs counts as one byte.
pub fn is_binary(start: &[u8]) -> bool {
    let start = &start[Encoding::Utf8.padding(start)..];
    let bytes = || start.chunk_by(|a, b| a | b == 0).map(|run| run[0]);
    let (controls, lines) =
        (bytes().filter(|b| is_control(*b)).count(), memchr::memchr_iter(b'\n', start).count());
    controls > 4 * lines
        && controls * 50 > bytes().count()
        && (start.contains(&0) || str::from_utf8(start).is_err_and(|e| e.error_len().is_some()))
}

#[inline]
pub fn without_cr(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// Replaces invalid UTF-8. The standard library's lossy decoder is slower on valid text.
#[inline]
pub fn lossy(text: &[u8]) -> Cow<'_, str> {
    str::from_utf8(text).map_or_else(|_| String::from_utf8_lossy(text), Cow::Borrowed)
}
