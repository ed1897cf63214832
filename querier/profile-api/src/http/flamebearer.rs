//! The JSON of `render` and `render-diff`, which Pyroscope calls a flamebearer.

use std::collections::BTreeMap;

use serde::Serialize;

use super::timeline::Timeline;
use crate::{flame::Levels, selector::ProfileType, time::SECOND};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Flamebearer {
    version: u32,
    flamebearer: Graph,
    metadata: Metadata,
    pub timeline: Option<Timeline>,
    pub groups: Option<BTreeMap<String, Timeline>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    left_ticks: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    right_ticks: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Graph {
    names: Vec<String>,
    levels: Vec<Vec<i64>>,
    num_ticks: i64,
    max_self: i64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    format: &'static str,
    spy_name: &'static str,
    sample_rate: i64,
    units: String,
    name: String,
}

impl Flamebearer {
    pub fn new<const N: usize>(kind: &ProfileType, graph: Levels<N>) -> Self {
        // Clients show `samples` as a duration: the value divided by the rate.
        let (units, sample_rate) = match kind.sample.unit.as_str() {
            "nanoseconds" => ("samples", SECOND),
            "count" => ("objects", 100),
            unit => (unit, 100),
        };
        let is_diff = N == 2;
        Self {
            version: 1,
            left_ticks: is_diff.then_some(graph.totals[0]),
            right_ticks: graph.totals.get(1).copied(),
            flamebearer: Graph {
                num_ticks: graph.total(),
                max_self: graph.max_self,
                names: graph.names,
                levels: graph.levels,
            },
            metadata: Metadata {
                format: if is_diff { "double" } else { "single" },
                spy_name: "",
                sample_rate,
                units: units.to_owned(),
                name: kind.sample.name.clone(),
            },
            timeline: None,
            groups: None,
        }
    }
}
