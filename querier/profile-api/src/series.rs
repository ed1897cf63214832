//! The totals of profiles over time.

use std::collections::BTreeMap;

use sextant_model::{ErrorClass, Labels};
use sextant_profile_eval::{Point, ProfileQuery, Steps};

use crate::{
    call::{Call, Error, Result, blocking},
    gauge,
};

const POINTS_MAX: usize = 1_000_000;

/// How the profiles of a series and step are combined.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Aggregation {
    Sum,
    /// The mean of the profiles.
    Average,
    /// The sum over replicas, averaged over time.
    Gauge,
}

pub struct Options {
    pub by: Vec<String>,
    /// A point is at `origin_ns + n × step_ns`, and covers the step that ends there.
    pub origin_ns: i64,
    pub step_ns: i64,
    pub aggregation: Aggregation,
    /// Keeps this many series, those with the largest sums.
    pub limit: Option<usize>,
}

pub struct Series {
    pub labels: Labels,
    /// Times in Unix nanoseconds, and values. A step without profiles has no point.
    pub points: Vec<(i64, f64)>,
}

/// The series, sorted by labels, or by their sums if there is a limit.
pub async fn over_time(call: &Call, query: ProfileQuery, options: Options) -> Result<Vec<Series>> {
    let Options { by, origin_ns, step_ns, aggregation, limit } = options;
    let grouped = |series: Vec<sextant_profile_eval::Series>| {
        series.into_iter().map(|s| (s.labels, s.points)).collect()
    };
    let found: Vec<(Labels, Vec<Point>)> = match aggregation {
        Aggregation::Sum => grouped(call.series(query, Some(by), Steps::Every { origin_ns, step_ns }).await?),
        Aggregation::Average => grouped(call.series(query, Some(by), Steps::EachProfile).await?),
        Aggregation::Gauge => gauge_totals(call, query, by).await?,
    };
    let step_end = |point: &Point| match aggregation {
        Aggregation::Sum => point.time_ns,
        Aggregation::Average | Aggregation::Gauge => {
            point.time_ns.saturating_add(origin_ns.saturating_sub(point.time_ns).rem_euclid(step_ns))
        }
    };
    let mean = |points: &[Point]| {
        (step_end(&points[0]), points.iter().map(|p| p.value as f64).sum::<f64>() / points.len() as f64)
    };
    let mut series: Vec<_> = found
        .into_iter()
        .map(|(labels, points)| Series {
            labels,
            points: points.chunk_by(|a, b| step_end(a) == step_end(b)).map(mean).collect(),
        })
        .collect();
    if let Some(limit) = limit {
        let sum = |s: &Series| s.points.iter().map(|(_, value)| value).sum::<f64>();
        let mut ranked: Vec<_> = series.into_iter().map(|s| (sum(&s), s)).collect();
        ranked.sort_by(|a, b| b.0.total_cmp(&a.0));
        series = ranked.into_iter().take(limit).map(|(_, s)| s).collect();
    }
    if series.iter().map(|s| s.points.len()).sum::<usize>() > POINTS_MAX {
        let message = format!("the result has more than {POINTS_MAX} points; raise the step or set a limit");
        return Err(Error::new(ErrorClass::Unprocessable, message));
    }
    Ok(series)
}

async fn gauge_totals(
    call: &Call,
    query: ProfileQuery,
    by: Vec<String>,
) -> Result<Vec<(Labels, Vec<Point>)>> {
    let all = gauge::read(call, query).await?;
    blocking(move || {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for series in all {
            groups
                .entry(series.labels.filter(|name| by.iter().any(|kept| kept == name)))
                .or_default()
                .push(series);
        }
        let points = |group: Vec<_>| gauge::totals(&group).into_iter().map(|total| total.point).collect();
        Ok(groups.into_iter().map(|(labels, group)| (labels, points(group))).collect())
    })
    .await
}
