//! The conditions and aggregations of profile queries as DataFusion functions. The first argument describes the call in JSON, so
//! that a plan can be sent to another querier; the others are the columns that it reads.

use std::{fmt, sync::Arc};

use arrow_array::{ArrayRef, cast::AsArray};
use arrow_schema::DataType;
use datafusion::{
    common::{self, Result, ScalarValue, exec_datafusion_err},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF,
        ScalarUDFImpl, Signature, function::AccumulatorArgs, lit,
    },
    physical_expr::expressions::Literal,
};
use sextant_profile_eval::{Aggregation, Aggregator, Condition, Test};
use sextant_tables::{Column, profiles};

use crate::table::Calls;

pub(super) fn column(index: usize) -> Expr {
    Expr::Column(common::Column::new_unqualified(Column::Stored(index).name(profiles::table())))
}

fn arguments(description: ScalarValue, columns: Vec<usize>) -> Vec<Expr> {
    std::iter::once(lit(description)).chain(columns.into_iter().map(column)).collect()
}

fn invalid(error: impl fmt::Display) -> common::DataFusionError {
    exec_datafusion_err!("invalid profile query: {error}")
}

/// `profile_matches(condition, columns…)`
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Matches(Calls<String, Test>);

impl Matches {
    pub(super) fn call(&self, condition: &Condition) -> Result<Expr> {
        let text = serde_json::to_string(condition).map_err(invalid)?;
        Ok(ScalarUDF::from(self.clone()).call(arguments(text.into(), condition.columns())))
    }

    fn test(&self, text: &str) -> Option<Arc<Test>> {
        let mut known = self.0.known.lock();
        if !known.contains_key(text) {
            let test = serde_json::from_str::<Condition>(text).ok()?.compile()?;
            known.insert(text.to_owned(), Arc::new(test));
        }
        known.get(text).cloned()
    }
}

impl ScalarUDFImpl for Matches {
    fn name(&self) -> &str {
        "profile_matches"
    }

    fn signature(&self) -> &Signature {
        &self.0.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let test = match call.args.first() {
            Some(ColumnarValue::Scalar(ScalarValue::Utf8(Some(text)))) => self.test(text),
            _ => None,
        };
        let test = test.ok_or_else(|| invalid("unknown condition"))?;
        let columns = call.args[1..].iter().map(|value| value.to_array(call.number_rows));
        Ok(ColumnarValue::Array(Arc::new(test(&columns.collect::<Result<Vec<_>>>()?)?)))
    }
}

/// `profile_aggregate(aggregation, columns…)`, which returns the state of an [`Aggregator`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Aggregate(Calls<(), ()>);

impl Aggregate {
    pub(super) fn call(aggregation: &Aggregation) -> Result<Expr> {
        let text = serde_json::to_string(aggregation).map_err(invalid)?;
        // DataFusion repeats a constant for every row, which as a dictionary costs little.
        let description = ScalarValue::Dictionary(Box::new(DataType::Int8), Box::new(text.into()));
        Ok(AggregateUDF::from(Self::default()).call(arguments(description, aggregation.columns())))
    }
}

impl AggregateUDFImpl for Aggregate {
    fn name(&self) -> &str {
        "profile_aggregate"
    }

    fn signature(&self) -> &Signature {
        &self.0.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::LargeBinary)
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let description = call.exprs.first().and_then(|first| first.downcast_ref::<Literal>());
        let text = description.and_then(|description| description.value().try_as_str()?);
        let aggregation = serde_json::from_str(text.unwrap_or_default()).map_err(invalid)?;
        Ok(Box::new(Partial(Aggregator::new(&aggregation, 0))))
    }
}

struct Partial(Aggregator);

impl fmt::Debug for Partial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.memory())
    }
}

impl Accumulator for Partial {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        Ok(self.0.add_batch(&columns[1..])?)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        Ok(states[0].as_binary::<i64>().iter().flatten().try_for_each(|state| self.0.add_state(state))?)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::LargeBinary(Some(self.0.state()?)))
    }

    fn size(&self) -> usize {
        self.0.memory()
    }
}
