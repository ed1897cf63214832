//! Aggregates spans into cells by series, step and bucket. Partial results merge, so any split of the spans gives the same result.

mod cells;
mod compare;
mod dense;
mod finish;
mod task;

use sextant_tables::{ArrowError, attributes, spans::column};
use sextant_traceql::{Field, Intrinsic, MetricsFunction, Pipeline, Scope};

pub(crate) use self::finish::NAME_LABEL;
pub use self::task::{Aggregation, Grid};
use self::{
    cells::{Cells, Sample},
    compare::Comparison,
    dense::Dense,
};
use crate::{
    Condition, Inputs, Spans, Trace,
    expr::{At, Expr, List, is_of_trace},
    inputs::{Memo, Slot},
    scalar::Scalar,
    span_filter,
};

type Result<T> = std::result::Result<T, ArrowError>;

/// Quantiles are interpolated within buckets, of which a power of two has 2⁴.
const QUANTILE_BITS: u32 = 4;

/// What a comparison shows of a span's trace.
const ROOT: [Intrinsic; 2] = [Intrinsic::RootName, Intrinsic::RootService];

/// The attribute sets of a scope.
struct Sets(Scope, Slot, Option<List>);

impl Sets {
    fn new(scope: Scope, inputs: &mut Inputs) -> Self {
        match scope {
            Scope::Span => Self(scope, inputs.stored(column::ATTRIBUTES), None),
            Scope::Resource => Self(scope, inputs.stored(column::RESOURCE), None),
            Scope::Instrumentation => Self(scope, inputs.stored(column::SCOPE_ATTRIBUTES), None),
            Scope::Event => Self(scope, List::Events.slot(inputs), Some(List::Events)),
            Scope::Link => Self(scope, List::Links.slot(inputs), Some(List::Links)),
        }
    }

    fn attributes<'a>(&self, at: At<'a>) -> impl Iterator<Item = (&'a str, attributes::Value<'a>)> + use<'a> {
        let (view, rows) = match (at.view(self.1), self.2) {
            (view, Some(list)) => (view.field(list.attributes()), view.items(at.row)),
            (view, None) => (view, at.row..at.row + 1),
        };
        rows.filter_map(move |row| view.bytes(row)).flat_map(attributes::iter)
    }
}

struct Metrics {
    by: Vec<Expr>,
    value: Option<Expr>,
    bucket: Option<fn(f64) -> i32>,
    /// Chooses the event and link, if labels or values come from them.
    items: Option<Condition>,
    /// The slots of the trace id and the duration.
    exemplars: Option<[Slot; 2]>,
}

enum Kind {
    Metrics(Metrics),
    Compare(Comparison),
    Values(Expr, Option<(List, Slot)>),
    Names(Vec<Sets>),
}

/// The state of an [`Aggregation`].
pub struct Aggregator {
    aggregation: Aggregation,
    kind: Kind,
    /// The slot of the start time, and the steps.
    steps: Option<(Slot, Grid)>,
    /// The slot of the duration, if spans count at their end.
    duration: Option<Slot>,
    cells: Cells,
}

/// Buckets in the order of their values, at most 4.5% wide.
fn quantile_bucket(value: f64) -> i32 {
    let magnitude = (value.abs().to_bits() >> (52 - QUANTILE_BITS)) as i32;
    if value < 0.0 { -magnitude } else { magnitude }
}

/// The exponent of the next power of two. `i32::MIN` is for zero and below.
fn histogram_bucket(value: f64) -> i32 {
    if value > 0.0 { ((value.to_bits() - 1) >> 52) as i32 - 1022 } else { i32::MIN }
}

impl Aggregation {
    /// Whether labels or values depend on other spans than their own.
    pub fn needs_traces(&self) -> bool {
        match self {
            Self::Metrics { query, .. } => query.by.iter().chain(field_of(&query.function)).any(is_of_trace),
            Self::Compare { query, .. } => {
                span_filter(&Pipeline::of_filter(query.selection.clone())).is_none()
            }
            Self::Values(field) => is_of_trace(field),
            Self::Names(_) => false,
        }
    }
}

