//! Templates: the text that lines share, with placeholders for values.
//!
//! While a block is being written, a template is a *key*: its text with markers that start with a byte that is invalid
//! in UTF-8. In the block it is a format string for DuckDB's `format` and Python's `str.format`. The arguments are the
//! components of the line's timestamp ([`clock::ARGUMENTS`]), followed by the value columns in table order.
//!
//! ```text
//! 0xff 1  u16 column, u8 width     a value; width: zero-padded digits, 0 for no padding
//! 0xff 2  u8 style                 the line's timestamp
//! 0xff 3  u16 length, name         ends the line or previous value; the value of this metadata follows
//! 0xff 4                           further metadata is in the column `more`
//! ```

use std::{fmt::Write as _, sync::LazyLock};

use hashbrown::HashTable;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    clock::{self, Style},
    columns::ColumnId,
    value::{HEXADECIMAL, PLACES},
};

const MARK: u8 = 0xff;
const VALUE: u8 = 1;
const CLOCK: u8 = 2;
const NAME: u8 = 3;
const MORE: u8 = 4;

/// The first argument that is a column.
pub(crate) const FIRST_COLUMN: usize = clock::ARGUMENTS.len();

pub(crate) fn put_value(key: &mut Vec<u8>, column: ColumnId, width: u8) {
    let [low, high] = column.to_le_bytes();
    key.extend_from_slice(&[MARK, VALUE, low, high, width]);
}

pub(crate) fn put_clock(key: &mut Vec<u8>, style: Style) {
    key.extend_from_slice(&[MARK, CLOCK, style.code()]);
}

pub(crate) fn put_name(key: &mut Vec<u8>, name: &str) {
    key.extend_from_slice(&[MARK, NAME]);
    key.extend_from_slice(&(name.len() as u16).to_le_bytes());
    key.extend_from_slice(name.as_bytes());
}

pub(crate) fn put_more(key: &mut Vec<u8>) {
    key.extend_from_slice(&[MARK, MORE]);
}

/// Appends parsed pieces to a key. `columns` maps the source table's columns to this writer's.
pub(crate) fn put_pieces(key: &mut Vec<u8>, pieces: &[Piece], columns: &[ColumnId]) {
    for piece in pieces {
        match piece {
            Piece::Text(text) => key.extend_from_slice(text.as_bytes()),
            Piece::Value { column, width } => {
                put_value(key, columns.get(*column).copied().unwrap_or(0), *width)
            }
            Piece::Clock(style) => put_clock(key, *style),
        }
    }
}

/// A template's cost to readers: 1, plus more if it is long.
pub(crate) fn weight(key: &[u8]) -> usize {
    1 + key.len() / 512
}

/// A writer's templates, numbered in order of creation.
#[derive(Debug, Default)]
pub(crate) struct Templates {
    keys: Vec<Box<[u8]>>,
    by_key: HashTable<u32>,
    weight: usize,
}

impl Templates {
    /// Interns a key. Returns its ID and whether it is new.
    pub fn intern(&mut self, key: &[u8]) -> (u32, bool) {
        let hash = xxh3_64(key);
        if let Some(&known) = self.by_key.find(hash, |&i| *self.keys[i as usize] == *key) {
            return (known, false);
        }
        let id = self.keys.len() as u32;
        self.keys.push(key.into());
        self.weight += weight(key);
        self.by_key.insert_unique(hash, id, |&i| xxh3_64(&self.keys[i as usize]));
        (id, true)
    }

    /// Returns the ID of an existing key.
    pub fn find(&self, key: &[u8]) -> Option<u32> {
        self.by_key.find(xxh3_64(key), |&i| *self.keys[i as usize] == *key).copied()
    }

    /// The total [`weight`] of all templates.
    pub fn weight(&self) -> usize {
        self.weight
    }

