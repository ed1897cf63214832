//! The timelines of `render`: a value for every step of its range.

use std::collections::BTreeMap;

use serde::Serialize;
use sextant_profile_eval::ProfileQuery;

use crate::{
    call::{Call, Result},
    series::{self, Aggregation, Options},
    time::SECOND,
};

/// A step is a multiple of this many seconds.
const STEP_UNIT: i64 = 10;
const STEPS_MAX: i64 = 1500;
const GROUPS_MAX: usize = 100;

/// Times are in seconds. `samples[n]` covers the step that starts at `start_time + n × duration_delta`.
#[derive(Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Timeline {
    start_time: i64,
    samples: Vec<i64>,
    duration_delta: i64,
}

impl Timeline {
    fn empty(query: &ProfileQuery) -> Self {
        let (from, until) = (query.range.start() / SECOND, query.range.end() / SECOND);
        let step = ((until - from) / (STEP_UNIT * (STEPS_MAX - 1)) + 1) * STEP_UNIT;
        let start_time = from - from % step;
        Self {
            start_time,
            samples: vec![0; ((until - start_time) / step + 1) as usize],
            duration_delta: step,
        }
    }

    fn options(&self, by: Vec<String>, aggregation: Aggregation) -> Options {
        // A point is at the last nanosecond of its step.
        let (origin_ns, step_ns) = (self.start_time * SECOND - 1, self.duration_delta * SECOND);
        Options { by, origin_ns, step_ns, aggregation, limit: Some(GROUPS_MAX) }
    }

    fn filled(&self, points: &[(i64, f64)]) -> Self {
        let mut timeline = self.clone();
        for (time_ns, value) in points {
            let step = (time_ns / SECOND - self.start_time) / self.duration_delta;
            if let Some(sample) = timeline.samples.get_mut(step as usize) {
                *sample = value.round() as i64;
            }
        }
        timeline
    }
}

pub async fn total(call: &Call, query: ProfileQuery, aggregation: Aggregation) -> Result<Timeline> {
    let empty = Timeline::empty(&query);
    let series = series::over_time(call, query, empty.options(Vec::new(), aggregation)).await?;
    Ok(empty.filled(series.first().map_or(&[], |series| &series.points)))
}

/// The timelines of the largest values of a label. Samples without the label are under `*`.
pub async fn by_label(
    call: &Call,
    query: ProfileQuery,
    aggregation: Aggregation,
    label: &str,
) -> Result<BTreeMap<String, Timeline>> {
    let empty = Timeline::empty(&query);
    let series = series::over_time(call, query, empty.options(vec![label.to_owned()], aggregation)).await?;
    let group = |s: series::Series| (s.labels.get(label).unwrap_or("*").to_owned(), empty.filled(&s.points));
    Ok(series.into_iter().map(group).collect())
}
