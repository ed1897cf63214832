//! `sextant tenant delete|status|usage`.

use std::{fmt::Write, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::{Arg, ArgMatches, Command};
use reqwest::{Method, StatusCode};
use serde_json::Value;
use sextant_client::Expect;
use sextant_model::TenantId;

use super::{DATA, Operation, Target, ask, ask_within, push_rows, target, with_target};

const DELETE_TIMEOUT: Duration = Duration::from_secs(600);
const COLUMNS: [&str; 7] =
    ["signal", "storedBytes", "blocks", "storedRows", "unflushedBytes", "unflushedRows", "activeSeries"];

#[derive(Debug, Clone, Copy)]
pub enum Action {
    Delete,
    Status,
    Usage,
}

pub fn command() -> Command {
    let name = Arg::new("name").required(true).value_name("TENANT");
    let name = name
        .value_parser(|name: &str| TenantId::new(name).map(|id| id.to_string()).map_err(|e| e.to_string()));
    let command = |name, about| with_target(Command::new(name).about(about));
    Command::new("tenant")
        .about("Delete a tenant, or show what tenants store")
        .subcommand_required(true)
        .subcommand(
            command("delete", "Delete all of a tenant's data, rules and dashboards").arg(name.clone()),
        )
        .subcommand(command("status", "Show how far a tenant's deletion has come").arg(name))
        .subcommand(
            command("usage", "Show usage by signal for every tenant that the credential may read")
                .mut_arg("url", |url| url.help("HTTP listener of a querier")),
        )
}

pub(super) fn operation(matches: &ArgMatches) -> Option<Operation> {
    let (name, matches) = matches.subcommand()?;
    let (action, tenant) = match name {
        "delete" => (Action::Delete, matches.get_one("name").cloned()),
        "status" => (Action::Status, matches.get_one("name").cloned()),
        _ => (Action::Usage, None),
    };
    Some(Operation::Tenant { target: Target { tenant, ..target(matches) }, action })
}

pub(super) async fn run(target: &Target, action: Action) -> Result<String> {
    let get = async |path: &str, expected| -> Result<Value> {
        serde_json::from_str(&ask(target, Method::GET, path, expected).await?).context("invalid response")
    };
    let status = || get("/api/v1/admin/delete_tenant_status", Expect::Json(&["tenant_id", "state"]));
    match action {
        Action::Delete => {
            let expected = Expect::Empty(StatusCode::OK);
            ask_within(target, Method::POST, "/api/v1/admin/delete_tenant", expected, DELETE_TIMEOUT).await?;
            // Any server could have said that.
            let state = text(&status().await.context("cannot confirm the deletion")?["state"]);
            ensure!(
                matches!(&*state, "removing_blocks" | "done"),
                "cannot confirm the deletion: its state is {state}"
            );
            Ok(format!("{}: deleted\n", target.tenant.as_deref().unwrap_or_default()))
        }
        Action::Status => {
            let status = status().await?;
            Ok(format!("{}: {}\n", text(&status["tenant_id"]), text(&status["state"])))
        }
        Action::Usage => {
            let usage = get("/api/v1/usage", DATA).await?;
            ensure!(usage["data"].is_array(), "the response has no list of tenants");
            Ok(usage_table(&usage))
        }
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => "-".to_owned(),
        other => other.to_string(),
    }
}

fn usage_table(response: &Value) -> String {
    let titles =
        ["TENANT", "SIGNAL", "BYTES", "BLOCKS", "ROWS", "UNFLUSHED_BYTES", "UNFLUSHED_ROWS", "SERIES"];
    let (mut rows, mut errors, mut out) = (vec![titles.map(str::to_owned)], String::new(), String::new());
    for tenant in response["data"].as_array().into_iter().flatten() {
        let name = &tenant["tenant"];
        for signal in tenant["signals"].as_array().into_iter().flatten() {
            rows.push(std::array::from_fn(|i| text(if i == 0 { name } else { &signal[COLUMNS[i - 1]] })));
        }
        if let Some(error) = tenant["error"].as_str() {
            let _ = writeln!(errors, "problem: {}: {error}", text(name));
        }
    }
    push_rows(&rows, &mut out);
    out + &errors
}
