//! Parses and formats values whose text round-trips exactly.

/// Numbers below this are exact as doubles, which SQL engines use to print decimals.
const EXACT: i64 = 1 << 52;

/// Width flag for a decimal with trailing zeros. The template then records the number of places.
pub(crate) const PLACES: u8 = 0x80;

/// Parses an unsigned integer. The width is nonzero if it has leading zeros.
pub(crate) fn int(b: &[u8]) -> Option<(i64, u8)> {
    if b.is_empty() || b.len() > 18 {
        return None;
    }
    let mut value = 0;
    for c in b {
        let digit = c.wrapping_sub(b'0');
        if digit > 9 {
            return None;
        }
        value = value * 10 + i64::from(digit);
    }
    let width = if b[0] == b'0' && b.len() > 1 { b.len() as u8 } else { 0 };
    Some((value, width))
}

/// Parses an unsigned integer without leading zeros.
pub(crate) fn plain_int(b: &[u8]) -> Option<i64> {
    int(b).filter(|(_, width)| *width == 0).map(|(n, _)| n)
}

/// Parses a decimal with one to six places, in millionths. The width is nonzero if it has trailing zeros; see
/// [`PLACES`].
pub(crate) fn decimal(b: &[u8]) -> Option<(i64, u8)> {
    if b.len() > 12 + 1 + 6 {
        return None;
    }
    let point = b.iter().position(|&c| c == b'.')?;
    let (whole, fraction) = (&b[..point], &b[point + 1..]);
    if fraction.is_empty() || fraction.len() > 6 || whole.len() > 12 {
        return None;
    }
    let (whole, 0) = int(whole)? else { return None };
    let (digits, _) = int(fraction)?;
    let unit = 10i64.pow(fraction.len() as u32);
    let scaled = whole * unit + digits;
    let width = if fraction.last() == Some(&b'0') { PLACES | fraction.len() as u8 } else { 0 };
    (scaled < EXACT).then(|| (scaled * (1_000_000 / unit), width))
}

/// Appends a decimal that is given in millionths.
pub(crate) fn write_decimal(value: i64, width: u8, out: &mut String) {
    let places = usize::from(width.checked_sub(PLACES).unwrap_or(1)).clamp(1, 6);
    super::clock::digits(out, value / 1_000_000, 1);
    let mut fraction = value % 1_000_000;
    let mut width = 6;
    while width > places && fraction % 10 == 0 {
        fraction /= 10;
        width -= 1;
    }
    out.push('.');
    super::clock::digits(out, fraction, width);
}

/// Width flag for a hexadecimal number.
pub(crate) const HEXADECIMAL: u8 = 0x40;

/// Parses 8 to 15 lowercase hex digits into a number and its width.
pub(crate) fn short_hex(b: &[u8]) -> Option<(i64, u8)> {
    if !(8..16).contains(&b.len()) {
        return None;
    }
    let value = b.iter().try_fold(0i64, |v, &c| Some(v << 4 | i64::from(nibble(c)?)))?;
    Some((value, HEXADECIMAL | b.len() as u8))
}

/// The inverse of [`short_hex`].
pub(crate) fn write_short_hex(value: i64, width: u8, out: &mut String) {
    let digits = u32::from(width & !HEXADECIMAL);
    for place in (0..digits.min(16)).rev() {
        out.push(char::from_digit((value >> (4 * place) & 15) as u32, 16).unwrap_or('0'));
    }
}

/// Returns the IPv4 addresses whose text contains the address `text`: `10.0.0.2` also occurs in `110.0.0.25`. Returns
/// `None` if `text` is not an address.
pub(crate) fn addresses_with(text: &[u8]) -> Option<Vec<i64>> {
    let parts: Vec<&[u8]> = text.split(|&b| b == b'.').collect();
    let [first, b, c, last] = parts[..] else { return None };
    octet(first).and(octet(last))?;
    let middle = octet(b)? << 16 | octet(c)? << 8;
    let octets = || (0..=255).map(|n: i64| (n, n.to_string()));
    let firsts = octets().filter(|(_, o)| o.as_bytes().ends_with(first));
    let lasts: Vec<i64> = octets().filter(|(_, o)| o.as_bytes().starts_with(last)).map(|(n, _)| n).collect();
    Some(firsts.flat_map(|(a, _)| lasts.iter().map(move |d| a << 24 | middle | d)).collect())
}

