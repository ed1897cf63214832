//! Tests of the whole source.

mod families;
mod on_cluster;
mod parsers;
mod rounds;

use std::collections::BTreeMap;

use serde_json::Value;
use sextant_agent_source::testing::Recorder;
use sextant_model::is_stale_nan;
use sextant_proto::SeriesWrite;

use crate::{allow::AllowList, rule::Allowed};

/// Each has an `object`, and the `series` that it must give.
fn fixtures() -> Vec<Value> {
    sextant_config::yaml::from_str(include_str!("tests/objects.yaml")).unwrap()
}

fn allow_all() -> Allowed {
    Allowed {
        labels: AllowList::parse("*=[*]").unwrap(),
        annotations: AllowList::parse("*=[*]").unwrap(),
        team: "team".to_owned(),
    }
}

fn take(recorder: &Recorder) -> Vec<SeriesWrite> {
    recorder.samples.lock().drain(..).flat_map(|request| request.series).collect()
}

/// The last value of each series, which is named without the labels in `hidden`.
fn values(series: &[SeriesWrite], hidden: &[&str]) -> BTreeMap<String, String> {
    let entry = |series: &SeriesWrite| {
        assert_eq!(series.labels.get("job"), Some("kube-state-metrics"));
        let labels =
            series.labels.filter(|name| !["job", "instance"].contains(&name) && !hidden.contains(&name));
        let value = series.samples[0].v;
        (labels.to_string(), if is_stale_nan(value) { "stale".to_owned() } else { value.to_string() })
    };
    series.iter().map(entry).collect()
}
