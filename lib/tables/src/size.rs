//! Sizes of Arrow values when they are written out. Arrow's own sizes count whole shared buffers, and count a dictionary value or a
//! view's data once however many rows repeat it.

use std::ops::Range;

use arrow_array::{
    Array, OffsetSizeTrait, RecordBatch, UInt64Array, cast::AsArray, downcast_dictionary_array,
};
use arrow_buffer::ArrowNativeType;
use arrow_schema::DataType;
use arrow_select::take::take_record_batch;

use crate::Result;

/// The least that a value counts for.
pub const CELL_BYTES: usize = 8;

/// Whether all values of a type are small and of one size.
pub fn is_fixed(data_type: &DataType) -> bool {
    data_type.is_primitive() || matches!(data_type, DataType::Boolean | DataType::Null)
}

/// An upper estimate of the bytes of some rows.
pub fn bytes(array: &dyn Array, rows: Range<usize>) -> usize {
    use DataType as T;
    fn span<O: OffsetSizeTrait>(offsets: &[O], rows: Range<usize>) -> Range<usize> {
        offsets[rows.start].as_usize()..offsets[rows.end].as_usize()
    }
    let viewed = |views: &[u128]| views.iter().map(|&view| view as u32 as usize).sum();
    let count = rows.len();
    let data = match array.data_type() {
        fixed if is_fixed(fixed) => count * fixed.primitive_width().unwrap_or(0).saturating_sub(CELL_BYTES),
        T::Utf8 => span(array.as_string::<i32>().offsets(), rows).len(),
        T::LargeUtf8 => span(array.as_string::<i64>().offsets(), rows).len(),
        T::Binary => span(array.as_binary::<i32>().offsets(), rows).len(),
        T::LargeBinary => span(array.as_binary::<i64>().offsets(), rows).len(),
        T::Utf8View => viewed(&array.as_string_view().views()[rows]),
        T::BinaryView => viewed(&array.as_binary_view().views()[rows]),
        T::FixedSizeBinary(n) => count * n.as_usize(),
        T::List(_) => bytes(array.as_list::<i32>().values(), span(array.as_list::<i32>().offsets(), rows)),
        T::LargeList(_) => {
            bytes(array.as_list::<i64>().values(), span(array.as_list::<i64>().offsets(), rows))
        }
        T::FixedSizeList(_, n) => {
            bytes(array.as_fixed_size_list().values(), rows.start * n.as_usize()..rows.end * n.as_usize())
        }
        T::Map(..) => bytes(array.as_map().entries(), span(array.as_map().offsets(), rows)),
        T::Struct(fields) => {
            // Text formats repeat the names in every row.
            let columns = fields.iter().zip(array.as_struct().columns());
            columns.map(|(field, column)| bytes(column, rows.clone()) + count * field.name().len()).sum()
        }
        _ => downcast_dictionary_array! {
            array => {
                let keys = rows.filter_map(|row| array.key(row));
                dictionary_bytes(array.values(), keys, count)
            }
            _ => count.saturating_mul(array.get_buffer_memory_size())
        },
    };
    data.saturating_add(count * CELL_BYTES)
}

fn dictionary_bytes(values: &dyn Array, keys: impl Iterator<Item = usize>, count: usize) -> usize {
    // Labels are few and short: their longest value is a close enough bound, and costs nothing per row.
    const SHORT: usize = 128;
    match (values.len() < count).then(|| widest(values)) {
        Some(longest @ ..=SHORT) => count * longest,
        _ => keys.map(|key| bytes(values, key..key + 1)).sum(),
    }
}

/// The bytes of an array's part of its buffers. Arrow's own way to that figure allocates several times for each array.
pub(crate) fn held(array: &dyn Array) -> usize {
    let ends = size_of::<i32>() * (array.len() + 1);
    let texts = |offsets: &[i32]| ends + (offsets[array.len()] - offsets[0]) as usize;
    let values = match array.data_type() {
        DataType::Utf8 => texts(array.as_string::<i32>().offsets()),
        DataType::Binary => texts(array.as_binary::<i32>().offsets()),
        DataType::FixedSizeBinary(width) => array.len() * width.as_usize(),
        DataType::List(_) => ends + held(array.as_list::<i32>().values()),
        DataType::Struct(_) => array.as_struct().columns().iter().map(|field| held(field)).sum(),
        DataType::Dictionary(..) => {
            return held(array.as_any_dictionary().keys()) + held(array.as_any_dictionary().values());
        }
        other if let Some(width) = other.primitive_width() => array.len() * width,
        _ => {
            return array.to_data().get_slice_memory_size().unwrap_or_else(|_| array.get_array_memory_size());
        }
    };
    values + array.nulls().map_or(0, |nulls| nulls.len().div_ceil(8))
}

/// [`bytes`] of a whole array.
pub fn total(array: &dyn Array) -> usize {
    bytes(array, 0..array.len())
}

/// The bytes of the largest row.
pub fn widest(array: &dyn Array) -> usize {
    if let Some(dictionary) = array.as_any_dictionary_opt().filter(|d| d.values().len() <= array.len()) {
        return widest(dictionary.values());
    }
    let rows = if is_fixed(array.data_type()) { array.len().min(1) } else { array.len() };
    (0..rows).map(|row| bytes(array, row..row + 1)).max().unwrap_or(0)
}

/// How many of `rows` fit into `max` bytes, at least one, and their size. `size(n)` measures the first `n`.
pub fn fitting(mut rows: usize, max: usize, size: impl Fn(usize) -> usize) -> (usize, usize) {
    loop {
        let bytes = size(rows);
        if bytes <= max || rows <= 1 {
            return (rows, bytes);
        }
        rows = (rows / bytes.div_ceil(max.max(1))).max(1);
    }
}

/// Cuts a batch into pieces of one row or at most `max` bytes. `size` measures some rows of a column.
///
/// Pieces are copies: a slice would keep all items of its lists, for conversions to work through and for accounts to count.
pub fn pieces(
    batch: RecordBatch,
    max: usize,
    size: fn(&dyn Array, Range<usize>) -> usize,
) -> impl Iterator<Item = Result<RecordBatch>> {
    let (mut from, mut guess) = (0, batch.num_rows());
    std::iter::from_fn(move || {
        let left @ 1.. = batch.num_rows() - from else { return None };
        let measure = |rows| batch.columns().iter().map(|column| size(column, from..from + rows)).sum();
        let (rows, _) = fitting(guess.min(left), max, measure);
        (from, guess) = (from + rows, 2 * rows);
        Some(match rows == batch.num_rows() {
            true => Ok(batch.clone()),
            false => {
                take_record_batch(&batch, &UInt64Array::from_iter_values((from - rows) as u64..from as u64))
            }
        })
    })
}
