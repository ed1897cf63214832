//! `sextant status`: the state of a cluster, or of a single process.

use std::{collections::BTreeMap, fmt::Write, time::Duration};

use anyhow::{Context, Result};
use clap::{Arg, ArgAction, Command};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use sextant_client::{ApiError, Expect};
use sextant_cluster_client::status::Report;

use super::{Target, ask_within, cluster, cluster_status, push_rows, shards, with_target};
use crate::report::{escaped, list, text};

/// Short, because people ask during an outage.
const OVERVIEW_TIMEOUT: Duration = Duration::from_secs(15);

pub fn command() -> Command {
    with_target(Command::new("status").about("Show the state and the problems of a process or a cluster"))
        .arg(Arg::new("json").long("json").action(ArgAction::SetTrue).help("Print the full status as JSON"))
}

pub(super) async fn run(target: &Target, json: bool) -> Result<String> {
    let has_no_cluster =
        |error: &ApiError| matches!(error, ApiError::Status { status: StatusCode::NOT_FOUND, .. });
    match cluster_status(target).await {
        Err(error) if error.downcast_ref().is_some_and(has_no_cluster) => {
            let overview = overview(target).await?;
            Ok(if json { format!("{overview:#}\n") } else { of_process(&overview) })
        }
        body => {
            let report = Report::from_json(&body?).context("invalid cluster status response")?;
            Ok(if json { serde_json::to_string_pretty(&report)? + "\n" } else { of_cluster(&report) })
        }
    }
}

/// The overview reads the object store. If that fails, the process can still say whether it is ready.
async fn overview(target: &Target) -> Result<Value> {
    let expected = Expect::Json(&["ready", "tenants"]);
    let error = match ask_within(target, Method::GET, "/api/v1/overview", expected, OVERVIEW_TIMEOUT).await {
        Ok(body) => return serde_json::from_str(&body).context("invalid overview response"),
        Err(error) => error,
    };
    let problem = match error.downcast_ref() {
        Some(ApiError::Status { status: StatusCode::INTERNAL_SERVER_ERROR, reason, .. }) => {
            format!("the stored data cannot be read: {reason}")
        }
        Some(ApiError::Request(error)) if error.is_timeout() => {
            format!("the stored data was not listed within {OVERVIEW_TIMEOUT:?}; check the object store")
        }
        Some(ApiError::Status { status: StatusCode::NOT_FOUND, .. }) => {
            return Err(error.context("this is not a Sextant backend; check the URL"));
        }
        _ => return Err(error),
    };
    let api = target.api(OVERVIEW_TIMEOUT)?;
    let obstacle = match api.send(api.request(Method::GET, "/ready")).await {
        Ok(_) => None,
        Err(ApiError::Status { status: StatusCode::SERVICE_UNAVAILABLE, reason, .. }) => Some(reason),
        Err(_) => return Err(error),
    };
    Ok(json!({"ready": obstacle.is_none(), "not_ready": obstacle.as_slice(), "error": problem}))
}

fn of_process(overview: &Value) -> String {
    let state = if overview["ready"] == true { "ready" } else { "not ready" };
    let mut out = format!("{state}: all roles run in a single process\n");
    for (field, label) in [("not_ready", "problem"), ("problems", "problem"), ("notes", "note")] {
        for line in list(&overview[field]) {
            let _ = writeln!(out, "{label}: {}", escaped(text(line)));
        }
    }
    if let Some(error) = overview["error"].as_str() {
        return format!("{out}problem: {}\n", escaped(error));
    }
    let mut signals = BTreeMap::<&str, Stored>::new();
    for tenant in list(&overview["tenants"]) {
        if let Some(error) = tenant["error"].as_str() {
            let _ = writeln!(out, "problem: tenant {}: {}", text(&tenant["tenant"]), escaped(error));
            continue;
        }
        signals.entry("metrics").or_default().add(tenant, "samples");
        signals.entry("logs").or_default().add(&tenant["logs"], "lines");
        for (name, table) in tenant["tables"].as_object().into_iter().flatten() {
            signals.entry(name).or_default().add(table, "rows");
        }
    }
    let _ = writeln!(out, "version: {}", text(&overview["version"]));
    let _ = writeln!(out, "tenants with data: {}\n", list(&overview["tenants"]).len());

    let mut rows = vec![["SIGNAL", "RECENT ROWS", "ROWS IN BLOCKS", "BYTES IN BLOCKS"].map(str::to_owned)];
    for (name, Stored { head_rows, block_rows, block_bytes }) in signals {
        if head_rows > 0 || block_rows > 0 {
            rows.push([
                name.to_owned(),
                head_rows.to_string(),
                block_rows.to_string(),
                block_bytes.to_string(),
            ]);
        }
    }
    push_rows(&rows, &mut out);
    let mut rows = vec![["LISTENER", "ADDRESS"].map(str::to_owned)];
    for listener in list(&overview["listeners"]) {
        rows.push(["name", "address"].map(|field| text(&listener[field]).to_owned()));
    }
    push_rows(&rows, &mut out);
    format!("{}\n", out.trim_end())
}

