//! Turns the cells of an aggregation into its result.

use std::{cmp::Ordering, collections::BTreeMap};

use sextant_tables::attributes::Value;
use sextant_traceql::{AggregateOp, MetricsAggregation, MetricsFunction, Scope, Type};

use super::{
    Aggregation, Aggregator, Grid,
    cells::{Cell, Place},
    compare, field_of,
};
use crate::{
    reader::{Exemplar, Labels, Series, TagValue},
    scalar::Scalar,
};

type Cells<'a> = &'a [(Place, Cell)];

/// The label of a series that has no other.
pub(crate) const NAME_LABEL: &str = "__name__";

pub(super) fn label(
    name: &str,
    value: Value<'_>,
) -> (String, opentelemetry_proto::tonic::common::v1::AnyValue) {
    (name.to_owned(), value.to_otlp())
}

/// A sample at every step.
pub(super) fn filled(grid: Grid, counts: impl IntoIterator<Item = (u32, f64)>) -> Vec<(i64, f64)> {
    let mut samples: Vec<_> = (0..grid.steps()).map(|step| (grid.time(step), 0.0)).collect();
    counts.into_iter().for_each(|(step, count)| {
        samples.get_mut(step as usize).into_iter().for_each(|sample| sample.1 += count)
    });
    samples
}

fn counts(cells: Cells<'_>) -> impl Iterator<Item = (u32, f64)> {
    cells.iter().map(|(place, cell)| (place.step, cell.count as f64))
}

/// Interpolates between the two nearest values, which are taken to be spread evenly within their buckets.
fn quantile(buckets: Cells<'_>, quantile: f64) -> f64 {
    let nth = |mut rank: u64| {
        let found = buckets
            .iter()
            .map(|(_, cell)| cell)
            .find(|cell| rank.checked_sub(cell.count).map(|rest| rank = rest).is_none());
        found.map_or(f64::NAN, |cell| match rank {
            _ if cell.min == cell.max => cell.min,
            rank => cell.min + (cell.max - cell.min) * rank as f64 / (cell.count - 1) as f64,
        })
    };
    let rank = quantile * (buckets.iter().map(|(_, cell)| cell.count).sum::<u64>() - 1) as f64;
    let (below, above) = (nth(rank.floor() as u64), nth(rank.ceil() as u64));
    if below == above { below } else { below + (above - below) * rank.fract() }
}

