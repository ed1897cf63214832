//! Operator commands for a running cluster, sent to the HTTP API of any of its processes.

pub mod backup;
pub mod blocks;
pub mod cluster;
pub mod clusters;
pub mod moving;
pub mod shards;
pub mod status;
pub mod tenant;

use std::fmt::Write;

use anyhow::{Context, Result, bail};
use clap::{Arg, ArgAction, ArgMatches, Command};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Method, StatusCode};
use sextant_client::{Api, ApiError, Expect};

use self::cluster::retrying;
use crate::{changes, diagnose, report::Search, workloads};

/// The request timeout.
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(30);
/// The envelope of most responses.
const DATA: Expect = Expect::Json(&["status", "data"]);

/// The URL and credentials of the process to contact.
#[derive(Debug, Clone)]
pub struct Target {
    url: String,
    token_file: Option<String>,
    ca_file: Option<String>,
    tenant: Option<String>,
}

impl Target {
    fn api(&self, timeout: std::time::Duration) -> Result<Api> {
        let option = |name: &str| match name {
            "tenant" => self.tenant.clone(),
            "token-file" => self.token_file.clone(),
            "ca-file" => self.ca_file.clone(),
            _ => None,
        };
        Api::for_command(&self.url, option, timeout).map_err(anyhow::Error::msg)
    }
}

/// An operator command.
#[derive(Debug, Clone)]
pub enum Operation {
    /// `sextant status`.
    Status {
        /// The process to contact.
        target: Target,
        /// Print the full status as JSON.
        json: bool,
    },
    /// `sextant shards show|grow|widen`.
    Shards {
        /// The process to contact.
        target: Target,
        /// The query string that requests a change.
        change: Option<String>,
    },
    /// `sextant changes`, `sextant diagnose` and `sextant workloads`.
    Report {
        /// The process to contact.
        target: Target,
        /// The parameters and the output format.
        search: Search,
    },
    /// `sextant blocks verify|drop`.
    Blocks {
        /// The process to contact.
        target: Target,
        /// The query parameters that select blocks, each followed by `&`.
        selection: String,
        /// The subcommand.
        action: blocks::Action,
    },
    /// `sextant tenant delete|status|usage`.
    Tenant {
        /// The process to contact, and the tenant.
        target: Target,
        /// The subcommand.
        action: tenant::Action,
    },
    /// `sextant clusters list|retire`.
    Clusters {
        /// The process to contact, and the tenant.
        target: Target,
        /// The cluster to retire, if any.
        retire: Option<String>,
    },
    /// `sextant ingester drain|remove|activate NAME`.
    Member {
        /// The process to contact.
        target: Target,
        /// The ingester's name.
        name: String,
        /// The action, used as the last path segment.
        change: &'static str,
        /// Return only once it has left.
        wait: bool,
        /// An unknown name is no error.
        if_member: bool,
    },
    /// `sextant cluster recover`.
    Recover {
        /// The process to contact.
        target: Target,
        /// Whether to do more than print what would be lost.
        accept: bool,
    },
}

const CHANGES: [(&str, &str); 3] = [
    ("drain", "Move all shards off an ingester; it leaves the cluster once it is empty"),
    ("remove", "Remove a lost ingester and replace its shard replicas"),
    ("activate", "Allow an ingester to hold shards again"),
];

fn with_target(command: Command) -> Command {
    command
        .arg(
            Arg::new("url")
                .long("url")
                .value_name("URL")
                .default_value("http://127.0.0.1:9009")
                .env("SEXTANT_URL")
                .hide_env_values(true)
                .help("HTTP listener of any process"),
        )
        .arg(
            Arg::new("token-file")
                .long("token-file")
                .value_name("FILE")
                .env("SEXTANT_TOKEN_FILE")
                .help("File with a bearer token"),
        )
        .arg(
            Arg::new("ca-file")
                .long("ca-file")
                .value_name("FILE")
                .env("SEXTANT_CA_FILE")
                .help("CA certificate to verify the listener with (PEM)"),
        )
}

/// `sextant diagnose`, `sextant changes` and `sextant workloads`.
pub fn report_commands() -> [Command; 3] {
    [diagnose::command(), changes::command(), workloads::command()].map(with_querier)
}

fn with_querier(command: Command) -> Command {
    with_target(command).mut_arg("url", |url| url.help("HTTP listener of a querier")).arg(
        Arg::new("tenant")
            .long("tenant")
            .value_name("NAME")
            .help("Tenant to query, or several joined with `|`"),
    )
}

/// Adds the subcommands of the `ingester` role.
pub fn of_ingesters(mut role: Command) -> Command {
    for (name, about) in CHANGES {
        let flag = |name, help| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
        let mut command = with_target(Command::new(name).about(about));
        if name == "drain" {
            command = command
                .arg(flag("wait", "Return only once it has left"))
                .arg(flag("if-member", "Succeed also if it has never joined the cluster"));
        }
        role = role.subcommand(command.arg(Arg::new("name").required(true).value_name("NAME")));
    }
    role
}

fn target(matches: &ArgMatches) -> Target {
    let text = |name: &str| matches.get_one::<String>(name).cloned();
    Target {
        url: text("url").unwrap_or_default(),
        token_file: text("token-file"),
        ca_file: text("ca-file"),
        tenant: None,
    }
}

