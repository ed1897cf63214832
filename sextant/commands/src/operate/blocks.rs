//! `sextant blocks verify|drop`. They print as they go, because a verification may take hours.

use std::{
    collections::BTreeMap,
    fmt,
    io::{Write, stdout},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use chrono::{DateTime, SecondsFormat};
use clap::{Arg, ArgAction, ArgMatches, Command};
use reqwest::Method;
use serde::Deserialize;
use sextant_client::Expect;
use sextant_tables::Signal;

use super::{Operation, Target, ask_within, encoded, target, with_target};

/// A request reads whole blocks, and damaged ones twice.
const TIMEOUT: Duration = Duration::from_secs(600);
const ACCEPT: &str = "accept-data-loss";

#[derive(Debug, Clone, Copy)]
pub enum Action {
    Verify { is_quick: bool },
    Drop { is_accepted: bool },
}

#[derive(Deserialize)]
struct Page {
    blocks: usize,
    damaged: Vec<Damaged>,
    problems: Vec<String>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct Damaged {
    tenant: String,
    signal: String,
    block: String,
    faults: BTreeMap<String, String>,
    lost_rows: u64,
    start_ms: i64,
    end_ms: i64,
    command: String,
}

pub fn command() -> Command {
    let signals = Signal::stored().into_iter().map(Signal::name);
    let block = [
        Arg::new("tenant").value_name("TENANT").allow_hyphen_values(true),
        Arg::new("signal").value_name("SIGNAL").value_parser(Vec::from_iter(signals)),
        Arg::new("block").value_name("ID"),
    ];
    let flag = |name, help| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    let command = |name, about| with_target(Command::new(name).about(about));
    Command::new("blocks")
        .about("Find missing or corrupt blocks, and drop them")
        .subcommand_required(true)
        .subcommand(
            command("verify", "Compare all blocks, or the named ones, with their checksums")
                .args(block.clone())
                .arg(flag("quick", "Compare only sizes, which finds missing and truncated objects")),
        )
        .subcommand(
            command("drop", "Give up a damaged block, so that the others can be read again")
                .args(block.map(|arg| arg.required(true)))
                .arg(flag(ACCEPT, "Drop it, instead of only printing what would be lost")),
        )
}

pub(super) fn operation(matches: &ArgMatches) -> Option<Operation> {
    let (name, matches) = matches.subcommand()?;
    let action = match name {
        "verify" => Action::Verify { is_quick: matches.get_flag("quick") },
        _ => Action::Drop { is_accepted: matches.get_flag(ACCEPT) },
    };
    let pair = |name| Some(format!("{name}={}&", encoded(matches.get_one::<String>(name)?)));
    let selection = ["tenant", "signal", "block"].into_iter().filter_map(pair).collect();
    Some(Operation::Blocks { target: target(matches), selection, action })
}

pub(super) async fn run(target: &Target, selection: &str, action: Action) -> Result<String> {
    match action {
        Action::Verify { is_quick } => verify(target, &format!("{selection}quick={is_quick}")).await,
        Action::Drop { is_accepted } => {
            let block = page(target, &format!("{selection}quick=false")).await?.damaged.pop();
            let block = block.context("the block is not damaged, so it is not dropped")?;
            writeln!(stdout(), "{block}")?;
            ensure!(is_accepted, "nothing was dropped; restore these objects, or add --{ACCEPT}");
            let path = format!("/api/v1/admin/blocks/drop?{selection}accept_lost_rows={}", block.lost_rows);
            ask_within(target, Method::POST, &path, Expect::Json(&["block", "lost_rows"]), TIMEOUT).await?;
            Ok("dropped\n".to_owned())
        }
    }
}

async fn verify(target: &Target, query: &str) -> Result<String> {
    let (mut blocks, mut damaged, mut problems, mut next) = (0, 0, 0, Some(query.to_owned()));
    while let Some(asked) = next {
        let page = page(target, &asked).await;
        let page = page.with_context(|| format!("the verification stopped after {blocks} blocks"))?;
        for block in &page.damaged {
            writeln!(stdout(), "{block}\n  restore these objects, or run: {}", block.command)?;
        }
        for problem in &page.problems {
            writeln!(stdout(), "problem: {problem}")?;
        }
        blocks += page.blocks;
        damaged += page.damaged.len();
        problems += page.problems.len();
        next = page.next.map(|after| format!("{query}&after={}", encoded(&after)));
    }
    let summary = format!("blocks verified: {blocks}, damaged: {damaged}");
    ensure!(problems == 0, "{summary}; unreadable manifests: {problems}");
    ensure!(damaged == 0, "{summary}");
    Ok(summary + "\n")
}

async fn page(target: &Target, query: &str) -> Result<Page> {
    let path = format!("/api/v1/admin/blocks/verify?{query}");
    let text = ask_within(target, Method::POST, &path, Expect::Json(&["blocks", "damaged"]), TIMEOUT).await?;
    serde_json::from_str(&text).context("invalid response")
}

impl fmt::Display for Damaged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "damaged: tenants/{}/{}/blocks/{}", self.tenant, self.signal, self.block)?;
        for (object, fault) in &self.faults {
            writeln!(f, "  {object} {fault}")?;
        }
        let [start, end] = [self.start_ms, self.end_ms].map(|ms| match DateTime::from_timestamp_millis(ms) {
            Some(time) => time.to_rfc3339_opts(SecondsFormat::Millis, true),
            None => format!("{ms} ms"),
        });
        match self.lost_rows {
            0 => write!(f, "  a drop gives up 0 rows, and only an index or a rollup from {start} to {end}"),
            rows => write!(f, "  a drop gives up {rows} rows from {start} to {end}"),
        }
    }
}
