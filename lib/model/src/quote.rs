//! Go's string literals, which all query languages and templates use: `"…"`, `'…'` and `` `…` ``.

use std::fmt::{self, Write};

use unicode_general_category::get_general_category;

/// The escapes of the characters 7 to 13.
const NAMED: &[u8; 7] = b"abtnvfr";

/// Double-quotes a string like Go's `%q`.
pub fn quote(text: &str) -> String {
    quote_bytes(text.as_bytes())
}

/// Like [`quote`], for bytes that may be invalid UTF-8.
pub fn quote_bytes(bytes: &[u8]) -> String {
    quote_with(bytes, '"', false)
}

/// Writes `text` as a double-quoted string that unquotes to the same value.
pub fn write_quoted(out: &mut dyn Write, text: &str) -> fmt::Result {
    out.write_str(&quote(text))
}

/// Quotes with the given character. If `ascii` is set, printable non-ASCII characters are escaped too.
pub fn quote_with(bytes: &[u8], quote: char, ascii: bool) -> String {
    let mut out = String::with_capacity(bytes.len() + 2);
    out.push(quote);
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            // Writing to a string does not fail.
            let _ = match c as usize {
                _ if c == quote || c == '\\' => write!(out, "\\{c}"),
                _ if is_printable(c) && (!ascii || c.is_ascii()) => out.write_char(c),
                code @ 7..=13 => write!(out, "\\{}", char::from(NAMED[code - 7])),
                code @ ..0x80 => write!(out, "\\x{code:02x}"),
                code @ ..0x1_0000 => write!(out, "\\u{code:04x}"),
                code => write!(out, "\\U{code:08x}"),
            };
        }
        out.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    out.push(quote);
    out
}

/// Returns whether a character is printable. As in Go, the ASCII space is the only printable whitespace.
pub fn is_printable(c: char) -> bool {
    if c.is_ascii() {
        return matches!(c, ' '..='~');
    }
    get_general_category(c).abbreviation().starts_with(['L', 'M', 'N', 'P', 'S'])
}

/// Returns the length of the quoted string at the start of `text`, including the quotes. Returns `None` if it is
/// unterminated. Only backquoted strings may span lines.
pub fn quoted_len(text: &str) -> Option<usize> {
    let (quote, rest) = text.as_bytes().split_first()?;
    let mut escaped = false;
    for (i, b) in rest.iter().enumerate() {
        match b {
            _ if escaped => escaped = false,
            b'\\' if *quote != b'`' => escaped = true,
            b'\n' if *quote != b'`' => return None,
            b if b == quote => return Some(i + 2),
            _ => {}
        }
    }
    None
}

/// An invalid string literal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UnquoteError {
    /// An unknown or truncated escape sequence.
    #[error("invalid escape sequence")]
    Escape,
    /// The escape sequences produce invalid UTF-8.
    #[error("invalid UTF-8 in string")]
    Utf8,
}

/// Unquotes a string literal, as delimited by [`quoted_len`] and including its quotes.
pub fn unquote(quoted: &str) -> Result<String, UnquoteError> {
    let quote = quoted.as_bytes().first().copied().unwrap_or(b'"');
    let inner = quoted.get(1..quoted.len().saturating_sub(1)).ok_or(UnquoteError::Escape)?;
    if quote == b'`' || !inner.contains('\\') {
        return Ok(inner.to_owned());
    }
    let bytes = unescape(inner.as_bytes(), quote).ok_or(UnquoteError::Escape)?;
    String::from_utf8(bytes).map_err(|_| UnquoteError::Utf8)
}

/// Unquotes into bytes, which may be invalid UTF-8. Returns `None` unless the input is exactly one valid literal.
pub fn unquote_bytes(quoted: &[u8]) -> Option<Vec<u8>> {
    match quoted {
        [b'`', inner @ .., b'`'] if !inner.contains(&b'`') => Some(inner.to_vec()),
        [quote @ (b'"' | b'\''), inner @ .., last] if last == quote => unescape(inner, *quote),
        _ => None,
    }
}

fn unescape(mut rest: &[u8], quote: u8) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(rest.len());
    while let Some(&byte) = rest.split_off_first() {
        if byte == quote || byte == b'\n' {
            return None;
        }
        if byte != b'\\' {
            out.push(byte);
            continue;
        }
        let escape = *rest.split_off_first()?;
        let mut digits = |count: usize, radix: u32| {
            let mut digits = rest.split_off(..count)?.iter();
            digits.try_fold(0, |code, &digit| Some(code * radix + char::from(digit).to_digit(radix)?))
        };
        match escape {
            b'x' => out.push(digits(2, 16)? as u8),
            b'0'..=b'3' => out.push((escape - b'0') * 64 + digits(2, 8)? as u8),
            b'u' | b'U' => {
                let c = char::from_u32(digits(if escape == b'u' { 4 } else { 8 }, 16)?)?;
                out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            }
            _ if escape == quote || escape == b'\\' => out.push(escape),
            _ => out.push(7 + NAMED.iter().position(|&name| name == escape)? as u8),
        }
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoting_and_unquoting_are_inverse() {
        for text in ["a\"b\\c\n\t\r\0\x7f`'", "é☺\u{301}\u{200b}\u{10111}", ""] {
            let quoted = quote(text);
            assert_eq!(quoted_len(&quoted), Some(quoted.len()));
            assert_eq!(unquote(&quoted).unwrap(), text);
        }
        assert_eq!(unquote(r#""\x41\u00e9\U0001F600\101\a\v""#).unwrap(), "Aé😀A\x07\x0b");
        assert_eq!(unquote(r"`a\n`").unwrap(), r"a\n");
        assert_eq!(quote("\x07'e\u{301}\u{85}\u{a0}"), "\"\\a'e\u{301}\\u0085\\u00a0\"");
        assert_eq!(quoted_len("`a\nb` c"), Some(5));
    }

    #[test]
    fn bad_quoted_strings_are_refused() {
        for bad in ["", "\"", "\"a", "'a\"", "\"\n\"", r#""\""#, "`a"] {
            assert_eq!(quoted_len(bad), None, "{bad:?}");
        }
        for bad in [r#""\x1""#, r#""\400""#, r#""\ud800""#, r#""\é""#, r#""\'""#, r#""\xff""#, r#""\u00é""#]
        {
            assert!(unquote(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn quoting_and_unquoting_bytes_are_inverse() {
        for bytes in [&b"a\"b\\c\n\t\x00\x7f"[..], "é☺\u{301}\u{200b}\u{10111}".as_bytes(), b"\xff\xfe", b""]
        {
            assert_eq!(unquote_bytes(quote_bytes(bytes).as_bytes()).unwrap(), bytes);
        }
        assert_eq!(quote_bytes("\u{7f}\u{200b}".as_bytes()), r#""\x7f\u200b""#);
    }

    #[test]
    fn bad_quoted_bytes_are_refused() {
        for bad in [
            "",
            "\"",
            "\"a",
            "'a\"",
            "`a``",
            "\"\n\"",
            r#""\""#,
            r#""\x1""#,
            r#""\400""#,
            r#""\ud800""#,
            "\"a\"b\"",
        ] {
            assert!(unquote_bytes(bad.as_bytes()).is_none(), "{bad:?}");
        }
    }
}
