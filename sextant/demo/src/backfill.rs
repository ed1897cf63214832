//! Evaluates built-in recording rules over the history, which the ruler has not seen.

use std::collections::BTreeMap;

use serde::Deserialize;
use sextant_model::METRIC_NAME;
use sextant_proto::remote_write::{Label, SampleV1, TimeSeriesV1};

use crate::{
    client::{Client, DemoError, Result},
    series::remote_writes,
    shop::{BEGIN, Clock},
};

#[derive(Deserialize)]
struct File {
    groups: Vec<Group>,
}

#[derive(Deserialize)]
struct Group {
    name: String,
    rules: Vec<Rule>,
}

#[derive(Deserialize)]
struct Rule {
    record: Option<String>,
    expr: String,
    #[serde(default)]
    labels: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Response {
    data: Matrix,
}

#[derive(Deserialize)]
struct Matrix {
    result: Vec<Series>,
}

#[derive(Deserialize)]
struct Series {
    metric: BTreeMap<String, String>,
    values: Vec<(f64, String)>,
}

fn rules_of(groups: &[&str]) -> Result<Vec<Rule>> {
    let mut rules = Vec::new();
    let files = sextant_rule_pack::files(&Default::default(), &Default::default());
    for (_, text) in files.iter().filter(|(_, text)| groups.iter().any(|g| text.contains(g))) {
        let file: File = sextant_config::yaml::from_str(text).map_err(|e| DemoError::Rules(e.to_string()))?;
        rules.extend(file.groups.into_iter().filter(|g| groups.contains(&&*g.name)).flat_map(|g| g.rules));
    }
    Ok(rules)
}

/// Runs the rules in order, since they read each other's results.
pub(crate) async fn backfill(client: &Client, clock: Clock, groups: &[&str]) -> Result<()> {
    // A rate is too low until its window of five minutes is full.
    // The ruler backfills the group `requests` too, at whole minutes. Other times would count each request twice.
    let [start, end] = [BEGIN + 359, 0].map(|t| (clock.unix(t) / 60 * 60).to_string());
    for Rule { record, expr, labels } in rules_of(groups)? {
        let Some(record) = record else { continue };
        let query = [("query", &*expr), ("start", &start), ("end", &end), ("step", "60")];
        let response: Response = client.get("/api/v1/query_range", &query).await?;
        let recorded = |Series { mut metric, values }| {
            metric.extend(labels.clone());
            metric.insert(METRIC_NAME.to_owned(), record.clone());
            let sample = |(time, value): (f64, String)| {
                Some(SampleV1 { value: value.parse().ok()?, timestamp: (time * 1e3) as i64 })
            };
            TimeSeriesV1 {
                labels: metric.into_iter().map(|(name, value)| Label { name, value }).collect(),
                samples: values.into_iter().filter_map(sample).collect(),
                ..TimeSeriesV1::default()
            }
        };
        client.write_all(remote_writes(response.data.result.into_iter().map(recorded).collect())?).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_pack_has_the_groups_that_are_backfilled() {
        for group in ["pod-owners", "requests", "services", "dashboards-containers", "dashboards-nodes"] {
            assert!(super::rules_of(&[group]).unwrap().iter().any(|rule| rule.record.is_some()), "{group}");
        }
    }
}
