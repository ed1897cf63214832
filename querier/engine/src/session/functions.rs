//! Wraps scalar functions, so that they reserve memory before they build strings and arrays. Constant folding calls the same code.

mod growth;

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

use arrow_schema::{DataType, FieldRef};
use datafusion::{
    arrow::compute::concat,
    common::{DFSchema, Result, ScalarValue, config::ConfigOptions, tree_node::Transformed},
    logical_expr::{
        ColumnarValue, Documentation, Expr, ExpressionPlacement, ReturnFieldArgs, ScalarFunctionArgs,
        ScalarUDF, ScalarUDFImpl, Signature, StructFieldMapping,
        expr_rewriter::FunctionRewrite,
        interval_arithmetic::Interval,
        preimage::PreimageResult,
        simplify::{ExprSimplifyResult, SimplifyContext},
        sort_properties::{ExprProperties, SortProperties},
    },
};

use super::{Budget, TYPE_TEXT_MAX, at_most, plan::check_type, size::scalar_bytes};
use crate::error::QueryError;
use sextant_tables::size::{bytes, fitting, is_fixed, total};

/// A result exists in a growing builder, as an array and as a constant.
const COPIES: usize = 3;

/// `function` within `budget`.
pub(super) fn bounded(function: &Arc<ScalarUDF>, budget: &Arc<Budget>) -> Arc<ScalarUDF> {
    // The optimizer recognizes these by type, and they build nothing.
    if function.inner().is::<Bounded>() || matches!(function.name(), "get_field" | "log" | "power") {
        return function.clone();
    }
    Arc::new(ScalarUDF::from(Bounded { function: function.clone(), budget: budget.clone() }))
}

/// Wraps the functions that do not come from the registry, such as those of `[1, 2]`.
#[derive(Debug)]
pub(super) struct BoundFunctions(pub Arc<Budget>);

impl FunctionRewrite for BoundFunctions {
    fn name(&self) -> &str {
        "bound_functions"
    }

    fn rewrite(&self, expr: Expr, _: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        let Expr::ScalarFunction(mut call) = expr else { return Ok(Transformed::no(expr)) };
        call.func = bounded(&call.func, &self.0);
        Ok(Transformed::yes(Expr::ScalarFunction(call)))
    }
}

#[derive(Debug)]
struct Bounded {
    function: Arc<ScalarUDF>,
    budget: Arc<Budget>,
}

impl PartialEq for Bounded {
    fn eq(&self, other: &Self) -> bool {
        self.function == other.function
    }
}

impl Eq for Bounded {}

impl Hash for Bounded {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.function.hash(state);
    }
}

fn value_bytes(value: &ColumnarValue, rows: usize) -> usize {
    match value {
        ColumnarValue::Array(array) => total(array),
        ColumnarValue::Scalar(scalar) => scalar_bytes(scalar).saturating_mul(rows),
    }
}

fn argument_bytes(call: &ScalarFunctionArgs) -> usize {
    call.args.iter().map(|argument| value_bytes(argument, call.number_rows)).sum()
}

fn slice(call: &ScalarFunctionArgs, from: usize, rows: usize) -> ScalarFunctionArgs {
    let mut piece = ScalarFunctionArgs { number_rows: rows, ..call.clone() };
    for argument in &mut piece.args {
        if let ColumnarValue::Array(array) = argument {
            *array = array.slice(from, rows);
        }
    }
    piece
}

/// For a function that compares each element of one argument with each of the other, the bytes of an element.
fn quadratic_element_bytes(function: &str) -> Option<usize> {
    match function {
        "levenshtein" => Some(1),
        "array_has_all" | "array_has_any" => Some(8),
        _ => None,
    }
}

impl Bounded {
    /// A call cannot be interrupted, so a batch is computed in pieces of bounded work, with a cancellation check before each.
    fn call_quadratic(&self, call: ScalarFunctionArgs, element_bytes: usize) -> Result<ColumnarValue> {
        const COMPARISONS_MAX: usize = 1 << 28;
        let elements = |argument: &ColumnarValue, row: usize| match argument {
            ColumnarValue::Array(array) => bytes(array, row..row + 1) / element_bytes,
            ColumnarValue::Scalar(scalar) => scalar_bytes(scalar) / element_bytes,
        };
        let comparisons = |row| call.args.iter().map(|a| elements(a, row)).fold(1, usize::saturating_mul);
        let costs: Vec<usize> = (0..call.number_rows).map(comparisons).collect();
        let (mut from, mut pieces) = (0, Vec::new());
        while from < costs.len() {
            self.budget.cancel.check().map_err(QueryError::from)?;
            let sum = |rows| costs[from..from + rows].iter().copied().fold(0, usize::saturating_add);
            let (rows, cost) = fitting(costs.len() - from, COMPARISONS_MAX, sum);
            at_most(
                cost,
                COMPARISONS_MAX,
                "comparisons in one call of levenshtein, array_has_all or array_has_any",
            )?;
            if rows == costs.len() {
                return self.function.inner().invoke_with_args(call);
            }
            pieces.push(self.function.inner().invoke_with_args(slice(&call, from, rows))?.into_array(rows)?);
            from += rows;
        }
        Ok(ColumnarValue::Array(concat(&pieces.iter().map(Arc::as_ref).collect::<Vec<_>>())?))
    }

    /// The bytes that one call may add to a batch.
    fn share(&self) -> usize {
        self.budget.memory.limit() / 4 / self.budget.calls.max(1)
    }

