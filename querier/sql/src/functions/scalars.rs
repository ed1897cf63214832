//! Functions on numbers and text, and those that only rewritten statements call.

use std::sync::Arc;

use arrow_array::{Array, ArrayRef, Float64Array, Int32Array, UInt32Array, cast::AsArray};
use arrow_schema::{DataType, SortOptions};
use datafusion::{
    arrow::compute::{sort_to_indices, take},
    common::Result,
    logical_expr::ScalarUDF,
};
use md5::{Digest, Md5};

use super::{Call, PgFunction, function};
use crate::{error::PgError, repairs::simplifier};

/// Returns its first argument. The second only makes its name unique.
pub(crate) const TYPED: &str = "typed";

pub(super) fn all() -> Vec<ScalarUDF> {
    let element_type = |types: &[DataType]| match types.first() {
        Some(DataType::List(item)) => item.data_type().clone(),
        _ => DataType::Null,
    };
    vec![
        function("md5", DataType::Utf8, md5),
        function("width_bucket", DataType::Int32, width_bucket),
        PgFunction::udf("percentile_of", Box::new(element_type), Box::new(percentile_of)),
        PgFunction::udf(TYPED, Box::new(first_type), Box::new(|call| call.argument(0).cloned())),
        only_row(),
        quotient(),
        protected_regex(),
    ]
}

fn first_type(types: &[DataType]) -> DataType {
    types.first().cloned().unwrap_or(DataType::Null)
}

/// The value of a scalar subquery, given its first value and its number of rows.
pub(crate) fn only_row() -> ScalarUDF {
    let checked = |call: &Call| {
        if call.integers(1)?.iter().any(|rows| rows > Some(1)) {
            return Err(PgError::new(
                "21000",
                "more than one row returned by a subquery used as an expression",
            )
            .into());
        }
        call.argument(0).cloned()
    };
    PgFunction::udf("only_row", Box::new(first_type), Box::new(checked))
}

/// Divides floats, but fails on a zero as integers do. An infinite share could fire a rule.
pub(crate) fn quotient() -> ScalarUDF {
    function("checked_quotient", DataType::Float64, |call| {
        let divide = |row: (Option<f64>, Option<f64>)| match row {
            (Some(_), Some(0.0)) => Err(PgError::new("22012", "division by zero")),
            (Some(dividend), Some(divisor)) => Ok(Some(dividend / divisor)),
            _ => Ok(None),
        };
        let (dividends, divisors) = (call.floats(0)?, call.floats(1)?);
        Ok(Arc::new(dividends.iter().zip(&divisors).map(divide).collect::<Result<Float64Array, _>>()?))
    })
}

/// [`simplifier::regex`] for a computed constant.
pub(crate) fn protected_regex() -> ScalarUDF {
    function("protected_regex", DataType::Utf8, |call| {
        call.map_strings(0, |pattern| simplifier::regex(pattern).or_else(|| Some(pattern.to_owned())))
    })
}

fn md5(call: &Call) -> Result<ArrayRef> {
    call.at_most(1)?;
    let value = call.argument(0)?;
    let value: ArrayRef =
        if value.data_type().is_binary() { value.clone() } else { Arc::new(call.strings(0)?) };
    let bytes = arrow_cast::cast(&value, &DataType::Binary)?;
    let digests =
        bytes.as_binary::<i32>().iter().map(|bytes| bytes.map(|bytes| hex::encode(Md5::digest(bytes))));
    Ok(Arc::new(digests.collect::<arrow_array::StringArray>()))
}

fn width_bucket(call: &Call) -> Result<ArrayRef> {
    call.at_most(4)?;
    let arguments = [call.floats(0)?, call.floats(1)?, call.floats(2)?, call.floats(3)?];
    let bucket = |row| {
        if arguments.iter().any(|values| values.is_null(row)) {
            return Ok(None);
        }
        let [value, low, high, count] = arguments.each_ref().map(|values| values.value(row));
        if value.is_nan() || !(high - low).is_normal() || !(1.0..f64::from(i32::MAX)).contains(&count) {
            return Err(PgError::new(
                "2201G",
                "width_bucket() needs a number, two different finite bounds and a positive count",
            ));
        }
        Ok(Some((count * (value - low) / (high - low)).floor().clamp(-1.0, count) as i32 + 1))
    };
    Ok(Arc::new((0..call.rows).map(bucket).collect::<Result<Int32Array, _>>()?))
}

/// `percentile_disc` of a list, a fraction, and whether the order is descending.
fn percentile_of(call: &Call) -> Result<ArrayRef> {
    let lists = call
        .argument(0)?
        .as_list_opt::<i32>()
        .ok_or_else(|| PgError::unsupported("a percentile of this type"))?;
    let order = SortOptions { descending: call.flag(2), nulls_first: false };
    let position = |(row, start): ((Option<ArrayRef>, Option<f64>), &i32)| {
        let (Some(values), Some(fraction)) = row else { return Ok(None) };
        if !(0.0..=1.0).contains(&fraction) {
            return Err(
                PgError::new("22003", format!("percentile value {fraction} is not between 0 and 1")).into()
            );
        }
        let count = values.len() - values.logical_null_count();
        let rank = ((fraction * count as f64).ceil() as usize).max(1);
        let sorted = sort_to_indices(&values, Some(order), None)?;
        Ok(sorted.values().get(rank - 1).map(|index| start.cast_unsigned() + index))
    };
    let positions = lists
        .iter()
        .zip(&call.floats(1)?)
        .zip(lists.value_offsets())
        .map(position)
        .collect::<Result<UInt32Array>>()?;
    Ok(take(lists.values(), &positions, None)?)
}
