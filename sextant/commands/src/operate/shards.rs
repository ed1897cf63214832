//! `sextant shards`: shows the shard layout, adds shards, and gives a tenant more of them.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Arg, ArgMatches, Command, value_parser};
use reqwest::Method;
use sextant_client::Expect;
use sextant_shard::LayoutStatus;

use super::{Operation, Target, ask, encoded, target, with_target};

const PATH: &str = "/api/v1/admin/shards";
const WAIT_MAX: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// `sextant shards`.
pub fn command() -> Command {
    let changing = |command: Command| {
        let count = Arg::new("count").required(true).value_name("COUNT").value_parser(value_parser!(u32));
        let help = "Rows dated this much later use the new shards [default: 30s]";
        with_target(command).arg(count).arg(Arg::new("delay").long("delay").value_name("DURATION").help(help))
    };
    let tenant = Arg::new("tenant").required(true).value_name("TENANT");
    Command::new("shards")
        .about("Show the shard count, add shards, or give a tenant more shards")
        .subcommand_required(true)
        .subcommand(with_target(Command::new("show").about("Show the shard count and the shards per tenant")))
        .subcommand(changing(Command::new("grow").about("Raise the shard count to COUNT")))
        .subcommand(changing(Command::new("widen").about("Spread a tenant over COUNT shards").arg(tenant)))
}

pub(super) fn operation(matches: &ArgMatches) -> Option<Operation> {
    let (name, matches) = matches.subcommand()?;
    let parameter = |key: &str| {
        let value = matches.try_get_one::<String>(key).ok().flatten();
        value.map_or_else(String::new, |value| format!("&{key}={}", encoded(value)))
    };
    let count = if name == "show" { None } else { matches.get_one::<u32>("count") };
    let change = count.map(|count| format!("count={count}{}{}", parameter("tenant"), parameter("delay")));
    Some(Operation::Shards { target: target(matches), change })
}

/// Requests a change, if there is one, and waits until it is complete.
pub(super) async fn run(target: &Target, change: Option<&str>) -> Result<String> {
    let call = async |method, path: &str| {
        let body = ask(target, method, path, Expect::Json(&["shards"])).await?;
        serde_json::from_str::<LayoutStatus>(&body).context("invalid response")
    };
    let Some(query) = change else { return Ok(describe(&call(Method::GET, PATH).await?)) };
    let (began, mut status) = (Instant::now(), call(Method::POST, &format!("{PATH}?{query}")).await?);
    while !status.pending.is_empty() {
        ensure!(
            began.elapsed() < WAIT_MAX,
            "the change is still pending; it completes once every shard has a leader, see `sextant status`"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
        status = call(Method::GET, PATH).await?;
    }
    Ok(describe(&status))
}

pub(super) fn describe(status: &LayoutStatus) -> String {
    let mut lines = vec![format!("{} shards, {} per tenant", status.shards, status.shards_per_tenant)];
    lines.extend(status.tenants.iter().map(|(tenant, shards)| format!("tenant {tenant}: {shards} shards")));
    let from = status.from_ms.and_then(chrono::DateTime::from_timestamp_millis);
    lines.extend(from.map(|from| format!("the last change applies to rows dated {from} or later")));
    for (tenant, from_ms) in &status.postponed {
        let from = chrono::DateTime::from_timestamp_millis(*from_ms)
            .unwrap_or(chrono::DateTime::<chrono::Utc>::MAX_UTC);
        lines.push(format!(
            "postponed: tenant {tenant} keeps its shards until {from}, since it has rows dated up to then"
        ));
    }
    lines.extend(status.pending.iter().map(|change| match &change.tenant {
        Some(tenant) => format!("pending: {} shards for tenant {tenant}", change.shards),
        None => format!("pending: {} shards", change.shards),
    }));
    lines.join("\n") + "\n"
}
