//! The columns `more0` to `more63`, which hold the names that are too rare for a column of their own.
//!
//! A value is a sequence of `␞ name ␟ value`. Names and values never contain these separators, so a substring search
//! finds a name without parsing other pairs. Neither they nor their escapes are part of a word, so the index has the
//! same words as for a column of its own.

use std::{borrow::Cow, ops::Range};

use hashbrown::HashMap;
use memchr::{memchr3, memmem};
use xxhash_rust::xxh3::xxh3_64;

use crate::read::{Column, NO_CODE, Typed};

/// A query on a rare name reads one part in this many of the rare metadata.
pub(crate) const COLUMNS: usize = 64;

const PREFIX: &str = "more";
const ESCAPE: char = '\x1d';
pub(crate) const BEFORE_NAME: char = '\x1e';
pub(crate) const BEFORE_VALUE: char = '\x1f';
/// Characters and their escapes, in the order of encoding.
pub(crate) const ESCAPES: [(char, &str); 3] =
    [(ESCAPE, "\x1d!"), (BEFORE_NAME, "\x1d#"), (BEFORE_VALUE, "\x1d$")];

/// The number of the column for a name.
pub(crate) fn number_for(name: &str) -> usize {
    (xxh3_64(name.as_bytes()) % COLUMNS as u64) as usize
}

pub(crate) fn column_name(number: usize) -> String {
    format!("{PREFIX}{number}")
}

/// The inverse of [`column_name`]. Returns `None` for other columns.
pub(crate) fn number_of(column: &str) -> Option<usize> {
    column.strip_prefix(PREFIX)?.parse().ok()
}

fn escaped(text: &str) -> Cow<'_, str> {
    match memchr3(ESCAPE as u8, BEFORE_NAME as u8, BEFORE_VALUE as u8, text.as_bytes()) {
        None => text.into(),
        Some(_) => ESCAPES.iter().fold(text.to_owned(), |text, (from, to)| text.replace(*from, to)).into(),
    }
}

fn unescaped(text: &str) -> Cow<'_, str> {
    if !text.contains(ESCAPE) {
        return text.into();
    }
    ESCAPES.iter().rfold(text.to_owned(), |text, (to, from)| text.replace(from, &to.to_string())).into()
}

/// Appends a pair.
pub(crate) fn put(name: &str, value: &str, out: &mut String) {
    out.push(BEFORE_NAME);
    out.push_str(&escaped(name));
    out.push(BEFORE_VALUE);
    out.push_str(&escaped(value));
}

/// The names and values in a row's value.
pub(crate) fn pairs(text: &str) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
    let pairs = text.split(BEFORE_NAME).filter_map(|pair| pair.split_once(BEFORE_VALUE));
    pairs.map(|(name, value)| (unescaped(name), unescaped(value)))
}

/// Finds the values of one name.
pub(crate) struct NameFinder(memmem::Finder<'static>);

impl NameFinder {
    pub fn new(name: &str) -> Self {
        let mut start = String::new();
        put(name, "", &mut start);
        Self(memmem::Finder::new(&start).into_owned())
    }

    /// The name's value in a row's value.
    pub fn value<'a>(&self, text: &'a str) -> Option<Cow<'a, str>> {
        let rest = text.get(self.0.find(text.as_bytes())? + self.0.needle().len()..)?;
        rest.split(BEFORE_NAME).next().map(unescaped)
    }

    /// The sorted positions of the values that have the name.
    pub fn positions(&self, values: &Typed) -> Vec<u32> {
        let Typed::Texts(ends, all) = values else { return Vec::new() };
        let position = |at: usize| ends.partition_point(|&end| end as usize <= at) as u32;
        self.0.find_iter(all.as_bytes()).map(position).collect()
    }
}

/// The values of one name in the loaded pages of a shared column, with a dictionary.
#[derive(Debug, Default)]
pub(crate) struct Picked {
    /// By row, up to the last that has the name.
    codes: Vec<u32>,
    texts: Vec<String>,
}

impl Picked {
    pub fn new(column: &Column, name: &str) -> Self {
        let (finder, mut rows) = (NameFinder::new(name), Vec::new());
        column.rows_with(|values| finder.positions(values), &mut rows);
        let mut out = Self::default();
        out.codes.resize(rows.iter().max().map_or(0, |last| *last as usize + 1), NO_CODE);
        let mut known: HashMap<Cow<'_, str>, u32> = HashMap::new();
        for row in rows.into_iter().map(|row| row as usize) {
            let Some(value) = column.text(row).and_then(|text| finder.value(text)) else { continue };
            out.codes[row] = *known.entry(value).or_insert_with_key(|value| {
                out.texts.push(value.to_string());
                out.texts.len() as u32 - 1
            });
        }
        out
    }

    /// The number of distinct values.
    pub fn distinct(&self) -> usize {
        self.texts.len()
    }

    /// The code of a row's value, or [`NO_CODE`] if it lacks the name.
    #[inline]
    pub fn code(&self, row: usize) -> u32 {
        self.codes.get(row).copied().unwrap_or(NO_CODE)
    }

    /// The codes of the rows in a range that have the name.
    pub fn codes_in(&self, rows: Range<usize>) -> Vec<u32> {
        let codes = self.codes.get(rows.start..rows.end.min(self.codes.len())).unwrap_or_default();
        codes.iter().copied().filter(|code| *code != NO_CODE).collect()
    }

    pub fn text(&self, code: u32) -> &str {
        self.texts.get(code as usize).map_or("", String::as_str)
    }
}
