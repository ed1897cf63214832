//! Evaluates several rules on the samples of one read. A query would make a call to the shards for each selector.
//!
//! It relies on nothing that a plan says about the tenant, so its results are those of queries at the time of the read.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use sextant_model::{METRIC_NAME, MatchOp, Matcher, ScopedTenant, SeriesBuf, SeriesSet};
use sextant_promql_eval::{
    Cell, EvalContext, EvalError, EvalParams, QueryResult, Select, SeriesProvider, evaluate, plan,
};
use sextant_proto::{InstantSample, QueryClient, SelectLimits};

use super::{
    parsed::{Expression, Reads},
    prune::prune,
};

/// Larger reads cost more than the calls that they save, and their evaluation belongs on the querier's threads.
pub(super) const LIMITS: SelectLimits = SelectLimits { series_max: 2_000, samples_max: 20_000 };
/// For a read that only tells whether there are samples. A head counts its series towards the limit even if they have none in the range.
pub(super) const PROBE_LIMITS: SelectLimits = SelectLimits { samples_max: 1, ..LIMITS };
/// The samples that the operators of one rule may hold. A subquery multiplies those that were read.
const HELD_SAMPLES_MAX: usize = 200_000;

/// All samples of some metrics in a range of time.
pub(super) struct Preloaded {
    series: SeriesSet,
    /// The positions in `series` of each metric that was read.
    positions: BTreeMap<String, Vec<usize>>,
    range: RangeInclusive<i64>,
}

impl Preloaded {
    /// Reads what expressions need at these times. `None` if that fails or exceeds the limits.
    pub async fn read(
        client: &dyn QueryClient,
        tenant: &ScopedTenant,
        reads: &[&Reads],
        times: RangeInclusive<i64>,
        limits: SelectLimits,
    ) -> Option<Self> {
        let metrics = BTreeSet::from_iter(reads.iter().flat_map(|one| &one.metrics));
        let pattern = Vec::from_iter(metrics.iter().map(|name| regex::escape(name))).join("|");
        let matcher = Matcher::new(METRIC_NAME, MatchOp::Regex, pattern).ok()?;
        let range = times.start() - reads.iter().map(|one| one.age_max).max()?..=*times.end();
        let series = client.select(tenant, vec![matcher], range.clone(), limits).await.ok()?;
        let mut positions = BTreeMap::from_iter(metrics.into_iter().map(|name| (name.clone(), Vec::new())));
        for (position, labels) in series.labels.iter().enumerate() {
            positions.get_mut(labels.metric_name())?.push(position);
        }
        Some(Self { series, positions, range })
    }

    /// Whether it has all that an expression reads at a time.
    pub fn covers(&self, reads: &Reads, time: i64) -> bool {
        self.range.contains(&time)
            && self.range.contains(&(time - reads.age_max))
            && reads.metrics.iter().all(|name| self.positions.contains_key(name))
    }

    /// Whether an expression that it covers has no result, because it lacks series.
    pub fn rules_out(&self, expression: &Expression) -> bool {
        expression.tree.clone().is_some_and(|mut tree| !prune(&mut tree, &|of| self.lacks(&of.matchers)))
    }

    /// The result of an expression that it covers. `None` if the querier must give the result or the error.
    pub fn evaluate(&self, expression: &Expression, time: i64, lookback: i64) -> Option<Vec<InstantSample>> {
        let mut tree = expression.tree.clone()?;
        if !prune(&mut tree, &|selector| self.lacks(&selector.matchers)) {
            return Some(Vec::new());
        }
        let plan = plan(&tree, &EvalParams { lookback_ms: lookback, ..EvalParams::instant(time) }).ok()?;
        let result @ QueryResult::Vector(_) =
            evaluate(&plan, self, &EvalContext::new(HELD_SAMPLES_MAX)).ok()?
        else {
            return None;
        };
        let samples = result.series().into_iter().map(|series| match series.points[..] {
            [(_, Cell::Float(value))] => {
                Some(InstantSample { labels: series.labels, value, histogram: None })
            }
            _ => None,
        });
        samples.collect()
    }

    fn lacks(&self, matchers: &[Matcher]) -> bool {
        self.matching(matchers).next().is_none()
    }

    fn matching(&self, matchers: &[Matcher]) -> impl Iterator<Item = usize> {
        let name = matchers.iter().find(|one| one.name == METRIC_NAME && one.op == MatchOp::Equal);
        let of_metric = name.and_then(|name| self.positions.get(&name.value)).into_iter().flatten();
        of_metric.copied().filter(|position| {
            let labels = &self.series.labels[*position];
            matchers.iter().all(|matcher| matcher.matches(labels.get(&matcher.name).unwrap_or_default()))
        })
    }
}

impl SeriesProvider for Preloaded {
    fn select(&self, select: &Select) -> Result<SeriesSet, EvalError> {
        let (mut found, mut samples) = (SeriesSet::new(), SeriesBuf::default());
        for position in self.matching(&select.matchers) {
            let (times, values) = self.series.floats(position);
            samples.clear();
            samples.t.extend_from_slice(times);
            samples.v.extend_from_slice(values);
            samples.start.extend_from_slice(self.series.starts(position));
            samples.h.extend_from_slice(self.series.histograms(position));
            // As in the querier, a sender's claim that there was no reset is not trusted.
            for next in 1..samples.h.len() {
                samples.h[next].h.reset_hint = samples.h[next].h.hint_after(Some(&samples.h[next - 1].h));
            }
            found.push(self.series.labels[position].clone(), &samples);
        }
        Ok(found)
    }
}
