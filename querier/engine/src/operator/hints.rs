//! What a scan learns, while its plan runs, about the rows that the joins, sorts and aggregations above it will discard (ADR 41).

use std::{ops::RangeInclusive, sync::Arc};

use arrow_array::RecordBatch;
use arrow_schema::{DataType, Schema};
use datafusion::{
    common::{
        ScalarValue,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::{ColumnarValue, Operator},
    physical_expr::{
        PhysicalExpr, PhysicalSortExpr, ScalarFunctionExpr,
        expressions::{BinaryExpr, CastExpr, Column, DynamicFilterPhysicalExpr, Literal},
    },
};
use parking_lot::Mutex;
use sextant_tables::Detail;

use super::{JoinKeys, KeySet};

/// A column of a plan's output, or an entry of that map.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub column: usize,
    pub entry: Option<String>,
}

impl Target {
    /// What an expression returns, possibly as text. Scans use keys only for the columns that are text already.
    pub(crate) fn of(expr: &Arc<dyn PhysicalExpr>) -> Option<Self> {
        if let Some(column) = expr.downcast_ref::<Column>() {
            return Some(Self { column: column.index(), entry: None });
        }
        if let Some(cast) = expr.downcast_ref::<CastExpr>() {
            return Self::of(cast.expr()).filter(|_| is_text(cast.cast_type()));
        }
        let call = expr.downcast_ref::<ScalarFunctionExpr>()?;
        let ("get_field", [map, key]) = (call.name(), call.args()) else { return None };
        let entry = Some(key.downcast_ref::<Literal>()?.value().try_as_str()??.to_owned());
        Some(Self { column: map.downcast_ref::<Column>()?.index(), entry })
    }

    /// The target in an operator's input, if `expr` computes its column.
    pub(crate) fn through(self, expr: &Arc<dyn PhysicalExpr>) -> Option<Self> {
        let below = Self::of(expr).filter(|below| below.entry.is_none() || self.entry.is_none())?;
        Some(Self { column: below.column, entry: below.entry.or(self.entry) })
    }
}

#[derive(Clone)]
pub(crate) enum Hint {
    Keys(Arc<JoinKeys>),
    /// A scalar subquery that the target must equal.
    Value(Arc<dyn PhysicalExpr>),
    Bound(SortBound),
}

/// The hints that a scan has received.
#[derive(Clone, Default)]
pub(crate) struct Hints {
    of_columns: Arc<Mutex<Vec<(Target, Hint)>>>,
    detail: Arc<Mutex<Detail>>,
}

impl Hints {
    pub fn add(&self, target: Target, hint: Hint) {
        self.of_columns.lock().push((target, hint));
    }

    pub fn set_detail(&self, detail: Detail) {
        *self.detail.lock() = detail;
    }

    /// What the result depends on: all rows, the distinct ones, or only the keys of their maps.
    pub fn detail(&self) -> Detail {
        *self.detail.lock()
    }

    /// The only strings that some targets may have, from the joins that have read their other input by now.
    pub fn keys(&self) -> Vec<(Target, Arc<KeySet>)> {
        let complete = |(target, hint): &(Target, Hint)| match hint {
            Hint::Keys(keys) => Some((target.clone(), keys.complete()?)),
            Hint::Value(subquery) => match subquery.evaluate(&RecordBatch::new_empty(Schema::empty().into()))
            {
                Ok(ColumnarValue::Scalar(value)) => Some((
                    target.clone(),
                    Arc::new(value.try_as_str()?.map(str::to_owned).into_iter().collect()),
                )),
                _ => None,
            },
            Hint::Bound(_) => None,
        };
        self.of_columns.lock().iter().filter_map(complete).collect()
    }

    /// The column by which only the first rows are needed.
    pub fn bound(&self) -> Option<(usize, SortBound)> {
        self.of_columns.lock().iter().find_map(|(target, hint)| match hint {
            Hint::Bound(bound) if target.entry.is_none() => Some((target.column, bound.clone())),
            _ => None,
        })
    }
}

/// The dynamic filter of `ORDER BY … LIMIT`, for a first sort key of integers or times without NULLs.
#[derive(Clone)]
pub(crate) struct SortBound {
    pub key: PhysicalSortExpr,
    pub filter: Arc<dyn PhysicalExpr>,
}

impl SortBound {
    /// The values that can still be among the first rows.
    pub fn range(&self) -> RangeInclusive<i64> {
        let filter = self.filter.downcast_ref::<DynamicFilterPhysicalExpr>();
        let mut range = i64::MIN..=i64::MAX;
        let Some(Ok(current)) = filter.map(DynamicFilterPhysicalExpr::current) else { return range };
        let _ = current.apply(|expr| {
            if let Some(test) =
                expr.downcast_ref::<BinaryExpr>().filter(|test| test.left().eq(&self.key.expr))
                && let Some(
                    &(ScalarValue::Int64(Some(last))
                    | ScalarValue::TimestampNanosecond(Some(last), _)
                    | ScalarValue::TimestampMillisecond(Some(last), _)),
                ) = test.right().downcast_ref::<Literal>().map(Literal::value)
            {
                match (test.op(), self.key.options.descending) {
                    (Operator::Gt, true) => range = last..=i64::MAX,
                    (Operator::Lt, false) => range = i64::MIN..=last,
                    _ => {}
                }
            }
            Ok(TreeNodeRecursion::Continue)
        });
        range
    }

    /// Whether rows between these values can still be among the first.
    pub fn admits(&self, (least, most): (i64, i64)) -> bool {
        let range = self.range();
        least <= *range.end() && *range.start() <= most
    }

    /// Sorts the rows that tighten the bound most to the front.
    pub fn rank(&self, (least, most): (i64, i64)) -> i64 {
        if self.key.options.descending { !most } else { least }
    }
}

pub(crate) fn is_text(data_type: &DataType) -> bool {
    match data_type {
        DataType::Dictionary(_, values) => is_text(values),
        other => other.is_string(),
    }
}