/// Parses an IPv4 address into a number.
pub(crate) fn address(text: &[u8]) -> Option<i64> {
    address_at(text).filter(|(length, _)| *length == text.len()).map(|(_, address)| address)
}

/// Parses the IPv4 address at the start of `text`. Returns its length and value.
pub(crate) fn address_at(text: &[u8]) -> Option<(usize, i64)> {
    let (mut rest, mut address) = (text, 0);
    for part in 0..4 {
        if part > 0 {
            rest = rest.strip_prefix(b".")?;
        }
        let digits = rest.iter().take(4).take_while(|b| b.is_ascii_digit()).count();
        address = address << 8 | octet(&rest[..digits])?;
        rest = &rest[digits..];
    }
    Some((text.len() - rest.len(), address))
}

/// Parses an IPv4 octet without leading zeros.
fn octet(b: &[u8]) -> Option<i64> {
    plain_int(b).filter(|n| *n <= 255)
}

/// Appends an IPv4 address.
pub(crate) fn write_address(address: i64, out: &mut String) {
    for shift in [24, 16, 8, 0] {
        super::clock::digits(out, address >> shift & 255, 1);
        if shift > 0 {
            out.push('.');
        }
    }
}

fn nibble(c: u8) -> Option<u8> {
    match c {
        b'0'..=b'9' => Some(c - b'0'),
        b'a'..=b'f' => Some(c - b'a' + 10),
        _ => None,
    }
}

/// Parses 32 lowercase hex digits.
#[inline(always)]
pub(crate) fn hex(b: &[u8]) -> Option<[u8; 16]> {
    const EACH: u64 = 0x0101_0101_0101_0101;
    let mut out = 0;
    if b.len() != 32 {
        return None;
    }
    let mut wrong = 0;
    for (i, eight) in b.as_chunks::<8>().0.iter().enumerate() {
        let text = u64::from_le_bytes(*eight);
        let n = (text & (EACH * 15)) + (text >> 6 & EACH) * 9;
        // Validate by formatting the nibbles again and comparing with the input.
        let is_letter = (n + EACH * 6) >> 4 & EACH;
        wrong |= (n & (EACH * 0xf0)) | (text ^ (n + EACH * u64::from(b'0') + is_letter * 39));
        let pairs = (n << 4 | n >> 8) & 0x00ff_00ff_00ff_00ff;
        let halves = (pairs | pairs >> 8) & 0x0000_ffff_0000_ffff;
        out |= u128::from((halves | halves >> 16) as u32) << (32 * i);
    }
    (wrong == 0).then_some(out.to_le_bytes())
}

/// Parses a lowercase UUID.
#[inline(always)]
pub(crate) fn uuid(b: &[u8]) -> Option<[u8; 16]> {
    if b.len() != 36 || [8, 13, 18, 23].iter().any(|&i| b[i] != b'-') {
        return None;
    }
    let mut digits = [0; 32];
    let parts = [(0, 8), (9, 13), (14, 18), (19, 23), (24, 36)];
    let mut at = 0;
    for (from, to) in parts {
        digits[at..at + to - from].copy_from_slice(&b[from..to]);
        at += to - from;
    }
    hex(&digits)
}

/// Appends 16 bytes as hexadecimal digits.
pub(crate) fn write_hex(id: &[u8], out: &mut String) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    for b in id {
        out.push(char::from(DIGITS[usize::from(b >> 4)]));
        out.push(char::from(DIGITS[usize::from(b & 15)]));
    }
}

