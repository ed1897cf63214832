//! The rules by which a value is read at its place in a line.

use super::{Value, masks::Masks};
use crate::logs::{
    clock,
    columns::{Kind, Slot},
    value,
};

const DIGIT: u8 = 1;
const HEX: u8 = 2;
const LETTER: u8 = 4;

/// What a byte is; 0 for what stands between words. Bytes of characters beyond ASCII are letters.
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

/// How long a path, an address or a quoted text may be and still be one value.
const TEXT_MAX: usize = 2048;
/// Longer paths may be cut; a character has up to four bytes.
const PATH_MAX: usize = TEXT_MAX - 4;

/// Where a value stands, which says how to read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// Behind a key.
    Field { is_json: bool, is_quoted: bool },
    /// A word of free text that has a digit.
    Word,
    /// Several words without: a name.
    Name,
    /// One word where only names stand.
    Known,
    /// A path.
    Path,
    /// The number that a path ends with.
    Number,
    /// Between quotes.
    Quoted,
}

/// What a value is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sort {
    /// Of a field: goes to its key's column.
    Field(Kind),
    /// Goes to a slot.
    Slot(Slot),
}

/// How the value of a column is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Form {
    pub place: Place,
    pub sort: Sort,
}

/// A value as it was read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Read {
    pub sort: Sort,
    pub start: usize,
    pub end: usize,
    pub width: u8,
    pub value: Value,
}

/// A line and what its bytes are.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub line: &'a [u8],
    pub masks: &'a Masks,
}

