//! JSON in SQL: the functions of `datafusion-functions-json`, PostgreSQL's operators and the types `json` and `jsonb`.
//!
//! A JSON value is always its text. The library's union type is not used, because it cannot be grouped, sorted or sent in every
//! format. Its operators are not used either: they return that type, and cannot read maps.

use std::sync::Arc;

use arrow_schema::{DataType, Field, FieldRef};
use datafusion::logical_expr::ExprSchemable;
use datafusion::{
    arrow::compute::{is_null, nullif},
    common::{DFSchema, Result, config::ConfigOptions, plan_err, tree_node::Transformed},
    functions::core::get_field,
    logical_expr::{
        Cast, ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TryCast,
        Volatility,
        expr_rewriter::FunctionRewrite,
        lit,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr, TypePlanner},
        sqlparser::ast::{self, BinaryOperator},
        when,
    },
};
use datafusion_functions_json::udfs;
use sextant_querier_sql::{arrays::Literals, functions::values::as_text, syntax};

use super::{Budget, functions::bounded};

/// The function behind `->` and `#>`.
const GET: &str = "json_get";
/// The function behind `?`.
const CONTAINS: &str = "json_contains";

/// All JSON functions, also by PostgreSQL's names.
pub(super) fn functions() -> impl Iterator<Item = Arc<ScalarUDF>> {
    let extract = ["json_extract_path", "jsonb_extract_path", "json_union_to_text"];
    let extract_text = ["json_extract_path_text", "jsonb_extract_path_text"];
    let same = [
        udfs::json_contains_udf(),
        udfs::json_get_array_udf(),
        udfs::json_get_bool_udf(),
        udfs::json_get_float_udf(),
        udfs::json_get_int_udf(),
        udfs::json_get_str_udf(),
        udfs::json_length_udf(),
        udfs::json_object_keys_udf(),
    ];
    let renamed = [
        get(),
        function(udfs::json_get_json_udf()).with_aliases(extract),
        function(udfs::json_as_text_udf()).with_aliases(extract_text),
    ];
    same.into_iter().map(function).chain(renamed).map(Arc::new)
}

fn function(inner: Arc<ScalarUDF>) -> ScalarUDF {
    JsonFunction::new(inner.aliases().to_vec(), inner).into()
}

fn get() -> ScalarUDF {
    JsonFunction::new(vec![GET.to_owned()], udfs::json_get_json_udf()).into()
}

/// A function of the library that also accepts NULL and any integer, and never returns a dictionary.
#[derive(Debug, PartialEq, Eq, Hash)]
struct JsonFunction {
    /// The name, then the aliases.
    names: Vec<String>,
    inner: Arc<ScalarUDF>,
    signature: Signature,
}

impl JsonFunction {
    fn new(names: Vec<String>, inner: Arc<ScalarUDF>) -> Self {
        Self { names, inner, signature: Signature::user_defined(Volatility::Immutable) }
    }
}

impl ScalarUDFImpl for JsonFunction {
    fn name(&self) -> &str {
        &self.names[0]
    }

    fn aliases(&self) -> &[String] {
        &self.names[1..]
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    /// Other types are left for [`Self::return_type`] to reject.
    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        fn coerced(data_type: &DataType) -> DataType {
            match data_type {
                DataType::Dictionary(_, value) => coerced(value),
                DataType::Null => DataType::Utf8,
                integer if integer.is_integer() => DataType::Int64,
                other => other.clone(),
            }
        }
        Ok(types.iter().map(coerced).collect())
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if self.name() != CONTAINS {
            return self.inner.inner().invoke_with_args(call);
        }
        // The library takes NULL for a document without the key.
        let (rows, arguments) = (call.number_rows, call.args.clone());
        let mut found = self.inner.inner().invoke_with_args(call)?.into_array(rows)?;
        for argument in arguments {
            found = match argument {
                ColumnarValue::Scalar(value) if !value.is_null() => found,
                other => nullif(&found, &is_null(&other.into_array(rows)?)?)?,
            };
        }
        Ok(found.into())
    }
}

/// Plans the JSON types and operators.
#[derive(Debug)]
pub(super) struct JsonPlanner;

impl TypePlanner for JsonPlanner {
    fn plan_type_field(&self, sql_type: &ast::DataType) -> Result<Option<FieldRef>> {
        let is_json = matches!(sql_type, ast::DataType::JSON | ast::DataType::JSONB);
        Ok(is_json.then(|| Arc::new(Field::new("", DataType::Utf8, true))))
    }
}

/// Whether [`JsonPlanner`] turns an operator into a function call.
pub(crate) fn is_operator(op: &BinaryOperator) -> bool {
    use BinaryOperator as Op;
    matches!(op, Op::Arrow | Op::LongArrow | Op::HashArrow | Op::HashLongArrow | Op::Question)
}

