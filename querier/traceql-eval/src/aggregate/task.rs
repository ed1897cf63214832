//! What to aggregate, and its encoding for other queriers.

use prost::Message;
use sextant_proto::trace_aggregation::{Kind, TraceAggregation};
use sextant_traceql::{
    Compare, Expr, Field, MetricsAggregation, MetricsExpr, Scope, parse_field, parse_query,
};

use crate::reader::TimeRange;

/// The sample times of a query: `first`, `first + step` and so on. The sample at t covers (t − step, t].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grid {
    first: i64,
    step: i64,
    count: u32,
    is_by_end: bool,
}

impl Grid {
    /// Returns `None` if there would be more than `steps_max` steps. Without a step, one sample covers the range.
    pub fn new(range: &TimeRange, step: Option<i64>, steps_max: usize) -> Option<Self> {
        let (start, end) = (*range.start(), *range.end().max(range.start()));
        let Some(step) = step.map(|step| step.max(1)) else {
            return Some(Self {
                first: end,
                step: end.saturating_sub(start).max(1),
                count: 1,
                is_by_end: false,
            });
        };
        let first = start.div_euclid(step).checked_mul(step)?;
        let count = u32::try_from(end.abs_diff(first).div_ceil(step as u64).checked_add(1)?).ok()?;
        first.checked_add(step.checked_mul(i64::from(count) - 1)?)?;
        (count as usize <= steps_max).then_some(Self { first, step, count, is_by_end: false })
    }

    /// Sets whether a span counts at its end instead of its start. [`Aggregation::encode`] does not keep this.
    pub fn by_end(self, is_by_end: bool) -> Self {
        Self { is_by_end, ..self }
    }

    /// The times of the spans that count.
    pub fn range(self) -> TimeRange {
        self.first.saturating_sub(self.step - 1)..=self.time(self.count - 1)
    }

    pub fn steps(self) -> u32 {
        self.count
    }

    pub(super) fn seconds(self) -> f64 {
        self.step as f64 / 1e9
    }

    pub(super) fn time(self, step: u32) -> i64 {
        self.first + self.step * i64::from(step)
    }

    #[inline]
    pub(super) fn step_of(self, time: i64) -> Option<u32> {
        let since = u64::try_from(time.checked_sub(self.first.saturating_sub(self.step - 1))?).ok()?;
        u32::try_from(since / self.step as u64).ok().filter(|step| *step < self.count)
    }
}

/// An aggregation of spans. The caller selects the spans, by the query's pipeline if it has one.
#[derive(Clone, Debug, PartialEq)]
pub enum Aggregation {
    Metrics {
        query: MetricsAggregation,
        grid: Grid,
        exemplars: bool,
    },
    Compare {
        query: Compare,
        grid: Grid,
    },
    /// The distinct values of a field.
    Values(Field),
    /// The attribute names of some scopes.
    Names(Vec<Scope>),
}

impl Aggregation {
    /// See [`Grid::by_end`].
    pub fn is_by_end(&self) -> bool {
        matches!(self, Self::Metrics { grid, .. } | Self::Compare { grid, .. } if grid.is_by_end)
    }

    pub fn encode(&self) -> Vec<u8> {
        let (kind, grid, exemplars) = match self {
            Self::Metrics { query, grid, exemplars } => {
                (Kind::Query(query.to_string()), Some(grid), *exemplars)
            }
            Self::Compare { query, grid } => (Kind::Query(query.to_string()), Some(grid), false),
            Self::Values(field) => (Kind::ValuesOf(field.to_string()), None, false),
            Self::Names(scopes) => (
                Kind::NamesOf(Vec::from_iter(scopes.iter().map(|scope| scope.as_str())).join(",")),
                None,
                false,
            ),
        };
        let (first, step, steps) = grid.map_or((0, 0, 0), |grid| (grid.first, grid.step, grid.count));
        TraceAggregation { kind: Some(kind), first, step, steps, exemplars }.encode_to_vec()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let TraceAggregation { kind, first, step, steps, exemplars } = Message::decode(bytes).ok()?;
        let grid = Grid { first, step: step.max(1), count: steps.max(1), is_by_end: false };
        Some(match kind? {
            Kind::Query(text) => match parse_query(&text).ok()?.expr {
                Expr::Metrics(MetricsExpr::Aggregation(query)) => {
                    Self::Metrics { query: *query, grid, exemplars }
                }
                Expr::Compare(query) => Self::Compare { query: *query, grid },
                _ => return None,
            },
            Kind::ValuesOf(field) => Self::Values(parse_field(&field).ok()?),
            Kind::NamesOf(scopes) => {
                Self::Names(scopes.split(',').map(Scope::from_name).collect::<Option<_>>()?)
            }
        })
    }
}
