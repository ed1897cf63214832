//! Computes the columns of a scan from those of a block's file.

use arrow_array::{
    Array, ArrayRef, StringArray,
    cast::AsArray,
    new_null_array,
    types::{Float64Type, Int32Type, Int64Type},
};

use super::{Kind, Layout, Lists, Promoted, symbols};
use crate::{
    ArrowError, Column, Result, attribute_sets,
    attributes::{self, Value},
    column::{ValuesBuilder, attribute_values, binary_array, for_each_valid},
};

/// Visits the rows of a promoted column that have a value.
fn for_each_value<'a>(kind: Kind, array: &'a ArrayRef, mut visit: impl FnMut(usize, Value<'a>)) {
    match kind {
        Kind::String => {
            let array = array.as_dictionary::<Int32Type>();
            let (keys, texts): (_, &StringArray) = (array.keys(), array.values().as_string());
            for_each_valid(keys, |row| visit(row, Value::String(texts.value(keys.value(row) as usize))));
        }
        Kind::Int => {
            let values = array.as_primitive::<Int64Type>();
            for_each_valid(values, |row| visit(row, Value::Int(values.value(row))));
        }
        Kind::Double => {
            let values = array.as_primitive::<Float64Type>();
            for_each_valid(values, |row| visit(row, Value::Double(values.value(row))));
        }
        Kind::Bool => {
            let values = array.as_boolean();
            for_each_valid(values, |row| visit(row, Value::Bool(values.value(row))));
        }
        Kind::Other => {
            let values = array.as_binary::<i32>();
            for_each_valid(values, |row| visit(row, Value::Other(values.value(row))));
        }
    }
}

impl Layout {
    /// The file's column with the stored values or the residual, unless the column cannot have a value there.
    fn base(&self, column: &Column) -> Option<usize> {
        match column {
            Column::Stored(index) | Column::Frame(index, _) => self.stored[*index],
            Column::Attribute(index, key) => {
                let known = self.residual_keys.get(self.table.stored.field(*index).name());
                self.stored[*index].filter(|_| known.is_none_or(|keys| keys.contains(&**key)))
            }
        }
    }

    /// The file's columns that a column is computed from. None if it is null in every row.
    pub fn inputs(&self, column: &Column) -> Vec<usize> {
        self.promoted_for(column).iter().map(|promoted| promoted.index).chain(self.base(column)).collect()
    }

    /// The promoted columns among those.
    pub fn promoted_inputs(&self, column: &Column) -> Vec<usize> {
        self.promoted_for(column).iter().map(|promoted| promoted.index).collect()
    }

    /// Computes a column of a layout from [`Layout::of_file`]. `input` provides the file's columns by index.
    pub fn assemble<'a>(
        &self,
        column: &Column,
        rows: usize,
        input: impl Fn(usize) -> &'a ArrayRef,
    ) -> Result<ArrayRef> {
        let (promoted, base) = (self.promoted_for(column), self.base(column).map(&input));
        if let Some(numbers) = base.filter(|_| self.holds_symbols(column.index())) {
            let unloaded =
                || ArrowError::InvalidArgumentError("the block's stacks are not loaded".to_owned());
            return match (&self.lists, numbers.as_primitive_opt::<Int32Type>(), numbers.as_dictionary_opt()) {
                (Lists::Trees(trees, gives_trees), Some(numbers), _) => {
                    let (_, tree) =
                        trees.iter().find(|(own, _)| *own == column.index()).ok_or_else(unloaded)?;
                    match column {
                        Column::Frame(_, frame) => symbols::frames_of_tree(numbers, tree, frame),
                        _ if *gives_trees => tree.column(numbers.clone()),
                        _ => symbols::of_tree(numbers, tree),
                    }
                }
                (Lists::Symbols(symbols), _, Some(texts)) => {
                    column.of_stored(&symbols::of_texts(texts, symbols)?)
                }
                _ => Err(unloaded()),
            };
        }
        let Column::Attribute(_, key) = column else {
            return match base {
                Some(base) if promoted.is_empty() => Ok(base.clone()),
                Some(residual) => join(promoted, residual, input),
                None => Ok(new_null_array(column.field(self.table).data_type(), rows)),
            };
        };
        if let ([], Some(sets)) = (promoted, base) {
            return attribute_values(sets, key);
        }
        let mut values = ValuesBuilder::new(rows);
        for Promoted { kind, index, .. } in promoted {
            match input(*index).as_dictionary_opt::<Int32Type>() {
                Some(array) => {
                    let texts: &StringArray = array.values().as_string();
                    values.add_dictionary(array, |entry| Some(Value::String(texts.value(entry))));
                }
                None => for_each_value(*kind, input(*index), |row, value| values.set(row, value)),
            }
        }
        base.map_or(Ok(()), |sets| values.add_sets(sets, key))?;
        values.finish()
    }
}

/// Puts the promoted attributes back into their sets.
fn join<'a>(
    promoted: &[Promoted],
    residual: &ArrayRef,
    input: impl Fn(usize) -> &'a ArrayRef,
) -> Result<ArrayRef> {
    let rows = residual.len();
    // A counting sort by row. Columns are in key order, so the entries of a row are too.
    let mut ends = vec![0; rows + 1];
    for column in promoted {
        for_each_valid(input(column.index), |row| ends[row + 1] += 1);
    }
    (0..rows).for_each(|row| ends[row + 1] += ends[row]);
    let mut entries = vec![(&[][..], Value::Bool(false)); ends[rows]];
    for column in promoted {
        for_each_value(column.kind, input(column.index), |row, value| {
            entries[ends[row]] = (column.key.as_bytes(), value);
            ends[row] += 1;
        });
    }
    let (set, mut offsets, mut bytes, mut start) = (attribute_sets(residual)?, vec![0], Vec::new(), 0);
    for (row, &end) in ends[..rows].iter().enumerate() {
        let mut rest = attributes::entries(set(row)).peekable();
        for &(key, value) in &entries[std::mem::replace(&mut start, end)..end] {
            while let Some((earlier, encoded)) = rest.next_if(|(other, _)| *other < key) {
                attributes::push(&mut bytes, earlier, Value::Other(encoded));
            }
            attributes::push(&mut bytes, key, value);
        }
        rest.for_each(|(key, encoded)| attributes::push(&mut bytes, key, Value::Other(encoded)));
        offsets.push(bytes.len() as i32);
    }
    binary_array(offsets, bytes)
}
