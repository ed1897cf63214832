//! Rules for parsing a value at a given position in a line.

use super::Value;
use crate::{
    clock,
    columns::{KEY_LENGTH_MAX, Kind, Slot},
    masks::Masks,
    value,
};

const DIGIT: u8 = 1;
const HEX: u8 = 2;
const LETTER: u8 = 4;

/// Byte classes, with 0 for separators. Non-ASCII bytes count as letters.
const CLASS: [u8; 256] = {
    let mut class = [0; 256];
    let mut b = 0;
    while b < 256 {
        class[b] = match b as u8 {
            b'0'..=b'9' => DIGIT,
            b'a'..=b'f' => HEX,
            b'g'..=b'z' | b'A'..=b'Z' | b'_' | 128.. => LETTER,
            _ => 0,
        };
        b += 1;
    }
    class
};

/// Whether a byte is part of a word.
#[inline]
pub(super) fn is_word(b: u8) -> bool {
    CLASS[usize::from(b)] != 0
}

/// Maximum length of a path, address or quoted string that is treated as one value.
const TEXT_MAX: usize = 2048;
/// Longer paths may have been truncated. A character takes up to four bytes.
const PATH_MAX: usize = TEXT_MAX - 4;

/// Keys with more digits are treated as IDs.
const KEY_DIGITS_MAX: usize = 3;

/// A value's context in the line, which determines how it is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// After a key.
    Field { is_json: bool, is_quoted: bool },
    /// A word of free text that contains a digit.
    Word,
    /// A compound name whose first word has no digit.
    Name,
    /// A single word at a position known to hold names.
    Known,
    /// A path.
    Path,
    /// The number at the end of a path.
    Number,
    /// Between quotes.
    Quoted,
}

/// The destination of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sort {
    /// A field value, which goes to its key's column.
    Field(Kind),
    /// Goes to a slot.
    Slot(Slot),
}

/// How a column's value is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Form {
    pub place: Place,
    pub sort: Sort,
}

/// A parsed value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Read {
    pub sort: Sort,
    pub start: usize,
    pub end: usize,
    pub width: u8,
    pub value: Value,
}

/// The key of a field.
#[derive(Clone, Copy)]
pub(super) struct Key {
    pub start: usize,
    pub end: usize,
    /// `"key":` rather than `key=`.
    pub is_json: bool,
}

/// A line and its byte masks.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub line: &'a [u8],
    pub masks: &'a Masks,
}

