//! What a scan takes over from a SQL plan: lookups of attributes and frames, simple filters, time bounds and lookup keys.

use std::sync::Arc;

use arrow_schema::DataType;
use datafusion::{
    common::{
        self, Result, ScalarValue,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{BinaryExpr, Cast, Expr, Operator, TryCast, cast, expr::InList},
    physical_expr::{PhysicalExpr, ScalarFunctionExpr, expressions},
    physical_plan::{ExecutionPlan, projection::ProjectionExec},
};
use sextant_tables::{Column, Frame, Keys, Selection, Table, sql_type, symbols_type};

use super::{Scan, TableScanExec, audit::is_looked_up};

/// A scan tests only short patterns. It compiles them again for each page, and a long `LIKE` pattern may not compile.
const PATTERN_BYTES_MAX: usize = 256;

/// The part of a column that a function with a constant argument returns, or tests for.
fn part(table: Table, function: &str, column: &str, argument: &ScalarValue) -> Option<Column> {
    let whole @ Column::Stored(index) = Column::parse(table, column)? else { return None };
    let frame = match (function, argument) {
        ("get_field", key) if whole.is_attributes(table) => {
            return Some(Column::Attribute(index, key.try_as_str()??.into()));
        }
        ("array_element", ScalarValue::Int64(Some(position))) => Frame::At(*position),
        ("array_has", name) => Frame::Named(name.try_as_str()??.into()),
        _ => return None,
    };
    (*whole.field(table).data_type() == symbols_type()).then_some(Column::Frame(index, frame))
}

fn is_test(part: &Column) -> bool {
    matches!(part, Column::Frame(_, Frame::Named(_)))
}

fn lookup(table: Table, expr: &Expr) -> Option<Column> {
    let Expr::ScalarFunction(call) = expr else { return None };
    let [Expr::Column(column), Expr::Literal(argument, _)] = &call.args[..] else { return None };
    part(table, call.name(), &column.name, argument)
}

/// Whether a filter only compares or matches columns and their parts. Others stay above the scan, where their memory and time are guarded.
///
/// Scans also test the values of rows outside the scope. A regular expression could reveal them, by failing or by its time.
pub(super) fn is_simple(table: Table, filter: &Expr, is_scoped: bool) -> bool {
    use Operator::*;
    let is_short = |pattern: &Expr| {
        pattern
            .as_literal()
            .and_then(|text| text.try_as_str()?)
            .is_some_and(|text| text.len() <= PATTERN_BYTES_MAX)
    };
    let mut is_simple = true;
    let _ = filter.apply(|expr| {
        is_simple &= match expr {
            _ if lookup(table, expr).is_some() => return Ok(TreeNodeRecursion::Jump),
            Expr::BinaryExpr(BinaryExpr { op: Eq | NotEq | Lt | LtEq | Gt | GtEq | And | Or, .. }) => true,
            Expr::Column(column) => Column::parse(table, &column.name)
                .is_some_and(|column| !sql_type(table, &column).is_nested() && !is_looked_up(table, &column)),
            // The second cast can fail and quote its input, and scans also test the values of rows outside the scope.
            Expr::Cast(Cast { expr, .. }) | Expr::TryCast(TryCast { expr, .. })
                if matches!(**expr, Expr::TryCast(_)) =>
            {
                false
            }
            Expr::Literal(..)
            | Expr::Not(_)
            | Expr::IsNull(_)
            | Expr::IsNotNull(_)
            | Expr::InList(_)
            | Expr::TryCast(_) => true,
            // Sampling by the hash of an id cannot fail, and takes the same time for each row.
            Expr::ScalarFunction(call) if call.name() == "md5" => {
                matches!(&call.args[..], [Expr::Column(column)] if column.name == "trace_id")
            }
            // A cast from text can fail, which a filter before it may be there to prevent.
            Expr::Cast(cast) => matches!(cast.field.data_type(), DataType::Utf8 | DataType::Utf8View),
            Expr::Like(like) => {
                is_short(&like.pattern) && like.escape_char.is_none_or(|escape| escape == '\\')
            }
            Expr::BinaryExpr(BinaryExpr {
                op: RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch,
                right,
                ..
            }) => !is_scoped && is_short(right),
            _ => false,
        };
        Ok(if is_simple { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    });
    is_simple
}

/// For a comparison of a cast attribute, which stays above the scan, the test that a row has the attribute.
pub(super) fn precondition(table: Table, filter: &Expr) -> Option<Expr> {
    use Operator::*;
    let Expr::BinaryExpr(BinaryExpr { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, .. }) = filter else {
        return None;
    };
    let Expr::Cast(Cast { expr, field }) = &**left else { return None };
    (field.data_type().is_numeric() && lookup(table, expr).is_some()).then(|| expr.clone().is_not_null())
}

/// Replaces lookups by columns. Returns the filter with the columns that it reads.
pub(super) fn with_columns(table: Table, filter: Expr) -> Result<(Expr, Vec<Column>)> {
    let mut columns = Vec::new();
    let rewritten = filter.transform_down(|expr| {
        let (column, is_lookup) = match &expr {
            Expr::Column(column) => (Column::parse(table, &column.name), false),
            other => (lookup(table, other), true),
        };
        let Some(column) = column else { return Ok(Transformed::no(expr)) };
        let named = Expr::Column(common::Column::new_unqualified(column.name(table)));
        let read = match is_lookup {
            true if is_test(&column) => named.is_not_null(),
            true => cast(named, DataType::Utf8),
            false => named,
        };
        columns.extend((!columns.contains(&column)).then_some(column));
        Ok(Transformed::new(read, true, TreeNodeRecursion::Jump))
    })?;
    Ok((rewritten.data, columns))
}

/// Narrows a selection to what a filter on the time or on the lookup key allows.
pub(crate) fn narrow(table: Table, selection: &mut Selection, filter: &Expr) {
    let is = |expr: &Expr, name: &str| matches!(expr, Expr::Column(column) if column.name == name);
    if let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter
        && let (true, Expr::Literal(ScalarValue::TimestampNanosecond(Some(time), _), _)) =
            (is(left, table.spec.time), &**right)
    {
        let (start, end) = selection.time.clone().into_inner();
        selection.time = match op {
            Operator::Gt | Operator::GtEq => start.max(*time)..=end,
            Operator::Lt | Operator::LtEq => start..=end.min(*time),
            Operator::Eq => start.max(*time)..=end.min(*time),
            _ => start..=end,
        };
    }
    if let Some(key) = table.spec.lookup_key
        && let Some(texts) = equal_to(filter, &|expr| is(expr, key))
    {
        narrow_keys(table, selection, texts.into_iter());
    }
}

/// Narrows a selection to the lookup keys that SQL shows as these texts.
pub(super) fn narrow_keys<'a>(table: Table, selection: &mut Selection, texts: impl Iterator<Item = &'a str>) {
    let key_type = table.lookup_key.map(|index| table.stored.field(index).data_type());
    let is_id = matches!(key_type, Some(DataType::FixedSizeBinary(_)));
    let key = |text: &str| if is_id { hex::decode(text).ok() } else { Some(text.into()) };
    // The keys so far may be all that the caller is allowed to read.
    let is_selected = |key: &Vec<u8>| {
        selection
            .keys
            .as_ref()
            .is_none_or(|keys| keys.sorted().binary_search_by(|own| own[..].cmp(&key[..])).is_ok())
    };
    selection.keys = Some(Keys::new(texts.filter_map(key).filter(is_selected)));
}

/// The only texts that a filter allows for a column.
pub(crate) fn equal_to<'a>(filter: &'a Expr, is_column: &dyn Fn(&Expr) -> bool) -> Option<Vec<&'a str>> {
    let text = |expr: &'a Expr| expr.as_literal()?.try_as_str()?;
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) if is_column(left) => {
            Some(vec![text(right)?])
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            Some([equal_to(left, is_column)?, equal_to(right, is_column)?].concat())
        }
        Expr::InList(InList { expr, list, negated: false }) if is_column(expr) => {
            list.iter().map(text).collect()
        }
        _ => None,
    }
}

