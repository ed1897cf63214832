//! Merges profiles into their sum or their mean. Gauges, such as memory in use, do not add up over time.

use std::array;

use sextant_profile_eval::{Merged, ProfileQuery, Series, Steps};
use sextant_runtime::memory::{MemoryUse, Reservation, pool};

use crate::{
    call::{Call, Error, Result, blocking},
    flame::{Flame, Node},
    gauge,
    selector::ProfileType,
    series::Aggregation,
    shares::{self, Share},
};

/// The total to which weighted sums are scaled, so that their integers keep the fractions.
const SCALED_TOTAL: f64 = (1_u64 << 50) as f64;

/// Samples of one profile type, and how their profiles are combined.
#[derive(Clone)]
pub struct Selection {
    pub kind: ProfileType,
    pub query: ProfileQuery,
    pub aggregation: Aggregation,
}

/// The merged profiles of a selection.
pub struct Combined {
    pub sum: Merged,
    /// Turns the sum into the mean, or else is 1.
    divisor: f64,
    /// The sum outlives its query.
    memory: Reservation,
}

impl Combined {
    fn new(sum: Merged, divisor: f64) -> Result<Self> {
        let combined = Self { sum, divisor, memory: pool(MemoryUse::Query).reservation() };
        combined.reserve(&combined.sum).map(|()| combined)
    }

    fn reserve(&self, sum: &Merged) -> Result<()> {
        self.memory.try_grow(sum.tree.memory()).map_err(|e| Error::new(e.class(), e))
    }
}

impl Selection {
    pub async fn combine(&self, call: &Call, with_sources: bool) -> Result<Combined> {
        let query = &self.query;
        if self.aggregation == Aggregation::Sum {
            return Combined::new(call.merge(query.clone(), with_sources).await?, 1.0);
        }
        // A profile counts even if it lacks the selected stacks.
        let whole = ProfileQuery::new(query.selectors.clone(), query.range.clone());
        let is_whole = whole.conditions() == query.conditions();
        let shares = self.shares(call, whole).await?;
        let scale =
            SCALED_TOTAL / shares.iter().map(|share| share.sum.abs()).sum::<f64>().clamp(1.0, SCALED_TOTAL);
        let mut all = Combined::new(Merged::default(), scale)?;
        for share in &shares {
            let narrowed = share
                .selectors
                .iter()
                .flat_map(|own| query.selectors.iter().map(move |s| [&own[..], s].concat()));
            let sum = call
                .merge(ProfileQuery { selectors: narrowed.collect(), ..query.clone() }, with_sources)
                .await?;
            // Profiles that have arrived in the meantime must not raise the mean.
            let total =
                if is_whole { sum.tree.roots().map(|root| root.total as f64).sum() } else { share.sum };
            let divisor = if share.mean > 0.0 { (total / share.mean).max(1.0) } else { 1.0 };
            if shares.len() == 1 {
                return Combined::new(sum, divisor);
            }
            all.reserve(&sum)?;
            all = blocking(move || {
                all.sum.add_scaled(sum, scale / divisor);
                Ok(all)
            })
            .await?;
        }
        Ok(all)
    }

    async fn shares(&self, call: &Call, whole: ProfileQuery) -> Result<Vec<Share>> {
        if self.aggregation == Aggregation::Gauge {
            let gauges = gauge::read(call, whole).await?;
            return blocking(move || Ok(shares::of(&gauges))).await;
        }
        let share = |series: Series| {
            let sum = series.points.iter().map(|point| point.value as f64).sum();
            Share { selectors: vec![Vec::new()], sum, mean: sum / series.points.len() as f64 }
        };
        Ok(call.series(whole, Some(Vec::new()), Steps::EachProfile).await?.into_iter().map(share).collect())
    }
}

impl<'a, const N: usize> Flame<'a, N> {
    pub fn of(sides: [&'a Combined; N], limit: usize) -> Result<Self> {
        let mut flame = Self::new(sides.map(|side| &side.sum.tree), limit)?;
        if sides.iter().any(|side| side.divisor > 1.0) {
            divide(&mut flame.nodes, sides.map(|side| side.divisor));
        }
        Ok(flame)
    }
}

/// Rounds the edges of nodes instead of their values, so that many small callees still add up to their caller.
/// Drops the nodes that are left without a value.
fn divide<const N: usize>(nodes: &mut Vec<Node<'_, N>>, divisors: [f64; N]) {
    // For each node, where its next callee starts, and its new index if it is kept.
    let mut placed: Vec<([i128; N], Option<usize>)> = Vec::with_capacity(nodes.len());
    let mut kept = 0;
    nodes.retain_mut(|node| {
        let (start, parent) = placed.get(node.parent).copied().unwrap_or(([0; N], Some(0)));
        let end =
            |values: [i64; N]| -> [i128; N] { array::from_fn(|side| start[side] + i128::from(values[side])) };
        let round = |at: [i128; N], side: usize| (at[side] as f64 / divisors[side]).round() as i128;
        let width =
            |end| -> [i64; N] { array::from_fn(|side| (round(end, side) - round(start, side)) as i64) };
        let (own_end, total_end) = (end(node.own), end(node.total));
        if let Some((next, _)) = placed.get_mut(node.parent) {
            *next = total_end;
        }
        (node.own, node.total, node.parent) = (width(own_end), width(total_end), parent.unwrap_or(0));
        let is_kept = node.depth == 0 || parent.is_some() && node.total != [0; N];
        placed.push((own_end, is_kept.then_some(kept)));
        kept += usize::from(is_kept);
        is_kept
    });
}