/// What all tenants hold of one signal.
#[derive(Default)]
struct Stored {
    head_rows: u64,
    block_rows: u64,
    block_bytes: u64,
}

impl Stored {
    /// `unit` is the overview's word for the rows of this signal.
    fn add(&mut self, statistics: &Value, unit: &str) {
        let count = |field: &str| statistics[field].as_u64().unwrap_or(0);
        self.head_rows += count(&format!("head_{unit}"));
        self.block_rows += count(&format!("block_{unit}"));
        self.block_bytes += count("block_bytes");
    }
}

fn of_cluster(report: &Report) -> String {
    let layout = report.layout.iter().map(shards::describe);
    let left = report.left.iter().map(|name| format!("left: {name}\n"));
    let format = report.format.iter().map(|format| format!("{format}\n"));
    let problems = report.problems.iter().map(|problem| format!("problem: {problem}\n"));
    let verdict = report.redundancy.iter().map(cluster::verdict);
    let lines: String = layout.chain(left).chain(format).chain(verdict).chain(problems).collect();
    table(report) + &lines
}

/// Formats the status as human-readable tables.
fn table(report: &Report) -> String {
    let (s, mut out) = (&report.status, String::new());
    let Some(cluster) = &s.cluster else { return "no ingester of the cluster answers\n".to_owned() };
    let _ = writeln!(out, "cluster {cluster}, replication {}, revision {}\n", s.replication, s.revision);
    let name_of = |node| {
        let found = s.members.iter().find(|m| m.node == node);
        found.map_or_else(|| format!("{node}"), |m| m.info.name.clone())
    };
    let mut rows =
        vec![["INGESTER", "STATE", "ZONE", "ADDRESS", "HOLDS", "LEADS", "ANSWERS"].map(str::to_owned)];
    for m in &s.members {
        let leads_metadata = if s.metadata_leader == Some(m.node) { "+metadata" } else { "" };
        rows.push([
            m.info.name.clone(),
            format!("{:?}", m.state).to_lowercase(),
            m.info.zone.clone(),
            m.info.address.clone(),
            m.holds.to_string(),
            format!("{}{leads_metadata}", m.leads),
            if m.reachable { "yes" } else { "no" }.to_owned(),
        ]);
    }
    push_rows(&rows, &mut out);
    if let Some(redundancy) = &report.redundancy {
        cluster::push_groups(redundancy, &mut out);
    }
    let mut rows = vec![["SHARD", "LEADER", "REPLICAS", "LAG"].map(str::to_owned)];
    for shard in &s.shards {
        let lag = shard.lag.iter().map(|(node, n)| format!("{} {n}", name_of(*node)));
        rows.push([
            shard.shard.to_string(),
            shard.leader.map_or_else(|| "none".to_owned(), name_of),
            shard.replicas.iter().map(|n| name_of(*n)).collect::<Vec<_>>().join(" "),
            lag.collect::<Vec<_>>().join(", "),
        ]);
    }
    push_rows(&rows, &mut out);
    let mut rows = vec![["PROCESS", "ROLE", "HTTP"].map(str::to_owned)];
    for p in &s.processes {
        let http = p.addresses.get("http").cloned().unwrap_or_default();
        rows.push([p.name.clone(), p.role.clone(), http]);
    }
    push_rows(&rows, &mut out);
    for line in &s.moving {
        let _ = writeln!(out, "moving: {line}");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_problems_of_a_process_come_first() {
        let tenant = json!({"head_samples": 2, "tables": {"spans": {"block_rows": 3, "block_bytes": 40}}});
        let overview = json!({
            "version": "1.2.3", "ready": false, "not_ready": ["the disk is full"],
            "listeners": [{"name": "http", "address": "127.0.0.1:1"}],
            "tenants": [tenant, {"tenant": "b", "error": "bad\nmanifest"}, tenant],
        });
        let expected = r"not ready: all roles run in a single process
problem: the disk is full
problem: tenant b: bad\nmanifest
version: 1.2.3
tenants with data: 3

SIGNAL   RECENT ROWS  ROWS IN BLOCKS  BYTES IN BLOCKS
metrics  4            0               0
spans    0            6               80

LISTENER  ADDRESS
http      127.0.0.1:1
";
        assert_eq!(of_process(&overview), expected);
    }
}
