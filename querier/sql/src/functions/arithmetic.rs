//! Integer arithmetic that fails on overflow.

use std::sync::Arc;

use arrow_schema::{DataType, Field, FieldRef};
use datafusion::{
    arrow::compute::kernels::numeric,
    common::{Result, plan_err},
    logical_expr::{
        ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
        Signature, Volatility, lit,
    },
    physical_expr_common::datum::apply,
};

pub(crate) const NAME: &str = "checked_arithmetic";

/// `checked_arithmetic(a, '+', b, '*', c)` is `(a + b) * c`.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Checked(Signature);

pub(super) fn function() -> ScalarUDF {
    Checked(Signature::variadic_any(Volatility::Immutable)).into()
}

/// A chain of operators makes one call, because calls take more stack than the limits assume for operators.
pub(crate) fn checked(left: Expr, op: Operator, right: Expr) -> Expr {
    let mut arguments = match left {
        Expr::ScalarFunction(call) if call.name() == NAME => call.args,
        other => vec![other],
    };
    arguments.extend([lit(op.to_string()), right]);
    function().call(arguments)
}

fn misuse<T>() -> Result<T> {
    plan_err!("{NAME}() takes integers with operators such as '+' between them")
}

impl ScalarUDFImpl for Checked {
    fn name(&self) -> &str {
        NAME
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn is_strict(&self) -> bool {
        true
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        types.first().filter(|first| first.is_integer()).cloned().map_or_else(misuse, Ok)
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let first = call.arg_fields.first().map(|field| field.data_type().clone());
        let is_nullable = call.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(NAME, self.return_type(first.as_slice())?, is_nullable)))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Some((first, steps)) = call.args.split_first() else { return misuse() };
        steps.chunks(2).try_fold(first.clone(), |left, step| {
            let [ColumnarValue::Scalar(op), right] = step else { return misuse() };
            let kernel = match op.try_as_str().flatten() {
                Some("+") => numeric::add,
                Some("-") => numeric::sub,
                Some("*") => numeric::mul,
                Some("/") => numeric::div,
                Some("%") => numeric::rem,
                _ => return misuse(),
            };
            apply(&left, right, kernel)
        })
    }
}
