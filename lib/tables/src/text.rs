//! Columns as SQL shows them: ids and attribute values as text, attribute sets as maps.

use std::sync::Arc;

use arrow_array::{
    Array, ArrayRef, FixedSizeBinaryArray, ListArray, StringArray, StructArray,
    builder::{MapBuilder, MapFieldNames, StringBuilder},
    cast::AsArray,
    types::Int32Type,
};
use arrow_buffer::{Buffer, OffsetBuffer};
use arrow_schema::{DataType, Field, FieldRef, Fields};

use crate::{
    Column, Result, Table, attribute_sets,
    attributes::{self, Value},
    shared_type, symbols_type, text_type,
};

fn map_builder() -> MapBuilder<StringBuilder, StringBuilder> {
    let names = MapFieldNames { entry: "entries".into(), key: "key".into(), value: "value".into() };
    MapBuilder::new(Some(names), StringBuilder::new(), StringBuilder::new())
}

fn converted_field(field: &FieldRef) -> FieldRef {
    Arc::new(Field::clone(field).with_data_type(converted_type(field.data_type())))
}

fn converted_type(stored: &DataType) -> DataType {
    match stored {
        DataType::FixedSizeBinary(_) => DataType::Utf8,
        symbols if *symbols == symbols_type() => DataType::new_list(DataType::Utf8, false),
        DataType::List(item) => DataType::List(converted_field(item)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(converted_field).collect()),
        sets if [DataType::Binary, shared_type()].contains(sets) => {
            map_builder().finish().data_type().clone()
        }
        other => other.clone(),
    }
}

/// The type of [`as_sql`].
pub fn sql_type(table: Table, column: &Column) -> DataType {
    match column {
        Column::Stored(index) => converted_type(table.stored.field(*index).data_type()),
        Column::Attribute(..) | Column::Frame(..) => text_type(),
    }
}

pub fn as_sql(column: &Column, array: &ArrayRef) -> Result<ArrayRef> {
    match (column, array.as_dictionary_opt::<Int32Type>()) {
        (Column::Attribute(..), Some(values)) => {
            let encoded = attribute_sets(values.values())?;
            let texts = (0..values.values().len()).map(|entry| Value::decode(encoded(entry)).text());
            Ok(Arc::new(values.with_values(Arc::new(StringArray::from_iter_values(texts)))))
        }
        _ => converted(array),
    }
}

/// Converts all ids in one loop without lookups, which the compiler can vectorize.
fn hexadecimal(ids: &FixedSizeBinaryArray) -> Result<StringArray> {
    let width = 2 * ids.value_length() as usize;
    let digit = |nibble: u8| nibble + if nibble < 10 { b'0' } else { b'a' - 10 };
    let mut text = vec![0u8; ids.len() * width];
    for (pair, byte) in text.as_chunks_mut::<2>().0.iter_mut().zip(ids.value_data()) {
        *pair = [digit(byte >> 4), digit(byte & 15)];
    }
    let offsets = OffsetBuffer::from_lengths(std::iter::repeat_n(width, ids.len()));
    StringArray::try_new(offsets, Buffer::from_vec(text), ids.nulls().cloned())
}

fn converted(array: &ArrayRef) -> Result<ArrayRef> {
    Ok(match array.data_type() {
        DataType::FixedSizeBinary(_) => Arc::new(hexadecimal(array.as_fixed_size_binary())?),
        symbols if *symbols == symbols_type() => arrow_cast::cast(array, &converted_type(symbols))?,
        DataType::List(item) => {
            let (_, offsets, values, nulls) = array.as_list::<i32>().clone().into_parts();
            Arc::new(ListArray::try_new(converted_field(item), offsets, converted(&values)?, nulls)?)
        }
        DataType::Struct(fields) => {
            let columns = array.as_struct().columns().iter().map(converted).collect::<Result<_>>()?;
            let fields: Fields = fields.iter().map(converted_field).collect();
            Arc::new(StructArray::try_new(fields, columns, array.nulls().cloned())?)
        }
        sets if [DataType::Binary, shared_type()].contains(sets) => {
            let (set, mut maps) = (attribute_sets(array)?, map_builder());
            for row in 0..array.len() {
                for (key, value) in attributes::iter(set(row)) {
                    maps.keys().append_value(key);
                    maps.values().append_value(value.text());
                }
                maps.append(true)?;
            }
            Arc::new(maps.finish())
        }
        _ => array.clone(),
    })
}
