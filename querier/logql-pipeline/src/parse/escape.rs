//! Resolves JSON string escapes, which logfmt also uses.

use memchr::memchr;

/// Appends the unescaped text. Invalid escapes are kept verbatim, and a lone surrogate becomes U+FFFD.
pub(crate) fn unescape(mut text: &str, out: &mut String) {
    while let Some(at) = memchr(b'\\', text.as_bytes()) {
        let (before, rest) = text.split_at(at);
        out.push_str(before);
        let (c, length) = resolve(rest);
        out.push(c);
        text = rest.get(length..).unwrap_or_default();
    }
    out.push_str(text);
}

/// Decodes the escape at the start of `text` and returns the character and the escape's length.
fn resolve(text: &str) -> (char, usize) {
    let c = match text.as_bytes().get(1) {
        Some(b'n') => '\n',
        Some(b't') => '\t',
        Some(b'r') => '\r',
        Some(b'b') => '\x08',
        Some(b'f') => '\x0c',
        Some(c @ (b'"' | b'\\' | b'/' | b'\'')) => char::from(*c),
        Some(b'u') => return unicode(text).unwrap_or(('\\', 1)),
        _ => return ('\\', 1),
    };
    (c, 2)
}

/// Decodes `\u00e9`, or a surrogate pair.
fn unicode(text: &str) -> Option<(char, usize)> {
    let unit = |from: usize| {
        let digits = text.get(from..from + 4)?;
        digits.bytes().all(|b| b.is_ascii_hexdigit()).then(|| u32::from_str_radix(digits, 16).ok())?
    };
    let high = unit(2)?;
    if let Some(c) = char::from_u32(high) {
        return Some((c, 6));
    }
    let low = text.get(6..8).filter(|t| *t == "\\u").and_then(|_| unit(8));
    let pair = low.filter(|low| high < 0xdc00 && (0xdc00..0xe000).contains(low));
    let c = pair.and_then(|low| char::from_u32(0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00)));
    Some(c.map_or((char::REPLACEMENT_CHARACTER, 6), |c| (c, 12)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes() {
        for (text, value) in [
            (r#"a\"b\\c\/d\n\t\r\b\f"#, "a\"b\\c/d\n\t\r\x08\x0c"),
            (r"\u00e9\u20AC!", "é€!"),
            (r"\ud83d\ude00", "😀"),
            (r"\ud83d x", "\u{fffd} x"),
            (r"\ud83d\u0041", "\u{fffd}A"),
            (r"\ude00", "\u{fffd}"),
            (r"\x \u12 \u+123 \", r"\x \u12 \u+123 \"),
            (r"\ué€", r"\ué€"),
            ("", ""),
        ] {
            let mut out = "<".to_owned();
            unescape(text, &mut out);
            assert_eq!(out, format!("<{value}"), "{text}");
        }
    }
}
