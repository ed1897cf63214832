//! Numbers the groups of rows. DataFusion encodes and hashes every row of a dictionary column, although a batch has few labels.

use arrow_array::{Array, ArrayRef, UInt32Array, cast::AsArray, types::Int32Type};
use arrow_schema::SchemaRef;
use datafusion::{
    arrow::compute::take_arrays,
    common::Result,
    physical_plan::aggregates::{
        group_values::{GroupValues, new_group_values},
        order::GroupOrdering,
    },
};

/// With more possible combinations per row, a table of them costs more than hashing the rows.
const COMBINATIONS_PER_ROW: usize = 16;

pub(super) struct Groups {
    pub values: Box<dyn GroupValues>,
}

impl Groups {
    pub fn new(keys: SchemaRef) -> Result<Self> {
        Ok(Self { values: new_group_values(keys, &GroupOrdering::None)? })
    }

    /// The group of each row. New groups get the next numbers.
    pub fn of(&mut self, keys: &[ArrayRef]) -> Result<Vec<usize>> {
        let mut groups = Vec::new();
        let Some((mut rows, firsts)) = combinations(keys) else {
            self.values.intern(keys, &mut groups)?;
            return Ok(groups);
        };
        self.values.intern(&take_arrays(keys, &UInt32Array::from(firsts), None)?, &mut groups)?;
        rows.iter_mut().for_each(|row| *row = groups[*row]);
        Ok(rows)
    }
}

/// Numbers the combinations of dictionary keys. Returns that of each row, and the first row of each.
fn combinations(columns: &[ArrayRef]) -> Option<(Vec<usize>, Vec<u32>)> {
    const UNSEEN: u32 = u32::MAX;
    let (mut rows, mut firsts) = (vec![0; columns.first()?.len()], vec![0]);
    for column in columns {
        let column = column.as_dictionary_opt::<Int32Type>()?;
        let (keys, null) = (column.keys(), column.values().len());
        let cells = firsts.len() * (null + 1);
        if cells > COMBINATIONS_PER_ROW * rows.len() {
            return None;
        }
        let mut table = vec![UNSEEN; cells];
        firsts.clear();
        for (row, (combination, &key)) in rows.iter_mut().zip(keys.values()).enumerate() {
            let key = if keys.is_valid(row) { key as usize } else { null };
            let cell = &mut table[*combination * (null + 1) + key];
            if *cell == UNSEEN {
                *cell = firsts.len() as u32;
                firsts.push(row as u32);
            }
            *combination = *cell as usize;
        }
    }
    Some((rows, firsts))
}