fn field_of(function: &MetricsFunction) -> Option<&Field> {
    match function {
        MetricsFunction::Rate | MetricsFunction::Count => None,
        MetricsFunction::Values(_, field)
        | MetricsFunction::Quantiles(field, _)
        | MetricsFunction::Histogram(field) => Some(field),
    }
}

impl Aggregator {
    pub fn new(aggregation: &Aggregation, inputs: &mut Inputs) -> Self {
        let (kind, grid) = match aggregation {
            Aggregation::Metrics { query, grid, exemplars } => {
                let field = field_of(&query.function);
                let reads_items = query.by.iter().chain(field).any(|field| List::of(field).is_some());
                let metrics = Metrics {
                    by: query.by.iter().map(|field| Expr::field(field, inputs)).collect(),
                    value: field.map(|field| Expr::field(field, inputs)),
                    bucket: match query.function {
                        MetricsFunction::Quantiles(..) => Some(quantile_bucket),
                        MetricsFunction::Histogram(_) => Some(histogram_bucket),
                        _ => None,
                    },
                    items: span_filter(&query.input)
                        .filter(|_| reads_items)
                        .map(|filter| Condition::compile(&filter, inputs)),
                    exemplars: exemplars
                        .then(|| [column::TRACE_ID, column::DURATION].map(|index| inputs.stored(index))),
                };
                (Kind::Metrics(metrics), Some(*grid))
            }
            Aggregation::Compare { query, grid } => {
                use Intrinsic::*;
                let own = [Name, Kind, Status, StatusMessage, InstrumentationName, InstrumentationVersion];
                let compare = Comparison::new(
                    query,
                    &[&own[..], &ROOT].concat(),
                    &[Scope::Span, Scope::Resource],
                    inputs,
                );
                (self::Kind::Compare(compare), Some(*grid))
            }
            Aggregation::Values(field) => (
                Kind::Values(
                    Expr::field(field, inputs),
                    List::of(field).map(|list| (list, list.slot(inputs))),
                ),
                None,
            ),
            Aggregation::Names(scopes) => {
                (Kind::Names(scopes.iter().map(|&scope| Sets::new(scope, inputs)).collect()), None)
            }
        };
        let steps = grid.map(|grid| (inputs.stored(column::TIME), grid));
        let duration = aggregation.is_by_end().then(|| inputs.stored(column::DURATION));
        Self { aggregation: aggregation.clone(), kind, steps, duration, cells: Cells::default() }
    }

    /// For a comparison, an aggregator of the root's name and service, which [`Self::add_batch`] cannot see. It needs whole traces,
    /// but not their attributes.
    pub fn of_roots(aggregation: &Aggregation, inputs: &mut Inputs) -> Option<Self> {
        let Aggregation::Compare { query, grid } = aggregation else { return None };
        let (kind, steps) = (
            Kind::Compare(Comparison::new(query, &ROOT, &[], inputs)),
            Some((inputs.stored(column::TIME), *grid)),
        );
        let duration = aggregation.is_by_end().then(|| inputs.stored(column::DURATION));
        Some(Self { aggregation: aggregation.clone(), kind, steps, duration, cells: Cells::default() })
    }

    /// Adds every span of a batch.
    pub fn add_batch(&mut self, spans: &Spans) -> Result<()> {
        let (rows, memo) = ((0..spans.rows).map(|row| At::row(spans, row)), |slot: Slot| &spans.views[slot]);
        match &self.kind {
            Kind::Metrics(metrics)
                if self.duration.is_none()
                    && let Some(dense) = self.steps.and_then(|steps| Dense::of(metrics, spans, steps)) =>
            {
                dense.add_to(&mut self.cells);
            }
            Kind::Values(field, _)
                if let Some(mut seen) = field.dictionary().map(memo).and_then(Memo::of) =>
            {
                rows.for_each(|at| seen.get(at.row, || add_value(&mut self.cells, field.value(at))));
            }
            Kind::Names(scopes) => {
                for sets in scopes {
                    let mut seen = Memo::of(memo(sets.1));
                    for at in rows.clone() {
                        let mut add = || add_names(&mut self.cells, sets, at);
                        if let Some(seen) = &mut seen { seen.get(at.row, add) } else { add() }
                    }
                }
            }
            _ => return self.add(rows),
        }
        Ok(())
    }

