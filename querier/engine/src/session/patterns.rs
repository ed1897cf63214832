//! Bounds regular expressions and `LIKE` patterns, whose syntax trees are built before the compiler's size limit applies.

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_schema::DataType;
use datafusion::{
    common::{DFSchema, Result, config::ConfigOptions, tree_node::Transformed},
    logical_expr::{
        ColumnarValue, Expr, Operator, ScalarUDF, Volatility, cast, create_udf,
        expr_rewriter::FunctionRewrite,
    },
    physical_expr::{PhysicalExpr, ScalarFunctionExpr},
};

use super::{TooComplex, at_most};

const REGEX: &str = "checked_regex";
const LIKE: &str = "checked_like_pattern";

fn check(pattern: &str) -> Result<(), TooComplex> {
    at_most(pattern.len(), 128 << 10, "bytes in a pattern")?;
    // A Unicode class such as \w takes several kilobytes.
    let classes =
        pattern.as_bytes().windows(2).filter(|pair| pair[0] == b'\\' && pair[1].is_ascii_alphabetic());
    at_most(classes.count(), 2000, "character classes in a pattern")
}

/// Functions that return a computed pattern after checking it.
pub(super) fn functions() -> [Arc<ScalarUDF>; 2] {
    [REGEX, LIKE].map(|name| Arc::new(function(name)))
}

fn function(name: &str) -> ScalarUDF {
    let checked = |arguments: &[ColumnarValue]| {
        arguments[0].to_array(1)?.as_string::<i32>().iter().flatten().try_for_each(check)?;
        Ok(arguments[0].clone())
    };
    create_udf(name, vec![DataType::Utf8], DataType::Utf8, Volatility::Immutable, Arc::new(checked))
}

/// Arrow keeps the compiled form of every distinct regular expression in a batch.
pub(crate) fn bytes_per_row(expr: &dyn PhysicalExpr) -> usize {
    if expr.downcast_ref::<ScalarFunctionExpr>().is_some_and(|call| call.name() == REGEX) {
        512 << 10
    } else {
        0
    }
}

/// Checks literal patterns, and routes computed ones through [`functions`].
#[derive(Debug)]
pub(super) struct CheckPatterns;

impl FunctionRewrite for CheckPatterns {
    fn name(&self) -> &str {
        "check_patterns"
    }

    fn rewrite(&self, mut expr: Expr, _: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        use Operator as Op;
        let found = match &mut expr {
            Expr::BinaryExpr(binary) => {
                matches!(binary.op, Op::RegexMatch | Op::RegexIMatch | Op::RegexNotMatch | Op::RegexNotIMatch)
                    .then_some((&mut *binary.right, REGEX))
            }
            Expr::ScalarFunction(call) if call.name().starts_with("regexp_") => {
                call.args.get_mut(1).zip(Some(REGEX))
            }
            Expr::SimilarTo(like) => Some((&mut *like.pattern, REGEX)),
            Expr::Like(like) => Some((&mut *like.pattern, LIKE)),
            _ => None,
        };
        match found {
            None => {}
            Some((Expr::Literal(value, _), _)) => check(value.try_as_str().flatten().unwrap_or(""))?,
            Some((pattern, name)) => {
                *pattern = function(name).call(vec![cast(std::mem::take(pattern), DataType::Utf8)]);
                return Ok(Transformed::yes(expr));
            }
        }
        Ok(Transformed::no(expr))
    }
}