// Some methods are always inlined. Otherwise they would return through memory with small stores and large loads,
// causing store-forwarding stalls.
impl Reader<'_> {
    /// Parses the value at `start` exactly as the walk would. `ts` is the line's timestamp, if no timestamp has been
    /// found in the text yet.
    #[inline(always)]
    pub fn at(&self, place: Place, start: usize, ts: Option<i64>) -> Option<Read> {
        let text = |slot, end| Read { sort: Sort::Slot(slot), start, end, width: 0, value: Value::Text };
        match place {
            Place::Field { is_json, is_quoted } => {
                let end = self.field_end(start, is_json, is_quoted)?;
                let has_digit = self.masks.has_digit(start, end);
                let is_time =
                    |ts| has_digit && end - start >= 15 && clock::read(self.line, start, ts).is_some();
                let read = if ts.is_some_and(is_time) { None } else { self.field(start, end, has_digit) };
                read.filter(|r| r.start == start)
            }
            Place::Word => {
                let end = self.masks.word_end(start);
                let time = self.time_in_word(start, end);
                let is_time = |ts| time.is_some_and(|at| clock::read(self.line, at, ts).is_some());
                let is_text = ts.is_some_and(is_time) || self.is_version(start, end);
                if is_text { None } else { self.word(start, end) }
            }
            Place::Name | Place::Known => {
                let end = self.masks.word_end(start);
                if end == start || self.masks.has_digit(start, end) {
                    return None;
                }
                let name_end = self.name_end(start, end);
                ((name_end > end) == (place == Place::Name)).then(|| text(Slot::Name, name_end))
            }
            Place::Path => {
                let end = self.path_end(start).filter(|_| self.line[start] == b'/')?;
                Some(text(Slot::Token, self.number_of_path(start, end).unwrap_or(end)))
            }
            Place::Number => self.number(start),
            Place::Quoted => self.quoted(start).map(|end| text(Slot::Quoted, end)),
        }
    }

    /// Returns the end of a field value without spaces or escapes, or `None` for any other value.
    #[inline(always)]
    pub fn field_end(&self, from: usize, is_json: bool, is_quoted: bool) -> Option<usize> {
        let mut to = self.masks.stop(from);
        if is_json && !is_quoted {
            let more = self.line.get(from..to)?.iter().position(|b| matches!(b, b',' | b'}' | b']'));
            to = more.map_or(to, |n| from + n);
        }
        let closed = (self.line.get(to) == Some(&b'"')) == is_quoted;
        let text = self.line.get(from..to)?;
        let is_nested = !is_quoted && matches!(text.first(), Some(b'{' | b'['));
        (closed && !text.is_empty() && !is_nested).then_some(to)
    }

    /// Parses a field value that is not a timestamp, excluding any sign and unit suffix. Returns `None` for Unix times
    /// with more decimal places than a column holds, which are parsed as two numbers.
    #[inline(always)]
    pub fn field(&self, from: usize, to: usize, has_digit: bool) -> Option<Read> {
        let all =
            Some(Read { sort: Sort::Field(Kind::Text), start: from, end: to, width: 0, value: Value::Text });
        if !has_digit {
            return all;
        }
        let start = from + usize::from(self.line[from] == b'-' && to - from > 1);
        let text = &self.line[start..to];
        let of = |kind, end, width, value| Some(Read { sort: Sort::Field(kind), start, end, width, value });
        // No number is as long as an ID.
        match text.len() {
            32 => return value::hex(text).map_or(all, |id| of(Kind::Hex, to, 0, Value::id(id))),
            36 => return value::uuid(text).map_or(all, |id| of(Kind::Uuid, to, 0, Value::id(id))),
            _ if !text[0].is_ascii_digit() => return all,
            _ => {}
        }
        let has_unit = !text[text.len() - 1].is_ascii_digit();
        let number = if has_unit { value::before_unit(text).unwrap_or(0) } else { text.len() };
        if let Some((v, width)) = value::int(&text[..number]) {
            return of(Kind::Int, start + number, width, Value::Int(v));
        }
        match value::decimal(&text[..number]) {
            Some((v, width)) => of(Kind::Decimal, start + number, width, Value::Int(v)),
            None => all.filter(|_| !is_unix_time(text)),
        }
    }

    /// Returns the key that a name forms or starts, if any. The key does not start before `done`.
    #[inline]
    pub fn key(&self, done: usize, mut start: usize, mut end: usize) -> Option<Key> {
        let line = self.line;
        let is_key = |b: &&u8| is_word(**b) || matches!(b, b'.' | b'-' | b'@' | b'/');
        let is_json = line.get(end) != Some(&b'=');
        if is_json {
            start -= usize::from(line[done..start].ends_with(b"@"));
            let before = line[..start].strip_suffix(b"\"")?.trim_ascii_end();
            end += line[end..].iter().take(KEY_LENGTH_MAX).take_while(|b| is_key(b) || **b == b':').count();
            if !matches!(before.last(), None | Some(b'{' | b',')) || !line[end..].starts_with(b"\":") {
                return None;
            }
        } else {
            start -= line[done..start].iter().rev().take(KEY_LENGTH_MAX).take_while(is_key).count();
            let begins = line[..start].last().is_none_or(|b| b" \t,([{;".contains(b));
            // Skip `--flag=1`: programs log hundreds of flags, each only once.
            if !begins || line[start] == b'-' {
                return None;
            }
        }
        let digits = line[start..end].iter().filter(|b| b.is_ascii_digit()).count();
        (end - start <= KEY_LENGTH_MAX && digits <= KEY_DIGITS_MAX).then_some(Key { start, end, is_json })
    }

    /// Returns where a timestamp may start in a word. In klog format, it follows the severity letter.
    pub fn time_in_word(&self, start: usize, end: usize) -> Option<usize> {
        let length = end - start;
        let is_klog =
            length == 5 && self.line[start].is_ascii_uppercase() && self.line.get(end) == Some(&b' ');
        let may_be = match self.line.get(end) {
            Some(b'-' | b'/') => length == 4 || length == 2,
            Some(b' ') => is_klog || length == 3,
            _ => false,
        };
        may_be.then_some(start + usize::from(is_klog))
    }

    /// Whether a word is a protocol version. There are only a few, so they stay in the template.
    #[inline]
    pub fn is_version(&self, start: usize, end: usize) -> bool {
        self.line[..start].ends_with(b"HTTP/") && self.line[start..end].iter().all(u8::is_ascii_digit)
    }

    /// Parses the value in a word of free text. Returns `None` if the word is part of the template.
    #[inline(always)]
    pub fn word(&self, start: usize, end: usize) -> Option<Read> {
        let line = self.line;
        let text = &line[start..end];
        let seen = text.iter().fold(0, |seen, &b| seen | CLASS[usize::from(b)]);
        let of = |slot, end, width, value| Some(Read { sort: Sort::Slot(slot), start, end, width, value });
        if seen & DIGIT == 0 {
            return None;
        }
        if text.len() == 8
            && let Some(id) = self.uuid(start)
        {
            return of(Slot::Uuid, start + 36, 0, Value::id(id));
        }
        if seen == DIGIT {
            if line.get(end) == Some(&b'.')
                && let Some((length, v)) = value::address_at(&line[start..])
                && line.get(start + length).is_none_or(|&b| !is_word(b))
            {
                return of(Slot::Address, start + length, 0, Value::Int(v));
            }
            return match value::int(text) {
                Some((v, width)) => of(Slot::Int, end, width.max(self.width(start, end)), Value::Int(v)),
                None => of(Slot::Name, end, 0, Value::Text),
            };
        }
        if seen & LETTER == 0 {
            if let Some(id) = value::hex(text) {
                return of(Slot::Hex, end, 0, Value::id(id));
            }
            if let Some((v, width)) = value::short_hex(text) {
                return of(Slot::ShortHex, end, width, Value::Int(v));
            }
        }
        if let Some(digits) = value::before_unit(text)
            && let Some((v, width)) = value::int(&text[..digits])
        {
            return of(
                Slot::Int,
                start + digits,
                width.max(self.width(start, start + digits)),
                Value::Int(v),
            );
        }
        // Short words such as `v1` have few variants, so they stay in the template.
        let end = self.name_end(start, end);
        if end - start > 2 { of(Slot::Name, end, 0, Value::Text) } else { None }
    }

    /// Parses the UUID at `start`.
    fn uuid(&self, start: usize) -> Option<[u8; 16]> {
        let ends = self.line.get(start + 36).is_none_or(|&b| !is_word(b));
        value::uuid(self.line.get(start..start + 36)?).filter(|_| ends)
    }

    /// Returns the fixed width of a fraction or a date or time component, otherwise 0. A fixed width keeps a leading
    /// zero from creating another template.
    #[inline]
    fn width(&self, start: usize, end: usize) -> u8 {
        match (&self.line[..start], end - start, &self.line[end..]) {
            ([.., b'0'..=b'9', b'.'], 2.., _) => (end - start) as u8,
            ([.., b'0'..=b'9', b':' | b'-'], 2, _) | (_, 2, [b':', b'0'..=b'9', ..]) => 2,
            _ => 0,
        }
    }

    /// Returns the end of a compound name (`annual-lynx`, `org.acme.Cart`, `api-7c9d8f6b5-x2x4z`) whose first word ends
    /// at `end`. Such names have high cardinality and would each create a template. IDs and trailing numbers get their
    /// own columns.
    #[inline]
    pub fn name_end(&self, start: usize, mut end: usize) -> usize {
        let mut at = end;
        while matches!(self.line.get(at), Some(b'-' | b'.')) && at - start < TEXT_MAX {
            let word = &self.line[at + 1..self.masks.word_end(at + 1)];
            let is_uuid = word.len() == 8 && self.uuid(at + 1).is_some();
            if word.is_empty() || is_uuid || value::hex(word).is_some() {
                break;
            }
            at += 1 + word.len();
            if !word.iter().all(u8::is_ascii_digit) {
                end = at;
            }
        }
        end
    }

    /// Returns the end of a path, or `None` if it is too short or may have been truncated.
    pub fn path_end(&self, from: usize) -> Option<usize> {
        let end = self.until_space(from);
        (3..PATH_MAX).contains(&(end - from)).then_some(end)
    }

    /// Returns the end of a possible path, truncated to the length limit.
    pub fn until_space(&self, from: usize) -> usize {
        let stop = |b: &u8| matches!(b, 0..=b' ' | b'"' | b'\'' | b')' | b',' | b'\\' | b'>');
        let rest = self.line.get(from..).unwrap_or_default();
        let mut end = rest.iter().take(TEXT_MAX).position(stop).unwrap_or(rest.len().min(TEXT_MAX));
        // Back up to a character boundary.
        while rest.get(end).is_some_and(|b| b & 0xc0 == 0x80) {
            end -= 1;
        }
        from + end
    }

    /// Returns the start of a path's trailing number. It has high cardinality, so it gets its own slot.
    pub fn number_of_path(&self, start: usize, end: usize) -> Option<usize> {
        let digits = self.line[start..end].iter().rev().take_while(|b| b.is_ascii_digit()).count();
        let name = end - digits;
        let is_part = name > start + 1 && self.line[name - 1] == b'/';
        (is_part && value::int(&self.line[name..end]).is_some()).then_some(name)
    }

    /// Parses the number at `start`.
    pub fn number(&self, start: usize) -> Option<Read> {
        let rest = self.line.get(start..)?;
        let end = start + rest.iter().take(19).take_while(|b| b.is_ascii_digit()).count();
        let (v, width) = value::int(&self.line[start..end])?;
        Some(Read { sort: Sort::Slot(Slot::Int), start, end, width, value: Value::Int(v) })
    }

    /// Returns the end of a quoted string that contains a digit, such as a user agent. It is one value, unless it is an
    /// HTTP request line.
    pub fn quoted(&self, from: usize) -> Option<usize> {
        let text = &self.line[from..self.quote_end(from)?];
        let is_request = [&b"GET "[..], b"POST ", b"PUT ", b"DELETE ", b"HEAD ", b"PATCH ", b"OPTIONS "];
        let is_request = is_request.iter().any(|m| text.starts_with(m));
        (text.iter().any(u8::is_ascii_digit) && !is_request).then_some(from + text.len())
    }

    /// Returns the end of a quoted string without escapes or newlines.
    pub fn quote_end(&self, from: usize) -> Option<usize> {
        let rest = self.line.get(from..)?;
        let length = memchr::memchr3(b'"', b'\\', b'\n', rest.get(..TEXT_MAX).unwrap_or(rest))?;
        (rest[length] == b'"').then_some(from + length)
    }
}

/// Whether `text` is a present-day Unix time in seconds or milliseconds, with a fraction.
fn is_unix_time(text: &[u8]) -> bool {
    let digits = text.iter().take_while(|b| b.is_ascii_digit()).count();
    matches!(digits, 10 | 13) && text[digits..].strip_prefix(b".").and_then(value::int).is_some()
}