impl ExprPlanner for JsonPlanner {
    fn plan_binary_op(&self, expr: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator as Op;
        if !is_operator(&expr.op) {
            return Ok(PlannerResult::Original(expr));
        }
        let RawBinaryExpr { op, mut left, right } = expr;
        // `labels::json` is planned as a cast to text, but the map can be read directly.
        if let Expr::Cast(cast) = &mut left
            && cast.expr.get_type(schema)?.is_nested()
        {
            left = std::mem::take(&mut *cast.expr);
        }
        let is_nested = left.get_type(schema)?.is_nested();
        if matches!(op, Op::HashArrow | Op::HashLongArrow)
            && matches!(left.get_type(schema)?, DataType::Map(..))
        {
            return path_in_map(left, &op, right, schema).map(PlannerResult::Planned);
        }
        let mut arguments = vec![left];
        match op {
            Op::HashArrow | Op::HashLongArrow => arguments.extend(path(right, schema)?),
            _ => arguments.push(right),
        }
        Ok(PlannerResult::Planned(match op {
            // An outer join has padded the map.
            Op::Question if is_nested && arguments[0].nullable(schema)? => {
                let (has_map, has_key) =
                    (arguments[0].clone().is_not_null(), get_field().call(arguments).is_not_null());
                when(has_map, has_key).end()?
            }
            Op::Question if is_nested => get_field().call(arguments).is_not_null(),
            _ if is_nested => get_field().call(arguments),
            Op::Question => function(udfs::json_contains_udf()).call(arguments),
            Op::Arrow | Op::HashArrow => get().call(arguments),
            _ => function(udfs::json_as_text_udf()).call(arguments),
        }))
    }
}

/// The arguments for the right side of `#>`.
fn path(path: Expr, schema: &DFSchema) -> Result<Vec<Expr>> {
    // A cast would make the whole of `'{a,b}'::text[]` one key.
    let text = uncast(&path).as_literal().and_then(|value| value.try_as_str()?);
    match text.map(|text| Literals::default().items(&syntax::string(text))).transpose()?.flatten() {
        Some(keys) => Ok(keys.iter().map(|key| lit(syntax::text_of(key).unwrap_or("null"))).collect()),
        _ if matches!(path.get_type(schema)?, DataType::List(_) | DataType::Null) => Ok(vec![path]),
        _ => plan_err!("a JSON path must be an array such as ARRAY['a', 'b'] or '{{a,b}}'"),
    }
}

/// The first key chooses an entry, and the others read that entry, as a chain of `->` does.
fn path_in_map(map: Expr, op: &BinaryOperator, keys: Expr, schema: &DFSchema) -> Result<Expr> {
    let read = if *op == BinaryOperator::HashArrow { get() } else { function(udfs::json_as_text_udf()) };
    let mut keys = match listed_keys(&keys) {
        Some(keys) => keys,
        None => path(keys, schema)?,
    };
    if keys.first().and_then(|key| key.as_literal()?.try_as_str()?).is_none() {
        keys.insert(0, as_text().call(vec![map]));
        return Ok(function(udfs::json_as_text_udf()).call(keys));
    }
    let entry = get_field().call(vec![map.clone(), keys[0].clone()]);
    if keys.len() == 1 || entry.get_type(schema)?.is_nested() {
        keys.insert(0, map);
        return Ok(get_field().call(keys));
    }
    keys[0] = entry;
    Ok(read.call(keys))
}

fn uncast(expr: &Expr) -> &Expr {
    if let Expr::Cast(cast) = expr { uncast(&cast.expr) } else { expr }
}

/// The elements of `ARRAY['a', 'b']`. Tools add casts to it, and so do parameters.
fn listed_keys(array: &Expr) -> Option<Vec<Expr>> {
    match uncast(array) {
        Expr::ScalarFunction(call) if call.name() == "make_array" => {
            let plain = |key: &Expr| uncast(key).as_literal()?.try_as_str()?.map(lit);
            Some(call.args.iter().map(|key| plain(key).unwrap_or_else(|| key.clone())).collect())
        }
        text @ Expr::Literal(..) => path(text.clone(), &DFSchema::empty()).ok(),
        _ => None,
    }
}

/// Makes a cast of `->` convert the value instead of its JSON text. A value of another type gives NULL.
#[derive(Debug)]
pub(super) struct CastValues(pub Arc<Budget>);

impl FunctionRewrite for CastValues {
    fn name(&self) -> &str {
        "cast_json_values"
    }

    fn rewrite(&self, mut expr: Expr, _: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        if let Expr::Cast(Cast { expr: value, field }) | Expr::TryCast(TryCast { expr: value, field }) =
            &mut expr
            && let Expr::ScalarFunction(call) = &mut **value
            && call.name() == GET
        {
            let accessor = match field.data_type() {
                DataType::Boolean => udfs::json_get_bool_udf(),
                integer if integer.is_integer() => udfs::json_get_int_udf(),
                number if number.is_numeric() => udfs::json_get_float_udf(),
                _ => udfs::json_as_text_udf(),
            };
            call.func = bounded(&Arc::new(function(accessor)), &self.0);
            return Ok(Transformed::yes(expr));
        }
        Ok(Transformed::no(expr))
    }
}
