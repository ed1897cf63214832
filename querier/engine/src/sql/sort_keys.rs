//! The values of some expressions as bytes that compare in their sort order.

use arrow_array::RecordBatch;
use arrow_buffer::NullBuffer;
use arrow_schema::Schema;
use datafusion::{
    arrow::row::{RowConverter, Rows, SortField},
    common::Result,
    physical_expr::{PhysicalSortExpr, expressions::lit},
};

#[derive(Debug)]
pub(super) struct SortKeys {
    keys: Vec<PhysicalSortExpr>,
    converter: RowConverter,
}

impl SortKeys {
    /// Without keys, all rows are equal.
    pub fn new(mut keys: Vec<PhysicalSortExpr>, schema: &Schema) -> Result<Self> {
        keys.extend(keys.is_empty().then(|| PhysicalSortExpr::new_default(lit(true))));
        let field = |key: &PhysicalSortExpr| {
            Ok(SortField::new_with_options(key.expr.data_type(schema)?, key.options))
        };
        Ok(Self { converter: RowConverter::new(keys.iter().map(field).collect::<Result<_>>()?)?, keys })
    }

    /// Also returns the rows in which any key is NULL.
    pub fn rows(&self, batch: &RecordBatch) -> Result<(Rows, Option<NullBuffer>)> {
        let (mut columns, mut nulls) = (Vec::new(), None);
        for key in &self.keys {
            let column = key.expr.evaluate(batch)?.into_array(batch.num_rows())?;
            nulls = NullBuffer::union(nulls.as_ref(), column.logical_nulls().as_ref());
            columns.push(column);
        }
        Ok((self.converter.convert_columns(&columns)?, nulls))
    }
}
