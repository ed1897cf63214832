//! Sizes of arrays and constants when they are written out.

use arrow_array::{Array, cast::AsArray};
use datafusion::common::ScalarValue;
use sextant_tables::size::{CELL_BYTES, is_fixed, total};

/// The bytes of the largest row. Joins need it for every batch, mostly of strings.
pub fn widest(array: &dyn Array) -> usize {
    match array.as_string_opt::<i32>() {
        Some(texts) => texts.offsets().lengths().max().map_or(0, |length| length + CELL_BYTES),
        None => sextant_tables::size::widest(array),
    }
}

/// The bytes of a constant, per row that repeats it.
pub fn scalar_bytes(value: &ScalarValue) -> usize {
    match value.try_as_str() {
        Some(text) => CELL_BYTES + text.map_or(0, str::len),
        None if is_fixed(&value.data_type()) => CELL_BYTES,
        None => value.to_array().map_or(value.size(), |array| total(&array)),
    }
}
