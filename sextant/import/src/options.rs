//! The command line.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use clap::{Arg, ArgAction, ArgMatches, Command};
use sextant_model::Matcher;

use crate::{endpoint::Endpoint, state::Job};

/// The year 10000, in Unix milliseconds. Sums of times and durations stay far from overflow.
const TIME_MAX: i64 = 253_402_300_800_000;
/// The shortest slice.
pub const STEP_MIN_MS: i64 = 1000;

fn option(name: impl Into<String>, value: &'static str, help: &'static str) -> Arg {
    let name: String = name.into();
    Arg::new(name.clone()).long(name).value_name(value).help(help)
}

/// The options that [`sextant_client::Api::for_command`] reads, each with a prefix.
pub fn access(prefix: &str) -> [Arg; 5] {
    let [tenant, token, user, password, ca] =
        ["tenant", "token-file", "username", "password-file", "ca-file"]
            .map(|name| format!("{prefix}{name}"));
    [
        option(tenant, "NAME", "Tenant, sent as X-Scope-OrgID"),
        option(token, "FILE", "File with a bearer token").conflicts_with(user.clone()),
        option(user.clone(), "NAME", "User for basic authentication").requires(password.clone()),
        option(password, "FILE", "File with that user's password").requires(user),
        option(ca, "FILE", "CA certificates to verify the server with (PEM)"),
    ]
}

/// `sextant import`.
pub fn command() -> Command {
    let duration = |name, default: &'static str, help| {
        option(name, "DURATION", help).default_value(default).value_parser(sextant_promql::parse_duration)
    };
    let time = |name, help| option(name, "TIME", help).value_parser(parse_time);
    let repeated = |name, value, help| option(name, value, help).action(ArgAction::Append);
    let source = [
        option(
            "source",
            "URL",
            "The URL of Prometheus or VictoriaMetrics, or any remote-read URL that ends in /read",
        )
        .required(true),
        Arg::new("no-streaming")
            .long("no-streaming")
            .action(ArgAction::SetTrue)
            .help("Request plain samples instead of streamed chunks"),
    ];
    let url = option("url", "URL", "HTTP listener of a distributor")
        .default_value("http://127.0.0.1:9009")
        .env("SEXTANT_URL")
        .hide_env_values(true);
    Command::new("import")
        .about("Copy metrics from Prometheus or VictoriaMetrics; run it again to resume")
        .args([
            repeated("match", "SELECTOR", "Series to copy; may be repeated")
                .default_value(r#"{__name__=~".+"}"#),
            time(
                "start",
                "The earliest sample: RFC 3339, a date in UTC or Unix seconds [default: the source's first]",
            ),
            time("end", "The latest sample [default: when the import was first started]"),
            repeated("label", "NAME=VALUE", "Label to add to series that lack it; may be repeated"),
            repeated("drop-label", "NAME", "Label to remove first, such as __replica__; may be repeated"),
            duration("step", "2h", "Time range of one read, and of what is repeated after an interruption"),
            duration("retry-timeout", "5m", "How long a failing request is retried"),
            option("state-file", "FILE", "Records the progress [default: sextant-import-HASH.json]"),
        ])
        .args(source.into_iter().chain(access("source-")).map(|arg| arg.help_heading("Source")))
        .args([url].into_iter().chain(access("")).map(|arg| arg.help_heading("Destination")))
}

fn parse_time(text: &str) -> Result<i64, String> {
    if sextant_server::params::parse_ago(text).is_some() {
        return Err(
            "an import resumes only with the same times, so give a date such as 2026-01-31".to_owned()
        );
    }
    let time = sextant_server::parse_time(text)
        .or_else(|error| sextant_server::parse_time(&format!("{text}T00:00:00Z")).map_err(|_| error))?;
    if time.abs() < TIME_MAX { Ok(time) } else { Err("the time is beyond the year 9999".to_owned()) }
}

/// The validated command line.
pub struct Options {
    pub job: Job,
    pub source: Endpoint,
    pub destination: Endpoint,
    pub selectors: Vec<Vec<Matcher>>,
    pub is_streaming: bool,
    pub step_ms: i64,
    pub state_file: PathBuf,
}

impl Options {
    pub fn new(matches: &ArgMatches) -> Result<Self> {
        let text = |name| matches.get_one::<String>(name).cloned();
        let texts = |name| matches.get_many::<String>(name).into_iter().flatten().cloned();
        let number = |name| matches.get_one::<i64>(name).copied();
        let patience = Duration::from_millis(number("retry-timeout").unwrap_or(0).unsigned_abs());
        let source = Endpoint::new(matches, "source", "source-", "read", patience)?;
        let destination = Endpoint::new(matches, "url", "", "write", patience)?;
        let mut labels = BTreeMap::new();
        for label in texts("label") {
            let (name, value) = label.split_once('=').unwrap_or_default();
            let value = value.strip_prefix('"').and_then(|v| v.strip_suffix('"')).unwrap_or(value);
            ensure!(!name.is_empty() && !value.is_empty(), "--label {label}: expected NAME=VALUE");
            ensure!(
                labels.insert(name.to_owned(), value.to_owned()).is_none(),
                "--label {name} is given twice"
            );
        }
        let given: BTreeSet<String> = texts("match").collect();
        let parse = |text: &String| {
            sextant_promql::parse_metric_selector(text).with_context(|| format!("--match {text}"))
        };
        let selectors = given.iter().map(parse).collect::<Result<_>>()?;
        let job = Job {
            source: source.identity(),
            source_tenant: text("source-tenant"),
            url: destination.identity(),
            tenant: text("tenant"),
            r#match: given,
            start: number("start"),
            end: number("end"),
            label: labels,
            drop_label: texts("drop-label").collect(),
        };
        let step_ms = number("step").filter(|ms| *ms >= STEP_MIN_MS).context("--step must be at least 1s")?;
        let state_file = text("state-file").map_or_else(|| job.file_name(), Ok)?.into();
        let is_streaming = !matches.get_flag("no-streaming");
        Ok(Self {
            job,
            source,
            destination,
            selectors,
            is_streaming,
            step_ms: step_ms.min(TIME_MAX),
            state_file,
        })
    }
}
