//! The types and arrays of the columns that several languages have.

use std::sync::Arc;

use arrow_array::{ArrayRef, MapArray, StructArray, builder::StringBuilder};
use arrow_buffer::OffsetBuffer;
use arrow_schema::{DataType, Field, Fields, TimeUnit};
use datafusion::common::Result;

use crate::error::QueryError;

/// The type of time columns.
pub fn time_type() -> DataType {
    DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into()))
}

/// The fields of a map entry of the column `labels`.
pub fn map_entry_fields() -> Fields {
    Fields::from(vec![Field::new("key", DataType::Utf8, false), Field::new("value", DataType::Utf8, true)])
}

/// The type of [`map_column`].
pub(crate) fn map_type() -> DataType {
    DataType::Map(Arc::new(Field::new("entries", DataType::Struct(map_entry_fields()), false)), false)
}

/// A column of maps.
pub(crate) fn map_column<'a, P>(rows: impl Iterator<Item = P>) -> Result<ArrayRef, QueryError>
where
    P: Iterator<Item = (&'a str, &'a str)>,
{
    let (mut names, mut values, mut offsets) = (StringBuilder::new(), StringBuilder::new(), vec![0i32]);
    let mut total = 0;
    for pairs in rows {
        for (name, value) in pairs {
            names.append_value(name);
            values.append_value(value);
            total += 1;
        }
        offsets.push(total);
    }
    let entries =
        StructArray::new(map_entry_fields(), vec![Arc::new(names.finish()), Arc::new(values.finish())], None);
    let field = Arc::new(Field::new("entries", DataType::Struct(map_entry_fields()), false));
    let map = MapArray::try_new(field, OffsetBuffer::new(offsets.into()), entries, None, false);
    Ok(Arc::new(map.map_err(|e| QueryError::Internal(e.to_string()))?))
}