    /// Returns the number of templates.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns a template in its stored form. `argument` maps a column to its position in the table.
    pub fn text(&self, number: usize, argument: &dyn Fn(ColumnId) -> usize) -> TemplateText {
        self.keys.get(number).map_or_else(TemplateText::default, |key| TemplateText::of(key, argument))
    }

    /// Returns the templates from ID `first` on.
    pub fn texts_from(&self, first: usize, argument: &dyn Fn(ColumnId) -> usize) -> Vec<TemplateText> {
        (first..self.len()).map(|number| self.text(number, argument)).collect()
    }
}

/// A template as stored in a block.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct TemplateText {
    /// The format string of the line.
    pub line: String,
    /// Metadata names and format strings, sorted by name.
    pub metadata: Vec<(String, String)>,
    /// Whether further metadata is in the column `more`.
    pub more: bool,
}

impl TemplateText {
    fn of(key: &[u8], argument: &dyn Fn(ColumnId) -> usize) -> Self {
        let mut out = Self::default();
        let mut rest = key;
        while let Some(at) = rest.iter().position(|&b| b == MARK) {
            let (text, mark) = rest.split_at(at);
            escape(text, out.current());
            // Only the functions above write markers.
            let taken = match mark {
                [_, VALUE, low, high, width, ..] => {
                    let argument = FIRST_COLUMN + argument(ColumnId::from_le_bytes([*low, *high]));
                    let current = out.current();
                    let _ = match width {
                        0 => write!(current, "{{{argument}}}"),
                        w if *w >= PLACES => write!(current, "{{{argument}:.{}f}}", w - PLACES),
                        w if *w >= HEXADECIMAL => write!(current, "{{{argument}:0{}x}}", w - HEXADECIMAL),
                        w => write!(current, "{{{argument}:0{w}}}"),
                    };
                    5
                }
                [_, CLOCK, code, ..] => {
                    let format = Style::of(*code).map(Style::format).unwrap_or_default();
                    out.current().push_str(&format);
                    3
                }
                [_, NAME, low, high, name @ ..] => {
                    let len = usize::from(u16::from_le_bytes([*low, *high]));
                    let name = String::from_utf8_lossy(name.get(..len).unwrap_or_default()).into_owned();
                    out.metadata.push((name, String::new()));
                    4 + len
                }
                _ => {
                    out.more = true;
                    2
                }
            };
            rest = mark.get(taken..).unwrap_or_default();
        }
        escape(rest, out.current());
        out
    }

    fn current(&mut self) -> &mut String {
        self.metadata.last_mut().map_or(&mut self.line, |(_, value)| value)
    }
}

fn escape(text: &[u8], out: &mut String) {
    for part in text.split_inclusive(|b| matches!(b, b'{' | b'}')) {
        // Markers and braces fall on character boundaries.
        out.push_str(std::str::from_utf8(part).unwrap_or_default());
        if let Some(brace @ (b'{' | b'}')) = part.last() {
            out.push(char::from(*brace));
        }
    }
}

/// A part of a format string.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Piece {
    /// Text that is the same in all lines.
    Text(String),
    /// The value of a column, by its position among the table's value columns.
    Value {
        /// The position.
        column: usize,
        /// Minimum number of digits, or 0 for no padding. May include the [`HEXADECIMAL`] or [`PLACES`] flag.
        width: u8,
    },
    /// The line's timestamp.
    Clock(Style),
}

/// Parses a format string. Returns `None` if it is not a valid template.
pub(crate) fn parse(format: &str) -> Option<Vec<Piece>> {
    let mut pieces = Vec::new();
    let mut text = String::new();
    let mut rest = format;
    while let Some(at) = memchr::memchr2(b'{', b'}', rest.as_bytes()) {
        text.push_str(&rest[..at]);
        rest = &rest[at..];
        if rest.starts_with("{{") || rest.starts_with("}}") {
            text.push_str(&rest[..1]);
            rest = &rest[2..];
            continue;
        }
        if !text.is_empty() {
            pieces.push(Piece::Text(std::mem::take(&mut text)));
        }
        let (piece, after) = placeholder(rest)?;
        pieces.push(piece);
        rest = after;
    }
    text.push_str(rest);
    if !text.is_empty() {
        pieces.push(Piece::Text(text));
    }
    pieces.shrink_to_fit();
    Some(pieces)
}