impl Aggregator {
    /// The label values and the sorted cells of each series, in the order of the keys.
    fn for_each_series<'a>(&'a self, mut visit: impl FnMut(u32, Vec<Scalar<'a>>, Cells<'_>)) {
        let mut cells: Vec<_> = self.cells.cells.iter().map(|(place, cell)| (*place, *cell)).collect();
        cells.sort_unstable_by_key(|(place, _)| *place);
        let mut keys: Vec<_> = self.cells.series.iter().collect();
        keys.sort_unstable();
        for (key, &series) in keys {
            let from = &cells[cells.partition_point(|(place, _)| place.series < series)..];
            visit(
                series,
                Scalar::read_key(key).collect(),
                &from[..from.partition_point(|(place, _)| place.series == series)],
            );
        }
    }

    /// An upper bound on the samples of [`Self::into_series`].
    pub fn samples(&self) -> usize {
        let (series, steps) = match &self.aggregation {
            Aggregation::Metrics { query, grid, .. } => match &query.function {
                MetricsFunction::Rate | MetricsFunction::Count => (self.series().max(1), grid.steps()),
                MetricsFunction::Values(..) => (self.cells.cells.len(), 1),
                MetricsFunction::Quantiles(_, quantiles) => (self.cells.cells.len(), quantiles.len() as u32),
                MetricsFunction::Histogram(_) => {
                    let buckets: hashbrown::HashSet<_> =
                        self.cells.cells.keys().map(|place| (place.series, place.bucket)).collect();
                    (buckets.len(), grid.steps())
                }
            },
            Aggregation::Compare { query, grid } => {
                let per_name = (query.top_n as usize).saturating_add(2).saturating_mul(2);
                (compare::names(&self.cells).saturating_mul(per_name).min(3 * self.series()), grid.steps())
            }
            Aggregation::Values(_) | Aggregation::Names(_) => (0, 0),
        };
        series.saturating_mul(steps as usize)
    }

    /// The result of a metrics query or a comparison.
    pub fn into_series(mut self) -> Vec<Series> {
        let mut out = Vec::new();
        match self.aggregation.clone() {
            Aggregation::Metrics { query, grid, .. } => {
                if query.by.is_empty() {
                    self.cells.series([]);
                }
                self.for_each_series(|series, values, cells| {
                    self.metrics(&query, grid, (series, &values, cells), &mut out)
                });
            }
            Aggregation::Compare { query, grid } => {
                out = compare::finish(&self.cells, query.top_n as usize, grid)
            }
            Aggregation::Values(_) | Aggregation::Names(_) => {}
        }
        out.retain(|series| !series.samples.is_empty());
        out
    }

    fn metrics(
        &self,
        query: &MetricsAggregation,
        grid: Grid,
        (series, values, cells): (u32, &[Scalar<'_>], Cells<'_>),
        out: &mut Vec<Series>,
    ) {
        let present = query.by.iter().zip(values).filter(|(_, value)| **value != Scalar::Nil);
        let mut labels: Labels = present.map(|(field, value)| (field.to_string(), value.to_otlp())).collect();
        if let (true, Some(first)) = (labels.is_empty(), query.by.first()) {
            labels.push((first.to_string(), Scalar::Nil.to_otlp()));
        }
        let field = field_of(&query.function);
        let unit = if field.is_some_and(|field| field.static_type() == Type::Duration) { 1e9 } else { 1.0 };
        let steps = || cells.chunk_by(|a, b| a.0.step == b.0.step);
        let per_step = |value: &dyn Fn(Cells<'_>) -> f64| {
            steps().map(|cells| (grid.time(cells[0].0.step), value(cells) / unit)).collect()
        };
        let candidates = || {
            steps()
                .filter_map(|cells| Some((cells[0], self.cells.exemplars.get(&(series, cells[0].0.step))?)))
        };
        // `counted` is the divisor of a count, and `has` says which exemplars belong to the series.
        let mut add =
            |more: Option<(&str, f64)>, name: &str, samples, counted: f64, has: &dyn Fn(f64) -> bool| {
                let mut labels = labels.clone();
                labels.extend(more.map(|(name, value)| label(name, Value::Double(value))));
                if labels.is_empty() {
                    labels.push(label(NAME_LABEL, Value::String(name)));
                }
                let exemplars =
                    candidates().filter(|(_, span)| has(span.rank)).map(|((_, cell), span)| Exemplar {
                        trace_id: span.trace_id,
                        time_ns: span.time,
                        value: if field.is_some() { span.rank / unit } else { cell.count as f64 / counted },
                    });
                out.push(Series { labels, samples, exemplars: exemplars.collect() });
            };
        match &query.function {
            MetricsFunction::Count => {
                add(None, "count_over_time", filled(grid, counts(cells)), 1.0, &|_| true)
            }
            MetricsFunction::Rate => {
                let rates = counts(cells).map(|(step, count)| (step, count / grid.seconds()));
                add(None, "rate", filled(grid, rates), grid.seconds(), &|_| true);
            }
            MetricsFunction::Values(op, _) => {
                let samples = per_step(&|cells| match (op, cells[0].1) {
                    (AggregateOp::Min, cell) => cell.min,
                    (AggregateOp::Max, cell) => cell.max,
                    (AggregateOp::Sum, cell) => cell.sum,
                    (AggregateOp::Avg, cell) => cell.sum / cell.count as f64,
                });
                add(None, &format!("{}_over_time", op.as_str()), samples, 1.0, &|_| true);
            }
            MetricsFunction::Quantiles(_, quantiles) => {
                for &p in quantiles {
                    let is_highest = quantiles.iter().all(|other| *other <= p);
                    add(Some(("p", p)), "", per_step(&|cells| quantile(cells, p)), 1.0, &|_| is_highest);
                }
            }
            MetricsFunction::Histogram(_) => {
                let mut by_bucket = cells.to_vec();
                by_bucket.sort_by_key(|(place, _)| place.bucket);
                for cells in by_bucket.chunk_by(|a, b| a.0.bucket == b.0.bucket) {
                    let bucket = cells[0].0.bucket;
                    let bound = 2f64.powi(bucket) / unit;
                    add(Some(("__bucket", bound)), "", filled(grid, counts(cells)), 1.0, &|rank| {
                        super::histogram_bucket(rank) == bucket
                    });
                }
            }
        }
    }

    /// The result of [`Aggregation::Values`].
    pub fn into_values(self) -> Vec<TagValue> {
        let value = |value| match value {
            Scalar::String(text) => Some(TagValue::String(text.to_owned())),
            Scalar::Id(id) => Some(TagValue::String(hex::encode(id))),
            Scalar::Keyword(text) => Some(TagValue::Keyword(text.to_owned())),
            Scalar::Int(n) => Some(TagValue::Int(n)),
            Scalar::Float(n) if !n.is_nan() => Some(TagValue::Float(n)),
            Scalar::Bool(value) => Some(TagValue::Bool(value)),
            Scalar::Duration(n) => Some(TagValue::Duration(n)),
            Scalar::Float(_) | Scalar::Nil | Scalar::Other(_) => None,
        };
        let mut values: Vec<_> =
            self.cells.series.keys().flat_map(|key| Scalar::read_key(key)).filter_map(value).collect();
        values.sort_by(|a, b| a.partial_cmp(b).unwrap_or(Ordering::Equal));
        values
    }

    /// The result of [`Aggregation::Names`].
    pub fn into_names(self) -> BTreeMap<Scope, Vec<String>> {
        let mut names: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for key in self.cells.series.keys() {
            if let [Scalar::String(scope), Scalar::String(name)] = Vec::from_iter(Scalar::read_key(key))[..]
                && let Some(scope) = Scope::from_name(scope)
            {
                names.entry(scope).or_default().push(name.to_owned());
            }
        }
        names.values_mut().for_each(|names| names.sort_unstable());
        names
    }
}