    /// Adds those of `spans` that start in `range`, or that end on the grid if they count at their end.
    pub fn add_spans<'a>(
        &mut self,
        trace: &'a Trace<'a>,
        spans: &[u32],
        range: &crate::reader::TimeRange,
    ) -> Result<()> {
        let (spans, is_by_end) = (spans.iter().map(|&span| span as usize), self.duration.is_some());
        self.add(
            spans
                .filter(|&span| is_by_end || range.contains(&trace.start_of(span)))
                .map(|span| trace.at(span)),
        )
    }

    fn add<'a>(&mut self, spans: impl Iterator<Item = At<'a>>) -> Result<()> {
        let Self { cells, kind, steps, duration, .. } = self;
        let timed = |at: At<'a>| {
            let ((time, grid), duration) =
                ((*steps)?, duration.map_or(0, |slot| at.view(slot).int(at.row).max(0)));
            let time = at.view(time).int(at.row).saturating_add(duration);
            Some((at, time, grid.step_of(time)?))
        };
        match kind {
            Kind::Metrics(metrics) => {
                for (at, time, step) in spans.filter_map(timed) {
                    let at = metrics
                        .items
                        .as_ref()
                        .map(|items| items.find(at))
                        .transpose()?
                        .flatten()
                        .unwrap_or(at);
                    if let Some(sample) = metrics.sample(at, time) {
                        let series = cells.series(metrics.by.iter().map(|label| label.value(at)));
                        cells.add(series, step, sample);
                    }
                }
            }
            Kind::Compare(comparison) => comparison.add(cells, spans.filter_map(timed))?,
            Kind::Values(field, None) => spans.for_each(|at| add_value(cells, field.value(at))),
            Kind::Values(field, Some((list, slot))) => {
                for mut at in spans {
                    for item in at.view(*slot).items(at.row) {
                        at.items[*list as usize] = Some(item);
                        add_value(cells, field.value(at));
                    }
                }
            }
            Kind::Names(scopes) => {
                spans.for_each(|at| scopes.iter().for_each(|sets| add_names(cells, sets, at)))
            }
        }
        Ok(())
    }

    /// The number of series, names or values so far.
    pub fn series(&self) -> usize {
        self.cells.series_count()
    }

    pub fn memory(&self) -> usize {
        self.cells.memory()
    }

    /// The state, for [`Self::merge`].
    pub fn state(&self) -> Vec<u8> {
        self.cells.encode()
    }

    /// Adds the state of another aggregator of the same aggregation.
    pub fn merge(&mut self, state: &[u8]) -> Result<()> {
        self.cells
            .merge(state)
            .ok_or_else(|| ArrowError::ParseError("invalid state of a TraceQL aggregation".to_owned()))
    }
}

fn add_value(cells: &mut Cells, value: Scalar<'_>) {
    match value.elements() {
        Some(elements) => elements.for_each(|element| _ = cells.series([element])),
        None => _ = cells.series([value]),
    }
}

fn add_names(cells: &mut Cells, sets: &Sets, at: At<'_>) {
    sets.attributes(at)
        .for_each(|(name, _)| _ = cells.series([Scalar::String(sets.0.as_str()), Scalar::String(name)]));
}

impl Metrics {
    /// The contribution of a span, if it has one.
    #[inline(always)]
    fn sample(&self, at: At<'_>, time: i64) -> Option<Sample> {
        let value = match &self.value {
            Some(field) => Some(field.value(at).number().filter(|value| !value.is_nan())?),
            None => None,
        };
        let exemplar = self.exemplars.map(|[trace, duration]| cells::Candidate {
            rank: value.unwrap_or_else(|| at.view(duration).int(at.row) as f64),
            trace_id: at.view(trace).id(at.row),
            time,
        });
        let value = value.unwrap_or(0.0);
        Some(Sample { bucket: self.bucket.map_or(0, |bucket| bucket(value)), value, exemplar })
    }
}