// What is always inlined would hand its result on through memory, written in small pieces and read in large ones: the processor stalls.
impl Reader<'_> {
    /// The value at a place as the walk would read it, if it would. `ts`: the line's timestamp where its time was not met yet.
    #[inline(always)]
    pub fn at(&self, place: Place, start: usize, ts: Option<i64>) -> Option<Read> {
        let text = |slot, end| Read { sort: Sort::Slot(slot), start, end, width: 0, value: Value::Text };
        match place {
            Place::Field { is_json, is_quoted } => {
                let end = self.field_end(start, is_json, is_quoted)?;
                let has_digit = self.masks.has_digit(start, end);
                let is_time =
                    |ts| has_digit && end - start >= 15 && clock::read(self.line, start, ts).is_some();
                let read =
                    if ts.is_some_and(is_time) { None } else { Some(self.field(start, end, has_digit)) };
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
                let goes_on = matches!(self.line.get(end), Some(b'-' | b'.'));
                match place {
                    Place::Name => self.name(start, end),
                    _ => Some(end).filter(|_| !goes_on),
                }
                .map(|end| text(Slot::Name, end))
            }
            Place::Path => {
                let end = self.path_end(start).filter(|_| self.line[start] == b'/')?;
                Some(text(Slot::Token, self.number_of_path(start, end).unwrap_or(end)))
            }
            Place::Number => self.number(start),
            Place::Quoted => self.quoted(start).map(|end| text(Slot::Quoted, end)),
        }
    }

    /// Where a field's value ends that has neither spaces nor escapes; `None` where it is something else.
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

    /// The value of a field that is no time. A sign, and a unit behind a number, are not part of it.
    #[inline(always)]
    pub fn field(&self, from: usize, to: usize, has_digit: bool) -> Read {
        let all = Read { sort: Sort::Field(Kind::Text), start: from, end: to, width: 0, value: Value::Text };
        if !has_digit {
            return all;
        }
        let start = from + usize::from(self.line[from] == b'-' && to - from > 1);
        let text = &self.line[start..to];
        let of = |kind, end, width, value| Read { sort: Sort::Field(kind), start, end, width, value };
        // No number is as long as an id.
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
        value::decimal(&text[..number])
            .map_or(all, |(v, width)| of(Kind::Decimal, start + number, width, Value::Int(v)))
    }

    /// Where the line's time may begin, if it does within a word. klog's letter for the level stands before it.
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

    /// Whether a word is a protocol's version: there are few.
    #[inline]
    pub fn is_version(&self, start: usize, end: usize) -> bool {
        self.line[..start].ends_with(b"HTTP/") && self.line[start..end].iter().all(u8::is_ascii_digit)
    }

    /// The value in a word of free text; `None` where it is part of the template.
    #[inline(always)]
    pub fn word(&self, start: usize, end: usize) -> Option<Read> {
        let line = self.line;
        let text = &line[start..end];
        let seen = text.iter().fold(0, |seen, &b| seen | CLASS[usize::from(b)]);
        let of = |slot, end, width, value| Some(Read { sort: Sort::Slot(slot), start, end, width, value });
        if seen & DIGIT == 0 {
            return None;
        }
        if seen == DIGIT {
            if line.get(end) == Some(&b'.')
                && let Some((end, v)) = self.address(start)
            {
                return of(Slot::Address, end, 0, Value::Int(v));
            }
            return match value::int(text) {
                Some((v, width)) => of(Slot::Int, end, width, Value::Int(v)),
                None => of(Slot::Name, end, 0, Value::Text),
            };
        }
        if seen & LETTER == 0 {
            if let Some(id) = value::hex(text) {
                return of(Slot::Hex, end, 0, Value::id(id));
            }
            let uuid =
                line.get(start..start + 36).filter(|_| text.len() == 8 && line.get(end) == Some(&b'-'));
            let ends = line.get(start + 36).is_none_or(|&b| !is_word(b));
            if let Some(id) = uuid.and_then(value::uuid).filter(|_| ends) {
                return of(Slot::Uuid, start + 36, 0, Value::id(id));
            }
            if let Some((v, width)) = value::short_hex(text) {
                return of(Slot::ShortHex, end, width, Value::Int(v));
            }
            if text.len() >= 8 {
                return of(Slot::Name, end, 0, Value::Text);
            }
        }
        if let Some(digits) = value::before_unit(text)
            && let Some((v, width)) = value::int(&text[..digits])
        {
            return of(Slot::Int, start + digits, width, Value::Int(v));
        }
        if is_mixed(text) { of(Slot::Name, end, 0, Value::Text) } else { None }
    }

    /// The end of a name of several words (`annual-lynx`, `orders.csv`, `org.acme.Cart`), of which the first ends at `end`: there are as many
    /// as there are things, and each would be a template. `None` where there is one word only, or a key.
    pub fn name(&self, start: usize, mut end: usize) -> Option<usize> {
        let first = end;
        while matches!(self.line.get(end), Some(b'-' | b'.')) && end - start < TEXT_MAX {
            let next = self.masks.word_end(end + 1);
            // Numbers and ids have columns of their own.
            if next == end + 1 || self.masks.has_digit(end + 1, next) {
                break;
            }
            end = next;
        }
        let is_key = match self.line.get(end) {
            Some(b'=') => true,
            Some(b'"') => self.line.get(end + 1) == Some(&b':'),
            _ => false,
        };
        (end > first && !is_key).then_some(end)
    }

    /// The end of an IPv4 address that begins at a byte, and the address as a number.
    fn address(&self, start: usize) -> Option<(usize, i64)> {
        let (mut at, mut address) = (start, 0);
        for part in 0..4 {
            let digits = self.line[at..].iter().take(4).take_while(|b| b.is_ascii_digit()).count();
            address = address << 8 | value::octet(&self.line[at..at + digits])?;
            at += digits;
            if part < 3 {
                if self.line.get(at) != Some(&b'.') {
                    return None;
                }
                at += 1;
            }
        }
        let goes_on = self.line.get(at).is_some_and(|&b| is_word(b));
        (!goes_on).then_some((at, address))
    }

    /// Where a path ends. `None` where it is too short for one, or so long that it may have been cut.
    pub fn path_end(&self, from: usize) -> Option<usize> {
        let end = self.until_space(from);
        (3..PATH_MAX).contains(&(end - from)).then_some(end)
    }

    /// Where what may be a path ends, or is cut.
    pub fn until_space(&self, from: usize) -> usize {
        let stop = |b: &u8| matches!(b, 0..=b' ' | b'"' | b'\'' | b')' | b',' | b'\\' | b'>');
        let rest = self.line.get(from..).unwrap_or_default();
        let mut end = rest.iter().take(TEXT_MAX).position(stop).unwrap_or(rest.len().min(TEXT_MAX));
        // Not in the middle of a character.
        while rest.get(end).is_some_and(|b| b & 0xc0 == 0x80) {
            end -= 1;
        }
        from + end
    }

    /// Where the number begins that a path ends with: it has a slot of its own, as there are as many as things.
    pub fn number_of_path(&self, start: usize, end: usize) -> Option<usize> {
        let digits = self.line[start..end].iter().rev().take_while(|b| b.is_ascii_digit()).count();
        let name = end - digits;
        let is_part = name > start + 1 && self.line[name - 1] == b'/';
        (is_part && value::int(&self.line[name..end]).is_some()).then_some(name)
    }

    /// The number at a byte.
    pub fn number(&self, start: usize) -> Option<Read> {
        let rest = self.line.get(start..)?;
        let end = start + rest.iter().take(19).take_while(|b| b.is_ascii_digit()).count();
        let (v, width) = value::int(&self.line[start..end])?;
        Some(Read { sort: Sort::Slot(Slot::Int), start, end, width, value: Value::Int(v) })
    }

    /// The end of a quoted text with a number in it (a browser's name): one value, unless it is a request.
    pub fn quoted(&self, from: usize) -> Option<usize> {
        let rest = self.line.get(from..)?;
        let rest = rest.get(..TEXT_MAX).unwrap_or(rest);
        let text = &rest[..rest.iter().position(|&b| b == b'"')?];
        let is_request = [&b"GET "[..], b"POST ", b"PUT ", b"DELETE ", b"HEAD ", b"PATCH ", b"OPTIONS "];
        let is_request = is_request.iter().any(|m| text.starts_with(m));
        let plain = text.iter().any(u8::is_ascii_digit) && !text.contains(&b'\\') && !text.contains(&b'\n');
        (plain && !is_request).then_some(from + text.len())
    }
}

/// Whether letters follow digits and digits follow letters: a random name rather than a version.
fn is_mixed(text: &[u8]) -> bool {
    let changes = |from: u8| {
        text.windows(2).any(|w| {
            let (a, b) = (CLASS[usize::from(w[0])] == DIGIT, CLASS[usize::from(w[1])] == DIGIT);
            a != b && a == (from == DIGIT)
        })
    };
    changes(DIGIT) && changes(LETTER)
}