/// Makes the scan under a projection read single attributes and frames instead of whole maps and stacks.
pub(super) fn lookups(scan: &Scan, projection: &ProjectionExec) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let lookup = |expr: &Arc<dyn PhysicalExpr>| {
        let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
        let [column, argument] = call.args() else { return None };
        let column = scan.columns.get(column.downcast_ref::<expressions::Column>()?.index())?;
        let argument = argument.downcast_ref::<expressions::Literal>()?.value();
        part(scan.table, call.name(), &column.name(scan.table), argument).filter(|part| !is_test(part))
    };
    let (mut columns, mut exprs, mut has_lookups) = (Vec::<Column>::new(), Vec::new(), false);
    for output in projection.expr() {
        let rewritten = output.expr.clone().transform_down(|expr| {
            let plain =
                expr.downcast_ref::<expressions::Column>().map(|column| scan.columns[column.index()].clone());
            let is_lookup = plain.is_none();
            let Some(column) = plain.or_else(|| lookup(&expr)) else { return Ok(Transformed::no(expr)) };
            has_lookups |= is_lookup;
            let index = columns.iter().position(|known| *known == column).unwrap_or(columns.len());
            let mut read: Arc<dyn PhysicalExpr> =
                Arc::new(expressions::Column::new(&column.name(scan.table), index));
            columns.extend((index == columns.len()).then_some(column));
            if is_lookup {
                read = Arc::new(expressions::CastExpr::new(read, DataType::Utf8, None));
            }
            Ok(Transformed::new(read, true, TreeNodeRecursion::Jump))
        })?;
        exprs.push((rewritten.data, output.alias.clone()));
    }
    if !has_lookups || !scan.is_sql {
        return Ok(None);
    }
    Ok(Some(Arc::new(ProjectionExec::try_new(
        exprs,
        Arc::new(TableScanExec::new(Scan { columns, ..scan.clone() })),
    )?)))
}
