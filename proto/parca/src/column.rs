//! Reads single values of Arrow's columnar layouts, and checks each offset when it is used.

use std::{borrow::Cow, collections::BTreeMap, ops::Range, rc::Rc};

use sextant_profiles::{Error, decoding::malformed};

use crate::Result;

/// A view of a string has four 32-bit words: its length, and then either its bytes, or a prefix, a buffer and an offset.
const VIEW_BYTES: usize = 16;
const INLINE_BYTES_MAX: usize = 12;
/// Longer strings are cut. Rows share strings, so reading one must take little time.
const TEXT_BYTES_MAX: usize = 4096;

pub(crate) type Buffer<'a> = Cow<'a, [u8]>;
pub(crate) type ListId = (usize, Range<usize>);
pub(crate) type Fields<'a> = BTreeMap<&'a str, Column<'a>>;

pub(crate) struct Column<'a> {
    pub name: &'a str,
    pub len: usize,
    /// Empty if no value is null.
    pub validity: Buffer<'a>,
    pub layout: Layout<'a>,
}

pub(crate) enum Layout<'a> {
    /// A type that no profile needs.
    Unread,
    Integers(Integers<'a>),
    Strings {
        offsets: Integers<'a>,
        data: Buffer<'a>,
    },
    Views {
        views: Buffer<'a>,
        data: Vec<Buffer<'a>>,
    },
    /// A list view has sizes.
    List {
        offsets: Integers<'a>,
        sizes: Option<Integers<'a>>,
        items: Box<Column<'a>>,
    },
    Struct(Fields<'a>),
    Runs {
        ends: Box<Column<'a>>,
        values: Box<Column<'a>>,
    },
    Dictionary {
        keys: Integers<'a>,
        values: Rc<Column<'a>>,
    },
}

pub(crate) struct Integers<'a> {
    pub data: Buffer<'a>,
    /// From 1 to 8 bytes.
    pub width: usize,
    pub is_signed: bool,
}

#[derive(Clone)]
enum Value<'a> {
    Null,
    Unread,
    Integer(i64),
    Bytes(&'a [u8]),
    List(&'a Column<'a>, Range<usize>),
    Struct(&'a Fields<'a>, usize),
}

/// A value with the name of its column. A null reads as zero, or as empty.
#[derive(Clone)]
pub(crate) struct Cell<'a> {
    name: &'a str,
    value: Value<'a>,
}

impl Integers<'_> {
    fn get(&self, row: usize) -> Option<i64> {
        let mut word = [0; 8];
        word[..self.width].copy_from_slice(self.data.chunks_exact(self.width).nth(row)?);
        let extension = if self.is_signed { 64 - 8 * self.width } else { 0 };
        Some((i64::from_le_bytes(word) << extension) >> extension)
    }

    fn index(&self, row: usize) -> Option<usize> {
        self.get(row)?.try_into().ok()
    }
}

