//! `sextant clusters list|retire`, for the Kubernetes clusters that send data.

use anyhow::{Context, Result, bail};
use clap::{Arg, ArgMatches, Command};
use reqwest::Method;
use serde_json::Value;

use super::{DATA, Operation, Target, ask, encoded, push_rows, target, with_querier};

pub fn command() -> Command {
    let command = |name, about| with_querier(Command::new(name).about(about));
    Command::new("clusters")
        .about("Show which Kubernetes clusters are heard, or retire one")
        .subcommand_required(true)
        .subcommand(command("list", "Show each cluster's state and its silent agents"))
        .subcommand(
            command("retire", "End the objects, rules and alerts of a cluster that is gone")
                .arg(Arg::new("name").required(true).value_name("CLUSTER")),
        )
}

pub(super) fn operation(matches: &ArgMatches) -> Option<Operation> {
    let (name, matches) = matches.subcommand()?;
    let retire = if name == "retire" { matches.get_one("name").cloned() } else { None };
    Some(Operation::Clusters {
        target: Target { tenant: matches.get_one("tenant").cloned(), ..target(matches) },
        retire,
    })
}

pub(super) async fn run(target: &Target, retire: Option<&str>) -> Result<String> {
    let request = async |method, path: &str| -> Result<Value> {
        let response: Value =
            serde_json::from_str(&ask(target, method, path, DATA).await?).context("invalid response")?;
        Ok(response["data"].clone())
    };
    let Some(name) = retire else { return Ok(table(&request(Method::GET, "/api/v1/clusters").await?)) };
    let cluster =
        request(Method::POST, &format!("/api/v1/admin/clusters/retire?cluster={}", encoded(name))).await?;
    match cluster["state"].as_str() {
        Some(state @ ("retired" | "stale")) => Ok(format!("{name}: {state}\n")),
        Some("leaving") => Ok(format!("{name}: leaving; a ruler is still ending its objects\n")),
        _ => bail!("cluster {name} has returned, because its agents still send; stop them first"),
    }
}

fn table(clusters: &Value) -> String {
    let text = |value: &Value| value.as_str().unwrap_or("-").escape_debug().to_string();
    let titles = ["CLUSTER", "STATE", "SILENT_SINCE", "OBJECTS_UNWATCHED_SINCE", "SILENT_AGENTS"];
    let mut rows = vec![titles.map(str::to_owned)];
    for cluster in clusters.as_array().into_iter().flatten() {
        let agents = cluster["silentAgents"].as_array().into_iter().flatten();
        let agents = Vec::from_iter(agents.map(|agent| text(&agent["name"]))).join(",");
        let [name, state, silent, unwatched] =
            ["name", "state", "silentSince", "unwatchedSince"].map(|field| text(&cluster[field]));
        rows.push([name, state, silent, unwatched, if agents.is_empty() { "-".to_owned() } else { agents }]);
    }
    let mut out = String::new();
    push_rows(&rows, &mut out);
    if out.is_empty() { "No cluster has sent objects or heartbeats.\n".to_owned() } else { out }
}
