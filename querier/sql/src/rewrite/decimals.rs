//! Rounds a decimal literal by its digits. DataFusion reads it as a float, and the float of 1.005 is below 1.005.

use datafusion::logical_expr::sqlparser::ast::{
    ArrayElemTypeDef, DataType, ExactNumberInfo, Expr, Function, FunctionArguments, UnaryOperator, Value,
};

use crate::{
    error::PgError,
    syntax::{positional, string, take, template, text_of, unqualified},
};

/// One less than a decimal has, since rounding may carry.
const DIGITS_MAX: usize = 37;

/// Returns whether the expression casts such a literal to `numeric`, or rounds it to some places. Its type stays.
pub(super) fn rewrite(expr: &mut Expr) -> Result<bool, PgError> {
    match expr {
        Expr::Cast { expr: value, data_type, .. } if is_decimal(data_type) => {
            let Some(digits) = number(value) else { return Ok(false) };
            **value = string(digits);
            Ok(true)
        }
        Expr::Cast {
            expr: value,
            data_type: DataType::Array(ArrayElemTypeDef::SquareBracket(item_type, _)),
            ..
        } if is_decimal(item_type) => {
            let Expr::Array(array) = &mut **value else { return Ok(false) };
            let mut has_changed = false;
            for item in &mut array.elem {
                if let Some(digits) = number(item) {
                    *item = template(&format!("CAST($1 AS {item_type})"), [string(digits)])?;
                    has_changed = true;
                }
            }
            Ok(has_changed)
        }
        Expr::Function(Function { name, args: FunctionArguments::List(list), .. })
            if matches!(unqualified(name).as_str(), "round" | "trunc") =>
        {
            let [value, _] = &mut positional(&mut list.args)[..] else { return Ok(false) };
            let Some(digits) = number(value).or_else(|| plain(text_of(value)?.trim())) else {
                return Ok(false);
            };
            let scale = digits.split_once('.').map_or(0, |(_, fraction)| fraction.len());
            **value = template(&format!("CAST($1 AS DECIMAL(38, {scale}))"), [string(digits)])?;
            *expr = template("CAST($1 AS DOUBLE)", [take(expr)])?;
            Ok(true)
        }
        _ => Ok(false),
    }
}

/// Arrow casts no string to a negative scale.
fn is_decimal(data_type: &DataType) -> bool {
    let (DataType::Numeric(size) | DataType::Decimal(size)) = data_type else { return false };
    !matches!(size, ExactNumberInfo::PrecisionAndScale(_, ..0))
}

/// The digits of a literal that would become a float.
fn number(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Plus, expr: inner } => number(inner),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } => {
            let digits = number(inner)?;
            Some(digits.strip_prefix('-').map_or_else(|| format!("-{digits}"), str::to_owned))
        }
        Expr::Value(literal) if let Value::Number(text, _) = &literal.value => {
            if text.parse::<u64>().is_ok() { None } else { plain(text) }
        }
        _ => None,
    }
}

/// A number without an exponent, which Arrow does not read. `None` if it is no number, or too long for a decimal.
fn plain(text: &str) -> Option<String> {
    let float = text.parse::<f64>().ok().filter(|float| float.is_finite())?;
    let digits = if text.contains(['e', 'E']) { float.to_string() } else { text.to_owned() };
    (digits.bytes().filter(u8::is_ascii_digit).count() <= DIGITS_MAX).then_some(digits)
}
