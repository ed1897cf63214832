//! The columns that a query reads, and typed access to their batches.

use std::ops::Range;

use arrow_array::{
    Array, ArrayRef, BinaryArray, FixedSizeBinaryArray, Int32Array, StringArray,
    cast::AsArray,
    types::{Int32Type, Int64Type, TimestampNanosecondType},
};
use arrow_buffer::{BooleanBuffer, OffsetBuffer, ScalarBuffer};
use sextant_tables::Column;

/// The index of a column in [`Inputs`].
pub(crate) type Slot = usize;

/// The columns of `spans` that compiled operators need.
#[derive(Clone, Debug, Default)]
pub struct Inputs {
    columns: Vec<Column>,
    needs_tree: bool,
    needs_all_spans: bool,
}

impl Inputs {
    /// Adds a column unless it is present, and returns its index.
    pub fn slot(&mut self, column: Column) -> usize {
        self.columns.iter().position(|known| *known == column).unwrap_or_else(|| {
            self.columns.push(column);
            self.columns.len() - 1
        })
    }

    pub(crate) fn stored(&mut self, index: usize) -> Slot {
        self.slot(Column::Stored(index))
    }

    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Notes that an operator follows parents and children, so that each span must occur once.
    pub fn need_tree(&mut self) {
        self.needs_tree = true;
    }

    pub fn needs_tree(&self) -> bool {
        self.needs_tree
    }

    /// Notes that an operator may match because a span is absent, so that a span which is not read gives a wrong match.
    pub(crate) fn need_all_spans(&mut self) {
        self.needs_all_spans = true;
    }

    pub fn needs_all_spans(&self) -> bool {
        self.needs_all_spans
    }
}

/// A column, cast to its type once per batch. An accessor for another type yields nothing.
pub(crate) enum View {
    Texts(Option<Int32Array>, StringArray),
    Bytes(Option<Int32Array>, BinaryArray),
    Ids(FixedSizeBinaryArray),
    Ints(ScalarBuffer<i64>),
    /// Events or links, with a view of each field.
    Items(OffsetBuffer<i32>, Vec<View>),
    Unused,
}

#[inline]
fn entry(keys: &Option<Int32Array>, row: usize) -> Option<usize> {
    match keys {
        Some(keys) => keys.is_valid(row).then(|| keys.value(row) as usize),
        None => Some(row),
    }
}

impl View {
    fn of(array: &ArrayRef) -> Self {
        let dictionary = array.as_dictionary_opt::<Int32Type>();
        let (keys, values) = (dictionary.map(|d| d.keys().clone()), dictionary.map_or(array, |d| d.values()));
        if let Some(texts) = values.as_string_opt() {
            Self::Texts(keys, texts.clone())
        } else if let Some(bytes) = values.as_binary_opt() {
            Self::Bytes(keys, bytes.clone())
        } else if let Some(ids) = array.as_fixed_size_binary_opt() {
            Self::Ids(ids.clone())
        } else if let Some(ints) = array.as_primitive_opt::<Int64Type>() {
            Self::Ints(ints.values().clone())
        } else if let Some(times) = array.as_primitive_opt::<TimestampNanosecondType>() {
            Self::Ints(times.values().clone())
        } else if let Some((list, items)) =
            array.as_list_opt::<i32>().and_then(|l| Some((l, l.values().as_struct_opt()?)))
        {
            Self::Items(list.offsets().clone(), items.columns().iter().map(Self::of).collect())
        } else {
            Self::Unused
        }
    }

    /// The keys and the number of entries, if the column is a dictionary.
    pub(crate) fn dictionary(&self) -> Option<(&Int32Array, usize)> {
        match self {
            Self::Texts(Some(keys), values) => Some((keys, values.len())),
            Self::Bytes(Some(keys), values) => Some((keys, values.len())),
            _ => None,
        }
    }

    #[inline]
    pub(crate) fn text(&self, row: usize) -> Option<&str> {
        let Self::Texts(keys, values) = self else { return None };
        Some(values.value(entry(keys, row)?))
    }

    #[inline]
    pub(crate) fn bytes(&self, row: usize) -> Option<&[u8]> {
        match self {
            Self::Bytes(keys, values) => Some(values.value(entry(keys, row)?)),
            Self::Ids(ids) => ids.is_valid(row).then(|| ids.value(row)),
            _ => None,
        }
    }

    /// Zeros for a missing id.
    #[inline]
    pub(crate) fn id<const N: usize>(&self, row: usize) -> [u8; N] {
        self.bytes(row).and_then(|id| id.try_into().ok()).unwrap_or([0; N])
    }

    #[inline]
    pub(crate) fn int(&self, row: usize) -> i64 {
        if let Self::Ints(values) = self { values[row] } else { 0 }
    }

    pub(crate) fn ints(&self) -> &[i64] {
        if let Self::Ints(values) = self { values } else { &[] }
    }

    /// The indexes of a row's events or links.
    pub(crate) fn items(&self, row: usize) -> Range<usize> {
        if let Self::Items(offsets, _) = self {
            offsets[row] as usize..offsets[row + 1] as usize
        } else {
            0..0
        }
    }

    pub(crate) fn field(&self, index: usize) -> &Self {
        if let Self::Items(_, fields) = self { &fields[index] } else { &Self::Unused }
    }
}

/// A batch of spans with the columns of some [`Inputs`].
pub struct Spans {
    pub(crate) views: Vec<View>,
    pub(crate) rows: usize,
}

impl Spans {
    pub fn new(columns: &[ArrayRef], rows: usize) -> Self {
        Self { views: columns.iter().map(View::of).collect(), rows }
    }
}

/// Remembers a value for each entry of a dictionary column, so that it is computed once per batch.
pub(crate) struct Memo<'a, T> {
    keys: &'a Int32Array,
    /// The last is for null rows.
    known: Vec<Option<T>>,
}

impl<'a, T: Copy> Memo<'a, T> {
    pub(crate) fn of(view: &'a View) -> Option<Self> {
        view.dictionary().map(|(keys, entries)| Self { keys, known: vec![None; entries + 1] })
    }

    /// The rows that have an entry, unless all do.
    pub(crate) fn valid(&self) -> Option<&'a BooleanBuffer> {
        self.keys.nulls().map(|nulls| nulls.inner())
    }

    #[inline]
    pub(crate) fn get(&mut self, row: usize, compute: impl FnOnce() -> T) -> T {
        let entry =
            if self.keys.is_valid(row) { self.keys.value(row) as usize } else { self.known.len() - 1 };
        *self.known[entry].get_or_insert_with(compute)
    }
}
