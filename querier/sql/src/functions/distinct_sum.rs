//! `sum(DISTINCT …)` of integers over a sliding window. It fails on overflow, where DataFusion's wraps around.

use std::{
    collections::HashMap,
    sync::{Arc, LazyLock},
};

use arrow_array::ArrayRef;
use arrow_schema::DataType;
use datafusion::{
    common::{Result, ScalarValue, cast::as_int64_array, not_impl_err},
    logical_expr::{Accumulator, AggregateUDF, Volatility, create_udaf},
};

use crate::error::PgError;

const NAME: &str = "sliding_distinct_sum";

/// Every session needs it, because another querier finds it by its name.
#[doc(hidden)]
pub fn sliding_distinct_sum() -> Arc<AggregateUDF> {
    static FUNCTION: LazyLock<Arc<AggregateUDF>> = LazyLock::new(|| {
        Arc::new(create_udaf(
            NAME,
            vec![DataType::Int64],
            Arc::new(DataType::Int64),
            Volatility::Immutable,
            Arc::new(|_| Ok(Box::<Frame>::default())),
            Arc::default(),
        ))
    });
    FUNCTION.clone()
}

#[derive(Debug, Default)]
struct Frame {
    counts: HashMap<i64, usize>,
    sum: i128,
}

impl Accumulator for Frame {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in as_int64_array(&values[0])?.iter().flatten() {
            let count = self.counts.entry(value).or_default();
            if *count == 0 {
                self.sum += i128::from(value);
            }
            *count += 1;
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in as_int64_array(&values[0])?.iter().flatten() {
            let Some(count) = self.counts.get_mut(&value) else { continue };
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&value);
                self.sum -= i128::from(value);
            }
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let sum = i64::try_from(self.sum)
            .map_err(|_| PgError::new("22003", "the sum is out of range for bigint"))?;
        Ok(ScalarValue::Int64((!self.counts.is_empty()).then_some(sum)))
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.counts.capacity() * size_of::<(i64, usize)>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        not_impl_err!("{NAME}() needs a window")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        not_impl_err!("{NAME}() needs a window")
    }
}
