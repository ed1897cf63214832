//! The total of a gauge over its replicas, each of which is profiled at its own times and interval.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
};

use sextant_model::{ErrorClass, Labels};
use sextant_profile_eval::{Point, ProfileQuery, Series};

use crate::{
    call::{Call, Result, blocking},
    time::SECOND,
};

/// Applies to a replica with a single profile.
const INTERVAL_DEFAULT: i64 = 60 * SECOND;
/// How far beyond the range the other profiles of such a replica are searched.
const MARGIN: i64 = 15 * 60 * SECOND;

/// A series of a replica, which has several if its samples have labels.
pub struct Gauge {
    pub labels: Labels,
    pub replica: usize,
    /// Each with the time during which it counts.
    pub points: Vec<(Point, Range<i64>)>,
    interval: i64,
}

/// The sum of the series' latest values, at the time of a profile.
pub struct Total {
    pub point: Point,
    /// The time that this total stands for.
    pub weight: f64,
}

#[derive(Default)]
struct Change {
    value: i128,
    live: i32,
    intervals: f64,
}

fn times_of(replica: &[Series]) -> Vec<i64> {
    let mut times: Vec<_> =
        replica.iter().flat_map(|series| &series.points).map(|point| point.time_ns).collect();
    times.sort_unstable();
    times.dedup();
    times
}

/// The median gap.
fn interval_of(times: &[i64]) -> Option<i64> {
    let mut gaps: Vec<_> = times.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).collect();
    gaps.sort_unstable();
    gaps.get(gaps.len().saturating_sub(1) / 2).map(|gap| SECOND.max(*gap))
}

pub async fn read(call: &Call, query: ProfileQuery) -> Result<Vec<Gauge>> {
    let replicas = call.replicas(query.clone()).await?;
    let mut around = Vec::new();
    if replicas.len() > 1 && replicas.iter().any(|all| all.iter().all(|series| series.points.len() == 1)) {
        let range = query.range.start().saturating_sub(MARGIN)..=query.range.end().saturating_add(MARGIN);
        around = match call.replicas(ProfileQuery { range, ..query }).await {
            // The wider range may exceed a limit that the request keeps.
            Err(error) if error.class == ErrorClass::Unprocessable => Vec::new(),
            found => found?,
        };
    }
    blocking(move || Ok(gauges(replicas, &around))).await
}

/// A value counts until the next profile of its replica, or until that was due.
fn gauges(replicas: Vec<Vec<Series>>, around: &[Vec<Series>]) -> Vec<Gauge> {
    let mut known = HashMap::new();
    for replica in around {
        let interval = interval_of(&times_of(replica));
        known.extend(replica.iter().filter_map(|series| Some((&series.labels, interval?))));
    }
    let times: Vec<_> = replicas.iter().map(|replica| times_of(replica)).collect();
    let all = || times.iter().flatten().copied();
    let (start, end) = (all().min().unwrap_or(0), all().max().unwrap_or(0));
    let usual = times.iter().max_by_key(|times| times.len()).and_then(|times| interval_of(times));
    let usual = usual.unwrap_or(INTERVAL_DEFAULT);
    // A single profile between those of another replica is a rare one. Before or after them, it is part of a rollout.
    let guess = |time: &i64| {
        let surrounds =
            |other: &Vec<i64>| matches!(other[..], [first, .., last] if (first..=last).contains(time));
        if times.iter().any(surrounds) { usual.max(INTERVAL_DEFAULT) } else { usual }
    };
    let mut gauges = Vec::new();
    for (replica, (series, times)) in replicas.into_iter().zip(&times).enumerate() {
        let interval = interval_of(times).or_else(|| known.get(&series.first()?.labels).copied());
        let Some(interval) = interval.or_else(|| times.first().map(guess)) else { continue };
        let (early, late) = (interval - interval / 10, interval.saturating_add(interval / 2));
        let counted = |point @ Point { time_ns, .. }| {
            let next = times.partition_point(|time| *time <= time_ns);
            // The range may have cut off the previous profile, or the next.
            let from = if next == 1 && time_ns.saturating_sub(start) < interval { start } else { time_ns };
            let until = match times.get(next) {
                Some(next) if next.saturating_sub(time_ns) <= late => *next,
                None if end.saturating_sub(time_ns) < interval => i64::MAX,
                _ => time_ns.saturating_add(early),
            };
            (point, from..until)
        };
        for Series { labels, points, .. } in series {
            gauges.push(Gauge {
                labels,
                replica,
                points: points.into_iter().map(counted).collect(),
                interval,
            });
        }
    }
    gauges
}

pub fn totals(gauges: &[Gauge]) -> Vec<Total> {
    let mut changes = BTreeMap::<i64, Change>::new();
    for Gauge { points, interval, .. } in gauges {
        for (point, counted) in points {
            for (time, sign) in [(counted.start, 1), (counted.end, -1)] {
                let change = changes.entry(time).or_default();
                change.value += i128::from(sign) * i128::from(point.value);
                change.live += sign;
            }
            changes.entry(point.time_ns).or_default().intervals += *interval as f64;
        }
    }
    let (mut sum, mut live) = (0_i128, 0_i32);
    let totals = changes.into_iter().filter_map(|(time_ns, change)| {
        (sum, live) = (sum + change.value, live + change.live);
        let point = Point { time_ns, value: sum.clamp(i64::MIN.into(), i64::MAX.into()) as i64 };
        (change.intervals > 0.0).then_some(Total { point, weight: change.intervals / f64::from(live.max(1)) })
    });
    totals.collect()
}