impl Column<'_> {
    pub(crate) fn cell(&self, row: usize) -> Result<Cell<'_>> {
        let corrupt = || malformed(format_args!("row {row} of the column {:?} is out of bounds", self.name));
        Ok(Cell { name: self.name, value: self.value(row).ok_or_else(corrupt)? })
    }

    fn value(&self, row: usize) -> Option<Value<'_>> {
        if row >= self.len {
            return None;
        }
        if !self.validity.is_empty() && self.validity.get(row / 8)? & (1 << (row % 8)) == 0 {
            return Some(Value::Null);
        }
        Some(match &self.layout {
            Layout::Unread => Value::Unread,
            Layout::Integers(integers) => Value::Integer(integers.get(row)?),
            Layout::Strings { offsets, data } => {
                Value::Bytes(data.get(offsets.index(row)?..offsets.index(row + 1)?)?)
            }
            Layout::Views { views, data } => {
                let view = &views.as_chunks::<VIEW_BYTES>().0.get(row)?[..];
                let words = Integers { data: view.into(), width: 4, is_signed: true };
                let len = words.index(0)?;
                let start = match len {
                    ..=INLINE_BYTES_MAX => &view[4..],
                    _ => data.get(words.index(2)?)?.get(words.index(3)?..)?,
                };
                Value::Bytes(start.get(..len)?)
            }
            Layout::List { offsets, sizes, items } => {
                let start = offsets.index(row)?;
                let size = match sizes {
                    Some(sizes) => sizes.index(row)?,
                    None => offsets.index(row + 1)?.checked_sub(start)?,
                };
                Value::List(items, start..start.checked_add(size)?)
            }
            Layout::Struct(fields) => Value::Struct(fields, row),
            Layout::Runs { ends, values } => values.value(ends.run_of(row)?)?,
            Layout::Dictionary { keys, values } => values.value(keys.index(row)?)?,
        })
    }

    /// The first of these run ends that is after a row.
    fn run_of(&self, row: usize) -> Option<usize> {
        let Layout::Integers(ends) = &self.layout else { return None };
        let mut runs = 0..self.len;
        while !runs.is_empty() {
            let middle = runs.start.midpoint(runs.end);
            runs = if ends.index(middle)? > row { runs.start..middle } else { middle + 1..runs.end };
        }
        Some(runs.start)
    }
}

impl<'a> Cell<'a> {
    fn is_not(&self, kind: &str) -> Error {
        malformed(format_args!("the column {:?} must hold {kind}", self.name))
    }

    pub(crate) fn integer(&self) -> Result<i64> {
        match self.value {
            Value::Null => Ok(0),
            Value::Integer(integer) => Ok(integer),
            _ => Err(self.is_not("integers")),
        }
    }

    pub(crate) fn bytes(&self) -> Result<&'a [u8]> {
        match self.value {
            Value::Null => Ok(&[]),
            Value::Bytes(bytes) => Ok(&bytes[..bytes.len().min(TEXT_BYTES_MAX)]),
            _ => Err(self.is_not("strings")),
        }
    }

    /// The kernel cuts the name of a thread at any byte, so invalid UTF-8 is no error.
    pub(crate) fn text(&self) -> Result<Cow<'a, str>> {
        self.bytes().map(String::from_utf8_lossy)
    }

    pub(crate) fn items(&self) -> impl Iterator<Item = Result<Cell<'a>>> + use<'a> {
        let (list, error) = match self.value.clone() {
            Value::Null => (None, None),
            Value::List(items, rows) => (Some(rows.map(move |row| items.cell(row))), None),
            _ => (None, Some(Err(self.is_not("lists")))),
        };
        list.into_iter().flatten().chain(error)
    }

    /// Equal for lists that share their items.
    pub(crate) fn list_id(&self) -> Option<ListId> {
        let Value::List(items, rows) = &self.value else { return None };
        Some((std::ptr::from_ref(*items).addr(), rows.clone()))
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        matches!(self.value, Value::Struct(fields, _) if fields.contains_key(name))
    }

    pub(crate) fn field(&self, name: &str) -> Result<Self> {
        match self.value {
            Value::Null => Ok(self.clone()),
            Value::Struct(fields, row) => fields
                .get(name)
                .ok_or_else(|| malformed(format_args!("the column {name:?} is missing")))?
                .cell(row),
            _ => Err(self.is_not("structs")),
        }
    }

    /// The fields whose names have a prefix, by the rest of their names.
    pub(crate) fn fields(&self, prefix: &str) -> Result<Vec<(&'a str, Self)>> {
        match self.value {
            Value::Null => Ok(Vec::new()),
            Value::Struct(fields, row) => fields
                .values()
                .filter_map(|column| Some((column.name.strip_prefix(prefix)?, column)))
                .map(|(name, column)| Ok((name, column.cell(row)?)))
                .collect(),
            _ => Err(self.is_not("structs")),
        }
    }
}