    /// Calls the function with memory reserved for its arguments and for `growth` more bytes.
    fn call(&self, call: ScalarFunctionArgs, growth: usize) -> Result<ColumnarValue> {
        let needed = growth.saturating_add(argument_bytes(&call)).saturating_mul(COPIES);
        self.budget.check_batch(self.name(), needed, self.budget.memory.limit())?;
        let _working = self.budget.memory.reserve(needed).map_err(QueryError::from)?;
        self.function.inner().invoke_with_args(call)
    }

    /// Estimates are worst cases, so a batch is computed in pieces that are safe, and judged by the real size of the result.
    fn call_growing(&self, call: ScalarFunctionArgs, growth: &[usize]) -> Result<ColumnarValue> {
        let budget = &self.budget;
        let allowed = argument_bytes(&call).saturating_add(self.share());
        let (mut from, mut built, mut pieces) = (0, 0, Vec::new());
        while from < growth.len() {
            let sum = |rows| growth[from..from + rows].iter().copied().fold(0, usize::saturating_add);
            let (rows, estimate) = fitting(growth.len() - from, budget.batch_bytes(), sum);
            let result = self.call(slice(&call, from, rows), estimate)?;
            built += value_bytes(&result, rows);
            budget.check_batch(self.name(), built, allowed)?;
            if rows == growth.len() {
                return Ok(result);
            }
            pieces.push(result.into_array(rows)?);
            from += rows;
        }
        Ok(ColumnarValue::Array(concat(&pieces.iter().map(Arc::as_ref).collect::<Vec<_>>())?))
    }
}

macro_rules! delegate {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $output:ty;)+) => {
        $(fn $name(&self, $($argument: $type),*) -> $output {
            self.function.inner().$name($($argument),*)
        })+
    };
}

impl ScalarUDFImpl for Bounded {
    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if let Some(element_bytes) = quadratic_element_bytes(self.name()).filter(|_| call.number_rows > 0) {
            return self.call_quadratic(call, element_bytes);
        }
        if is_fixed(call.return_type()) {
            return self.function.inner().invoke_with_args(call);
        }
        self.budget.cancel.check().map_err(QueryError::from)?;
        match growth::per_row(self.name(), &call)? {
            // With constant arguments a function computes its value even for no rows.
            Some(_) if call.number_rows == 0 => {
                Ok(ColumnarValue::Array(arrow_array::new_empty_array(call.return_type())))
            }
            Some(growth) => self.call_growing(call, &growth),
            None => {
                // A function without an estimate is still judged by its result.
                let allowed = argument_bytes(&call).saturating_mul(COPIES).saturating_add(self.share());
                let rows = call.number_rows;
                let result = self.call(call, 0)?;
                self.budget.check_batch(self.name(), value_bytes(&result, rows), allowed)?;
                Ok(result)
            }
        }
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        if let ("arrow_cast" | "arrow_try_cast", [_, Some(name)]) = (self.name(), call.scalar_arguments) {
            // The type's name is parsed by recursion.
            at_most(scalar_bytes(name), TYPE_TEXT_MAX, "bytes in a type")?;
        }
        let field = self.function.inner().return_field_from_args(call)?;
        check_type(field.data_type())?;
        // See `sql::time_buckets`: the schema is announced before that rewrite.
        Ok(if self.name() == "date_trunc" { Arc::new((*field).clone().with_nullable(true)) } else { field })
    }

    fn simplify(&self, arguments: Vec<Expr>, context: &SimplifyContext) -> Result<ExprSimplifyResult> {
        // It would join constants itself, and return a call without this wrapper.
        if self.name() == "concat_ws" {
            return Ok(ExprSimplifyResult::Original(arguments));
        }
        self.function.inner().simplify(arguments, context)
    }

    fn with_updated_config(&self, config: &ConfigOptions) -> Option<ScalarUDF> {
        let function = Arc::new(self.function.inner().with_updated_config(config)?);
        Some(Self { function, budget: self.budget.clone() }.into())
    }

    fn conditional_arguments<'a>(&self, arguments: &'a [Expr]) -> Option<(Vec<&'a Expr>, Vec<&'a Expr>)> {
        self.function.inner().conditional_arguments(arguments)
    }

    fn placement(&self, arguments: &[ExpressionPlacement]) -> ExpressionPlacement {
        use ExpressionPlacement::*;
        match (self.name(), arguments) {
            // A scan can read one frame of each stack.
            ("array_element", [Column, Literal]) => MoveTowardsLeafNodes,
            _ => self.function.inner().placement(arguments),
        }
    }

    delegate! {
        fn name() -> &str;
        fn aliases() -> &[String];
        fn schema_name(arguments: &[Expr]) -> Result<String>;
        fn signature() -> &Signature;
        fn return_type(types: &[DataType]) -> Result<DataType>;
        fn is_strict() -> bool;
        fn preimage(arguments: &[Expr], value: &Expr, context: &SimplifyContext) -> Result<PreimageResult>;
        fn short_circuits() -> bool;
        fn evaluate_bounds(inputs: &[&Interval]) -> Result<Interval>;
        fn propagate_constraints(interval: &Interval, inputs: &[&Interval]) -> Result<Option<Vec<Interval>>>;
        fn output_ordering(inputs: &[ExprProperties]) -> Result<SortProperties>;
        fn preserves_lex_ordering(inputs: &[ExprProperties]) -> Result<bool>;
        fn strictly_order_preserving(inputs: &[ExprProperties]) -> Result<bool>;
        fn coerce_types(types: &[DataType]) -> Result<Vec<DataType>>;
        fn struct_field_mapping(constants: &[Option<ScalarValue>]) -> Option<StructFieldMapping>;
        fn documentation() -> Option<&Documentation>;
    }
}