/// Appends 16 bytes as a UUID.
pub(crate) fn write_uuid(id: &[u8], out: &mut String) {
    for (i, part) in [0..4, 4..6, 6..8, 8..10, 10..16].into_iter().enumerate() {
        if i > 0 {
            out.push('-');
        }
        write_hex(id.get(part).unwrap_or_default(), out);
    }
}

/// If a value is a number with a unit, returns the length of the number.
pub(crate) fn before_unit(b: &[u8]) -> Option<usize> {
    let digits = b.iter().take_while(|c| c.is_ascii_digit() || **c == b'.').count();
    let unit = b.get(digits..).filter(|_| digits > 0)?;
    is_unit(unit).then_some(digits)
}

/// Matches units that follow a number without a space, and the `Z` after fractional seconds.
fn is_unit(text: &[u8]) -> bool {
    match text {
        [_] => b"smhdBbkKMGTZ".contains(&text[0]),
        [_, _] => {
            matches!(text, b"ns" | b"us" | b"ms" | b"kB" | b"KB" | b"MB" | b"GB" | b"Ki" | b"Mi" | b"Gi")
        }
        [_, _, _] => matches!(text, b"KiB" | b"MiB") || text == "µs".as_bytes(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_come_back_or_are_none() {
        for (text, value) in [
            ("0", Some((0, 0))),
            ("42", Some((42, 0))),
            ("007", Some((7, 3))),
            ("", None),
            ("1a", None),
            ("00", Some((0, 2))),
        ] {
            assert_eq!(int(text.as_bytes()), value, "{text}");
        }
        assert_eq!(int(b"1234567890123456789"), None);
        for (text, value) in [
            ("1.5", Some((1_500_000, 0))),
            ("0.000001", Some((1, 0))),
            ("1700000000.123456", Some((1_700_000_000_123_456, 0))),
            ("1.50", Some((1_500_000, PLACES | 2))),
            ("7.000", Some((7_000_000, PLACES | 3))),
            ("01.5", None),
            (".5", None),
            ("5.", None),
            ("1.0000000", None),
            ("123456789012.123456", None),
        ] {
            let found = decimal(text.as_bytes());
            assert_eq!(found, value, "{text}");
            if let Some((v, width)) = found {
                let mut out = String::new();
                write_decimal(v, width, &mut out);
                assert_eq!(out, text);
            }
        }
        let (v, width) = short_hex(b"00e8f2a4820f").unwrap();
        let mut out = String::new();
        write_short_hex(v, width, &mut out);
        assert_eq!(
            (out.as_str(), short_hex(b"c5e8f2a"), short_hex(b"C5E8F2A1")),
            ("00e8f2a4820f", None, None)
        );
        assert_eq!(addresses_with(b"25.0.0.25").unwrap().len(), 3 * 7);
        assert_eq!((addresses_with(b"1.2.3"), addresses_with(b"1.2.3.x")), (None, None));
        let octets = ["0", "255", "256", "01", ""].map(|o| octet(o.as_bytes()));
        assert_eq!(octets, [Some(0), Some(255), None, None, None]);
        write_address(10 << 24 | 42 << 16 | 255, &mut out);
        assert_eq!(out, "00e8f2a4820f10.42.0.255");
        let id = hex(b"0af7651916cd43dd8448eb211c80319c").unwrap();
        let mut out = String::new();
        write_hex(&id, &mut out);
        out.push(' ');
        write_uuid(&id, &mut out);
        assert_eq!(out, "0af7651916cd43dd8448eb211c80319c 0af76519-16cd-43dd-8448-eb211c80319c");
        assert_eq!(uuid(b"0af76519-16cd-43dd-8448-eb211c80319c"), Some(id));
        assert_eq!(uuid(b"0AF76519-16cd-43dd-8448-eb211c80319c"), None);
        assert_eq!(
            (before_unit(b"12ms"), before_unit(b"1.5s"), before_unit(b"5xx"), before_unit(b"ms")),
            (Some(2), Some(3), None, None)
        );
    }
}