fn placeholder(text: &str) -> Option<(Piece, &str)> {
    // These are a few bytes long, for which a searcher takes longer to set up than to run.
    fn split(text: &str, at: u8) -> Option<(&str, &str)> {
        text.bytes().position(|b| b == at).map(|at| (&text[..at], &text[at + 1..]))
    }
    let (inner, after) = split(text.strip_prefix('{')?, b'}')?;
    let (argument, format) = split(inner, b':').unwrap_or((inner, "0"));
    let is_column = argument.parse().ok().filter(|&a: &usize| a >= FIRST_COLUMN);
    if let Some(argument) = is_column {
        let width = match format.strip_prefix('.').and_then(|f| f.strip_suffix('f')) {
            Some(places) => PLACES | places.parse::<u8>().ok().filter(|p| (1..=6).contains(p))?,
            None if format.ends_with('x') => {
                let digits = format.strip_prefix('0')?.strip_suffix('x')?.parse::<u8>().ok();
                HEXADECIMAL | digits.filter(|d| (8..16).contains(d))?
            }
            None => format.strip_prefix('0')?.parse::<u8>().ok().or((format == "0").then_some(0))?,
        };
        return Some((Piece::Value { column: argument - FIRST_COLUMN, width }, after));
    }
    // Take the longest match, because some styles are prefixes of others.
    static FORMATS: LazyLock<Vec<(Style, String)>> =
        LazyLock::new(|| clock::styles().map(|s| (s, s.format())).collect());
    let found = FORMATS.iter().filter_map(|(style, format)| Some((*style, text.strip_prefix(format)?)));
    let (style, after) = found.min_by_key(|(_, after)| after.len())?;
    Some((Piece::Clock(style), after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_are_format_strings_and_come_back() {
        let mut key = b"{\"a\":\"".to_vec();
        put_value(&mut key, 7, 0);
        key.extend_from_slice(b"\",\"t\":\"");
        let style = Style { date: clock::Date::Iso, fraction: clock::Fraction::Millis };
        put_clock(&mut key, style);
        key.extend_from_slice("Z\"} ü".as_bytes());
        put_value(&mut key, 8, 3);
        put_name(&mut key, "trace_id");
        put_value(&mut key, 7, 0);
        put_name(&mut key, "empty{}");
        put_more(&mut key);
        let text = TemplateText::of(&key, &|id| usize::from(id) - 7);
        assert_eq!(text.line, format!("{{{{\"a\":\"{{10}}\",\"t\":\"{}Z\"}}}} ü{{11:03}}", style.format()));
        assert_eq!(
            text.metadata,
            [("trace_id".to_owned(), "{10}".to_owned()), ("empty{}".to_owned(), String::new())]
        );
        assert!(text.more);
        let pieces = parse(&text.line).unwrap();
        assert_eq!(pieces.len(), 6);
        assert_eq!(pieces[1], Piece::Value { column: 0, width: 0 });
        assert_eq!(pieces[3], Piece::Clock(style));
        assert_eq!(pieces[5], Piece::Value { column: 1, width: 3 });
        let mut again = Vec::new();
        put_pieces(&mut again, &pieces, &[7, 8]);
        assert!(key.starts_with(&again));
        for style in clock::styles() {
            assert_eq!(parse(&style.format()), Some(vec![Piece::Clock(style)]));
        }
        for bad in ["{", "}", "{x}", "{3}", "{10:x}", "a}b"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_key_has_one_number() {
        let mut templates = Templates::default();
        assert_eq!(templates.intern(b"a"), (0, true));
        assert_eq!(templates.intern(b"b"), (1, true));
        assert_eq!(templates.intern(b"a"), (0, false));
        assert_eq!(templates.len(), 2);
    }
}
