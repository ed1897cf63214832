//! Applies the hints of joins, sorts and aggregations to a scan.

use std::sync::Arc;

use arrow_buffer::BooleanBuffer;
use arrow_schema::DataType;
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::Operator,
    physical_expr::expressions::{self, BinaryExpr, Literal, cast, in_list, lit},
};
use futures::{StreamExt, TryFutureExt, stream};
use sextant_tables::{Column, Detail, Filter, spans, sql_type, text_type};

use super::{Piece, Predicate, Running, Scan, Source, Unit, audit::is_looked_up, pushdown, schema_of};
use crate::operator::{Batches, Hints, SortBound};

/// Each value of a column other than the lookup key is a term to look up in every block.
const VALUES_MAX: usize = 64;
/// The blocks whose indexes are read first, and the factor between two rounds of blocks or pages. A round costs a round trip.
const FIRST_BLOCKS: usize = 32;
const GROWTH: usize = 4;

/// A sort's bound on the time, or on the duration of spans.
#[derive(Clone)]
pub(crate) struct Bound {
    column: usize,
    sort: SortBound,
}

impl Scan {
    /// The scan of only the rows that have the keys of the joins above it.
    pub(super) fn with_join_keys(&self, hints: &Hints) -> Result<Self> {
        let (mut scan, table) = (self.clone(), self.table);
        for (target, keys) in hints.keys() {
            let column = match (&self.columns[target.column], target.entry) {
                (column, None) => column.clone(),
                (map @ Column::Stored(index), Some(key)) if map.is_attributes(table) => {
                    Column::Attribute(*index, key.into())
                }
                _ => continue,
            };
            if table.lookup_key.is_some_and(|key| column == Column::Stored(key)) {
                pushdown::narrow_keys(table, &mut scan.selection, keys.iter().map(String::as_str));
            } else if (1..=VALUES_MAX).contains(&keys.len())
                && sql_type(table, &column) == text_type()
                && !is_looked_up(table, &column)
            {
                let (value, columns) = (expressions::Column::new(&column.name(table), 0), vec![column]);
                let schema = schema_of(table, &columns, true);
                let text = cast(Arc::new(value), &schema, DataType::Utf8)?;
                let expr =
                    in_list(text, keys.iter().map(|key| lit(key.as_str())).collect(), &false, &schema)?;
                scan.predicates.push(Predicate { expr, columns });
            }
        }
        Ok(scan)
    }

    pub(super) fn detail(&self, hints: &Hints) -> Detail {
        use Operator::*;
        // These are the comparisons that narrow the selection.
        let is_bound = |predicate: &Predicate| {
            predicate.expr.downcast_ref::<BinaryExpr>().is_some_and(|test| {
                let value = test.right().downcast_ref::<Literal>().map(Literal::value);
                test.left().is::<expressions::Column>()
                    && matches!(
                        (test.op(), value),
                        (Gt | GtEq | Lt | LtEq | Eq, Some(ScalarValue::TimestampNanosecond(Some(_), _)))
                    )
            })
        };
        let mut on_time =
            self.predicates.iter().filter(|test| test.columns.contains(&Column::Stored(self.table.time)));
        if on_time.all(is_bound) { hints.detail() } else { Detail::Rows }
    }

    pub(super) fn bound(&self, hints: &Hints) -> Option<Bound> {
        let (output, sort) = hints.bound()?;
        let Column::Stored(column) = self.columns[output] else { return None };
        let is_duration = self.table == spans::table() && column == spans::column::DURATION;
        (is_duration || column == self.table.time).then_some(Bound { column, sort })
    }
}

impl Bound {
    pub(super) fn filter(&self) -> Filter {
        let sort = self.sort.clone();
        Filter::new(vec![Column::Stored(self.column)], move |arrays| {
            let (range, data) = (sort.range(), arrays[0].to_data());
            let values = data.buffer::<i64>(0);
            Ok(BooleanBuffer::collect_bool(data.len(), |row| range.contains(&values[row])))
        })
    }

    fn extent(&self, scan: &Running, piece: &Piece) -> (i64, i64) {
        match &piece.page {
            _ if self.column == scan.scan.table.time => scan.size_of(piece).1.into_inner(),
            Some((_, page)) => page.duration.clone().into_inner(),
            None => (i64::MIN, i64::MAX),
        }
    }

    /// Growing groups of pieces, the most promising first. Each lacks those that the bound excludes when it is taken.
    fn rounds(
        self,
        scan: Arc<Running>,
        mut pieces: Vec<Piece>,
        mut size: usize,
    ) -> impl Iterator<Item = Vec<Piece>> {
        pieces.sort_by_cached_key(|piece| self.sort.rank(self.extent(&scan, piece)));
        let mut pieces =
            pieces.into_iter().take_while(move |piece| self.sort.admits(self.extent(&scan, piece)));
        std::iter::from_fn(move || {
            let round = Vec::from_iter(pieces.by_ref().take(size));
            size = size.saturating_mul(GROWTH);
            (!round.is_empty()).then_some(round)
        })
    }

    /// Reads the heads, and then pages until none can have one of the first rows.
    pub(super) fn read(self, scan: Arc<Running>, units: Vec<Unit>) -> Batches {
        let (heads, blocks): (Vec<_>, Vec<_>) = units
            .into_iter()
            .map(Piece::from)
            .partition(|piece| matches!(piece.unit.source, Source::Head(_)));
        let (heads, blocks) =
            (scan.clone().read(&heads), self.clone().rounds(scan.clone(), blocks, FIRST_BLOCKS));
        let read = move |blocks: Vec<Piece>| {
            let (bound, scan) = (self.clone(), scan.clone());
            let units = Vec::from_iter(blocks.iter().map(|piece| piece.unit));
            let pages = async move {
                let rounds = bound.rounds(scan.clone(), scan.locate(&units).await?, 1);
                Ok(stream::iter(rounds).flat_map(move |mut pages| {
                    Piece::sort(&mut pages);
                    scan.clone().read(&pages)
                }))
            };
            pages.try_flatten_stream().boxed()
        };
        heads.chain(stream::iter(blocks).flat_map(read)).boxed()
    }
}