/// The operation for a subcommand, or `None` if the subcommand runs a role.
pub fn operation(name: &str, matches: &ArgMatches) -> Option<Operation> {
    match name {
        "status" => Some(Operation::Status { target: target(matches), json: matches.get_flag("json") }),
        "cluster" => cluster::operation(matches),
        "clusters" => clusters::operation(matches),
        "shards" => shards::operation(matches),
        "changes" | "diagnose" | "workloads" => {
            let report = match name {
                "changes" => changes::REPORT,
                "diagnose" => diagnose::REPORT,
                _ => workloads::report(matches),
            };
            let target = Target { tenant: matches.get_one("tenant").cloned(), ..target(matches) };
            Some(Operation::Report { target, search: report.search(matches) })
        }
        "blocks" => blocks::operation(matches),
        "tenant" => tenant::operation(matches),
        "ingester" => {
            let (change, matches) = matches.subcommand()?;
            let (change, _) = CHANGES.into_iter().find(|(name, _)| *name == change)?;
            let name = matches.get_one::<String>("name").cloned().unwrap_or_default();
            let [wait, if_member] =
                ["wait", "if-member"].map(|flag| change == "drain" && matches.get_flag(flag));
            Some(Operation::Member { target: target(matches), name, change, wait, if_member })
        }
        _ => None,
    }
}

/// Runs an operation and returns the text for standard output.
pub fn run(operation: Operation) -> Result<String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        match operation {
            Operation::Status { target, json } => status::run(&target, json).await,
            Operation::Shards { target, change } => shards::run(&target, change.as_deref()).await,
            Operation::Report { target, search } => {
                search.output(&ask(&target, Method::GET, &search.path()?, DATA).await?)
            }
            Operation::Blocks { target, selection, action } => blocks::run(&target, &selection, action).await,
            Operation::Tenant { target, action } => tenant::run(&target, action).await,
            Operation::Clusters { target, retire } => clusters::run(&target, retire.as_deref()).await,
            Operation::Recover { target, accept } => cluster::recover(&target, accept).await,
            Operation::Member { target, name, change, wait, if_member } => {
                if if_member && cluster::is_absent(&retrying(|| cluster_status(&target)).await?, &name)? {
                    return Ok(format!("{name} is not a member\n"));
                }
                let path = format!("/api/v1/admin/cluster/{change}?member={}", encoded(&name));
                let request = || ask(&target, Method::POST, &path, Expect::Empty(StatusCode::NO_CONTENT));
                if wait {
                    retrying(request).await?
                } else {
                    request().await?
                };
                // Any server could have said that. Other errors do not count, since the credential may lack the read permission.
                if let Err(error) = cluster_status(&target).await
                    && matches!(error.downcast_ref(), Some(ApiError::Foreign(_)))
                {
                    return Err(error);
                }
                if wait {
                    cluster::until_left(&target, &name).await?;
                }
                Ok(format!("{name}: {change}\n"))
            }
        }
    })
}

fn encoded(name: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(name, RESERVED).to_string()
}

async fn cluster_status(target: &Target) -> Result<String> {
    ask(target, Method::GET, "/api/v1/cluster/status", Expect::Json(&["members", "shards"])).await
}

async fn ask(target: &Target, method: Method, path: &str, expected: Expect) -> Result<String> {
    ask_within(target, method, path, expected, PATIENCE).await
}

async fn ask_within(
    target: &Target,
    method: Method,
    path: &str,
    expected: Expect,
    timeout: std::time::Duration,
) -> Result<String> {
    let api = target.api(timeout)?;
    match api.call(api.request(method, path).timeout(timeout), expected).await {
        // The mistake is in the arguments, so the URL would only distract.
        Err(ApiError::Status { status: StatusCode::BAD_REQUEST, reason, .. }) if !reason.is_empty() => {
            bail!(reason)
        }
        response => response.with_context(|| api.shown() + path),
    }
}

fn push_rows<const N: usize>(rows: &[[String; N]], out: &mut String) {
    if rows.len() < 2 {
        return;
    }
    let widths: [usize; N] =
        std::array::from_fn(|i| rows.iter().map(|r| r[i].chars().count()).max().unwrap_or(0));
    for row in rows {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}"));
        let _ = writeln!(out, "{}", cells.collect::<Vec<_>>().join("  ").trim_end());
    }
    out.push('\n');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<Operation> {
        let commands = [status::command(), of_ingesters(Command::new("ingester"))];
        let matches =
            Command::new("sextant").subcommands(commands).try_get_matches_from(line.split(' ')).unwrap();
        let (name, matches) = matches.subcommand().unwrap();
        operation(name, matches)
    }

    #[test]
    fn subcommands_become_operations() {
        let line = "sextant ingester drain a --url http://127.0.0.1:1";
        let Some(Operation::Member { name, change, .. }) = parse(line) else { panic!() };
        assert_eq!((name.as_str(), change), ("a", "drain"));
        assert!(matches!(parse("sextant status --json"), Some(Operation::Status { json: true, .. })));
        assert!(parse("sextant ingester").is_none());
    }

    #[test]
    fn names_are_one_parameter() {
        assert_eq!(encoded("host:9011"), "host%3A9011");
        assert_eq!(encoded("a/../b"), "a%2F..%2Fb");
    }
}
