//! Moves promoted attributes out of their sets, for writing.

use std::sync::Arc;

use arrow_array::{
    ArrayRef, Int32Array, RecordBatch,
    builder::{BinaryBuilder, BooleanBuilder, Float64Builder, Int64Builder, StringBuilder},
};
use hashbrown::HashMap;

use super::{Kind, Layout, Lists, VALUE_BYTES_MAX, attribute_columns, list_columns};
use crate::{
    Column, Result, attribute_sets,
    attributes::{self, Value},
    column::binary_array,
};

/// A block lists its residual's keys only if they take at most this many bytes.
const RESIDUAL_KEY_BYTES_MAX: usize = 32 << 10;

enum Builder {
    String(StringBuilder),
    Int(Int64Builder),
    Double(Float64Builder),
    Bool(BooleanBuilder),
    Other(BinaryBuilder),
}

/// A promoted column that is filled with nulls only when its next value comes.
struct Sparse {
    builder: Builder,
    len: usize,
}

impl Sparse {
    fn new(kind: Kind, rows: usize) -> Self {
        let builder = match kind {
            Kind::String => Builder::String(StringBuilder::with_capacity(rows, 0)),
            Kind::Int => Builder::Int(Int64Builder::with_capacity(rows)),
            Kind::Double => Builder::Double(Float64Builder::with_capacity(rows)),
            Kind::Bool => Builder::Bool(BooleanBuilder::with_capacity(rows)),
            Kind::Other => Builder::Other(BinaryBuilder::with_capacity(rows, 0)),
        };
        Self { builder, len: 0 }
    }

    fn pad(&mut self, rows: usize) {
        let nulls @ 1.. = rows - std::mem::replace(&mut self.len, rows) else { return };
        match &mut self.builder {
            Builder::String(builder) => builder.append_nulls(nulls),
            Builder::Int(builder) => builder.append_nulls(nulls),
            Builder::Double(builder) => builder.append_nulls(nulls),
            Builder::Bool(builder) => builder.append_nulls(nulls),
            Builder::Other(builder) => builder.append_nulls(nulls),
        }
    }

    /// Returns whether the column took the value.
    fn set(&mut self, row: usize, value: Value<'_>) -> bool {
        if row < self.len {
            return false;
        }
        self.pad(row);
        match (&mut self.builder, value) {
            (Builder::String(builder), Value::String(value)) => builder.append_value(value),
            (Builder::Int(builder), Value::Int(value)) => builder.append_value(value),
            (Builder::Double(builder), Value::Double(value)) => builder.append_value(value),
            (Builder::Bool(builder), Value::Bool(value)) => builder.append_value(value),
            (Builder::Other(builder), Value::Other(value)) => builder.append_value(value),
            _ => return false,
        }
        self.len += 1;
        true
    }

    fn finish(mut self, rows: usize) -> ArrayRef {
        self.pad(rows);
        match self.builder {
            Builder::String(mut builder) => Arc::new(builder.finish()),
            Builder::Int(mut builder) => Arc::new(builder.finish()),
            Builder::Double(mut builder) => Arc::new(builder.finish()),
            Builder::Bool(mut builder) => Arc::new(builder.finish()),
            Builder::Other(mut builder) => Arc::new(builder.finish()),
        }
    }
}

impl Layout {
    /// Converts stored rows to the columns of a layout from [`Layout::choose`], and notes the keys of the residual.
    pub fn split(&mut self, batch: &RecordBatch) -> Result<RecordBatch> {
        let (rows, mut arrays) = (batch.num_rows(), batch.columns().to_vec());
        for column in attribute_columns(self.table) {
            let name = self.table.stored.field(column).name().clone();
            let mut residual_keys = self.residual_keys.remove(&name);
            let mut key_bytes: usize = residual_keys.iter().flatten().map(String::len).sum();
            let promoted = self.promoted_for(&Column::Stored(column));
            let mut builders: Vec<_> =
                promoted.iter().map(|promoted| Sparse::new(promoted.kind, rows)).collect();
            let mut by_key: HashMap<&[u8], [Option<u8>; Kind::ALL.len()]> = HashMap::new();
            for (builder, promoted) in (0..).zip(promoted) {
                by_key.entry(promoted.key.as_bytes()).or_default()[promoted.kind as usize] = Some(builder);
            }
            let (set, mut offsets, mut residual) =
                (attribute_sets(batch.column(column))?, vec![0], Vec::new());
            for row in 0..rows {
                for (key, encoded) in attributes::entries(set(row)) {
                    let value = Value::decode(encoded);
                    let builder = by_key.get(key).and_then(|kinds| kinds[Kind::of(value) as usize]);
                    let builder = builder.filter(|_| encoded.len() <= VALUE_BYTES_MAX);
                    if builder.is_some_and(|builder| builders[usize::from(builder)].set(row, value)) {
                        continue;
                    }
                    attributes::push(&mut residual, key, value);
                    let key = String::from_utf8_lossy(key);
                    if let Some(keys) = residual_keys.as_mut().filter(|keys| !keys.contains(&*key)) {
                        key_bytes += key.len();
                        keys.insert(key.into_owned());
                        residual_keys.take_if(|_| key_bytes > RESIDUAL_KEY_BYTES_MAX);
                    }
                }
                offsets.push(residual.len() as i32);
            }
            arrays[column] = binary_array(offsets, residual)?;
            arrays.extend(builders.into_iter().map(|builder| builder.finish(rows)));
            drop(by_key);
            self.residual_keys.extend(residual_keys.map(|keys| (name, keys)));
        }
        match &mut self.lists {
            Lists::NewTrees(first, trees) => {
                for (column, tree) in list_columns(self.table).zip(trees) {
                    arrays[column] = tree.encode(&arrays[column])?;
                }
                arrays.push(Arc::new(Int32Array::from_value(*first, rows)));
            }
            Lists::NewSymbols(symbols) => {
                for column in list_columns(self.table) {
                    arrays[column] = symbols.encode(&arrays[column])?;
                }
            }
            _ => {}
        }
        RecordBatch::try_new(self.schema.clone(), arrays)
    }
}
