//! TraceQL's conditions and aggregations as DataFusion functions. The first argument describes the call, so that a plan can be
//! sent to another querier; the others are the columns that it reads.

use std::sync::Arc;

use arrow_array::{ArrayRef, BooleanArray, cast::AsArray};
use arrow_schema::DataType;
use datafusion::{
    common::{self, Result, ScalarValue, exec_datafusion_err},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF,
        ScalarUDFImpl, Signature, function::AccumulatorArgs, lit,
    },
    physical_expr::expressions::Literal,
};
use sextant_tables::{Column, spans};
use sextant_traceql::FieldExpr;
use sextant_traceql_eval::{Aggregation, Aggregator, Condition, Inputs, Spans};

use crate::table::{Calls, MATCHES, parse_condition};

pub(super) fn column(column: &Column) -> Expr {
    Expr::Column(common::Column::new_unqualified(column.name(spans::table())))
}

/// The arguments of a call. Adds the columns to those that the plan scans.
fn arguments(description: ScalarValue, own: &Inputs, scanned: &mut Inputs) -> Vec<Expr> {
    own.columns().iter().for_each(|own| _ = scanned.slot(own.clone()));
    std::iter::once(lit(description)).chain(own.columns().iter().map(column)).collect()
}

/// `traceql_matches('{ … }', columns…)`
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Matches(Calls<String, Condition>);

impl Matches {
    pub(super) fn call(&self, condition: &FieldExpr, scanned: &mut Inputs) -> Expr {
        let (text, mut own) = (format!("{{ {condition} }}"), Inputs::default());
        self.0.known.lock().insert(text.clone(), Arc::new(Condition::compile(condition, &mut own)));
        ScalarUDF::from(self.clone()).call(arguments(text.into(), &own, scanned))
    }

    fn condition(&self, text: &str) -> Option<Arc<Condition>> {
        let mut known = self.0.known.lock();
        if !known.contains_key(text) {
            known.insert(
                text.to_owned(),
                Arc::new(Condition::compile(&parse_condition(text)?, &mut Inputs::default())),
            );
        }
        known.get(text).cloned()
    }
}

impl ScalarUDFImpl for Matches {
    fn name(&self) -> &str {
        MATCHES
    }

    fn signature(&self) -> &Signature {
        &self.0.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let condition = match call.args.first() {
            Some(ColumnarValue::Scalar(ScalarValue::Utf8(Some(text)))) => self.condition(text),
            _ => None,
        };
        let condition = condition.ok_or_else(|| exec_datafusion_err!("invalid TraceQL condition"))?;
        let columns = call.args[1..]
            .iter()
            .map(|value| value.to_array(call.number_rows))
            .collect::<Result<Vec<_>>>()?;
        let mask = condition.mask(&Spans::new(&columns, call.number_rows))?;
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::new(mask, None))))
    }
}

/// `traceql_aggregate(description, columns…)`, which returns the state of an [`Aggregator`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Aggregate(Calls<Vec<u8>, Aggregation>);

impl Aggregate {
    pub(super) fn call(&self, aggregation: &Aggregation, scanned: &mut Inputs) -> Expr {
        let (encoded, mut own) = (aggregation.encode(), Inputs::default());
        Aggregator::new(aggregation, &mut own);
        self.0.known.lock().insert(encoded.clone(), Arc::new(aggregation.clone()));
        // DataFusion repeats a constant for every row, which as a dictionary costs little.
        let description =
            ScalarValue::Dictionary(Box::new(DataType::Int8), Box::new(ScalarValue::Binary(Some(encoded))));
        AggregateUDF::from(self.clone()).call(arguments(description, &own, scanned))
    }

    fn aggregation(&self, description: &ScalarValue) -> Option<Arc<Aggregation>> {
        match description {
            ScalarValue::Dictionary(_, value) => self.aggregation(value),
            ScalarValue::Binary(Some(encoded)) => self
                .0
                .known
                .lock()
                .get(encoded)
                .cloned()
                .or_else(|| Aggregation::decode(encoded).map(Arc::new)),
            _ => None,
        }
    }
}

impl AggregateUDFImpl for Aggregate {
    fn name(&self) -> &str {
        "traceql_aggregate"
    }

    fn signature(&self) -> &Signature {
        &self.0.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::LargeBinary)
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let description = call.exprs.first().and_then(|first| first.downcast_ref::<Literal>());
        let aggregation = description.and_then(|description| self.aggregation(description.value()));
        let aggregation = aggregation.ok_or_else(|| exec_datafusion_err!("invalid TraceQL aggregation"))?;
        Ok(Box::new(Partial(Aggregator::new(&aggregation, &mut Inputs::default()))))
    }
}

struct Partial(Aggregator);

impl std::fmt::Debug for Partial {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} series", self.0.series())
    }
}

impl Accumulator for Partial {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        Ok(self.0.add_batch(&Spans::new(&columns[1..], columns[0].len()))?)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        Ok(states[0].as_binary::<i64>().iter().flatten().try_for_each(|state| self.0.merge(state))?)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::LargeBinary(Some(self.0.state())))
    }

    fn size(&self) -> usize {
        self.0.memory()
    }
}
