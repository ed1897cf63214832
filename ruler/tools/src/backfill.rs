//! `sextant rules backfill`: evaluates recording rules over the past, through the HTTP API.

mod client;
mod histogram;
mod job;
mod order;

use std::{
    io::IsTerminal,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clap::{Arg, ArgMatches, Command};
use sextant_alert::Clock;
use sextant_proto::QueryLanguage;
use sextant_rules::{RuleGroup, RuleKind, language_name};

use self::{
    client::Client,
    job::{Job, Progress, Steps},
};
use crate::{check::count, files, print};

/// The year 10000, in Unix milliseconds. Sums of times and durations stay far from overflow.
const TIME_MAX: i64 = 253_402_300_800_000;
/// Between lines of progress, unless they go to a terminal.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

pub fn command() -> Command {
    let option = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let duration = |name, default: &'static str, help| {
        option(name, "DURATION", help).default_value(default).value_parser(sextant_promql::parse_duration)
    };
    let parse = |text: &str| match sextant_server::params::parse_ago(text) {
        Some(ago) => Ok(Clock::System.now() - ago),
        None => parse_time(text),
    };
    let time = |name, help| option(name, "TIME", help).value_parser(parse);
    Command::new("backfill").about("Evaluate recording rules over the past, and store their series").args([
        files::argument("Rule files, PrometheusRule manifests or glob patterns").required(true),
        time("start", "The earliest sample: 7d or now-7d, RFC 3339, or Unix seconds").required(true),
        time("end", "The latest sample [default: now]"),
        duration("eval-interval", "1m", "Interval of a group that has none; use the ruler's"),
        duration("query-offset", "0s", "Query offset of a group that has none; use the ruler's"),
        files::language_argument(),
        option("url", "URL", "HTTP listener of a querier")
            .default_value("http://127.0.0.1:9009")
            .env("SEXTANT_URL")
            .hide_env_values(true),
        option("write-url", "URL", "HTTP listener of a distributor [default: --url]"),
        option("tenant", "NAME", "Tenant to read and write"),
        option("token-file", "FILE", "File with a bearer token"),
        option("ca-file", "FILE", "CA certificate to verify the listeners with (PEM)"),
    ])
}

/// Parses Unix seconds or RFC 3339 into milliseconds.
pub fn parse_time(text: &str) -> Result<i64, String> {
    let time = sextant_server::parse_time(text)?;
    if time.abs() < TIME_MAX { Ok(time) } else { Err("the time is beyond the year 9999".to_owned()) }
}

pub fn run(matches: &ArgMatches) -> Result<ExitCode> {
    let number = |name| matches.get_one::<i64>(name).copied();
    let now = Clock::System.now();
    let (start, end) = (number("start").unwrap_or(now), number("end").unwrap_or(now).min(now));
    ensure!(start <= end, "--start must not be after --end, or in the future");
    let interval = number("eval-interval")
        .filter(|interval| *interval > 0)
        .context("--eval-interval must be positive")?;
    let mut groups = Vec::new();
    for path in files::given(matches)? {
        groups.extend(files::load(&path, files::language(matches), false)?);
    }
    let steps = |group: &RuleGroup| {
        let (step, offset) =
            (group.interval.unwrap_or(interval), group.query_offset.or(number("query-offset")).unwrap_or(0));
        let first = group.next_evaluation(step, start + offset) - offset;
        Steps { first, step, count: ((end - first).div_euclid(step) + 1).max(0) as usize }
    };
    let mut jobs = Vec::new();
    for group in &groups {
        jobs.extend(jobs_of(group, steps(group))?);
    }
    ensure!(!jobs.is_empty(), "the files have no recording rule in PromQL or LogQL");
    let client = Client::new(matches)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(run_jobs(&order::inputs_first(jobs), &client))
}

fn jobs_of(group: &RuleGroup, steps: Steps) -> Result<Vec<Job<'_>>> {
    let mut jobs: Vec<Job<'_>> = Vec::new();
    for rule in group.rules.iter().filter(|rule| rule.kind == RuleKind::Recording) {
        if !matches!(rule.language, QueryLanguage::PromQl | QueryLanguage::LogQl) {
            eprintln!(
                "warning: {} is skipped: a rule in {} cannot be backfilled",
                rule.name,
                language_name(rule.language)
            );
            continue;
        }
        let query = sextant_rules::restrict_query(&rule.expr, rule.language, &group.scope)
            .map_err(anyhow::Error::msg)?;
        match jobs.iter_mut().find(|job| job.name == rule.name) {
            Some(job) => job.rules.push((rule, query)),
            None => jobs.push(Job { group, name: &rule.name, rules: vec![(rule, query)], steps }),
        }
    }
    Ok(jobs)
}

async fn run_jobs(jobs: &[Job<'_>], client: &Client) -> Result<ExitCode> {
    let (mut samples, mut expired, mut failed) = (0, 0, 0);
    let is_terminal = std::io::stderr().is_terminal();
    let clear = if is_terminal { "\r\x1b[K" } else { "" };
    for (index, job) in jobs.iter().enumerate() {
        let title = format!("[{}/{}] {}", index + 1, jobs.len(), job.name);
        let mut shown = Instant::now();
        let show = |progress: &Progress| {
            if is_terminal || shown.elapsed() >= PROGRESS_INTERVAL {
                let percent = 100 * progress.steps / job.steps.count.max(1);
                eprint!("{clear}{title}: {percent}%{}", if is_terminal { "" } else { "\n" });
                shown = Instant::now();
            }
        };
        let progress =
            job.run(client, show).await.inspect_err(|_| eprint!("{clear}")).context(title.clone())?;
        eprintln!(
            "{clear}{title}: {} from {}",
            count(progress.samples, "sample"),
            count(progress.steps, "evaluation")
        );
        if let Some(error) = &progress.first_error {
            let stopped = if progress.steps < job.steps.count { ", so the rest was skipped" } else { "" };
            eprintln!("error: {} failed{stopped}; the first {error}", count(progress.failures, "evaluation"));
            failed += 1;
        }
        samples += progress.samples;
        expired += progress.expired;
    }
    print(format_args!("stored {} of {}", count(samples, "sample"), count(jobs.len(), "metric")));
    if expired > 0 {
        print(format_args!("{expired} of them are beyond the tenant's retention and are not kept"));
    }
    ensure!(failed == 0, "{} had failures", count(failed, "metric"));
    Ok(ExitCode::SUCCESS)
}
